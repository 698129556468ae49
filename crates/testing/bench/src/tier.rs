//! `cargo xtask bench --tier`: a dataset of 5 times `maxmemory` in tiered storage.
//!
//! The speed of cold reads is compared with direct reads from the same disk, and with Apache Kvrocks. Servers are not
//! pinned, because their reader threads are part of what is measured. `--only` selects `reads`, `overwrites` or
//! `recovery`.
//!
//! Each tiered server runs in a cgroup with a hard memory limit, if the host allows that. Its peak resident size is
//! checked against the same limit in any case.

mod data;
mod disk;

use super::BenchContext;
use super::generator::{Generator, Load};
use super::report::{Sample, check_minimum, check_target, float, table_header, table_row, version};
use super::workload::Workload;
use base::clock;
use data::{LIMIT_MS, VALUE_BYTES, connect};
use harness::cgroup::Cgroup;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::setup::kvrocks;
use harness::verdicts::Verdicts;
use harness::wait;
use harness::wire::ValueExt;
use std::fmt::Write;
use std::fs;
use std::process::Command;

/// The `maxmemory` per key, in bytes: 400 MB for 2 million keys.
const MEMORY_PER_KEY: u64 = 210;
/// The hard memory limit of a server, as a percentage of `maxmemory`.
const LIMIT_PERCENT: u64 = 125;
/// The minimum of the hard limit above `maxmemory`, so that the code and the buffers fit with few keys.
const MARGIN_BYTES_MIN: u64 = 64 << 20;
/// The share of the keys that are hot, as a divisor.
const HOT_SHARE: u64 = 100;
/// Cold reads per second alongside the reads of hot keys.
const COLD_RATE: u64 = 5_000;
/// The longest acceptable duration of a save, a restart or a full sync, in seconds.
const DURATION_S_MAX: f64 = 180.0;
const UNIFORM: Workload = Workload::new("GET", &[(10, "GET key:{key}")], &[]);
const SKEWED: Workload = Workload::new("GET", &[(9, "GET key:{tenth}"), (1, "GET key:{key}")], &[]);

/// A run of the benchmark.
struct Run<'a> {
    with: &'a BenchContext<'a>,
    verdicts: &'a mut Verdicts,
    keys: u64,
    maxmemory: u64,
    table: String,
    /// The table that compares Redoubt with Kvrocks.
    comparison: String,
    /// The memory limit of each tiered server.
    cgroups: Vec<Cgroup>,
}

/// Runs the benchmark, checks the targets and returns the report.
///
/// # Errors
/// Returns an error if a server fails, or returns a wrong value or digest.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let keys = with.plan.keys;
    let maxmemory = with.plan.keys * MEMORY_PER_KEY;
    let table = format!(
        "{keys} incompressible values of {VALUE_BYTES} bytes, `maxmemory` {} MB.\n\n\
         | Measurement | Result |\n|---|--:|\n",
        maxmemory >> 20
    );
    let mut run = Run {
        with,
        verdicts,
        keys,
        maxmemory,
        table,
        comparison: String::new(),
        cgroups: Vec::new(),
    };
    let outcome = run.all_parts();
    run.check_limits().and(outcome).map(|()| run.table + &run.comparison)
}

impl Run<'_> {
    fn all_parts(&mut self) -> Outcome {
        let keys = self.keys;
        let only = &self.with.only;
        let is_chosen = |part: &str| only.is_empty() || only.contains(part);
        let mut node = self.start_tiered("primary")?;
        let mut version = 0;
        let seconds = timed(|| data::write(node.port, keys, version))?;
        self.row(
            "Fill, 1 connection, pipeline 128",
            &format!("{:.0} SET/s", float(keys) / seconds),
        );
        let seconds = timed(|| data::verify(node.port, keys, version))?;
        self.row("Read everything back", &format!("{:.0} GET/s", float(keys) / seconds));
        if is_chosen("reads") {
            self.hot_reads(&node)?;
            self.cold_reads(&node)?;
        }
        if is_chosen("overwrites") {
            version = self.overwrites(&node)?;
        }
        if is_chosen("recovery") {
            self.restart(&mut node, version)?;
            self.failover(&mut node, version + 1)?;
        }
        self.peak_memory(&mut node, "the primary")?;
        node.query(&["CONFIG", "SET", "repl-backlog-size", "1mb", "tier-offload-all", "yes"])?;
        let used = number(&node, "used_memory")? - number(&node, "used_memory_startup")?;
        let used = used - number(&node, "mem_total_replication_buffers")?;
        self.target("Memory per cold key", used / float(keys), " bytes", 64.0);
        Ok(())
    }

    fn start(&self, program: &Program, name: &str, more: &[&str]) -> Outcome<Node> {
        let mut settings =
            vec![format!("maxmemory {}", self.maxmemory), "enable-debug-command yes".to_owned()];
        settings.extend(more.iter().map(ToString::to_string));
        Node::server(program, &self.with.directory.join(name), ports::free(1)?, &settings)
    }

    fn start_tiered(&mut self, name: &str) -> Outcome<Node> {
        let mut program = self.with.programs[0].1.clone();
        let bytes = (self.maxmemory * LIMIT_PERCENT / 100).max(self.maxmemory + MARGIN_BYTES_MIN);
        let limited = Cgroup::with_memory_limit(name, bytes).map(|cgroup| {
            program = program.under(cgroup.wrapper());
            self.cgroups.push(cgroup);
            self.row(&format!("Hard memory limit of the {name}"), &format!("{} MB", bytes >> 20));
        });
        self.verdicts.outcome(&format!("tier: the {name} has a hard memory limit"), limited);
        self.start(&program, name, &["storage-provider flash tier"])
    }

    fn check_limits(&self) -> Outcome {
        let exceeded = self.cgroups.iter().find(|cgroup| cgroup.has_oom_kills());
        exceeded.map_or(Ok(()), |cgroup| {
            let path = cgroup.path().display();
            Err(Failure::new(format!("the server in {path} was killed at its memory limit")))
        })
    }

    fn await_info(&self, node: &Node, field: &str, value: &str) -> Outcome {
        wait::until(&format!("{field}:{value}"), LIMIT_MS, || {
            wait::pause(std::time::Duration::from_millis(100));
            let limits = self.check_limits();
            (limits.is_err() || node.info("default", field) == value).then_some(limits)
        })?
    }

    fn row(&mut self, name: &str, result: &str) {
        eprintln!("{name}: {result}");
        let _ = writeln!(self.table, "| {name} | {result} |");
    }

    fn target(&mut self, name: &str, value: f64, unit: &str, most: f64) {
        self.row(name, &format!("{value:.2}{unit}"));
        check_target(self.verdicts, &format!("tier: {name},"), value, most);
    }

    /// Records a rate, which should reach `share` of the `baseline` rate.
    fn relative(&mut self, name: &str, rate: f64, label: &str, baseline: f64, share: f64) {
        let ratio = rate / baseline;
        self.row(name, &format!("{rate:.0} GET/s, {ratio:.2} times {label}"));
        let verdict = ensure(ratio >= share, || format!("measured {ratio:.2}"));
        self.verdicts.outcome(&format!("tier: {name}, at least {share} times {label}"), verdict);
    }

    fn generator(
        &self,
        port: u16,
        workload: Workload,
        keys: u64,
        connections: usize,
        pipeline: usize,
    ) -> Outcome<Generator> {
        // Each load requests other keys than the previous ones, whose values may still be in memory.
        let seed = self.with.plan.seed + self.table.len() as u64;
        Generator::connect(port, None, &Load { workload, connections, pipeline, keys, seed })
    }

    /// Saturates a server, and measures it after `warm_windows` times the duration of the measurement.
    fn sample(&self, mut generator: Generator, warm_windows: u64) -> Outcome<Sample> {
        generator.run(self.with.plan.window_ms * warm_windows)?;
        generator.reset();
        let elapsed_us = generator.run(self.with.plan.window_ms)?;
        Ok(generator.sample(elapsed_us, 0))
    }

    fn hot_reads(&mut self, node: &Node) -> Outcome {
        let plain = self.start(&self.with.programs[0].1, "plain", &[])?;
        let hot = self.keys / HOT_SHARE;
        data::write(plain.port, hot, 0)?;
        let baseline = self.sample(self.generator(plain.port, UNIFORM, hot, 50, 1)?, 1)?.rate();
        let rate = self.sample(self.generator(node.port, UNIFORM, hot, 50, 1)?, 1)?.rate();
        self.relative("Hot keys, 50 connections", rate, "the rate without tiering", baseline, 0.9);
        let mut cold = self.generator(node.port, UNIFORM, self.keys, 50, 1)?;
        let hot = self.generator(node.port, UNIFORM, hot, 1, 1)?;
        let sample = cold.run_during(COLD_RATE, true, || self.sample(hot, 0))?;
        self.target(
            "Hot keys alongside 5,000 cold reads/s, p99",
            float(sample.p99_us) / 1000.0,
            " ms",
            2.0,
        );
        Ok(())
    }

    fn cold_reads(&mut self, node: &Node) -> Outcome {
        let disk = disk::measure(&self.with.directory, self.with.plan.window_ms)?;
        self.row(
            "The disk, direct reads of 4 KB",
            &format!("{:.0} reads/s, {:.0} µs", disk.reads_per_s, disk.latency_us),
        );
        let rate = self.sample(self.generator(node.port, UNIFORM, self.keys, 50, 1)?, 1)?.rate();
        self.relative(
            "Random keys, 50 connections",
            rate,
            "the disk's rate",
            disk.reads_per_s,
            0.6,
        );
        let single = self.sample(self.generator(node.port, UNIFORM, self.keys, 1, 1)?, 0)?;
        self.target(
            "Random keys, 1 connection, median",
            float(single.p50_us),
            " µs",
            disk.latency_us.round() + 150.0,
        );
        let rate = self.sample(self.generator(node.port, SKEWED, self.keys, 50, 16)?, 6)?.rate();
        let name = "90% of reads to 10% of the keys, pipeline 16";
        match self.kvrocks_rate() {
            Ok(baseline) => {
                let version = version(Command::new(kvrocks::find()?))?;
                let header = table_header("`GET` per second", &["Redoubt", "Kvrocks"]);
                let row = table_row(name, [rate, baseline].map(|rate| format!("{rate:.0}")));
                self.comparison = format!("\nCompared with `{version}`:\n\n{header}{row}");
                check_minimum(self.verdicts, "tier: ratio to Kvrocks", rate / baseline, 2.0);
            }
            Err(failure) => {
                self.row(name, &format!("{rate:.0} GET/s"));
                self.verdicts.outcome("tier: comparison with Kvrocks", Err(failure));
            }
        }
        Ok(())
    }

    /// Measures the skewed reads on Kvrocks, with a block cache of the size of `maxmemory`.
    fn kvrocks_rate(&mut self) -> Outcome<f64> {
        let directory = self.with.directory.join("kvrocks");
        let port = ports::free(1)?;
        fs::create_dir_all(&directory)?;
        let file = directory.join("kvrocks.conf");
        let cache_mb = self.maxmemory >> 20;
        let dir = directory.display();
        fs::write(
            &file,
            format!(
                "bind 127.0.0.1\nport {port}\ndir {dir}\nworkers 2\nrocksdb.block_cache_size {cache_mb}\n"
            ),
        )?;
        let mut command = Command::new(kvrocks::find()?);
        command.arg("-c").arg(file);
        let process = Process::start(command, &directory.join("output.log"))?;
        let mut wire = wait::until("Kvrocks to start", 60_000, || connect(port).ok())?;
        data::write(port, self.keys, 0)?;
        wire.ok(&["COMPACT"])?;
        let is_idle = || (wire.info("rocksdb", "is_compacting").ok()? != "yes").then_some(());
        wait::until("Kvrocks to compact its files", LIMIT_MS, is_idle)?;
        let rate = self.sample(self.generator(port, SKEWED, self.keys, 50, 16)?, 2)?.rate();
        let cached_mb = kilobytes("/proc/meminfo", "Cached:")? >> 10;
        self.row("Page cache while Kvrocks runs", &format!("{cached_mb} MB"));
        drop(process);
        fs::remove_dir_all(directory)?;
        Ok(rate)
    }

    /// Overwrites every key 3 times, and returns the last version.
    fn overwrites(&mut self, node: &Node) -> Outcome<u64> {
        let before = number(node, "tier_written_bytes")?;
        let seconds =
            timed(|| (1..=3).try_for_each(|version| data::write(node.port, self.keys, version)))?;
        self.row(
            "Overwrite every key 3 times",
            &format!("{:.0} SET/s", float(3 * self.keys) / seconds),
        );
        let overhead = number(node, "tier_disk_bytes")? / number(node, "tier_live_bytes")?;
        self.target("Size of the files", overhead, " times the live data", 2.0);
        let amplification =
            (number(node, "tier_written_bytes")? - before) / float(3 * self.keys * VALUE_BYTES);
        self.target("Write amplification", amplification, "", 2.5);
        Ok(3)
    }

    /// Saves and restarts while a client rewrites the values that the keys already have.
    fn restart(&mut self, node: &mut Node, version: u64) -> Outcome {
        let before = digest(node)?;
        let mut wire = connect(node.port)?;
        let seconds = data::under_writes(node.port, self.keys, version, || {
            timed(|| {
                wire.ok(&["BGSAVE"])?;
                self.await_info(node, "rdb_bgsave_in_progress", "0")
            })
        })?;
        let status = node.info("persistence", "rdb_last_bgsave_status");
        ensure(status == "ok", || format!("BGSAVE has the status {status:?}"))?;
        self.target("BGSAVE under writes", seconds, " s", DURATION_S_MAX);
        self.peak_memory(node, "the primary before the restart")?;
        node.kill();
        let seconds =
            timed(|| node.launch_only().and_then(|()| self.await_info(node, "loading", "0")))?;
        self.target("Restart after SIGKILL", seconds, " s", DURATION_S_MAX);
        fs::remove_file(node.directory.join("dump.rdb"))?;
        ensure(digest(node)? == before, || "the digest has changed in the restart".to_owned())
    }

    /// Adds a replica and makes it the primary, while a client writes new values.
    fn failover(&mut self, node: &mut Node, version: u64) -> Outcome {
        let mut replica = self.start_tiered("replica")?;
        let seconds = data::under_writes(node.port, self.keys, version, || {
            let seconds = timed(|| {
                replica.query(&["REPLICAOF", "127.0.0.1", &node.port.to_string()])?;
                self.await_info(&replica, "master_link_status", "up")
            })?;
            wait::until("the primary to accept FAILOVER", LIMIT_MS, || {
                node.query(&["FAILOVER"]).ok()
            })?;
            self.await_info(node, "master_link_status", "up").map(|()| seconds)
        })?;
        self.target("Full sync under writes", seconds, " s", DURATION_S_MAX);
        detach_and_compare(node, &replica, "the failover")?;
        self.resync(node, &replica, version + 1)?;
        self.peak_memory(&mut replica, "the replica")
    }

    /// Replaces the dataset of `node`, whose memory is full, by a full sync from `primary`.
    fn resync(&mut self, node: &Node, primary: &Node, version: u64) -> Outcome {
        node.query(&["SET", "diverged", "yes"])?;
        let seconds = data::under_writes(primary.port, self.keys, version, || {
            timed(|| {
                node.query(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
                self.await_info(node, "master_link_status", "up")
            })
        })?;
        self.target("Full sync that replaces a dataset", seconds, " s", DURATION_S_MAX);
        detach_and_compare(node, primary, "the second full sync")
    }

    fn peak_memory(&mut self, node: &mut Node, name: &str) -> Outcome {
        let id = node.process().ok_or_else(|| Failure::new("the server has exited"))?.id();
        let peak = kilobytes(&format!("/proc/{id}/status"), "VmHWM:")? << 10;
        self.target(
            &format!("Peak resident memory of {name}"),
            float(peak) / float(self.maxmemory),
            " times `maxmemory`",
            float(LIMIT_PERCENT) / 100.0,
        );
        Ok(())
    }
}

/// Returns the duration of `work` in seconds.
fn timed(work: impl FnOnce() -> Outcome) -> Outcome<f64> {
    let began_us = clock::monotonic_us();
    work().map(|()| float(clock::monotonic_us() - began_us) / 1e6)
}

fn number(node: &Node, field: &str) -> Outcome<f64> {
    connect(node.port)?
        .info("all", field)?
        .parse()
        .map_err(|_| Failure::new(format!("INFO has no {field}")))
}

/// Makes `replica` a primary once it has caught up with `primary`, and compares their digests.
fn detach_and_compare(replica: &Node, primary: &Node, event: &str) -> Outcome {
    let end = number(primary, "master_repl_offset")?;
    let has_caught_up = || (number(replica, "master_repl_offset").ok()? >= end).then_some(());
    wait::until("the replica to catch up", LIMIT_MS, has_caught_up)?;
    replica.query(&["REPLICAOF", "NO", "ONE"])?;
    ensure(digest(replica)? == digest(primary)?, || format!("the digests differ after {event}"))
}

fn digest(node: &Node) -> Outcome<String> {
    Ok(connect(node.port)?.ok(&["DEBUG", "DIGEST"])?.text())
}

/// Returns a field of a file in `/proc`.
fn kilobytes(path: &str, field: &str) -> Outcome<u64> {
    let text = fs::read_to_string(path)?;
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse().ok());
    value.ok_or_else(|| Failure::new(format!("{path} has no {field}")))
}
