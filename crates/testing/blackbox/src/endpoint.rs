//! `cargo xtask endpoint`: real clients use the endpoint of 3 shards with replicas as if it were a single server.
//!
//! Each check has its own servers, and runs a program in `tests/endpoint` that fails on a wrong reply. The test suite of
//! redis-py has fixed addresses such as port 6379, so it runs in a private network namespace, which requires root.

use clap::ValueEnum;
use clap::builder::PossibleValue;
use harness::deployment::{Deployment, Options};
use harness::failure::{During, Outcome, ensure};
use harness::firewall::{self, Firewall};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::setup::{endpoint as clients, workers};
use harness::subject::Binary;
use harness::verdicts::Verdicts;
use harness::{shards, workspace};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The port that the tests of redis-py connect to.
const REDIS_PY_PORT: u16 = 6379;
/// The timeout for one client program.
const CLIENT_MS: u64 = 1_800_000;
/// Long enough that a busy host causes no unplanned failover.
const NODE_TIMEOUT_MS: u64 = 15_000;

/// The options of the task.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    binary: Binary,
    /// Run only these checks
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    only: Vec<Check>,
    /// The RESP version in the test suite of redis-py
    #[arg(long, default_value = "3", value_parser = ["2", "3"])]
    protocol: String,
    /// Set by the task when it runs itself in a network namespace
    #[arg(long = "inside", hide = true)]
    is_in_namespace: bool,
}

/// A client and the endpoint that it uses.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Check {
    Spring,
    Celery,
    Rueidis,
    Glide,
    GlideReplica,
    RedisPy,
}

/// Runs the task from the command line.
///
/// # Errors
/// Returns an error if an argument is invalid or a check fails.
pub fn task(arguments: &Arguments) -> Outcome {
    let program = arguments.binary.resolve()?;
    if arguments.is_in_namespace {
        Firewall::new()?;
        return redis_py(&program, &arguments.protocol);
    }
    let mut verdicts = Verdicts::default();
    let is_selected = |check: &&Check| arguments.only.is_empty() || arguments.only.contains(check);
    for check in Check::value_variants().iter().filter(is_selected) {
        let value = check.to_possible_value();
        let name = value.as_ref().map(PossibleValue::get_name).unwrap_or_default();
        let scratch = workspace::scratch(&format!("endpoint-{name}"))?;
        let outcome = match check {
            Check::Spring => on_cluster(clients::spring(), &program, &scratch),
            Check::Celery => celery(&program, &scratch),
            Check::Rueidis => rueidis(&program, &scratch),
            Check::Glide => on_cluster(glide(), &program, &scratch),
            Check::GlideReplica => glide_on_replica(&program, &scratch),
            // The namespace has no route to the registry.
            Check::RedisPy => {
                clients::redis_py_source().and_then(|_| firewall::rerun_in_namespace())
            }
        };
        let outcome = outcome.during(|| format!("logs in {}", scratch.display()));
        verdicts.outcome(&format!("endpoint: {name}"), outcome);
    }
    verdicts.finish()
}

/// Starts a cluster whose first primary has an endpoint on `port`. All nodes also have `extra_settings`.
fn start_cluster(
    program: &Program,
    directory: &Path,
    port: u16,
    extra_settings: &[&str],
) -> Outcome<Deployment> {
    let mut settings =
        vec!["cluster-databases 16".to_owned(), format!("cluster-node-timeout {NODE_TIMEOUT_MS}")];
    settings.extend(extra_settings.iter().copied().map(str::to_owned));
    let overrides = vec![(0, format!("endpoint-port {port}"))];
    Deployment::start(program, directory, &Options { settings, overrides, ..shards::options() })
}

/// Runs a client program to completion, and returns its output.
fn run_client(client: Command, log: &Path) -> Outcome<String> {
    let status = Process::start(client, log)?.wait(CLIENT_MS)?;
    let output = fs::read_to_string(log)?;
    ensure(status.success(), || format!("the client failed with {status}\n{output}"))?;
    Ok(output)
}

/// Runs a client whose only argument is the port of the endpoint.
fn on_cluster(client: Outcome<Command>, program: &Program, scratch: &Path) -> Outcome {
    let mut client = client?;
    let port = ports::free(1)?;
    let _cluster = start_cluster(program, scratch, port, &[])?;
    client.arg(port.to_string());
    run_client(client, &scratch.join("client.log")).map(drop)
}

fn celery(program: &Program, scratch: &Path) -> Outcome {
    let python = workers::python()?;
    let port = ports::free(1)?;
    let _cluster =
        start_cluster(program, scratch, port, &["cluster-initial-placement-rules celery"])?;
    let command = |arguments: &[&str]| {
        let mut command = Command::new(&python);
        command.args(arguments).current_dir(clients::programs());
        command.env("ENDPOINT_PORT", port.to_string());
        command
    };
    let worker = command(&["-m", "celery", "--app=celery_app", "worker", "--concurrency=2"]);
    let _worker = Process::start(worker, &scratch.join("worker.log"))?;
    run_client(command(&["celery_app.py"]), &scratch.join("client.log")).map(drop)
}

/// Lets the client promote every replica. The first switchover demotes the node of the endpoint.
fn rueidis(program: &Program, scratch: &Path) -> Outcome {
    let mut client = clients::rueidis()?;
    let port = ports::free(1)?;
    let cluster = start_cluster(program, scratch, port, &[])?;
    client.arg(port.to_string());
    client.args(cluster.topology.shards.iter().map(|shard| shard[1].to_string()));
    run_client(client, &scratch.join("client.log")).map(drop)
}

fn glide() -> Outcome<Command> {
    let mut client = Command::new(clients::python()?);
    client.arg(clients::programs().join("glide_client.py"));
    Ok(client)
}

/// Runs valkey-glide on the endpoint of a replica without a cluster.
fn glide_on_replica(program: &Program, scratch: &Path) -> Outcome {
    let mut client = glide()?;
    let port = ports::free(1)?;
    let primary = Node::server(program, &scratch.join("primary"), ports::free(1)?, &[])?;
    let settings = [format!("endpoint-port {port}")];
    let replica = Node::server(program, &scratch.join("replica"), ports::free(1)?, &settings)?;
    replica.follow(primary.port)?;
    client.arg(port.to_string());
    run_client(client, &scratch.join("client.log")).map(drop)
}

/// Runs the test suite of redis-py on the endpoint, and then its failed tests on a single server at the same address.
fn redis_py(program: &Program, protocol: &str) -> Outcome {
    let python = clients::python()?;
    let source = clients::redis_py_source()?;
    let scratch = workspace::scratch("endpoint-redis-py")?;
    let run_stage = |stage: &str| {
        let mut client = Command::new(&python);
        client.arg(clients::programs().join("redis_py_suite.py")).args([stage, protocol]);
        client.arg(&scratch).current_dir(&source);
        run_client(client, &scratch.join(format!("{stage}.log")))
    };
    let cluster = start_cluster(program, &scratch, REDIS_PY_PORT, &[])?;
    run_stage("endpoint")?;
    drop(cluster);
    let _server = Node::server(program, &scratch.join("single"), REDIS_PY_PORT, &[])?;
    run_stage("baseline")?;
    print!("{}", run_stage("compare")?);
    Ok(())
}
