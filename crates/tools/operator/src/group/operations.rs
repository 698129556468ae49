//! The policies with which the operator runs a group: zones, the maintenance window, autoscaling and shared settings.

use super::window::Window;
use super::{Group, Member, SecretKey, Shape};
use std::time::Duration;

/// The node label with the availability zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The policies of a group. Only a `RedoubtCluster` has any.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Operations {
    /// The zones of the pods.
    pub zones: Option<Zones>,
    /// The maintenance window.
    pub window: Option<Window>,
    /// The autoscaling of shards.
    pub autoscaling: Option<Autoscaling>,
    /// The structured log format, `json` or `logfmt`.
    pub log_format: Option<String>,
    /// The key file that encrypts the data files.
    pub encryption: Option<SecretKey>,
    /// The settings from `settingsFrom` that are in effect.
    pub shared_settings: Vec<(String, String)>,
    /// The reason why the current content of `settingsFrom` is not in effect.
    pub shared_refusal: Option<String>,
}

/// The zones of a group's pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zones {
    /// At least 3 different zones.
    pub names: Vec<String>,
    /// A pod may run only in its zone.
    pub is_required: bool,
}

impl Zones {
    /// Returns the zone of a member. Each shard starts in the next zone, so that the initial primaries are spread, too.
    pub fn of(&self, member: &Member) -> &str {
        // Only a group of 2 servers has a witness.
        let index = usize::from(member.shard)
            + usize::from(member.place)
            + if member.is_witness { 2 } else { 0 };
        &self.names[index % self.names.len()]
    }
}

/// The limits and thresholds of autoscaling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Autoscaling {
    /// The minimum number of shards.
    pub shards_min: u16,
    /// The maximum number of shards.
    pub shards_max: u16,
    /// The share of `maxmemory` above which a shard is added.
    pub threshold_percent: u8,
    /// How long memory use must be high before a shard is added.
    pub up_after: Duration,
    /// How long memory use must be low before a shard is removed.
    pub down_after: Duration,
}

impl Group {
    /// Gives an autoscaled group `count` shards, within its limits.
    pub fn scale_to(&mut self, count: u16) {
        if let (Some(limits), Shape::Sharded { shards, .. }) =
            (self.operations.autoscaling, &mut self.shape)
        {
            *shards = count.clamp(limits.shards_min, limits.shards_max);
        }
    }
}
