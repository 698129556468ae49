//! Builds one contiguous log entry from the effects of a command, an EXEC or a script.
//!
//! The bytes are RESP arrays of bulk strings. A SELECT is inserted between commands for different databases. The SELECT
//! before the first command is added by [`crate::Log::append`], because only the log tracks the stream's current
//! database. Space for MULTI is reserved at the front, so that framing a batch moves no bytes:
//!
//! ```text
//! *1 $5 MULTI | *3 $3 SET ... | *2 $6 SELECT $1 1 | *3 $3 SET ... | *1 $4 EXEC
//! ^ framed    ^ not framed
//! ```
//!
//! As in Redis, the first SELECT precedes MULTI and later ones are inside the transaction. Source: behavior of Redis
//! 7.0, observed with `redis-cli --replica`.

use crate::overrides::AofOverrides;
use resp::number::write_header;

const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";

/// The capacity that a batch retains for reuse. Any excess is freed.
const BATCH_BYTES_KEPT: usize = 64 * 1024;

/// Whether several effects are framed by MULTI and EXEC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// The commands are not wrapped in a transaction.
    Plain,
    /// The commands are wrapped in MULTI and EXEC if there are at least two.
    Transaction,
}

/// The position in a batch before commands whose propagation is restricted.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    end: usize,
    commands: usize,
    db: u32,
}

/// A reusable builder of one contiguous log entry.
#[derive(Debug)]
pub struct Batch {
    bytes: Vec<u8>,
    start: usize,
    commands: usize,
    arguments_missing: usize,
    first_db: Option<u32>,
    last_db: Option<u32>,
}

impl Default for Batch {
    fn default() -> Batch {
        Batch::new()
    }
}

impl Batch {
    /// Creates an empty batch.
    pub fn new() -> Batch {
        let mut batch = Batch {
            bytes: Vec::new(),
            start: 0,
            commands: 0,
            arguments_missing: 0,
            first_db: None,
            last_db: None,
        };
        batch.begin();
        batch
    }

    /// Clears the batch for reuse.
    pub fn begin(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(BATCH_BYTES_KEPT);
        self.bytes.extend_from_slice(MULTI);
        self.start = MULTI.len();
        self.commands = 0;
        self.arguments_missing = 0;
        self.first_db = None;
        self.last_db = None;
    }

    /// Makes room for `bytes` of commands, so that the buffer is not copied as it grows.
    pub fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// Adds a command that acts on database `db`. O(bytes).
    pub fn command(&mut self, db: u32, args: &[&[u8]]) {
        self.start_command(Some(db), args.len());
        for arg in args {
            self.argument(arg);
        }
    }

    /// Adds a command that is independent of the database (PING, REPLCONF GETACK), without a SELECT.
    pub fn keyless(&mut self, args: &[&[u8]]) {
        self.start_command(None, args.len());
        for arg in args {
            self.argument(arg);
        }
    }

    /// Starts a command with `argument_count` arguments, including its name. Add each with [`Batch::argument`].
    /// Intended for callers that have no slice of slices.
    pub fn start_command(&mut self, db: Option<u32>, argument_count: usize) {
        self.enter(db);
        write_header(&mut self.bytes, b'*', argument_count);
        self.arguments_missing = argument_count;
    }

    /// Adds a command for database `db` that is already encoded by [`resp::command_into`].
    pub fn encoded(&mut self, db: u32, command: &[u8]) {
        self.enter(Some(db));
        self.bytes.extend_from_slice(command);
    }

    /// Prepares for the next command, which acts on `db`.
    fn enter(&mut self, db: Option<u32>) {
        debug_assert_eq!(self.arguments_missing, 0, "the previous command is complete");
        if let Some(db) = db {
            self.choose(db);
        }
        self.commands += 1;
    }

    /// Selects `db` for the following commands.
    #[inline]
    fn choose(&mut self, db: u32) {
        match self.last_db {
            None => self.first_db = Some(db),
            Some(last) if last != db => encode_select(db, &mut self.bytes),
            Some(_) => {}
        }
        self.last_db = Some(db);
    }

    /// Marks the start of commands whose propagation is restricted. They usually act on `db`.
    pub fn mark(&mut self, db: u32) -> Mark {
        self.choose(db);
        Mark { end: self.bytes.len(), commands: self.commands, db }
    }

    /// Restricts the commands since `mark` to the AOF, to the replicas, or to neither. Differences between the AOF and
    /// the stream are added to `overrides`, which must be passed to [`crate::Log::append_with_overrides`].
    pub fn propagate_only_to(
        &mut self,
        mark: Mark,
        file: bool,
        replicas: bool,
        overrides: &mut AofOverrides,
    ) {
        if file && replicas {
            return;
        }
        let mut commands = self.bytes.split_off(mark.end);
        if commands.is_empty() || !(file || replicas) {
            (self.commands, self.last_db) = (mark.commands, Some(mark.db));
            return;
        }
        if self.last_db != Some(mark.db) {
            // The AOF and the stream must continue in the same database.
            encode_select(mark.db, &mut commands);
            self.last_db = Some(mark.db);
        }
        let at = mark.end as u64;
        if replicas {
            self.bytes.extend_from_slice(&commands);
            overrides.leave_out(at, commands.len() as u64);
        } else {
            overrides.insert(at, self.bytes.last().copied().unwrap_or_default(), &commands);
        }
        // Force a transaction, so that these commands are enclosed in stream bytes, whose end offset can be awaited.
        self.commands = self.commands.max(2);
    }

    /// Adds the next argument of the command started by [`Batch::start_command`].
    pub fn argument(&mut self, arg: &[u8]) {
        debug_assert!(self.arguments_missing > 0, "the current command expects another argument");
        self.arguments_missing = self.arguments_missing.saturating_sub(1);
        write_header(&mut self.bytes, b'$', arg.len());
        self.bytes.extend_from_slice(arg);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// Finishes the batch. Must be called once, after the last command.
    pub fn finish(&mut self, framing: Framing) {
        debug_assert_eq!(self.arguments_missing, 0, "the last command is complete");
        if framing == Framing::Transaction && self.commands > 1 {
            self.start = 0;
            self.bytes.extend_from_slice(EXEC);
        }
    }

    /// Returns whether no command has been added.
    pub fn is_empty(&self) -> bool {
        self.commands == 0
    }

    /// Returns the number of commands, excluding SELECT, MULTI and EXEC.
    pub fn commands(&self) -> usize {
        self.commands
    }

    /// Returns the encoded batch, without any leading SELECT.
    pub fn bytes(&self) -> &[u8] {
        self.bytes.get(self.start..).unwrap_or_default()
    }

    /// Returns the database of the first command that has one.
    pub(crate) fn first_db(&self) -> Option<u32> {
        self.first_db
    }

    /// Returns the database selected after this batch, if any command has one.
    pub(crate) fn last_db(&self) -> Option<u32> {
        self.last_db
    }
}

/// Writes the request `SELECT db`.
pub fn encode_select(db: u32, out: &mut Vec<u8>) {
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(db).as_bytes();
    out.extend_from_slice(b"*2\r\n$6\r\nSELECT\r\n");
    write_header(out, b'$', digits.len());
    out.extend_from_slice(digits);
    out.extend_from_slice(b"\r\n");
}

/// Returns the encoded size of a command whose arguments have the given lengths.
pub fn encoded_bytes(args: impl ExactSizeIterator<Item = usize>) -> u64 {
    let header = |count: usize| match count {
        0..10 => 4,
        10..100 => 5,
        100..1000 => 6,
        _ => 4 + u64::from(count.ilog10()),
    };
    let count = header(args.len());
    args.fold(count, |sum, len| sum + header(len) + len as u64 + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Command<'a> = (Option<u32>, &'a [&'a [u8]]);

    fn built(commands: &[Command<'_>], framing: Framing) -> String {
        let mut batch = Batch::new();
        for (db, args) in commands {
            match db {
                Some(db) => batch.command(*db, args),
                None => batch.keyless(args),
            }
        }
        batch.finish(framing);
        String::from_utf8(batch.bytes().to_vec()).unwrap()
    }

    const SET: &[&[u8]] = &[b"SET", b"k", b"v"];
    const SET_BYTES: &str = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";

    #[test]
    fn encodes_in_replication_stream_format() {
        let select = "*2\r\n$6\r\nSELECT\r\n$2\r\n11\r\n";
        let multi = "*1\r\n$5\r\nMULTI\r\n";
        let exec = "*1\r\n$4\r\nEXEC\r\n";
        let rows: &[(&[Command<'_>], Framing, String)] = &[
            (&[], Framing::Transaction, String::new()),
            (&[(Some(0), SET)], Framing::Plain, SET_BYTES.into()),
            (&[(Some(3), SET)], Framing::Transaction, SET_BYTES.into()),
            (&[(Some(0), SET), (Some(0), SET)], Framing::Plain, format!("{SET_BYTES}{SET_BYTES}")),
            (
                &[(Some(0), SET), (Some(11), SET)],
                Framing::Transaction,
                format!("{multi}{SET_BYTES}{select}{SET_BYTES}{exec}"),
            ),
            (&[(None, &[b"PING"])], Framing::Plain, "*1\r\n$4\r\nPING\r\n".into()),
            (
                &[(Some(0), SET), (None, &[b"PING"]), (Some(0), SET)],
                Framing::Plain,
                format!("{SET_BYTES}*1\r\n$4\r\nPING\r\n{SET_BYTES}"),
            ),
            (&[(Some(0), &[b"SET", b""])], Framing::Plain, "*2\r\n$3\r\nSET\r\n$0\r\n\r\n".into()),
        ];
        for (commands, framing, expected) in rows {
            assert_eq!(&built(commands, *framing), expected);
        }
    }

    #[test]
    fn lengths_are_known_without_encoding() {
        for len in [0, 1, 9, 10, 99, 100, 999, 1000, 12_345] {
            let args: Vec<Vec<u8>> = (0..=len % 13).map(|at| vec![b'x'; len + at]).collect();
            let words: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            let encoded = built(&[(Some(0), &words)], Framing::Plain);
            assert_eq!(encoded_bytes(words.iter().map(|word| word.len())), encoded.len() as u64);
        }
    }

    #[test]
    fn a_default_batch_can_be_framed() {
        let mut batch = Batch::default();
        batch.command(0, SET);
        batch.command(0, SET);
        batch.finish(Framing::Transaction);
        assert!(batch.bytes().starts_with(b"*1\r\n$5\r\nMULTI\r\n"));
    }

    #[test]
    fn is_reusable() {
        let mut batch = Batch::new();
        batch.command(2, &[b"SET", b"big", &vec![b'x'; 1 << 20]]);
        batch.command(2, SET);
        batch.finish(Framing::Transaction);
        batch.begin();
        assert!(batch.is_empty());
        assert_eq!((batch.bytes(), batch.first_db(), batch.last_db()), (&b""[..], None, None));
        batch.command(1, SET);
        batch.finish(Framing::Plain);
        assert_eq!(batch.bytes(), SET_BYTES.as_bytes());
        assert!(batch.bytes.capacity() <= 2 * BATCH_BYTES_KEPT);
    }
}
