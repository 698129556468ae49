//! The metrics of a server in lossless mode. Other servers have none of them.

use crate::page::{Kind, Page};
use client::lossless::{State, Status};

/// The name, type and help text of each series.
pub(crate) const SERIES: [(&str, Kind, &str); 12] = [
    (
        "lossless_has_quorum",
        Kind::Gauge,
        "Whether a primary can commit writes, or a replica has a live primary.",
    ),
    (
        "lossless_short_of_space",
        Kind::Gauge,
        "Whether a voter has no disk space for more data, or a primary rejects new data for that reason.",
    ),
    ("lossless_term", Kind::Gauge, "The current election term."),
    ("lossless_voters", Kind::Gauge, "Number of voters in the group or shard."),
    (
        "lossless_voters_in_sync",
        Kind::Gauge,
        "Number of voters that are in sync, including the primary.",
    ),
    (
        "lossless_commit_offset",
        Kind::Gauge,
        "Replication offset up to which a majority has the log on disk.",
    ),
    (
        "lossless_uncommitted_bytes",
        Kind::Gauge,
        "Size of the log that a majority does not have on disk yet.",
    ),
    ("lossless_elections_total", Kind::Counter, "Number of elections that the server has started."),
    (
        "lossless_dropped_connections_total",
        Kind::Counter,
        "Connections closed because the outcome of a command was unknown.",
    ),
    ("lossless_state", Kind::Gauge, "The state of the server, as a label; always 1."),
    (
        "lossless_voter_state",
        Kind::Gauge,
        "The state of each voter according to the primary, as a label; always 1.",
    ),
    ("lossless_voter_lag_bytes", Kind::Gauge, "How far each voter is behind the primary."),
];

/// Adds the series of `status`.
#[allow(clippy::cast_precision_loss, reason = "metrics are floating-point numbers")]
pub(crate) fn collect(page: &mut Page, status: &Status) {
    // In the order of `SERIES`.
    let values = [
        u64::from(status.has_quorum),
        u64::from(status.is_short_of_space),
        status.term,
        status.voters.len() as u64,
        status.voters_in_sync,
        status.commit_offset,
        status.uncommitted_bytes,
        status.elections,
        status.dropped_connections,
    ];
    for ((name, kind, _), value) in SERIES.into_iter().zip(values) {
        page.number(name, kind, value as f64, &[]);
    }
    page.gauge("lossless_state", 1.0, &[("state", status.state.name())]);
    for voter in status.voters.iter().filter(|_| status.state == State::Primary) {
        let address = voter.address.to_string();
        page.gauge(
            "lossless_voter_state",
            1.0,
            &[("voter", &address), ("state", voter.state.name())],
        );
        page.gauge("lossless_voter_lag_bytes", voter.lag_bytes as f64, &[("voter", &address)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_has_its_series_and_only_the_primary_reports_voters() {
        let info = "lossless_enabled:1\nlossless_state:primary\nlossless_has_quorum:1\nlossless_term:2\n\
            lossless_voters_in_sync:3\nlossless_commit_offset:4\nlossless_uncommitted_bytes:5\nlossless_elections:6\n\
            lossless_short_of_space:1\n\
            lossless_dropped_connections:7\nlossless_voter0:id=a,address=h:1,state=syncing,lag_bytes=8\n";
        let metrics = |info: &str| {
            let mut page = Page::new("redis");
            collect(&mut page, &Status::parse(info).unwrap());
            page.to_string()
        };
        let expected = "has_quorum 1;term 2;voters 1;voters_in_sync 3;commit_offset 4;uncommitted_bytes 5;\
            short_of_space 1;elections_total 6;dropped_connections_total 7;voter_lag_bytes{voter=\"h:1\"} 8";
        for line in expected.split(';') {
            assert!(metrics(info).contains(&format!("\nredis_lossless_{line}\n")), "{line}");
        }
        assert!(!metrics(&info.replace(":primary", ":replica")).contains("lossless_voter_"));
    }
}
