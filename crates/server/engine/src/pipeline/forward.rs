//! Starts [forwarding](crate::forwarding) a request: selects its operation, and blocks the connection.

use super::worker::Worker;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::blocking::Wait;
use crate::connections::client::ClientFlag;
use crate::connections::mailbox::Urgency;
use crate::connections::session::{Blocked, Session};
use crate::connections::{tracking, transaction};
use crate::context::{Context, Outcome};
use crate::data::slots::{all_named, quoted, remedy};
use crate::error::CommandError;
use crate::forwarding::copies::OnCopies;
use crate::forwarding::durability::RemoteWait;
use crate::forwarding::first_ready::FirstReady;
use crate::forwarding::gather::Gather;
use crate::forwarding::per_slot::PerSlot;
use crate::forwarding::scan::Scan;
use crate::forwarding::split_transaction::SplitTransaction;
use crate::forwarding::streams::Streams;
use crate::forwarding::{
    Destination, Fallback, Forward, LinkKind, Operation, Reach, Reply, encoding,
};
use crate::gates::{Admission, Verdict, endpoint, publishers};
use crate::node::Node;
use crate::role::failover::forwarding_grace;
use cluster::Redirect;
use keyspace::Slot;
use resp::Value;
use resp::reply::Writer;
use spec::{EndpointRoute, Flag, Forwarding, ReplyJoin};
use std::sync::Arc;

/// What happens to a request that does not run on this node.
enum Plan {
    Forward(Box<dyn Operation>),
    /// The request joins a transaction, which is forwarded later.
    Enqueue,
    /// The transaction is aborted, because a watched key has moved to another node.
    Abort,
    Refuse(CommandError),
}

impl Worker<'_> {
    /// Handles a command that an admission check holds back: forwards it if it is for other nodes, and parks it otherwise.
    #[cold]
    pub(super) fn forward_or_park(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let node = self.node;
        let case = Admission { node, session, command, request };
        let plan = if matches!(endpoint::check(&case), Some(Verdict::Wait)) {
            plan_without_keys(&case)
        } else if node.is_for_primary(&case) {
            if !node.can_forward_to_primary(session, command) {
                // The client has to reconnect to reach the primary. During a switchover, it would be sent back to this
                // node, so it waits until a sentinel has announced the new primary and marked it as leaving.
                let leaves = session.info.is_leaving()
                    || node.disconnects_writers() && !node.is_switching_over(&session.info);
                return if leaves { Outcome::Abort } else { Outcome::Parked };
            }
            note_reads(&case);
            invalidate_own_writes(&case);
            let mut part = encoding::part(&case, Destination::Primary);
            if node.is_switching_over(&session.info) && publishers::may_publish(&case) {
                // The new primary may delay the message, which must not delay the writes of other clients.
                part.route.link = LinkKind::Private;
            }
            Plan::Forward(Box::new(part))
        } else if !session.runs_watched_remotely(command) {
            return Outcome::Parked;
        } else if node.data().slots().is_on() {
            plan_in_cluster(&case, None)
        } else {
            // The keys are watched on the primary, but this `EXEC` is no longer forwarded there.
            Plan::Abort
        };
        let is_cluster = node.data().slots().is_on();
        let fallback = if is_cluster { Fallback::None } else { primary_fallback(node, session) };
        self.follow_plan(plan, fallback, session, command, request, out)
    }

    /// Forwards a command to the owners of its slots instead of redirecting the client. Returns `None` if the client is to
    /// receive `error`.
    #[cold]
    pub(super) fn forward_in_cluster(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        error: &CommandError,
        out: &mut Vec<u8>,
    ) -> Option<Outcome> {
        let CommandError::Redirect(redirect) = error else { return None };
        let is_endpoint = session.info.has(ClientFlag::Endpoint);
        let is_down =
            matches!(redirect, Redirect::NotServed | Redirect::Down | Redirect::OnlyReads);
        // While the cluster is down, only the requests of endpoint clients are forwarded, and thereby retried.
        // A restricted connection may belong to the forwarder of an earlier release, which follows redirections itself.
        if !self.node.forwards_in_cluster(&session.info)
            || !is_endpoint && (is_down || session.info.login.is_restricted())
            || command.endpoint == EndpointRoute::Refused
        {
            return None;
        }
        // A client of the normal port understands redirections, and receives `error` whenever forwarding is impossible.
        let legacy = Some(error).filter(|_| !is_endpoint);
        let plan =
            plan_in_cluster(&Admission { node: self.node, session, command, request }, legacy);
        let fallback = legacy.map_or(Fallback::None, |error| Fallback::Error(error.wire()));
        Some(self.follow_plan(plan, fallback, session, command, request, out))
    }

    /// Forwards a script or transaction whose session requests that. Keys that this node watches keep a transaction on it.
    #[inline]
    pub(super) fn forward_if_requested(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Option<Outcome> {
        if !std::mem::take(&mut session.is_forwarded_next) || session.watches_locally() {
            return None;
        }
        let case = Admission { node: self.node, session, command, request };
        // A transaction without keys has no slot to be routed by, and a local command has another meaning on another
        // node. No redirection has occurred, so `TryAgain` below only stands in for one.
        let is_empty = command.flags.has(Flag::RunsQueued) && all_named(&case).next().is_none();
        if is_empty || self.node.local_command(session, command).is_some() {
            return None;
        }
        self.forward_in_cluster(
            session,
            command,
            request,
            &CommandError::Redirect(Redirect::TryAgain),
            out,
        )
    }

    fn follow_plan(
        &mut self,
        plan: Plan,
        fallback: Fallback,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        session.postponed = false;
        session.info.set_blocked(false);
        let is_broken = session.queue.as_ref().is_some_and(|queue| queue.broken);
        match plan {
            // This node has rejected a queued command, so it replies `EXECABORT` itself.
            _ if is_broken && command.flags.has(Flag::RunsQueued) => {
                return self.exec(session, command, request, out);
            }
            Plan::Forward(operation) => {
                if command.command.spec.forwarding == Forwarding::Watch {
                    transaction::watch_remotely(session, request.argument(1));
                }
                self.forward =
                    Some(Box::new(block(session, command, request, operation, fallback)));
                return Outcome::Blocked;
            }
            Plan::Enqueue => match transaction::enqueue(session, command, request) {
                Ok(()) => Writer::new(out, session.protocol).simple("QUEUED"),
                Err(error) => return self.refuse(session, Some(command), &error, out),
            },
            Plan::Abort => {
                transaction::take_queue(session);
                transaction::unwatch(self.node, session);
                Writer::new(out, session.protocol).null_array();
            }
            Plan::Refuse(error) => return self.refuse(session, Some(command), &error, out),
        }
        Outcome::Done
    }
}

impl Context<'_> {
    /// Blocks the client until `operation` has produced the reply. The handler must not write one.
    pub(super) fn forward(
        &mut self,
        request: Request<'_>,
        operation: Box<dyn Operation>,
        fallback: Fallback,
    ) {
        *self.forward =
            Some(Box::new(block(self.session, self.command, request, operation, fallback)));
        *self.outcome = Outcome::Blocked;
    }

    /// Returns whether the client is that of a cluster's endpoint.
    pub fn spans_shards(&self) -> bool {
        self.session.info.has(ClientFlag::AllShards)
            && !self.session.info.has(ClientFlag::Forwarder)
    }

    /// Returns whether the command is the part of an endpoint client's request that another node will merge.
    pub fn is_endpoint_part(&self) -> bool {
        let info = &self.session.info;
        info.has(ClientFlag::AllShards)
            && info.has(ClientFlag::Forwarder)
            && !self.session.executing
    }

    /// Runs the read-only command `arguments` on other nodes. The client receives the result of `merge`, whose input may contain errors.
    pub fn gather(
        &mut self,
        request: Request<'_>,
        reach: Reach,
        arguments: &[&[u8]],
        mut merge: impl FnMut(Vec<Value>) -> Value + Send + 'static,
    ) {
        let merge = move |replies: Vec<Reply>| merge(replies.iter().map(Reply::value).collect());
        let gather = Gather::new(self.node, reach, resp::command(arguments), Box::new(merge));
        self.forward(request, Box::new(gather), Fallback::None);
    }

    /// Returns whether other nodes may have run writes of the connection.
    pub fn has_remote_writes(&self) -> bool {
        self.session.info.has(ClientFlag::Endpoint) || !self.session.info.write_marks.is_empty()
    }

    /// Forwards WAIT or WAITAOF if other nodes have writes of the connection. Returns whether it did.
    ///
    /// # Errors
    /// Returns an error if a write cannot be confirmed.
    pub fn forward_wait(&mut self, request: Request<'_>) -> Result<bool, CommandError> {
        let info = &self.session.info;
        let has_forwarded = self.has_remote_writes();
        if !self.may_block() {
            // A link does not have the positions of its client's earlier writes.
            let is_unknown = has_forwarded || info.has(ClientFlag::Forwarder);
            return if is_unknown {
                Err(CommandError::spans_shards(&self.command.full_name))
            } else {
                Ok(false)
            };
        }
        if !has_forwarded || !self.node.settle_write_marks(self.session)? {
            return Ok(false);
        }
        let is_cluster = self.node.data().slots().is_on();
        let fallback = if is_cluster { Fallback::None } else { Fallback::Disconnect };
        self.forward(request, Box::new(RemoteWait), fallback);
        Ok(true)
    }
}

impl Forward {
    /// Applies the effects that the request has on its connection, given its `reply`.
    pub fn finish(&self, node: &Node, session: &mut Session, reply: &Reply) {
        let command = node.table().at(self.waiting.command);
        session.info.remove_tracking(tracking::flag::CACHING);
        if !command.flags.has(Flag::RunsQueued) {
            return;
        }
        let queued = node.queued_commands(session, command).enumerate();
        let selects: Vec<(usize, u32)> = queued
            .filter_map(|(at, (command, request))| Some((at, command.selected_database(request)?)))
            .collect();
        transaction::take_queue(session);
        transaction::unwatch(node, session);
        if selects.is_empty() {
            return;
        }
        let results = reply.value();
        let result = |at: usize| results.as_array().and_then(|results| results.get(at));
        let last =
            selects.iter().rfind(|(at, _)| result(*at).is_some_and(|one| one.is_status("OK")));
        if let Some(db) = last.and_then(|(_, number)| node.db_layout().client(*number)) {
            session.select(db);
        }
    }
}

/// Blocks the connection until its request has a reply.
fn block(
    session: &mut Session,
    command: &CommandEntry,
    request: Request<'_>,
    operation: Box<dyn Operation>,
    fallback: Fallback,
) -> Forward {
    session.info.set_last_command(command.index);
    let waiting = session.wait(command.index, request, Wait::for_itself());
    session.blocked = Some(Blocked::Keys(Arc::clone(&waiting)));
    Forward { waiting, operation, fallback, rules_version: Slot::rules_version() }
}

fn primary_fallback(node: &Node, session: &Session) -> Fallback {
    let is_switchover = node.is_switching_over(&session.info);
    // Forwarding is in its final grace period, which starts when a sentinel confirms the new primary.
    let is_announced =
        !node.role().pause().is_forwarding(base::clock::monotonic() + forwarding_grace(node));
    if is_switchover && is_announced && !node.is_forwarding_enabled(&session.info) {
        // The client connected after Sentinel disconnected the others. It must query Sentinel again, too.
        session.info.mark_leaving();
    }
    if is_switchover { Fallback::Disconnect } else { Fallback::RunLocally }
}

/// Tracks the keys of a read before it is sent to the primary, so that the replication stream invalidates every later change.
fn note_reads(case: &Admission<'_>) {
    let connections = case.node.connections();
    let info = &case.session.info;
    if info.tracks(tracking::flag::ON) && !case.command.flags.has(Flag::Write) {
        let keys = all_named(case).map(|(key, _)| key);
        connections.tracking().note_reads(connections.clients(), info, keys);
    }
}

/// Invalidates the keys of a write in its client's cache. A voter holds invalidations until it receives the commit
/// offset, which is after it has relayed the reply. In between, the client would read the old value from its cache.
fn invalidate_own_writes(case: &Admission<'_>) {
    let Admission { node, session, command, .. } = *case;
    let may_write = |command: &CommandEntry| {
        command.flags.has(Flag::Write)
            || command.flags.has(Flag::RunsScript) && !command.flags.has(Flag::ReadOnly)
    };
    if session.info.tracks(tracking::flag::ON)
        && !session.info.tracks(tracking::flag::NOLOOP)
        && node.holds_messages()
        && crate::gates::runs_any(node, session, command, may_write)
    {
        let keys: Vec<&[u8]> = all_named(case).map(|(key, _)| key).collect();
        let keys = Some(&keys[..]).filter(|keys| !keys.is_empty());
        let connections = node.connections();
        tracking::send(
            connections.clients(),
            connections.loops(),
            &session.info,
            keys,
            Urgency::Immediate,
        );
    }
}

/// Plans a command with keys. `legacy` is the error for a client that could follow a redirection.
fn plan_in_cluster(case: &Admission<'_>, legacy: Option<&CommandError>) -> Plan {
    let Admission { node, session, command, .. } = *case;
    let refuse = |error: CommandError| Plan::Refuse(legacy.cloned().unwrap_or(error));
    let forwarding = command.command.spec.forwarding;
    let runs_queued = command.flags.has(Flag::RunsQueued);
    if session.is_subscriber_only() {
        return refuse(CommandError::Subscribed(command.full_name.clone()));
    }
    if forwarding == Forwarding::Watch && session.queue.is_some() {
        return Plan::Refuse(CommandError::text("ERR WATCH inside MULTI is not allowed"));
    }
    if let Some(local) = node.local_command(session, command) {
        return refuse(CommandError::Text(format!(
            "ERR '{}' runs on the client's node, and cannot be in a transaction with keys of another node. Send it separately",
            local.full_name
        )));
    }
    let watched = session.watched.as_deref().filter(|_| runs_queued);
    let watched_keys = watched.into_iter().flat_map(|watched| {
        watched.keys.iter().map(|(_, key)| &**key).chain(watched.remote.iter().map(|key| &**key))
    });
    let mut keys = all_named(case).map(|(key, _)| key).chain(watched_keys);
    let first = keys.next().unwrap_or_default();
    let Slot(slot) = Slot::of(first);
    let other = keys.find(|key| Slot::of(key).0 != slot);
    let is_queued = session.queue.is_some() && !runs_queued;
    // Only the endpoint splits transactions, and WATCH needs a single `EXEC` that it can abort.
    let may_split = node.settings().endpoint_split_transactions.get()
        && legacy.is_none()
        && session.watched.is_none();
    // `other` is a key outside the first key's slot. Without an operation, the client receives `CROSSSLOT`.
    let operation: Option<Box<dyn Operation>> = match (other, forwarding) {
        (Some(_), Forwarding::PerSlot(_)) if is_queued && may_split => return Plan::Enqueue,
        (None, _) if is_queued => return Plan::Enqueue,
        // The keys are watched on this node, which no longer sees their changes.
        (None, _) if watched.is_some_and(|watched| !watched.keys.is_empty()) => return Plan::Abort,
        (None, Forwarding::PerStream)
            if legacy.is_none()
                && let Some(streams) = Streams::new(case) =>
        {
            Some(Box::new(streams))
        }
        (None, _) => Some(Box::new(encoding::part(case, Destination::Slot(slot)))),
        (Some(_), _) if runs_queued && may_split => {
            return SplitTransaction::new(case)
                .map_or_else(Plan::Refuse, |split| Plan::Forward(Box::new(split)));
        }
        (Some(other), _) if runs_queued => {
            return Plan::Refuse(cross_slot(case, first, other));
        }
        _ if is_queued => None,
        (_, Forwarding::PerSlot(join)) => match PerSlot::new(case, command, case.request, join) {
            Some(split) => Some(Box::new(split)),
            None => return Plan::Refuse(CommandError::Arity(command.full_name.clone())),
        },
        (_, Forwarding::OnCopies) => match OnCopies::new(case) {
            Ok(copies) => Some(Box::new(copies)),
            Err(error) => return Plan::Refuse(error),
        },
        (_, Forwarding::FirstReady) => FirstReady::new(case).map(|pops| Box::new(pops) as _),
        (_, Forwarding::PerStream) => Streams::new(case).map(|streams| Box::new(streams) as _),
        _ => None,
    };
    operation
        .map_or_else(|| refuse(cross_slot(case, first, other.unwrap_or_default())), Plan::Forward)
}

/// Returns the error for a request with the keys `first` and `other`, which are in different slots.
fn cross_slot(case: &Admission<'_>, first: &[u8], other: &[u8]) -> CommandError {
    let Admission { session, command, .. } = *case;
    let subject = if session.queue.is_some() { "a transaction" } else { "this command" };
    let is_splittable = command.flags.has(Flag::RunsQueued)
        || session.queue.is_some()
            && matches!(command.command.spec.forwarding, Forwarding::PerSlot(_));
    let setting = if is_splittable && session.watched.is_none() {
        ". If the transaction is only a pipeline, set endpoint-split-transactions"
    } else {
        ""
    };
    CommandError::Text(format!(
        "CROSSSLOT Keys in {subject} must hash to the same slot: '{}' and '{}' do not. {}{setting}",
        quoted(first),
        quoted(other),
        remedy([first, other].into_iter())
    ))
}

/// Plans a command of an endpoint client whose row declares the nodes that run it.
fn plan_without_keys(case: &Admission<'_>) -> Plan {
    let Admission { node, command, request, .. } = *case;
    let (reach, join) = match endpoint::route(case) {
        EndpointRoute::Cursor => return Plan::Forward(Box::new(Scan::default())),
        EndpointRoute::AnyPrimary if command.flags.has(Flag::RunsScript) => {
            let slot = node.data().slots().routes().own_shard_slot().unwrap_or(0);
            return Plan::Forward(Box::new(encoding::part(case, Destination::Slot(slot))));
        }
        EndpointRoute::AllSlots(join) => (Reach::AllSlots, join),
        EndpointRoute::AllPrimaries(join) => (Reach::AllPrimaries, join),
        EndpointRoute::RunningNodes(join) => (Reach::RunningNodes, join),
        EndpointRoute::AllNodes(join) => (Reach::AllNodes, join),
        EndpointRoute::Settings if let Some(name) = setting_of_node(request) => {
            return Plan::Refuse(CommandError::Text(format!(
                "ERR CONFIG SET on the endpoint changes all nodes, but '{}' identifies one. Connect to the port of that node",
                name.escape_ascii()
            )));
        }
        EndpointRoute::Users if node.settings().acl_replication.get() => {
            (Reach::AnyPrimary, ReplyJoin::Same)
        }
        EndpointRoute::Users | EndpointRoute::Settings => (Reach::AllNodes, ReplyJoin::Same),
        _ => (Reach::AnyPrimary, ReplyJoin::Same),
    };
    if reach == Reach::AllNodes
        && let Some(member) = node.cluster_members().iter().find(|member| member.is_failing)
    {
        return Plan::Refuse(CommandError::Text(format!(
            "ERR '{}' on the endpoint changes all nodes, but {} is unreachable. Try again when it has returned or been removed",
            command.full_name, member.address
        )));
    }
    let writes = command.flags.has(Flag::Write) || command.flags.has(Flag::Admin);
    Plan::Forward(Box::new(Gather::by_row(
        node,
        reach,
        join,
        resp::command(&request.arguments()),
        writes,
    )))
}

/// Returns the first setting of a CONFIG SET whose value differs from node to node.
fn setting_of_node(request: Request<'_>) -> Option<&[u8]> {
    (2..request.len()).step_by(2).map(|at| request.argument(at)).find(|name| {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        name == "dir"
            || name.starts_with("bind")
            || name.ends_with("port")
            || name.contains("-announce-")
    })
}
