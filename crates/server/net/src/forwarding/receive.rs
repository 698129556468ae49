//! Reads the replies and pushes of links, and handles their failures.

use super::client::{Client, Watch};
use super::forwarder::{Forwarder, forget_link, invalidate};
use super::link::{Expected, Link, Stage, Ticket};
use super::redirection::{self, Redirection};
use super::send::aborted;
use super::window::{CallState, RETAINED_BYTES_MAX};
use super::{mirrors, profile};
use crate::connection::Connection;
use crate::peer::{LinkError, Peer};
use crate::wake::Ready;
use base::{Millis, Offset, RunId};
use engine::Node;
use engine::budget::Uncounted;
use engine::connections::write_marks::WritePosition;
use engine::forwarding::{Destination, LinkKind, Reply, Shape};
use engine::role::failover;
use resp::Value;
use std::collections::BTreeSet;

/// Bytes per read.
const READ_BYTES: usize = 32 << 10;
const LARGE_READ_BYTES: usize = 1 << 20;
/// The number of link failures after which a read is no longer repeated, because it may be their cause.
const LOSSES_MAX: u8 = 2;
/// After this time without input, a link fails if its node is failing, or no longer the primary.
const REPLY_TIMEOUT: Millis = Millis(2_000);
/// An optional query waits for this part of `cluster-node-timeout`, but not for less than the minimum.
const NODE_TIMEOUT_PER_OPTIONAL_WAIT: u64 = 100;
const OPTIONAL_WAIT_MIN: Millis = Millis(50);
/// A call that is refused after this time has waited for a key, so its earlier refusals no longer count.
const BLOCKED_MIN: Millis = Millis(1_000);
/// The shortest interval between two log lines.
const LOG_INTERVAL: Millis = Millis(1_000);

/// The connections of the event loop, by slot.
pub(super) type Connections = [Option<Box<Connection>>];

/// The reason why a link cannot be used any longer.
enum Failure {
    /// The node may be reachable again soon.
    Lost(String),
    /// The node has rejected the handshake, or does not follow the protocol.
    Rejected(String),
}

/// The reply of another node to a call.
struct CallResult<'a> {
    ticket: Ticket,
    frame: &'a [u8],
    /// The error of one of the call's earlier commands.
    cause: Option<String>,
}

impl From<LinkError> for Failure {
    fn from(error: LinkError) -> Failure {
        match error {
            LinkError::Closed => Failure::Lost("connection closed by the other node".to_owned()),
            error => Failure::Lost(error.to_string()),
        }
    }
}

/// Returns the client in `slot`.
#[inline]
pub(super) fn client_at(connections: &mut Connections, slot: usize) -> Option<Client<'_>> {
    connections.get_mut(slot)?.as_deref_mut()?.client(slot)
}

/// Returns the client of a call, unless it has abandoned that.
#[inline]
fn client_of(connections: &mut Connections, ticket: Ticket) -> Option<Client<'_>> {
    client_at(connections, ticket.client)
        .filter(|client| client.state.window.serial == ticket.serial)
}

#[inline]
fn error_in(frame: &[u8]) -> Option<String> {
    frame.strip_prefix(b"-").map(|text| String::from_utf8_lossy(text.trim_ascii_end()).into_owned())
}

impl Forwarder {
    /// Reads from the links that are ready.
    pub(crate) fn receive(&mut self, node: &Node, connections: &mut Connections) {
        for (token, ready) in self.watch_set.ready() {
            self.handle_event(
                node,
                connections,
                usize::try_from(token).unwrap_or(usize::MAX),
                ready,
            );
        }
    }

    /// Writes the output of this iteration.
    pub(crate) fn flush(&mut self, node: &Node, connections: &mut Connections) {
        while let Some(at) = self.dirty.pop() {
            let Some(link) = self.links[at].as_deref_mut() else { continue };
            link.is_dirty = false;
            let result =
                link.flush().and_then(|()| link.stream.register(&self.watch_set, at as u64));
            if let Err(error) = result {
                self.fail_at(node, connections, at, &error.into());
            }
        }
    }

    /// Enforces the timeouts of the links, and opens those that mirror clients. Called every 100 ms.
    pub(crate) fn check_links(&mut self, node: &Node, connections: &mut Connections) {
        self.retire_expired();
        if self.links.iter().all(Option::is_none) && self.mirrored.is_empty() {
            return;
        }
        let members = node.cluster_members();
        let primary = node.role().upstream();
        let running =
            members.iter().filter(|member| !member.is_failing).map(|member| &member.address);
        let primary = primary.as_ref().filter(|_| node.role().replication().is_link_up());
        let current: BTreeSet<_> = if node.data().slots().is_on() {
            running.collect()
        } else {
            primary.into_iter().collect()
        };
        self.abandon_optional_calls(node, connections);
        for at in 0..self.links.len() {
            let Some(link) = self.link(at) else { continue };
            let is_unresponsive = self.now.since(link.active_at) >= REPLY_TIMEOUT;
            // A missing reply alone is no failure, because a call may block indefinitely: the node must also be failing
            // or replaced. A retired link is closed here too, once it has no calls to fail.
            if is_unresponsive && !current.contains(&link.address)
                || link.is_retired && link.is_idle()
            {
                self.fail_at(node, connections, at, &Failure::Lost("no reply in time".to_owned()));
            } else if link.stream.deadline().is_some_and(|deadline| deadline <= self.now) {
                self.handle_event(node, connections, at, Ready::default());
            } else if let Some(client) =
                link.owner.filter(|_| !link.is_idle()).and_then(|at| client_at(connections, at))
            {
                // Its user may have lost the permission to wait.
                self.touch(client.slot, client.state);
            }
        }
        for slot in self.mirrored.clone() {
            if let Some(mut client) = client_at(connections, slot) {
                self.repair_mirrors(node, &mut client, &members);
            }
        }
    }

    /// Fails the optional queries whose node is slow to reply, long before the cluster considers it failing.
    fn abandon_optional_calls(&mut self, node: &Node, connections: &mut Connections) {
        let node_timeout_ms = node.settings().cluster_node_timeout.get().unsigned_abs();
        let wait = Millis(node_timeout_ms / NODE_TIMEOUT_PER_OPTIONAL_WAIT).max(OPTIONAL_WAIT_MIN);
        let wait = failover::scaled(node, wait);
        for at in 0..self.links.len() {
            let is_late = |link: &&mut Link| {
                link.kind == LinkKind::Optional
                    && !link.is_idle()
                    && self.now.since(link.active_at) >= wait
            };
            let Some(link) = self.links[at].as_deref_mut().filter(is_late) else { continue };
            let error = link.overdue_error();
            for ticket in link.abandon_calls() {
                if let Some(client) = client_of(connections, ticket) {
                    client.state.window.fail(ticket.call, CallState::Failed, &error);
                    self.touch(client.slot, client.state);
                }
            }
        }
    }

    fn handle_event(
        &mut self,
        node: &Node,
        connections: &mut Connections,
        at: usize,
        ready: Ready,
    ) {
        let Some(mut link) = self.links.get_mut(at).and_then(Option::take) else { return };
        let result = self.advance_link(node, connections, at, &mut link, ready);
        // Until its handshake has finished, a link is flushed after every event, because `flush` also registers its
        // socket.
        let has_output = link.stream.unsent() > 0 || link.access().is_none() || ready.writable;
        self.links[at] = Some(link);
        match result {
            Ok(()) if has_output => self.mark_dirty(at),
            Ok(()) => {}
            Err(failure) => self.fail_at(node, connections, at, &failure),
        }
    }

    fn advance_link(
        &mut self,
        node: &Node,
        connections: &mut Connections,
        at: usize,
        link: &mut Link,
        ready: Ready,
    ) -> Result<(), Failure> {
        if matches!(link.stage, Stage::Connecting) {
            if link.stream.advance(ready)? {
                let is_own = || {
                    node.cluster_members()
                        .iter()
                        .any(|one| one.is_self && one.address == link.address)
                };
                link.stage = Stage::Handshake(
                    link.profile.write_handshake(link.kind, is_own, link.stream.output()),
                    Vec::new(),
                );
            }
            return Ok(());
        }
        if !ready.readable {
            return Ok(());
        }
        let buffered = link.stream.input().len();
        let read_bytes = buffered.clamp(READ_BYTES, LARGE_READ_BYTES);
        if buffered > RETAINED_BYTES_MAX {
            // The buffer may move into one of twice the size.
            link.uncounted
                .get_or_insert_with(|| Uncounted::new(node, 0))
                .raise(3 * (buffered + read_bytes));
        }
        let read = link.stream.read(read_bytes);
        let input = link.stream.take_input();
        let mut used = 0;
        link.is_overdue = false;
        while let Some(len) = link
            .decoder
            .measure(&input[used..])
            .map_err(|error| Failure::Rejected(error.to_string()))?
        {
            self.handle_frame(node, connections, at, link, &input[used..used + len])?;
            used += len;
        }
        link.active_at = self.now;
        // A link that is not shared is mostly idle.
        let retained_bytes_max = if link.kind.is_shared() { RETAINED_BYTES_MAX } else { 0 };
        link.stream.restore_input(input, used, retained_bytes_max);
        if link.stream.input().is_empty() {
            link.uncounted = None;
        }
        // A read error is returned last, so that the replies that arrived before it still complete their calls.
        Ok(read.map(drop)?)
    }

    #[inline]
    fn handle_frame(
        &mut self,
        node: &Node,
        connections: &mut Connections,
        at: usize,
        link: &mut Link,
        frame: &[u8],
    ) -> Result<(), Failure> {
        if frame.starts_with(b">") {
            self.handle_push(node, connections, at, link, frame);
            return Ok(());
        }
        match link.expected.pop_front() {
            Some(Expected::Result(ticket)) => {
                let cause = link.cause.take();
                if let Some(mut client) = client_of(connections, ticket) {
                    self.handle_result(
                        node,
                        &mut client,
                        at,
                        link,
                        CallResult { ticket, frame, cause },
                    );
                    self.touch(client.slot, client.state);
                }
            }
            Some(Expected::Preparation) => {
                link.cause = link.cause.take().or_else(|| error_in(frame));
            }
            Some(Expected::Position) => self.handle_position(node, connections, link, Some(frame)),
            Some(Expected::Multi(ticket)) => match client_of(connections, ticket) {
                Some(client) if frame.starts_with(b"-") => {
                    link.is_retired = true;
                    client.state.window.complete(ticket.call, CallState::Failed, frame);
                    self.touch(client.slot, client.state);
                }
                Some(client) => link.write_request(ticket, &client.state.window),
                // The call was abandoned, and its transaction may remain open on the other node.
                None => link.is_retired = true,
            },
            Some(Expected::Ignored) => {}
            Some(Expected::Unwatch) => {
                link.is_retired |= frame.starts_with(b"-");
                if let Some(client) = link.owner.and_then(|slot| client_at(connections, slot)) {
                    self.touch(client.slot, client.state);
                }
            }
            None => return self.handle_handshake(node, connections, link, frame),
        }
        Ok(())
    }

    #[cold]
    fn handle_handshake(
        &mut self,
        node: &Node,
        connections: &mut Connections,
        link: &mut Link,
        frame: &[u8],
    ) -> Result<(), Failure> {
        let Stage::Handshake(steps, errors) = &mut link.stage else {
            return Err(Failure::Rejected(
                error_in(frame).unwrap_or_else(|| "unexpected reply".to_owned()),
            ));
        };
        errors.push(error_in(frame));
        if errors.len() < steps.len() {
            return Ok(());
        }
        let access =
            profile::evaluate(steps, errors).map_err(|text| Failure::Rejected(text.to_owned()))?;
        link.stage = Stage::Open(access);
        let subscriptions = std::mem::take(&mut link.subscriptions.0);
        if access.is_forwarder {
            link.stream.output().extend_from_slice(&subscriptions);
        }
        if let Some(client) =
            link.owner.filter(|_| link.has_gap).and_then(|slot| client_at(connections, slot))
        {
            invalidate(node, &client, None);
        }
        if let Some(client) = link.owner.and_then(|slot| client_at(connections, slot)) {
            mirrors::disconnect_after_gap(node, &client, link, self.now);
        }
        for ticket in std::mem::take(&mut link.waiting) {
            if let Some(client) = client_of(connections, ticket) {
                link.write(ticket, &mut client.state.window, self.now);
                self.touch(client.slot, client.state);
            }
        }
        Ok(())
    }

    /// Completes or refuses a call.
    #[inline]
    fn handle_result(
        &self,
        node: &Node,
        client: &mut Client<'_>,
        at: usize,
        link: &mut Link,
        result: CallResult<'_>,
    ) {
        let CallResult { ticket, frame, cause } = result;
        let is_preparation = cause.is_some();
        let error = cause.or_else(|| error_in(frame));
        if let Some(error) = &error
            && self.handle_error(node, client, link, ticket.call, error, is_preparation)
        {
            return;
        }
        let state = &mut *client.state;
        let call = &state.window.calls[ticket.call];
        state.has_restriction |= call.route.needs.restriction;
        if call.route.shape == Shape::Watch && error.is_none() {
            let watch =
                Watch::On { link: at, asks: call.redirection.as_ref().is_some_and(|to| to.asks) };
            // EXEC runs on one link, and cannot check the keys that are watched on another, so a second link aborts it.
            state.watch =
                if [Watch::None, watch].contains(&state.watch) { watch } else { Watch::Lost };
            link.is_watching = true;
        }
        // One position covers all of a client's consecutive writes on the link. The client waits for it like for a
        // reply, so that a later WAIT has the offset.
        if call.route.writes && link.writers.last().is_none_or(|last| last.serial != ticket.serial)
        {
            if link.position_query().is_some() {
                link.writers.push(ticket);
                state.window.in_flight += 1;
            } else {
                client.session.info.write_marks.record(call.slot(), None, || None);
            }
        }
        state.window.exempt(node, frame.len());
        match Reply::of_script(frame) {
            Some(error) => state.window.complete(ticket.call, CallState::Done, &error.0),
            None => state.window.complete(ticket.call, CallState::Done, frame),
        }
    }

    /// Handles an error of a call. Returns false if it is simply the call's reply.
    #[cold]
    fn handle_error(
        &self,
        node: &Node,
        client: &mut Client<'_>,
        link: &mut Link,
        index: usize,
        error: &str,
        is_preparation: bool,
    ) -> bool {
        let window = &mut client.state.window;
        let route = &window.calls[index].route;
        let is_transaction = matches!(route.shape, Shape::Transaction { .. });
        // On a node that has not accepted CLIENT FORWARDER, such as Redis, a rejected EXEC may leave the transaction
        // open.
        link.is_retired |= is_transaction && !link.is_forwarder();
        let redirection = match route.destination {
            Destination::Slot(slot) => redirection::parse(error, slot)
                // Only a Redoubt node marks the errors that a script returns. From other nodes, a redirection for
                // another slot may be such an error, so it is passed to the client.
                .filter(|(named, _)| *named == slot || link.is_forwarder()),
            _ => None,
        };
        let is_denied = error.starts_with("NOPERM ") || error.starts_with("NOAUTH ");
        if let Some((slot, Redirection { address, asks })) = redirection {
            if matches!(route.shape, Shape::Transaction { is_watched: true, .. }) {
                window.complete(index, CallState::Failed, &aborted(client.session.protocol));
                return true;
            }
            if link.kind == LinkKind::Private && self.now.since(link.active_at) > BLOCKED_MIN {
                window.failing_since = None;
            }
            let is_moved = error.starts_with("MOVED ") || error.starts_with("ASK ");
            let last = Reply::error(if is_moved {
                "TRYAGAIN Cannot find the node that serves the slot"
            } else {
                error
            });
            // A script can return any error text. Its address must not receive this node's credentials.
            let address =
                address.and_then(|at| node.services().cluster()?.server_announced_as(&at));
            // The placement rules may have changed, or a script without declared keys has found its slot.
            window.calls[index].route.destination = Destination::Slot(slot);
            window.refuse(
                index,
                Redirection { address, asks },
                &last,
                self.now,
                node.retry_timeout(&client.session.info),
            );
        } else if is_denied
            && route.needs.client_login
            && link.access().is_some_and(|access| !access.is_client_login)
        {
            // This node's login has no permission, but the client will have it once it connects to the new primary.
            window.fail(index, CallState::Failed, &Reply::unsupported());
        } else if is_preparation {
            // The client has already received QUEUED for that command.
            let prefix =
                if is_transaction { "EXECABORT Transaction discarded because of: " } else { "" };
            window.complete(index, CallState::Failed, &Reply::error(&format!("{prefix}{error}")).0);
        } else {
            return false;
        }
        true
    }

    /// Records the position of the link's last write for the clients that have written, or that it is unknown.
    fn handle_position(
        &mut self,
        node: &Node,
        connections: &mut Connections,
        link: &mut Link,
        frame: Option<&[u8]>,
    ) {
        let (offset, position) = frame.map_or((None, None), parse_position);
        link.hides_position |= offset.is_none() && !link.is_forwarder();
        for ticket in link.writers.drain(..) {
            let Some(client) = client_of(connections, ticket) else { continue };
            let window = &mut client.state.window;
            client.session.info.write_marks.record(
                window.calls[ticket.call].slot(),
                position,
                || Some(link.address.clone()),
            );
            if link.profile.peer == Peer::Primary {
                node.note_forwarded_write(client.session, offset, position.map(|at| at.history));
                window.note_primary_offset(node, offset.unwrap_or_default(), self.now);
            }
            window.in_flight -= 1;
            self.touch(client.slot, client.state);
        }
    }

    #[cold]
    fn handle_push(
        &mut self,
        node: &Node,
        connections: &mut Connections,
        at: usize,
        link: &Link,
        frame: &[u8],
    ) {
        let Some(client) = link.owner.and_then(|slot| client_at(connections, slot)) else { return };
        let Ok(Some((Value::Push(push), _))) = resp::decode(frame) else { return };
        match (link.kind, &push[..]) {
            (LinkKind::Mirror, _) => mirrors::deliver(node, &client, &push, frame),
            (LinkKind::Poll, [_, Value::Array(keys)]) => {
                client
                    .state
                    .turns
                    .extend(keys.iter().filter_map(Value::as_bytes).map(|key| (at, key.to_vec())));
                self.touch(client.slot, client.state);
            }
            (LinkKind::Poll, _) => {
                client.state.job.iter_mut().for_each(|job| job.attempts.has_gap = true);
                self.touch(client.slot, client.state);
            }
            (_, [name, keys]) if name.as_bytes() == Some(b"invalidate") => {
                let keys: Option<Vec<&[u8]>> =
                    keys.as_array().map(|keys| keys.iter().filter_map(Value::as_bytes).collect());
                invalidate(node, &client, keys.as_deref());
            }
            _ => {}
        }
    }

    /// Closes a link, and fails or repeats its calls.
    #[cold]
    fn fail_at(
        &mut self,
        node: &Node,
        connections: &mut Connections,
        at: usize,
        failure: &Failure,
    ) {
        let Some(mut link) = self.links[at].take() else { return };
        self.discard(at, &link);
        self.handle_position(node, connections, &mut link, None);
        // A node that rejects a connection sends the reason before closing it.
        let reason = if let Stage::Handshake(_, errors) = &link.stage {
            errors.first().cloned().flatten()
        } else {
            None
        };
        let (cause, is_final) = match failure {
            Failure::Lost(cause) => (reason.as_ref().unwrap_or(cause), false),
            Failure::Rejected(cause) => (cause, true),
        };
        let sent = link.expected.iter().filter_map(|expected| match expected {
            Expected::Result(ticket) => Some((*ticket, true)),
            Expected::Multi(ticket) => Some((*ticket, false)),
            _ => None,
        });
        for (ticket, is_sent) in sent.chain(link.waiting.iter().map(|ticket| (*ticket, false))) {
            let Some(mut client) = client_of(connections, ticket) else { continue };
            let call = &mut client.state.window.calls[ticket.call];
            let may_have_run = is_sent && call.route.writes;
            let error = Reply::link_failure(&link.address, cause, may_have_run);
            call.losses += u8::from(is_sent);
            // A write that was sent is never repeated, because it could be applied twice. Reads and unsent calls can
            // be. `Done` means that the call may have run, so outside a job, `fail` disconnects the client instead of
            // replying with the error.
            if may_have_run {
                client.state.window.fail(ticket.call, CallState::Done, &error);
            } else if is_final || call.losses > LOSSES_MAX {
                client.state.window.fail(ticket.call, CallState::Failed, &error);
            } else {
                self.fail_unsent(node, &mut client, ticket.call, &error);
            }
            self.touch(client.slot, client.state);
            if self.now >= self.next_log {
                self.next_log = self.now + LOG_INTERVAL;
                tracing::warn!("Failed to forward the command to {}: {cause}", link.address);
            }
        }
        if let Some(mut client) = link.owner.and_then(|slot| client_at(connections, slot)) {
            if link.kind == LinkKind::Mirror && link.access().is_some() {
                client.state.lost_mirror = Some((link.address.clone(), self.now));
            }
            forget_link(node, &mut client, at, &link);
            self.touch(client.slot, client.state);
        }
    }
}

/// Parses the reply to CLIENT WRITEPOSITION, CLIENT WRITEOFFSET or ROLE. Only the first one has a history.
fn parse_position(frame: &[u8]) -> (Option<Offset>, Option<WritePosition>) {
    if let Some(text) = frame.strip_prefix(b"+").map(<[u8]>::trim_ascii_end)
        && let Some(space) = text.iter().position(|byte| *byte == b' ')
    {
        let history = RunId::parse(&text[..space]);
        let offset = resp::number::parse_u64(&text[space + 1..]).map(Offset);
        return (
            offset,
            history.zip(offset).map(|(history, offset)| WritePosition { history, offset }),
        );
    }
    let Ok(Some((value, _))) = resp::decode(frame) else { return (None, None) };
    // ROLE returns the offset as its second element.
    let offset = value.as_integer().or_else(|| value.as_array()?.get(1)?.as_integer());
    (offset.and_then(|offset| u64::try_from(offset).ok()).map(Offset), None)
}
