//! The faults. Each strikes one node, lasts until a given future completes, and then undoes what can be undone.

use super::mutation::Mutation;
use super::setup::Topology;
use super::supervisor::Retention;
use super::world::{Checked, World};
use crate::draw::index;
use crate::kernel::disk::Defect;
use crate::kernel::{HostId, Kernel};
use futures_util::future::{join_all, select};
use std::pin::pin;
use std::time::Duration;

/// The longest time for which [`Fault::CrashAfterSave`] waits for a save.
const SAVE_WAIT_MS: u64 = 3_000;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Fault {
    /// `kill -9`
    Kill,
    /// The host loses power
    PowerCut,
    /// The host loses power just after it has saved a file, such as a vote
    CrashAfterSave,
    /// All hosts of the shard lose power at once
    Blackout,
    /// All threads stop
    Pause,
    /// The event loops stop
    HungLoops,
    /// One of the other threads stops
    HungThread,
    /// The monotonic clock jumps forward
    ClockJump,
    /// The node reaches no other node, but clients reach it
    Isolation,
    /// Some paths to and from the node are blocked
    Partition,
    /// Packets take up to 300 ms
    SlowNetwork,
    /// All connections of the node are reset
    Reset,
    /// An fsync takes 250 ms
    SlowDisk,
    /// The same on all hosts of the shard
    SlowDisks,
    /// Writes and fsyncs hang
    StalledDisk,
    /// No file can grow
    FullDisk,
    /// No file can be created
    NoInodes,
    /// An fsync returns an error
    FailingSync,
    /// A write reports that earlier ones are lost, as on a full NFS volume
    LostWrites,
    /// A restart with a data file that is truncated, partly zeroed, or has a flipped bit
    DamagedFile,
    /// A restart with an older copy of the data files
    OldData,
    /// A restart with an older copy of the entire disk
    OldDisk,
    /// A restart with an empty disk
    LostDisk,
    /// An administrative command, whether or not it suits the node
    Command,
    /// Slot migrations, a switchover of regions, or the removal of a voter
    Reconfiguration,
    /// Replicas lag or are off, then their primary and other nodes stop, and all start in any order
    Outage,
    /// A planned switchover, which may lose no write and no Pub/Sub message
    Switchover,
    /// A shard repeatedly exceeds `maxmemory` during other faults
    Eviction,
    /// A lossless group is converted back and forth, or recovered from the loss of a majority
    Conversion,
    /// Only the disks of the other voters hang, for 5 s, which no client may notice as an error
    ShortStall,
    /// Only the voters of a shard are killed, all at once, and none may need a full sync
    Restart,
    /// A lossless shard is recovered from one voter, and the others then return
    FalseRecovery,
    /// The slots of a lossless shard are assigned to another, and it then returns
    LostShard,
    /// The same with an asynchronous new owner, which is down while the returned shard restarts
    ContestedSlots,
    /// A primary cannot reach its voters, and nothing outside the group may observe its writes
    UncommittedWrite,
    /// The voters have small volumes, restart in turn, and then receive more data than fits
    SmallVolumes,
    /// The AOF of every running voter is deleted, and they restart later
    DeletedLog,
    /// A voter loses its data, and returns with settings that cannot apply the log
    OtherSettings,
    /// All voters restart at other addresses
    Relocation,
    /// An active-active region is cut off from one or all others, in one or both directions
    RegionPartition,
    /// A manual or forced failover in an active-active region
    Failover,
    /// A node of an active-active region reaches the other regions, but not the rest of its own
    FormerPrimary,
    /// All nodes of an active-active region shut down and restart during a partition
    GracefulRestart,
    /// All nodes of an active-active region restart with an older copy of their data files
    OldRegion,
    /// All nodes of an active-active region restart with empty disks
    LostRegion,
}

impl Fault {
    /// The faults that an active-active deployment draws from.
    pub(super) const IN_ACTIVE_REGIONS: [Fault; 15] = [
        Fault::RegionPartition,
        Fault::FormerPrimary,
        Fault::GracefulRestart,
        Fault::Failover,
        Fault::OldRegion,
        Fault::LostRegion,
        Fault::Reconfiguration,
        Fault::Kill,
        Fault::PowerCut,
        Fault::Pause,
        Fault::Isolation,
        Fault::SlowNetwork,
        Fault::Reset,
        Fault::OldData,
        Fault::LostDisk,
    ];

    pub(super) fn needs_active_regions(self) -> bool {
        use Fault::{Failover, LostRegion, OldRegion, RegionPartition};
        matches!(self, RegionPartition | Failover | OldRegion | LostRegion)
            || matches!(self, Fault::FormerPrimary | Fault::GracefulRestart)
    }

    pub(super) fn applies_to(self, topology: Topology) -> bool {
        match self {
            Fault::Conversion | Fault::Relocation => topology == Topology::LosslessGroup,
            Fault::LostShard | Fault::ContestedSlots => topology == Topology::LosslessCluster,
            Fault::UncommittedWrite
            | Fault::ShortStall
            | Fault::Restart
            | Fault::FalseRecovery
            | Fault::SmallVolumes
            | Fault::DeletedLog
            | Fault::OtherSettings => topology.is_all_lossless(),
            Fault::Outage | Fault::Switchover => topology.is_plain(),
            Fault::Reconfiguration => {
                !matches!(topology, Topology::Group | Topology::LosslessSource)
            }
            _ => !self.needs_active_regions(),
        }
    }

    /// Returns whether the fault is a round of its own, which other faults cannot draw.
    pub(super) fn is_round(self) -> bool {
        use Fault::{Conversion, FalseRecovery, LostShard, Relocation, Restart, ShortStall};
        matches!(self, Conversion | ShortStall | Restart | FalseRecovery | LostShard | Relocation)
            || matches!(self, Fault::ContestedSlots | Fault::UncommittedWrite)
            || matches!(self, Fault::SmallVolumes | Fault::DeletedLog | Fault::OtherSettings)
            || matches!(self, Fault::Outage | Fault::Switchover | Fault::Eviction)
    }

    /// Returns whether the node loses data that it had synced.
    pub(super) fn damages(self) -> bool {
        use Fault::{DamagedFile, LostDisk, LostRegion, OldData, OldDisk, OldRegion};
        matches!(self, DamagedFile | OldData | OldDisk | LostDisk | OldRegion | LostRegion)
    }

    /// Returns whether the node can lose its memory. A server with `appendfsync always` exits on a disk error.
    pub(super) fn restarts(self) -> bool {
        use Fault::{
            Blackout, Command, CrashAfterSave, FailingSync, FullDisk, Kill, LostWrites, NoInodes,
            PowerCut,
        };
        self.damages()
            || matches!(
                self,
                Kill | PowerCut
                    | CrashAfterSave
                    | Blackout
                    | FullDisk
                    | NoInodes
                    | FailingSync
                    | LostWrites
                    | Command
            )
    }

    /// Returns whether the deployment must serve while this fault persists on a minority.
    pub(super) fn is_tolerated_by(self, topology: Topology) -> bool {
        match self {
            Fault::Kill | Fault::PowerCut | Fault::Pause | Fault::Isolation | Fault::SlowDisk => {
                true
            }
            // If it separates the two primaries of a cluster, neither reaches a majority of the primaries.
            Fault::Partition => topology == Topology::LosslessGroup,
            Fault::StalledDisk => topology.is_lossless() || topology.is_plain(),
            Fault::HungLoops
            | Fault::SlowDisks
            | Fault::FullDisk
            | Fault::NoInodes
            | Fault::LostWrites
            | Fault::FailingSync => topology.is_lossless(),
            _ => false,
        }
    }
}

/// Removes one occurrence of an item, so that faults can overlap.
fn remove_one<T: PartialEq>(items: &mut Vec<T>, item: &T) {
    if let Some(position) = items.iter().position(|one| one == item) {
        items.remove(position);
    }
}

impl World<'_> {
    /// Applies a fault to a node until `end` completes.
    pub(super) async fn inject(
        &self,
        fault: Fault,
        node: HostId,
        end: impl Future<Output = ()>,
    ) -> Checked {
        self.note(format_args!("FAULT {fault:?} on node {node} begins"));
        self.count("faults", 1);
        let shard = self.setup.shard_of(node).nodes();
        let end = futures_util::FutureExt::shared(end);
        match fault {
            Fault::Kill => self.stop(node, end).await,
            Fault::PowerCut => self.cut_power(node, end).await,
            Fault::CrashAfterSave => {
                self.wait_for_save(node).await;
                self.cut_power(node, end).await;
            }
            Fault::Blackout => {
                drop(join_all(shard.iter().map(|&one| self.cut_power(one, end.clone()))).await);
            }
            Fault::Pause => self.freeze(node, "", end).await,
            Fault::HungLoops => self.freeze(node, "loop-", end).await,
            Fault::HungThread => {
                let protocol =
                    if self.setup.topology.is_cluster() { "cluster" } else { "sentinel" };
                let threads = [protocol, "quorum", "aof", "repl-link", "repl-replicas"];
                self.freeze(node, self.pick(&threads), end).await;
            }
            // A lease relies on the clocks.
            Fault::ClockJump
                if self.setup.topology.is_lossless() && !self.setup.has("lossless-lease 0") => {}
            Fault::ClockJump => {
                let span = Duration::from_millis(self.between(100, 60_000));
                self.change_host(node, |kernel| kernel.hosts[node].clock.offset += span);
            }
            Fault::Isolation => self.isolate(node, end).await,
            Fault::Partition => {
                let paths = Self::paths(node, 0..self.setup.admin());
                self.block(paths.filter(|_| self.one_in(2)), end).await;
            }
            Fault::SlowNetwork => self.delay(node, end).await,
            Fault::Reset => self.kernel().network.reset_connections(node),
            Fault::SlowDisk => self.impair(node, Defect::Slow, end).await,
            Fault::SlowDisks => drop(
                join_all(shard.iter().map(|&one| self.impair(one, Defect::Slow, end.clone())))
                    .await,
            ),
            Fault::StalledDisk => self.impair(node, Defect::Stalled, end).await,
            Fault::FullDisk => self.impair(node, Defect::Full, end).await,
            Fault::NoInodes => self.impair(node, Defect::NoInodes, end).await,
            Fault::FailingSync => self.impair(node, Defect::FailingSync, end).await,
            Fault::LostWrites => self.impair(node, Defect::LostWrites, end).await,
            Fault::DamagedFile | Fault::OldData | Fault::OldDisk | Fault::LostDisk => {
                self.kernel().kill(node);
                self.damage(node, fault);
                self.stop(node, end).await;
            }
            Fault::Command => self.send_any_command(node).await,
            Fault::Reconfiguration
                if self.setup.topology.is_cluster()
                    && (!self.setup.topology.has_passive_region() || self.one_in(2)) =>
            {
                select(end, pin!(self.move_slots(self.setup.nodes(), self.setup.tags()))).await;
            }
            Fault::Reconfiguration => self.reconfigure(node).await?,
            _ => unreachable!("{fault:?} takes a round of its own, or another topology"),
        }
        self.note(format_args!("FAULT {fault:?} on node {node} ends"));
        Ok(())
    }

    /// Returns the paths between a node and other hosts, in both directions.
    pub(super) fn paths(
        node: HostId,
        others: impl Iterator<Item = HostId>,
    ) -> impl Iterator<Item = (HostId, HostId)> {
        others
            .filter(move |&other| other != node)
            .flat_map(move |other| [(node, other), (other, node)])
    }

    fn change_host(&self, node: HostId, change: impl FnOnce(&mut Kernel)) {
        change(&mut self.kernel());
        self.kernel().refresh(node);
    }

    pub(super) async fn stop(&self, node: HostId, end: impl Future) {
        self.kernel().kill(node);
        self.nodes[node].holds.update(|holds| holds + 1);
        end.await;
        self.nodes[node].holds.update(|holds| holds - 1);
    }

    pub(super) async fn cut_power(&self, node: HostId, end: impl Future) {
        if !self.setup.has("appendfsync always") {
            self.nodes[node].retention.set(Retention::Nothing);
        }
        self.kernel().cut_power(node);
        self.stop(node, self.block(Self::paths(node, 0..=self.setup.admin()), end)).await;
    }

    async fn wait_for_save(&self, node: HostId) {
        let commits = || self.kernel().hosts[node].disk.commits;
        let before = commits();
        for _ in (0..SAVE_WAIT_MS).take_while(|_| commits() == before) {
            self.sleep(1).await;
        }
        self.sleep(self.pick(&[0, 2, 20])).await;
    }

    pub(super) async fn freeze(&self, node: HostId, threads: &'static str, end: impl Future) {
        self.note(format_args!("the threads '{threads}*' of node {node} stop"));
        self.kernel().hosts[node].frozen.push(threads);
        end.await;
        self.change_host(node, |kernel| remove_one(&mut kernel.hosts[node].frozen, &threads));
    }

    pub(super) async fn block(
        &self,
        paths: impl Iterator<Item = (HostId, HostId)>,
        end: impl Future,
    ) {
        let paths = paths.collect::<Vec<_>>();
        self.note(format_args!("blocked paths: {paths:?}"));
        self.kernel().network.blocked.extend(&paths);
        end.await;
        for path in &paths {
            remove_one(&mut self.kernel().network.blocked, path);
        }
    }

    pub(super) async fn isolate(&self, node: HostId, end: impl Future) {
        let isolations = &self.nodes[node].isolations;
        let began = self.now();
        isolations.borrow_mut().push(began);
        self.block(Self::paths(node, self.setup.nodes()), end).await;
        remove_one(&mut isolations.borrow_mut(), &began);
    }

    async fn delay(&self, node: HostId, end: impl Future) {
        let delay = Duration::from_millis(self.between(20, 300));
        self.kernel().network.latencies[node] += delay;
        end.await;
        self.kernel().network.latencies[node] -= delay;
    }

    pub(super) async fn impair(&self, node: HostId, defect: Defect, end: impl Future) {
        if !matches!(defect, Defect::Slow | Defect::Stalled) {
            self.nodes[node].had_disk_errors.set(true);
            self.nodes[node].retention.set(Retention::Nothing);
        }
        self.kernel().hosts[node].disk.is_remote |= defect == Defect::LostWrites;
        self.kernel().hosts[node].disk.defects.push(defect);
        end.await;
        self.change_host(node, |kernel| remove_one(&mut kernel.hosts[node].disk.defects, &defect));
    }

    pub(super) fn damage(&self, node: HostId, fault: Fault) {
        self.nodes[node].retention.set(Retention::Nothing);
        let copy = self.nodes[node].copy.borrow();
        // Active-active deployments restore only intact files, from which a server must start.
        self.nodes[node].is_damaged.set(self.setup.regions.is_empty());
        if self.options.mutation == Some(Mutation::NoWatermark) {
            self.kernel().hosts[node].disk.put("redoubt.watermark", Vec::new());
        }
        match fault {
            Fault::LostDisk => self.replace_disk(node),
            Fault::OldDisk => {
                self.kernel().hosts[node].disk.restore(&copy, |_| true);
                self.elections.borrow_mut().forget_votes(node);
            }
            Fault::OldData => {
                // Without its inventory, a snapshot counts as restored on purpose, and wins.
                let is_selected =
                    |path: &std::path::Path| is_data(path) || path.ends_with(INVENTORY);
                self.kernel().hosts[node].disk.restore(&copy, is_selected);
            }
            _ => damage_file(&mut self.kernel(), node),
        }
    }
}

/// The file in which a server lists the data files that it has written.
const INVENTORY: &str = "redoubt.dump.rdb.note";

fn is_data(path: &std::path::Path) -> bool {
    path.iter().any(|name| name == "appendonlydir" || name == "dump.rdb")
}

fn damage_file(kernel: &mut Kernel, node: HostId) {
    let mut files = kernel.hosts[node].disk.files();
    files.retain(|path, bytes| is_data(path) && !bytes.is_empty());
    let chosen = index(&mut kernel.random, files.len());
    // A node without persistence has nothing to damage.
    let Some((path, mut bytes)) = files.into_iter().nth(chosen) else { return };
    let len = bytes.len();
    let position = index(&mut kernel.random, bytes.len());
    let kind = crate::draw::pick(&mut kernel.random, &["truncated", "zeroed", "flipped"]);
    match kind {
        "truncated" => bytes.truncate(position),
        "zeroed" => bytes[position..].fill(0),
        _ => bytes[position] ^= 1 << kernel.random.below(8),
    }
    kernel.note(format_args!(
        "{} of node {node} is {kind} at byte {position} of {len}",
        path.display()
    ));
    kernel.hosts[node].disk.put(path, bytes);
}
