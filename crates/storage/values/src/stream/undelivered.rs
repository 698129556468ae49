//! Undelivered entries: those at or below the last ID of a group that the group has not received.
//!
//! They exist only with active-active replication, where an entry of another region can arrive after higher IDs were
//! read. They count as unread, not as pending, and XREADGROUP returns them before the new entries.
//!
//! Deleting or trimming an entry leaves its marks, so that neither has to visit the groups. Readers skip such marks, and
//! [`Stream::prune_undelivered`] removes them.

use super::{Group, Stream, StreamId};
use std::ops::Bound;

impl Stream {
    /// Iterates over the IDs of the undelivered entries of `group`, in order. O(1) if there are none.
    pub fn undelivered<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = StreamId> + 'a {
        let marked = group.undelivered.range(self.first_id..).copied();
        let exists = |id: &StreamId| *id > self.max_deleted_id || self.get(*id).is_some();
        marked.take_while(|id| self.len > 0 && *id <= group.last_id).filter(exists)
    }

    /// Returns the lowest ID that is pending or undelivered in `group`.
    pub fn first_unacknowledged(&self, group: &Group) -> Option<StreamId> {
        group
            .pending()
            .keys()
            .next()
            .copied()
            .into_iter()
            .chain(self.undelivered(group).next())
            .min()
    }

    /// Marks an entry as undelivered in the group `name`, like [`Group::mark_undelivered`], and frees stale marks.
    pub fn mark_undelivered(&mut self, name: &[u8], id: StreamId) {
        self.group_mut(name).into_iter().for_each(|group| group.mark_undelivered(id));
        self.prune_undelivered(name);
    }

    /// Removes the marks of deleted entries that precede the first undelivered entry of the group `name`.
    pub fn prune_undelivered(&mut self, name: &[u8]) {
        let Some(group) = self.group(name).filter(|group| !group.undelivered.is_empty()) else {
            return;
        };
        let end = self.undelivered(group).next().map_or(Bound::Unbounded, Bound::Excluded);
        if let Some(group) = self.group_mut(name) {
            group.unmark_undelivered((Bound::Unbounded, end));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Limits, Trim, TrimTo};
    use super::*;
    use crate::journal::Journaled;

    const LIMITS: Limits = Limits { block_bytes: 0, block_entries: 3 };

    fn id(ms: u64) -> StreamId {
        StreamId::new(ms, 0)
    }

    /// Returns a stream with the entries 1 to 12. Its group has read up to 8, except for 1, 3, 5 and 7.
    fn with_undelivered() -> Stream {
        let mut stream = Stream::default();
        for ms in [2, 4, 6, 8, 9, 10, 11, 12] {
            stream.add(id(ms), &[b"f", b"v"], LIMITS).unwrap();
        }
        stream.add_group(b"g", Group::new(id(8), Some(4)));
        for ms in [5, 1, 7, 3] {
            stream.insert(id(ms), &[b"f", b"v"], LIMITS).unwrap();
            stream.mark_undelivered(b"g", id(ms));
        }
        stream
    }

    #[track_caller]
    fn check(stream: &Stream, expected: &[u64], new_entries: u64) {
        let group = stream.group(b"g").unwrap();
        let lag = new_entries + expected.len() as u64;
        assert_eq!(stream.undelivered(group).map(|id| id.ms).collect::<Vec<_>>(), expected);
        assert_eq!((stream.lag(group), stream.counted_lag(group)), (Some(lag), lag));
        assert_eq!(stream.first_unacknowledged(group), expected.first().copied().map(id));
    }

    #[test]
    fn deleted_entries_are_not_undelivered() {
        let mut stream = with_undelivered();
        stream.mark_undelivered(b"g", id(9));
        check(&stream, &[1, 3, 5, 7], 4);
        assert!(stream.is_referenced(id(3)) && !stream.is_referenced(id(4)));
        stream.delete(id(5));
        check(&stream, &[1, 3, 7], 4);
        stream.trim(Trim { to: TrimTo::MinId(id(4)), approximate: false, limit: None });
        check(&stream, &[7], 4);
        stream.prune_undelivered(b"g");
        assert_eq!(stream.group(b"g").unwrap().undelivered.len(), 1);
        stream.trim(Trim { to: TrimTo::Len(0), approximate: false, limit: None });
        check(&stream, &[], 0);
    }

    #[test]
    fn a_rollback_restores_the_marks() {
        let mut stream = with_undelivered();
        stream.start_journal();
        let group = stream.group_mut(b"g").unwrap();
        group.create_consumer(b"c", 0);
        group.assign(id(1), b"c", 0, 1);
        group.release(id(3), 0);
        assert!(group.acknowledge(id(5)));
        group.mark_undelivered(id(1));
        group.mark_undelivered(id(2));
        assert!(group.undelivered.iter().eq(&[id(2), id(7)]));
        stream.roll_back();
        assert_eq!(stream, with_undelivered());
    }
}
