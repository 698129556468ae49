//! The part of a forwarded request that one node runs, and its reply.

use base::HostPort;
use resp::Value;
use resp::reply::{Protocol, Writer};

/// A command that every user may run. Its reply shows that the preceding ones have taken effect.
pub const PROBE: [&str; 2] = ["CLIENT", "WRITEOFFSET"];
/// The start of the error for a connection that has failed.
const LINK_FAILURE: &str = "IOERR Failed to forward the command to ";
/// The end of that error for a write that was sent.
const UNKNOWN_OUTCOME: &str = ". The command may have run";
/// The error for a part whose [`Needs`] the other node does not meet.
const UNSUPPORTED: &str = "ERR Cannot forward the command: the other node is not a current Redoubt \
                           release, or cannot enforce the user's ACL rules";
/// The codes of the errors that end with a slot migration, a failover or a restart.
const TRANSIENT_CODES: [&str; 6] =
    ["TRYAGAIN ", "LOADING ", "MASTERDOWN ", "CLUSTERDOWN ", "READONLY ", "UNBLOCKED force "];

/// The node that runs a part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// This replica's primary.
    Primary,
    /// The owner of a slot. The part follows redirections, and waits for a failover.
    Slot(u16),
    /// The owner of a slot. The part is sent once.
    Shard(u16),
    /// Like `Shard`, but the node may be a replica of the owner.
    ShardReader {
        /// The slot.
        slot: u16,
        /// Selects one of the replicas.
        turn: u64,
    },
    /// A member of the cluster. The part is sent once.
    Node(Box<HostPort>),
}

/// The kind of link on which a part is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkKind {
    /// Other clients use the link too, so the part must not block or change its state.
    Shared,
    /// A shared link for queries whose reply may be omitted. They fail at once while their node is slow to reply.
    Optional,
    /// The link belongs to the client while it needs it.
    Private,
    /// A private link on which a blocking command does not block. The node sends a push when one of its keys changes.
    Poll,
    /// A private link with the client's subscriptions, for the messages that only their origin publishes.
    Mirror,
}

impl LinkKind {
    /// Returns whether several clients use such a link at the same time.
    pub fn is_shared(self) -> bool {
        matches!(self, LinkKind::Shared | LinkKind::Optional)
    }
}

/// The commands of a part, and which reply counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// One command.
    Command,
    /// An internal command and the actual one. An error of the first replaces the reply to the second.
    Prefixed,
    /// WATCH.
    Watch,
    /// The commands of a transaction followed by EXEC, without MULTI.
    Transaction {
        /// The number of commands before EXEC.
        queued: usize,
        /// The transaction must use the link that has sent its WATCH.
        is_watched: bool,
        /// The transaction contains SELECT.
        selects: bool,
    },
}

/// What the other node must offer. Otherwise the part is not sent, and its reply is [`Reply::unsupported`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// It enforces the user's rules, because the part makes ACL checks during execution that the user could fail.
    pub restriction: bool,
    /// It has accepted CLIENT FORWARDER.
    pub forwarder: bool,
    /// It has accepted the client's own login, if it denies a permission.
    pub client_login: bool,
}

/// Where and how a part is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The node that runs the part.
    pub destination: Destination,
    /// The kind of link.
    pub link: LinkKind,
    /// The commands of the part.
    pub shape: Shape,
    /// The part may change something, so it is not sent again after a connection failure.
    pub writes: bool,
    /// What the node must offer.
    pub needs: Needs,
}

impl Route {
    /// Returns the route of one command that only reads.
    pub fn new(destination: Destination, link: LinkKind) -> Route {
        Route { destination, link, shape: Shape::Command, writes: false, needs: Needs::default() }
    }

    /// Requires a node that has accepted CLIENT FORWARDER.
    #[must_use]
    pub fn needing_forwarder(self) -> Route {
        Route { needs: Needs { forwarder: true, ..self.needs }, ..self }
    }
}

/// The part of a request that is sent to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// Where and how the part is sent.
    pub route: Route,
    /// The encoded commands.
    pub request: Vec<u8>,
}

/// The encoded reply to a part, in the client's protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply(pub Vec<u8>);

impl Reply {
    /// Returns an error reply.
    pub fn error(text: &str) -> Reply {
        let mut bytes = Vec::new();
        Writer::new(&mut bytes, Protocol::Resp2).error(text);
        Reply(bytes)
    }

    /// Returns the reply after a connection to `address` has failed. With `may_have_run`, a write was sent on it.
    pub fn link_failure(address: &HostPort, cause: &str, may_have_run: bool) -> Reply {
        let outcome = if may_have_run { UNKNOWN_OUTCOME } else { "" };
        Reply::error(&format!("{LINK_FAILURE}{address}: {cause}{outcome}"))
    }

    /// Returns the reply to a part whose [`Needs`] the node does not meet.
    pub fn unsupported() -> Reply {
        Reply::error(UNSUPPORTED)
    }

    /// Returns the text of an error reply.
    pub(crate) fn error_text(&self) -> Option<&[u8]> {
        self.0.strip_prefix(b"-").map(<[u8]>::trim_ascii_end)
    }

    pub(crate) fn is_error(&self) -> bool {
        self.error_text().is_some()
    }

    pub(crate) fn is_link_failure(&self) -> bool {
        self.error_text().is_some_and(|text| text.starts_with(LINK_FAILURE.as_bytes()))
    }

    /// Returns whether a link has failed after a write was sent on it.
    pub(crate) fn has_unknown_outcome(&self) -> bool {
        self.is_link_failure() && self.0.trim_ascii_end().ends_with(UNKNOWN_OUTCOME.as_bytes())
    }

    pub(crate) fn is_unsupported(&self) -> bool {
        self.error_text() == Some(UNSUPPORTED.as_bytes())
    }

    /// Returns whether the part has had no effect, and may succeed after a slot migration, a failover or a restart.
    pub(crate) fn is_transient(&self) -> bool {
        self.error_text().is_some_and(|text| {
            TRANSIENT_CODES.iter().any(|code| text.starts_with(code.as_bytes()))
                || self.is_link_failure() && !self.has_unknown_outcome()
        })
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(&self.0[..], b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
    }

    /// Adds the sentence `remark` to an error reply.
    pub(crate) fn with_remark(self, remark: &str) -> Reply {
        let text = self.error_text().map(String::from_utf8_lossy);
        let remarked =
            text.map(|text| Reply::error(&format!("{}. {remark}", text.trim_end_matches('.'))));
        remarked.unwrap_or(self)
    }

    /// Returns the elements of an array reply, each as it was sent.
    pub(crate) fn elements(&self) -> Vec<Reply> {
        let header =
            self.0.iter().position(|byte| *byte == b'\n').filter(|_| self.0.starts_with(b"*"));
        let mut rest = header.map_or(&[][..], |end| &self.0[end + 1..]);
        let mut decoder = resp::Decoder::new();
        let next = || Some(Reply(rest.split_off(..decoder.measure(rest).ok()??)?.to_vec()));
        std::iter::from_fn(next).collect()
    }

    /// Returns the error that [`mark_script_error`] has marked in `frame`, as the script has returned it.
    #[inline]
    pub fn of_script(frame: &[u8]) -> Option<Reply> {
        let text = frame.strip_prefix(b"!")?.splitn(2, |byte| *byte == b'\n').nth(1)?;
        Some(Reply([b"-", text].concat()))
    }

    /// Decodes the reply, which its link has validated.
    pub(crate) fn value(&self) -> Value {
        resp::decode(&self.0).ok().flatten().map_or(Value::Null, |(value, _)| value)
    }
}

/// Marks the error that a script has returned on a link, from `start` in `out`, if it looks like one after which the link
/// sends the script again. The mark is the form of a blob error, which a node uses for nothing else.
pub(crate) fn mark_script_error(out: &mut Vec<u8>, start: usize) {
    let Some(text) = out[start..].strip_prefix(b"-") else { return };
    if ["MOVED ", "ASK "]
        .iter()
        .chain(&TRANSIENT_CODES)
        .any(|code| text.starts_with(code.as_bytes()))
    {
        let header = format!("!{}\r\n", text.len().saturating_sub(2));
        out.splice(start..=start, header.into_bytes());
    }
}

/// Removes and returns an error among `replies`: one whose outcome is unknown, or else the first.
pub(crate) fn take_error(replies: &mut Vec<Reply>) -> Option<Reply> {
    let unknown = replies.iter().position(Reply::has_unknown_outcome);
    Some(replies.swap_remove(unknown.or_else(|| replies.iter().position(Reply::is_error))?))
}
