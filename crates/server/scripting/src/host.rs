//! The interface between a script and the server that runs it.

use resp::Writer;

/// The arguments of a command, including its name, as ranges of `bytes`.
#[derive(Clone, Copy, Debug)]
pub struct CommandArgs<'a> {
    /// The buffer that the ranges refer to.
    pub bytes: &'a [u8],
    /// The start and end of each argument; there is at least one.
    pub ranges: &'a [(u32, u32)],
}

impl<'a> CommandArgs<'a> {
    /// Returns the arguments in order.
    pub fn iter(self) -> impl Iterator<Item = &'a [u8]> {
        self.ranges.iter().map(move |&(start, end)| {
            self.bytes.get(start as usize..end as usize).unwrap_or_default()
        })
    }
}

/// The severity of a `redis.log` message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// `redis.LOG_DEBUG`.
    Debug,
    /// `redis.LOG_VERBOSE`.
    Verbose,
    /// `redis.LOG_NOTICE`.
    Notice,
    /// `redis.LOG_WARNING`.
    Warning,
}

/// The destinations of subsequent writes, as set by `redis.set_repl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Targets {
    /// The append-only file.
    pub file: bool,
    /// The replicas.
    pub replicas: bool,
}

/// Serves the requests of a script. Its methods are called by one script at a time, and must not run a script.
pub trait Host {
    /// Runs a command and writes exactly one reply. Returns false if the command was rejected; the reply is then the
    /// error.
    fn call(&mut self, arguments: CommandArgs<'_>, reply: &mut Writer<'_>) -> bool;

    /// Returns whether the user may run this command, or `None` if the command does not exist.
    fn may_call(&mut self, arguments: CommandArgs<'_>) -> Option<bool>;

    /// Writes a line to the log.
    fn log(&mut self, level: Level, text: &[u8]);

    /// Sets the destinations of subsequent writes. Each script starts with all destinations.
    fn set_targets(&mut self, targets: Targets);

    /// Returns whether a script may send writes to fewer than all destinations.
    fn may_restrict_targets(&self) -> bool {
        true
    }

    /// Returns whether a script that has allocated at least `grown_bytes` may allocate `bytes` more. The first megabyte needs no
    /// permission.
    fn reserve(&mut self, _grown_bytes: usize, _bytes: usize) -> bool {
        true
    }

    /// Returns whether the script must stop now. It is called several thousand times per second, so the host can also
    /// use it to detect a long-running script.
    fn must_stop(&mut self) -> bool;

    /// Sends a reply to the debugging client and waits for its next input. It is called only if a debugger is attached
    /// to the [`Scripts`](crate::Scripts).
    fn converse(&mut self, _output: &[u8]) -> DebuggerInput {
        DebuggerInput::End
    }
}

/// Input from a debugging client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DebuggerInput {
    /// A debugger command.
    CommandArgs(Vec<Vec<u8>>),
    /// The client has disconnected.
    End,
    /// An invalid request. The script ends with this error.
    Malformed(String),
}
