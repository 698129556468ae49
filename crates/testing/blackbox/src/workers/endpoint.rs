//! Runs [applications with their standalone settings](super::standalone) on the endpoint of 3 shards with replicas.
//!
//! First the slots of every shard move to another one, and every shard switches over. No application may receive an error or
//! lose a job. Then the primary of each shard is killed with SIGKILL and restarted. Every application has to resume, and in
//! lossless mode every acknowledged job has to run, as far as its framework's [`Delivery`] allows.
//!
//! Split transactions would hide a key that a preset misses, so the applications that need them get a cluster of their own.

use super::application::Application;
use super::standalone::{self, Delivery, Standalone};
use harness::deployment::{Deployment, Options};
use harness::failure::{During, Failure, Outcome, ensure};
use harness::program::Program;
use harness::shards::{self, SHARDS, SLOTS};
use harness::verdicts::Verdicts;
use harness::wait::retry;
use harness::wire::ValueExt;
use harness::workspace;
use std::path::Path;

const PRESETS: &str = "arq bullmq celery channels dramatiq rq sidekiq";
/// Long enough that a busy host causes no unplanned failover. Fast failover detects a killed primary earlier.
const NODE_TIMEOUT_MS: u64 = 15_000;
/// The minimum number of jobs that each application completes between two changes of the cluster.
const JOBS_PER_STAGE: u32 = 5;
/// Errors that show a missing placement rule. redis-py removes the code `CROSSSLOT`.
const PLACEMENT_ERRORS: [&str; 4] = ["CROSSSLOT", "CrossSlot", "same slot", "another slot"];
/// Log lines that only SIGKILL may cause. Sidekiq logs `heartbeat:` for a failed one.
const FAILURE_LINES: [&str; 4] = ["Traceback", "Error", "ERROR", "heartbeat:"];

/// A cluster whose first node has the endpoint. That node is a replica when its shard's primary is killed.
struct Cluster {
    deployment: Deployment,
    endpoint_port: u16,
}

/// The applications that have not failed yet.
struct Survivors<'a> {
    applications: Vec<(Standalone, Application)>,
    verdicts: &'a mut Verdicts,
}

/// Runs the applications named in `only`, or all of them, with one verdict each.
pub(super) fn run(
    program: &Program,
    is_lossless: bool,
    only: &[String],
    verdicts: &mut Verdicts,
) -> Outcome {
    for (needs_split, directory) in [(false, "presets"), (true, "split")] {
        let selected = standalone::ALL.into_iter().filter(|standalone| {
            standalone.needs_split == needs_split
                && (only.is_empty() || only.iter().any(|name| name == standalone.name))
        });
        let mut installed = Vec::new();
        for standalone in selected {
            match (standalone.install)() {
                Ok(interpreter) => installed.push((standalone, interpreter)),
                Err(failure) => verdicts.outcome(&verdict(standalone), Err(failure)),
            }
        }
        if installed.is_empty() {
            continue;
        }
        let mode = if is_lossless { "lossless" } else { "asynchronous" };
        let scratch = workspace::scratch(&format!("workers-endpoint-{mode}-{directory}"))?;
        let mut cluster = Cluster::start(program, &scratch, is_lossless, needs_split)?;
        let mut survivors = Survivors { applications: Vec::new(), verdicts };
        for (standalone, interpreter) in installed {
            let launcher = standalone.launcher(interpreter, cluster.endpoint_port);
            let application = Application::launch(standalone.name, launcher, &scratch)?;
            survivors.applications.push((standalone, application));
        }
        run_planned_changes(&cluster, &mut survivors)
            .and_then(|()| run_kills(&mut cluster, survivors))
            .during(|| format!("logs in {}", scratch.display()))?;
    }
    Ok(())
}

fn run_planned_changes(cluster: &Cluster, survivors: &mut Survivors<'_>) -> Outcome {
    survivors.await_progress("at the start");
    for shard in 0..SHARDS {
        cluster.move_slots(shard)?;
        survivors.await_progress(&format!("after the reshard of shard {shard}"));
    }
    for shard in 0..SHARDS {
        cluster.switch_over(shard)?;
        survivors.await_progress(&format!("after the switchover of shard {shard}"));
    }
    survivors.check("before the first kill", |_, application| {
        application.await_jobs(0)?;
        application.check_no_errors()?;
        application.check_logs(&FAILURE_LINES)
    });
    Ok(())
}

fn run_kills(cluster: &mut Cluster, mut survivors: Survivors<'_>) -> Outcome {
    for (standalone, application) in &mut survivors.applications {
        application.is_supervised = standalone.exits_on_disconnect;
    }
    for shard in 0..SHARDS {
        cluster.kill_primary(shard)?;
        survivors.await_progress(&format!("after the kill in shard {shard}"));
    }
    let is_lossless = cluster.deployment.topology.is_lossless;
    survivors.check("at the end", |standalone, application| {
        application.stop_producer();
        application.await_jobs(match standalone.delivery {
            Delivery::AtLeastOnce if is_lossless => 0,
            Delivery::UnacknowledgedPop if is_lossless => SHARDS,
            _ => usize::MAX,
        })?;
        application.await_stragglers()?;
        application.check_logs(&PLACEMENT_ERRORS)
    });
    for (standalone, application) in survivors.applications {
        application.print_counts();
        survivors.verdicts.outcome(&verdict(standalone), Ok(()));
    }
    Ok(())
}

fn verdict(standalone: Standalone) -> String {
    format!(
        "workers: {} survives a reshard, switchovers and kills on the endpoint",
        standalone.name
    )
}

impl Survivors<'_> {
    fn await_progress(&mut self, stage: &str) {
        self.check(stage, |_, application| {
            (0..JOBS_PER_STAGE).try_for_each(|_| application.await_new_job())
        });
    }

    /// Runs `check` on all applications concurrently, and reports and stops those that fail.
    fn check(
        &mut self,
        stage: &str,
        check: impl Fn(Standalone, &mut Application) -> Outcome + Sync,
    ) {
        let outcomes: Vec<Outcome> = std::thread::scope(|scope| {
            let threads: Vec<_> = (self.applications.iter_mut())
                .map(|(standalone, application)| scope.spawn(|| check(*standalone, application)))
                .collect();
            let panicked = |_| Err(Failure::new("the check panicked"));
            threads.into_iter().map(|thread| thread.join().unwrap_or_else(panicked)).collect()
        });
        let mut outcomes = outcomes.into_iter();
        self.applications.retain(|(standalone, _)| {
            let Some(Err(failure)) = outcomes.next() else {
                return true;
            };
            self.verdicts.outcome(&verdict(*standalone), Err(failure).during(|| stage.to_owned()));
            false
        });
    }
}

impl Cluster {
    fn start(
        program: &Program,
        scratch: &Path,
        is_lossless: bool,
        splits_transactions: bool,
    ) -> Outcome<Cluster> {
        let endpoint_port = ports::free(1)?;
        let mut options = Options {
            settings: vec![
                "cluster-databases 16".to_owned(),
                "cluster-fast-failover yes".to_owned(),
                format!("cluster-node-timeout {NODE_TIMEOUT_MS}"),
                format!("cluster-initial-placement-rules {PRESETS}"),
            ],
            overrides: vec![(0, format!("endpoint-port {endpoint_port}"))],
            is_lossless,
            ..shards::options()
        };
        options
            .settings
            .extend(splits_transactions.then(|| "endpoint-split-transactions yes".to_owned()));
        if is_lossless {
            options.shards = vec![vec![0, 3, 6], vec![1, 4, 7], vec![2, 5, 8]];
        }
        Ok(Cluster { deployment: Deployment::start(program, scratch, &options)?, endpoint_port })
    }

    /// Moves the initial slots of `shard` to the next one, except for the first, without which it would become a replica.
    fn move_slots(&self, shard: usize) -> Outcome {
        let topology = &self.deployment.topology;
        let source = self.primary(shard)?;
        let target = self.primary((shard + 1) % SHARDS)?;
        let (first, last, _) = SLOTS[shard];
        let second = (first.parse::<u16>()? + 1).to_string();
        let id = topology.query(target, &["CLUSTER", "MYID"])?.text();
        topology.query(
            source,
            &["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &second, last, "NODE", &id],
        )?;
        retry("the slot migration", || {
            let migrations = topology.query(source, &["CLUSTER", "GETSLOTMIGRATIONS"])?;
            let newest = migrations.items().first();
            ensure(newest.is_some_and(|migration| migration.field("state") == "success"), || {
                harness::wire::shown(&migrations)
            })
        })?;
        topology.agree().map(drop)
    }

    /// Promotes the first replica of `shard`.
    fn switch_over(&self, shard: usize) -> Outcome {
        let topology = &self.deployment.topology;
        let replica = topology.shards[shard][1];
        topology.query(replica, &["CLUSTER", "FAILOVER"])?;
        retry("the switchover", || {
            ensure(self.primary(shard)? == replica, || format!("port {replica} is not promoted"))
        })?;
        topology.agree().map(drop)
    }

    /// Kills the primary of `shard`, and restarts it after the failover.
    fn kill_primary(&mut self, shard: usize) -> Outcome {
        let node = self.primary(shard)? - self.deployment.port;
        ensure(node != 0, || "the node of the endpoint has become a primary again".to_owned())?;
        self.deployment.kill(node)?;
        retry("the failover", || self.primary(shard))?;
        self.deployment.restart(node)?;
        self.deployment.topology.agree().map(drop)
    }

    /// Returns the port of a running primary of `shard`.
    fn primary(&self, shard: usize) -> Outcome<u16> {
        let is_primary = |port: &u16| {
            let wire = self.deployment.server(port - self.deployment.port);
            wire.and_then(|mut wire| wire.info("replication", "role"))
                .is_ok_and(|role| role == "master")
        };
        let primary = self.deployment.topology.shards[shard].iter().copied().find(is_primary);
        primary.ok_or_else(|| Failure::new(format!("shard {shard} has no primary")))
    }
}
