//! `redoubt up --cluster`: supervises a Redis Cluster on this host.
//!
//! The files are prepared as those of a group are ([`super::group`]). The supervisor assigns the slots at the first start; after
//! that, roles and slots are in each node's `nodes.conf`, and the supervisor only shows the nodes and restarts those that exit.

mod view;

use super::crew::Crew;
use super::group::{Group, Node};
use super::observe::{self, NodeView, Observer, Role, ask};
use super::options::Options;
use super::plan::{self, REPLICAS};
use super::process::Process;
use super::rejections::{self, Rejections};
use super::screen::Screen;
use super::welcome;
use base::Millis;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;
use view::View;
use wireclient::member::{self, Member};

/// The interval between checks of the processes.
const REAP: Duration = Duration::from_millis(100);
/// The interval between queries of the slots and roles.
const LOOK: Millis = Millis(500);
/// The interval between INFO queries, which appear in every node's statistics.
const INFO_INTERVAL: Millis = Millis(2_000);
/// How long the nodes may take to accept connections.
const READY_MAX: Millis = Millis(60_000);

/// Runs the cluster until a signal stops it. `left_behind` are the nodes that are already running.
///
/// # Errors
/// The cluster cannot be started; all nodes have been stopped.
pub(super) fn run(
    options: &Options,
    group: &Group,
    left_behind: Vec<Option<Process>>,
) -> Result<(), String> {
    let stop = super::supervise::stop_signal()?;
    let mut screen = Screen::default();
    screen.tell(&group.notes);
    let mut crew = Crew::new(&group.nodes, !options.no_restart);
    let result = crew.start(left_behind, &mut screen).and_then(|()| {
        join(options, group, &mut crew, &mut screen, &stop)?;
        watch(group, &mut crew, &mut screen, &stop);
        Ok(())
    });
    crew.stop_all(None, &mut screen);
    result
}

/// The members of the cluster according to `node`; `None` if it does not reply.
pub(super) fn members(node: &Node) -> Option<Vec<Member>> {
    member::read(&ask(&mut None, node.server_door(), &["CLUSTER", "NODES"])?.as_text()?)
}

/// Whether `node` reports `cluster_state:ok`.
pub(super) fn is_ok(node: &Node) -> bool {
    let reply = ask(&mut None, node.server_door(), &["CLUSTER", "INFO"]);
    let text = reply.as_ref().and_then(resp::Value::as_text);
    text.is_some_and(|text| wireclient::info::field(&text, "cluster_state") == Some("ok"))
}

/// Waits until the nodes report their slots, and assigns the slots if no node has any.
fn join(
    options: &Options,
    group: &Group,
    crew: &mut Crew<'_>,
    screen: &mut Screen,
    stop: &AtomicBool,
) -> Result<(), String> {
    let began = base::clock::monotonic();
    while !stop.load(Ordering::Acquire) {
        let now = base::clock::monotonic();
        crew.reap(now, screen);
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
                return assign_slots(options, group);
            }
        } else if now.since(began) > READY_MAX {
            return Err("not all nodes serve; see redoubt.log in their folders".to_owned());
        }
        thread::sleep(REAP);
    }
    Ok(())
}

fn assign_slots(options: &Options, group: &Group) -> Result<(), String> {
    let program = std::env::current_exe().map_err(|error| format!("no program to run: {error}"))?;
    let replicas = options.replicas.unwrap_or(REPLICAS).to_string();
    let mut command = Command::new(program);
    command.arg("cli").args(welcome::cli_options(group).concat());
    command.args(["--cluster", "create", "--cluster-yes", "--cluster-replicas", &replicas]);
    command.args(group.nodes.iter().map(|node| node.server.to_string()));
    // An empty one would be sent.
    command.env_remove("REDISCLI_AUTH").stdin(Stdio::null());
    if let Some(password) =
        group.nodes.first().map(|node| &node.passwords.0).filter(|word| !word.is_empty())
    {
        command.env("REDISCLI_AUTH", password);
    }
    let output = command.output().map_err(|error| format!("cannot make the cluster: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    let last = said.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
    Err(format!("cannot make the cluster: {last}"))
}

fn watch(group: &Group, crew: &mut Crew<'_>, screen: &mut Screen, stop: &AtomicBool) {
    let nodes = &group.nodes;
    let (mut known, mut is_ready) = (View::default(), false);
    let (mut slots_read, mut info_read) = (Millis(0), Millis(0));
    let mut observers: Vec<Observer> = nodes.iter().map(|_| Observer::default()).collect();
    let mut views = vec![NodeView::default(); nodes.len()];
    let mut rejections = Rejections::new(nodes.len());
    while !stop.load(Ordering::Acquire) {
        let now = base::clock::monotonic();
        crew.reap(now, screen);
        if now.since(info_read) >= INFO_INTERVAL {
            info_read = now;
            for ((node, observer), view) in nodes.iter().zip(&mut observers).zip(&mut views) {
                observer.ask_server(node, view);
            }
            screen.tell(&rejections.update(now, &views));
        }
        if now.since(slots_read) >= LOOK {
            slots_read = now;
            let view = nodes.iter().find_map(View::of).unwrap_or_default();
            screen.tell(&view.changes(&known, nodes));
            if !is_ready && view.has_slots() && nodes.iter().all(is_ok) {
                is_ready = true;
                welcome::show_cluster(group, view.shards(), screen);
            }
            if screen.is_live() {
                let mut rows = view.rows(nodes);
                rows.extend(rejections::rows(&views));
                rows.push("(Ctrl-C saves and stops the cluster)".to_owned());
                screen.draw(&rows);
            }
            known = view;
        }
        thread::sleep(REAP);
    }
}
