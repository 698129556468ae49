//! Runs a fan-out command ([`crate::connections::fan_out`]), on the client's node and on each shard.

use super::forward::block;
use crate::args::Request;
use crate::budget::Budget;
use crate::connections::client::ClientFlag;
use crate::connections::fan_out::{self, Coverage, FanOut, Merger, SingleRound};
use crate::connections::forward::{Destination, Fallback, Forward, Join, Part};
use crate::context::{Context, Outcome};
use crate::error::{CommandError, CommandResult};
use crate::node::Node;
use cluster::{Owner, Routes, SlotSet};
use resp::Value;
use resp::reply::Writer;
use std::sync::Arc;

/// The error of Redis for a fan-out command that cannot block.
const CANNOT_BLOCK: &str = "ERR Can not run multi sharded command inside a multi exec, lua, or when blocking is not allowed";

/// The error if a shard cannot enforce the user's rules.
const UNRESTRICTED: &str = "ERR Cannot query all shards: a node rejected the user's ACL rules";

impl Context<'_> {
    /// Runs a read-only command without keys on the whole cluster. `query` writes one reply for the keys that its
    /// [`Coverage`] contains, and `merge` combines the partial replies. With a single shard, only `query` runs.
    /// A query that replies later calls [`Node::check_coverage`] when it has read its keys.
    ///
    /// # Errors
    /// Returns the error of `query`, or an error if not all slots can be covered.
    pub fn fan_out(
        &mut self,
        request: Request<'_>,
        merge: impl Fn(Vec<Value>, Request<'_>, &Budget<'_>, &mut Writer<'_>) -> CommandResult
        + Send
        + Sync
        + 'static,
        query: impl FnOnce(&mut Context<'_>, &Coverage) -> CommandResult,
    ) -> CommandResult {
        self.fan_out_with(request, Arc::new(SingleRound(merge)), query)
    }

    /// Like [`Context::fan_out`], with a `merger` that can change the request and query the shards several times.
    /// If this node covers all slots, `query` answers the client's own request, and `merger` merges nothing.
    ///
    /// # Errors
    /// Returns the error of `query`, or an error if not all slots can be covered.
    pub fn fan_out_with(
        &mut self,
        request: Request<'_>,
        merger: Arc<dyn Merger>,
        query: impl FnOnce(&mut Context<'_>, &Coverage) -> CommandResult,
    ) -> CommandResult {
        let node = self.node;
        let slots = node.data().slots();
        let reads_replicas = self.session.info.has(ClientFlag::ReadsReplicas);
        let whole =
            Coverage { slots: None, reads_replicas: reads_replicas && !merger.needs_primaries() };
        let coverage = self.session.fan_out.take().filter(|_| self.may_block()).unwrap_or(whole);
        if !slots.is_on() {
            return query(self, &coverage);
        }
        let routes = slots.routes();
        fan_out::check_state(&routes, node.settings().cluster_allow_reads_when_down.get())?;
        if coverage.is_partial() {
            node.check_coverage(&coverage)?;
            query(self, &coverage)?;
            if matches!(self.outcome, Outcome::Parked) {
                // The request runs again, for the same slots.
                self.session.fan_out = Some(coverage);
                return Ok(());
            }
            return self.check_coverage_if_done(&coverage);
        }
        if node.check_coverage(&coverage).is_ok() {
            query(self, &coverage)?;
            return self.check_coverage_if_done(&coverage);
        }
        if !self.may_block() {
            return Err(CommandError::text(CANNOT_BLOCK));
        }
        // A restricted connection is that of another node's forwarder, so sending the request on could form a cycle.
        if self.session.info.login.is_restricted() {
            return Err(CommandError::text(UNRESTRICTED));
        }
        self.session.fan_outs += 1;
        let turn = self.session.info.id.wrapping_add(self.session.fan_outs);
        let (waiting, session) = block(self.session, self.command, request);
        *self.outcome = Outcome::Blocked;
        let state = FanOut::new(merger, reads_replicas.then_some(turn));
        let parts = (parts(&routes, request, &state), Join::Merge(state));
        node.forward(waiting, session, parts, Fallback::Redirect(UNRESTRICTED.to_owned()));
        Ok(())
    }

    fn check_coverage_if_done(&self, coverage: &Coverage) -> CommandResult {
        if matches!(self.outcome, Outcome::Done) {
            self.node.check_coverage(coverage)
        } else {
            Ok(())
        }
    }
}

impl Node {
    /// Checks that this node still has every key of `coverage`.
    ///
    /// # Errors
    /// Returns TRYAGAIN if a slot is migrating or has another owner, or if the dataset of this replica may be incomplete.
    pub fn check_coverage(&self, coverage: &Coverage) -> CommandResult {
        let slots = self.data().slots();
        let includes_primary = coverage.reads_replicas
            && self.role().replication().is_link_up()
            && !self.data().is_loading();
        match &coverage.slots {
            _ if !slots.is_on() => Ok(()),
            Some(own) => fan_out::check_ownership(&slots.routes(), own, includes_primary),
            None => fan_out::check_ownership(&slots.routes(), &SlotSet::all(), includes_primary),
        }
    }

    /// Returns one slot of each node that owns slots, in ascending order, and whether that node is this one.
    pub fn shard_slots(&self) -> Vec<(u16, bool)> {
        let groups = fan_out::slots_by_owner(&self.data().slots().routes()).into_iter();
        let owned = groups.filter(|(owner, _)| *owner != Owner::Unassigned);
        owned
            .filter_map(|(owner, slots)| Some((slots.iter().next()?, owner == Owner::Me)))
            .collect()
    }

    /// Divides a fan-out request again, among the current owners of the slots.
    pub fn replan_fan_out(&self, forward: &mut Forward) {
        if let Join::Merge(state) = &forward.join {
            let request = forward.waiting.request.request();
            forward.parts = parts(&self.data().slots().routes(), request, state);
        }
    }
}

/// Returns one part per owner.
fn parts(routes: &Routes, request: Request<'_>, state: &FanOut) -> Vec<Part> {
    let arguments = request.arguments().into_iter().map(<[u8]>::to_vec).collect();
    let arguments = state.merger.arguments(arguments);
    let turn = state.turn.filter(|_| !state.merger.needs_primaries());
    let part = |(_, slots): (Owner, SlotSet)| {
        let mut bytes = Vec::new();
        let mut prefix = vec![&b"CLIENT"[..], b"FANOUT", slots.as_bytes()];
        prefix.extend(turn.map(|_| &b"REPLICA"[..]));
        resp::command_into(&mut bytes, &prefix);
        resp::command_into(&mut bytes, &arguments);
        let slot = slots.iter().next().unwrap_or(0);
        let destination =
            turn.map_or(Destination::Shard(slot), |turn| Destination::ShardReader { slot, turn });
        Part { destination, request: bytes, queued: None }
    };
    fan_out::slots_by_owner(routes).into_iter().map(part).collect()
}
