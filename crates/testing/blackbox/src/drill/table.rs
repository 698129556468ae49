//! Prints the results of a drill as a Markdown table, one row per run.

use super::writers::Report;
use super::{Plan, Run};
use harness::setup::clients::Client;

/// All runs so far.
pub struct Table<'a> {
    label: String,
    plan: Plan<'a>,
    clients: usize,
    runs: Vec<Run>,
    acknowledged: u64,
    lost: u64,
}

impl<'a> Table<'a> {
    /// Prints the table header. `clients` are in the order of [`Run::clients_ms`].
    pub fn new(label: &str, plan: Plan<'a>, clients: &[Client]) -> Table<'a> {
        let fault = if plan.freeze { "links frozen, then kill -9" } else { "kill -9" };
        println!(
            "\n{label}: {fault} of the primary's node, down-after {} ms\n",
            plan.down_after_ms
        );
        print!("| run | kill to first accepted write, ms |");
        for client in clients {
            print!(" {}, ms |", client.library());
        }
        println!(" full syncs |\n|{}", "---|".repeat(3 + clients.len()));
        let label = label.to_owned();
        let clients = clients.len();
        Table { label, plan, clients, runs: Vec::new(), acknowledged: 0, lost: 0 }
    }

    /// Adds and prints a run.
    pub fn row(&mut self, number: u32, run: &Run) {
        print!("| {number} | {} |", run.gap_ms);
        for ms in &run.clients_ms {
            print!(" {ms} |");
        }
        println!(" {} |", run.full_syncs);
        self.runs.push(run.clone());
    }

    /// Adds a client's final report.
    pub fn add(&mut self, report: &Report) {
        self.acknowledged += report.acknowledged;
        self.lost += report.lost;
    }

    /// Prints p50 and the maximum of each column.
    pub fn summary(&self) {
        for (name, pick) in [("p50", median as fn(Vec<u64>) -> u64), ("max", maximum)] {
            print!("| **{name}** | {} |", pick(self.gaps()));
            for client in 0..self.clients {
                let ms = self.runs.iter().filter_map(|run| run.clients_ms.get(client).copied());
                print!(" {} |", pick(ms.collect()));
            }
            println!(" {} |", pick(self.runs.iter().map(|run| run.full_syncs).collect()));
        }
        let (p50, max) = self.gap();
        let kind = match () {
            () if self.plan.freeze => " (links frozen)",
            () if self.plan.mixed => " (with Redis in the group)",
            () => "",
        };
        println!(
            "\n{}{kind}: kill to first accepted write p50 {p50} ms, max {max} ms, {} lost of {} \
             acknowledged in {} runs\n",
            self.label,
            self.lost,
            self.acknowledged,
            self.runs.len()
        );
    }

    /// Returns the median and the maximum time from a kill to the first accepted write.
    pub fn gap(&self) -> (u64, u64) {
        (median(self.gaps()), maximum(self.gaps()))
    }

    /// Returns the longest recovery time of any client.
    pub fn slowest_client(&self) -> u64 {
        maximum(self.runs.iter().flat_map(|run| run.clients_ms.clone()).collect())
    }

    /// Returns the number of full syncs in all runs.
    pub fn full_syncs(&self) -> u64 {
        self.runs.iter().map(|run| run.full_syncs).sum()
    }

    /// Returns the number of lost writes in all runs.
    pub fn lost(&self) -> u64 {
        self.lost
    }

    fn gaps(&self) -> Vec<u64> {
        self.runs.iter().map(|run| run.gap_ms).collect()
    }
}

fn median(mut values: Vec<u64>) -> u64 {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or(0)
}

fn maximum(values: Vec<u64>) -> u64 {
    values.into_iter().max().unwrap_or(0)
}
