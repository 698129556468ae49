//! INFO region: the state of active-active replication.

use super::Field::{self, Always, Lines, When};
use super::context::{self, InfoContext};
use engine::services::{PeerStatus, PeeringStatus};
use std::fmt::Write;
use std::sync::atomic::Ordering;

pub(super) const FIELDS: &[Field] = &[
    Always("region_enabled", |info| context::flag(info.node.services().peering().is_some())),
    When("region_name", |info| status(info).map(|_| info.node.settings().region_name.string())),
    When("region_peers", |info| {
        let settings = info.node.settings();
        let found = status(info)?.peers.len();
        let listed = settings.region_peers.get().len();
        Some(if settings.replicaof_names_a_region() { found } else { listed }.to_string())
    }),
    When("region_catching_up", |info| {
        status(info).map(|_| context::flag(info.node.is_catching_up()))
    }),
    When("region_records", |info| Some(status(info)?.records.to_string())),
    When("region_backlog_memory_bytes", |info| {
        Some(status(info)?.backlog_memory_bytes.to_string())
    }),
    When("region_backlog_disk_bytes", |info| Some(status(info)?.backlog_disk_bytes.to_string())),
    When("region_conflicts", |info| Some(status(info)?.conflicts.to_string())),
    When("region_definition_errors", |info| {
        status(info).map(|_| info.node.definitions().failures.load(Ordering::Relaxed).to_string())
    }),
    When("region_full_syncs", |info| Some(status(info)?.full_syncs.to_string())),
    When("region_sent_bytes", |info| Some(status(info)?.sent_bytes.to_string())),
    When("region_received_bytes", |info| Some(status(info)?.received_bytes.to_string())),
    Lines(&["region_peer<n>:name=,addr=,link=,lag_ms=,pending=,last_io_seconds=,error="], peers),
];

fn status(info: &InfoContext<'_>) -> Option<PeeringStatus> {
    Some(info.node.services().peering()?.status())
}

fn peers(info: &InfoContext<'_>, text: &mut String) {
    for (index, peer) in status(info).unwrap_or_default().peers.iter().enumerate() {
        let PeerStatus { name, address, link, lag_ms, pending, error, .. } = peer;
        let last_io = peer.last_io_s.map_or(-1, i128::from);
        // Writing to a string cannot fail.
        let _ = write!(
            text,
            "region_peer{index}:name={name},addr={address},link={link},lag_ms={lag_ms},pending={pending},\
             last_io_seconds={last_io},error={error}\r\n"
        );
    }
}
