//! Finds the results in which Redoubt is worse than a peer, in every table of the manual.
//!
//! The first column whose label starts with "Redoubt" is compared with the best column of a peer. The name of the row and
//! the title of the table determine whether a higher value is better.

use super::pages::Block;
use super::table::{Table, number};
use std::collections::BTreeSet;
use std::fmt::Write;

/// The prefixes of the labels of peers.
const PEERS: [&str; 7] = ["Redis", "Valkey", "etcd", "twemproxy", "Kvrocks", "tantivy", "usearch"];
/// The words that identify a measurement in which a higher value is better.
const HIGHER_IS_BETTER: [&str; 3] = ["per second", "Hit rate", "Recall"];
/// The words that identify a row that describes the conditions of other rows.
const CONDITIONS: [&str; 2] = [", matches", "Lowest EF"];
/// The title of a table whose rows have different units.
const MIXED: &str = "Measurement";
/// The difference above which a result is a loss, in percent.
const TOLERANCE_PERCENT: f64 = 5.0;
/// The number of losses that are listed for each benchmark.
const LISTED_MAX: usize = 4;

/// A result of Redoubt and that of the best peer.
struct Comparison<'a> {
    title: &'a str,
    name: &'a str,
    own: &'a str,
    best: &'a str,
    peer: &'a str,
    /// The factor by which Redoubt is worse. It is below 1 if Redoubt is better.
    factor: f64,
}

fn compare<'a>(table: &'a Table, row: &'a [String]) -> Option<Comparison<'a>> {
    let title = table.header[0].as_str();
    let name = row[0].as_str();
    let mentions = |word: &&str| title.contains(word) || name.contains(word);
    if CONDITIONS.iter().any(mentions) {
        return None;
    }
    let columns = || table.header.iter().zip(row).skip(1);
    let own = number(columns().find(|(label, _)| label.starts_with("Redoubt"))?.1)?;
    let peers = columns().filter(|(label, _)| PEERS.iter().any(|peer| label.starts_with(peer)));
    let comparisons = peers.filter_map(|(peer, cell)| {
        let best = number(cell)?;
        let ratio = own.parse::<f64>().ok()? / best.parse::<f64>().ok()?;
        let factor = if HIGHER_IS_BETTER.iter().any(mentions) { ratio.recip() } else { ratio };
        (!factor.is_nan()).then_some(Comparison { title, name, own, best, peer, factor })
    });
    comparisons.max_by(|one, other| one.factor.total_cmp(&other.factor))
}

/// Formats the worst losses of each benchmark, and names the benchmarks without any.
pub fn describe(blocks: &[Block]) -> String {
    let mut text = format!(
        "Results that are more than {TOLERANCE_PERCENT}% worse than those of the best peer, with the {LISTED_MAX} worst \
         workloads of each benchmark:\n\n\
         | Benchmark | Measurement | Redoubt | Best peer | Factor |\n|---|---|--:|--:|--:|\n"
    );
    let mut without_losses = Vec::new();
    for Block { link, tables, .. } in blocks {
        let rows = tables.iter().flat_map(|table| table.rows.iter().map(move |row| (table, row)));
        let mut results: Vec<_> = rows.filter_map(|(table, row)| compare(table, row)).collect();
        let total = results.len();
        results.retain(|result| result.factor > 1.0 + TOLERANCE_PERCENT / 100.0);
        results.sort_by(|one, other| other.factor.total_cmp(&one.factor));
        if total > 0 && results.is_empty() {
            without_losses.push(link.as_str());
        }
        let mut benchmark = format!("{link}: {} of {total}", results.len());
        let mut names = BTreeSet::new();
        results.retain(|result| names.insert(result.name));
        for Comparison { title, name, own, best, peer, factor } in results.iter().take(LISTED_MAX) {
            let title = if *title == MIXED { String::new() } else { format!(" ({title})") };
            let _ = writeln!(
                text,
                "| {benchmark} | {name}{title} | {own} | {best} ({peer}) | {factor:.2} |"
            );
            benchmark.clear();
        }
    }
    if !without_losses.is_empty() {
        let _ = write!(text, "\nNo such result: {}.", without_losses.join("; "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manual::environment::Environment;

    fn block(link: &str, text: &str) -> Block {
        let environment = Environment::default();
        let tables = Table::all(text);
        Block { name: String::new(), link: link.into(), environment, tables }
    }

    #[test]
    fn redoubt_is_compared_with_the_best_peer_in_the_right_direction() {
        for (title, row, expected) in [
            ("Time, µs", "x | 6 | 4 | 3 | 1", Some(("Valkey 9.1", 2.0))),
            ("Time, µs", "x | 1 (9) | 4 (1) | killed | 1", Some(("Redis 8.8", 0.25))),
            ("Operations per second", "x | 2 | 8 | 4 | 99", Some(("Redis 8.8", 4.0))),
            ("Measurement", "VADD per second | 8 | 2 | 4 | 99", Some(("Valkey 9.1", 0.5))),
            ("Measurement", "Phrase query, matches | 8 | 2 | 4 | 1", None),
            ("Time, µs", "x | 6 | | not loaded | 1", None),
            ("Time, µs", "x | 0 | 0 | 0 | 0", None),
        ] {
            let text =
                format!("| {title} | Redoubt | Redis 8.8 | Valkey 9.1 | Ratio |\n|-|\n| {row} |");
            let table = &Table::all(&text)[0];
            let found = compare(table, &table.rows[0]).map(|result| (result.peer, result.factor));
            assert_eq!(found, expected, "{title}: {row}");
        }
    }

    #[test]
    fn each_workload_is_listed_once_with_its_worst_loss() {
        let table =
            |title: &str, rows: &str| format!("| {title} | Redoubt | etcd |\n|-|\n{rows}\n\n");
        let losing = table("p50", "| a | 20 | 10 |\n| b | 30 | 10 |\n| c | 104 | 100 |")
            + &table("p99", "| a | 40 | 10 |");
        let text = describe(&[
            block("L", &losing),
            block("W", &table("p50", "| a | 1 | 2 |")),
            block("Without peers", "| T | Plain |\n|-|\n| a | 1 |"),
        ]);
        let expected = "--:|\n| L: 3 of 4 | a (p99) | 40 | 10 (etcd) | 4.00 |\n\
                        |  | b (p50) | 30 | 10 (etcd) | 3.00 |\n\nNo such result: W.";
        assert!(text.ends_with(expected), "{text}");
    }
}
