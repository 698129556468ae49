//! Formats steps for events and conditions.

use super::{ClusterOperation, Step, VoterChange};
use std::fmt;

impl Step {
    /// Returns the kind and name of the object that the step mainly affects.
    pub fn about(&self) -> Option<(&'static str, &str)> {
        match self {
            Step::CreatePod { member, .. } => Some(("Pod", &member.name)),
            Step::Evict { pod, .. } | Step::Remove { pod, .. } => Some(("Pod", pod)),
            Step::Switchover { to, .. } => Some(("Pod", to)),
            Step::DisownClaim(claim) | Step::AdoptClaim(claim) => {
                Some(("PersistentVolumeClaim", claim))
            }
            Step::RetainClaims(set) => Some(("StatefulSet", set)),
            _ => None,
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::SaveState(memory) => match &memory.refused {
                Some(_) => out.write_str(
                    "roll back to the previous template: the first pod of the new one does not start",
                ),
                None => write!(out, "record the state of the group"),
            },
            Step::CreateClaim(member) => write!(out, "create the PVC of {}", member.name),
            Step::ExpandClaim { claim, bytes } => write!(out, "expand PVC {claim} to {bytes} bytes"),
            Step::DisownClaim(claim) => write!(out, "protect PVC {claim} from garbage collection"),
            Step::AdoptClaim(claim) => write!(out, "mark PVC {claim} for deletion with its group"),
            Step::RetainClaims(set) => {
                write!(out, "configure statefulset/{set} to retain its PVCs when it is deleted")
            }
            Step::MarkClaim { claim, .. } => write!(out, "mark PVC {claim} as the volume of the primary"),
            Step::RecordClaim { claim, record } => write!(out, "label PVC {claim} as {}", record.usage.label()),
            Step::LabelShard { pod, shard } => write!(out, "label {pod} as a pod of shard {shard}"),
            Step::CreatePod { member, is_former: false } => write!(out, "create pod {}", member.name),
            Step::CreatePod { member, is_former: true } => {
                write!(out, "create pod {} from the previous template", member.name)
            }
            Step::Evict { pod, why, .. } => write!(out, "evict {pod}: {why}"),
            Step::Remove { pod, why, .. } => write!(out, "delete {pod}: {why}"),
            Step::Switchover { from, to, why } => {
                write!(out, "switch over from {from} to {to}: {why}")
            }
            Step::Cluster(order) => order.fmt(out),
            Step::Lossless(change) => change.fmt(out),
            Step::Restore => out.write_str("restore the backup"),
            Step::Wait(what) | Step::ReportPromotion(what) | Step::ReportDeadNodes(what) => {
                out.write_str(what)
            }
            Step::Idle => out.write_str("the group is up to date"),
        }
    }
}

impl fmt::Display for VoterChange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            VoterChange::Bootstrap { pods, .. } => {
                write!(out, "enable lossless mode with the voters {}", pods.join(", "))
            }
            VoterChange::Add { pod, .. } => write!(out, "add {pod} as a voter"),
            VoterChange::Remove { pod, .. } => write!(out, "remove the voter {pod}"),
            VoterChange::Reset { at } => write!(out, "reset {at}, which is no longer a voter"),
            VoterChange::Disable { at } => write!(out, "disable lossless mode on {at}"),
            VoterChange::Release { at, .. } => {
                write!(out, "disable lossless mode on {at}, which has missed the conversion")
            }
        }
    }
}

impl fmt::Display for ClusterOperation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |slots: &[(u16, u16)]| {
            let each =
                slots.iter().map(|(first, last)| usize::from(last.saturating_sub(*first)) + 1);
            match each.sum::<usize>() {
                1 => "1 slot".to_owned(),
                count => format!("{count} slots"),
            }
        };
        match self {
            ClusterOperation::AssignSlots { at, slots, .. } => {
                write!(out, "assign {} to {at}", count(slots))
            }
            ClusterOperation::Meet { at, whom } => {
                write!(out, "introduce {} to {at}", whom.join(", "))
            }
            ClusterOperation::Replicate { at, primary } => {
                write!(out, "make {at} a replica of {primary}")
            }
            ClusterOperation::Detach { at } => {
                write!(out, "make the spare replica {at} the primary of a new shard")
            }
            ClusterOperation::MigrateSlots { from, to, slots } => {
                write!(out, "migrate {} from {from} to {to}", count(slots))
            }
            ClusterOperation::TakeOver { at } => {
                write!(out, "promote {at} without an election: its primary no longer exists")
            }
            ClusterOperation::Forget { id, .. } => {
                write!(out, "forget node {id}, which no longer exists")
            }
        }
    }
}
