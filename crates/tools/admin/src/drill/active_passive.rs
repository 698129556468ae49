//! The region fault: a switchover to the passive region, measured by a writer that follows it.

use super::options::{Fault, Options};
use super::report::Round;
use super::target::Target;
use super::writes::Writer;
use super::{SETTLE_TIME, group};
use crate::active_passive::{ActivePassiveRegion, Endpoint, switch_over};
use base::{Millis, clock};
use client::{ConnectionConfig, Group};
use std::thread;

/// How long the passive region may take to catch up.
const CATCH_UP_MAX: Millis = Millis(30_000);

/// The two regions, and the roles that they have before the next round.
pub(super) struct ActivePassivePair {
    passive: Endpoint,
    active: Endpoint,
}

impl ActivePassivePair {
    /// Finds the source of the passive region at `options.address`.
    pub(super) fn discover(
        config: &ConnectionConfig,
        options: &Options,
    ) -> Result<ActivePassivePair, String> {
        let passive = Endpoint { addresses: vec![options.address.clone()], config: config.clone() };
        let region = ActivePassiveRegion::survey(&passive)?;
        let state = region.primaries().first().map(|server| &server.report.state);
        let state = state.filter(|state| state.is_passive && !state.is_fenced());
        let state = state.ok_or_else(|| {
            format!("{} is not in a passive region, which --fault region requires", options.address)
        })?;
        let active = Endpoint { addresses: state.peers.clone(), config: config.clone() };
        Ok(ActivePassivePair { passive, active })
    }

    /// Switches over while a writer uses the shard with the index `number`, modulo the number of shards.
    pub(super) fn round(&mut self, number: usize) -> Result<Round, String> {
        let new = ActivePassiveRegion::survey(&self.passive)?;
        let old = ActivePassiveRegion::survey(&self.active)?;
        let mut sources = old.primaries();
        sources.retain(|server| server.report.shards.is_empty() || !server.report.slots.is_empty());
        let from = number.checked_rem(sources.len()).map(|index| sources[index]);
        let from = from.ok_or_else(|| format!("the region of {} has no primary", old.name))?;
        let to = new.counterpart(&from.report);
        let to = to.ok_or_else(|| format!("no shard has synced with {}", from.address))?;
        let slots = (!from.report.shards.is_empty()).then(|| from.report.slots.iter().collect());
        let group = Group { primary: to.address.clone(), replicas: vec![from.address.clone()] };
        let config = self.passive.config.clone();
        let target = Target { group, slots };
        let writer = Writer::start(&config, &target);
        let round = self.measure(&config, &target.group, &writer);
        writer.finish(&config, &target.group);
        round
    }

    fn measure(
        &mut self,
        config: &ConnectionConfig,
        pair: &Group,
        writer: &Writer,
    ) -> Result<Round, String> {
        writer.wait_for_more()?;
        thread::sleep(SETTLE_TIME);
        let syncs = group::full_syncs(pair, config);
        let began = clock::monotonic();
        let began_unix = clock::unix();
        writer.mark();
        switch_over(&self.passive, Some(&self.active), CATCH_UP_MAX, &mut drop)?;
        std::mem::swap(&mut self.passive, &mut self.active);
        writer.wait_for_more()?;
        let recovery_ms = clock::monotonic().since(began).0;
        let since = writer.since_mark();
        Ok(Round {
            fault: Fault::Region,
            began: began_unix,
            from: pair.replicas.first().unwrap_or(&pair.primary).clone(),
            to: pair.primary.clone(),
            gap_ms: since.gap_ms,
            recovery_ms,
            acknowledged: since.acknowledged,
            lost: since.lost,
            stale: 0,
            full_syncs: group::full_syncs_since(pair, config, &syncs),
        })
    }
}
