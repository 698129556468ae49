//! The servers of one program in the production benchmark, and one round of measurements on them.

use super::cases::{Case, Setup, Traffic};
use super::events::await_rewrite;
use super::results::Round;
use crate::Plan;
use crate::broad::notation::{template, templates};
use crate::bullmq;
use crate::generator::{self, Generator};
use crate::report::Sample;
use crate::server::{Server, ServerConfig};
use crate::workload::Requests;
use harness::failure::{During, Outcome, ensure};
use harness::program::Program;
use harness::{certificates, wait};
use std::fs::{self, File};
use std::path::Path;

const REPLICAS: u16 = 2;
/// The timeout for a cluster to form, or for a replica to catch up.
const READY_MS: u64 = 60_000;
/// The ACL user of [`Setup::Tls`], and the request that logs in as that user.
const USER: &str = "user app on >secret ~key:* +@read +@write -@dangerous";
const LOGIN: &str = "AUTH app secret";

/// A primary and its replicas.
pub(super) struct Group {
    setup: Setup,
    primary: Server,
    replicas: Vec<Server>,
    /// The SHA-1 of the current workload's script.
    sha: String,
}

/// Returns the settings that differ from the defaults. `bus_port` is used in a cluster.
fn settings(setup: Setup, bus_port: u16) -> Vec<String> {
    let specific: &[&str] = match setup {
        Setup::Saturated => return vec!["appendonly no".to_owned()],
        Setup::Rewriting => return vec!["appendonly yes".to_owned()],
        Setup::Replicated => &[],
        Setup::Cache => &["maxmemory 32mb", "maxmemory-policy allkeys-lru"],
        Setup::Tls => &["tls-replication yes", USER],
        Setup::Cluster => &["cluster-enabled yes", &format!("cluster-port {bus_port}")],
    };
    // A rewrite would fall into only some of the short measurements.
    let common = ["appendonly yes", "auto-aof-rewrite-percentage 0"];
    common.iter().chain(specific).map(|&line| line.to_owned()).collect()
}

impl Group {
    /// Starts the servers and waits until the replicas are in sync.
    pub(super) fn start(program: &Program, directory: &Path, setup: Setup) -> Outcome<Group> {
        let bus_port = ports::free(1)?;
        let is_encrypted = setup == Setup::Tls;
        let config = ServerConfig::unpinned("primary", program, settings(setup, bus_port));
        let mut primary = Server::start(ServerConfig { is_encrypted, ..config }, directory)?;
        let port = primary.encrypted().map_or(primary.port(), |(port, _)| *port).to_string();
        if setup == Setup::Cluster {
            primary.node().query(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"])?;
        }
        let mut replicas = Vec::new();
        for number in 0..if setup == Setup::Saturated { 0 } else { REPLICAS } {
            let mut settings = settings(setup, ports::free(1)?);
            if is_encrypted {
                settings.extend(certificates::settings(directory, ports::free(1)?));
            }
            let config = ServerConfig::unpinned("replica", program, settings);
            let mut replica = Server::start(config, &directory.join(format!("replica-{number}")))?;
            let node = replica.node();
            if setup == Setup::Cluster {
                let id = primary.node().query(&["CLUSTER", "MYID"])?;
                node.query(&["CLUSTER", "MEET", "127.0.0.1", &port, &bus_port.to_string()])?;
                wait::retry("a node to join", || node.query(&["CLUSTER", "REPLICATE", &id]))?;
            } else {
                node.query(&["REPLICAOF", "127.0.0.1", &port])?;
            }
            replicas.push(replica);
        }
        for replica in &mut replicas {
            let node = replica.node();
            node.linked()?;
            // After a full sync, a replica rewrites its AOF.
            await_rewrite(node)?;
        }
        wait::retry("the primary to accept writes", || primary.node().query(&["DEL", "key"]))?;
        Ok(Group { setup, primary, replicas, sha: String::new() })
    }

    /// Replaces the data with that of `case`, and loads its script.
    pub(super) fn prepare(&mut self, case: &Case, keys: u64) -> Outcome {
        let node = self.primary.node();
        node.query(&["FLUSHALL", "SYNC"])?;
        if !case.script.is_empty() {
            self.sha = node.query(&["SCRIPT", "LOAD", case.script])?;
        }
        for template in templates(case.data, &self.sha) {
            generator::fill_with(node.port, &template, keys)?;
        }
        let evicts = node.info("stats", "evicted_keys") != "0";
        ensure(evicts || case.setup != Setup::Cache, || "the cache is not full".to_owned())?;
        self.settle()
    }

    /// Measures one round of the workload that was prepared.
    pub(super) fn measure(&mut self, case: &Case, plan: Plan) -> Outcome<Round> {
        let full_syncs = self.primary.node().info("stats", "sync_full");
        let port = self.primary.port();
        let round = match case.traffic {
            Traffic::BullMq(step) => {
                let jobs = bullmq::JOBS * plan.window_ms / 1000;
                bullmq::prepare(port, step, jobs)?;
                self.timed(|| bullmq::run(port, step, jobs))?
            }
            Traffic::Requests { connections, pipeline, rate } => {
                let mut generator = self.generator(case, plan, connections, pipeline)?;
                let paced = rate.map(|rate| generator.measure_latency(plan.window_ms, rate));
                let paced = paced.transpose()?;
                generator.run(plan.warm_ms)?;
                generator.reset();
                let round = self.timed(|| {
                    let elapsed_us = generator.run(plan.window_ms)?;
                    Ok(generator.sample(elapsed_us, 0))
                })?;
                Round { paced, ..round }
            }
        };
        self.settle()?;
        ensure(full_syncs == self.primary.node().info("stats", "sync_full"), || {
            "a replica fell behind and needed a full sync; use a shorter --window".to_owned()
        })?;
        Ok(round)
    }

    /// Shuts the servers down gracefully.
    pub(super) fn end(self) -> Outcome {
        self.replicas.into_iter().chain([self.primary]).try_for_each(Server::end)
    }

    /// Returns a load generator whose connections have completed their handshakes and logins.
    fn generator(
        &self,
        case: &Case,
        plan: Plan,
        connections: usize,
        pipeline: usize,
    ) -> Outcome<Generator> {
        let mix = case.requests.iter().map(|&(weight, line)| (weight, template(line, &self.sha)));
        let requests = Requests::random(mix.collect(), plan.keys, plan.seed);
        let mut generator = Generator::new(requests, pipeline)?;
        match self.primary.encrypted() {
            Some((port, tls)) => generator.open(connections, *port, Some(tls), Some(LOGIN))?,
            None => generator.open(connections, self.primary.port(), None, None)?,
        }
        if case.setup == Setup::Cache {
            generator.allow_misses();
        }
        generator.run(0)?;
        Ok(generator)
    }

    /// Adds the servers' CPU time to the sample of `load`. It includes the replication that outlasts the load.
    fn timed(&mut self, load: impl FnOnce() -> Outcome<Sample>) -> Outcome<Round> {
        let before_ns = self.cpu_ns()?;
        let sample = load()?;
        let after_ns = self.cpu_ns()?;
        let [primary, group] = [0, 1]
            .map(|at| Sample { cpu_ns: after_ns[at].saturating_sub(before_ns[at]), ..sample });
        Ok(Round { primary, group, paced: None })
    }

    /// Waits for the replicas to catch up, and returns the CPU time of the primary and that of all servers.
    fn cpu_ns(&mut self) -> Outcome<[u64; 2]> {
        self.catch_up()?;
        let cpu_ns = |server: &mut Server| match self.setup {
            // A rewrite runs in a child process or a short-lived thread.
            Setup::Rewriting => {
                await_rewrite(server.node())?;
                Ok(server.process_cpu_us()? * 1000)
            }
            _ => server.cpu_ns(),
        };
        let primary_ns = cpu_ns(&mut self.primary)?;
        let replicas_ns = self.replicas.iter_mut().map(cpu_ns).sum::<Outcome<u64>>()?;
        Ok([primary_ns, primary_ns + replicas_ns])
    }

    fn catch_up(&mut self) -> Outcome {
        let offset = |server: &mut Server| {
            server.node().info("replication", "master_repl_offset").parse::<u64>()
        };
        let end = offset(&mut self.primary).during(|| "read the primary's offset".to_owned())?;
        self.replicas.iter_mut().try_for_each(|replica| {
            wait::until("a replica to catch up", READY_MS, || {
                offset(replica).is_ok_and(|offset| offset >= end).then_some(())
            })
        })
    }

    /// Waits until all writes are replicated and on disk, so that they do not slow down the next group.
    fn settle(&mut self) -> Outcome {
        self.catch_up()?;
        self.replicas.iter_mut().chain([&mut self.primary]).try_for_each(sync_files)
    }
}

/// Writes the AOF of `server` to the disk.
pub(super) fn sync_files(server: &mut Server) -> Outcome {
    // A server without an AOF has no such directory, and a server may delete an old file at any time.
    let entries = fs::read_dir(server.node().directory.join("appendonlydir"));
    let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    Ok(paths.flat_map(File::open).try_for_each(|file| file.sync_data())?)
}
