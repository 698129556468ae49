//! Publishes the replicas' status to the node, for INFO, WAIT and `min-replicas-to-write`.

use super::{Outbound, SLEEP_MAX};
use crate::{settings, status};
use base::{Millis, Offset};

/// The precision of `min-replicas-max-lag`. It is also added to that limit, because a replica that acknowledges every
/// second is slightly late each time.
const LAG_STEP: Millis = Millis(100);

impl Outbound<'_> {
    /// Returns the interval at which an unchanged status is published again.
    pub(super) fn publish_period(&self) -> Millis {
        let writes_depend = self.node.role().replication().good_replicas() > 0
            && self.node.settings().min_replicas_to_write.get() > 0;
        if writes_depend { LAG_STEP } else { SLEEP_MAX }
    }

    /// Publishes the replicas' status to the node.
    pub(super) fn publish(&mut self, now: Millis) {
        if !self.changed && now.since(self.published) < self.publish_period() {
            return;
        }
        (self.changed, self.published) = (false, now);
        let end = self.node.role().log().end();
        let (standbys, rows): (Vec<_>, Vec<_>) =
            self.machine.rows(now).into_iter().partition(|row| row.is_standby);
        self.node.report_acks(self.machine.history().replid, &rows);
        let rows = rows.into_iter().map(|row| {
            let client = self.node.connections().clients().get(row.id.0);
            let accounts = self.node.connections().accounts();
            let is_trusted = client.is_some_and(|client| accounts.is_node_login(&client));
            status::replica(row, now, end, is_trusted)
        });
        let rows: Vec<_> = rows.collect();
        let max_lag = self.node.settings().min_replicas_max_lag.get().unsigned_abs() * 1000;
        // Redis would have disconnected a replica with more lag, and users of the replica count rely on that.
        let least = Offset(end.0.saturating_sub(settings::limits(self.node).0));
        let good = self.machine.good_replicas(now, Millis(max_lag) + LAG_STEP, least);
        self.node.publish_replicas(rows, good);
        {
            let mut state = self.node.role().replication().state();
            (state.snapshots, state.awaited_replicas) =
                (self.full_syncs.len(), self.machine.awaited_count());
            state.standbys =
                standbys.into_iter().map(|row| status::replica(row, now, end, false)).collect();
        }
        self.count();
        // A WAIT also completes when the only replica that lags has disconnected.
        if self.node.role().replication().anyone_waits() {
            self.node.connections().loops().wake();
        }
    }

    fn count(&mut self) {
        let now = self.machine.counts();
        let before = self.counted;
        let stats = self.node.telemetry().stats();
        stats.sync_full.add(now.full - before.full);
        stats.sync_partial_ok.add(now.partial_ok - before.partial_ok);
        stats.sync_partial_err.add(now.partial_err - before.partial_err);
        stats.sync_diverged.add(now.diverged - before.diverged);
        self.counted = now;
    }
}
