//! `cargo xtask bench --broad`: compares the CPU time of every command group with Redis 8.8 and Valkey 9.1.
//!
//! Each workload gets new servers, which take turns on one CPU. The result is one table, in which each ratio is relative
//! to the peer that is faster on that workload. With `--baseline`, another build of Redoubt is the only peer.

pub(crate) mod cases;
mod driver;
pub(crate) mod notation;

use self::cases::{Case, Traffic};
use self::driver::Driver;
use super::report::{self, Sample, check_minimum, check_target, median, quartile, table_header};
use super::server::{self, Server, ServerConfig};
use super::{BASELINE_LABEL, BenchContext, GENERATOR_CPU, REDOUBT, SERVER_CPU};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::START_MS;
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::{ValueExt, Wire};
use std::fmt::Write;

/// The target for the geometric mean of the ratios.
const MEAN_RATIO_MAX: f64 = 0.65;
/// The target for the worst ratio.
const WORST_RATIO_MAX: f64 = 1.1;
/// The target for the worst ratio to `--baseline`.
const BASELINE_RATIO_MAX: f64 = 1.05;
/// The target for the throughput of `BullMQ`, relative to Redis 8.8.
const BULLMQ_SPEEDUP_MIN: f64 = 1.2;
/// The workloads with which active-active regions are trained.
const REGION_WORKLOADS: [&str; 13] = [
    "Strings: SET",
    "Strings: SET with an expiry",
    "Strings: INCR",
    "Keys: SET, DEL",
    "Hashes: HSET",
    "Hashes: HSET of 10 fields of 1 KB",
    "Hashes: HINCRBY",
    "Sets: SADD, SREM",
    "Sorted sets: ZADD in small sets",
    "Sorted sets: ZINCRBY",
    "Lists: LPUSH, RPOP",
    "Streams: XADD with MAXLEN",
    "Transactions: MULTI with 3 writes",
];

/// The result of one workload.
struct Row {
    name: String,
    /// The CPU time per operation on each server, in microseconds, or `None` if the server lacks a command.
    cpu_us: Vec<Option<f64>>,
}

impl Row {
    /// Returns Redoubt's CPU time relative to that of the faster peer.
    fn ratio(&self) -> f64 {
        let peers = self.cpu_us.iter().skip(REDOUBT + 1).flatten();
        self.cpu_us[REDOUBT].unwrap_or(f64::NAN) / peers.copied().fold(f64::NAN, f64::min)
    }
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if `--only` matches no workload, or a server fails to start or rejects a command.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let selected: Vec<_> = cases::all().filter(|(name, _)| is_selected(name, &with.only)).collect();
    ensure(!selected.is_empty(), || format!("--only {} matches no workload", with.only))?;
    server::raise_file_limit()?;
    let has_baseline = with.labels().contains(&BASELINE_LABEL);
    let mut rows = Vec::new();
    let mut rates = String::new();
    for (name, case) in selected {
        let samples = measure_case(with, case).during(|| name.clone())?;
        let each = |server: usize, metric: fn(&Sample) -> f64| -> Vec<f64> {
            samples[server].iter().map(metric).collect()
        };
        if matches!(case.traffic, Traffic::BullMq(_)) && !has_baseline {
            let [own, redis] = [0, 1].map(|server| median(&each(server, Sample::rate)));
            let _ = write!(
                rates,
                "\n{name}: {own:.0} jobs per second, against {redis:.0} on Redis 8.8.\n"
            );
            let check = format!("{name}: throughput ratio");
            check_minimum(verdicts, &check, own / redis, BULLMQ_SPEEDUP_MIN);
        }
        let cpu_us = (0..samples.len()).map(|server| {
            Some(quartile(&each(server, Sample::cpu_us), 1)).filter(|us| !us.is_nan())
        });
        let row = Row { name, cpu_us: cpu_us.collect() };
        eprintln!("{:.2} {}", row.ratio(), row.name);
        rows.push(row);
    }
    rows.sort_by(|one, other| other.ratio().total_cmp(&one.ratio()));
    let worst_max = if has_baseline { BASELINE_RATIO_MAX } else { WORST_RATIO_MAX };
    check_target(verdicts, "broad: worst ratio", rows[0].ratio(), worst_max);
    if with.only.is_empty() && !has_baseline {
        check_target(verdicts, "broad: geometric mean", geometric_mean(&rows), MEAN_RATIO_MAX);
    }
    Ok(with.plan.description() + &table(&with.labels(), &rows) + &rates)
}

/// Runs every workload that needs no other software once, saves and loads its data, and shuts the server down gracefully.
pub(crate) fn train(with: &BenchContext<'_>) -> Outcome {
    // The rest of the training load uses `io_uring` if it is available.
    let settings = ["io-backend epoll", "enable-debug-command local"].map(str::to_owned).into();
    let config = ServerConfig::unpinned("Redoubt", &with.programs[REDOUBT].1, settings);
    let mut server = Server::start(config, &with.directory.join("broad"))?;
    let mut wire = Wire::open(server.port(), START_MS, None)?;
    for (name, case) in cases::all().filter(|(_, case)| !matches!(case.traffic, Traffic::BullMq(_)))
    {
        let driver = Driver::new(server.port(), case, with);
        driver.and_then(|mut driver| driver.measure(&mut server, with.plan)).during(|| name)?;
        wire.ok(&["DEBUG", "RELOAD"])?;
        wire.ok(&["FLUSHALL", "SYNC"])?;
    }
    server.end()
}

/// Runs the common writes in one of two active-active regions, and shuts both down gracefully.
pub(crate) fn train_regions(with: &BenchContext<'_>) -> Outcome {
    let start = |name: &str| {
        let settings = vec![format!("region-name {name}")];
        let config = ServerConfig::unpinned("Redoubt", &with.programs[REDOUBT].1, settings);
        Server::start(config, &with.directory.join(name))
    };
    let mut writer = start("writer")?;
    let reader = start("reader")?;
    for (server, name, peer) in [(&writer, "reader", &reader), (&reader, "writer", &writer)] {
        let peers = format!("{name}=127.0.0.1:{}", peer.port());
        Wire::open(server.port(), START_MS, None)?.ok(&[
            "CONFIG",
            "SET",
            "region-peers",
            &peers,
        ])?;
    }
    let mut wire = Wire::open(writer.port(), START_MS, None)?;
    for wanted in REGION_WORKLOADS {
        let found = cases::all().find(|(name, _)| name == wanted);
        let (name, case) = found.ok_or_else(|| Failure::new(format!("no workload {wanted}")))?;
        wait::retry("the other region to have all writes", || {
            let count = wire.ok(&["REGION", "WAIT", "1", "1000"])?.text();
            ensure(count == "1", || format!("REGION WAIT returns {count}"))
        })?;
        wire.ok(&["FLUSHALL", "SYNC"])?;
        let driver = Driver::new(writer.port(), case, with);
        driver.and_then(|mut driver| driver.measure(&mut writer, with.plan)).during(|| name)?;
    }
    writer.end()?;
    reader.end()
}

/// Returns whether `name` contains one of the comma-separated parts of `only`, ignoring case.
pub(crate) fn is_selected(name: &str, only: &str) -> bool {
    only.to_lowercase().split(',').any(|part| name.to_lowercase().contains(part))
}

/// Returns the samples of each server. A peer that lacks a command has none.
fn measure_case(with: &BenchContext<'_>, case: &Case) -> Outcome<Vec<Vec<Sample>>> {
    let mut running = Vec::new();
    for (index, (label, program)) in with.programs.iter().enumerate() {
        let mut config = ServerConfig::new(label, program, SERVER_CPU);
        config.settings.push(format!("maxclients {}", with.idle + 1_000));
        let mut server = Server::start(config, &with.directory.join(index.to_string()))?;
        server::pin(GENERATOR_CPU)?;
        if index == REDOUBT || driver::is_supported(server.port(), case)? {
            let driver = Driver::new(server.port(), case, with).during(|| label.clone())?;
            server.pause();
            running.push((index, server, driver));
        }
    }
    let mut samples = vec![Vec::new(); with.programs.len()];
    for _ in 0..with.plan.rounds {
        for (index, server, driver) in &mut running {
            server.resume();
            samples[*index]
                .push(driver.measure(server, with.plan).during(|| server.label.clone())?);
            server.pause();
        }
        running.rotate_left(1);
    }
    Ok(samples)
}

fn geometric_mean(rows: &[Row]) -> f64 {
    report::geometric_mean(rows.iter().map(Row::ratio))
}

fn table(labels: &[&str], rows: &[Row]) -> String {
    let slower = rows.iter().filter(|row| row.ratio() > 1.0).count();
    let mut text = format!(
        "Ratios are relative to the faster peer. Geometric mean: **{:.2}**. Redoubt is slower on {slower} of {} workloads.\n\n",
        geometric_mean(rows),
        rows.len(),
    );
    text += &table_header("CPU time per operation, µs", &[labels, &["Ratio"]].concat());
    for row in rows {
        let time = |us: &Option<f64>| us.map_or("unsupported".into(), |us| format!("{us:.2}"));
        let times: Vec<_> = row.cpu_us.iter().map(time).collect();
        let _ = writeln!(text, "| {} | {} | {:.2} |", row.name, times.join(" | "), row.ratio());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_relative_to_the_faster_peer() {
        let rows = [
            Row { name: "A".into(), cpu_us: vec![Some(4.0), Some(8.0), Some(2.0)] },
            Row { name: "B".into(), cpu_us: vec![Some(1.0), Some(8.0), None] },
        ];
        let text = table(&["Redoubt", "A", "B"], &rows);
        assert!(text.contains("Geometric mean: **0.50**. Redoubt is slower on 1 of 2"), "{text}");
        assert!(
            text.contains("| A | 4.00 | 8.00 | 2.00 | 2.00 |\n| B | 1.00 | 8.00 | unsupported |")
        );
    }

    #[test]
    fn workloads_are_selected_by_parts_of_their_names() {
        assert!(is_selected("Hash: HGET", "") && is_selected("Hash: HGET", "list,hget"));
        assert!(!is_selected("Hash: HGET", "list,hset"));
    }
}
