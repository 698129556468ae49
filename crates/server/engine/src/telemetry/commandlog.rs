//! The command logs: bounded lists of slow commands, large requests and large replies, newest first.

use crate::args::{OwnedRequest, Request};
use base::lock::{Mutex, Rank};
use spec::Secrets;
use std::collections::VecDeque;

/// Limits of an entry.
#[derive(Clone, Copy, Debug)]
pub struct LogLimits {
    /// Arguments of one command; the last one is replaced by the number of omitted arguments.
    pub arguments: usize,
    /// Bytes of one argument; the rest is replaced by its length.
    pub argument_bytes: usize,
}

/// The reason why a command is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The command was slow; measured in microseconds.
    Slow,
    /// The request was large; measured in bytes.
    LargeRequest,
    /// The reply was large; measured in bytes.
    LargeReply,
}

/// An entry in a command log.
#[derive(Clone, Debug)]
pub struct LoggedCommand {
    /// Increases by 1 with each entry.
    pub id: u64,
    /// Unix seconds.
    pub time_s: u64,
    /// The duration or size.
    pub amount: u64,
    /// The truncated arguments.
    pub request: OwnedRequest,
    /// The client's address.
    pub address: String,
    /// The client's name.
    pub name: Vec<u8>,
}

/// The logs of a node.
#[derive(Debug, Default)]
pub struct CommandLogs([CommandLog; 3]);

impl CommandLogs {
    /// Returns the log for `reason`.
    pub fn of(&self, reason: Reason) -> &CommandLog {
        &self.0[reason as usize]
    }
}

/// One log.
#[derive(Debug)]
pub struct CommandLog(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    next_id: u64,
    entries: VecDeque<LoggedCommand>,
}

impl Default for CommandLog {
    fn default() -> CommandLog {
        CommandLog(Mutex::new(Rank::Leaf, Entries::default()))
    }
}

impl CommandLog {
    /// Adds `entry` with the next ID, which it returns, and retains at most `len_max` entries.
    pub fn add(&self, len_max: usize, entry: LoggedCommand) -> u64 {
        let mut log = self.0.lock();
        let id = log.next_id;
        log.next_id += 1;
        log.entries.push_front(LoggedCommand { id, ..entry });
        log.entries.truncate(len_max);
        id
    }

    /// Returns the newest `count` entries.
    pub fn newest(&self, count: usize) -> Vec<LoggedCommand> {
        self.0.lock().entries.iter().take(count).cloned().collect()
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.0.lock().entries.len()
    }

    /// Returns whether the log is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Removes all entries.
    pub fn clear(&self) {
        self.0.lock().entries.clear();
    }
}

/// Returns `request` with its passwords redacted, if the command can contain any.
pub(crate) fn redacted(secrets: &Secrets, request: Request<'_>) -> Option<OwnedRequest> {
    let is = |at: usize, word: &str| request.argument(at).eq_ignore_ascii_case(word.as_bytes());
    let hides = |at: usize| match *secrets {
        Secrets::None => false,
        Secrets::From(first) => at >= first,
        Secrets::Behind { options, from, end } => (from..at)
            .take_while(|&before| !end.is_some_and(|end| is(before, end)))
            .any(|before| options.iter().any(|(name, len)| is(before, name) && at <= before + len)),
        Secrets::Settings => {
            at > 2
                && at % 2 == 1
                && conf::table::row(request.argument(at - 1)).is_some_and(|r| r.sensitive)
        }
    };
    (*secrets != Secrets::None).then(|| {
        let word = |at| if hides(at) { b"(redacted)" } else { request.argument(at) };
        OwnedRequest::from_arguments((0..request.len()).map(word))
    })
}

/// Returns `request`, truncated to `limits`.
pub(crate) fn shortened(request: Request<'_>, limits: LogLimits) -> OwnedRequest {
    let len = request.len();
    let kept = if len > limits.arguments { limits.arguments - 1 } else { len };
    let word = |at| shortened_word(request.argument(at), limits.argument_bytes);
    let mut words: Vec<Vec<u8>> = (0..kept).map(word).collect();
    if kept < len {
        words.push(format!("... ({} more arguments)", len - kept).into_bytes());
    }
    OwnedRequest::from_arguments(words.iter().map(Vec::as_slice))
}

fn shortened_word(word: &[u8], bytes_max: usize) -> Vec<u8> {
    match word.get(..bytes_max) {
        Some(head) if word.len() > bytes_max => {
            let rest = word.len() - bytes_max;
            [head, format!("... ({rest} more bytes)").as_bytes()].concat()
        }
        _ => word.to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_hidden() {
        let check = |secrets: &Secrets, line: &str, expected: &str| {
            let owned = OwnedRequest::from_arguments(line.split(' ').map(str::as_bytes));
            let shown = redacted(secrets, owned.request()).unwrap_or(owned);
            assert_eq!(shown.request().arguments().join(&b' '), expected.as_bytes());
        };
        check(&Secrets::None, "get auth", "get auth");
        check(&Secrets::From(1), "auth user pw", "auth (redacted) (redacted)");
        let set = "config set timeout 5 masterauth pw";
        check(&Secrets::Settings, set, "config set timeout 5 masterauth (redacted)");
        let options = &[("AUTH", 1), ("AUTH2", 2)];
        let behind = &Secrets::Behind { options, from: 2, end: Some("KEYS") };
        check(
            behind,
            "move auth 0 copy AUTH2 u pw x",
            "move auth 0 copy AUTH2 (redacted) (redacted) x",
        );
        check(behind, "move 0 auth pw keys auth a", "move 0 auth (redacted) keys auth a");
    }

    #[test]
    fn long_commands_are_shortened() {
        let words: Vec<Vec<u8>> = (0..40).map(|_| vec![b'x'; 130]).collect();
        let owned = OwnedRequest::from_arguments(words.iter().map(Vec::as_slice));
        let limits = LogLimits { arguments: 32, argument_bytes: 128 };
        let short = shortened(owned.request(), limits);
        let request = short.request();
        assert_eq!(request.len(), 32);
        assert!(request.argument(0).ends_with(b"x... (2 more bytes)"));
        assert_eq!(request.argument(31), b"... (9 more arguments)");
    }
}
