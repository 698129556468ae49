//! Which requests may be forwarded, and when a replica forwards them to its primary.

use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::connections::client::{ClientFlag, ClientInfo};
use crate::connections::session::Session;
use crate::connections::tracking;
use crate::gates::{self, Admission, publishers};
use crate::node::Node;
use crate::services::ClusterService;
use cluster::Member;
use spec::{Flag, Forwarding};

impl Session {
    /// Returns whether `command` is the EXEC of a transaction whose keys another node watches.
    pub(crate) fn runs_watched_remotely(&self, command: &CommandEntry) -> bool {
        command.flags.has(Flag::RunsQueued) && self.queue.is_some() && self.watches_remotely()
    }
}

impl Node {
    /// Returns the queued commands that `command` runs: none unless it is `EXEC`.
    pub(crate) fn queued_commands<'a>(
        &'a self,
        session: &'a Session,
        command: &CommandEntry,
    ) -> impl Iterator<Item = (&'static CommandEntry, Request<'a>)> + use<'a> {
        let queue = session.queue.as_ref().filter(|_| command.flags.has(Flag::RunsQueued));
        let requests = queue.into_iter().flat_map(|queue| &queue.requests);
        requests
            .map(OwnedRequest::request)
            .filter_map(|request| Some((self.table().resolve(request)?, request)))
    }

    /// Returns `command` and the queued commands that it runs, with their requests.
    pub(crate) fn commands_of<'a>(
        &'a self,
        session: &'a Session,
        command: &'static CommandEntry,
        request: Request<'a>,
    ) -> impl Iterator<Item = (&'static CommandEntry, Request<'a>)> {
        std::iter::once((command, request)).chain(self.queued_commands(session, command))
    }

    /// Returns the command, `command` itself or one that it runs, that has another meaning on another node.
    pub(crate) fn local_command<'a>(
        &self,
        session: &Session,
        command: &'a CommandEntry,
    ) -> Option<&'a CommandEntry> {
        let queued = self.queued_commands(session, command).map(|(queued, _)| queued);
        let mut queued = queued.filter(|queued| queued.is_local);
        Some(command).filter(|command| command.is_local).or_else(|| queued.next())
    }

    /// Returns the nodes of the cluster whose address is known.
    pub fn cluster_members(&self) -> Vec<Member> {
        self.services().cluster().map_or_else(Vec::new, ClusterService::members)
    }

    /// Returns whether a cluster node forwards the requests of `client` instead of redirecting it. Outside the endpoint, it
    /// would miss the invalidations of broadcast tracking.
    #[inline]
    pub fn forwards_in_cluster(&self, client: &ClientInfo) -> bool {
        client.has(ClientFlag::Endpoint)
            || self.settings().cluster_forward.get()
                && !client.has(ClientFlag::Forwarder)
                && !client.tracks(tracking::flag::BCAST)
    }

    /// Returns whether a replica forwards the requests of `client` even without a switchover.
    pub(crate) fn is_forwarding_enabled(&self, client: &ClientInfo) -> bool {
        self.settings().replica_forward.get() || client.has(ClientFlag::Endpoint)
    }

    /// Returns whether this node is a read-only replica that forwards the session's writes instead of rejecting them.
    pub(crate) fn forwards_writes(&self, session: &Session) -> bool {
        // A cluster forwards by slot instead. A session that the primary cannot serve gets `READONLY` from this node,
        // unless the setting requires disconnecting it.
        let is_enabled = || {
            self.is_forwarding_enabled(&session.info)
                && !self.data().slots().is_on()
                && (self.disconnects_writers()
                    || !session.watches_locally() && session.info.login.can_be_forwarded())
        };
        // A writable replica runs writes itself, and a voter without a primary has no node to forward them to.
        self.active_gates() & (gates::READ_ONLY | gates::NO_PRIMARY) == gates::READ_ONLY
            && !session.runs_locally
            && self.role().is_local_replica()
            && (self.is_switching_over(&session.info) || is_enabled())
    }

    /// Returns whether `command` does not write, but must see the primary's data.
    fn reads_from_primary(&self, session: &Session, command: &CommandEntry) -> bool {
        if command.command.spec.forwarding == Forwarding::Watch {
            return self.retains_state_on_primary(session)
                && self.role().replication().is_link_up();
        }
        let is_endpoint = session.info.has(ClientFlag::Endpoint);
        let needs_data = |command: &CommandEntry| {
            gates::accesses_keys(command) || is_endpoint && command.flags.has(Flag::MayReplicate)
        };
        // The cases are a transaction whose keys the primary watches, a client that must see current data because it
        // uses the endpoint or has such a WATCH, and a read that a lossless replica may not serve.
        session.runs_watched_remotely(command)
            || (is_endpoint || session.watches_remotely())
                && gates::runs_any(self, session, command, needs_data)
            || self.active_gates() & gates::REPLICA_READS != 0
                && gates::needs_primary(self, session, command)
    }

    /// Returns whether the session may block or watch keys on the primary. It may not if it is about to be disconnected.
    fn retains_state_on_primary(&self, session: &Session) -> bool {
        !self.is_switching_over(&session.info)
            && (!self.disconnects_writers() || session.info.has(ClientFlag::Endpoint))
    }

    /// Returns whether a client is disconnected when its write cannot be forwarded.
    pub(crate) fn disconnects_writers(&self) -> bool {
        self.settings().replica_forward_disconnect.get()
    }

    /// Returns whether `command` is held back for the primary. If [`Node::can_forward_to_primary`] is false, the client
    /// is disconnected: during a switchover by Sentinel, and otherwise at once.
    pub(crate) fn is_for_primary(&self, case: &Admission<'_>) -> bool {
        let Admission { session, command, .. } = *case;
        let is_queued = session.queue.is_some() && !command.flags.has(Flag::RunsQueued);
        if is_queued || session.executing || !self.role().is_local_replica() {
            return false;
        }
        if self.forwards_message(case) {
            return true;
        }
        if !self.forwards_writes(session) {
            return false;
        }
        let exec_writes =
            || session.queue.as_ref().is_some_and(|queue| queue.writes && !queue.broken);
        let writes = command.flags.has(Flag::Write)
            || command.flags.has(Flag::RunsScript) && command.flags.has(Flag::MayReplicate)
            || command.flags.has(Flag::RunsQueued) && exec_writes()
            || self.reads_from_primary(session, command)
            || self.reads_own_write_remotely(case);
        writes
            && (self.is_switching_over(&session.info)
                || self.disconnects_writers()
                || self.can_forward_to_primary(session, command))
    }

    /// Returns whether the request publishes a message, and its client takes this replica for the primary. Unlike a
    /// write, the message would cause no error on this node, but reach only its own subscribers.
    fn forwards_message(&self, case: &Admission<'_>) -> bool {
        let Admission { session, command, .. } = *case;
        let client = &session.info;
        let expects_primary = || {
            // The client has connected before it could discover the switchover, or uses an address that follows the
            // primary.
            self.role().pause().predates_switchover(client.created)
                || self.is_switching_over(client)
                || self.is_forwarding_enabled(client)
                    && self.disconnects_writers()
                    && self.role().replication().is_link_up()
        };
        // A transaction that also writes follows the rules for writes.
        publishers::publishes(case)
            && !gates::runs_any(self, session, command, |command| {
                command.flags.has(Flag::Write) || command.flags.has(Flag::RunsScript)
            })
            && !session.runs_locally
            && !self.data().slots().is_on()
            && !self.role().pause().is_failing_over()
            && self.can_forward_to_primary(session, command)
            && expects_primary()
    }

    /// Returns whether the primary can run `command` for the session.
    pub(crate) fn can_forward_to_primary(&self, session: &Session, command: &CommandEntry) -> bool {
        // Only this node can detect a change to a key that is watched on it.
        (!command.flags.has(Flag::Blocking) || self.retains_state_on_primary(session))
            && session.info.login.can_be_forwarded()
            && !session.watches_locally()
            && !session.is_subscriber_only()
            && self.local_command(session, command).is_none()
    }

    /// Returns whether this node was the primary until a switchover that the client cannot have discovered yet.
    pub(crate) fn is_switching_over(&self, client: &ClientInfo) -> bool {
        client.is_leaving() || self.role().pause().is_forwarding(base::clock::monotonic())
    }
}
