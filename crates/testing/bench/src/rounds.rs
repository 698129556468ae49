//! Runs rounds that measure every workload at every pipeline depth on each server in turn.

use super::generator::{self, Generator, Load};
use super::report::{Report, Sample};
use super::server::{self, Server, ServerConfig};
use super::workload::{Data, Precondition, Template, Workload};
use super::{GENERATOR_CPU, Plan};
use harness::failure::Outcome;
use std::path::Path;

/// An upper bound for the elements that RPOP removes per millisecond.
const TAKEN_PER_MS: u64 = 3_000;
/// The number of elements per RPUSH when preparing the list.
const PUSHED_AT_ONCE: u64 = 100;

/// A set of servers and the workloads to measure on them.
pub struct Comparison<'a> {
    /// The servers to start.
    pub starts: Vec<ServerConfig<'a>>,
    /// The workloads, one per table column.
    pub workloads: Vec<Workload>,
    /// The pipeline depths, one per table.
    pub pipelines: &'a [usize],
    /// The number of connections of the load generator.
    pub connections: usize,
    /// Whether the load generator has a dedicated CPU.
    pub pinned: bool,
}

impl Comparison<'_> {
    /// Runs all rounds. `base` is the index of the baseline server.
    ///
    /// # Errors
    /// Returns an error if a server fails to start or sends an unexpected reply.
    pub fn execute(self, directory: &Path, plan: Plan, base: usize) -> Outcome<Report> {
        let mut servers = Vec::new();
        for (number, start) in self.starts.into_iter().enumerate() {
            let mut server = Server::start(start, &directory.join(number.to_string()))?;
            eprintln!("filling {}", server.label);
            if self.pinned {
                server::pin(GENERATOR_CPU)?;
            } else {
                server::unpin()?;
            }
            fill(&server, &self.workloads, plan)?;
            server.pause()?;
            servers.push(server);
        }
        let labels = servers.iter().map(|server| server.label.clone()).collect();
        let columns = self.workloads.iter().map(|workload| workload.name).collect();
        let mut report = Report::new(labels, columns, self.pipelines.to_vec(), base);
        for round in 0..plan.rounds {
            eprintln!("round {} of {}", round + 1, plan.rounds);
            for &pipeline in self.pipelines {
                for (column, &workload) in self.workloads.iter().enumerate() {
                    let seed = plan.seed + u64::try_from(round)?;
                    let (connections, keys) = (self.connections, plan.keys);
                    let load = Load { workload, connections, pipeline, keys, seed };
                    for turn in 0..servers.len() {
                        let at = (turn + round) % servers.len();
                        let sample = one(&mut servers[at], &load, plan)?;
                        report.add((at, column, pipeline), sample);
                    }
                }
            }
        }
        Ok(report)
    }
}

/// Loads the data that the workloads need, each dataset once.
///
/// # Errors
/// Returns an error if the server rejects a request.
pub fn fill(server: &Server, workloads: &[Workload], plan: Plan) -> Outcome {
    let mut done: Vec<Data> = Vec::new();
    for &data in workloads.iter().flat_map(|workload| workload.data) {
        if !done.contains(&data) {
            generator::fill(server.port(), data, plan.keys)?;
            done.push(data);
        }
    }
    Ok(())
}

/// Resumes a suspended server, measures one load, and suspends the server again.
///
/// # Errors
/// Returns an error if the server sends an unexpected reply.
pub fn one(server: &mut Server, load: &Load, plan: Plan) -> Outcome<Sample> {
    server.resume();
    prepare(server, load.workload.before, plan)?;
    let mut generator = server.generator(load)?;
    let sample = measured(server, &mut generator, plan)?;
    drop(generator);
    server.pause()?;
    Ok(sample)
}

/// Measures a server at saturation.
///
/// # Errors
/// Returns an error if the server sends an unexpected reply.
pub fn measured(server: &mut Server, generator: &mut Generator, plan: Plan) -> Outcome<Sample> {
    generator.run(plan.warm_ms)?;
    generator.reset();
    let before = server.cpu_ns()?;
    let elapsed_us = generator.run(plan.window_ms)?;
    let cpu_ns = server.cpu_ns()?.saturating_sub(before);
    Ok(generator.sample(elapsed_us, cpu_ns))
}

fn prepare(server: &mut Server, before: Precondition, plan: Plan) -> Outcome {
    let (Precondition::Absent(key) | Precondition::LongList(key)) = before else { return Ok(()) };
    server.node().query(&["DEL", key])?;
    if matches!(before, Precondition::LongList(_)) {
        let elements = " {text}".repeat(usize::try_from(PUSHED_AT_ONCE)?);
        let template = Template::new(&format!("RPUSH {key}{elements}"));
        let commands = (plan.warm_ms + plan.window_ms) * TAKEN_PER_MS / PUSHED_AT_ONCE;
        generator::fill_with(server.port(), &template, commands)?;
    }
    Ok(())
}
