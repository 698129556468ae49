//! What active-active replication costs: the time to heal, the lag under load, CPU time, bytes and memory. Only the
//! limits on memory are enforced, because the other results depend on the host.

use super::comparison::Comparison;
use super::deployment::{ActiveActiveRegions, LIMIT_MS, send, send_all, send_over};
use super::workloads::{Row, WORKLOADS, Workload};
use base::clock;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wire::{ValueExt, Wire};
use harness::{run, wait, workspace};
use std::collections::VecDeque;
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::Duration;

const CHANGED_KEYS: u64 = 100_000;
/// The rates in each region. The first is the target, and the others show the lag below saturation.
const WRITES_PER_S: [u64; 3] = [50_000, 20_000, 10_000];
const LOAD_MS: u64 = 10_000;
const SATURATED_WRITES: u64 = 300_000;
/// The commands of the table at saturation. `#` stands for a random number, and `@` for a value of 64 bytes.
const SATURATED: [(&str, &str); 8] = [
    ("SET", "SET key:# @"),
    ("INCR", "INCR count:#"),
    ("HSET, 8 fields", "HSET hash:# a # b # c # d # e # f # g # h @"),
    ("SADD", "SADD set #"),
    ("ZINCRBY", "ZINCRBY scores 1 #"),
    ("LPUSH", "LPUSH list @"),
    ("XADD MAXLEN ~", "XADD stream MAXLEN ~ 10000 * field @"),
    ("JSON.SET", r#"JSON.SET document:# $ {"text":"@"}"#),
];
/// The size of the large operations, the commands that fill a key or the database for each, and the operation.
const LARGE_ELEMENTS: u64 = 300_000;
const LARGE: [(&str, &str, &str); 4] = [
    ("FLUSHALL ASYNC, keys", "SET key:# value", "FLUSHALL ASYNC"),
    ("RENAME, members", "SADD set member:#", "RENAME set renamed"),
    ("UNLINK, members", "SADD set member:#", "UNLINK set"),
    ("UNLINK, incremented members", "ZINCRBY scores 1 member:#", "UNLINK scores"),
];
/// The duration and the rate of the load for each row of the cost table.
const ROW_MS: u64 = 2_000;
const ROW_STEPS_PER_MS: u64 = 10;
const IDLE_KEYS: u64 = 300_000;
const COUNTERS: u64 = 100_000;
const COUNTER_BYTES_MAX: u64 = 150;

/// Heals a partition in which 100,000 keys have changed.
pub(super) fn healing(program: &Program) -> Outcome {
    let pair = ActiveActiveRegions::pair(program, "active-healing")?;
    pair.heal()?;
    pair.partition(true, |_, _| true);
    for region in 0..2 {
        send(
            pair.primary(region),
            (0..CHANGED_KEYS / 2).map(|key| format!("SET {region}:{key} value")),
        )?;
    }
    println!(
        "{CHANGED_KEYS} changed keys: equal {} ms after healing (target: 2000 ms)",
        pair.heal()?
    );
    let keys = pair.primary(0).query(&["DBSIZE"])?;
    ensure(keys == CHANGED_KEYS.to_string(), || format!("{keys} keys instead of {CHANGED_KEYS}"))
}

/// Measures how long a write takes to become visible in the other region while both are under load.
pub(super) fn lag(program: &Program) -> Outcome {
    let pair = ActiveActiveRegions::pair(program, "active-lag")?;
    WRITES_PER_S.into_iter().try_for_each(|rate| lag_at(&pair, rate))
}

fn lag_at(pair: &ActiveActiveRegions, rate: u64) -> Outcome {
    pair.wait_until_confirmed()?;
    let (rates, mut lags) = thread::scope(|scope| {
        let loads = [0, 1].map(|region| {
            let port = pair.primary(region).port;
            scope.spawn(move || paced_sets(port, region, rate))
        });
        let lags = probe_lags(pair)?;
        let rates = loads.map(|load| load.join().map_err(|_| Failure::new("the load panicked"))?);
        Outcome::Ok((rates.into_iter().collect::<Outcome<Vec<_>>>()?, lags))
    })?;
    pair.heal()?;
    lags.sort_unstable();
    let [p50, p99] = [50, 99].map(|percent| lags.get(lags.len() * percent / 100).unwrap_or(&0));
    println!(
        "{rates:?} writes/s: lag p50 {p50} ms, p99 {p99} ms (target: {rate} writes/s each, p99 under 60 ms)"
    );
    Ok(())
}

/// Sends `rate` SETs per second, and returns the rate that it reached. The requests are encoded in advance, because the
/// load shares the CPUs with the servers.
fn paced_sets(port: u16, region: usize, rate: u64) -> Outcome<u64> {
    const REPLY: &[u8] = b"+OK\r\n";
    let set = |key| resp::command(&["SET", &format!("{region}:{key}"), "value"]);
    let requests: Vec<_> = (0..CHANGED_KEYS).map(set).collect();
    let batches: Vec<_> =
        requests.chunks(usize::try_from(rate / 1000)?).map(<[_]>::concat).collect();
    let expected = REPLY.repeat(usize::try_from(rate / 1000)?);
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_millis(LIMIT_MS)))?;
    let mut batches = batches.iter().cycle();
    let mut replies = expected.clone();
    let count = each_millisecond(LOAD_MS, || {
        stream.write_all(batches.next().map_or(&[], Vec::as_slice))?;
        stream.read_exact(&mut replies)?;
        ensure(replies == expected, || format!("a SET failed: {}", replies.escape_ascii()))
    })?;
    Ok(count * rate / LOAD_MS)
}

/// Calls `step` once for each millisecond of `duration_ms`, unless it is too slow. Returns the number of calls.
fn each_millisecond(duration_ms: u64, mut step: impl FnMut() -> Outcome) -> Outcome<u64> {
    let start = clock::monotonic();
    let mut count = 0;
    loop {
        match clock::monotonic().since(start).0 {
            elapsed_ms if elapsed_ms >= duration_ms => return Ok(count),
            elapsed_ms if elapsed_ms < count => wait::pause(Duration::from_millis(1)),
            _ => {
                step()?;
                count += 1;
            }
        }
    }
}

/// Writes the time to the first region about every 2 ms, and returns how long each write took to become visible in the second.
fn probe_lags(pair: &ActiveActiveRegions) -> Outcome<Vec<u64>> {
    let mut source = pair.primary(0).wire()?;
    let mut target = pair.primary(1).wire()?;
    let end_ms = clock::monotonic().0 + LOAD_MS;
    let mut in_flight = VecDeque::new();
    let mut lags = Vec::new();
    let mut probe = || -> Outcome<bool> {
        let now_ms = clock::monotonic().0;
        if now_ms < end_ms {
            source.ok(&["SET", "probe", &now_ms.to_string()])?;
            in_flight.push_back(now_ms);
        }
        let visible_ms = target.ok(&["GET", "probe"])?.text().parse().unwrap_or(0);
        let arrived =
            in_flight.drain(..in_flight.partition_point(|sent_ms| *sent_ms <= visible_ms));
        lags.extend(arrived.map(|sent_ms| clock::monotonic().0 - sent_ms));
        Ok(now_ms >= end_ms && in_flight.is_empty())
    };
    wait::closely("the probes", LIMIT_MS, || {
        probe().map(|is_done| is_done.then_some(())).transpose()
    })??;
    Ok(lags)
}

/// Compares the CPU time of pipelined commands at the highest rate with that on a primary with a replica.
pub(super) fn saturated(program: &Program, scale_percent: u64) -> Outcome {
    let comparison = Comparison::start(program, "active-cost-saturated", &[])?;
    let count = SATURATED_WRITES * scale_percent / 100;
    println!("| Command | Primary, µs | Replica | Writing region | Other region | Ratio |");
    println!("|---|--:|--:|--:|--:|--:|");
    for (name, command) in SATURATED {
        let command = command.replace('#', "__rand_int__").replace('@', &"v".repeat(64));
        let usage = comparison.measure(|| {
            for node in comparison.writers() {
                let mut benchmark = program
                    .benchmark()
                    .ok_or_else(|| Failure::new("there is no benchmark tool"))?;
                benchmark.args(["-h", "127.0.0.1", "-p", &node.port.to_string()]);
                benchmark.args([
                    "-n",
                    &count.to_string(),
                    "-q",
                    "-r",
                    "100000",
                    "-P",
                    "32",
                    "-c",
                    "8",
                ]);
                run::output(benchmark.args(command.split(' ')))?;
            }
            Ok(count)
        })?;
        let [primary, replica, writer, receiver] = usage.cpu_us;
        let ratio = usage.cpu_ratio();
        println!(
            "| {name} | {primary:.2} | {replica:.2} | {writer:.2} | {receiver:.2} | {ratio:.1} |"
        );
    }
    comparison.pair.heal().map(drop)
}

/// Prints the CPU time of operations on large keys and databases, and by how much they raise the receiver's peak memory.
pub(super) fn large(program: &Program, scale_percent: u64) -> Outcome {
    let count = LARGE_ELEMENTS * scale_percent / 100;
    println!(
        "| Operation on {count} | Primary and replica, ms | Both regions | Data, MB | Additional memory of the other region |"
    );
    println!("|---|--:|--:|--:|--:|");
    for (name, fill, operation) in LARGE {
        let comparison = Comparison::start(program, "active-cost-large", &[])?;
        let receiver = comparison.pair.primary(1);
        for node in comparison.writers() {
            send(node, (0..count).map(|number| fill.replace('#', &number.to_string())))?;
        }
        comparison.pair.wait_until_confirmed()?;
        comparison.settle()?;
        let data_mb = receiver.info("memory", "used_memory").parse::<u64>().unwrap_or(0) >> 20;
        let process = format!("/proc/{}", receiver.info("server", "process_id"));
        // This resets the peak to the current size.
        fs::write(format!("{process}/clear_refs"), "5")?;
        let before_kb = peak_kb(&process)?;
        let usage = comparison.measure(|| {
            comparison.writers().into_iter().try_for_each(|node| send_all(node, operation))?;
            Ok(1_000)
        })?;
        let [primary, replica, writer, other] = usage.cpu_us;
        let plain = primary + replica;
        let regions = writer + other;
        let growth_mb = peak_kb(&process)?.saturating_sub(before_kb) >> 10;
        println!("| {name} | {plain:.0} | {regions:.0} | {data_mb} | {growth_mb} |");
        comparison.pair.heal()?;
    }
    Ok(())
}

/// Returns the peak resident memory of the process whose directory is `process`.
fn peak_kb(process: &str) -> Outcome<u64> {
    let status = fs::read_to_string(format!("{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    let number = line.split_whitespace().next().and_then(|number| number.parse().ok());
    number.ok_or_else(|| Failure::new("the kernel reports no peak memory"))
}

/// Prints the CPU time and the bytes per command of each workload, at a fixed rate and with append-only files.
pub(super) fn table(program: &Program, scale_percent: u64) -> Outcome {
    let settings = ["appendonly yes", "auto-aof-rewrite-percentage 0"];
    let comparison = Comparison::start(program, "active-cost-table", &settings)?;
    let mut wires = Vec::new();
    for node in comparison.writers() {
        wires.push(Wire::open(node.port, LIMIT_MS, None)?);
    }
    let mut send_to_both = |commands: &[String]| {
        wires.iter_mut().try_for_each(|wire| send_over(wire, commands.iter().cloned()))
    };
    let mut rows = Vec::new();
    for workload in &WORKLOADS {
        for size in workload.sizes.iter().map(|size| (size * scale_percent).div_ceil(100)) {
            let mut row = Row::new(rows.len() as u64, size);
            send_to_both(&(workload.prepare)(&mut row))?;
            rows.push((workload, size, row));
        }
    }
    comparison.pair.wait_until_confirmed()?;
    comparison.settle()?;
    println!(
        "| Workload | Size | Commands | CPU ratio | Link bytes | AOF bytes: plain server | Writing region | Other region |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|--:|");
    for (Workload { name, step, .. }, size, mut row) in rows {
        let mut count = 0;
        let usage = comparison.measure(|| {
            each_millisecond(ROW_MS * scale_percent / 100, || {
                let commands: Vec<_> = (0..ROW_STEPS_PER_MS).flat_map(|_| step(&mut row)).collect();
                count += commands.len() as u64;
                send_to_both(&commands)
            })?;
            Ok(count)
        })?;
        let ratio = usage.cpu_ratio();
        let link = usage.link_bytes;
        let [plain, _, writer, receiver] = usage.aof_bytes;
        let size = if size == 0 { String::new() } else { size.to_string() };
        println!(
            "| {name} | {size} | {count} | {ratio:.1} | {link:.0} | {plain:.0} | {writer:.0} | {receiver:.0} |"
        );
    }
    comparison.pair.heal().map(drop)
}

/// Compares the memory that keys take with that on a plain server, once the regions are idle.
pub(super) fn memory(program: &Program) -> Outcome {
    let pair = ActiveActiveRegions::pair(program, "active-memory")?;
    let plain =
        Node::server(program, &workspace::scratch("active-memory-plain")?, ports::free(1)?, &[])?;
    let growth = |command: &str, count: u64| -> Outcome<[u64; 2]> {
        let nodes = [pair.primary(0), &plain];
        let used = |node: &Node| node.info("memory", "used_memory").parse::<u64>().unwrap_or(0);
        pair.wait_until_confirmed()?;
        let before = nodes.map(used);
        for node in nodes {
            send(node, (0..count).map(|key| command.replace('#', &format!("{key:08}"))))?;
        }
        pair.wait_until_confirmed()?;
        Ok([0, 1].map(|at| used(nodes[at]).saturating_sub(before[at])))
    };
    // Buffers reach their size first.
    growth("SET warm:# value", COUNTERS)?;
    let [keys, plain_keys] = growth(&format!("SET key:# {}", "v".repeat(100)), IDLE_KEYS)?;
    let [counters, plain_counters] = growth("INCR count:#", COUNTERS)?;
    let extra = counters.saturating_sub(plain_counters) / COUNTERS;
    println!(
        "{IDLE_KEYS} keys: {keys} bytes, and {plain_keys} on a plain server; a counter: {extra} bytes more"
    );
    ensure(keys * 100 <= plain_keys * 101, || "idle keys take over 1% more memory".to_owned())?;
    ensure(extra <= COUNTER_BYTES_MAX, || {
        format!("a counter takes over {COUNTER_BYTES_MAX} bytes more")
    })
}
