//! Makes the nodes of a lossless group or cluster voters: bootstraps it, and adds nodes that are new or have lost their
//! data. A change can take long, so it runs on its own thread while the supervisor continues to restart nodes.
//!
//! Invariants: only nodes in the state `new` are changed. A group or shard is bootstrapped only if all its nodes are in
//! that state, so a primary that has lost its data never replaces the voters that still have theirs.

use super::group::Node;
use super::observe::{self, NodeView, Role};
use base::Millis;
use base::thread::{self, OnPanic};
use client::Address;
use client::lossless::{SIZES, State};
use client::member::{self, Member};
use resp::Value;
use std::thread::JoinHandle;
use std::time::Duration;

/// The timeout for a reply. A server copies its data to a new voter for at most 1 hour.
const TIMEOUT: Duration = Duration::from_hours(1);
/// The delay before a failed change is repeated.
const RETRY_INTERVAL: Millis = Millis(1_000);

/// A change of the voters. Nodes are given by their index.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Change {
    Bootstrap { primary: usize, voters: Vec<usize> },
    Add { primary: usize, node: usize },
}

/// The change that is in progress.
#[derive(Debug, Default)]
pub(super) struct Voters {
    running: Option<JoinHandle<Result<Option<String>, String>>>,
    next_attempt: Millis,
    last_error: String,
}

impl Voters {
    /// Starts the next change, if `views` require one. Returns the lines to log.
    pub(super) fn update(
        &mut self,
        nodes: &[Node],
        views: &[NodeView],
        now: Millis,
    ) -> Vec<String> {
        // `views` may be older than the end of the change, so the next one waits for the next poll.
        if let Some(finished) = self.running.take_if(|thread| thread.is_finished()) {
            return match finished.join().unwrap_or_else(|_| Err("internal error".to_owned())) {
                Ok(line) => {
                    self.last_error.clear();
                    line.into_iter().collect()
                }
                Err(error) => {
                    self.next_attempt = now + RETRY_INTERVAL;
                    let line = format!("cannot change the voters: {error}; retrying");
                    let is_repeated =
                        std::mem::replace(&mut self.last_error, error.clone()) == error;
                    if is_repeated { Vec::new() } else { vec![line] }
                }
            };
        }
        if self.running.is_none()
            && now >= self.next_attempt
            && let Some(change) = next(nodes, views)
        {
            let nodes = nodes.to_vec();
            self.running = Some(thread::require(thread::spawn(
                "voter-change",
                OnPanic::ExitThread,
                move || perform(&change, &nodes),
            )));
        }
        Vec::new()
    }
}

fn next(nodes: &[Node], views: &[NodeView]) -> Option<Change> {
    let is_new = |index: &usize| {
        let view = &views[*index];
        view.serves && view.lossless.as_ref().is_some_and(|status| status.state == State::New)
    };
    let mut primaries = (0..nodes.len()).filter(|&index| views[index].role == Role::Primary);
    primaries.find_map(|primary| {
        let status = views[primary].lossless.as_ref()?;
        let Address::Tcp(address) = &nodes[primary].server else { return None };
        let replicates = |index: usize| views[index].primary_port == Some(address.port);
        let is_listed = |index: usize| {
            status
                .voters
                .iter()
                .any(|voter| nodes[index].server == Address::Tcp(voter.address.clone()))
        };
        let is_group = nodes[primary].sentinel.is_some();
        let mut members = (0..nodes.len())
            .filter(|&index| is_group || index == primary || replicates(index) || is_listed(index));
        if status.is_serving_primary() {
            return members.find(is_new).map(|node| Change::Add { primary, node });
        }
        let voters: Vec<usize> = members.collect();
        let is_ready = |index: &usize| {
            is_new(index) && (*index == primary || replicates(*index) && views[*index].is_linked)
        };
        // A shard of 5 must not be bootstrapped when its first 3 nodes have joined.
        let has_all = is_group || views.iter().all(|view| view.serves);
        (has_all && SIZES.contains(&voters.len()) && voters.iter().all(is_ready))
            .then_some(Change::Bootstrap { primary, voters })
    })
}

/// Performs a change, or its next step. Returns the line to log once it is complete.
fn perform(change: &Change, nodes: &[Node]) -> Result<Option<String>, String> {
    match *change {
        Change::Bootstrap { primary, ref voters } => {
            let addresses: Vec<String> =
                voters.iter().map(|&index| nodes[index].server.to_string()).collect();
            let addresses = addresses.iter().map(String::as_str);
            call(
                &nodes[primary],
                &["LOSSLESS", "BOOTSTRAP"].into_iter().chain(addresses).collect::<Vec<_>>(),
            )?;
            let names: Vec<String> = voters.iter().map(|index| format!("node-{index}")).collect();
            Ok(Some(format!("lossless mode is on; the voters are {}", names.join(", "))))
        }
        Change::Add { primary, node } => {
            let is_cluster = nodes[node].sentinel.is_none();
            if is_cluster && !join_shard(&nodes[node], &nodes[primary])? {
                return Ok(None);
            }
            call(&nodes[primary], &["LOSSLESS", "ADD", &nodes[node].server.to_string()])?;
            if is_cluster {
                forget_replaced(nodes, &nodes[primary]);
            }
            Ok(Some(format!("node-{node} has been added as a voter")))
        }
    }
}

/// Makes a node that has lost its `nodes.conf` a replica of `primary`. Returns false until the two nodes have met.
fn join_shard(node: &Node, primary: &Node) -> Result<bool, String> {
    let known = members(node)?;
    let target = members(primary)?.into_iter().find(Member::is_myself).unwrap_or_default();
    if known.iter().any(|it| it.is_myself() && it.primary.as_ref() == Some(&target.id)) {
        return Ok(true);
    }
    if known.iter().any(|it| it.id == target.id) {
        return call(node, &["CLUSTER", "REPLICATE", &target.id]).map(|_| true);
    }
    let port = target.port.to_string();
    let bus_port = target.bus_port.to_string();
    call(node, &["CLUSTER", "MEET", &target.host, &port, &bus_port]).map(|_| false)
}

/// Removes the former node IDs of replaced voters from the cluster.
fn forget_replaced(nodes: &[Node], primary: &Node) {
    let members = members(primary).unwrap_or_default();
    for gone in members.iter().filter(|it| it.has_flag("noaddr") && it.slots.is_empty()) {
        for node in nodes {
            // The new node has no record of the ID. A remaining record is harmless.
            let _ = call(node, &["CLUSTER", "FORGET", &gone.id]);
        }
    }
}

fn members(node: &Node) -> Result<Vec<Member>, String> {
    let reply = call(node, &["CLUSTER", "NODES"])?;
    member::read(&reply.as_text().unwrap_or_default())
        .ok_or_else(|| format!("{} returned an invalid reply to CLUSTER NODES", node.server))
}

fn call(node: &Node, arguments: &[&str]) -> Result<Value, String> {
    let failed = |error: &dyn std::fmt::Display| {
        format!("{} on {}: {error}", arguments.join(" "), node.server)
    };
    let reply = observe::connect(node.server_endpoint()).and_then(|mut client| {
        client.set_timeout(Some(TIMEOUT))?;
        client.call(arguments)
    });
    let reply = reply.map_err(|error| failed(&error))?;
    let error = reply.as_error().map(|error| failed(&error));
    error.map_or(Ok(reply), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::group::tests::group;
    use client::lossless::Status;

    /// Uppercase is a primary: `n` is new, `v` a voter with a quorum, `w` one without, and `-` is down.
    fn view(code: char) -> NodeView {
        let (state, has_quorum) = match code {
            'n' | 'N' => (State::New, false),
            'V' => (State::Primary, true),
            'v' | 'w' => (State::Replica, code == 'v'),
            _ => return NodeView::default(),
        };
        NodeView {
            serves: true,
            role: if code.is_uppercase() { Role::Primary } else { Role::Replica },
            is_linked: true,
            primary_port: code.is_lowercase().then_some(7000),
            lossless: Some(Status { state, has_quorum, ..Status::default() }),
            ..NodeView::default()
        }
    }

    #[test]
    fn only_new_nodes_are_changed() {
        for (codes, expected) in [
            ("Nnn", Some(Change::Bootstrap { primary: 0, voters: vec![0, 1, 2] })),
            ("Nn-", None),
            ("Nnw", None),
            ("NNn", None),
            ("Vvv", None),
            ("Vv-", None),
            ("Vvn", Some(Change::Add { primary: 0, node: 2 })),
            ("NVv", Some(Change::Add { primary: 1, node: 0 })),
        ] {
            let views: Vec<NodeView> = codes.chars().map(view).collect();
            assert_eq!(next(&group(7000, 3).nodes, &views), expected, "{codes}");
        }
    }
}
