//! The messages between voters. Each is one line of words, and each request gets one response.
//!
//! ```text
//! request   GROUP FROM TO TERM KIND ...
//! response  GROUP FROM TERM KIND ...
//! ```
//!
//! The protocol tolerates lost, delayed and duplicated messages. Older releases read `nothing abstains` as `nothing`,
//! `unknown replaced` as `unknown`, and `+idle` and `+full` as a part of the fault, which they use only for learners.
//! They read the announcement of a recovery as a pre-vote for another group.

use crate::limits::{Limits, LogSettings};
use crate::marker::{Marker, Position};
use crate::words::{Words, one_line};
use base::{HostPort, Millis, Offset, RunId};
use std::fmt;
use std::sync::Arc;

/// The version of the protocol, which a connection announces.
pub const VERSION: i64 = 1;

/// The primary of a term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Primary {
    /// Its ID in the group.
    pub id: RunId,
    /// Its address.
    pub address: HostPort,
    /// Its node ID in its cluster.
    pub node: RunId,
    /// The term.
    pub term: u64,
}

/// A request from another server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    /// The sender's group.
    pub group: RunId,
    /// The sender's ID.
    pub from: RunId,
    /// The ID of the member that the request is for, or all zeros for a learner whose ID is not known yet.
    pub to: RunId,
    /// The sender's term, or for a pre-vote the term that it would start.
    pub term: u64,
    /// The kind of request.
    pub body: RequestBody,
}

/// The kind of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RequestBody {
    /// Queries whether the receiver would vote for a candidate with this log. It changes no state.
    PreVote(Position),
    /// Requests a vote.
    Vote {
        /// The candidate's log.
        position: Position,
        /// The primary of the previous term has resigned, so its lease no longer applies.
        is_switchover: bool,
    },
    /// Announces the primary and renews its lease.
    Heartbeat(Heartbeat),
    /// The primary has resigned, and the receiver should start an election immediately.
    TakeOver,
    /// A replica requests a switchover to itself.
    Switchover,
    /// The receiver is no longer a member.
    Leave,
    /// The group has returned to asynchronous replication, with this primary.
    Disable(Primary),
    /// Announces a recovered group, which has this marker, to an absent voter of the group that it has replaced.
    Recovered(Arc<Marker>),
}

/// The contents of a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The primary's address.
    pub address: HostPort,
    /// The primary's node ID in its cluster.
    pub node: RunId,
    /// How long the receiver must not vote.
    pub lease: Millis,
    /// The end of that lease on the primary's clock, which the response repeats.
    pub lease_end: Millis,
    /// The commit offset.
    pub commit: Offset,
    /// The number of voters that are in sync.
    pub in_sync: u64,
    /// Invites a server that is not a member to join, if it is empty or its data belongs to this replication group.
    pub invitation: Option<RunId>,
    /// The ends of the most recent earlier terms in the primary's log.
    pub earlier: Vec<Position>,
    /// The primary cannot commit, and serves only reads.
    pub is_read_only: bool,
    /// The primary's settings. Older releases omit them, and get no [`Limits`] in the response.
    pub settings: Option<LogSettings>,
    /// The limits of the group, which the next primary applies until the voters have responded to it.
    pub limits: Limits,
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Response {
    /// The group of the request.
    pub group: RunId,
    /// The responder's ID, or [`Request::to`] if it is not a member.
    pub from: RunId,
    /// The responder's term, or 0 if it is not a member.
    pub term: u64,
    /// The kind of response.
    pub body: ResponseBody,
}

/// The kind of a response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ResponseBody {
    /// The result of a pre-vote.
    PreVote {
        /// The term of the request.
        term: u64,
        /// Whether the responder would vote.
        is_granted: bool,
        /// The responder's log.
        position: Position,
    },
    /// The responder, which has this log, takes no part in elections until it has recovered from damage.
    Abstains(Position),
    /// The responder has voted for the requester in [`Response::term`].
    Voted,
    /// The responder accepts the requester as the primary of [`Response::term`].
    Accepted {
        /// [`Heartbeat::lease_end`].
        lease_end: Millis,
        /// The responder takes part in elections.
        is_voter: bool,
        /// The responder is a voter that neither receives nor syncs any part of the log.
        is_idle: bool,
        /// The responder is a voter whose disk rejects writes.
        is_disk_full: bool,
        /// The writes that the responder cannot accept.
        limits: Limits,
        /// The reason why the responder does not replicate or should not be the primary, or an empty string.
        fault: String,
    },
    /// The responder is not the voter that the request was for.
    Unknown,
    /// `LOSSLESS RECOVER` has replaced the requester's group by one that has this part of its log.
    Replaced(Position),
    /// The responder has left the group, because it has returned to asynchronous replication with this primary.
    Disabled(Primary),
    /// The responder cannot join the group, for this reason.
    Refused(String),
    /// The request has no other result.
    Nothing,
}

impl Primary {
    fn parse(words: &mut Words<'_>) -> Option<Primary> {
        let id = words.id()?;
        let address = words.address()?;
        Some(Primary { id, address, node: words.id()?, term: words.number()? })
    }

    fn words(&self) -> String {
        format!("{} {} {} {}", self.id, self.address, self.node, self.term)
    }
}

impl Request {
    /// Parses a line. Additional words are ignored, so that later versions can add some.
    pub fn parse(line: &[u8]) -> Option<Request> {
        let mut words = Words::new(line)?;
        let group = words.id()?;
        let from = words.id()?;
        let to = words.id()?;
        let term = words.number()?;
        let body = match words.word()? {
            "pre-vote" => {
                let position = Position::read(&mut words)?;
                let marker = Marker::read(&mut words).map(Arc::new);
                marker.map_or(RequestBody::PreVote(position), RequestBody::Recovered)
            }
            "vote" => RequestBody::Vote {
                position: Position::read(&mut words)?,
                is_switchover: words.flag()?,
            },
            "heartbeat" => RequestBody::Heartbeat(Heartbeat {
                address: words.address()?,
                node: words.id()?,
                lease: words.millis()?,
                lease_end: words.millis()?,
                commit: words.offset()?,
                in_sync: words.number()?,
                invitation: words.optional_id()?,
                earlier: Position::read_ends(&mut words)?,
                is_read_only: words.take("+read-only"),
                settings: LogSettings::read(&mut words),
                limits: Limits::read(&mut words),
            }),
            "take-over" => RequestBody::TakeOver,
            "switchover" => RequestBody::Switchover,
            "leave" => RequestBody::Leave,
            "disable" => RequestBody::Disable(Primary::parse(&mut words)?),
            _ => return None,
        };
        Some(Request { group, from, to, term, body })
    }
}

impl fmt::Display for Request {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {} {} {} ", self.group, self.from, self.to, self.term)?;
        match &self.body {
            RequestBody::PreVote(Position { term, end }) => write!(out, "pre-vote {term} {end}"),
            RequestBody::Vote { position: Position { term, end }, is_switchover } => {
                write!(out, "vote {term} {end} {is_switchover}")
            }
            RequestBody::Heartbeat(heartbeat) => {
                let Heartbeat { address, node, lease, lease_end, commit, in_sync, .. } = heartbeat;
                let invitation = heartbeat.invitation.unwrap_or(RunId::zero());
                write!(out, "heartbeat {address} {node} {} {} ", lease.0, lease_end.0)?;
                write!(out, "{commit} {in_sync} {invitation}")?;
                Position::write_ends(&heartbeat.earlier, out)?;
                out.write_str(if heartbeat.is_read_only { " +read-only" } else { "" })?;
                heartbeat.settings.iter().try_for_each(|settings| write!(out, "{settings}"))?;
                write!(out, "{}", heartbeat.limits)
            }
            RequestBody::Recovered(marker) => write!(out, "pre-vote 0 0 {marker}"),
            RequestBody::TakeOver => write!(out, "take-over"),
            RequestBody::Switchover => write!(out, "switchover"),
            RequestBody::Leave => write!(out, "leave"),
            RequestBody::Disable(primary) => write!(out, "disable {}", primary.words()),
        }
    }
}

impl Response {
    /// Parses a line.
    pub fn parse(line: &[u8]) -> Option<Response> {
        let mut words = Words::new(line)?;
        let group = words.id()?;
        let from = words.id()?;
        let term = words.number()?;
        let body = match words.word()? {
            "pre-vote" => ResponseBody::PreVote {
                term: words.number()?,
                is_granted: words.flag()?,
                position: Position::read(&mut words)?,
            },
            "voted" => ResponseBody::Voted,
            "accepted" => ResponseBody::Accepted {
                lease_end: words.millis()?,
                is_voter: words.flag()?,
                limits: Limits::read(&mut words),
                is_idle: words.take("+idle"),
                is_disk_full: words.take("+full"),
                fault: words.rest(),
            },
            "unknown" if words.take("replaced") => {
                ResponseBody::Replaced(Position::read(&mut words)?)
            }
            "unknown" => ResponseBody::Unknown,
            "disabled" => ResponseBody::Disabled(Primary::parse(&mut words)?),
            "refused" => ResponseBody::Refused(words.rest()),
            "nothing" if words.take("abstains") => {
                ResponseBody::Abstains(Position::read(&mut words)?)
            }
            "nothing" => ResponseBody::Nothing,
            _ => return None,
        };
        Some(Response { group, from, term, body })
    }
}

impl fmt::Display for Response {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {} {} ", self.group, self.from, self.term)?;
        match &self.body {
            ResponseBody::PreVote { term, is_granted, position } => {
                write!(out, "pre-vote {term} {is_granted} {} {}", position.term, position.end)
            }
            ResponseBody::Voted => write!(out, "voted"),
            ResponseBody::Abstains(Position { term, end }) => {
                write!(out, "nothing abstains {term} {end}")
            }
            ResponseBody::Accepted {
                lease_end,
                is_voter,
                is_idle,
                is_disk_full,
                limits,
                fault,
            } => {
                let idle = if *is_idle { "+idle " } else { "" };
                let full = if *is_disk_full { "+full " } else { "" };
                write!(
                    out,
                    "accepted {} {is_voter}{limits} {idle}{full}{}",
                    lease_end.0,
                    one_line(fault)
                )
            }
            ResponseBody::Unknown => write!(out, "unknown"),
            ResponseBody::Replaced(Position { term, end }) => {
                write!(out, "unknown replaced {term} {end}")
            }
            ResponseBody::Disabled(primary) => write!(out, "disabled {}", primary.words()),
            ResponseBody::Refused(reason) => write!(out, "refused {}", one_line(reason)),
            ResponseBody::Nothing => write!(out, "nothing"),
        }
    }
}
