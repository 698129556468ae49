//! Finds the link for a call, and sends refused calls again.

use super::client::{Client, Watch};
use super::forwarder::Forwarder;
use super::link::{Link, Ticket};
use super::redirection::Redirection;
use super::window::{CallState, Window};
use base::HostPort;
use cluster::{Owner, Redirect};
use engine::args::Request;
use engine::forwarding::{Destination, LinkKind, Part, Pipeline, Pipelining, Reply, Route, Shape};
use engine::{CommandEntry, Node};
use keyspace::Slot;
use resp::reply::{Protocol, Writer};

/// The error for a refused call that a later one of the same client has overtaken.
const OVERTAKEN: &str = "TRYAGAIN The command has not run, because its slot was changing owner. A later command of the \
                         pipeline has run";

/// The reason why a call has no link.
enum NoLink {
    /// The slot is unassigned, or this node has been promoted.
    NoNode,
    Failed(Reply),
    /// The transaction is aborted, because the link that watches its keys is lost.
    WatchLost,
}

/// Returns the reply to an aborted transaction.
pub(super) fn aborted(protocol: Protocol) -> Vec<u8> {
    let mut reply = Vec::new();
    Writer::new(&mut reply, protocol).null_array();
    reply
}

/// Returns the current address of `destination`.
fn resolve(node: &Node, destination: &Destination) -> Option<HostPort> {
    match destination {
        Destination::Primary => node.role().upstream(),
        Destination::Slot(slot) | Destination::Shard(slot) => {
            node.services().cluster()?.server_of(*slot)
        }
        Destination::ShardReader { slot, turn } => {
            node.services().cluster()?.reader_of(*slot, *turn)
        }
        Destination::Node(address) => Some((**address).clone()),
    }
}

impl Forwarder {
    /// Sends a request of `client` now if that is possible. Returns whether it did, or `None` if the request must wait
    /// for the earlier calls. `first` is the slot of its first key.
    ///
    /// A spare thread cannot take over while a connection with calls or links runs a command. So one that `may_be_slow` is sent
    /// on a link even to this node.
    #[inline]
    pub(crate) fn pipeline(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        command: &CommandEntry,
        request: Request<'_>,
        first: Slot,
        may_be_slow: bool,
    ) -> Option<bool> {
        let is_idle = client.state.window.is_idle();
        let state = &*client.state;
        // A request joins the calls in progress only if their links are still the right ones. On a new link, it could
        // overtake them.
        if !(is_idle
            || state.window.has_capacity(self.iteration)
                && state.is_current(client.session, self.epoch))
        {
            return None;
        }
        let avoids_event_loop = state.window.has_own_call || may_be_slow && !state.is_movable();
        let pipeline = Pipeline { written: state.window.written, avoids_event_loop };
        let route = match node.pipelining(
            client.session,
            command,
            request,
            first,
            &self.routes,
            pipeline,
        ) {
            Pipelining::Local => return Some(false),
            Pipelining::Remote(route) => route,
            Pipelining::Later => return is_idle.then_some(false),
        };
        if is_idle {
            client.state.profile(node, client.session, self.epoch);
        }
        if route.needs.restriction && !client.state.has_restriction {
            // Only a job can fall back to another way.
            return is_idle.then_some(false);
        }
        if let Destination::Slot(slot) = route.destination {
            let window = &mut client.state.window;
            window.has_own_call =
                avoids_event_loop && (window.has_own_call || self.routes.owner(slot) == Owner::Me);
            if route.writes {
                window.written = window.written.with(slot);
            }
        }
        let start = client.state.window.requests.len();
        node.encode_pipelined(client.session, command, request, &mut client.state.window.requests);
        self.add_call(node, client, route, start);
        Some(true)
    }

    /// Sends a part. The client's profile must be current.
    pub(super) fn add_part(&mut self, node: &Node, client: &mut Client<'_>, part: Part) {
        let start = client.state.window.requests.len();
        client.state.window.requests.extend_from_slice(&part.request);
        self.add_call(node, client, part.route, start);
    }

    #[inline]
    fn add_call(&mut self, node: &Node, client: &mut Client<'_>, route: Route, start: usize) {
        if client.state.window.is_idle() {
            self.last_serial += 1;
            client.state.window.serial = self.last_serial;
        }
        let index = client.state.window.add(route, start, self.iteration);
        self.send(node, client, index);
    }

    #[inline]
    fn send(&mut self, node: &Node, client: &mut Client<'_>, index: usize) {
        match self.link_for(node, client, index) {
            Ok(at) => {
                let window = &mut client.state.window;
                if let Some(link) = self.links[at].as_deref_mut() {
                    link.write(
                        Ticket { client: client.slot, serial: window.serial, call: index },
                        window,
                        self.now,
                    );
                }
                self.mark_dirty(at);
            }
            Err(cause) => self.handle_missing_link(node, client, index, cause),
        }
        if client.state.window.calls[index].state != CallState::Sent {
            self.touch(client.slot, client.state);
        }
    }

    #[cold]
    fn handle_missing_link(
        &self,
        node: &Node,
        client: &mut Client<'_>,
        index: usize,
        cause: NoLink,
    ) {
        let window = &mut client.state.window;
        let destination = &window.calls[index].route.destination;
        let error = match cause {
            NoLink::WatchLost => {
                return window.complete(
                    index,
                    CallState::Failed,
                    &aborted(client.session.protocol),
                );
            }
            NoLink::NoNode if *destination == Destination::Primary => Reply::unsupported(),
            NoLink::NoNode => Reply::error(&Redirect::NotServed.to_string()),
            NoLink::Failed(error) => error,
        };
        self.fail_unsent(node, client, index, &error);
    }

    /// Handles a call that a link failure has prevented from running, or that may be repeated.
    pub(super) fn fail_unsent(
        &self,
        node: &Node,
        client: &mut Client<'_>,
        index: usize,
        error: &Reply,
    ) {
        let window = &mut client.state.window;
        match window.calls[index].route.destination {
            Destination::Slot(_) => {
                window.refuse(
                    index,
                    Redirection::default(),
                    error,
                    self.now,
                    node.retry_timeout(&client.session.info),
                );
            }
            // The link is opened again periodically, and its node publishes nothing that it could deliver meanwhile.
            Destination::Node(_) if !window.is_for_job => {
                window.complete(index, CallState::Failed, &[]);
            }
            _ => window.fail(index, CallState::Failed, error),
        }
    }

    #[inline]
    fn link_for(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        index: usize,
    ) -> Result<usize, NoLink> {
        let call = &client.state.window.calls[index];
        let is_plain = call.route.link == LinkKind::Shared && call.route.shape == Shape::Command;
        let owner = match call.route.destination {
            _ if !is_plain || call.redirection.is_some() => None,
            Destination::Primary => Some(0),
            Destination::Slot(slot) => match self.routes.owner(slot) {
                Owner::Me => Some(0),
                Owner::Other(node) => Some(usize::from(node) + 1),
                Owner::Unassigned => None,
            },
            _ => None,
        };
        let cached = owner.and_then(|owner| client.state.links_by_owner.get(owner)?.checked_sub(1));
        if let Some(at) = cached {
            return Ok(at as usize);
        }
        let at = self.find_link(node, client, index)?;
        if let Some(owner) = owner {
            let links = &mut client.state.links_by_owner;
            links.resize(links.len().max(owner + 1), 0);
            links[owner] = u32::try_from(at + 1).unwrap_or(0);
        }
        Ok(at)
    }

    #[cold]
    fn find_link(
        &mut self,
        node: &Node,
        client: &mut Client<'_>,
        index: usize,
    ) -> Result<usize, NoLink> {
        let call = &mut client.state.window.calls[index];
        let mut kind = call.route.link;
        let shape = call.route.shape;
        let redirected = call.redirection.as_ref().and_then(|to| to.address.clone());
        let address = redirected.or_else(|| resolve(node, &call.route.destination));
        if let Shape::Transaction { is_watched: true, .. } = shape {
            let Watch::On { link, asks } = client.state.watch else {
                return Err(NoLink::WatchLost);
            };
            call.redirection = Some(Box::new(Redirection { address: None, asks }));
            let profile = client.state.profile(node, client.session, self.epoch);
            // The transaction must run on the link that watches its keys. That is wrong if the client's state has
            // changed, or if the slot now belongs to another node.
            let is_usable = |watching: &Link| {
                watching.profile == *profile
                    && (asks || Some(&watching.address) == address.as_ref())
            };
            return self
                .link(link)
                .filter(|link| is_usable(link))
                .map(|_| link)
                .ok_or(NoLink::WatchLost);
        }
        let address = address.ok_or(NoLink::NoNode)?;
        let tracks = client.state.profile(node, client.session, self.epoch).tracking.is_some();
        // Tracking and SELECT leave state on the link, which must not affect other clients.
        if kind == LinkKind::Shared
            && (tracks || matches!(shape, Shape::Transaction { selects: true, .. }))
        {
            kind = LinkKind::Private;
        }
        let mut acquire = |forwarder: &mut Forwarder, kind| {
            let acquired = forwarder.acquire(node, client, &address, kind);
            acquired.map_err(|error| {
                NoLink::Failed(Reply::link_failure(&address, &error.to_string(), false))
            })
        };
        let at = acquire(self, kind)?;
        // Elsewhere, the commands of a transaction wait for the reply to MULTI.
        let is_exclusive = matches!(shape, Shape::Transaction { .. })
            && !self.link(at).is_some_and(Link::is_forwarder);
        if is_exclusive && kind == LinkKind::Shared {
            acquire(self, LinkKind::Private)
        } else {
            Ok(at)
        }
    }

    /// Sends the refused calls of a client again, once all others have a reply. The pipelined calls for one slot are sent one
    /// at a time, because they could take different paths.
    pub(super) fn retry(&mut self, node: &Node, client: &mut Client<'_>) {
        let window = &client.state.window;
        if window.refused == 0 || window.in_flight > 0 {
            return;
        }
        if self.now < window.retry_at {
            let at = window.retry_at;
            return self.touch_at(client, at);
        }
        client.state.profile(node, client.session, self.epoch);
        let mut slots = ahash::HashSet::default();
        for index in 0..client.state.window.calls.len() {
            let window = &mut client.state.window;
            let call = &window.calls[index];
            if call.state != CallState::Refused || !(window.is_for_job || slots.insert(call.slot()))
            {
                continue;
            }
            window.resume(index);
            if !window.is_for_job && is_overtaken(node, window, index) {
                window.fail(index, CallState::Failed, &Reply::error(OVERTAKEN));
                self.touch(client.slot, client.state);
            } else {
                self.send(node, client, index);
            }
        }
    }
}

/// Returns whether running a refused call now would change the order of two commands with a common key.
fn is_overtaken(node: &Node, window: &Window, index: usize) -> bool {
    let call = &window.calls[index];
    window.calls[index + 1..].iter().any(|later| {
        later.state == CallState::Done
            && later.slot() == call.slot()
            && node.do_requests_conflict(window.request(call), window.request(later))
    })
}
