//! Scans a file before any of it is applied, to find its valid prefix and the error that ends the prefix.

use crate::StreamPosition;
use crate::annotation::{self, Annotation};
use crate::records::{Corruption, Reason, Record, Records};
use base::{Offset, RunId};
use memchr::memmem;
use std::cmp::Ordering;
use std::io::{BufRead, Read};

/// The result of scanning a file.
#[derive(Debug)]
pub struct ScanResult {
    /// The length of the prefix that consists of complete requests and transactions.
    pub valid_until: u64,
    /// The error after the valid prefix, if any.
    pub damage: Option<Corruption>,
    /// Whether the error affects only data that was never durable: the file is truncated, or the power failed while its
    /// tail was being written.
    pub is_torn: bool,
    /// The offset of the first data written after the requested time.
    pub newer_at: Option<u64>,
    /// The first timestamp in the file, in Unix seconds, even if it is after the requested time.
    pub first_s: Option<u64>,
    /// The replication ID and offset after the last request, if the file is valid and they are known.
    pub place: Option<StreamPosition>,
    /// The line at which the scan stopped, starting at 1. As in Redis, annotations are not counted.
    pub line: u64,
    /// The replication IDs of the requests, oldest first.
    pub histories: Vec<RunId>,
    /// The number of requests, excluding SELECT.
    pub requests: u64,
    /// The file starts at a later replication offset than the preceding files have reached.
    pub follows_gap: bool,
}

/// Scans `input`, which starts at byte `from` of its file, up to its end or to the first data written after the Unix
/// second `until`. `before` is the replication position at its start, if known. O(bytes).
pub fn survey(
    input: impl BufRead,
    from: u64,
    until: Option<u64>,
    before: Option<StreamPosition>,
) -> ScanResult {
    let mut records = Records::new(input, from);
    let mut requests = 0;
    let mut newer_at = None;
    let mut histories = Vec::new();
    let mut first_s = None;
    let mut follows_gap = false;
    let start = before.unwrap_or(StreamPosition::new(RunId::zero(), Offset(0)));
    let damage = loop {
        let before = records.valid_until();
        let counted = records.place(Some(start));
        match records.next_record() {
            Ok(None) => break None,
            Ok(Some(Record::Request(arguments))) => requests += u64::from(!is_select(&arguments)),
            Ok(Some(Record::Annotation(Annotation::Time(time)))) => {
                first_s.get_or_insert(time);
                if until.is_some_and(|until| time > until) {
                    newer_at = Some(before);
                    break None;
                }
            }
            Ok(Some(Record::Annotation(Annotation::Checksum(checksum)))) => {
                if histories.is_empty() && requests == 0 {
                    // A leading SELECT may or may not be a part of the stream.
                    let at = checksum.place.offset;
                    follows_gap = at > start.offset && counted.is_some_and(|end| end.offset != at);
                }
                if histories.last() != Some(&checksum.place.replid) {
                    histories.push(checksum.place.replid);
                }
            }
            Ok(Some(Record::Annotation(_))) => {}
            Err(damage) => break Some(damage),
        }
    };
    let line = records.line();
    let place = records.place(before).filter(|_| damage.is_none());
    let (valid_until, is_torn) = match &damage {
        Some(damage) => assess(records, damage),
        None => (records.valid_until(), false),
    };
    ScanResult {
        valid_until,
        damage,
        is_torn,
        newer_at,
        first_s,
        place,
        line,
        histories,
        requests,
        follows_gap,
    }
}

/// Returns the replication position that `input` records before its first write, if it does.
pub fn first_place(input: impl BufRead) -> Option<StreamPosition> {
    let mut records = Records::new(input, 0);
    loop {
        match records.next_record().ok()?? {
            Record::Annotation(Annotation::Checksum(checksum)) => return Some(checksum.place),
            Record::Request(arguments) if !is_select(&arguments) => return None,
            Record::Request(_) | Record::Annotation(_) => {}
        }
    }
}

fn is_select(arguments: &[Vec<u8>]) -> bool {
    arguments.first().is_some_and(|name| name.eq_ignore_ascii_case(b"select"))
}

/// Returns the length of the prefix of `input` that ends at the replication offset `end`, if there is one. `before` is the
/// replication position at its start. O(bytes).
pub fn length_at(input: impl BufRead, before: Option<StreamPosition>, end: Offset) -> Option<u64> {
    let mut records = Records::new(input, 0);
    let mut found = None;
    loop {
        let is_at_end = records.place(before).is_some_and(|place| place.offset == end);
        if is_at_end && records.valid_until() == records.offset() {
            found = found.or(Some(records.offset()));
        }
        match records.next_record() {
            // A SELECT that is not a part of the stream counts until the next checksum corrects the position.
            Ok(Some(Record::Annotation(Annotation::Checksum(checksum)))) => {
                match checksum.place.offset.cmp(&end) {
                    Ordering::Less => found = None,
                    Ordering::Equal => return Some(records.offset()),
                    Ordering::Greater => return found,
                }
            }
            Ok(Some(_)) => {}
            Ok(None) | Err(_) => return None,
        }
    }
}

/// Returns the length of the valid prefix of a file whose scan has stopped at `damage`, and whether that is a torn write.
fn assess(records: Records<impl BufRead>, damage: &Corruption) -> (u64, bool) {
    let valid_until = records.valid_until();
    let has_checksums = records.has_checksums();
    let synced = records.synced();
    let verified_until = records.verified_until();
    let recoverable_until = records.recoverable_until();
    let later = find_checksums(records.into_rest());
    let durable = synced.max(later.map_or(0, |later| later.synced));
    let by_power_cut = damage.is_truncation() || damage.is_gap();
    // Requests appended by Redis have no checksum, and a later checksum does not cover them.
    let is_covered = later.map_or(has_checksums, |later| later.since <= damage.offset);
    if !has_checksums && later.is_none() {
        return (valid_until, by_power_cut);
    }
    let valid_until = match &damage.reason {
        _ if damage.is_truncation() || !is_covered => valid_until,
        _ if damage.is_gap() => recoverable_until,
        _ if has_checksums => verified_until,
        _ => valid_until,
    };
    let may_be_torn = by_power_cut || matches!(damage.reason, Reason::Checksum { .. });
    (valid_until, may_be_torn && valid_until >= durable)
}

/// A summary of the checksums that follow a corrupt record.
#[derive(Clone, Copy, Debug)]
struct LaterChecksums {
    /// The first byte covered by the first of these checksums.
    since: u64,
    /// The greatest durable length that they record.
    synced: u64,
}

/// Searches the rest of a corrupt file for checksums.
fn find_checksums(mut rest: impl Read) -> Option<LaterChecksums> {
    /// The number of bytes searched at a time.
    const PIECE_BYTES: usize = 1 << 20;
    /// An upper bound on the length of a checksum line.
    const LINE_BYTES: usize = 160;
    const MARK: &[u8] = b"\n#SUM:";
    let mut piece = b"\n".to_vec();
    let mut found = None::<LaterChecksums>;
    loop {
        let taken = (&mut rest).take(PIECE_BYTES as u64).read_to_end(&mut piece);
        for at in memmem::find_iter(&piece, MARK) {
            let line = piece.get(at + 2..).unwrap_or_default();
            let Some(end) = memchr::memchr(b'\r', line) else { continue };
            if let Annotation::Checksum(checksum) =
                annotation::parse(line.get(..end).unwrap_or_default())
            {
                let since = found.map_or(checksum.since, |found| found.since);
                let synced =
                    found.map_or(checksum.synced, |found| found.synced.max(checksum.synced));
                found = Some(LaterChecksums { since, synced });
            }
        }
        if !matches!(taken, Ok(count) if count > 0) {
            return found;
        }
        piece.drain(..piece.len().saturating_sub(LINE_BYTES));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Appender;
    use base::disk::Disk;
    use base::disk::memory::MemoryDisk;
    use std::path::Path;

    const REQUEST: &[u8] = b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n";

    /// Builds a file of `count` Redis requests followed by `more` requests with checksums, and corrupts byte `flipped`.
    fn file(count: usize, more: usize, flipped: usize) -> Vec<u8> {
        let disk = MemoryDisk::default();
        let path = Path::new("/d/a");
        let redis = REQUEST.repeat(count);
        let place = |bytes: usize| StreamPosition::new(RunId::zero(), Offset(bytes as u64));
        disk.put(path, &redis);
        let mut appender =
            Appender::reopen(&disk as &dyn Disk, path, redis.len() as u64, place(0)).unwrap();
        for number in 1..=more {
            appender.write(REQUEST).unwrap();
            appender.seal(place(number * REQUEST.len())).unwrap();
            appender.sync().unwrap();
        }
        let mut bytes = disk.bytes(path).unwrap();
        bytes[flipped] ^= 1;
        bytes
    }

    #[test]
    fn requests_written_by_redis_are_valid_up_to_the_corruption() {
        let at = 700 * REQUEST.len();
        let found = survey(&file(1000, 3, at)[..], 0, None, None);
        assert_eq!((found.valid_until, found.is_torn), (at as u64, false));
        // In the part with checksums, the valid prefix ends at the checksum before the corruption.
        let bytes = file(1000, 3, 1000 * REQUEST.len());
        let sums: Vec<usize> = memmem::find_iter(&bytes, b"#SUM:").collect();
        let line_end = |at: usize| at + memchr::memchr(b'\n', &bytes[at..]).unwrap() + 1;
        let after_second = line_end(sums[1]);
        let found = survey(&file(1000, 3, after_second)[..], 0, None, None);
        assert_eq!(found.valid_until, after_second as u64);
    }

    #[test]
    fn value_that_looks_like_a_checksum_verifies_nothing() {
        let value = format!("x\r\n#SUM:00000000 0 0 {} 0\r\n", RunId::zero());
        let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len());
        let at = 700 * REQUEST.len();
        let mut bytes = [&REQUEST.repeat(1000)[..], set.as_bytes()].concat();
        assert!(survey(&bytes[..], 0, None, None).damage.is_none());
        bytes[at] ^= 1;
        assert_eq!(survey(&bytes[..], 0, None, None).valid_until, at as u64);
    }
}
