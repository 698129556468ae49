//! `cargo xtask bench --growth`: runs every command at two sizes of its data and arguments, and reports those whose time
//! grows faster than the size. It also measures an idle server at two sizes.
//!
//! The requests are in `growth.txt`. The benchmark fails if the server has a command with keys that is missing there.

mod background;

use super::broad::notation::expand;
use super::report::float;
use super::server::{Server, ServerConfig};
use super::{BenchContext, GENERATOR_CPU, REDOUBT, SERVER_CPU};
use harness::failure::{During, Outcome, ensure};
use harness::verdicts::Verdicts;
use harness::wire::{ValueExt, Wire};
use std::collections::BTreeSet;
use std::fmt::Write;

const REQUESTS: &str = include_str!("growth.txt");
/// The ratio of the two sizes.
const FACTOR: u64 = 10;
/// The highest accepted ratio of the two times. Sorting and cache misses exceed [`FACTOR`]; quadratic time gives 100.
const GROWTH_MAX: f64 = 40.0;
/// Shorter times are rounded up to this many microseconds, because they are mostly noise.
const TIME_US_MIN: u64 = 100;
/// The number of requests in the table.
const SHOWN: usize = 8;
/// The reply timeout.
const REPLY_MS: u64 = 120_000;

/// Requests that share their data.
struct Section {
    /// The sizes are divided by this number, because the data is slow to create.
    divisor: u64,
    setup: Vec<&'static str>,
    requests: Vec<&'static str>,
}

fn sections() -> Vec<Section> {
    let mut sections: Vec<Section> = Vec::new();
    for line in REQUESTS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(heading) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            let divisor = heading.split_once(" / ").and_then(|(_, number)| number.parse().ok());
            sections.push(Section {
                divisor: divisor.unwrap_or(1),
                setup: vec![],
                requests: vec![],
            });
        } else if let Some(section) = sections.last_mut() {
            match line.strip_prefix("+ ") {
                Some(setup) => section.setup.push(setup),
                None => section.requests.extend(line.split(" | ")),
            }
        }
    }
    sections
}

/// Returns the requests that `line` stands for at size `size`.
fn requests(line: &str, size: u64) -> Vec<Vec<String>> {
    let line = line.replace("<n ", &format!("<{size} ")).replace("{n}", &size.to_string());
    let words = |line: &str| expand(line).split(' ').map(|word| word.replace('␣', " ")).collect();
    match line.strip_prefix("n * ") {
        Some(each) => (1..=size).map(|at| words(&each.replace('#', &at.to_string()))).collect(),
        None => vec![words(&line)],
    }
}

/// Returns the shortest CPU time of each request of `section` at `size`, in microseconds.
fn times(
    server: &mut Server,
    wire: &mut Wire,
    section: &Section,
    size: u64,
    rounds: usize,
) -> Outcome<Vec<u64>> {
    let setup: Vec<_> = section.setup.iter().flat_map(|line| requests(line, size)).collect();
    let mut changes = String::new();
    let mut time = |line: &str| -> Outcome<u64> {
        if changes != wire.info("persistence", "rdb_changes_since_last_save")? {
            wire.ok(&["FLUSHALL", "SYNC"])?;
            setup.chunks(1_000).try_for_each(|chunk| wire.pipeline(chunk).map(drop))?;
            changes = wire.info("persistence", "rdb_changes_since_last_save")?;
        }
        let request = requests(line, size);
        let before_ns = server.cpu_ns()?;
        wire.pipeline(&request)?;
        // The kernel accounts for a thread's time when the thread stops running.
        wire.ok(&["PING"])?;
        Ok(server.cpu_ns()?.saturating_sub(before_ns) / 1000)
    };
    let shortest = |line: &&str| {
        let all: Outcome<Vec<u64>> = (0..rounds).map(|_| time(line)).collect();
        Ok(all.during(|| (*line).to_owned())?.into_iter().min().unwrap_or(0))
    };
    section.requests.iter().map(shortest).collect()
}

/// Returns the server's commands with keys that no section measures or `growth.txt` exempts.
fn missing(wire: &mut Wire) -> Outcome<Vec<String>> {
    let name = |line: &str| line.split(' ').next().unwrap_or_default().to_lowercase();
    let mut known: BTreeSet<_> =
        sections().iter().flat_map(|one| &one.requests).map(|line| name(line)).collect();
    let exempt = REQUESTS.lines().filter_map(|line| line.strip_prefix("# Not measured: "));
    known.extend(exempt.flat_map(|line| line.split(' ')).map(name));
    let commands = wire.ok(&["COMMAND"])?;
    let has_keys =
        |fields: &[_]| fields.get(8).is_some_and(|keys| !ValueExt::items(keys).is_empty());
    let with_keys = commands.items().iter().map(ValueExt::items).filter(|fields| has_keys(fields));
    Ok(with_keys.map(|fields| name(&fields[0].text())).filter(|one| !known.contains(one)).collect())
}

/// Runs the benchmark, checks the growth and returns the report.
///
/// # Errors
/// Returns an error if the server fails to start or rejects a request.
pub fn measure(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let tables = measure_requests(with, verdicts)? + &background::measure(with, FACTOR, verdicts)?;
    ensure(!tables.is_empty(), || {
        format!("--only {} matches no request or idle state", with.only)
    })?;
    Ok(tables)
}

/// Measures the selected requests, checks their growth and returns the table.
fn measure_requests(with: &BenchContext<'_>, verdicts: &mut Verdicts) -> Outcome<String> {
    let config = ServerConfig::new("Redoubt", &with.programs[REDOUBT].1, SERVER_CPU);
    let mut server = Server::start(config, &with.directory.join("growth"))?;
    super::server::pin(GENERATOR_CPU)?;
    let mut wire = Wire::open(server.port(), REPLY_MS, None)?;
    let missing = missing(&mut wire)?;
    let is_complete = ensure(missing.is_empty(), || format!("missing: {}", missing.join(" ")));
    verdicts.outcome("growth: every command with keys is measured", is_complete);
    let mut rows = Vec::new();
    for mut section in sections() {
        section.requests.retain(|line| line.to_lowercase().contains(&with.only.to_lowercase()));
        if section.requests.is_empty() {
            continue;
        }
        let size = with.plan.keys / section.divisor;
        let small = times(&mut server, &mut wire, &section, size, with.plan.rounds)?;
        let large = times(&mut server, &mut wire, &section, size * FACTOR, with.plan.rounds)?;
        for ((line, small), large) in section.requests.iter().zip(small).zip(large) {
            let growth = float(large.max(TIME_US_MIN)) / float(small.max(TIME_US_MIN));
            eprintln!("{growth:.1} {small} {large} {line}");
            rows.push((growth, *line, size, small, large));
        }
    }
    if rows.is_empty() {
        return Ok(String::new());
    }
    rows.sort_by(|one, other| other.0.total_cmp(&one.0));
    let steep: Vec<_> = rows.iter().filter(|row| row.0 > GROWTH_MAX).map(|row| row.1).collect();
    let is_linear = ensure(steep.is_empty(), || steep.join("; "));
    verdicts.outcome(&format!("growth: at most {GROWTH_MAX} times the time"), is_linear);
    let mut text = format!(
        "\nThe {SHOWN} steepest of {} requests:\n\n| Request | n | µs at n | µs at {FACTOR} n | Growth |\n|---|--:|--:|--:|--:|\n",
        rows.len()
    );
    for (growth, line, size, small, large) in rows.iter().take(SHOWN) {
        let _ = writeln!(text, "| `{line}` | {size} | {small} | {large} | {growth:.0} |");
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_expanded_for_a_size() {
        assert_eq!(requests("SADD s{n} <n m#>", 2), [["SADD", "s2", "m0", "m1"]]);
        assert_eq!(requests("n * SET k# a␣b", 2), [["SET", "k1", "a b"], ["SET", "k2", "a b"]]);
    }
}
