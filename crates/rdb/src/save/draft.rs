//! Records whose long strings are packed later, by a thread that nobody waits for.
//!
//! A record is encoded under a lock, and packing takes a hundred times as long as copying. So an encoder may
//! leave long strings as they are and note where they stand ([`Encoder::drafting`]); whoever writes the
//! records packs those strings on the way ([`Draft::write`]). What comes out is what a packing encoder makes.
//!
//! A string that itself comes in pieces ([`LongText`]) is packed piece by piece: what LZF makes of one piece
//! refers to nothing in front of it, so that the pieces may stand one behind the other.

use super::{Encoder, Packing, push_length};
use crate::format::{length, special};
use std::io;
use structures::lzf::Compressor;

/// Bytes that are written at once.
const PART_BYTES: usize = 64 << 10;

/// So many bytes of a long text say whether it is worth packing.
const SAMPLE_BYTES: usize = 64 << 10;

/// What packing must save of the sample: a sixteenth.
const SAMPLE_GAIN: usize = 16;

/// Whole records.
#[derive(Debug, Default)]
pub struct Draft {
    /// The records; loaders read them as they are.
    pub bytes: Vec<u8>,
    /// For each long string the bytes between it and the end of the one before it, as lengths.
    gaps: Vec<u8>,
    /// Where the last long string ends.
    noted: usize,
}

impl Draft {
    /// Records and gaps as [`Draft::gaps`] gave them.
    pub fn of_parts(bytes: Vec<u8>, gaps: Vec<u8>) -> Draft {
        Draft { bytes, gaps, noted: 0 }
    }

    /// Where the long strings stand, in bytes that are to be kept with the records.
    pub fn gaps(&self) -> &[u8] {
        &self.gaps
    }

    /// The bytes that it takes.
    pub fn len(&self) -> usize {
        self.bytes.len() + self.gaps.len()
    }

    /// Whether there is nothing.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Forgets all but the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.gaps.clear();
        self.noted = 0;
    }

    /// Adds what `encode` writes.
    pub fn add(&mut self, encoder: &mut Encoder, encode: impl FnOnce(&mut Encoder, &mut Vec<u8>)) {
        encode(encoder, &mut self.bytes);
        if let Packing::Later(noted) = &mut encoder.packing {
            for (begin, end) in noted.drain(..) {
                push_length(&mut self.gaps, begin.saturating_sub(self.noted) as u64);
                self.noted = end;
            }
        }
    }

    /// Gives the records to `write`, their long strings packed by `encoder`.
    ///
    /// # Errors
    /// Those of `write`.
    pub fn write(
        &self,
        encoder: &mut Encoder,
        write: &mut dyn FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut rest, mut gaps, mut out) = (&self.bytes[..], &self.gaps[..], Vec::new());
        while let Some(gap) = take_length(&mut gaps) {
            let (plain, behind) = rest.split_at(gap.min(rest.len()));
            rest = behind;
            out.extend_from_slice(plain);
            let len = take_length(&mut rest).unwrap_or(0);
            let (text, behind) = rest.split_at(len.min(rest.len()));
            rest = behind;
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

/// The length at the beginning of `bytes`, which is then behind them. `None` at their end.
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

/// A string above [`SAMPLE_BYTES`] that comes in pieces. It is packed if its beginning says that this is worth
/// it; then nothing comes out before its end, for how long it has become stands in front.
#[derive(Debug)]
pub struct LongText {
    /// Bytes in all, and those that are still to come.
    len: usize,
    left: usize,
    form: TextForm,
}

#[derive(Debug)]
enum TextForm {
    /// What has come is not yet enough to decide.
    Open(Vec<u8>),
    Plain,
    Packed(Vec<u8>, Box<Compressor>),
}

impl LongText {
    /// A string of `len` bytes, to be packed if `compression` says so.
    pub fn new(len: usize, compression: bool) -> LongText {
        let form = if compression { TextForm::Open(Vec::new()) } else { TextForm::Plain };
        LongText { len, left: len, form }
    }

    /// The bytes that are kept back.
    pub fn held(&self) -> usize {
        match &self.form {
            TextForm::Open(bytes) | TextForm::Packed(bytes, _) => bytes.len(),
            TextForm::Plain => 0,
        }
    }

    /// Takes the next piece, and appends to `out` what can be written.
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
            TextForm::Packed(packed, compressor) => pack(compressor, piece, packed),
            TextForm::Open(sample) => {
                sample.extend_from_slice(piece);
                if sample.len() < SAMPLE_BYTES && self.left > 0 {
                    return;
                }
                let (mut compressor, mut packed) = (Box::new(Compressor::new()), Vec::new());
                pack(&mut compressor, sample, &mut packed);
                if packed.len() <= sample.len() - sample.len() / SAMPLE_GAIN {
                    self.form = TextForm::Packed(packed, compressor);
                } else {
                    push_length(out, self.len as u64);
                    out.append(sample);
                    self.form = TextForm::Plain;
                }
            }
        }
        if let TextForm::Packed(packed, _) = &mut self.form
            && self.left == 0
        {
            out.push(length::SPECIAL | special::LZF);
            push_length(out, packed.len() as u64);
            push_length(out, self.len as u64);
            out.append(packed);
        }
    }
}

fn pack(compressor: &mut Compressor, piece: &[u8], packed: &mut Vec<u8>) {
    // Without a limit something always comes of it.
    let _len = compressor.compress(piece, usize::MAX, packed);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::save::SavedValue;
    use crate::{Attributes, Item, LoadedValue, Loader, Options, StringRef, Writer};
    use structures::listpack::Item as Element;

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
    fn what_is_packed_later_is_what_is_packed_at_once() {
        let long = |number: usize| format!("the same again {number} ").repeat(10 + number * 40);
        let texts: Vec<String> = (0..40).map(|number| long(number % 20)).collect();
        let encode = |encoder: &mut Encoder, out: &mut Vec<u8>, number: usize| {
            let (text, none) = (texts[number].as_bytes(), Attributes::default());
            let value = match number % 4 {
                0 => SavedValue::String(StringRef::Bytes(text)),
                1 => SavedValue::String(StringRef::Int(7)),
                2 => SavedValue::HashPack(text),
                _ => {
                    let members = vec![Element::Bytes(b"short"), Element::Bytes(text)];
                    SavedValue::Set(2, Box::new(members.into_iter()))
                }
            };
            encoder.encode_key(out, text, value, &none);
        };
        let (mut at_once, mut draft) = (Vec::new(), Draft::default());
        let (mut packing, mut drafting) = (Encoder::new(true), Encoder::drafting(true));
        for number in 0..texts.len() {
            encode(&mut packing, &mut at_once, number);
            draft.add(&mut drafting, |encoder, out| encode(encoder, out, number));
        }
        assert_eq!(written(&draft), at_once);
        assert!(at_once.len() < draft.bytes.len() / 5);
        let again = Draft::of_parts(draft.bytes.clone(), draft.gaps().to_vec());
        assert_eq!(written(&again), at_once);
        // Nobody who does not compress notes anything.
        draft.clear();
        draft.add(&mut Encoder::drafting(false), |encoder, out| encode(encoder, out, 0));
        assert!(draft.gaps().is_empty() && written(&draft) == draft.bytes);
    }

    #[test]
    fn a_text_in_pieces_is_packed_if_that_is_worth_it() {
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
