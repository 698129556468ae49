//! The CPU time of an idle server at two sizes of its state, which reveals periodic tasks whose cost grows with the data,
//! the clients or the indexes.

use crate::broad::is_selected;
use crate::report::{check_target, float};
use crate::server::{self, Server, ServerConfig};
use crate::{BenchContext, REDOUBT};
use base::clock::monotonic_us;
use harness::failure::{During, Outcome};
use harness::node::START_MS;
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::Wire;
use std::fmt::Write;
use std::ops::Range;
use std::time::Duration;

/// The highest accepted CPU time at the larger size, in percent of a core.
const PERCENT_MAX: f64 = 3.0;
/// The time over which expiries are spread.
const HOUR_MS: u64 = 3_600_000;
/// The number of requests per pipeline.
const BATCH: usize = 1_000;

/// A kind of state.
struct State {
    name: &'static str,
    /// The smaller size, in percent of `--keys`.
    size_percent: u64,
    /// A request to send first.
    setup: &'static str,
    /// The request that creates item `#`. `{ms}` is a time to live of up to an hour.
    request: &'static str,
    /// Whether each request has a connection of its own, which stays open.
    is_client: bool,
}

const fn data(name: &'static str, size_percent: u64, request: &'static str) -> State {
    State { name, size_percent, setup: "PING", request, is_client: false }
}

const fn clients(name: &'static str, request: &'static str) -> State {
    State { is_client: true, ..data(name, 10, request) }
}

const STATES: [State; 10] = [
    data("Persistent keys", 2_000, "SET k# v"),
    data("Expiring keys", 4_000, "SET k# v PX {ms}"),
    data("Hashes with an expiring field", 1_000, "HSETEX h# PX {ms} FIELDS 1 f v"),
    data("Expiring fields of one hash", 1_000, "HSETEX h PX {ms} FIELDS 1 f# v"),
    data("Time series with a retention", 200, "TS.ADD t# * 1 RETENTION {ms}"),
    State {
        setup: "FT.CREATE i SCHEMA t TEXT x NUMERIC",
        ..data("Indexed documents", 200, "HSET d# t w# x #")
    },
    data("Search indexes", 1, "FT.CREATE i# PREFIX 1 p#: SCHEMA t TEXT"),
    clients("Connections", "PING"),
    clients("Blocked clients", "BLPOP l# 3600"),
    clients("Subscribers", "SUBSCRIBE c#"),
];

impl State {
    fn arguments(&self, item: u64) -> Vec<String> {
        // Steps of the golden ratio spread any number of items evenly.
        let ttl_ms = 1 + item * 2_224_921 % HOUR_MS;
        let line =
            self.request.replace('#', &item.to_string()).replace("{ms}", &ttl_ms.to_string());
        line.split(' ').map(str::to_owned).collect()
    }

    /// Creates `items` on the server at `port`, and returns the connections that must stay open.
    fn create(&self, port: u16, mut items: Range<u64>) -> Outcome<Vec<Wire>> {
        let open = || Wire::open(port, START_MS, None);
        if self.is_client {
            let connect = |item| {
                let mut wire = open()?;
                wire.ok(&["PING"])?;
                wire.send(&self.arguments(item).iter().map(String::as_str).collect::<Vec<_>>())?;
                Ok(wire)
            };
            return items.map(connect).collect();
        }
        let mut wire = open()?;
        while !items.is_empty() {
            let batch = items.by_ref().take(BATCH).map(|item| self.arguments(item));
            wire.pipeline(&batch.collect::<Vec<_>>())?;
        }
        Ok(Vec::new())
    }

    /// Returns the CPU time of an idle server at both sizes, in percent of a core.
    fn measure(&self, with: &BenchContext<'_>, small: u64, large: u64) -> Outcome<[f64; 2]> {
        let config = ServerConfig::unpinned(self.name, &with.programs[REDOUBT].1, Vec::new());
        let mut server = Server::start(config, &with.directory.join("idle"))?;
        server.node().query(&self.setup.split(' ').collect::<Vec<_>>())?;
        let round = Duration::from_millis(with.plan.window_ms);
        let mut connections = Vec::new();
        let mut grow = |items| -> Outcome<f64> {
            connections.extend(self.create(server.port(), items)?);
            // Background work that the requests have caused is not an idle cost.
            wait::pause(round);
            let before_ns = server.cpu_ns()?;
            let began_us = monotonic_us();
            wait::pause(round * u32::try_from(with.plan.rounds)?);
            let used_us = server.cpu_ns()?.saturating_sub(before_ns) / 1000;
            Ok(100.0 * float(used_us) / float(monotonic_us() - began_us))
        };
        Ok([grow(0..small)?, grow(small..large)?])
    }
}

/// Measures the selected states at their size and at `factor` times that, checks the target and returns the table.
pub(super) fn measure(
    with: &BenchContext<'_>,
    factor: u64,
    verdicts: &mut Verdicts,
) -> Outcome<String> {
    server::raise_file_limit()?;
    let mut rows = String::new();
    for state in &STATES {
        let name = format!("idle: {}", state.name);
        if is_selected(&name, &with.only) {
            let size = (with.plan.keys * state.size_percent).div_ceil(100);
            let [small, large] =
                state.measure(with, size, size * factor).during(|| name.clone())?;
            check_target(verdicts, &format!("growth: {name}: % of a core"), large, PERCENT_MAX);
            let _ = writeln!(rows, "| {} | {size} | {small:.2}% | {large:.2}% |", state.name);
        }
    }
    if rows.is_empty() {
        return Ok(rows);
    }
    Ok(format!(
        "\nCPU time of an idle server, as a share of one core:\n\n| State | n | At n | At {factor} n |\n|---|--:|--:|--:|\n{rows}"
    ))
}
