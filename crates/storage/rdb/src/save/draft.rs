//! Records whose long strings are compressed later, on a background thread.
//!
//! A record is encoded under a lock, and compression takes about 100 times as long as copying. An encoder can therefore
//! leave long strings uncompressed and record their positions ([`Encoder::deferring_compression`]). They are compressed when the
//! records are written ([`Draft::write`]), and the output is the same as with immediate compression.
//!
//! A string that arrives in chunks ([`LongText`]) is compressed chunk by chunk. The LZF output for a chunk has no back
//! references to earlier chunks, so the outputs can be concatenated.

use super::{Compression, Encoder, push_length};
use crate::format::{length, special};
use std::io;
use structures::lzf::Compressor;

/// The number of bytes written at a time.
const PART_BYTES: usize = 64 << 10;

/// The size of the sample that determines whether a long string is worth compressing.
const SAMPLE_BYTES: usize = 64 << 10;

/// Compression must save at least 1/16 of the sample.
const SAMPLE_GAIN: usize = 16;

/// Complete records whose long strings are not compressed yet.
#[derive(Debug, Default)]
pub struct Draft {
    /// The records, which are already valid RDB.
    pub bytes: Vec<u8>,
    /// For each long string, its distance from the end of the previous one, in the length encoding.
    gaps: Vec<u8>,
    /// The end of the last long string.
    noted: usize,
}

impl Draft {
    /// Reassembles a draft from its records and the result of [`Draft::gaps`].
    pub fn of_parts(bytes: Vec<u8>, gaps: Vec<u8>) -> Draft {
        Draft { bytes, gaps, noted: 0 }
    }

    /// Returns the encoded positions of the long strings, which must be stored with the records.
    pub fn gaps(&self) -> &[u8] {
        &self.gaps
    }

    /// Returns the size in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len() + self.gaps.len()
    }

    /// Returns whether the draft has no records.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Clears the draft and retains its capacity.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.gaps.clear();
        self.noted = 0;
    }

    /// Appends the output of `encode`.
    pub fn add(&mut self, encoder: &mut Encoder, encode: impl FnOnce(&mut Encoder, &mut Vec<u8>)) {
        encode(encoder, &mut self.bytes);
        if let Compression::Deferred(noted) = &mut encoder.packing {
            for (begin, end) in noted.drain(..) {
                push_length(&mut self.gaps, begin.saturating_sub(self.noted) as u64);
                self.noted = end;
            }
        }
    }

    /// Passes the records to `write`, compressing their long strings with `encoder`.
    ///
    /// # Errors
    /// Returns any error from `write`.
    pub fn write(
        &self,
        encoder: &mut Encoder,
        write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut rest = &self.bytes[..];
        let mut gaps = &self.gaps[..];
        let mut out = Vec::new();
        while let Some(gap) = take_length(&mut gaps) {
            let (plain, after) = rest.split_at(gap.min(rest.len()));
            rest = after;
            out.extend_from_slice(plain);
            let len = take_length(&mut rest).unwrap_or(0);
            let (text, after) = rest.split_at(len.min(rest.len()));
            rest = after;
            encoder.push_bytes(&mut out, text);
            if out.len() >= PART_BYTES {
                write(&out)?;
                out.clear();
            }
        }
        if !out.is_empty() {
            write(&out)?;
        }
        if rest.is_empty() { Ok(()) } else { write(rest) }
    }
}

/// Decodes a length from the start of `bytes` and advances past it. Returns `None` at the end.
fn take_length(bytes: &mut &[u8]) -> Option<usize> {
    let (&first, rest) = bytes.split_first()?;
    let (len, rest) = match first {
        0..0x40 => (u64::from(first), rest),
        0x40..0x80 => {
            let (&low, rest) = rest.split_first()?;
            (u64::from(u16::from_be_bytes([first ^ length::BITS_14, low])), rest)
        }
        length::BITS_32 => {
            let (len, rest) = rest.split_first_chunk()?;
            (u64::from(u32::from_be_bytes(*len)), rest)
        }
        _ => {
            let (len, rest) = rest.split_first_chunk()?;
            (u64::from_be_bytes(*len), rest)
        }
    };
    *bytes = rest;
    usize::try_from(len).ok()
}

/// A string longer than [`SAMPLE_BYTES`] that arrives in chunks. It is compressed if its start compresses well. In that
/// case there is no output until the last chunk, because the compressed length comes first.
#[derive(Debug)]
pub struct LongText {
    /// The total length, and the number of bytes still to come.
    len: usize,
    left: usize,
    form: TextForm,
}

#[derive(Debug)]
enum TextForm {
    /// Not enough data has arrived to decide on compression.
    Sampling(Vec<u8>),
    Plain,
    Packed(Vec<u8>, Box<Compressor>),
}

impl LongText {
    /// Starts a string of `len` bytes, which may be compressed if `compression` is set.
    pub fn new(len: usize, compression: bool) -> LongText {
        let form = if compression { TextForm::Sampling(Vec::new()) } else { TextForm::Plain };
        LongText { len, left: len, form }
    }

    /// Returns the number of buffered bytes.
    pub fn held(&self) -> usize {
        match &self.form {
            TextForm::Sampling(bytes) | TextForm::Packed(bytes, _) => bytes.len(),
            TextForm::Plain => 0,
        }
    }

    /// Adds the next chunk, and appends any finished output to `out`.
    pub fn push(&mut self, piece: &[u8], out: &mut Vec<u8>) {
        if piece.is_empty() {
            return;
        }
        if self.left == self.len && matches!(self.form, TextForm::Plain) {
            push_length(out, self.len as u64);
        }
        self.left = self.left.saturating_sub(piece.len());
        match &mut self.form {
            TextForm::Plain => out.extend_from_slice(piece),
            TextForm::Packed(compressed, compressor) => {
                compress_chunk(compressor, piece, compressed);
            }
            TextForm::Sampling(sample) => {
                sample.extend_from_slice(piece);
                if sample.len() < SAMPLE_BYTES && self.left > 0 {
                    return;
                }
                let mut compressor = Box::new(Compressor::new());
                let mut compressed = Vec::new();
                compress_chunk(&mut compressor, sample, &mut compressed);
                if compressed.len() <= sample.len() - sample.len() / SAMPLE_GAIN {
                    self.form = TextForm::Packed(compressed, compressor);
                } else {
                    push_length(out, self.len as u64);
                    out.append(sample);
                    self.form = TextForm::Plain;
                }
            }
        }
        if let TextForm::Packed(compressed, _) = &mut self.form
            && self.left == 0
        {
            out.push(length::SPECIAL | special::LZF);
            push_length(out, compressed.len() as u64);
            push_length(out, self.len as u64);
            out.append(compressed);
        }
    }
}

fn compress_chunk(compressor: &mut Compressor, piece: &[u8], compressed: &mut Vec<u8>) {
    // Without a size limit, compression always succeeds.
    let _len = compressor.compress(piece, usize::MAX, compressed);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::save::SavedValue;
    use crate::{Attributes, Item, LoadedValue, Loader, Options, StringRef, Writer};
    use structures::Item as Element;

    fn written(draft: &Draft) -> Vec<u8> {
        let mut out = Vec::new();
        let mut write = |bytes: &[u8]| {
            out.extend_from_slice(bytes);
            Ok(())
        };
        draft.write(&mut Encoder::new(true), &mut write).unwrap();
        out
    }

    #[test]
    fn deferred_compression_matches_immediate_compression() {
        let long = |number: usize| format!("the same again {number} ").repeat(10 + number * 40);
        let texts: Vec<String> = (0..40).map(|number| long(number % 20)).collect();
        let encode = |encoder: &mut Encoder, out: &mut Vec<u8>, number: usize| {
            let text = texts[number].as_bytes();
            let none = Attributes::default();
            let value = match number % 4 {
                0 => SavedValue::String(StringRef::Bytes(text)),
                1 => SavedValue::String(StringRef::Int(7)),
                2 => SavedValue::HashPack(text.into()),
                _ => {
                    let members = vec![Element::Bytes(b"short"), Element::Bytes(text)];
                    SavedValue::Set(2, Box::new(members.into_iter()))
                }
            };
            encoder.encode_key(out, text, value, &none);
        };
        let mut at_once = Vec::new();
        let mut draft = Draft::default();
        let mut packing = Encoder::new(true);
        let mut draft_encoder = Encoder::deferring_compression(true);
        for number in 0..texts.len() {
            encode(&mut packing, &mut at_once, number);
            draft.add(&mut draft_encoder, |encoder, out| encode(encoder, out, number));
        }
        assert_eq!(written(&draft), at_once);
        assert!(at_once.len() < draft.bytes.len() / 5);
        let again = Draft::of_parts(draft.bytes.clone(), draft.gaps().to_vec());
        assert_eq!(written(&again), at_once);
        // With compression disabled, no positions are recorded.
        draft.clear();
        draft.add(&mut Encoder::deferring_compression(false), |encoder, out| {
            encode(encoder, out, 0);
        });
        assert!(draft.gaps().is_empty() && written(&draft) == draft.bytes);
    }

    #[test]
    fn chunked_string_is_compressed_if_worthwhile() {
        let noise: Vec<u8> = {
            let mut random = base::random::Random::from_seed(4);
            (0..40_000).flat_map(|_| random.next_u64().to_le_bytes()).collect()
        };
        let words = "{\"id\":17,\"state\":\"active\"},".repeat(12_000).into_bytes();
        let mixed = [&words[..], &noise].concat();
        for (text, compression, packed_max) in [
            (&words, true, words.len() / 10),
            (&words, false, words.len() + 99),
            (&noise, true, noise.len() + 99),
            (&mixed, true, noise.len() * 11 / 10),
        ] {
            let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
            let mut record = b"\x00\x01k".to_vec();
            let mut long = LongText::new(text.len(), compression);
            for piece in text.chunks(10_000).flat_map(|piece| [&[][..], piece, &[][..]]) {
                long.push(piece, &mut record);
            }
            assert_eq!(long.held(), 0);
            assert!(record.len() <= packed_max, "{} of {}", record.len(), text.len());
            writer.records(&record).unwrap();
            let bytes = writer.finish().unwrap();
            match Loader::new(&bytes[..]).next_item().unwrap() {
                Some(Item::Key(key)) => assert!(key.value == LoadedValue::String(text.clone())),
                other => panic!("{other:?}"),
            }
        }
    }
}
