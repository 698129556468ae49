//! The RDB form of a Top-K sketch. Input is untrusted.
//!
//! ```text
//! RDB      K, width, depth, decay, buckets, heap, K items (each followed by a zero byte)
//! bucket   u32 fingerprint, u32 count                                          little-endian
//! heap     K times: u32 fingerprint, u32 item length, 8 unused bytes, u32 count, u32 padding
//! ```
//!
//! The padding of the first entry holds the state of the random number generator. Redis ignores the padding, but moves
//! it with its entry, so the state is read as the XOR of all of them.

use super::heap::{Entry, Heap};
use super::value::{Shape, TopK};
use crate::chunks::Chunks;
use crate::filter::narrow;
use rdb::{DataType, DecodeError, FieldReader};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, RelocationStep};

pub(crate) const TYPE: DataType = DataType::new(ModuleTypeId::new("TopK-TYPE", 0), load);

/// The 32-bit words of a heap entry.
const ENTRY_WORDS: usize = 6;

const INVALID: DecodeError = DecodeError("Top-K sketch with inconsistent parameters");

impl ExtensionValue for TopK {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.buckets.relocate(step);
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let Shape { k, width, depth, decay } = self.shape;
        for number in [k, width, depth] {
            write(Field::Unsigned(number.into()));
        }
        write(Field::Double(decay));
        self.buckets.save(write);
        let mut heap = Vec::new();
        let mut padding = self.draws;
        for Entry { fingerprint, count, item } in self.heap.entries() {
            let len = item.as_ref().map_or(0, |item| item.len().try_into().unwrap_or(u32::MAX));
            let words = [*fingerprint, len, 0, 0, *count, std::mem::take(&mut padding)];
            heap.extend_from_slice(words.map(u32::to_le_bytes).as_flattened());
        }
        write(Field::Bytes(&heap));
        for entry in self.heap.entries() {
            write(Field::Bytes(&[entry.item.as_deref().unwrap_or_default(), &[0]].concat()));
        }
    }

    fn heap_bytes(&self) -> usize {
        self.buckets.heap_bytes() + self.heap.heap_bytes()
    }
}

fn load(fields: &mut FieldReader<'_>, _: u16) -> Result<ExtensionRef, DecodeError> {
    let mut dimension = || narrow::<u32>(fields.unsigned());
    let k = dimension()?;
    let width = dimension()?;
    let depth = dimension()?;
    let shape = Shape { k, width, depth, decay: fields.double()? };
    let buckets = Chunks::copy_of(&fields.bytes()?);
    let heap = fields.bytes()?;
    if [k, width, depth].contains(&0)
        || !Shape::is_decay(shape.decay)
        || buckets.len() as u64 != shape.table_len()
        || heap.len() as u64 != u64::from(k) * 4 * ENTRY_WORDS as u64
    {
        return Err(INVALID);
    }
    let mut entries = Vec::new();
    let mut draws = 0;
    for words in heap.as_chunks::<4>().0.as_chunks::<ENTRY_WORDS>().0 {
        // The stored length is ignored, because Redis saves an item only up to its first zero byte.
        let [fingerprint, _, _, _, count, padding] = words.map(u32::from_le_bytes);
        let bytes = fields.bytes()?;
        let item = bytes.strip_suffix(&[0]).ok_or(INVALID)?;
        let is_vacant = item.is_empty() && fingerprint == 0 && count == 0;
        entries.push(Entry { fingerprint, count, item: (!is_vacant).then(|| item.into()) });
        draws ^= padding;
    }
    Ok(ExtensionRef::new(TopK { shape, buckets, heap: Heap::new(entries), draws }))
}
