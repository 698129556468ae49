//! What is written while slots are copied: the log from then on, command by command.

use base::Offset;
use engine::args::Request;
use oplog::{Log, Reader};
use resp::request::{Arguments, Limits, Parser, Progress};
use std::sync::Arc;

/// Bytes that are read at once.
const READ_BYTES_MAX: usize = 256 << 10;

const LIMITS: Limits = Limits { authenticated: true, bulk_bytes_max: usize::MAX };

pub(super) struct Tail {
    reader: Reader,
    parser: Parser,
    arguments: Arguments,
    /// What was read and is no whole command yet, from `at` on.
    input: Vec<u8>,
    at: Offset,
    /// The database in which the log stands there.
    db: u32,
}

impl Tail {
    /// The log from its present end on.
    pub(super) fn new(log: &Arc<Log>) -> Tail {
        let reader = loop {
            // Somebody may have written since: then those bytes are not held.
            if let Ok(reader) = log.reader(log.end()) {
                break reader;
            }
        };
        // What comes before that was written before anything was copied.
        log.force_select();
        let (at, arguments) = (reader.position(), Arguments::new());
        Tail { reader, parser: Parser::new(), arguments, input: Vec::new(), at, db: 0 }
    }

    /// Up to where commands were read.
    pub(super) fn position(&self) -> Offset {
        self.at
    }

    /// The bytes that were not.
    pub(super) fn lag(&self) -> u64 {
        self.reader.lag() + self.input.len() as u64
    }

    /// Reads some commands, with the place where each begins and its database. Gives the bytes that were read.
    pub(super) fn read(
        &mut self,
        mut each: impl FnMut(Offset, u32, Request<'_>) -> Result<(), String>,
    ) -> Result<usize, String> {
        let read = self.reader.read(READ_BYTES_MAX, &mut self.input);
        let read = read.map_err(|error| error.to_string())?;
        let mut used = 0;
        loop {
            let front = self.input.get(used..).unwrap_or_default();
            let parsed = self.parser.parse(front, &LIMITS, &mut self.arguments);
            match parsed.map_err(|error| error.to_string())? {
                Progress::Complete { consumed } => {
                    let (bytes, ranges) = (self.arguments.bytes(front), self.arguments.ranges());
                    let request = Request::new(bytes, ranges);
                    if request.word(0).eq_ignore_ascii_case(b"select") {
                        let db = std::str::from_utf8(request.word(1)).ok();
                        self.db = db.and_then(|db| db.parse().ok()).ok_or("an odd SELECT")?;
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
