//! The actions that the state machine emits for its driver, and the replies that it sends and receives.
//!
//! The driver performs actions strictly in the order in which [`crate::Sentinel::poll_action`] returns them, and makes
//! an [`Action::Persist`] durable before it performs any later action. A vote is therefore on disk before the reply
//! that contains it is sent, and a candidate's vote for itself is on disk before it requests votes.

use crate::config::State;
use base::HostPort;

/// The ID of a connection from this sentinel to an instance. A state machine never reuses an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// The driver's ID of a client. It is opaque to the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u64);

/// The ID of one run of a script. A state machine never reuses an ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ScriptId(pub u64);

/// An action that the driver must perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make the complete state durable before performing any later action. If that fails, call
    /// [`crate::Sentinel::handle_persist_failed`] before polling the next action.
    Persist(State),
    /// Open a connection, then call `handle_connected` or `handle_closed`. If the address has a hostname, call
    /// `handle_resolved` first.
    Connect {
        /// The ID of the new connection.
        link: LinkId,
        /// The address to connect to.
        address: HostPort,
    },
    /// Resolve a hostname, then call `handle_resolved`.
    Resolve(String),
    /// Send one command. Pass its reply to `handle_reply`, in order per link.
    Send {
        /// The connection to use.
        link: LinkId,
        /// The command and its arguments.
        command: Vec<Vec<u8>>,
    },
    /// Close a connection. The state machine has already removed it and expects no `handle_closed`.
    Disconnect(LinkId),
    /// Reply to a client's command.
    Reply {
        /// The client that sent the command.
        client: ClientId,
        /// The reply.
        reply: Reply,
        /// Whether the reply confirms state in the last `Persist`: a vote or a user's change.
        needs_persist: bool,
    },
    /// Log the event and, unless it is of [`Level::Debug`], publish it to subscribers.
    Announce(Event),
    /// Log a line that is not an event.
    Log(Level, String),
    /// Run a user script, given as its path and arguments, without a shell. Then call `handle_script_started` and
    /// `handle_script_ended`.
    RunScript(ScriptId, Vec<Vec<u8>>),
    /// Kill a script that has timed out. The driver must still call `handle_script_ended`.
    KillScript(ScriptId),
    /// Exit the process immediately, as requested by `SENTINEL SIMULATE-FAILURE`.
    Crash,
}

/// The severity of an event, matching the Redis log levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// `LL_DEBUG`: logged only, not published.
    Debug,
    /// `LL_VERBOSE`.
    Verbose,
    /// `LL_NOTICE`.
    Notice,
    /// `LL_WARNING`.
    Warning,
}

/// An event as clients see it: published on the channel `name` with `text` as message, and logged
/// as `name text`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The severity.
    pub level: Level,
    /// The channel: `+sdown`, `+switch-master`, ...
    pub name: &'static str,
    /// The message.
    pub text: String,
}

/// A reply from an instance or to a client. It is independent of the protocol version: the driver writes a map as a
/// flat array to a RESP2 client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// `+OK`.
    Status(String),
    /// `-ERR ...`, without the dash.
    Error(String),
    /// `:1`.
    Integer(i64),
    /// A bulk string.
    Bulk(Vec<u8>),
    /// The null bulk string.
    Null,
    /// The null array.
    NullArray,
    /// An array.
    Array(Vec<Reply>),
    /// A map, in order.
    Map(Vec<(Reply, Reply)>),
    /// Several lines of text: a verbatim string in RESP3, a bulk string in RESP2.
    Text(String),
}

impl Reply {
    /// Returns `+OK`.
    pub fn ok() -> Reply {
        Reply::Status("OK".to_owned())
    }

    /// Returns `text` as a bulk string.
    pub fn bulk(text: impl AsRef<[u8]>) -> Reply {
        Reply::Bulk(text.as_ref().to_vec())
    }

    /// Returns the bytes of a status, error, bulk string or text.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Reply::Status(text) | Reply::Error(text) | Reply::Text(text) => Some(text.as_bytes()),
            Reply::Bulk(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// Returns the text of a status, error, bulk string or text, if it is UTF-8.
    pub fn as_text(&self) -> Option<&str> {
        std::str::from_utf8(self.as_bytes()?).ok()
    }

    /// Returns the value of an integer reply.
    pub fn as_integer(&self) -> Option<i64> {
        match self {
            Reply::Integer(number) => Some(*number),
            _ => None,
        }
    }
}
