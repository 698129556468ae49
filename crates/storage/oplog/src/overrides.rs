//! AOF overrides: ranges in which the AOF differs from the replication stream.
//!
//! A script can propagate a change only to the AOF or only to the replicas (`redis.set_repl`). The log always contains
//! the stream that the replicas receive. Overrides are stored separately, and specify which bytes the AOF reader skips
//! and what it gets instead.
//!
//! ```text
//! stream  MULTI | SET a 1 |         SET d 4 | EXEC
//!                       ^^ override: \r\n, and SET c 3
//! file    MULTI | SET a 1 | SET c 3 | SET d 4 | EXEC
//! ```
//!
//! Invariants: overrides are ordered, and each replaces at least one byte of the stream, so a position determines which
//! have been consumed. Each override is contained in one transaction.

use std::collections::VecDeque;

/// AOF overrides in stream order.
#[derive(Debug, Default)]
pub struct AofOverrides {
    all: VecDeque<AofOverride>,
    /// The total size of the replacement bytes.
    bytes: u64,
}

#[derive(Debug)]
pub(crate) struct AofOverride {
    /// The offset of the first skipped byte.
    at: u64,
    len: u64,
    /// The bytes that the AOF gets instead.
    pub(crate) replacement: Vec<u8>,
}

impl AofOverride {
    /// Returns the offset at which the stream resumes.
    pub(crate) fn end(&self) -> u64 {
        self.at + self.len
    }
}

impl AofOverrides {
    /// Returns whether there are no overrides.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the number of bytes that are in the AOF but not in the stream.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Omits `len` bytes at offset `at` from the AOF.
    pub(crate) fn leave_out(&mut self, at: u64, len: u64) {
        self.add(AofOverride { at, len, replacement: Vec::new() });
    }

    /// Inserts `bytes` into the AOF at offset `at`. `last` is the stream byte just before `at`.
    pub(crate) fn insert(&mut self, at: u64, last: u8, bytes: &[u8]) {
        if let Some(before) = self.all.back_mut().filter(|before| before.end() == at) {
            before.replacement.extend_from_slice(bytes);
            self.bytes += bytes.len() as u64;
        } else {
            self.add(AofOverride { at: at - 1, len: 1, replacement: [&[last], bytes].concat() });
        }
    }

    fn add(&mut self, entry: AofOverride) {
        self.bytes += entry.replacement.len() as u64;
        self.all.push_back(entry);
    }

    /// Adds the overrides of a batch that starts at offset `start`.
    pub(crate) fn take_over(&mut self, start: u64, batch: AofOverrides) {
        batch.all.into_iter().for_each(|one| self.add(AofOverride { at: start + one.at, ..one }));
    }

    /// Returns the first override at or after `position`, with its offset.
    pub(crate) fn next(&self, position: u64) -> Option<(u64, &AofOverride)> {
        let at = self.all.partition_point(|one| one.at < position);
        self.all.get(at).map(|one| (one.at, one))
    }

    /// Removes the overrides before `position`.
    pub(crate) fn trim(&mut self, position: u64) {
        while let Some(one) = self.all.pop_front_if(|one| one.at < position) {
            self.bytes -= one.replacement.len() as u64;
        }
    }
}
