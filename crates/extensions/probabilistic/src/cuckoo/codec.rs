//! The external forms of a cuckoo filter. Input is untrusted.
//!
//! ```text
//! RDB       tables, buckets, items; since version 4: deletions, bucket size, moves, expansion
//!   table   buckets (since version 4), slots
//! SCANDUMP  u64 items, u64 buckets, u64 deletions, u64 tables, u16 bucket size, u16 moves, u16 expansion
//! ```

use super::table::Table;
use super::value::{Cuckoo, Shape};
use crate::chunks::Chunks;
use crate::filter::{Filter, narrow, take};
use engine::budget::Budget;
use rdb::{DataType, DecodeError, FieldReader};
use values::{ExtensionRef, ExtensionValue, Field, ModuleTypeId, RelocationStep};

pub(crate) const TYPE: DataType = DataType::new(ModuleTypeId::new("MBbloomCF", 4), load);

/// The length of the header of a dump.
pub(super) const HEADER_BYTES: usize = 38;

const INVALID: DecodeError = DecodeError("cuckoo filter with inconsistent parameters");

impl ExtensionValue for Cuckoo {
    fn relocate(&mut self, step: &mut RelocationStep<'_>) {
        self.tables.iter_mut().for_each(|table| table.slots.relocate(step));
    }

    fn copied(&self) -> Option<ExtensionRef> {
        Some(ExtensionRef::new(self.clone()))
    }

    fn module_type(&self) -> ModuleTypeId {
        TYPE.id
    }

    fn save(&self, write: &mut dyn FnMut(Field<'_>)) {
        let Shape { buckets, bucket_size, moves_max, expansion } = self.shape;
        let counts = [self.tables.len() as u64, buckets, self.items, self.deletions];
        for number in
            counts.into_iter().chain([bucket_size.into(), moves_max.into(), expansion.into()])
        {
            write(Field::Unsigned(number));
        }
        for table in &self.tables {
            write(Field::Unsigned(table.buckets));
            table.slots.save(write);
        }
    }

    fn heap_bytes(&self) -> usize {
        self.table_bytes + self.tables.capacity() * size_of::<Table>()
    }
}

impl Filter for Cuckoo {
    const LOAD_COMMAND: &'static [u8] = b"CF.LOADCHUNK";
    const INSERT_COMMAND: &'static [u8] = b"CF.INSERT";
    const OVERHEAD_BYTES: (usize, usize) = (40, 16);

    fn may_contain(&self, item: &[u8]) -> bool {
        self.contains(item)
    }

    fn header(&self) -> Vec<u8> {
        let Shape { buckets, bucket_size, moves_max, expansion } = self.shape;
        let counts =
            [self.items, buckets, self.deletions, self.tables.len() as u64].map(u64::to_le_bytes);
        let parameters = [bucket_size.into(), moves_max, expansion].map(u16::to_le_bytes);
        [counts.as_flattened(), parameters.as_flattened()].concat()
    }

    fn tables(&self) -> impl Iterator<Item = &Chunks> {
        self.tables.iter().map(|table| &table.slots)
    }
}

impl Cuckoo {
    /// Creates a filter with empty tables from the header of a dump.
    pub(super) fn from_header(mut header: &[u8], budget: &Budget<'_>) -> Option<Cuckoo> {
        let mut long = || take(&mut header).map(u64::from_le_bytes);
        let items = long()?;
        let buckets = long()?;
        let deletions = long()?;
        let count = long()?;
        let mut short = || take(&mut header).map(u16::from_le_bytes);
        let bucket_size = short()?.try_into().ok()?;
        let shape = Shape { buckets, bucket_size, moves_max: short()?, expansion: short()? };
        if count == 0 || !shape.is_valid() {
            return None;
        }
        let lens = (0..count.try_into().ok()?).map(|index| shape.table_len(index));
        let lens: Vec<u64> = lens.collect::<Option<_>>()?;
        budget.approve_value(lens.iter().copied().fold(0, u64::saturating_add))?;
        let mut cuckoo = Cuckoo::without_tables(shape, items, deletions);
        for len in lens {
            cuckoo.push(Chunks::zeroed(len.try_into().ok()?));
        }
        Some(cuckoo)
    }
}

fn load(fields: &mut FieldReader<'_>, version: u16) -> Result<ExtensionRef, DecodeError> {
    let count = narrow(fields.unsigned())?;
    let buckets = fields.unsigned()?;
    let items = fields.unsigned()?;
    let mut deletions = 0;
    let mut shape = Shape { buckets, bucket_size: 2, moves_max: 20, expansion: 1 };
    if version >= 4 {
        deletions = fields.unsigned()?;
        shape.bucket_size = narrow(fields.unsigned())?;
        shape.moves_max = narrow(fields.unsigned())?;
        shape.expansion = narrow(fields.unsigned())?;
    }
    if count == 0 || !shape.is_valid() {
        return Err(INVALID);
    }
    let mut cuckoo = Cuckoo::without_tables(shape, items, deletions);
    for index in 0..count {
        let len = shape.table_len(index).ok_or(INVALID)?;
        let buckets = if version >= 4 { fields.unsigned()? } else { buckets };
        let slots = fields.bytes()?;
        if slots.len() as u64 != len || buckets != len / u64::from(shape.bucket_size) {
            return Err(INVALID);
        }
        cuckoo.push(Chunks::copy_of(&slots));
    }
    Ok(ExtensionRef::new(cuckoo))
}
