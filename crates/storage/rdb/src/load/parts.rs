//! Passes on the elements of a large collection in parts, so that the caller can build the value while it is decoded.

use super::{LoadedValue, Loader};
use std::fmt;

/// The size in the file at which a part is complete.
const PART_BYTES: u64 = 64 << 10;

/// The receiver of all parts of a value except the last, which is the value of the key's item.
pub(super) struct PartSink<'r> {
    pub(super) receive: Box<dyn FnMut(LoadedValue) + 'r>,
    /// The offset at which the current part starts.
    pub(super) offset: u64,
}

impl fmt::Debug for PartSink<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartSink").field("offset", &self.offset).finish_non_exhaustive()
    }
}

impl Loader<'_> {
    /// Appends `element`. If `elements` is a complete part, first passes it on as the value that `wrap` returns.
    pub(super) fn push_element<T>(
        &mut self,
        elements: &mut Vec<T>,
        element: T,
        wrap: impl FnOnce(Vec<T>) -> LoadedValue,
    ) {
        if let Some(sink) = &mut self.parts
            && self.source.offset() - sink.offset >= PART_BYTES
        {
            sink.offset = self.source.offset();
            (sink.receive)(wrap(std::mem::take(elements)));
        }
        elements.push(element);
    }
}

#[cfg(test)]
mod tests {
    use crate::{Item, LoadedValue, Loader, Options, Piece, Writer};

    /// Returns the number of members in each part of a set whose members have `len` bytes.
    fn part_lens(count: u32, len: u16) -> Vec<usize> {
        let mut record = [&b"\x02\x01k\x80"[..], &count.to_be_bytes()].concat();
        for _ in 0..count {
            record.extend((0x4000 | len).to_be_bytes());
            record.resize(record.len() + usize::from(len), b'x');
        }
        let mut writer = Writer::begin(Vec::new(), Options::default()).unwrap();
        writer.records(&record).unwrap();
        let bytes = writer.finish().unwrap();
        let mut loader = Loader::new(&bytes[..]);
        let mut parts = Vec::new();
        while let Some(piece) = loader.next_piece(128 << 10, &mut |part| parts.push(part)).unwrap()
        {
            if let Piece::Item(Item::Key(key)) = piece {
                parts.push(key.value);
            }
        }
        let len = |part| if let LoadedValue::Set(members) = part { members.len() } else { 0 };
        parts.into_iter().map(len).collect()
    }

    #[test]
    fn a_large_collection_is_decoded_in_small_parts() {
        for (count, len) in [(70_000, 10), (300, 10_000)] {
            let lens = part_lens(count, len);
            assert_eq!(lens.iter().sum::<usize>(), count as usize);
            assert!(lens.iter().all(|members| members * usize::from(len) < 128 << 10), "{lens:?}");
        }
    }
}
