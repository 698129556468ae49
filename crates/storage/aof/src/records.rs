//! Reads the requests of an AOF file and tracks the length of its valid prefix.
//!
//! ```text
//! *2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n      a request
//! #TS:1795867315\r\n                      the time at which the following requests were written
//! ```
//!
//! See [`crate::annotation`] for the annotations. Transactions are atomic, so the valid prefix never ends between MULTI and
//! EXEC. A checksum mismatch invalidates everything since the previous checksum.

use crate::StreamPosition;
use crate::annotation::{self, Annotation, Digest, PAGE_BYTES};
use std::io::{self, BufRead, Read};

/// The maximum number of arguments in a request.
pub const ARGUMENTS_MAX: u64 = 1 << 31;
/// The maximum length of an argument.
pub const ARGUMENT_BYTES_MAX: u64 = 1 << 40;
/// The maximum length of a line that contains a count or an annotation.
const LINE_BYTES_MAX: u64 = 1024;

/// One record of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A request.
    Request(Vec<Vec<u8>>),
    /// An annotation. A checksum has already been verified; a mismatch is reported as corruption.
    Annotation(Annotation),
}

/// Corruption or truncation found in a file.
#[derive(Debug, thiserror::Error)]
#[error("{reason} at offset {offset}")]
pub struct Corruption {
    /// The byte offset at which the error was detected.
    pub offset: u64,
    /// The kind of error.
    pub reason: Reason,
}

/// The kind of corruption or truncation.
#[derive(Debug, thiserror::Error)]
pub enum Reason {
    /// The file ends inside a request because the writer was interrupted. The preceding requests are valid.
    #[error("the file ends inside a request")]
    CutShort,
    /// The file ends inside a transaction.
    #[error("Reached EOF before reading EXEC for MULTI")]
    OpenTransaction,
    /// A line starts with an unexpected character.
    #[error("Expected prefix '{expected}', got: '{}'", *found as char)]
    Prefix {
        /// The expected character.
        expected: char,
        /// The actual character.
        found: u8,
    },
    /// A line terminator is missing.
    #[error("Expected \\r\\n, got: {:02x}{:02x}", found[0], found[1])]
    LineEnd {
        /// The bytes found instead, or zeros if there were none.
        found: [u8; 2],
    },
    /// A number is malformed or out of range.
    #[error("a number is malformed or out of range")]
    Number,
    /// A line contains zero bytes.
    #[error("unexpected zero bytes")]
    Gap,
    /// A checksum does not match the data.
    #[error("the checksum does not match the bytes since offset {since}")]
    Checksum {
        /// The offset at which the covered range starts.
        since: u64,
    },
    /// A nested MULTI, or an EXEC outside a transaction.
    #[error("{0}")]
    Order(&'static str),
    /// Reading the input failed.
    #[error("cannot read: {0}")]
    Io(#[from] io::Error),
}

impl Corruption {
    /// Returns whether the file is only truncated, so that the preceding records can be used.
    pub fn is_truncation(&self) -> bool {
        match &self.reason {
            Reason::CutShort | Reason::OpenTransaction => true,
            // An encrypted file ends in a write that was interrupted.
            Reason::Io(error) => error.kind() == io::ErrorKind::UnexpectedEof,
            _ => false,
        }
    }

    /// Returns whether the file contains zeros in place of data. A power failure leaves such a gap when a later write
    /// reached the disk before an earlier one.
    pub fn is_gap(&self) -> bool {
        match &self.reason {
            Reason::Gap | Reason::Prefix { found: 0, .. } => true,
            Reason::LineEnd { found } => found.contains(&0),
            _ => false,
        }
    }
}

/// Reads the records of one file.
#[derive(Debug)]
pub struct Records<R> {
    input: R,
    offset: u64,
    lines: u64,
    valid_until: u64,
    in_transaction: bool,
    line: Vec<u8>,
    digest: Digest,
    /// The end of the range verified by checksums, or the start of the file if there was no checksum.
    verified_until: u64,
    /// The end of the last complete request in the same page as the last checksum.
    recoverable_until: u64,
    synced: u64,
    /// Whether the file contains checksums, which means that Redoubt wrote it.
    has_checksums: bool,
    /// The replication position recorded by the last checksum.
    place: Option<StreamPosition>,
    /// The number of request bytes since the last checksum.
    request_bytes: u64,
}

impl<R: BufRead> Records<R> {
    /// Creates a reader of `input`, which starts at byte `offset` of its file (0, or the end of an RDB preamble).
    pub fn new(input: R, offset: u64) -> Records<R> {
        Records {
            input,
            offset,
            lines: 1,
            valid_until: offset,
            in_transaction: false,
            line: Vec::new(),
            digest: Digest::default(),
            verified_until: offset,
            recoverable_until: offset,
            synced: 0,
            has_checksums: false,
            place: None,
            request_bytes: 0,
        }
    }

    /// Returns whether a checksum has been read from the file.
    pub fn has_checksums(&self) -> bool {
        self.has_checksums
    }

    /// Returns the greatest durable length recorded by the checksums read so far.
    pub fn synced(&self) -> u64 {
        self.synced
    }

    /// Returns the replication ID and offset after the last request. `before` is the position at the start of the file;
    /// a position recorded by a checksum takes precedence.
    pub fn place(&self, before: Option<StreamPosition>) -> Option<StreamPosition> {
        let StreamPosition { replid, offset } = self.place.or(before)?;
        Some(StreamPosition::new(replid, offset + self.request_bytes))
    }

    /// Returns the unread input.
    pub fn into_rest(self) -> R {
        self.input
    }

    /// Returns the length of the prefix that consists of complete requests and transactions.
    pub fn valid_until(&self) -> u64 {
        self.valid_until
    }

    /// Returns the end of the range verified by checksums.
    pub fn verified_until(&self) -> u64 {
        self.verified_until
    }

    /// Returns the length of the prefix that is usable after a power failure: the verified range, plus the complete
    /// requests after it in the same page.
    pub fn recoverable_until(&self) -> u64 {
        self.recoverable_until
    }

    /// Returns the current byte offset in the file.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the current line number, starting at 1. As in Redis, annotations are not counted.
    pub fn line(&self) -> u64 {
        self.lines
    }

    /// Returns the next record, or `None` at the end of a valid file.
    ///
    /// # Errors
    /// Returns [`Corruption`] if the file is corrupt or truncated. Reading cannot continue afterwards.
    pub fn next_record(&mut self) -> Result<Option<Record>, Corruption> {
        let begin = self.offset;
        if !self.read_line()? {
            return if self.in_transaction {
                Err(self.damage(Reason::OpenTransaction))
            } else {
                Ok(None)
            };
        }
        let record = match self.line.first() {
            Some(b'#') => {
                self.lines -= 1;
                if self.body().contains(&0) {
                    return Err(self.damage(Reason::Gap));
                }
                let note = annotation::parse(self.body());
                self.note(note, begin)?;
                Record::Annotation(note)
            }
            Some(b'*') => {
                self.checksum_line();
                let count = self.number(self.body(), ARGUMENTS_MAX)?;
                let arguments = self.arguments(count)?;
                self.request_bytes += self.offset - begin;
                Record::Request(arguments)
            }
            first => {
                let found = first.copied().unwrap_or(0);
                return Err(self.damage(Reason::Prefix { expected: '*', found }));
            }
        };
        self.order(&record)?;
        if !self.in_transaction {
            self.valid_until = self.offset;
            if self.offset / PAGE_BYTES == self.verified_until / PAGE_BYTES {
                self.recoverable_until = self.offset;
            }
        }
        Ok(Some(record))
    }

    fn note(&mut self, note: Annotation, begin: u64) -> Result<(), Corruption> {
        let Annotation::Checksum(checksum) = note else {
            self.checksum_line();
            return Ok(());
        };
        self.has_checksums = true;
        self.synced = self.synced.max(checksum.synced);
        if checksum.since == begin {
            // The covered range is empty, so the bytes since the previous checksum are unverified.
            self.digest = Digest::default();
        }
        if !self.digest.fits(&checksum)
            || (checksum.since != begin && checksum.since != self.verified_until)
        {
            self.valid_until = self.verified_until;
            return Err(self.damage(Reason::Checksum { since: self.verified_until }));
        }
        self.digest = Digest::default();
        (self.verified_until, self.recoverable_until) = (self.offset, self.offset);
        self.place = Some(checksum.place);
        self.request_bytes = 0;
        Ok(())
    }

    fn arguments(&mut self, count: u64) -> Result<Vec<Vec<u8>>, Corruption> {
        /// The maximum number of arguments to preallocate based on an untrusted count.
        const PREALLOCATED_MAX: u64 = 64;
        let capacity = usize::try_from(count.min(PREALLOCATED_MAX)).unwrap_or(0);
        let mut arguments = Vec::with_capacity(capacity);
        for _ in 0..count {
            if !self.read_line()? {
                return Err(self.damage(Reason::CutShort));
            }
            if self.line.first() != Some(&b'$') {
                let found = self.line.first().copied().unwrap_or(0);
                return Err(self.damage(Reason::Prefix { expected: '$', found }));
            }
            self.checksum_line();
            let len = self.number(self.body(), ARGUMENT_BYTES_MAX)?;
            arguments.push(self.argument(len)?);
        }
        Ok(arguments)
    }

    /// Reads an argument of `len` bytes and its line terminator. Allocates little more than the bytes actually read.
    fn argument(&mut self, len: u64) -> Result<Vec<u8>, Corruption> {
        /// The maximum number of bytes to preallocate based on an untrusted length.
        const PREALLOCATED_BYTES_MAX: u64 = 4096;
        let wanted = len + 2;
        let capacity = usize::try_from(wanted.min(PREALLOCATED_BYTES_MAX)).unwrap_or(0);
        let mut argument = Vec::with_capacity(capacity);
        let taken = (&mut self.input).take(wanted).read_to_end(&mut argument);
        let taken = taken.map_err(|error| self.damage(error.into()))?;
        self.offset += taken as u64;
        if (taken as u64) < wanted {
            return Err(self.damage(Reason::CutShort));
        }
        self.digest.add(&argument);
        let body = argument.len() - 2;
        if argument.get(body..) != Some(b"\r\n") {
            let found =
                argument.get(body..).and_then(|end| end.try_into().ok()).unwrap_or_default();
            return Err(self.damage(Reason::LineEnd { found }));
        }
        argument.truncate(body);
        self.lines += 1;
        Ok(argument)
    }

    /// Reads a line, including its terminator. Returns false at the end of the input.
    fn read_line(&mut self) -> Result<bool, Corruption> {
        self.line.clear();
        let taken = (&mut self.input).take(LINE_BYTES_MAX).read_until(b'\n', &mut self.line);
        let taken = taken.map_err(|error| self.damage(error.into()))?;
        if taken == 0 {
            return Ok(false);
        }
        let first = self.line.first().copied().filter(|_| self.offset == 0);
        self.offset += taken as u64;
        // A file in another format, such as an encrypted one without its header, must not count as truncated.
        if let Some(found) = first.filter(|byte| !b"*#\0".contains(byte)) {
            return Err(self.damage(Reason::Prefix { expected: '*', found }));
        }
        if self.line.last() != Some(&b'\n') {
            let reason = match taken as u64 {
                LINE_BYTES_MAX if self.line.contains(&0) => Reason::Gap,
                LINE_BYTES_MAX => Reason::Number,
                _ => Reason::CutShort,
            };
            return Err(self.damage(reason));
        }
        if self.line.contains(&0) {
            return Err(self.damage(Reason::Gap));
        }
        if !self.line.ends_with(b"\r\n") {
            let mut found = [0; 2];
            let end = self.line.get(self.line.len().saturating_sub(2)..).unwrap_or_default();
            found.iter_mut().zip(end).for_each(|(to, from)| *to = *from);
            return Err(self.damage(Reason::LineEnd { found }));
        }
        self.lines += 1;
        Ok(true)
    }

    /// Returns the current line without its first byte and its terminator.
    fn body(&self) -> &[u8] {
        self.line.get(1..self.line.len().saturating_sub(2)).unwrap_or_default()
    }

    fn checksum_line(&mut self) {
        self.digest.add(&self.line);
    }

    fn number(&self, digits: &[u8], max: u64) -> Result<u64, Corruption> {
        let text = std::str::from_utf8(digits).ok();
        let number = text.and_then(|text| text.parse().ok()).filter(|&number| number <= max);
        let is_gap = digits.contains(&0);
        number.ok_or_else(|| self.damage(if is_gap { Reason::Gap } else { Reason::Number }))
    }

    fn order(&mut self, record: &Record) -> Result<(), Corruption> {
        let Record::Request(arguments) = record else { return Ok(()) };
        let Some(name) = arguments.first() else {
            return Err(self.damage(Reason::Number));
        };
        if name.eq_ignore_ascii_case(b"multi") {
            if self.in_transaction {
                return Err(self.damage(Reason::Order("Unexpected MULTI")));
            }
            self.in_transaction = true;
        } else if name.eq_ignore_ascii_case(b"exec") {
            if !self.in_transaction {
                return Err(self.damage(Reason::Order("Unexpected EXEC")));
            }
            self.in_transaction = false;
        }
        Ok(())
    }

    fn damage(&self, reason: Reason) -> Corruption {
        Corruption { offset: self.offset, reason }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Written by Redis 7.0.15 with `aof-timestamp-enabled`: MULTI, SET x 1, SET y 2, EXEC, and SET q 1 in database 3.
    const REDIS_AOF: &str = "#TS:1795867315\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*1\r\n$5\r\nMULTI\r\n\
        *3\r\n$3\r\nset\r\n$1\r\nx\r\n$1\r\n1\r\n*3\r\n$3\r\nset\r\n$1\r\ny\r\n$1\r\n2\r\n\
        *1\r\n$4\r\nEXEC\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n*3\r\n$3\r\nset\r\n$1\r\nq\r\n$1\r\n1\r\n";

    fn read(text: &[u8]) -> (Vec<Record>, u64, u64, Option<Corruption>) {
        let mut records = Records::new(text, 0);
        let mut found = Vec::new();
        let damage = loop {
            match records.next_record() {
                Ok(Some(record)) => found.push(record),
                Ok(None) => break None,
                Err(damage) => break Some(damage),
            }
        };
        (found, records.valid_until(), records.line(), damage)
    }

    #[test]
    fn reads_a_file_written_by_redis() {
        let (records, valid, lines, damage) = read(REDIS_AOF.as_bytes());
        assert_eq!(records[0], Record::Annotation(Annotation::Time(1_795_867_315)));
        assert_eq!(records[1], Record::Request(vec![b"SELECT".to_vec(), b"0".to_vec()]));
        // redis-check-aof: size=172, ok_up_to=172, ok_up_to_line=38, diff=0.
        assert_eq!((records.len(), valid, lines, damage.is_none()), (8, 172, 38, true));
    }

    #[test]
    fn valid_prefix_matches_redis_check_aof() {
        // The expected values are the `ok_up_to` of redis-check-aof 7.0.15.
        let valid_after_truncation = 145;
        let (_, valid, _, damage) = read(&REDIS_AOF.as_bytes()[..167]);
        assert_eq!(valid, valid_after_truncation);
        assert!(damage.unwrap().is_truncation());
        let (_, valid, ..) = read(format!("{REDIS_AOF}xx").as_bytes());
        assert_eq!(valid, 172);
        let open = "*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n2\r\n";
        let (_, valid, _, damage) = read(format!("{REDIS_AOF}{open}").as_bytes());
        assert_eq!((valid, damage.unwrap().is_truncation()), (172, true));
        let mut flipped = REDIS_AOF.as_bytes().to_vec();
        flipped[20] = b'z';
        let (_, valid, _, damage) = read(&flipped);
        let damage = damage.unwrap();
        assert_eq!((valid, damage.is_truncation()), (16, false));
        assert_eq!(damage.reason.to_string(), "Expected prefix '$', got: 'z'");
    }

    proptest! {
        #[test]
        fn truncated_file_is_valid_up_to_a_record_boundary(cut in 0..172_usize) {
            let (records, valid, _, damage) = read(&REDIS_AOF.as_bytes()[..cut]);
            prop_assert!(valid <= cut as u64);
            prop_assert!(damage.is_none_or(|damage| damage.is_truncation()));
            let (again, ..) = read(&REDIS_AOF.as_bytes()[..usize::try_from(valid).unwrap()]);
            prop_assert!(again.len() <= records.len());
        }

        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(
            prop::sample::select(b"*$#TS:0123456789\r\n\r\n\r\nMULTIEXEC a".to_vec()), 0..80)) {
            let (_, valid, ..) = read(&bytes);
            prop_assert!(valid <= bytes.len() as u64);
        }
    }
}
