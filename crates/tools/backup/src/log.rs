//! The part of the replication stream that has been received but not stored.
//!
//! It is cut into batches between commands and outside transactions, so that the log can end after any chunk.

use crate::archive::Gap;
use crate::segment::{self, Segment};
use aof::{Record, Records};
use base::{Millis, Offset};
use std::collections::{BTreeSet, VecDeque};
use std::mem;

/// A batch is uploaded early once this many bytes are buffered.
const BATCH_BYTES: usize = 8 << 20;
/// While an upload is in progress, the stream is not read beyond this many buffered bytes.
const BUFFER_BYTES_MAX: usize = 128 << 20;

/// When bytes were received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    pub(crate) monotonic: Millis,
    pub(crate) unix: Millis,
    /// If the bytes were delayed: the Unix time after which the server produced them.
    pub(crate) late_since: Option<Millis>,
}

/// The contents of the next segment.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) segment: Segment,
    pub(crate) bytes: Vec<u8>,
    /// The time and the length of each chunk.
    pub(crate) chunks: Vec<(Millis, usize)>,
    /// The interval in which the batch's delayed changes were made.
    pub(crate) gap: Option<Gap>,
    /// The names of the batch's commands, and possibly of some that follow it.
    pub(crate) names: BTreeSet<Vec<u8>>,
}

#[derive(Debug)]
pub(crate) struct Log {
    /// The offset of the first buffered byte.
    from: Offset,
    buffer: Vec<u8>,
    /// The offsets at which the reads end, in order.
    arrivals: VecDeque<(Offset, Arrival)>,
    /// The time of the last chunk. Times never decrease, even if the clock is set back.
    time: Millis,
    /// The length of the buffer when it last held no complete command.
    incomplete_len: usize,
}

impl Log {
    /// An empty buffer for the stream after `from`, which was received at `time`.
    pub(crate) fn new(from: Offset, time: Millis) -> Log {
        Log { from, buffer: Vec::new(), arrivals: VecDeque::new(), time, incomplete_len: 0 }
    }

    /// The offset after the last received byte.
    pub(crate) fn end(&self) -> Offset {
        self.from + self.buffer.len() as u64
    }

    pub(crate) fn push(&mut self, bytes: &[u8], arrival: Arrival) {
        self.buffer.extend_from_slice(bytes);
        self.arrivals.pop_back_if(|(_, last)| *last == arrival);
        self.arrivals.push_back((self.end(), arrival));
    }

    /// Whether every buffered byte had been received at the monotonic time `by`.
    pub(crate) fn was_received_by(&self, by: Millis) -> bool {
        self.arrivals.back().is_none_or(|(_, arrival)| arrival.monotonic <= by)
    }

    /// Discards the buffered bytes, which the server will send again.
    pub(crate) fn clear(&mut self) {
        *self = Log::new(self.from, self.time);
    }

    /// Whether a batch should be cut early. A long command is not parsed again until the buffer has doubled.
    pub(crate) fn is_large(&self) -> bool {
        self.buffer.len() >= BATCH_BYTES.max(2 * self.incomplete_len)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.buffer.len() >= BUFFER_BYTES_MAX
    }

    /// Removes the complete commands that had been received at the monotonic time `by`.
    pub(crate) fn cut(&mut self, by: Millis) -> Option<Batch> {
        let mut arrivals =
            self.arrivals.iter().take_while(|(_, arrival)| arrival.monotonic <= by).peekable();
        let mut records = Records::new(&self.buffer[..], 0);
        let mut chunks = Vec::new();
        let mut gap = None::<Gap>;
        let mut len = 0;
        let mut has_change = false;
        let mut names = BTreeSet::new();
        while let Ok(Some(record)) = records.next_record() {
            if let Record::Request(arguments) = record
                && segment::is_change(&arguments)
            {
                has_change = true;
                names.extend(arguments.into_iter().next());
            }
            let end = usize::try_from(records.valid_until()).ok()?;
            if end == len {
                // A transaction is open.
                continue;
            }
            while arrivals.next_if(|(offset, _)| *offset < self.from + end as u64).is_some() {}
            let Some((_, arrival)) = arrivals.peek() else { break };
            self.time = self.time.max(arrival.unix);
            match chunks.last_mut() {
                Some((time, chunk_len)) if *time == self.time => *chunk_len += end - len,
                _ => chunks.push((self.time, end - len)),
            }
            if let Some(since) = arrival.late_since.filter(|_| has_change) {
                gap = Some(Gap { since: gap.map_or(since, |gap| gap.since), until: self.time });
            }
            (len, has_change) = (end, false);
        }
        self.incomplete_len = if len == 0 { self.buffer.len() } else { 0 };
        if len == 0 {
            return None;
        }
        let segment = Segment::new(self.from, self.from + len as u64, self.time);
        let rest = self.buffer.split_off(len);
        self.from = segment.to;
        self.arrivals.retain(|(offset, _)| *offset > segment.to);
        Some(Batch { segment, bytes: mem::replace(&mut self.buffer, rest), chunks, gap, names })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGE: &[u8] = b"*1\r\n$1\r\nX\r\n";
    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    fn at(time: u64) -> Arrival {
        Arrival { monotonic: Millis(time), unix: Millis(1000 + time), late_since: None }
    }

    #[test]
    fn batches_end_between_commands_and_outside_transactions() {
        let stream =
            [CHANGE, b"*1\r\n$5\r\nMULTI\r\n", CHANGE, b"*1\r\n$4\r\nEXEC\r\n", CHANGE].concat();
        let boundaries = [CHANGE.len(), stream.len() - CHANGE.len(), stream.len()];
        for received in 0..=stream.len() {
            let mut log = Log::new(Offset(100), Millis(0));
            log.push(&stream[..received], at(5));
            let expected = boundaries.iter().rev().find(|end| **end <= received).copied();
            let first = log.cut(Millis(5)).map(|batch| batch.bytes);
            assert_eq!(first.as_ref().map(Vec::len), expected, "{received}");
            log.push(&stream[received..], at(6));
            let second = log.cut(Millis(6)).map(|batch| batch.bytes);
            assert_eq!([first.unwrap_or_default(), second.unwrap_or_default()].concat(), stream);
        }
    }

    #[test]
    fn a_command_has_the_time_of_its_last_byte_and_later_ones_wait() {
        let mut log = Log::new(Offset(0), Millis(0));
        log.push(&[CHANGE, CHANGE, &CHANGE[..3]].concat(), at(10));
        log.push(&CHANGE[3..], at(20));
        log.push(CHANGE, at(30));
        assert_eq!(log.cut(Millis(9)), None);
        let batch = log.cut(Millis(29)).unwrap();
        assert_eq!(batch.chunks, [(Millis(1010), 22), (Millis(1020), 11)]);
        assert_eq!(batch.segment, Segment::new(Offset(0), Offset(33), Millis(1020)));
        assert_eq!(log.cut(Millis(30)).unwrap().segment.from, Offset(33));
    }

    #[test]
    fn times_do_not_decrease_when_the_clock_is_set_back() {
        let mut log = Log::new(Offset(0), Millis(5_000));
        log.push(CHANGE, at(10));
        assert_eq!(log.cut(Millis(10)).unwrap().chunks, [(Millis(5_000), 11)]);
    }

    #[test]
    fn only_delayed_changes_make_a_gap() {
        let late = |time| Arrival { late_since: Some(Millis(500)), ..at(time) };
        let mut log = Log::new(Offset(0), Millis(0));
        log.push(PING, late(10));
        log.push(CHANGE, at(20));
        assert_eq!(log.cut(Millis(20)).unwrap().gap, None);
        log.push(CHANGE, late(30));
        log.push(CHANGE, late(40));
        log.push(CHANGE, at(50));
        assert_eq!(
            log.cut(Millis(50)).unwrap().gap,
            Some(Gap { since: Millis(500), until: Millis(1040) })
        );
    }
}
