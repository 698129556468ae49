//! A window: requests that are parsed and prefetched together and run in order, those of a loop's ready connections or of a
//! primary's stream.

use super::{Prepared, prepare};
use crate::args::Request;
use crate::command::CommandTable;
use keyspace::Keyspace;
use resp::request::{Arguments, Limits, Parser, Progress};
use std::cell::Cell;
use structures::{Fetched, Lines};

/// Requests in one window.
const WINDOW_MAX: usize = 128;
/// Words for which room is kept; what a larger window took is given back.
const RANGES_KEPT_MAX: usize = 16 * 1024;
/// Bytes of typed lines for which room is kept.
const INLINE_BYTES_KEPT_MAX: usize = 64 * 1024;

/// One request of a window.
#[derive(Debug)]
pub struct Pending {
    /// Its connection.
    pub slot: usize,
    /// Its ranges in the window.
    ranges: (usize, usize),
    /// Where its bytes begin: in the connection's input, or in the window's own bytes.
    base: usize,
    /// The bytes are the window's (a typed line).
    is_inline: bool,
    is_canonical: bool,
    /// Where the next request begins in the connection's input.
    pub end: usize,
    /// What it names.
    pub prepared: Prepared,
    /// The database that its connection was in when it came. Good enough to prefetch by.
    db: u32,
    fetched: Cell<Fetched>,
}

impl Pending {
    /// What is to be fetched behind what is. A shard that is busy is left alone.
    #[inline]
    fn next_lines(&self, fetched: Fetched, keyspace: &Keyspace) -> Option<Lines> {
        let place = self.prepared.place;
        let next = keyspace.try_lock(place.shard())?.next_lines(self.db, place.hash, fetched);
        let (lines, fetched) = next?;
        self.fetched.set(fetched);
        Some(lines)
    }
}

#[inline]
fn prefetch<const N: usize>(all: [Option<Lines>; N]) {
    all.iter().flatten().for_each(|lines| lines.prefetch());
}

/// Why a window has no more requests.
#[derive(Debug)]
pub enum Stop {
    /// It is full.
    Full,
    /// The rest of the bytes is no whole request.
    Incomplete,
    /// The rest of the bytes cannot be read.
    Unreadable(String),
}

/// Parsed requests.
#[derive(Debug, Default)]
pub struct Window {
    /// In the order in which they run.
    pub pending: Vec<Pending>,
    ranges: Vec<(u32, u32)>,
    inline_bytes: Vec<u8>,
}

impl Window {
    /// Makes room for the next ones.
    #[inline]
    pub fn clear(&mut self) {
        self.pending.clear();
        self.ranges.clear();
        self.ranges.shrink_to(RANGES_KEPT_MAX);
        self.inline_bytes.clear();
        self.inline_bytes.shrink_to(INLINE_BYTES_KEPT_MAX);
    }

    /// Whether a request of that connection is among them.
    #[inline]
    pub fn holds(&self, slot: usize) -> bool {
        self.pending.iter().any(|pending| pending.slot == slot)
    }

    /// What stands behind the last request of that connection, up to `end`, goes with it.
    pub fn extend_last(&mut self, slot: usize, end: usize) {
        if let Some(last) = self.pending.iter_mut().rev().find(|pending| pending.slot == slot) {
            last.end = end;
        }
    }

    /// Whether there is no room for more.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.pending.len() >= WINDOW_MAX
    }

    /// Takes in the request that `arguments` describe; it began at `start` of `input`, of a connection that is in database `db`.
    #[inline]
    pub fn push(
        &mut self,
        (slot, db): (usize, u32),
        arguments: &Arguments,
        input: &[u8],
        start: usize,
        end: usize,
        table: &CommandTable,
    ) {
        let first = self.ranges.len();
        self.ranges.extend_from_slice(arguments.ranges());
        let (is_inline, is_canonical) = (arguments.is_inline(), arguments.is_canonical());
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
        let has_key = prepared.key_word > 0;
        let fetched = Cell::new(if has_key { Fetched::Nothing } else { Fetched::All });
        self.pending.push(Pending {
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

    /// Takes in what is whole of `input` from `at` on, which moves behind that: for one connection alone, which is in
    /// database `db`.
    pub fn fill(
        &mut self,
        (parser, limits): (&mut Parser, &Limits),
        arguments: &mut Arguments,
        input: &[u8],
        at: &mut usize,
        db: u32,
        table: &CommandTable,
    ) -> Stop {
        while !self.is_full() {
            let start = *at;
            match parser.parse(input.get(start..).unwrap_or_default(), limits, arguments) {
                Ok(Progress::Complete { consumed }) => {
                    *at += consumed;
                    self.push((0, db), arguments, input, start, *at, table);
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

    /// To be called before the request at `at` runs: asks the processor for what later ones will look at. Shard, bucket,
    /// overflow and entry are each named by the one before, and asked for two requests behind it, for two requests at once.
    #[inline]
    pub fn prefetch(&self, at: usize, keyspace: &Keyspace) {
        // One alone has nobody to wait with.
        if at.is_multiple_of(2) && self.pending.len() > 1 {
            self.prefetch_pairs(at, keyspace);
        }
    }

    fn prefetch_pairs(&self, at: usize, keyspace: &Keyspace) {
        if at == 0 {
            // The first ones have had nobody before them.
            prefetch(self.next_lines::<6>(0, Fetched::Nothing, keyspace));
            prefetch(self.next_lines::<4>(0, Fetched::Bucket, keyspace));
            prefetch(self.next_lines::<2>(0, Fetched::Overflow, keyspace));
        }
        let buckets = self.next_lines::<2>(at + 6, Fetched::Nothing, keyspace);
        let entries = self.next_lines::<2>(at + 4, Fetched::Bucket, keyspace);
        let behind_overflows = self.next_lines::<2>(at + 2, Fetched::Overflow, keyspace);
        prefetch(buckets);
        prefetch(entries);
        prefetch(behind_overflows);
        for pending in self.pending.iter().skip(at + 8).take(2) {
            keyspace.lines_of(pending.prepared.place.shard()).prefetch();
        }
    }

    /// What is to be fetched next for `N` requests from `first` on, of those that have come as far as `fetched`.
    #[allow(
        clippy::inline_always,
        reason = "it runs for each request: what it gives is to stay in registers"
    )]
    #[inline(always)]
    fn next_lines<const N: usize>(
        &self,
        first: usize,
        fetched: Fetched,
        keyspace: &Keyspace,
    ) -> [Option<Lines>; N] {
        let mut all = [None; N];
        for (lines, at) in all.iter_mut().zip(first..) {
            let due = self.pending.get(at).filter(|pending| pending.fetched.get() == fetched);
            *lines = due.and_then(|pending| pending.next_lines(fetched, keyspace));
        }
        all
    }

    /// The words of `pending`, whose connection has read `input`.
    #[inline]
    pub fn request<'a>(&'a self, pending: &Pending, input: &'a [u8]) -> Request<'a> {
        let bytes = if pending.is_inline { &self.inline_bytes } else { input };
        Request {
            bytes: bytes.get(pending.base..).unwrap_or_default(),
            ranges: &self.ranges[pending.ranges.0..pending.ranges.1],
            is_canonical: pending.is_canonical,
        }
    }
}
