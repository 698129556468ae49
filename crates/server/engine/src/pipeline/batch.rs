//! A request batch: requests that are parsed and prefetched together and then run in order. They come from the ready
//! connections of an event loop or from the replication stream.

use super::{PreparedRequest, prepare};
use crate::args::Request;
use crate::command::{CommandTable, Scope};
use crate::keys::KeyLocation;
use crate::node::Node;
use keyspace::{DbId, Keyspace, LockSet};
use resp::request::{Arguments, Limits, Parser, Progress};
use smallvec::SmallVec;
use spec::Flag;
use std::cell::Cell;
use std::ops::Range;
use structures::{Lines, PrefetchStage};

/// The maximum number of requests in a batch.
const BATCH_MAX: usize = 128;
/// The number of keys of one request that are prefetched.
const PREFETCHED_KEYS_MAX: usize = 32;
/// The number of requests whose keys and records are prefetched together.
const RECORDED_WRITES: usize = 16;
/// The argument capacity retained between batches.
const RANGES_RETAINED_MAX: usize = 16 * 1024;
/// The capacity retained for inline commands, in bytes.
const INLINE_BYTES_RETAINED_MAX: usize = 64 * 1024;

/// One request of a batch.
#[derive(Clone, Debug)]
pub struct PendingRequest {
    /// The slot of the request's connection.
    pub slot: usize,
    /// The request's argument ranges in the batch.
    ranges: (usize, usize),
    /// The start of the request's bytes, in the connection's input or in the batch's own buffer.
    base: usize,
    /// The request is an inline command, whose bytes are in the batch's own buffer.
    is_inline: bool,
    is_canonical: bool,
    /// The start of the next request in the connection's input.
    pub end: usize,
    /// The command and the location of its first key.
    pub prepared: PreparedRequest,
    /// The connection's database at parse time, which is accurate enough for prefetching.
    db: DbId,
    fetched: Cell<PrefetchStage>,
}

impl PendingRequest {
    /// Returns the cache lines to prefetch after the stage `fetched`. Skips a locked shard.
    #[allow(clippy::inline_always, reason = "each caller has a constant stage")]
    #[inline(always)]
    fn next_lines(&self, fetched: PrefetchStage, keyspace: &Keyspace) -> Option<Lines> {
        let location = self.prepared.location;
        let next = keyspace.try_lock(location.shard())?.next_lines(self.db, location.hash, fetched);
        let (lines, fetched) = next?;
        self.fetched.set(fetched);
        Some(lines)
    }
}

#[inline]
fn prefetch<const N: usize>(all: [Option<Lines>; N]) {
    all.iter().flatten().for_each(|lines| lines.prefetch());
}

/// Locks the shards of `keys`, and prefetches the entries of the first ones so that their cache misses overlap. Returns
/// `None` if a shard stays locked by another thread.
pub(super) fn lock_and_prefetch<'a, 'k>(
    keyspace: &'a Keyspace,
    db: DbId,
    keys: impl Iterator<Item = &'k [u8]>,
) -> Option<LockSet<'a>> {
    let mut shards = SmallVec::new();
    let mut first = SmallVec::<[_; PREFETCHED_KEYS_MAX]>::new();
    for location in keys.map(KeyLocation::of) {
        shards.push(location.shard());
        if first.len() < PREFETCHED_KEYS_MAX {
            keyspace.lines_of(location.shard()).prefetch();
            first.push(location);
        }
    }
    let mut locks = LockSet::keys(keyspace, &mut shards)?;
    // The batch has prefetched the first key, and a single other one has nothing to overlap with.
    if first.len() > 2 {
        for fetched in [PrefetchStage::Nothing, PrefetchStage::Bucket] {
            for location in &first {
                let shard = locks.shard(location.shard())?;
                prefetch([shard.next_lines(db, location.hash, fetched).map(|(lines, _)| lines)]);
            }
        }
    }
    Some(locks)
}

/// The input of a connection, and the position of its next request.
#[derive(Debug)]
pub struct InputCursor<'a> {
    /// The received bytes.
    pub bytes: &'a [u8],
    /// The index in `bytes` at which the next request starts.
    pub at: &'a mut usize,
}

/// The reason why a batch stopped filling.
#[derive(Debug)]
pub enum Stop {
    /// The batch is full.
    Full,
    /// The remaining bytes are an incomplete request.
    Incomplete,
    /// The remaining bytes are a protocol error.
    Unreadable(String),
}

/// A batch of parsed requests.
#[derive(Debug, Default)]
pub struct RequestBatch {
    /// The requests in execution order.
    pub pending: Vec<PendingRequest>,
    ranges: Vec<(u32, u32)>,
    inline_bytes: Vec<u8>,
}

impl RequestBatch {
    /// Empties the batch for reuse.
    #[inline]
    pub fn clear(&mut self) {
        self.pending.clear();
        self.ranges.clear();
        self.ranges.shrink_to(RANGES_RETAINED_MAX);
        self.inline_bytes.clear();
        self.inline_bytes.shrink_to(INLINE_BYTES_RETAINED_MAX);
    }

    /// Returns whether the batch contains a request of the given connection.
    #[inline]
    pub fn holds(&self, slot: usize) -> bool {
        self.pending.iter().any(|pending| pending.slot == slot)
    }

    /// Extends the connection's last request to also consume the input up to `end`.
    pub fn extend_last(&mut self, slot: usize, end: usize) {
        if let Some(last) = self.pending.iter_mut().rev().find(|pending| pending.slot == slot) {
            last.end = end;
        }
    }

    /// Returns whether the batch is full.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.pending.len() >= BATCH_MAX
    }

    /// Adds the request that `arguments` describes. It occupies `span` of `input`, and its connection uses database
    /// `db`.
    #[inline]
    pub fn push(
        &mut self,
        slot: usize,
        db: DbId,
        arguments: &Arguments,
        input: &[u8],
        span: Range<usize>,
        table: &CommandTable,
    ) {
        let Range { start, end } = span;
        let first = self.ranges.len();
        self.ranges.extend_from_slice(arguments.ranges());
        let is_inline = arguments.is_inline();
        let is_canonical = arguments.is_canonical();
        let base = if is_inline {
            let base = self.inline_bytes.len();
            self.inline_bytes.extend_from_slice(arguments.bytes(&[]));
            base
        } else {
            start
        };
        let bytes = if is_inline { &self.inline_bytes[base..] } else { &input[start..] };
        let prepared = prepare(table, Request::new(bytes, &self.ranges[first..]));
        if let Some(last) = self.pending.last_mut() {
            last.prepared.note_next(&prepared);
        }
        let ranges = (first, self.ranges.len());
        let has_key = prepared.key_index > 0;
        let fetched = Cell::new(if has_key { PrefetchStage::Nothing } else { PrefetchStage::All });
        self.pending.push(PendingRequest {
            slot,
            ranges,
            base,
            is_inline,
            is_canonical,
            end,
            prepared,
            db,
            fetched,
        });
    }

    /// Returns whether every request is a short write to one key, so that those of different shards commute.
    pub fn is_independent(&self) -> bool {
        self.pending.iter().all(|pending| {
            let Some(command) = pending.prepared.command else { return false };
            let flags = &command.flags;
            let is_short = command.is_one_key && (flags.has(Flag::Fast) || flags.has(Flag::Quick));
            // The deletion of an expired key is `DEL key`.
            let has_only_a_key = pending.ranges.1 - pending.ranges.0 == 2;
            // A link can lead to a key in the shard of another thread, and `push_from` cannot copy an inline command.
            (is_short || has_only_a_key)
                && pending.prepared.key_index > 0
                && command.scope == Scope::Keys
                && flags.has(Flag::Write)
                && !flags.has(Flag::FollowsLinks)
                && !pending.is_inline
        })
    }

    /// Adds a request of `other`, which must not be an inline command.
    #[inline]
    pub fn push_from(&mut self, other: &RequestBatch, pending: &PendingRequest) {
        let first = self.ranges.len();
        self.ranges.extend_from_slice(&other.ranges[pending.ranges.0..pending.ranges.1]);
        if let Some(last) = self.pending.last_mut() {
            last.prepared.note_next(&pending.prepared);
        }
        self.pending.push(PendingRequest { ranges: (first, self.ranges.len()), ..pending.clone() });
    }

    /// Adds the complete requests of `input`, and advances it past them. For a single connection, which
    /// uses database `db`.
    pub fn fill(
        &mut self,
        parser: &mut Parser,
        limits: &Limits,
        arguments: &mut Arguments,
        input: InputCursor<'_>,
        db: DbId,
        table: &CommandTable,
    ) -> Stop {
        let InputCursor { bytes: input, at } = input;
        while !self.is_full() {
            let start = *at;
            match parser.parse(input.get(start..).unwrap_or_default(), limits, arguments) {
                Ok(Progress::Complete { consumed }) => {
                    *at += consumed;
                    self.push(0, db, arguments, input, start..*at, table);
                }
                Ok(Progress::Empty { consumed }) => {
                    *at += consumed;
                    self.extend_last(0, *at);
                }
                Ok(Progress::Incomplete { .. }) => return Stop::Incomplete,
                Err(error) => return Stop::Unreadable(error.to_string()),
            }
        }
        Stop::Full
    }

    /// Prefetches memory for later requests; call this before running the request at `at`. The shard, bucket, overflow
    /// bucket and entry each depend on the previous one, so the stages are two requests apart, and each handles two
    /// requests at once.
    #[inline]
    pub fn prefetch(&self, at: usize, keyspace: &Keyspace) {
        // With a single request, there is no latency to overlap.
        if at.is_multiple_of(2) && self.pending.len() > 1 {
            self.prefetch_pairs(at, keyspace);
        }
    }

    /// Prefetches memory for later writes on a primary that [records its changes](Node::records_changes); call this before
    /// [`RequestBatch::prefetch`].
    pub fn prefetch_recorded(&self, at: usize, node: &Node) {
        if !at.is_multiple_of(RECORDED_WRITES) || self.pending.len() < at + 4 {
            return;
        }
        let keyspace = node.data().keyspace();
        let mut keys = SmallVec::<[_; RECORDED_WRITES]>::new();
        for pending in self.pending.iter().skip(at).take(RECORDED_WRITES) {
            let PreparedRequest { command, key_index, location, .. } = pending.prepared;
            if key_index > 0 && command.is_some_and(|one| one.flags.has(Flag::Write)) {
                keyspace.prefetch_shard(location.shard());
                keys.push((pending.db, location));
                pending.fetched.set(PrefetchStage::All);
            }
        }
        let mut shards = keys.iter().map(|(_, location)| location.shard()).collect();
        if let Some(locks) = LockSet::keys(keyspace, &mut shards).filter(|_| !keys.is_empty()) {
            node.prefetch_recorded(&locks, &keys);
        }
    }

    fn prefetch_pairs(&self, at: usize, keyspace: &Keyspace) {
        if at == 0 {
            // The first requests have no predecessors that prefetched for them.
            prefetch(self.next_lines::<6>(0, PrefetchStage::Nothing, keyspace));
            prefetch(self.next_lines::<4>(0, PrefetchStage::Bucket, keyspace));
            prefetch(self.next_lines::<2>(0, PrefetchStage::Overflow, keyspace));
        }
        let buckets = self.next_lines::<2>(at + 6, PrefetchStage::Nothing, keyspace);
        let entries = self.next_lines::<2>(at + 4, PrefetchStage::Bucket, keyspace);
        let overflow_entries = self.next_lines::<2>(at + 2, PrefetchStage::Overflow, keyspace);
        prefetch(buckets);
        prefetch(entries);
        prefetch(overflow_entries);
        for pending in self.pending.iter().skip(at + 8).take(2) {
            keyspace.lines_of(pending.prepared.location.shard()).prefetch();
        }
    }

    /// Returns the next cache lines for those of the `N` requests from `first` that have reached the stage `fetched`.
    #[allow(
        clippy::inline_always,
        reason = "runs for every request, and its result should stay in registers"
    )]
    #[inline(always)]
    fn next_lines<const N: usize>(
        &self,
        first: usize,
        fetched: PrefetchStage,
        keyspace: &Keyspace,
    ) -> [Option<Lines>; N] {
        let mut all = [None; N];
        for (lines, at) in all.iter_mut().zip(first..) {
            let due = self.pending.get(at).filter(|pending| pending.fetched.get() == fetched);
            *lines = due.and_then(|pending| pending.next_lines(fetched, keyspace));
        }
        all
    }

    /// Returns the arguments of `pending`, given its connection's `input`.
    #[inline]
    pub fn request<'a>(&'a self, pending: &PendingRequest, input: &'a [u8]) -> Request<'a> {
        let bytes = if pending.is_inline { &self.inline_bytes } else { input };
        Request {
            bytes: bytes.get(pending.base..).unwrap_or_default(),
            ranges: &self.ranges[pending.ranges.0..pending.ranges.1],
            is_canonical: pending.is_canonical,
        }
    }
}
