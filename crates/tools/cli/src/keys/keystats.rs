//! `--keystats`: reports the largest keys, the distributions of key sizes and name lengths, and the totals of each
//! type.
//!
//! The options are those of redis-cli 7.4, but the output differs.

use super::sizes::{self, TypeStats};
use super::{Search, quoted};
use crate::console::Console;
use crate::monitor::stat::bytes;
use crate::options::Measure;
use crate::session::{CliError, Session};
use std::fmt::Write;

/// A histogram with power-of-two buckets.
#[derive(Default)]
struct Histogram {
    /// `counts[n]` counts the values from 2^(n-1) to 2^n - 1, and `counts[0]` counts zeros.
    counts: Vec<u64>,
}

impl Histogram {
    fn add(&mut self, amount: u64) {
        let position = (u64::BITS - amount.leading_zeros()) as usize;
        if self.counts.len() <= position {
            self.counts.resize(position + 1, 0);
        }
        self.counts[position] += 1;
    }

    /// Formats a row for each non-empty bucket: upper bound, cumulative percentage and key count.
    #[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
    fn rows(&self, unit: fn(i64) -> String) -> String {
        let total: u64 = self.counts.iter().sum();
        let mut text = String::new();
        let mut passed = 0;
        for (position, count) in self.counts.iter().enumerate().filter(|(_, count)| **count > 0) {
            passed += count;
            let below =
                unit(1_i64.checked_shl(u32::try_from(position).unwrap_or(0)).unwrap_or(i64::MAX));
            let percent = 100.0 * passed as f64 / total as f64;
            let _ = writeln!(text, "  below {below:>9} {percent:>7.2}% {count:>12} keys");
        }
        text
    }
}

/// The statistics collected by the scan.
struct KeyStats {
    /// The largest keys by memory, in descending order: bytes, elements, type and name.
    top: Vec<(u64, u64, String, String)>,
    memory: Histogram,
    names: Histogram,
}

/// Scans the keyspace and prints the statistics.
pub(crate) fn run(session: &mut Session, console: &mut Console) -> Result<(), CliError> {
    let mut by_memory = sizes::kinds(Measure::Memory);
    let mut by_elements = sizes::kinds(Measure::Elements);
    let mut found =
        KeyStats { top: vec![], memory: Histogram::default(), names: Histogram::default() };
    let mut search = Search::begin(session, console)?;
    console.print(
        "\n# Scanning the entire keyspace to analyze memory usage. -i 0.1 sleeps 0.1 sec per 100 SCAN\n# commands, \
         --top 20 shows more keys; Ctrl-C stops the scan and prints partial results.\n",
    )?;
    while let Some((names, amounts)) =
        search.next(session, console, |session, console, names| {
            let types = sizes::types(session, console, &mut by_memory, names, Measure::Memory)?;
            by_elements
                .extend(by_memory.iter().skip(by_elements.len()).map(TypeStats::of_same_name));
            let memory =
                sizes::sizes(session, console, &by_memory, names, &types, Measure::Memory)?;
            let elements =
                sizes::sizes(session, console, &by_elements, names, &types, Measure::Elements)?;
            Ok(types.into_iter().zip(memory.into_iter().zip(elements)).collect::<Vec<_>>())
        })?
    {
        for (name, (kind, (memory, elements))) in names.iter().zip(amounts) {
            // The key was deleted after SCAN returned it.
            let Some(kind) = kind else { continue };
            search.sampled += 1;
            by_memory[kind].add(memory);
            by_elements[kind].add(elements);
            found.memory.add(memory);
            found.names.add(name.len() as u64);
            let position = found.top.partition_point(|(other, ..)| *other >= memory);
            if position < session.options.top {
                let kind = by_memory[kind].name.clone();
                found.top.insert(position, (memory, elements, kind, quoted(name)));
                found.top.truncate(session.options.top);
            }
        }
    }
    Ok(console.print(report(&search, &found, &by_memory, &by_elements))?)
}

fn report(
    search: &Search,
    found: &KeyStats,
    by_memory: &[TypeStats],
    by_elements: &[TypeStats],
) -> String {
    let size = |size: u64| bytes(i64::try_from(size).unwrap_or(i64::MAX));
    let mut text = search.summary();
    text += "\nLargest keys\n";
    for (index, (memory, elements, kind, name)) in found.top.iter().enumerate() {
        let unit =
            by_elements.iter().find(|other| other.name == *kind).map_or("", |kind| kind.unit);
        let _ = writeln!(
            text,
            "{:>4} {:>9} {kind:<8} {name} ({elements} {unit})",
            index + 1,
            size(*memory)
        );
    }
    let _ = write!(text, "\nKey size distribution\n{}", found.memory.rows(bytes));
    let _ = write!(text, "\nKey name length distribution\n{}", found.names.rows(bytes));
    text += "\nType             keys    memory    avg      elements    avg\n";
    for (memory, elements) in by_memory.iter().zip(by_elements).filter(|(kind, _)| kind.keys > 0) {
        let name = &memory.name;
        let keys = memory.keys;
        let _ = writeln!(
            text,
            "{name:<8} {keys:>12} {:>9} {:>6} {:>13} {:>6}",
            size(memory.size),
            size(memory.size / keys),
            elements.size,
            elements.size / keys
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_uses_power_of_two_buckets() {
        let mut spread = Histogram::default();
        for amount in [0, 1, 56, 63, 64, 1024] {
            spread.add(amount);
        }
        let expected = [
            "  below        1B   16.67%            1 keys",
            "  below        2B   33.33%            1 keys",
            "  below       64B   66.67%            2 keys",
            "  below      128B   83.33%            1 keys",
            "  below     2.00K  100.00%            1 keys",
        ];
        assert_eq!(spread.rows(bytes).lines().collect::<Vec<_>>(), expected);
    }
}
