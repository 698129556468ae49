//! A connection to another node, and the replies that it has yet to deliver.

use super::profile::{Access, Profile, Step};
use super::window::{CallState, Window};
use crate::peer::{LinkError, Peer, PeerLink};
use base::{HostPort, Millis};
use engine::Node;
use engine::budget::Uncounted;
use engine::forwarding::{LinkKind, Reply, Shape};
use resp::Decoder;
use resp::reply::Protocol;
use std::collections::VecDeque;
use std::sync::Arc;

/// Time allowed for connecting to one address.
const CONNECT_TIMEOUT: Millis = Millis(2_000);

/// Identifies a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ticket {
    /// The slot of the client's connection in its event loop.
    pub(super) client: usize,
    /// See [`Window::serial`].
    pub(super) serial: u64,
    pub(super) call: usize,
}

/// What the next reply belongs to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    /// The last command of a call.
    Result(Ticket),
    /// An earlier command of a call, whose error replaces the result.
    Preparation,
    /// A MULTI whose transaction is sent once it has succeeded. Otherwise the commands would run one by one.
    Multi(Ticket),
    /// The query for the position of the preceding writes.
    Position,
    /// A command whose reply is not needed, such as ASKING, whose failure causes another redirection.
    Ignored,
    /// UNWATCH, after whose failure the link cannot be used again.
    Unwatch,
}

pub(super) enum Stage {
    Connecting,
    /// The steps, and the errors in the replies so far.
    Handshake(Vec<Step>, Vec<Option<String>>),
    Open(Access),
}

#[allow(clippy::struct_excessive_bools, reason = "independent flags, not a state machine")]
pub(super) struct Link {
    pub(super) stream: PeerLink,
    pub(super) address: HostPort,
    pub(super) kind: LinkKind,
    pub(super) profile: Arc<Profile>,
    pub(super) stage: Stage,
    pub(super) decoder: Decoder,
    /// The client to which a link that is not shared belongs, unless it is in the pool.
    pub(super) owner: Option<usize>,
    /// The calls that wait for the handshake.
    pub(super) waiting: Vec<Ticket>,
    pub(super) expected: VecDeque<Expected>,
    /// The first error in the replies to the current call.
    pub(super) cause: Option<String>,
    /// A write of each client that waits for the next position.
    pub(super) writers: Vec<Ticket>,
    /// A write has been queued since the last query for the position.
    has_new_writes: bool,
    /// The node has rejected that query.
    pub(super) hides_position: bool,
    /// The node watches keys for the owner.
    pub(super) is_watching: bool,
    /// The link gets no further calls, and is closed once it is idle.
    pub(super) is_retired: bool,
    /// The node is slow to reply to the optional queries of this link.
    pub(super) is_overdue: bool,
    /// The link is in the list of those to flush.
    pub(super) is_dirty: bool,
    /// The link has been set up to push to its owner ([`super::mirrors`]).
    pub(super) is_mirroring: bool,
    /// For a mirror, the commands that follow the handshake, and the size of the subscriptions that it has.
    pub(super) subscriptions: (Vec<u8>, usize),
    /// The owner's cache may have missed invalidations until the handshake.
    pub(super) has_gap: bool,
    pub(super) opened_at: Millis,
    /// The time of the last input, or of the first request after an idle period.
    pub(super) active_at: Millis,
    /// Exempts a large reply in the input buffer from eviction.
    pub(super) uncounted: Option<Uncounted>,
}

impl Link {
    /// Starts connecting.
    pub(super) fn open(
        node: &Node,
        address: &HostPort,
        kind: LinkKind,
        profile: &Arc<Profile>,
        now: Millis,
    ) -> Result<Link, LinkError> {
        Ok(Link {
            stream: PeerLink::connect(address, profile.peer.options(node, CONNECT_TIMEOUT))?,
            address: address.clone(),
            kind,
            profile: Arc::clone(profile),
            stage: Stage::Connecting,
            decoder: Decoder::new(),
            owner: None,
            waiting: Vec::new(),
            expected: VecDeque::new(),
            cause: None,
            writers: Vec::new(),
            has_new_writes: false,
            hides_position: false,
            is_watching: false,
            is_retired: false,
            is_overdue: false,
            is_dirty: false,
            subscriptions: (Vec::new(), 0),
            is_mirroring: false,
            has_gap: false,
            opened_at: now,
            active_at: now,
            uncounted: None,
        })
    }

    /// Returns the result of the handshake, once it has finished.
    #[inline]
    pub(super) fn access(&self) -> Option<Access> {
        if let Stage::Open(access) = self.stage { Some(access) } else { None }
    }

    pub(super) fn is_forwarder(&self) -> bool {
        self.access().is_some_and(|access| access.is_forwarder)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.expected.is_empty() && self.waiting.is_empty()
    }

    /// Returns whether the node sends invalidations for the owner's cache.
    pub(super) fn tracks(&self) -> bool {
        self.kind == LinkKind::Private && self.profile.tracking.is_some()
    }

    /// Returns the command that reports the position of the link's last write.
    pub(super) fn position_query(&self) -> Option<&'static [u8]> {
        Some(match self.access().filter(|_| !self.hides_position)? {
            Access { is_forwarder: true, .. } => b"*2\r\n$6\r\nCLIENT\r\n$13\r\nWRITEPOSITION\r\n",
            _ if self.profile.peer == Peer::Cluster => return None,
            Access { is_restricted: true, .. } => b"*2\r\n$6\r\nCLIENT\r\n$11\r\nWRITEOFFSET\r\n",
            _ => b"*1\r\n$4\r\nROLE\r\n",
        })
    }

    /// Queues a call, or fails it if the node does not meet its needs.
    #[inline]
    pub(super) fn write(&mut self, ticket: Ticket, window: &mut Window, now: Millis) {
        if self.is_overdue {
            return window.fail(ticket.call, CallState::Failed, &self.overdue_error());
        }
        if self.is_idle() {
            self.active_at = now;
        }
        let Some(access) = self.access() else { return self.waiting.push(ticket) };
        let call = &window.calls[ticket.call];
        // Only a forwarder receives pushes in RESP2.
        let needs_pushes = self.tracks() && self.profile.protocol == Protocol::Resp2;
        if call.route.needs.restriction && !access.is_restricted
            || (call.route.needs.forwarder || needs_pushes) && !access.is_forwarder
        {
            return window.fail(ticket.call, CallState::Failed, &Reply::unsupported());
        }
        if call.redirection.as_ref().is_some_and(|to| to.asks) {
            self.write_command("ASKING", Expected::Ignored);
        }
        if let Shape::Transaction { is_watched, selects, .. } = call.route.shape {
            // EXEC ends the watch. After a SELECT in the transaction, the link no longer matches its profile.
            self.is_watching &= !is_watched;
            self.is_retired |= selects;
            if !access.is_forwarder {
                return self.write_command("MULTI", Expected::Multi(ticket));
            }
            self.write_command("MULTI", Expected::Preparation);
        }
        self.write_request(ticket, window);
    }

    pub(super) fn overdue_error(&self) -> Reply {
        Reply::link_failure(&self.address, "no reply in time", false)
    }

    /// Stops waiting for the replies to all calls, and returns these. Further calls fail until the node sends something.
    pub(super) fn abandon_calls(&mut self) -> Vec<Ticket> {
        self.is_overdue = true;
        let mut tickets = std::mem::take(&mut self.waiting);
        for expected in &mut self.expected {
            if let Expected::Result(ticket) = std::mem::replace(expected, Expected::Ignored) {
                tickets.push(ticket);
            }
        }
        tickets
    }

    /// Queues the commands of a call, after its MULTI if it has one.
    #[inline]
    pub(super) fn write_request(&mut self, ticket: Ticket, window: &Window) {
        let call = &window.calls[ticket.call];
        let preparations = match call.route.shape {
            Shape::Command | Shape::Watch => 0,
            Shape::Prefixed => 1,
            Shape::Transaction { queued, .. } => queued,
        };
        self.expected.extend(std::iter::repeat_n(Expected::Preparation, preparations));
        self.expected.push_back(Expected::Result(ticket));
        self.stream.output().extend_from_slice(window.request(call));
        self.has_new_writes |= call.route.writes;
    }

    pub(super) fn write_command(&mut self, name: &str, expected: Expected) {
        resp::command_into(self.stream.output(), &[name]);
        self.expected.push_back(expected);
    }

    /// Writes as much as the socket accepts. One query for the position follows all writes that were queued.
    pub(super) fn flush(&mut self) -> Result<(), LinkError> {
        if std::mem::take(&mut self.has_new_writes)
            && let Some(query) = self.position_query()
        {
            self.stream.output().extend_from_slice(query);
            self.expected.push_back(Expected::Position);
        }
        if self.stream.unsent() > 0 || self.access().is_none() {
            self.stream.flush()?;
        }
        Ok(())
    }
}
