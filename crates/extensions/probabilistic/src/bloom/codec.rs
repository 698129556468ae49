//! The external forms of a Bloom filter. Input is untrusted.
//!
//! ```text
//! RDB       items, layers, options (since version 2), expansion (since version 4)
//!   layer   capacity, error rate, hashes, bits per item, bits and their logarithm (since version 1), table, items
//! SCANDUMP  u64 items, u32 layers, u32 options, u32 expansion              little-endian, without padding
//!   layer   u64 bytes, u64 bits, u64 items, f64 error rate, f64 bits per item, u32 hashes, u64 capacity, u8 logarithm
//! ```

use super::layer::{Layer, Shape};
use super::value::{ALL_OPTIONS, Bloom};
use crate::chunks::Chunks;
use crate::filter::{Filter, narrow, take};
use engine::budget::Budget;
use rdb::{DataType, DecodeError, FieldReader};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, RelocationStep};

pub(crate) const TYPE: DataType = DataType::new(ModuleTypeId::new("MBbloom--", 4), load);

const INVALID: DecodeError = DecodeError("Bloom filter with inconsistent parameters");

impl ExtensionValue for Bloom {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.layers.iter_mut().for_each(|layer| layer.table.relocate(step));
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        write(Field::Unsigned(self.items()));
        write(Field::Unsigned(self.layers.len() as u64));
        write(Field::Unsigned(self.options.into()));
        write(Field::Unsigned(self.expansion.into()));
        for Layer { shape, items, table } in &self.layers {
            write(Field::Unsigned(shape.capacity));
            write(Field::Double(shape.error_rate));
            write(Field::Unsigned(shape.hashes.into()));
            write(Field::Double(shape.bits_per_item));
            write(Field::Unsigned(shape.bits));
            write(Field::Unsigned(shape.bits_log2.into()));
            table.save(write);
            write(Field::Unsigned(*items));
        }
    }

    fn heap_bytes(&self) -> usize {
        self.table_bytes + self.layers.capacity() * size_of::<Layer>()
    }
}

impl Filter for Bloom {
    const LOAD_COMMAND: &'static [u8] = b"BF.LOADCHUNK";
    const INSERT_COMMAND: &'static [u8] = b"BF.INSERT";
    const OVERHEAD_BYTES: (usize, usize) = (32, 64);

    fn may_contain(&self, item: &[u8]) -> bool {
        self.contains(item)
    }

    fn header(&self) -> Vec<u8> {
        let mut header = self.items().to_le_bytes().to_vec();
        header.extend(u32::try_from(self.layers.len()).unwrap_or(u32::MAX).to_le_bytes());
        header.extend(self.options.to_le_bytes());
        header.extend(self.expansion.to_le_bytes());
        for Layer { shape, items, .. } in &self.layers {
            header
                .extend([shape.bits / 8, shape.bits, *items].map(u64::to_le_bytes).as_flattened());
            header.extend(shape.error_rate.to_le_bytes());
            header.extend(shape.bits_per_item.to_le_bytes());
            header.extend(shape.hashes.to_le_bytes());
            header.extend(shape.capacity.to_le_bytes());
            header.push(shape.bits_log2);
        }
        header
    }

    fn tables(&self) -> impl Iterator<Item = &Chunks> {
        self.layers.iter().map(|layer| &layer.table)
    }
}

impl Bloom {
    /// Creates a filter with empty tables from the header of a dump.
    pub(super) fn from_header(mut header: &[u8], budget: &Budget<'_>) -> Option<Bloom> {
        let header = &mut header;
        let items = u64::from_le_bytes(take(header)?);
        let mut word = || take(header).map(u32::from_le_bytes);
        let count = word()?;
        let options = word()?;
        let expansion = word()?;
        let layers: Vec<_> = (0..count).map(|_| layer_header(header)).collect::<Option<_>>()?;
        let counts = layers.iter().map(|&(_, items)| items);
        if !header.is_empty() || !is_consistent(options, items, counts) {
            return None;
        }
        budget.approve_value(
            layers.iter().map(|(shape, _)| shape.bits / 8).fold(0, u64::saturating_add),
        )?;
        let mut bloom = Bloom::without_layers(options, expansion);
        for (shape, items) in layers {
            bloom.push(Layer {
                shape,
                items,
                table: Chunks::zeroed((shape.bits / 8).try_into().ok()?),
            });
        }
        Some(bloom)
    }
}

/// Reads the shape of a layer and its number of items.
fn layer_header(header: &mut &[u8]) -> Option<(Shape, u64)> {
    let mut word = || take(header).map(u64::from_le_bytes);
    let bytes = word()?;
    let bits = word()?;
    let items = word()?;
    let shape = Shape {
        bits,
        error_rate: f64::from_le_bytes(take(header)?),
        bits_per_item: f64::from_le_bytes(take(header)?),
        hashes: u32::from_le_bytes(take(header)?),
        capacity: u64::from_le_bytes(take(header)?),
        bits_log2: u8::from_le_bytes(take(header)?),
    };
    shape.is_valid(bytes).then_some((shape, items))
}

/// Returns whether the options are known, and there are layers whose `counts` add up to `items`.
fn is_consistent(options: u32, items: u64, mut counts: impl ExactSizeIterator<Item = u64>) -> bool {
    options & !ALL_OPTIONS == 0
        && counts.len() > 0
        && i64::try_from(items).is_ok()
        && counts.try_fold(0, u64::checked_add) == Some(items)
}

fn load(fields: &mut FieldReader<'_>, version: u16) -> Result<ExtensionRef, DecodeError> {
    let items = fields.unsigned()?;
    let count = fields.unsigned()?;
    let options = if version >= 2 { narrow(fields.unsigned())? } else { 0 };
    let expansion = if version >= 4 { narrow(fields.unsigned())? } else { 2 };
    let mut bloom = Bloom::without_layers(options, expansion);
    for _ in 0..count {
        bloom.push(load_layer(fields, version)?);
    }
    let is_valid = is_consistent(options, items, bloom.layers.iter().map(|layer| layer.items));
    is_valid.then(|| ExtensionRef::new(bloom)).ok_or(INVALID)
}

fn load_layer(fields: &mut FieldReader<'_>, version: u16) -> Result<Layer, DecodeError> {
    let capacity = fields.unsigned()?;
    let error_rate = fields.double()?;
    let hashes = narrow(fields.unsigned())?;
    let bits_per_item = fields.double()?;
    let (bits, bits_log2) = match version {
        0 => (Shape::implied_bits(capacity, bits_per_item), 0),
        _ => (fields.unsigned()?, narrow(fields.unsigned())?),
    };
    let shape = Shape { capacity, error_rate, hashes, bits_per_item, bits, bits_log2 };
    let table = Chunks::copy_of(&fields.bytes()?);
    let items = fields.unsigned()?;
    shape.is_valid(table.len() as u64).then_some(Layer { shape, items, table }).ok_or(INVALID)
}
