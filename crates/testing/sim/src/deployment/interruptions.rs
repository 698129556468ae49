//! Rounds with a single event that a lossless shard must pass without an error, a full sync or a recovery.

use super::connection::field;
use super::faults::Fault;
use super::setup::{PORT, endpoint};
use super::workload::COLLECTIONS;
use super::world::{Checked, Violation, World};
use crate::kernel::HostId;
use crate::kernel::disk::Defect;
use futures_util::future::{join, join_all};
use std::path::Path;
use std::time::Duration;

/// The duration of a short stall.
const STALL_MS: u64 = 5_000;
/// The time for which the clients write before the event.
const LOAD_MS: u64 = 1_000;

impl World<'_> {
    /// Stalls the disks of the other voters. A write that arrives meanwhile must be acknowledged.
    pub(super) async fn stall_replicas(&self, primary: HostId) -> Checked {
        self.round.borrow_mut().push(format!("{:?} around {primary}", Fault::ShortStall));
        let others = self.setup.shard_of(primary).members.iter().filter(|&&node| node != primary);
        let stalls =
            join_all(others.map(|&node| self.impair(node, Defect::Stalled, self.sleep(STALL_MS))));
        let writes = join_all(self.setup.tags().iter().map(async |&tag| {
            let node = self.discover(self.setup.admin(), primary, tag).await.unwrap_or(primary);
            self.sleep(self.between(1, STALL_MS / 2)).await;
            let mut connection = self.connect(self.setup.admin(), node, PORT);
            connection.timeout = Duration::from_millis(2 * STALL_MS);
            let written = self.write(&mut connection, (tag, COLLECTIONS[0])).await;
            written.map(drop).map_err(|reply| {
                Violation::Liveness(format!("a write fails in a short stall: {reply}"))
            })
        }));
        join(stalls, writes).await.1.into_iter().collect()
    }

    /// Kills all voters while their logs differ. The primary may return last, with writes that no other voter has.
    pub(super) async fn restart_voters(&self, primary: HostId) -> Checked {
        self.round.borrow_mut().push(format!("{:?} around {primary}", Fault::Restart));
        let members = &self.setup.shard_of(primary).members;
        let full_syncs =
            || members.iter().map(|&node| self.nodes[node].full_syncs.get()).sum::<u64>();
        // A rewrite removes the part of the log that a voter may need.
        self.configure(members, "auto-aof-rewrite-percentage 0").await?;
        self.sleep(LOAD_MS).await;
        let before = full_syncs();
        let lagging = self.pick(members);
        self.isolate(lagging, self.sleep(self.between(0, 500))).await;
        let kills = members.iter().map(|&node| self.stop(node, self.sleep(self.pick(&[0, 3_000]))));
        join_all(kills).await;
        self.sleep(LOAD_MS).await;
        self.converge().await?;
        if full_syncs() > before {
            return Err(Violation::Liveness(
                "a voter has needed a full sync after a restart".to_owned(),
            ));
        }
        self.configure(members, "auto-aof-rewrite-percentage 100").await
    }

    /// Moves the files of each voter to the host of the next one, and sends the voters their new addresses.
    pub(super) async fn relocate(&self, primary: HostId) -> Checked {
        self.round.borrow_mut().push(format!("{:?}", Fault::Relocation));
        let members = &self.setup.shard_of(primary).members;
        let mut voters = Vec::new();
        let moves = || members.iter().copied().zip(members.iter().copied().cycle().skip(1));
        for (from, to) in moves() {
            let status = self.query(from, "INFO lossless").await;
            voters.push(format!("{} {}", field(&status, "lossless_id"), endpoint(to)));
        }
        self.sleep(LOAD_MS).await;
        for &node in members {
            self.kernel().kill(node);
        }
        let disks: Vec<_> =
            members.iter().map(|&node| self.kernel().hosts[node].disk.clone()).collect();
        for ((from, to), disk) in moves().zip(&disks) {
            self.kernel().hosts[to]
                .disk
                .restore(disk, |path: &Path| !path.ends_with("redoubt.conf"));
            self.nodes[to].is_damaged.update(|was| was || self.nodes[from].is_damaged.get());
        }
        for &node in members {
            self.insist(node, &format!("LOSSLESS RELOCATE {}", voters.join(" "))).await?;
        }
        Ok(())
    }
}
