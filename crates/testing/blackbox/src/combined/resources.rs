//! Measures what the servers consume, and checks that it levels off while the data does.

use super::combination::Feature;
use super::operations;
use super::system::System;
use harness::failure::{Failure, Outcome, ensure};
use harness::{run, wait};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// How often a process is sampled. The minimum counts, because periodic tasks hold descriptors and threads briefly.
const SAMPLES: usize = 3;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(30);
/// The number of spare threads that one event loop may have.
const SPARE_THREADS_MAX: usize = 3;
/// Each resource, with the growth that is tolerated: in percent, and as an absolute amount.
const RESOURCES: [(&str, u64, u64); 4] = [
    ("KB of memory", 15, 0),
    ("descriptors", 0, 2),
    ("repeated threads", 0, 1),
    ("KB on disk", 25, 0),
];

/// The total use of each of the [`RESOURCES`] by all servers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage([u64; RESOURCES.len()]);

impl Usage {
    /// Measures idle servers. The AOF is rewritten first, because its size otherwise depends on the last rewrite.
    pub(super) fn measure(system: &mut System) -> Outcome<Usage> {
        let has_tier = system.combination.has(Feature::Tiering);
        let mut total = Usage::default();
        for region in &mut system.regions {
            for index in 0..region.nodes.len() {
                let port = region.nodes[index].port;
                operations::rewrite_aof(region, port)?;
                let tier_bytes =
                    if has_tier { region.statistic(port, "tier", "tier_disk_bytes")? } else { 0 };
                let node = &mut region.nodes[index];
                let id =
                    node.process().ok_or_else(|| Failure::new("a server is not running"))?.id();
                let mut least = Usage([u64::MAX; RESOURCES.len()]);
                for _ in 0..SAMPLES {
                    wait::pause(SAMPLE_INTERVAL);
                    least =
                        least.combined(Usage::sample(id, &node.directory, tier_bytes)?, u64::min);
                }
                total = total.combined(least, u64::saturating_add);
            }
        }
        let amounts =
            total.0.iter().zip(RESOURCES).map(|(amount, (name, ..))| format!("{amount} {name}"));
        println!("    {}", amounts.collect::<Vec<_>>().join(", "));
        Ok(total)
    }

    /// Measures the process `id`. The files of tiered storage come and go with compaction, and count only as disk use.
    fn sample(id: u32, directory: &Path, tier_bytes: u64) -> Outcome<Usage> {
        let status = fs::read_to_string(format!("/proc/{id}/status"))?;
        let memory = first_number(status.split_once("RssAnon:").unwrap_or_default().1)?;
        let descriptors = fs::read_dir(format!("/proc/{id}/fd"))?.flatten();
        let targets = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
        let count = targets.filter(|path| !path.starts_with(directory.join("tier"))).count();
        // `du` fails if a file is deleted meanwhile, but still prints the total.
        let files = run::command("du", &["-sk", "--exclude=*.log"]).arg(directory).output()?;
        let disk = first_number(&String::from_utf8(files.stdout)?)? + tier_bytes / 1024;
        Ok(Usage([memory, count as u64, repeated_threads(&thread_names(id)?)?, disk]))
    }

    fn combined(self, other: Usage, combine: fn(u64, u64) -> u64) -> Usage {
        Usage(std::array::from_fn(|index| combine(self.0[index], other.0[index])))
    }
}

fn thread_names(id: u32) -> Outcome<Vec<String>> {
    let threads = fs::read_dir(format!("/proc/{id}/task"))?.flatten();
    let names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
    Ok(names.map(|name| name.trim_end().to_owned()).collect())
}

/// Counts the threads beyond the first of each kind. Some kinds start only when first needed, which can be in any round.
///
/// An event loop adds a spare thread after a stall, which on a busy host can also be in any round. Those threads
/// therefore need not level off, but must stay within their limit.
fn repeated_threads(names: &[String]) -> Outcome<u64> {
    let (spares, others): (Vec<_>, Vec<_>) =
        names.iter().partition(|name| name.ends_with("-spare"));
    for name in &spares {
        let count = spares.iter().filter(|other| *other == name).count();
        ensure(count <= SPARE_THREADS_MAX, || format!("a server has {count} threads {name}"))?;
    }
    let kinds: Vec<_> = others.iter().map(|name| name.replace(char::is_numeric, "")).collect();
    Ok((kinds.len() - BTreeSet::from_iter(&kinds).len()) as u64)
}

fn first_number(text: &str) -> Outcome<u64> {
    Ok(text.split_whitespace().next().unwrap_or_default().parse()?)
}

/// Fails if a resource stays above its maximum of the first half of the rounds during the last two.
pub(super) fn check_level(rounds: &[Usage]) -> Outcome {
    if rounds.len() < 4 {
        return Ok(());
    }
    for (index, (name, percent, slack)) in RESOURCES.into_iter().enumerate() {
        let amounts: Vec<u64> = rounds.iter().map(|usage| usage.0[index]).collect();
        let early = amounts[..amounts.len() / 2].iter().max().copied().unwrap_or_default();
        let limit = early + early * percent / 100 + slack;
        ensure(amounts.iter().rev().take(2).any(|amount| *amount <= limit), || {
            format!("the {name} keep growing: {amounts:?}")
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_threads_are_limited_for_each_event_loop() {
        let count = |spares: usize| {
            let mut names = vec!["loop-0", "loop-1", "loop-1-spare", "aof"];
            names.extend(["loop-0-spare"].repeat(spares));
            repeated_threads(&names.into_iter().map(str::to_owned).collect::<Vec<_>>()).ok()
        };
        assert_eq!([1, 3, 4].map(count), [Some(1), Some(1), None]);
    }

    #[test]
    fn a_leak_of_one_thread_per_round_is_found_and_a_peak_is_not() {
        let check = |threads: [u64; 6]| check_level(&threads.map(|count| Usage([9, 9, count, 9])));
        assert!(check([30, 31, 32, 33, 34, 35]).is_err());
        assert!(check([30, 34, 36, 36, 36, 36]).is_ok());
        assert!(check([30, 30, 30, 30, 30, 40]).is_ok());
    }
}
