//! Starts forwarding a request ([`crate::connections::forward`]): to the primary, or to the owners of its slots.

use super::worker::Worker;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::blocking::{Wait, Waiter};
use crate::connections::forward::{Destination, Failure, Fallback, Forward, Join, Part};
use crate::connections::session::{Blocked, Session};
use crate::connections::tracking;
use crate::connections::transaction;
use crate::context::Outcome;
use crate::data::slots::all_named;
use crate::error::CommandError;
use crate::gates::Admission;
use crate::node::Node;
use crate::role::failover::forwarding_grace;
use cluster::Redirect;
use keyspace::Slot;
use resp::reply::Writer;
use spec::{FindKeys, Flag, Forwarding, KeyFlag, ReplyJoin};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Commands with these flags move keys between nodes or inspect one node. A cluster does not forward them.
const NODE_SPECIFIC: [Flag; 3] = [Flag::SendsKeys, Flag::Asking, Flag::Admin];

impl Worker<'_> {
    /// Handles a command that an admission check holds back: forwards it if it is for the primary, and parks it otherwise.
    #[cold]
    pub(super) fn forward_or_park(
        &mut self,
        session: &mut Session,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> Outcome {
        let node = self.node;
        if !node.is_for_primary(session, command) {
            return Outcome::Parked;
        }
        if !node.can_forward_to_primary(session, command) {
            let leaves = session.info.is_leaving()
                || node.disconnects_writers() && !node.is_switching_over(&session.info);
            return if leaves { Outcome::Abort } else { Outcome::Parked };
        }
        let (waiting, lent) = block(session, command, request);
        node.forward_to_primary(waiting, lent);
        Outcome::Blocked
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
        let node = self.node;
        // A client that caches keys would miss the other node's invalidations. A restricted connection belongs to another
        // node's forwarder, which follows redirections itself; forwarding again could form a cycle.
        let is_allowed = node.settings().cluster_forward.get()
            && !session.info.tracks(tracking::flag::ON)
            && !session.info.login.is_restricted()
            && !NODE_SPECIFIC.iter().any(|flag| command.flags.has(*flag))
            && node.is_forwardable(session, command);
        if !is_allowed {
            return None;
        }
        let runs_queued = command.flags.has(Flag::RunsQueued);
        if runs_queued && session.queue.as_ref().is_some_and(|queue| queue.broken) {
            return Some(self.exec(session, command, request, out));
        }
        let is_elsewhere = !matches!(
            redirect,
            Redirect::CrossSlot | Redirect::NotServed | Redirect::Down | Redirect::OnlyReads
        );
        if session.queue.is_some() && !runs_queued {
            if !is_elsewhere {
                return None;
            }
            transaction::enqueue(session, command, request).ok()?;
            Writer::new(out, session.protocol).simple("QUEUED");
            return Some(Outcome::Done);
        }
        let case = Admission { node, session, command, request };
        let parts = if is_elsewhere {
            let Slot(slot) = all_named(&case).next().map(|(name, _)| Slot::of(name))?;
            (vec![encode(&case, Destination::Slot(slot))], Join::Any)
        } else if *redirect == Redirect::CrossSlot && runs_queued {
            let error = CommandError::Text(cross_slot_text(&case));
            return Some(self.refuse(session, Some(command), &error, out));
        } else if *redirect == Redirect::CrossSlot {
            split(command, request)?
        } else {
            return None;
        };
        let (waiting, lent) = block(session, command, request);
        node.forward(waiting, lent, parts, Fallback::Redirect(error.wire()));
        Some(Outcome::Blocked)
    }
}

impl Node {
    /// Forwards the request of a blocked client to the primary. The client's `session` was lent, and returns with the reply.
    ///
    /// The caller has checked [`Node::is_for_primary`] and [`Node::can_forward_to_primary`].
    pub(crate) fn forward_to_primary(&self, waiting: Arc<Waiter>, session: Box<Session>) {
        let is_switchover = self.is_switching_over(&session.info);
        let is_announced =
            !self.role().pause().is_forwarding(base::clock::monotonic() + forwarding_grace(self));
        if is_announced && !self.settings().replica_forward.get() {
            // The client connected after Sentinel disconnected the others. It must query Sentinel again, too.
            session.info.mark_leaving();
        }
        let (command, request) = (self.table().at(waiting.command), waiting.request.request());
        let case = Admission { node: self, session: &session, command, request };
        if session.info.tracks(tracking::flag::ON) && self.forwards_reads() {
            // Before the read, so that the stream invalidates every later change.
            let connections = self.connections();
            connections.tracking().note_reads(
                connections.clients(),
                &session.info,
                all_named(&case).map(|(key, _)| key),
            );
            session.info.remove_tracking(tracking::flag::CACHING);
        }
        let parts = (vec![encode(&case, Destination::Primary)], Join::Any);
        let fallback = if is_switchover { Fallback::Disconnect } else { Fallback::RunLocally };
        self.forward(waiting, session, parts, fallback);
    }

    pub(super) fn forward(
        &self,
        waiting: Arc<Waiter>,
        session: Box<Session>,
        (parts, join): (Vec<Part>, Join),
        fallback: Fallback,
    ) {
        let (command, request) = (self.table().at(waiting.command), waiting.request.request());
        let case = Admission { node: self, session: &session, command, request };
        // A fan-out command reads keys that it does not name.
        let reads_any_key = matches!(join, Join::Merge(_)) && !session.info.login.is_free();
        let needs_remote_checks = reads_any_key || needs_remote_checks(&case);
        let selects = selects(&case);
        let forward = Box::new(Forward {
            identity: session.info.login.identity(),
            is_blocking: command.flags.has(Flag::Blocking),
            needs_remote_checks,
            selects,
            parts,
            join,
            fallback,
            waiting,
            session,
        });
        self.send_forward(forward);
    }

    pub(super) fn send_forward(&self, forward: Box<Forward>) {
        let sent = match self.services().process() {
            Some(process) => process.forward(forward),
            None => Err(forward),
        };
        if let Err(forward) = sent {
            self.complete_forward(*forward, Err(Failure::Refused));
        }
    }
}

/// Blocks the connection until its request has a reply, and lends its session.
pub(super) fn block(
    session: &mut Session,
    command: &CommandEntry,
    request: Request<'_>,
) -> (Arc<Waiter>, Box<Session>) {
    session.postponed = false;
    session.info.set_blocked(false);
    let waiting = session.wait(command.index, request, Wait::for_itself());
    let lent = Box::new(session.lend());
    session.blocked = Some(Blocked::Keys(Arc::clone(&waiting)));
    (waiting, lent)
}

/// Returns whether checking the arguments on this node is insufficient to authorize everything that the request does.
fn needs_remote_checks(case: &Admission<'_>) -> bool {
    let Admission { node, session, command, request } = *case;
    let login = &session.info.login;
    let needs = |(command, request): (&CommandEntry, Request<'_>)| {
        let acl_request = command.acl_request(request, node, session.db);
        // SORT with BY or GET.
        let reads_unnamed_keys = command.command.spec.keys.iter().any(|keys| {
            keys.flags.contains(&KeyFlag::Access)
                && keys.may_reach(request.len(), |at| request.argument(at))
        });
        command.flags.has(Flag::RunsScript)
            || reads_unnamed_keys && !login.may_read_all_keys(acl_request)
            // The commands after a queued SELECT were checked against another database.
            || command.selected_database(request).is_some()
            // The rules may have changed since the command was queued.
            || login.query(|user| user.check(acl_request)).is_err()
    };
    !login.is_free()
        && (needs((command, request)) || node.queued_commands(session, command).any(needs))
}

/// Returns the position and database of each `SELECT` in a transaction that can succeed.
fn selects(case: &Admission<'_>) -> Vec<(usize, u32)> {
    let database = |(at, (command, request)): (usize, (&CommandEntry, Request<'_>))| {
        Some((at, command.selected_database(request)?))
    };
    case.node.queued_commands(case.session, case.command).enumerate().filter_map(database).collect()
}

/// Encodes a command, or a transaction with all its queued commands.
fn encode(case: &Admission<'_>, destination: Destination) -> Part {
    let (mut request, mut count) = (Vec::new(), 0);
    for queued in case.node.queued_commands(case.session, case.command) {
        encode_command(case, queued, &mut request);
        count += 1;
    }
    encode_command(case, (case.command, case.request), &mut request);
    Part { destination, request, queued: case.command.flags.has(Flag::RunsQueued).then_some(count) }
}

/// Encodes one command. The other node may not have a script that is cached on this one, so EVALSHA becomes EVAL if the user
/// may run that.
fn encode_command(
    case: &Admission<'_>,
    (command, request): (&CommandEntry, Request<'_>),
    out: &mut Vec<u8>,
) {
    if let Forwarding::WithSource(name) = command.command.spec.forwarding
        && let Some(eval) = case.node.table().find(name.as_bytes())
        && case
            .session
            .info
            .login
            .query(|user| user.check(eval.acl_request(request, case.node, case.session.db)))
            .is_ok()
        && let Some(text) = case.node.scripts().cache().text(request.argument(1))
    {
        let arguments = request.arguments().into_iter().skip(2);
        let words: Vec<&[u8]> = [name.as_bytes(), &text].into_iter().chain(arguments).collect();
        resp::command_into(out, &words);
    } else {
        resp::command_into(out, &request.arguments());
    }
}

/// Returns the error for a transaction with keys in several slots.
fn cross_slot_text(case: &Admission<'_>) -> String {
    let mut names = all_named(case).map(|(name, _)| name);
    let first = names.next().unwrap_or_default();
    let other = names.find(|name| Slot::of(name) != Slot::of(first)).unwrap_or_default();
    format!(
        "CROSSSLOT Keys in a transaction must hash to the same slot: '{}' and '{}' do not. Use a common hash tag",
        first.escape_ascii(),
        other.escape_ascii()
    )
}

/// Splits a command with independent keys into one command per slot.
fn split(command: &CommandEntry, request: Request<'_>) -> Option<(Vec<Part>, Join)> {
    let spec = &command.command.spec;
    let Forwarding::PerSlot(join) = spec.forwarding else { return None };
    let FindKeys::Range { step: width, .. } = spec.keys.first()?.find else { return None };
    if !(request.len() - 1).is_multiple_of(width) {
        return None;
    }
    let mut slots: BTreeMap<Slot, (Vec<&[u8]>, Vec<usize>)> = BTreeMap::new();
    for (position, at) in (1..request.len()).step_by(width).enumerate() {
        let slot = slots.entry(Slot::of(request.argument(at)));
        let (words, positions) = slot.or_insert_with(|| (vec![request.argument(0)], Vec::new()));
        words.extend((at..at + width).map(|at| request.argument(at)));
        positions.push(position);
    }
    let (mut parts, mut all_positions) = (Vec::new(), Vec::new());
    for (Slot(slot), (words, positions)) in slots {
        let mut request = Vec::new();
        resp::command_into(&mut request, &words);
        parts.push(Part { destination: Destination::Slot(slot), request, queued: None });
        all_positions.push(positions);
    }
    let join = match join {
        ReplyJoin::PerKey => Join::Positions(all_positions),
        ReplyJoin::Same => Join::Any,
        ReplyJoin::Sum => Join::Sum,
    };
    Some((parts, join))
}
