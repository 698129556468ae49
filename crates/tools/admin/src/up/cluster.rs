//! `redoubt up --cluster`: supervises a Redis Cluster on the local host.
//!
//! The files are prepared in the same way as those of a group ([`super::group`]). The supervisor assigns the slots at
//! the first start. After that, each node stores roles and slots in its `nodes.conf`, and the supervisor only shows the
//! nodes and restarts those that exit.

mod view;

use super::group::{Group, Node};
use super::observe::{self, NodeView, Observer, Role, query};
use super::options::Options;
use super::plan::{self, REPLICAS};
use super::process::Process;
use super::process_set::ProcessSet;
use super::rejections::{self, Rejections};
use super::screen::Screen;
use super::voters::Voters;
use super::{lossless, welcome};
use base::Millis;
use client::member::{self, Member};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use view::View;

/// The interval between checks of the processes.
const REAP_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between queries of the slots and roles.
const POLL_INTERVAL: Millis = Millis(500);
/// The interval between INFO queries, which appear in every node's statistics.
const INFO_INTERVAL: Millis = Millis(2_000);
/// How long the nodes may take to accept connections.
const READY_MAX: Millis = Millis(60_000);

/// Runs the cluster until a signal stops it. `left_behind` contains the nodes that are already running.
///
/// # Errors
/// Returns an error if the cluster cannot be started. All nodes have been stopped in that case.
pub(super) fn run(
    options: &Options,
    group: &Group,
    left_behind: Vec<Option<Process>>,
) -> Result<(), String> {
    let stop = super::supervise::stop_signal()?;
    let mut screen = Screen::default();
    screen.log(&group.notes);
    let mut processes = ProcessSet::new(&group.nodes, !options.no_restart);
    let result = processes.start(left_behind, &mut screen).and_then(|()| {
        join(options, group, &mut processes, &mut screen, &stop)?;
        watch(group, &mut processes, &mut screen, &stop);
        Ok(())
    });
    processes.stop_all(None, &mut screen);
    result
}

/// Returns the members of the cluster according to `node`, or `None` if it does not reply.
pub(super) fn members(node: &Node) -> Option<Vec<Member>> {
    member::read(&query(&mut None, node.server_endpoint(), &["CLUSTER", "NODES"])?.as_text()?)
}

/// Returns whether `node` reports `cluster_state:ok`.
pub(super) fn is_ok(node: &Node) -> bool {
    let reply = query(&mut None, node.server_endpoint(), &["CLUSTER", "INFO"]);
    let text = reply.as_ref().and_then(resp::Value::as_text);
    text.is_some_and(|text| client::info::field(&text, "cluster_state") == Some("ok"))
}

/// Waits until the nodes report their slots, and assigns the slots if no node has any.
fn join(
    options: &Options,
    group: &Group,
    processes: &mut ProcessSet<'_>,
    screen: &mut Screen,
    stop: &AtomicBool,
) -> Result<(), String> {
    let began = base::clock::monotonic();
    while !stop.load(Ordering::Acquire) {
        let now = base::clock::monotonic();
        processes.reap(now, screen);
        let views: Vec<NodeView> = group.nodes.iter().map(observe::server).collect();
        observe::check_access(&views)?;
        if views.iter().all(|view| view.role != Role::Unknown) {
            // A node reports no slots while it loads its data, which has no time limit.
            let slots: Vec<View> = group.nodes.iter().filter_map(View::of).collect();
            if let Some(view) = slots.iter().find(|view| view.has_slots()) {
                let is_resized =
                    options.shards.is_some_and(|shards| view.shards() != usize::from(shards));
                return if is_resized {
                    Err(plan::fixed_in_cluster("--shards", options))
                } else {
                    Ok(())
                };
            }
            if slots.len() == views.len() && views.iter().all(|view| view.serves) {
                let is_lossless = views.iter().any(|view| view.lossless.is_some());
                let result = assign_slots(&options.with_lossless_defaults(is_lossless), group);
                // Ctrl-C also interrupts the command that assigns the slots.
                return if stop.load(Ordering::Acquire) { Ok(()) } else { result };
            }
        } else if now.since(began) > READY_MAX {
            return Err(
                "timed out waiting for the nodes to start; see redoubt.log in their directories"
                    .to_owned(),
            );
        }
        thread::sleep(REAP_INTERVAL);
    }
    Ok(())
}

fn assign_slots(options: &Options, group: &Group) -> Result<(), String> {
    let program = std::env::current_exe()
        .map_err(|error| format!("cannot locate the redoubt binary: {error}"))?;
    let replicas = options.replicas.unwrap_or(REPLICAS).to_string();
    let mut command = Command::new(program);
    command.arg("cli").args(welcome::cli_options(group).concat());
    command.args(["--cluster", "create", "--cluster-yes", "--cluster-replicas", &replicas]);
    command.args(group.nodes.iter().map(|node| node.server.to_string()));
    // The CLI would send an empty password if the variable were set to one.
    command.env_remove("REDISCLI_AUTH").stdin(Stdio::null());
    if let Some(password) =
        group.nodes.first().map(|node| &node.passwords.0).filter(|word| !word.is_empty())
    {
        command.env("REDISCLI_AUTH", password);
    }
    let output = command.output().map_err(|error| format!("cannot create the cluster: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let output_text = [output.stdout, output.stderr].concat();
    let output_text = String::from_utf8_lossy(&output_text);
    let last = output_text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
    Err(format!("cannot create the cluster: {last}"))
}

fn watch(group: &Group, processes: &mut ProcessSet<'_>, screen: &mut Screen, stop: &AtomicBool) {
    let nodes = &group.nodes;
    let mut known = View::default();
    let mut is_ready = false;
    let mut slots_read = Millis(0);
    let mut info_read = Millis(0);
    let mut observers: Vec<Observer> = nodes.iter().map(|_| Observer::default()).collect();
    let mut views = vec![NodeView::default(); nodes.len()];
    let mut rejections = Rejections::new(nodes.len());
    let mut voters = Voters::default();
    while !stop.load(Ordering::Acquire) {
        let now = base::clock::monotonic();
        processes.reap(now, screen);
        let is_degraded = lossless::problem(&views).is_some();
        if now.since(info_read) >= if is_degraded { POLL_INTERVAL } else { INFO_INTERVAL } {
            info_read = now;
            for ((node, observer), view) in nodes.iter().zip(&mut observers).zip(&mut views) {
                observer.poll_server(node, view);
            }
            screen.log(&rejections.update(now, &views));
            screen.log(&voters.update(nodes, &views, now));
        }
        if now.since(slots_read) >= POLL_INTERVAL {
            slots_read = now;
            let view = nodes.iter().find_map(View::of).unwrap_or_default();
            screen.log(&view.changes(&known, nodes));
            if !is_ready
                && view.has_slots()
                && lossless::problem(&views).is_none()
                && nodes.iter().all(is_ok)
            {
                is_ready = true;
                welcome::show_cluster(group, view.shards(), screen);
            }
            if screen.is_live() {
                let mut rows = view.rows(nodes);
                rows.extend(rejections::rows(&views));
                rows.extend(lossless::rows(&views));
                rows.push("(Ctrl-C saves and stops the cluster)".to_owned());
                screen.draw(&rows);
            }
            known = view;
        }
        thread::sleep(REAP_INTERVAL);
    }
}
