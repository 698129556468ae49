//! Replication between regions, active-passive and active-active, for metrics, the live page and `redoubt doctor`.

use super::Info;
use crate::page::{Kind, Page};
use client::info::column;

/// The series of single INFO fields: the field, the series, its type, and the divisor of the value.
pub(crate) const SERIES: [(&str, &str, Kind, f64); 15] = [
    ("connected_standbys", "connected_standbys", Kind::Gauge, 1.0),
    ("region_backlog_disk_bytes", "region_backlog_disk_bytes", Kind::Gauge, 1.0),
    ("region_backlog_memory_bytes", "region_backlog_memory_bytes", Kind::Gauge, 1.0),
    ("region_conflicts", "region_conflicts_total", Kind::Counter, 1.0),
    ("region_full_syncs", "region_full_syncs_total", Kind::Counter, 1.0),
    ("region_peers", "region_peers", Kind::Gauge, 1.0),
    ("region_received_bytes", "region_received_bytes_total", Kind::Counter, 1.0),
    ("region_records", "region_records", Kind::Gauge, 1.0),
    ("region_sent_bytes", "region_sent_bytes_total", Kind::Counter, 1.0),
    ("standby_fenced", "standby_fenced", Kind::Gauge, 1.0),
    ("standby_generation", "standby_generation", Kind::Gauge, 1.0),
    ("standby_lag_bytes", "standby_lag_bytes", Kind::Gauge, 1.0),
    ("standby_lag_ms", "standby_lag_seconds", Kind::Gauge, 1e3),
    ("standby_link_up", "standby_link_up", Kind::Gauge, 1.0),
    ("standby_passive", "standby_passive", Kind::Gauge, 1.0),
];

/// A link to another region: that of a standby primary to its source, or one to an active-active peer.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CrossRegionLink<'a> {
    /// The link is that of a standby primary.
    pub is_standby: bool,
    /// The name of the other region, or else its address. Empty if a standby primary has no source.
    pub peer: &'a str,
    /// `up`, `down` or `sync`.
    pub state: &'a str,
    /// The lag in milliseconds, if it is known.
    pub lag_ms: Option<f64>,
    /// The cause of a failure, or an empty string.
    pub error: &'a str,
    pending_elements: Option<f64>,
}

impl<'a> CrossRegionLink<'a> {
    /// Returns the links of the server that has sent `info`. Only primaries have any.
    pub fn all(info: &Info<'a>) -> Vec<CrossRegionLink<'a>> {
        let standby = info.find("standby_link_up").map(|is_up| CrossRegionLink {
            is_standby: true,
            peer: info.get("standby_source"),
            state: match (is_up, info.find("standby_source"), info.find("standby_last_error")) {
                ("1", _, None) => "up",
                (_, Some(_), None) => "sync",
                _ => "down",
            },
            lag_ms: info.get("standby_lag_ms").parse().ok(),
            error: info.get("standby_last_error"),
            pending_elements: None,
        });
        let peers = info.lines.iter().filter_map(|&(_, field, value)| {
            field.strip_prefix("region_peer")?.parse::<u32>().ok()?;
            let number = |name| column(value, name)?.parse().ok();
            Some(CrossRegionLink {
                is_standby: false,
                peer: column(value, "name")
                    .filter(|name| !name.is_empty())
                    .or(column(value, "addr"))?,
                state: column(value, "link")?,
                lag_ms: number("lag_ms"),
                error: column(value, "error").unwrap_or_default(),
                pending_elements: number("pending"),
            })
        });
        standby.into_iter().chain(peers).collect()
    }
}

/// Adds the series of both kinds of replication.
pub(super) fn collect(page: &mut Page, info: &Info<'_>) {
    for (field, name, kind, divisor) in SERIES {
        if let Some(Ok(number)) = info.find(field).map(str::parse::<f64>) {
            page.number(name, kind, number / divisor, &[]);
        }
    }
    for link in CrossRegionLink::all(info).iter().filter(|link| !link.is_standby) {
        let labels = [("peer", link.peer)];
        page.gauge("region_peer_link_up", f64::from(link.state != "down"), &labels);
        page.gauge("region_peer_lag_seconds", link.lag_ms.unwrap_or(0.0) / 1e3, &labels);
        page.gauge("region_peer_pending_elements", link.pending_elements.unwrap_or(0.0), &labels);
    }
}

/// Returns the lines that the live page shows for a server, each with whether it reports a problem.
pub(crate) fn summary(info: &Info<'_>) -> Vec<(String, bool)> {
    let mut lines = Vec::new();
    if let Some(mode) = info.find("standby_mode") {
        let text = format!("{mode} region, generation {}", info.get("standby_generation"));
        lines.push((text, mode == "fenced"));
    }
    if let Some(name) = info.find("region_name") {
        lines.push((format!("region {name}, {} conflicts", info.get("region_conflicts")), false));
    }
    for link in CrossRegionLink::all(info) {
        let peer = if link.peer.is_empty() { "the active region" } else { link.peer };
        let lag = link.lag_ms.map(|lag| format!(", lag {lag} ms")).unwrap_or_default();
        let error = if link.error.is_empty() { String::new() } else { format!(": {}", link.error) };
        lines.push((format!("link to {peer} {}{lag}{error}", link.state), link.state == "down"));
    }
    lines
}
