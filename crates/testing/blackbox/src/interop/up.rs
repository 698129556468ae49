//! Tests `redoubt up` with user errors, shutdown, restart and the brief loss of a node.
//!
//! If `up` cannot start, it must print one line to standard error, exit with code 1, and leave no process running.

use super::CaseContext;
use base::clock;
use harness::deployment::{self, Deployment, NODES, Options};
use harness::failure::{Failure, Outcome, ensure};
use harness::process::{self, Process};
use harness::wait;
use harness::wire::Wire;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};

/// The timeout for `up` to fail.
const REFUSE_MS: u64 = 15_000;
/// The timeout for a group to report that it is ready.
const READY_MS: u64 = 60_000;
/// The number of keys that must survive.
const KEYS: usize = 1_000;

fn up(context: &CaseContext, directory: &Path, port: u16, sentinel_port: u16) -> Command {
    let mut command = context.redoubt.command();
    command.arg("up").arg("--dir").arg(directory);
    command.args(["--port", &port.to_string(), "--sentinel-port", &sentinel_port.to_string()]);
    command
}

/// Runs `up` and checks that it fails cleanly.
fn refuses(context: &CaseContext, mut command: Command, ports: &[u16]) -> Outcome {
    let out = context.directory.join("refused.out");
    let err = context.directory.join("refused.err");
    command.stdin(Stdio::null());
    let mut process = Process::piped(command, &err)?;
    let mut pipe = process.output().ok_or_else(|| Failure::new("the child process has no pipe"))?;
    let status = process.wait(REFUSE_MS)?;
    std::io::copy(&mut pipe, &mut fs::File::create(&out)?)?;
    let output = fs::read_to_string(&err)?;
    ensure(status.code() == Some(1), || format!("exited with {status}: {output}"))?;
    let lines = output.lines().filter(|line| !line.trim().is_empty()).count();
    ensure(lines == 1, || format!("{lines} lines instead of one: {output}"))?;
    let free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    wait::until("free ports", 2_000, || ports.iter().all(free).then_some(()))
        .map_err(|_| Failure::new("a process was left running"))
}

/// One of the server ports is in use.
pub fn port_in_use(context: &CaseContext) -> Outcome {
    let port = ports::free(NODES)?;
    let sentinel_port = ports::free(NODES)?;
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 1))?;
    let command = up(context, &context.directory.join("group"), port, sentinel_port);
    refuses(
        context,
        command,
        &[port, port + 2, sentinel_port, sentinel_port + 1, sentinel_port + 2],
    )
}

/// One of the sentinel ports is in use.
pub fn sentinel_port_in_use(context: &CaseContext) -> Outcome {
    let port = ports::free(NODES)?;
    let sentinel_port = ports::free(NODES)?;
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, sentinel_port + 2))?;
    let command = up(context, &context.directory.join("group"), port, sentinel_port);
    refuses(context, command, &[port, port + 1, port + 2, sentinel_port, sentinel_port + 1])
}

/// The directory cannot be created, even by root, because its parent is a file.
pub fn directory_not_writable(context: &CaseContext) -> Outcome {
    let port = ports::free(NODES)?;
    let sentinel_port = ports::free(NODES)?;
    let file = context.directory.join("file");
    fs::write(&file, "not a folder")?;
    let command = up(context, &file.join("group"), port, sentinel_port);
    refuses(context, command, &[port, port + 1, port + 2])
}

/// A second `up` on the same directory fails, and the first keeps running.
pub fn twice(context: &CaseContext) -> Outcome {
    let directory = context.directory.join("group");
    let group = Deployment::up(&context.redoubt, &directory, &Options::default())?;
    let port = ports::free(NODES)?;
    let sentinel_port = ports::free(NODES)?;
    refuses(context, up(context, &directory, port, sentinel_port), &[port, port + 1, port + 2])?;
    group.ready().map(drop)
}

/// Starts `up` with the first server port and the first sentinel port, and waits until it reports that the group is
/// ready.
pub(super) fn started(
    context: &CaseContext,
    directory: &Path,
    port: u16,
    sentinel_port: u16,
    options: &[&str],
) -> Outcome<Process> {
    let log = context.directory.join(format!("up-{}.log", clock::unix_us()));
    let mut command = up(context, directory, port, sentinel_port);
    command.args(options);
    let process = Process::start(command, &log)?.with_graceful_stop();
    wait::until("`group mymaster ready: primary ...`", READY_MS, || {
        let output = fs::read_to_string(&log).ok()?;
        output.contains("group mymaster ready: primary 127.0.0.1:").then_some(())
    })?;
    Ok(process)
}

fn primary_of(port: u16) -> Option<Wire> {
    (0..NODES).find_map(|node| {
        let mut wire = Wire::open(port + node, 1_000, None).ok()?;
        let role = wire.info("replication", "role").ok()?;
        (role == "master").then_some(wire)
    })
}

fn fill(wire: &mut Wire) -> Outcome {
    let sets: Vec<Vec<String>> =
        (0..KEYS).map(|key| vec!["SET".into(), format!("key:{key}"), key.to_string()]).collect();
    wire.pipeline(&sets)?;
    wire.ok(&["WAIT", "2", "5000"]).map(drop)
}

fn size_of(port: u16) -> Option<usize> {
    let reply = Wire::open(port, 1_000, None).ok()?.ok(&["DBSIZE"]).ok()?;
    usize::try_from(reply.as_integer()?).ok()
}

/// Checks that data and roles survive a graceful shutdown and a restart.
pub fn resumes(context: &CaseContext) -> Outcome {
    let directory = context.directory.join("group");
    let port = ports::free(NODES)?;
    let sentinel_port = ports::free(NODES)?;
    let mut first = started(context, &directory, port, sentinel_port, &[])?;
    let mut primary = primary_of(port).ok_or_else(|| Failure::new("no primary"))?;
    fill(&mut primary)?;
    let status = first.terminate()?;
    ensure(status.success(), || format!("up exited with {status}"))?;
    let _second = started(context, &directory, port, sentinel_port, &[])?;
    for node in 0..NODES {
        wait::until("the data after another start", READY_MS, || {
            (size_of(port + node) == Some(KEYS)).then_some(())
        })?;
    }
    Ok(())
}

/// Checks that SIGTERM stops every node, and that each node saves its data.
pub fn stops(context: &CaseContext) -> Outcome {
    let directory = context.directory.join("group");
    let port = ports::free(NODES)?;
    let sentinel_port = ports::free(NODES)?;
    let mut first = started(context, &directory, port, sentinel_port, &[])?;
    let ids: Vec<i32> = (0..NODES)
        .map(|node| deployment::pid_of(&directory, port + node))
        .collect::<Outcome<_>>()?;
    let mut primary = primary_of(port).ok_or_else(|| Failure::new("no primary"))?;
    fill(&mut primary)?;
    first.terminate()?;
    ensure(!ids.iter().any(|id| process::is_alive(*id)), || "a node was left running".to_owned())?;
    let saved = fs::read_dir(&directory)?
        .flatten()
        .filter(|entry| entry.path().join("dump.rdb").is_file())
        .count();
    ensure(saved == usize::from(NODES), || format!("{saved} of {NODES} nodes saved"))
}

/// The primary is killed and restarts without its unsaved data before the sentinels detect the failure. Redis would
/// serve as an empty primary, and its replicas would discard their data.
pub fn fast_restart(context: &CaseContext) -> Outcome {
    let options =
        Options { down_after_ms: 15_000, failover_timeout_ms: 30_000, ..Options::default() };
    let mut group = Deployment::up(&context.redoubt, &context.directory.join("group"), &options)?;
    let primary = group.ready()?;
    fill(&mut group.server(primary)?)?;
    let replicas: Vec<u16> = (0..NODES).filter(|node| *node != primary).collect();
    group.kill(primary)?;
    let mut least = KEYS;
    wait::until("recovery after a fast restart", 2 * READY_MS, || {
        for node in &replicas {
            least = least.min(size_of(group.port + node).unwrap_or(KEYS));
        }
        let all = (0..NODES).all(|node| size_of(group.port + node) == Some(KEYS));
        (least < KEYS || (all && primary_of(group.port).is_some())).then_some(())
    })?;
    ensure(least == KEYS, || format!("a replica fell to {least} of {KEYS} keys"))?;
    group.ready()?;
    let sizes = (0..NODES).map(|node| size_of(group.port + node));
    ensure(sizes.into_iter().all(|size| size == Some(KEYS)), || "keys are missing".to_owned())
}
