//! Mutations, which show that the checks can fail. Each makes the network, the disk or a client break a rule on behalf
//! of the unchanged server, and must cause one kind of violation.

use super::faults::Fault;
use super::setup::{FENCE, Options, Setup, Topology};
use crate::kernel::Kernel;
use crate::kernel::disk::Defect;
use crate::kernel::network::Filter;

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mutation {
    /// Appended bytes are not synced
    SkippedSync,
    /// Replicas apply another command than their primary
    AlteredStream,
    /// Replicas apply half of a transaction
    TornTransaction,
    /// Sentinels do not receive requests for votes
    NoVotes,
    /// A lossless candidate claims to have the newest log
    OverstatedLog,
    /// An isolated primary ignores `fence-isolated-primary`
    NoFence,
    /// A replica that does not vote forgets that its group is lossless
    ForgottenMode,
    /// A voter loses its watermark together with the end of its log
    NoWatermark,
    /// A lossless primary holds replies for only 2 s
    ShortHold,
    /// Heartbeats omit the ends of earlier terms
    NoTermEnds,
    /// A recovered group does not notify the old voters that it has replaced theirs
    SilentRecovery,
    /// The cluster bus does not carry the versions of slots
    NoSlotVersions,
    /// After an outage, the nodes serve older data than they had
    OlderDataWins,
    /// A node saves no copy of the writes that it erases
    NoCopies,
    /// No replica replaces a primary whose disk hangs
    NoHandover,
    /// WAIT counts replicas that do not have the write
    OverstatedWait,
    /// Messages do not reach the subscribers of other nodes
    LocalMessages,
    /// Replicas assign pending entries to other consumers
    LostDeliveries,
    /// The index of a replica covers other keys than that of its primary
    UnindexedKeys,
    /// Keys without an expiration are evicted
    EvictedData,
    /// A passive cluster applies another command than its source
    AlteredPassiveCluster,
    /// The passive region of a lossless group applies another command than its source
    AlteredPassiveGroup,
    /// An active-active region applies the writes of a client in reverse order
    SwappedWrites,
    /// An active-active region applies the commands of a transaction separately
    SplitTransaction,
    /// An active-active region applies each increment twice
    RepeatedIncrement,
    /// An active-active region replaces a value with the previous one
    RevertedOverwrite,
    /// An active-active region restores a removed element
    RevertedRemoval,
    /// REGION WAIT counts regions that do not have the writes
    FalseConfirmation,
}

impl Mutation {
    /// Returns the mutations of active-active deployments if the options select those, and otherwise all others.
    pub fn selected_by(options: &Options) -> Vec<Mutation> {
        let is_active = |options: &Options| options.topology == Some(Topology::ActiveActive);
        let mut mutations = <Mutation as clap::ValueEnum>::value_variants().to_vec();
        mutations.retain(|one| is_active(&one.prepare(options).0) == is_active(options));
        mutations
    }

    /// Returns options under which the mutation soon has an effect, and a part of the violation that it must cause.
    pub fn prepare(self, options: &Options) -> (Options, &'static str) {
        let active = |symptom| (Topology::ActiveActive, &[Fault::RegionPartition][..], symptom);
        let (topology, faults, symptom) = match self {
            Mutation::SwappedWrites => active("out of order"),
            Mutation::SplitTransaction => active("Transaction is visible in part"),
            Mutation::RepeatedIncrement => active("applied twice"),
            Mutation::RevertedOverwrite => active("has replaced it"),
            Mutation::RevertedRemoval => active("has removed it"),
            Mutation::FalseConfirmation => active("is missing"),
            Mutation::SkippedSync => {
                (Topology::LosslessGroup, &[Fault::Blackout][..], "is missing")
            }
            Mutation::OlderDataWins => (Topology::Group, &[Fault::Outage][..], "is missing"),
            Mutation::NoCopies => (Topology::Group, &[Fault::Isolation][..], "without a copy"),
            Mutation::NoHandover => (Topology::Group, &[Fault::StalledDisk][..], "still fails"),
            Mutation::OverstatedWait => (Topology::Group, &[Fault::Isolation][..], "is missing"),
            Mutation::LocalMessages => (Topology::Group, &[Fault::Switchover][..], "a subscriber"),
            Mutation::LostDeliveries => {
                (Topology::Group, &[Fault::Switchover][..], "to the consumer group")
            }
            Mutation::UnindexedKeys => (Topology::Group, &[Fault::Switchover][..], "to the index"),
            Mutation::EvictedData => (Topology::Group, &[Fault::Eviction][..], "is missing"),
            Mutation::AlteredPassiveCluster => {
                (Topology::PassiveCluster, &[Fault::SlowDisk][..], "differ in")
            }
            Mutation::AlteredPassiveGroup => {
                (Topology::LosslessSource, &[Fault::SlowDisk][..], "differ in")
            }
            Mutation::AlteredStream => (Topology::Group, &[Fault::SlowDisk][..], "differ in"),
            Mutation::TornTransaction => (Topology::Group, &[Fault::Kill][..], "times instead of"),
            Mutation::NoFence => (Topology::Group, &[Fault::Isolation][..], "despite its fence"),
            Mutation::NoVotes => (Topology::Group, &[Fault::PowerCut][..], "still fails"),
            Mutation::ForgottenMode => (Topology::LosslessGroup, &[Fault::Command][..], ""),
            Mutation::NoWatermark => (
                Topology::LosslessGroup,
                &[Fault::OldData, Fault::Isolation, Fault::Kill][..],
                "is missing",
            ),
            Mutation::ShortHold => {
                (Topology::LosslessGroup, &[Fault::ShortStall][..], "in a short stall")
            }
            Mutation::NoTermEnds => {
                (Topology::LosslessGroup, &[Fault::Restart][..], "needed a full sync")
            }
            Mutation::SilentRecovery => {
                (Topology::LosslessGroup, &[Fault::FalseRecovery][..], "in the replaced group")
            }
            Mutation::NoSlotVersions => (Topology::LosslessCluster, &[Fault::LostShard][..], ""),
            Mutation::OverstatedLog => (
                Topology::LosslessGroup,
                &[Fault::StalledDisk, Fault::Isolation, Fault::Blackout][..],
                "is missing",
            ),
        };
        (
            Options {
                topology: Some(topology),
                faults: faults.to_vec(),
                no_order_check: !matches!(
                    self,
                    Mutation::SwappedWrites | Mutation::SplitTransaction
                ),
                mutation: Some(self),
                ..options.clone()
            },
            symptom,
        )
    }

    pub(super) fn apply(self, setup: &Setup, kernel: &mut Kernel) {
        kernel.network.filter = self.filter();
        match self {
            // The nodes of each region then agree, so that only the comparison of the regions can fail.
            Mutation::AlteredPassiveCluster | Mutation::AlteredPassiveGroup => {
                kernel.network.unfiltered = setup.site_of(0);
            }
            Mutation::SkippedSync => {
                for host in &mut kernel.hosts {
                    host.disk.defects.push(Defect::LyingSync);
                }
            }
            Mutation::NoFence => edit_files(kernel, FENCE, ""),
            Mutation::ShortHold => {
                edit_files(
                    kernel,
                    "appendonly yes",
                    "appendonly yes\nlossless-election-timeout 200",
                );
            }
            Mutation::NoHandover => {
                edit_files(kernel, "appendonly yes", "appendonly yes\ndisk-failover-timeout 0");
            }
            // The filter, the faults or the clients apply the others.
            _ => {}
        }
    }

    /// Returns the change of the packets that the servers send.
    fn filter(self) -> Filter {
        match self {
            Mutation::NoTermEnds => |bytes| {
                let is_heartbeat = String::from_utf8_lossy(&bytes).contains(" heartbeat ");
                if is_heartbeat { replace(bytes, " after ", " later ") } else { bytes }
            },
            Mutation::SilentRecovery => |bytes| replace(bytes, " unknown replaced ", " unknown "),
            Mutation::NoSlotVersions => |mut bytes| {
                // The type of the extension, and the zeros after it.
                while let Some(at) = bytes.windows(4).position(|head| head == b"RE\0\0") {
                    bytes[at + 1] = b'?';
                }
                bytes
            },
            Mutation::OverstatedWait => {
                |bytes| if bytes == b":0\r\n" { b":2\r\n".to_vec() } else { bytes }
            }
            Mutation::LocalMessages => {
                |bytes| replace(bytes, "PUBLISH\r\n$4\r\nnews", "PUBLISH\r\n$4\r\nnone")
            }
            Mutation::LostDeliveries => {
                |bytes| replace(bytes, "workers\r\n$3\r\n#", "workers\r\n$3\r\n?")
            }
            Mutation::UnindexedKeys => |bytes| replace(bytes, "{b}document\r\n", "{b}documenz\r\n"),
            Mutation::AlteredStream
            | Mutation::AlteredPassiveCluster
            | Mutation::AlteredPassiveGroup => |bytes| replace(bytes, "\nSADD\r", "\nSREM\r"),
            Mutation::TornTransaction => {
                |bytes| replace(bytes, "APPEND\r\n$9\r\n{b}second", "APPEND\r\n$9\r\n{b}unused")
            }
            Mutation::NoVotes => {
                |bytes| replace(bytes, "is-master-down-by-addr", "is-master-down-by-name")
            }
            Mutation::OverstatedLog => |bytes| {
                // Pre-votes are granted, and the term of the log in a request for a vote gets more digits.
                if String::from_utf8_lossy(&bytes).contains(" pre-vote ") {
                    replace(bytes, " false ", " true ")
                } else {
                    replace(bytes, " vote ", " vote 99")
                }
            },
            _ => |bytes| bytes,
        }
    }
}

fn edit_files(kernel: &mut Kernel, from: &str, to: &str) {
    for host in &mut kernel.hosts {
        for (path, bytes) in host.disk.files() {
            host.disk.put(path, replace(bytes, from, to));
        }
    }
}

/// Replaces a text in a packet or file, unless that is binary.
fn replace(bytes: Vec<u8>, from: &str, to: &str) -> Vec<u8> {
    String::from_utf8(bytes).map_or_else(std::string::FromUtf8Error::into_bytes, |text| {
        text.replace(from, to).into_bytes()
    })
}
