//! Reads the commands that are appended to the replication log while slots are copied.

use crate::cluster::error::MigrationError;
use base::Offset;
use engine::args::Request;
use oplog::{Log, Reader};
use resp::request::{Arguments, Limits, Parser, Progress};
use std::sync::Arc;

/// Maximum bytes per read.
const READ_BYTES_MAX: usize = 256 << 10;

const LIMITS: Limits = Limits { authenticated: true, bulk_bytes_max: usize::MAX };

pub(super) struct Tail {
    reader: Reader,
    parser: Parser,
    arguments: Arguments,
    /// Bytes from offset `at` that do not form a complete command yet.
    input: Vec<u8>,
    at: Offset,
    /// The selected database at offset `at`.
    db: u32,
}

impl Tail {
    /// Starts reading at the current end of the log.
    pub(super) fn new(log: &Arc<Log>) -> Tail {
        let reader = loop {
            // Retry if another thread has appended in the meantime and those bytes were not retained.
            if let Ok(reader) = log.reader(log.end()) {
                break reader;
            }
        };
        // Commands before this SELECT were written before any key was copied.
        log.force_select();
        let at = reader.position();
        let arguments = Arguments::new();
        Tail { reader, parser: Parser::new(), arguments, input: Vec::new(), at, db: 0 }
    }

    /// Returns the offset up to which commands have been read.
    pub(super) fn position(&self) -> Offset {
        self.at
    }

    /// Returns the number of bytes not yet processed.
    pub(super) fn lag(&self) -> u64 {
        self.reader.lag() + self.input.len() as u64
    }

    /// Reads commands, and calls `each` with the offset and database of each one. Returns the number of bytes read.
    pub(super) fn read(
        &mut self,
        mut each: impl FnMut(Offset, u32, Request<'_>) -> Result<(), MigrationError>,
    ) -> Result<usize, MigrationError> {
        let read = self.reader.read(READ_BYTES_MAX, &mut self.input)?;
        let mut used = 0;
        loop {
            let front = self.input.get(used..).unwrap_or_default();
            let parsed = self.parser.parse(front, &LIMITS, &mut self.arguments);
            match parsed? {
                Progress::Complete { consumed } => {
                    let bytes = self.arguments.bytes(front);
                    let ranges = self.arguments.ranges();
                    let request = Request::new(bytes, ranges);
                    if request.argument(0).eq_ignore_ascii_case(b"select") {
                        let db = std::str::from_utf8(request.argument(1)).ok();
                        self.db = db
                            .and_then(|db| db.parse().ok())
                            .ok_or(MigrationError::InvalidSelect)?;
                    } else {
                        each(self.at, self.db, request)?;
                    }
                    (used, self.at) = (used + consumed, Offset(self.at.0 + consumed as u64));
                }
                Progress::Empty { consumed } => {
                    (used, self.at) = (used + consumed, Offset(self.at.0 + consumed as u64));
                }
                Progress::Incomplete { .. } => break,
            }
        }
        self.input.drain(..used);
        Ok(read)
    }
}
