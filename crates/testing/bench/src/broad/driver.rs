//! Prepares a server for a workload of the broad benchmark, and generates the workload's traffic.

use super::cases::{Case, Traffic};
use super::notation::templates;
use crate::generator::{self, connect};
use crate::report::Sample;
use crate::server::Server;
use crate::workload::Template;
use crate::{BenchContext, Plan, bullmq};
use base::clock::monotonic_us;
use base::random::Random;
use benchmark::connections::Connections;
use harness::failure::{Outcome, ensure};
use harness::setup::peers;
use harness::wire::{ValueExt, Wire};
use std::time::Duration;

/// The reply timeout.
const REPLY_MS: u64 = 30_000;
/// The maximum number of idle connections per server. One process opens those of all 3 servers, and its open file limit
/// may be as low as 16,384.
const IDLE_MAX: usize = 5_000;

/// Returns whether the server at `port` has the first command of the workload.
pub(super) fn is_supported(port: u16, case: &Case) -> Outcome<bool> {
    let name = case.requests.split(' ').next().filter(|name| !name.is_empty());
    name.map_or(Ok(true), |name| peers::has_command(&mut Wire::open(port, REPLY_MS, None)?, name))
}

/// The clients of one workload on one server.
pub(super) struct Driver {
    port: u16,
    traffic: Traffic,
    connections: Connections,
    /// The requests of one operation.
    requests: Vec<Template>,
    /// The request with which a consumer waits.
    waits: Vec<Template>,
    keys: u64,
    random: Random,
    batch: Vec<u8>,
}

impl Driver {
    /// Loads the workload's data and opens its connections.
    pub(super) fn new(port: u16, case: &Case, with: &BenchContext<'_>) -> Outcome<Driver> {
        let keys = case.keys.unwrap_or(with.plan.keys);
        let mut wire = Wire::open(port, REPLY_MS, None)?;
        let sha = match case.script {
            "" => String::new(),
            library if library.starts_with("#!") => wire.ok(&["FUNCTION", "LOAD", library])?.text(),
            script => wire.ok(&["SCRIPT", "LOAD", script])?.text(),
        };
        for (line, template) in case.setup.split(" | ").zip(templates(case.setup, &sha)) {
            generator::fill_with(port, &template, if line.contains("{key}") { keys } else { 1 })?;
        }
        let (count, waits) = match case.traffic {
            Traffic::Requests { connections, .. } => (connections, ""),
            Traffic::Idle => (1 + with.idle.min(IDLE_MAX), ""),
            Traffic::Subscribers(count, wait) | Traffic::Consumers(count, wait) => {
                (1 + count, wait)
            }
            Traffic::Churn | Traffic::BullMq(_) => (0, ""),
        };
        let mut driver = Driver {
            port,
            traffic: case.traffic,
            connections: Connections::new()?,
            requests: templates(case.requests, &sha),
            waits: templates(waits, &sha),
            keys,
            random: Random::from_seed(with.plan.seed),
            batch: Vec::new(),
        };
        for at in 0..count {
            driver.connections.open(at, connect(port, None)?, Vec::new(), 0, false)?;
        }
        if let Traffic::Subscribers(count, _) = case.traffic {
            driver.send_waits(count)?;
            driver.await_batches(count)?;
        }
        Ok(driver)
    }

    /// Warms up and takes one sample.
    pub(super) fn measure(&mut self, server: &mut Server, plan: Plan) -> Outcome<Sample> {
        if let Traffic::BullMq(step) = self.traffic {
            return self.measure_jobs(server, step);
        }
        self.run(plan.warm_ms)?;
        let before_ns = server.cpu_ns()?;
        let began_us = monotonic_us();
        let operations = self.run(plan.window_ms)?;
        let elapsed_us = monotonic_us() - began_us;
        let cpu_ns = server.cpu_ns()?.saturating_sub(before_ns);
        Ok(Sample { operations, elapsed_us, cpu_ns, p50_us: 0, p99_us: 0 })
    }

    fn measure_jobs(&self, server: &mut Server, step: &str) -> Outcome<Sample> {
        bullmq::prepare(self.port, step, bullmq::JOBS)?;
        let before_ns = server.cpu_ns()?;
        let sample = bullmq::run(self.port, step, bullmq::JOBS)?;
        Ok(Sample { cpu_ns: server.cpu_ns()?.saturating_sub(before_ns), ..sample })
    }

    /// Generates traffic for at least `span_ms`, and returns the number of operations.
    fn run(&mut self, span_ms: u64) -> Outcome<u64> {
        let end_us = monotonic_us() + span_ms * 1000;
        let mut operations = 0;
        while operations == 0 || monotonic_us() < end_us {
            operations += match self.traffic {
                Traffic::Requests { connections, pipeline } => {
                    self.saturate(connections, pipeline, end_us)?
                }
                Traffic::Idle => self.saturate(1, 1, end_us)?,
                Traffic::Subscribers(count, _) => self.publish(count)?,
                Traffic::Consumers(count, _) => {
                    self.send_waits(count)?;
                    self.send(0, count)?;
                    self.await_batches(1 + count)?;
                    count
                }
                Traffic::Churn | Traffic::BullMq(_) => {
                    let mut wire = Wire::open(self.port, REPLY_MS, None)?;
                    wire.ok(&["PING"])?;
                    wire.ok(&["QUIT"])?;
                    1
                }
            };
        }
        Ok(operations as u64)
    }

    fn saturate(&mut self, connections: usize, pipeline: usize, end_us: u64) -> Outcome<usize> {
        (0..connections).try_for_each(|at| self.send(at, pipeline))?;
        let mut batches = connections;
        while monotonic_us() < end_us {
            let at = self.next_complete()?;
            self.send(at, pipeline)?;
            batches += 1;
        }
        self.await_batches(connections)?;
        Ok(batches * pipeline)
    }

    /// Publishes a batch of messages and waits until every subscriber has received them.
    fn publish(&mut self, subscribers: usize) -> Outcome<usize> {
        const MESSAGES: usize = 16;
        for at in 1..=subscribers {
            self.connections.send(at, b"", MESSAGES as u64, 0)?;
        }
        self.send(0, MESSAGES)?;
        self.await_batches(1 + subscribers)?;
        Ok(MESSAGES)
    }

    /// Sends the requests of `operations` operations on connection `at`.
    fn send(&mut self, at: usize, operations: usize) -> Outcome {
        self.batch.clear();
        for request in (0..operations).flat_map(|_| &self.requests) {
            request.append(&mut self.batch, || self.random.below(self.keys));
        }
        Ok(self.connections.send(at, &self.batch, (operations * self.requests.len()) as u64, 0)?)
    }

    /// Makes the `count` connections after the first one subscribe or block.
    fn send_waits(&mut self, count: usize) -> Outcome {
        self.batch.clear();
        self.waits.iter().for_each(|wait| wait.append(&mut self.batch, || 0));
        Ok((1..=count).try_for_each(|at| self.connections.send(at, &self.batch, 1, 0))?)
    }

    fn await_batches(&mut self, count: usize) -> Outcome {
        (0..count).try_for_each(|_| self.next_complete().map(drop))
    }

    /// Waits until a connection has received all replies to its batch, and returns its index.
    fn next_complete(&mut self) -> Outcome<usize> {
        let end_us = monotonic_us() + REPLY_MS * 1000;
        loop {
            let Some(replies) = self.connections.poll(Duration::from_millis(100))? else {
                ensure(monotonic_us() < end_us, || "timed out waiting for a reply".to_owned())?;
                continue;
            };
            ensure(!replies.has_null, || "a key that should exist is missing".to_owned())?;
            if replies.is_complete {
                return Ok(replies.at);
            }
        }
    }
}
