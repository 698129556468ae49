//! `redoubt up --roll`: a rolling upgrade of a running group or cluster.
//!
//! This process stops one node at a time, and the supervisor restarts it with this process's binary and the current files.
//! Replicas come first, and the next node waits until all nodes are healthy.
//!
//! Invariant: a primary that has a replica becomes a replica before it exits, so no acknowledged write is lost. In a group, the
//! embedded sentinel performs that switchover on SIGTERM. In a cluster, this process runs CLUSTER FAILOVER first.

use super::certificates::Certificates;
use super::cluster;
use super::existing::ExistingNodes;
use super::files::{NodeFiles, cannot, enter};
use super::group::{self, Node};
use super::observe::{self, NodeView, Role, query};
use super::options::Options;
use super::process::Process;
use super::process_set::NEXT_BINARY;
use super::screen::Screen;
use super::shared::{self, SharedConfig};
use base::Millis;
use client::member::Member;
use rustix::process::Signal;
use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

/// How long a node may take to restart, including loading its data.
const RESTART_TIMEOUT: Millis = Millis(600_000);
/// How long a switchover in a cluster may take before it is requested again.
const SWITCHOVER_MAX: Millis = Millis(10_000);
/// The maximum number of switchover attempts.
const SWITCHOVER_ATTEMPTS: usize = 3;
/// How long a demoted primary keeps running, so that its clients receive MOVED instead of a connection error.
const REDIRECT_PERIOD: Duration = Duration::from_millis(500);
/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Performs a rolling upgrade of the group or cluster in `options.dir`.
///
/// # Errors
/// Returns a one-line error if the upgrade cannot continue. The remaining nodes keep running unchanged.
pub(super) fn run(options: &Options) -> Result<(), String> {
    let dir = options.dir.canonicalize().map_err(|error| cannot("use", &options.dir, &error))?;
    if !group::is_running(&dir) {
        return Err(format!(
            "cannot roll the group in {}: `up` is not running; start it instead",
            dir.display()
        ));
    }
    let shared = options.conf.as_deref().map(|path| SharedConfig::read(path, &dir)).transpose()?;
    let existing = ExistingNodes::load(&dir)?;
    enter(&dir)?;
    check_unchanged(options, shared.as_ref(), &existing, &dir)?;
    let is_encrypted = existing.first().is_some_and(NodeFiles::is_encrypted);
    let tls = is_encrypted.then(|| Certificates::of(&dir).connector()).transpose()?;
    let nodes = existing.iter().map(|(_, files)| Node::of(files, tls.as_ref()));
    let nodes = nodes.collect::<Result<Vec<Node>, String>>()?;
    let is_cluster = existing.is_cluster();
    let mut screen = Screen::default();
    observe::check_access(&nodes.iter().map(observe::server).collect::<Vec<_>>())?;
    let mut views = wait_until_healthy(&nodes, is_cluster)?;
    if is_cluster {
        check_durable(&nodes, &views)?;
    }
    let mut pending: Vec<usize> = (0..nodes.len()).collect();
    // Roles can change during the roll, so the next node is chosen by its current role.
    while let Some(index) =
        pending.iter().copied().min_by_key(|&index| views[index].role == Role::Primary)
    {
        pending.retain(|&other| other != index);
        if is_cluster && views[index].role == Role::Primary {
            switch_over(&nodes, index, &mut screen)?;
        }
        screen.log(&[format!("restarting node-{index}")]);
        views = restart(&nodes, index, is_cluster, &mut screen)?;
    }
    screen.log(&[format!("all {} nodes have been restarted", nodes.len())]);
    Ok(())
}

/// Rejects options that the roll would ignore. Repeating the options that `up` was started with is allowed.
fn check_unchanged(
    options: &Options,
    shared: Option<&SharedConfig>,
    existing: &ExistingNodes,
    dir: &Path,
) -> Result<(), String> {
    if shared.is_some_and(|shared| !shared.is_in(dir)) {
        let copy = dir.join(shared::NAME);
        return Err(format!("--roll cannot change --conf: edit {}, then roll", copy.display()));
    }
    let Some(first) = existing.first() else { return Ok(()) };
    let differs =
        |option: &Option<String>, value: String| option.as_ref().is_some_and(|new| *new != value);
    let changes = [
        ("--tls", options.tls && !first.is_encrypted()),
        ("--lossless", options.lossless && !existing.is_lossless()),
        ("--password", differs(&options.password, first.passwords().0)),
        ("--user", differs(&options.user, first.user())),
    ];
    match changes.iter().find(|(_, is_changed)| *is_changed) {
        Some((name, _)) => {
            Err(format!("--roll cannot change {name}: stop `up`, and start it with {name}"))
        }
        None => Ok(()),
    }
}

/// Refuses to roll a cluster in which a restart would lose the data of a shard.
fn check_durable(nodes: &[Node], views: &[NodeView]) -> Result<(), String> {
    for (index, node) in nodes.iter().enumerate() {
        if views[index].role != Role::Primary || replica_of(nodes, index)?.is_some() {
            continue;
        }
        let is_set_to = |name: &str, value: &str| {
            let reply = query(&mut None, node.server_endpoint(), &["CONFIG", "GET", name]);
            reply.and_then(|reply| observe::field_of(&reply, name)).is_some_and(|set| set == value)
        };
        if is_set_to("save", "") && is_set_to("appendonly", "no") {
            return Err(format!(
                "cannot restart node-{index} without losing its data: add a replica, or enable save or appendonly"
            ));
        }
    }
    Ok(())
}

/// Returns the index of a replica of the cluster's primary `index`, if `nodes` contains one.
fn replica_of(nodes: &[Node], index: usize) -> Result<Option<usize>, String> {
    let members = poll(RESTART_TIMEOUT, || {
        let own =
            nodes.iter().map(|node| cluster::members(node)?.into_iter().find(Member::is_myself));
        own.collect::<Option<Vec<Member>>>()
            .ok_or("a node does not reply to CLUSTER NODES".to_owned())
    })?;
    Ok(members.iter().position(|member| member.primary.as_ref() == Some(&members[index].id)))
}

/// Makes the cluster's primary `index` a replica of one of its replicas.
fn switch_over(nodes: &[Node], index: usize, screen: &mut Screen) -> Result<(), String> {
    let Some(target) = replica_of(nodes, index)? else {
        screen.log(&[format!(
            "node-{index} has no replica: its slots are unavailable while it restarts"
        )]);
        return Ok(());
    };
    screen.log(&[format!("switchover from node-{index} to node-{target}")]);
    let mut cause = "timed out".to_owned();
    for _ in 0..SWITCHOVER_ATTEMPTS {
        let reply = query(&mut None, nodes[target].server_endpoint(), &["CLUSTER", "FAILOVER"]);
        if let Some(error) = reply.as_ref().and_then(resp::Value::as_error) {
            cause = error.into_owned();
        }
        let is_demoted = || observe::server(&nodes[index]).role == Role::Replica;
        if poll(SWITCHOVER_MAX, || is_demoted().then_some(()).ok_or(String::new())).is_ok() {
            wait_until_healthy(nodes, true)?;
            thread::sleep(REDIRECT_PERIOD);
            return Ok(());
        }
    }
    Err(format!(
        "the switchover from node-{index} to node-{target} failed ({cause}); see redoubt.log in their directories"
    ))
}

/// Makes the supervisor restart a node with this binary, and returns the state once all nodes are healthy again.
fn restart(
    nodes: &[Node],
    index: usize,
    is_cluster: bool,
    screen: &mut Screen,
) -> Result<Vec<NodeView>, String> {
    let node = &nodes[index];
    let process = Process::left_behind(&node.directory, node.server_endpoint())?;
    let mut process = process.ok_or_else(|| format!("node-{index} is not running"))?;
    let request = node.directory.join(NEXT_BINARY);
    // Without /proc the path is unknown, and the supervisor runs the binary by its own path.
    if let Ok(binary) = std::env::current_exe() {
        fs::write(&request, binary.as_os_str().as_encoded_bytes())
            .map_err(|error| cannot("write", &request, &error))?;
    }
    process.signal(Signal::TERM);
    while process.exit_status().is_none() {
        thread::sleep(POLL_INTERVAL);
    }
    let views = wait_until_healthy(nodes, is_cluster);
    if fs::remove_file(&request).is_ok() && views.is_ok() {
        screen.log(&[format!(
            "warning: node-{index} still runs its previous binary; restart `up` itself to upgrade it"
        )]);
    }
    views
}

fn wait_until_healthy(nodes: &[Node], is_cluster: bool) -> Result<Vec<NodeView>, String> {
    let healthy = poll(RESTART_TIMEOUT, || {
        let views: Vec<NodeView> = nodes.iter().map(observe::server).collect();
        find_problem(nodes, &views, is_cluster).map_or(Ok(views), Err)
    });
    healthy.map_err(|problem| {
        format!("the nodes are not healthy: {problem}; see redoubt.log in their directories")
    })
}

/// Returns the reason why it is unsafe to stop a node now, if any.
fn find_problem(nodes: &[Node], views: &[NodeView], is_cluster: bool) -> Option<String> {
    let is_primary = |view: &NodeView| view.role == Role::Primary;
    let is_missing = |view: &NodeView| !view.serves || !is_primary(view) && !view.is_linked;
    if let Some(index) = views.iter().position(is_missing) {
        return Some(format!("node-{index} is down or disconnected"));
    }
    if let Some(problem) = super::lossless::problem(views) {
        return Some(problem);
    }
    if !is_cluster {
        let primaries = views.iter().filter(|view| is_primary(view)).count();
        return (primaries != 1).then(|| format!("the group has {primaries} primaries"));
    }
    // Every node votes in a switchover, and redirects clients to the primaries that it has on record.
    let roles = |node: &Node| {
        let is_failing = |member: &Member| member.has_flag("fail") || member.has_flag("fail?");
        let role = |member: Member| (is_failing(&member), member.id, member.primary);
        let mut roles: Vec<_> = cluster::members(node)?.into_iter().map(role).collect();
        roles.sort_unstable();
        cluster::is_ok(node).then_some(roles)
    };
    let first = roles(nodes.first()?);
    let agree = first.is_some() && nodes.iter().skip(1).all(|node| roles(node) == first);
    (!agree).then(|| "the cluster is down, or its nodes disagree about roles".to_owned())
}

/// Repeats `attempt` until it succeeds.
///
/// # Errors
/// Returns the last error of `attempt` after `timeout`.
fn poll<T>(timeout: Millis, attempt: impl Fn() -> Result<T, String>) -> Result<T, String> {
    let deadline = base::clock::monotonic() + timeout;
    loop {
        match attempt() {
            Err(_) if base::clock::monotonic() < deadline => thread::sleep(POLL_INTERVAL),
            result => return result,
        }
    }
}
