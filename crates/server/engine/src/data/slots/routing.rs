//! Decides from the slots of a command whether it runs on this node.

use super::Slots;
use super::rules::is_moving;
use crate::args::{OwnedRequest, Request};
use crate::command::CommandEntry;
use crate::connections::client::{ClientFlag, ClientInfo};
use crate::error::CommandError;
use crate::gates::Admission;
use crate::node::Node;
use cluster::{ClientFlags, CommandAccess, Kind, PendingRoute, Redirect, Route};
use keyspace::Slot;
use spec::Flag;
use std::sync::atomic::Ordering;

impl Slots {
    /// Checks whether a command runs on this node, as far as that is known before its keys are locked.
    pub(crate) fn evaluate(case: &Admission<'_>) -> Result<(), CommandError> {
        // Queued commands were checked with EXEC, and scripts run their own check. Imported slots are not owned yet.
        let is_judged = case.session.executing || case.session.imports.is_some();
        // The subscriptions of the endpoint are mirrored on all nodes.
        let is_mirrored = case.command.flags.has(Flag::RepliesByPush)
            && case.session.info.has(ClientFlag::AllShards);
        if is_judged || is_mirrored || case.node.data().slots().is_served_locally(case) {
            return Ok(());
        }
        case.node.data().slots().route(case).map(|_| ())
    }

    /// Routes a command. For `EXEC`, this covers the keys of all queued commands.
    ///
    /// # Errors
    /// Returns the redirection or error for the client if the command cannot run on this node.
    pub(crate) fn route(&self, case: &Admission<'_>) -> Result<Route, CommandError> {
        self.route_as(case, kind_of(case))
    }

    pub(super) fn route_as(&self, case: &Admission<'_>, kind: Kind) -> Result<Route, CommandError> {
        let settings = case.node.settings();
        let runs_when_down = match kind {
            Kind::Channels => settings.cluster_allow_pubsubshard_when_down.get(),
            _ => settings.cluster_allow_reads_when_down.get(),
        };
        let wanted = CommandAccess { kind, runs_when_down };
        let routes = self.routes();
        let keys = || all_named(case).map(|(key, _)| key);
        if routes.previous_rules.is_some() && keys().any(|key| is_moving(&routes, key)) {
            return Err(CommandError::Redirect(Redirect::RulesChanging));
        }
        let explain = |redirect| for_client(redirect, &case.session.info, keys().next());
        match routes.route(slots_of(case), wanted, request_flags(case)) {
            Ok(Route::Depends(PendingRoute::Leaving(ask))) => {
                Ok(Route::Depends(PendingRoute::Leaving(explain(ask))))
            }
            routed => routed.map_err(|redirect| CommandError::Redirect(explain(redirect))),
        }
    }

    /// Like [`Slots::is_served_locally`]. `only` is the single slot of the command's keys, if known; a primary then needs
    /// no other check.
    pub(crate) fn is_plain(&self, case: &Admission<'_>, only: Option<Slot>) -> bool {
        only.is_some_and(|Slot(slot)| self.is_stable(slot))
            && !self.of_primary.load(Ordering::Relaxed)
            && !self.has_previous_rules.load(Ordering::Relaxed)
            || self.is_served_locally(case)
    }

    /// Returns whether all keys of a command are in one stable slot that the client may access on this node, which is
    /// the common case.
    pub(crate) fn is_served_locally(&self, case: &Admission<'_>) -> bool {
        let mut slots = slots_of(case);
        // A command without keys may change any slot.
        let Some(slot) = slots.next() else { return !self.hold_some() };
        let may_have = || {
            let reads_replicas = case.session.info.has(ClientFlag::ReadsReplicas);
            reads_replicas && kind_of(case) == Kind::Read
        };
        // On a replica, the stable slots are those of its primary, and only reads after READONLY may use them.
        self.is_stable(slot)
            && !self.has_previous_rules.load(Ordering::Relaxed)
            && (!self.of_primary.load(Ordering::Relaxed) || may_have())
            && slots.all(|other| other == slot)
    }
}

impl Node {
    /// Enables cluster mode. The node serves no keys until it has a routing table. Must be called before loading data.
    pub fn enter_cluster(&self) {
        self.data().slots().is_on.store(true, Ordering::Relaxed);
        self.data().keyspace().enable_slot_index();
        self.derive_gates();
    }

    /// Enables cluster mode with the routing table of `other`, if that is a cluster node.
    pub(crate) fn enter_cluster_of(&self, other: &Node) {
        if other.data().slots().is_on() {
            self.enter_cluster();
            self.data().slots().set(&other.data().slots().routes());
        }
    }
}

/// Explains a redirection of `key` that `client` could not follow, because it does not apply the placement rules.
pub(super) fn for_client(redirect: Redirect, client: &ClientInfo, key: Option<&[u8]>) -> Redirect {
    let is_placed = matches!(redirect, Redirect::Moved { .. } | Redirect::Ask { .. })
        && !client.has(ClientFlag::Forwarder)
        && !client.has(ClientFlag::AllShards)
        && key.is_some_and(|key| Slot::of(key) != Slot::without_rules(key));
    if is_placed { Redirect::Placed(Box::new(redirect)) } else { redirect }
}

/// Returns the arguments that hash to slots: keys, or shard channels (marked `true`).
pub(crate) fn named<'a>(
    command: &CommandEntry,
    request: Request<'a>,
) -> impl Iterator<Item = (&'a [u8], bool)> + use<'a> {
    let reads = command.flags.has(Flag::ReadOnly);
    command.command.spec.keys.iter().flat_map(move |spec| {
        let found = spec.positions(request.len(), |at| request.argument(at));
        let names =
            found.into_iter().flatten().map(move |at| (request.argument(at), spec.is_no_key()));
        // Every node accepts the cursor that starts a CLUSTERSCAN.
        names.filter(move |&(name, is_no_key)| !(is_no_key && reads && name == b"0"))
    })
}

/// Like [`named`], including the queued commands if the command is `EXEC`.
pub(crate) fn all_named<'a>(
    case: &Admission<'a>,
) -> impl Iterator<Item = (&'a [u8], bool)> + use<'a> {
    let Admission { node, session, command, request } = *case;
    let runs_queued = command.flags.has(Flag::RunsQueued);
    let queue = session.queue.as_ref().filter(|_| runs_queued);
    let queued = queue.into_iter().flat_map(move |queue| named_in(node, &queue.requests));
    named(command, request).chain(queued)
}

/// Like [`named`], for all requests of a transaction.
pub(crate) fn named_in<'a>(
    node: &'a Node,
    queue: &'a [OwnedRequest],
) -> impl Iterator<Item = (&'a [u8], bool)> + use<'a> {
    queue.iter().map(OwnedRequest::request).flat_map(move |request| {
        let command = node.table().resolve(request);
        command.into_iter().flat_map(move |command| named(command, request))
    })
}

/// Returns whether a command, or a queued command that it runs, may access a database other than the selected one.
pub(crate) fn crosses_databases(case: &Admission<'_>) -> bool {
    let Admission { node, session, command, .. } = *case;
    let queue = session.queue.iter().filter(|_| command.flags.has(Flag::RunsQueued));
    let queued = queue.flat_map(|queue| &queue.requests);
    let mut queued = queued.filter_map(|owned| node.table().resolve(owned.request()));
    node.has_cluster_databases()
        && (command.names_database() || queued.any(CommandEntry::names_database))
}

fn slots_of<'a>(case: &Admission<'a>) -> impl Iterator<Item = u16> + use<'a> {
    all_named(case).map(|(word, _)| Slot::of(word).0)
}

fn kind_of(case: &Admission<'_>) -> Kind {
    let Admission { node, session, command, .. } = *case;
    let queued = || session.queue.iter().flat_map(|queue| &queue.requests);
    let is_write = |request| {
        node.table().resolve(request).is_some_and(|command| command.flags.has(Flag::Write))
    };
    let writes = || queued().any(|owned| is_write(owned.request()));
    let names_channels =
        |command: &CommandEntry| command.command.spec.keys.iter().any(spec::KeySpec::is_no_key);
    let publishes = || {
        let mut queued = queued().filter_map(|owned| node.table().resolve(owned.request()));
        queued.any(names_channels)
    };
    if command.flags.has(Flag::SendsKeys) {
        Kind::Migrate
    } else if names_channels(command) {
        Kind::Channels
    } else if command.flags.has(Flag::Write) || command.flags.has(Flag::RunsQueued) && writes() {
        Kind::Write
    } else if command.flags.has(Flag::RunsQueued) && publishes() {
        Kind::Channels
    } else {
        Kind::Read
    }
}

fn request_flags(case: &Admission<'_>) -> ClientFlags {
    let is_asking = case.session.is_asking() || case.command.flags.has(Flag::Asking);
    ClientFlags { is_asking, ..connection_flags(&case.session.info) }
}

pub(super) fn connection_flags(client: &ClientInfo) -> ClientFlags {
    ClientFlags {
        is_asking: false,
        reads_replicas: client.has(ClientFlag::ReadsReplicas),
        is_encrypted: client.is_encrypted,
        comes_by_ipv6: client.local_address.starts_with('['),
    }
}
