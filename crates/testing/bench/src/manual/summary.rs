//! The summaries in the manual and in the README, which are derived from the tables of the production and memory benchmarks.

use super::pages::Block;
use crate::memory;
use crate::production::{BASELINE_MEAN, MEAN, RATIOS, is_replicated};
use crate::report::{table_header, table_row};
use harness::failure::{Failure, Outcome};

/// The summarized columns of the table of ratios, and whether a higher value is better in each.
pub const METRICS: [(&str, bool); 3] =
    [("Throughput", true), ("Primary's CPU time", false), ("p99 latency", false)];
/// The title of the table with the throughput.
const THROUGHPUT: &str = "Throughput, operations per second";
/// The workloads that the README shows between the best and the worst.
const TYPICAL: [&str; 3] = ["SET EX, 50 clients", "BullMQ, processing jobs", "GET, 50 clients"];

/// The name of the mean of the baseline, which in the manual is the README's build.
const RELEASE_MEAN: &str = "The same with `cargo build --release`";

/// The results of a workload, or their mean.
pub struct Row<'a> {
    /// The name of the workload.
    pub name: &'a str,
    /// Redoubt's operations per second.
    pub rate: Option<f64>,
    /// The ratio to the better peer in each of [`METRICS`].
    pub ratios: [Option<f64>; 3],
}

impl Row<'_> {
    /// Formats the ratios. Those in which Redoubt is worse are bold.
    fn cells(&self) -> impl Iterator<Item = String> {
        self.ratios.into_iter().zip(METRICS).map(|(ratio, (_, is_higher_better))| match ratio {
            Some(ratio) if is_loss(ratio, is_higher_better) => format!("**{ratio:.2}**"),
            Some(ratio) => format!("{ratio:.2}"),
            None => String::new(),
        })
    }
}

/// Returns whether Redoubt is worse than the peer at `ratio`.
pub fn is_loss(ratio: f64, is_higher_better: bool) -> bool {
    if is_higher_better { ratio < 1.0 } else { ratio > 1.0 }
}

/// Formats the mean, the best and the worst of the memory benchmark for the README.
pub fn memory_for_readme(blocks: &[Block]) -> Outcome<String> {
    let tables =
        blocks.iter().filter(|block| block.name == "memory").flat_map(|block| &block.tables);
    let mut text = table_header("Resident memory", &["Geometric mean", "Best", "Worst"]);
    for (title, name) in
        memory::TITLES.into_iter().zip(["After the load", "After an hour's worth of changes"])
    {
        let missing = || Failure::new(format!("`memory` has no table \"{title}\" with a mean"));
        let table = tables.clone().find(|table| table.header[0] == title).ok_or_else(missing)?;
        let mean = table.value(MEAN, memory::RATIO).ok_or_else(missing)?;
        let ratios = table.rows.iter().filter_map(|row| table.value(&row[0], memory::RATIO));
        let summary = [mean, ratios.clone().fold(mean, f64::min), ratios.fold(mean, f64::max)];
        text += &table_row(name, summary.map(|ratio| format!("{ratio:.2}")));
    }
    Ok(text)
}

/// The mean and all workloads.
pub struct Summary<'a> {
    host: &'a str,
    rows: Vec<Row<'a>>,
}

impl<'a> Summary<'a> {
    /// Reads the block of the production benchmark.
    pub fn of(blocks: &'a [Block]) -> Outcome<Summary<'a>> {
        let block = blocks.iter().find(|block| block.name == "production");
        let block = block.ok_or_else(|| Failure::new("no page has the block `production`"))?;
        let table = |title: &str| {
            let table = block.tables.iter().find(|table| table.header[0] == title);
            table.ok_or_else(|| Failure::new(format!("`production` has no table \"{title}\"")))
        };
        let ratios = table(RATIOS)?;
        let rates = table(THROUGHPUT)?;
        let rows = ratios.rows.iter().map(|row| Row {
            name: if row[0] == BASELINE_MEAN { RELEASE_MEAN } else { &row[0] },
            rate: rates.value(&row[0], "Redoubt"),
            ratios: METRICS.map(|(label, _)| ratios.value(&row[0], label)),
        });
        Ok(Summary { host: &block.environment.host, rows: rows.collect() })
    }

    /// Returns the mean and the workloads that it covers.
    pub fn replicated(&self) -> Vec<&Row<'a>> {
        self.rows.iter().filter(|row| row.name == MEAN || is_replicated(row.name)).collect()
    }

    /// Formats all workloads.
    pub fn for_manual(&self) -> String {
        let labels = [&["Redoubt, operations per second"][..], &METRICS.map(|it| it.0)].concat();
        let mut text = table_header("Workload", &labels);
        for row in &self.rows {
            let rate = row.rate.map_or_else(String::new, |rate| format!("{rate:.0}"));
            text += &table_row(row.name, [rate].into_iter().chain(row.cells()));
        }
        format!("{text}\nHost: {}.", self.host)
    }

    /// Formats the mean, the workloads with the best and the worst throughput, and a few typical ones.
    pub fn for_readme(&self) -> String {
        let (means, mut rows): (Vec<_>, Vec<_>) =
            self.replicated().into_iter().partition(|row| row.name == MEAN);
        let throughput = |row: &Row<'_>| row.ratios[0].unwrap_or(f64::NAN);
        rows.sort_by(|one, other| throughput(other).total_cmp(&throughput(one)));
        let mut text = table_header("Workload", &METRICS.map(|it| it.0));
        for mean in means {
            text +=
                &table_row(&format!("Geometric mean of {} workloads", rows.len()), mean.cells());
        }
        if let Some(mean) = self.rows.iter().find(|row| row.name == RELEASE_MEAN) {
            text += &table_row(mean.name, mean.cells());
        }
        for (index, row) in rows.iter().enumerate() {
            let prefix = match index {
                0 => "Best: ",
                _ if index + 1 == rows.len() => "Worst: ",
                _ if TYPICAL.contains(&row.name) => "",
                _ => continue,
            };
            text += &table_row(&format!("{prefix}{}", row.name), row.cells());
        }
        format!("{text}\nHost: {}, shared by the servers and the load generator.", self.host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manual::environment::Environment;
    use crate::manual::table::Table;

    const TABLES: &str = "\
| Ratio to the better peer | Primary's CPU time | Throughput | p99 latency |
|-|
| **Geometric mean** | 0.90 | 1.10 | 1.00 |
| Geometric mean of the baseline | 0.95 | 1.02 | 1.01 |
| SET of 10 KB | 1.25 | 0.80 | 0.70 |
| Queue script | 0.95 | 1.05 | 0.90 |
| GET, 50 clients | 0.85 | 1.20 | 1.50 |
| Cluster node | 0.50 | 2.00 | 0.60 |
| Saturated server, LPOS | 0.10 | 9.00 |  |

| Throughput, operations per second | Redoubt | Redis 8.8 |
|-|
| SET of 10 KB | 800 | 1000 |";

    #[test]
    fn losses_are_bold_and_the_readme_has_the_extremes_of_the_replicated_workloads() {
        let environment = Environment { host: "H".into(), ..Environment::default() };
        let tables = Table::all(TABLES);
        let blocks =
            [Block { name: "production".into(), link: String::new(), environment, tables }];
        let summary = Summary::of(&blocks).unwrap();
        let manual = summary.for_manual();
        assert!(
            manual.contains("| SET of 10 KB | 800 | **0.80** | **1.25** | 0.70 |\n"),
            "{manual}"
        );
        assert!(manual.contains("| Saturated server, LPOS |  | 9.00 | 0.10 |  |\n"), "{manual}");
        let expected = "\
| Geometric mean of 4 workloads | 1.10 | 0.90 | 1.00 |
| The same with `cargo build --release` | 1.02 | 0.95 | **1.01** |
| Best: Cluster node | 2.00 | 0.50 | 0.60 |
| GET, 50 clients | 1.20 | 0.85 | **1.50** |
| Worst: SET of 10 KB | **0.80** | **1.25** | 0.70 |

Host: H,";
        assert!(summary.for_readme().contains(expected), "{}", summary.for_readme());
    }
}
