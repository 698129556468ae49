//! The forwarding state of one connection.

use super::profile::Profile;
use super::window::Window;
use base::{HostPort, Millis};
use engine::budget::Uncounted;
use engine::connections::tracking::flag;
use engine::forwarding::{Forward, Step};
use engine::{Node, Session};
use keyspace::DbId;
use resp::reply::Protocol;
use std::fmt;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

/// The size of the pushes that can wait for forwarded requests.
const HELD_PUSH_BYTES_MAX: usize = 32 << 20;

/// The link on which another node watches keys for the client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Watch {
    #[default]
    None,
    /// `asks` is set if the node is importing the slot.
    On { link: usize, asks: bool },
    /// A change may have been missed, so the transaction is aborted.
    Lost,
}

/// The inputs from which a client's profile and links were derived.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    epoch: u64,
    login: u64,
    db: DbId,
    protocol: Protocol,
    tracking: (u32, usize),
    no_touch: bool,
}

impl Stamp {
    #[inline]
    fn new(session: &Session, epoch: u64) -> Stamp {
        let modes = session.info.tracking() & (flag::ON | flag::BCAST | flag::NOLOOP);
        Stamp {
            epoch,
            login: session.info.login.version(),
            db: session.db,
            protocol: session.protocol,
            tracking: (modes, session.prefixes.len()),
            no_touch: session.no_touch,
        }
    }
}

/// A request that runs in rounds, while its connection is blocked.
pub(super) struct Job {
    /// The request may wait indefinitely, so pushes do not wait for it.
    pub(super) is_blocking: bool,
    pub(super) phase: Phase,
    pub(super) attempts: Attempts,
}

/// What a job retains between its rounds.
#[derive(Default)]
pub(super) struct Attempts {
    /// The time of the first of the current retries.
    pub(super) failing_since: Option<Millis>,
    /// The time of the last attempt for all keys, once the job has used a poll link.
    pub(super) renewed_at: Option<Millis>,
    /// A poll link may have missed a change since the last wait.
    pub(super) has_gap: bool,
    /// Exempts the replies from eviction.
    pub(super) uncounted: Option<Uncounted>,
}

pub(super) enum Phase {
    /// The next round starts at this time, once the window is idle.
    Due(Box<Forward>, Millis),
    /// Like `Due`, but a change starts the round at once.
    Polling(Box<Forward>, Millis),
    Running(Box<Forward>),
    /// Another thread combines the replies.
    Merging(Receiver<(Box<Forward>, Step)>),
    /// The connection is closed once that no longer has to be delayed.
    Closing(Box<Forward>),
}

#[derive(Default)]
pub(crate) struct ClientState {
    pub(super) window: Window,
    pub(super) job: Option<Job>,
    derived: Option<(Stamp, Arc<Profile>)>,
    /// The link for pipelined calls to each owner in the routing table, plus 1, or 0 if it is unknown.
    pub(super) links_by_owner: Vec<u32>,
    /// The links that belong to the client.
    pub(super) own_links: Vec<usize>,
    /// The node whose open mirror has failed last, and when.
    pub(super) lost_mirror: Option<(HostPort, Millis)>,
    pub(super) watch: Watch,
    /// The keys for which poll links have reported a change that no attempt has followed, each with its link.
    pub(super) turns: Vec<(usize, Vec<u8>)>,
    /// A node has enforced the rules of the current profile.
    pub(super) has_restriction: bool,
    /// The client is in the list of those to advance.
    pub(super) is_touched: bool,
    /// The time of the client's entry in the timers.
    pub(super) timer: Option<Millis>,
    held_push_bytes: usize,
}

impl fmt::Debug for ClientState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientState").field("window", &self.window).finish_non_exhaustive()
    }
}

/// A connection that forwards.
pub(crate) struct Client<'a> {
    /// The slot of the connection in its event loop.
    pub(crate) slot: usize,
    pub(crate) state: &'a mut ClientState,
    pub(crate) session: &'a Session,
}

impl ClientState {
    /// Returns whether a pipelined call is in progress.
    #[inline]
    pub(crate) fn is_pipelining(&self) -> bool {
        !self.window.is_idle() && !self.window.is_for_job
    }

    /// Returns whether new output of this node must wait for the reply of another one.
    #[inline]
    pub(crate) fn holds_output(&self) -> bool {
        self.window.has_undelivered() || self.job.as_ref().is_some_and(|job| !job.is_blocking)
    }

    /// Returns the buffer for such output.
    #[inline]
    pub(crate) fn held_output(&mut self) -> &mut Vec<u8> {
        &mut self.window.local
    }

    /// Counts a push of `bytes` in the held output. Returns whether the client has too many of them.
    pub(crate) fn count_held_push(&mut self, bytes: usize) -> bool {
        let earlier = self.held_push_bytes.min(self.window.local.len());
        self.held_push_bytes = earlier + bytes;
        self.held_push_bytes > HELD_PUSH_BYTES_MAX
    }

    /// Returns whether the connection can move to another event loop, after [`ClientState::forget_links`].
    pub(crate) fn is_movable(&self) -> bool {
        self.window.is_idle() && self.job.is_none() && self.own_links.is_empty()
    }

    /// Returns whether the client's job waits for the reports of its poll links.
    pub(super) fn is_polling(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.attempts.renewed_at.is_some())
    }

    /// Forgets everything that refers to the client's event loop.
    pub(crate) fn forget_links(&mut self) {
        (self.derived, self.is_touched, self.timer) = (None, false, None);
    }

    /// Returns whether the profile and the links are those for the session in `epoch`.
    #[inline]
    pub(super) fn is_current(&self, session: &Session, epoch: u64) -> bool {
        self.derived.as_ref().is_some_and(|(stamp, _)| *stamp == Stamp::new(session, epoch))
    }

    /// Returns the profile of the session, and forgets the links of an earlier one or an earlier `epoch`.
    pub(super) fn profile(&mut self, node: &Node, session: &Session, epoch: u64) -> &Arc<Profile> {
        if !self.is_current(session, epoch) {
            (self.derived, self.has_restriction) = (None, false);
            self.links_by_owner.clear();
        }
        let derive = || (Stamp::new(session, epoch), Arc::new(Profile::new(node, session)));
        &self.derived.get_or_insert_with(derive).1
    }

    /// Releases the buffers of an idle client.
    pub(crate) fn rest(&mut self) {
        if self.window.is_idle() && self.window.local.is_empty() {
            self.window = Window::default();
        }
    }

    /// Returns the memory of the buffers, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.window.memory()
    }
}
