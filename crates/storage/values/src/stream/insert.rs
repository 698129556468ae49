//! Inserts an entry between others, for entries that another region has added concurrently.

use super::{AddError, Block, COUNT_MAX, Limits, Stream, StreamId};

impl Stream {
    /// Adds an entry at any ID. Rebuilds one block unless the ID is above the last one. Must not be called while the
    /// journal is recording.
    ///
    /// # Errors
    /// Returns `NotAbove` if the ID is 0-0 or in use, and `TooLarge` if the entry does not fit in a block.
    pub fn insert(
        &mut self,
        id: StreamId,
        pairs: &[&[u8]],
        limits: Limits,
    ) -> Result<(), AddError> {
        if id > self.last_id {
            self.add(id, pairs, limits)?;
        } else {
            self.insert_between(id, pairs, limits)?;
        }
        // The counter of a group includes all entries up to its last ID.
        for group in self.groups.values_mut().filter(|group| group.last_id >= id) {
            group.entries_read =
                group.entries_read.map(|read| read.saturating_add(1).min(COUNT_MAX));
        }
        Ok(())
    }

    fn insert_between(
        &mut self,
        id: StreamId,
        pairs: &[&[u8]],
        limits: Limits,
    ) -> Result<(), AddError> {
        let old = self.blocks.range(..=id).next_back().or(self.blocks.first_key_value());
        let first = old.map(|(&first, _)| first);
        let block = old.and_then(|(&first, pack)| pack.open(first));
        let mut rebuilt = Stream::default();
        let mut is_added = false;
        for entry in block.into_iter().flat_map(Block::entries).filter(|entry| !entry.deleted) {
            if !is_added && entry.id >= id {
                rebuilt.add(id, pairs, limits)?;
                is_added = true;
            }
            let fields: Vec<Vec<u8>> = entry
                .fields()
                .flat_map(|(field, value)| [field.to_vec(), value.to_vec()])
                .collect();
            rebuilt.add(entry.id, &fields.iter().map(Vec::as_slice).collect::<Vec<_>>(), limits)?;
        }
        if !is_added {
            rebuilt.add(id, pairs, limits)?;
        }
        if let Some(first) = first {
            self.remove_block(first);
        }
        self.block_bytes += rebuilt.block_bytes;
        self.blocks.extend(rebuilt.blocks);
        (self.len, self.entries_added) = (self.len + 1, self.entries_added.saturating_add(1));
        self.find_first();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_end_up_in_order() {
        let mut stream = Stream::default();
        let limits = Limits { block_bytes: 0, block_entries: 3 };
        // The multiples of 7 modulo 23 visit every number from 1 to 22.
        for ms in (1..23).map(|step| step * 7 % 23) {
            stream
                .insert(StreamId::new(ms, 0), &[b"n", ms.to_string().as_bytes()], limits)
                .unwrap();
        }
        assert_eq!(
            stream.insert(StreamId::new(5, 0), &[b"n", b"5"], limits),
            Err(AddError::NotAbove)
        );
        let entries = stream.range(StreamId::MIN, StreamId::MAX);
        let found = entries.map(|entry| (entry.id.ms, entry.fields().next().unwrap().1.to_vec()));
        assert!(found.eq((1..23).map(|ms| (ms, ms.to_string().into_bytes()))));
        assert_eq!((stream.len(), stream.first_id().ms, stream.last_id.ms), (22, 1, 22));
    }
}
