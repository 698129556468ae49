//! Runs a fan-out command ([`crate::connections::fan_out`]), on the client's node and on each shard.

use crate::args::Request;
use crate::budget::Budget;
use crate::connections::client::ClientFlag;
use crate::connections::fan_out::{self, Coverage, Merger, SingleRound};
use crate::context::{Context, Outcome};
use crate::error::{CommandError, CommandResult};
use crate::forwarding::Fallback;
use crate::forwarding::fan_out::FanOut;
use crate::node::Node;
use cluster::{Owner, SlotSet};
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
        if coverage.is_partial() {
            return self.query_part(coverage, query);
        }
        fan_out::check_state(&slots.routes(), node.settings().cluster_allow_reads_when_down.get())?;
        if node.check_coverage(&coverage).is_ok() {
            // This node has all slots. The check is repeated afterwards, because a slot can leave while the query reads
            // it.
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
        let state = Box::new(FanOut::new(merger, reads_replicas.then_some(turn)));
        self.forward(request, state, Fallback::Error(UNRESTRICTED.to_owned()));
        Ok(())
    }

    /// Runs a command that applies to this node's keys. For a client of the endpoint, it is one part of a request, and must
    /// cover the slots that CLIENT FANOUT has named.
    ///
    /// # Errors
    /// Returns the error of `query`, or an error if this node does not have all of those slots.
    pub fn covering(
        &mut self,
        query: impl FnOnce(&mut Context<'_>, &Coverage) -> CommandResult,
    ) -> CommandResult {
        match self.session.fan_out.take().filter(|_| self.is_endpoint_part()) {
            Some(coverage) => self.query_part(coverage, query),
            None => query(self, &Coverage::default()),
        }
    }

    fn query_part(
        &mut self,
        coverage: Coverage,
        query: impl FnOnce(&mut Context<'_>, &Coverage) -> CommandResult,
    ) -> CommandResult {
        let reads_when_down = self.node.settings().cluster_allow_reads_when_down.get();
        fan_out::check_state(&self.node.data().slots().routes(), reads_when_down)?;
        self.node.check_coverage(&coverage)?;
        query(self, &coverage)?;
        if matches!(self.outcome, Outcome::Parked) {
            // The request runs again, for the same slots.
            self.session.fan_out = Some(coverage);
            return Ok(());
        }
        self.check_coverage_if_done(&coverage)
    }

    fn check_coverage_if_done(&self, coverage: &Coverage) -> CommandResult {
        // A query that replies later has not read its keys yet, and makes this check itself.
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
}
