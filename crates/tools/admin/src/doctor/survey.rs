//! Discovers all nodes of a group or cluster. Each round queries the new addresses concurrently, until the replies list
//! no further nodes.

use crate::doctor::compare::{self, Depth};
use crate::doctor::topology::{
    FailedNode, FailureCause, MonitoredGroup, Sentinel, Server, TlsProblem, Topology,
};
use crate::doctor::visit::{self, Visit};
use crate::doctor::{coverage, logins};
use base::{HostPort, clock};
use client::member::MemberCache;
use client::{ConnectionConfig, discovery, info};
use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

/// The period over which a primary's write rate is measured.
const RATE_SPAN: Duration = Duration::from_millis(500);
/// The time that a switchover gets to complete, and a replica to reconnect, which it tries once per second.
const SETTLE_SPAN: Duration = Duration::from_millis(1500);
/// A link that has been down for longer than this is not expected to recover during the diagnosis.
const RECONNECTING_MAX_S: u64 = 10;

/// The state that all visits share.
struct Survey {
    depth: Depth,
    members: MemberCache,
    /// The nodes that have already cost a timeout, and are not queried again.
    unresponsive: Vec<FailedNode>,
}

/// Queries every node that can be discovered from the addresses in `from`, and checks the replicas.
pub(crate) fn inspect(connector: &ConnectionConfig, from: &[HostPort], depth: Depth) -> Topology {
    let mut survey = Survey { depth, members: MemberCache::default(), unresponsive: Vec::new() };
    let mut topology = discover(&survey, connector, from);
    // The servers are not queried at one instant, so a switchover can look like a cycle.
    if !topology.cycles().is_empty()
        || is_reconnecting(&topology)
        || is_reconnecting_sentinel(&topology)
    {
        thread::sleep(SETTLE_SPAN);
        // A replica that is between two attempts is not listed by its primary.
        let found = topology.servers.iter().map(|server| server.at().clone());
        let found: Vec<HostPort> = found.filter(|at| !from.contains(at)).collect();
        survey.unresponsive =
            topology.failed.into_iter().filter(FailedNode::is_unresponsive).collect();
        topology = discover(&survey, connector, &[from, &found].concat());
    }
    drop_unrelated_groups(&mut topology, from);
    measure_writes(connector, &mut topology, depth);
    // The user of the console may not have the permission, and each denial is logged.
    if depth != Depth::Console {
        logins::test(connector, &mut topology);
    }
    topology.checks = coverage::statuses(&topology);
    topology.checks.extend(compare::replicas(connector, &topology, depth));
    topology
}

/// Returns whether a replica has only just lost, or not yet established, its link to a reachable primary.
fn is_reconnecting(topology: &Topology) -> bool {
    topology.servers.iter().any(|server| {
        server.text("master_link_status") == "down"
            && server.link_down_s().is_none_or(|seconds| seconds <= RECONNECTING_MAX_S)
            && topology.upstream(server).len() > 1
    })
}

/// Returns whether a sentinel gets no reply from a reachable server, which may only just have started.
fn is_reconnecting_sentinel(topology: &Topology) -> bool {
    let groups = topology.sentinels.iter().flat_map(|sentinel| &sentinel.groups);
    groups.flat_map(|group| &group.silent).any(|(at, _)| topology.server(at).is_some())
}

fn discover(survey: &Survey, connector: &ConnectionConfig, from: &[HostPort]) -> Topology {
    let mut topology = Topology::default();
    let mut has_listened = false;
    let mut connector = connector.clone();
    discovery::search(from, |addresses, known| {
        for visit in visit_all(survey, &connector, &topology, from, addresses) {
            add(&mut topology, visit);
        }
        // A client that can announce a sentinel can already redirect the group.
        let groups = topology.sentinels.iter().flat_map(|sentinel| &sentinel.groups);
        connector.allow(groups.flat_map(|group| group.sentinels.iter().cloned()));
        let next = listed(&topology, from);
        let is_complete = next.iter().all(|address| known.contains(address));
        if !is_complete || has_listened || !topology.sentinels.is_empty() {
            return next;
        }
        has_listened = true;
        topology.announced = listen(&connector, &topology);
        connector.allow(topology.announced.iter().cloned());
        topology.announced.clone()
    });
    topology
}

fn visit_all(
    survey: &Survey,
    connector: &ConnectionConfig,
    topology: &Topology,
    from: &[HostPort],
    addresses: &[HostPort],
) -> Vec<Visit> {
    let visit_one = |at: &HostPort| {
        if let Some(failed) = survey.unresponsive.iter().find(|failed| failed.at == *at) {
            return Visit::FailedNode(failed.clone());
        }
        if topology.has_sentinel(at) {
            return visit::visit(connector.for_sentinels(), at, &survey.members);
        }
        let first = visit::visit(connector, at, &survey.members);
        let is_rejected = |cause: &FailureCause| {
            matches!(cause, FailureCause::Rejected(_) | FailureCause::Tls(TlsProblem::Handshake(_)))
        };
        let may_be_sentinel = match &first {
            Visit::Server(_) => false,
            Visit::Sentinel(_) => true,
            Visit::FailedNode(failed) => is_rejected(&failed.cause),
        };
        // Only a starting address can be a sentinel without being known as one.
        let login = connector.own_sentinel_login().filter(|_| from.contains(at));
        match login.filter(|_| may_be_sentinel).map(|it| visit::visit(it, at, &survey.members)) {
            Some(second @ Visit::Sentinel(_)) => second,
            _ => first,
        }
    };
    let progress = survey.depth.progress("Querying nodes", addresses.len());
    let threads = survey.depth.connections_max();
    base::thread::map("survey", threads, addresses, |at| progress.count(visit_one(at)))
}

/// Records a result, merging it with a known node that has the same run ID.
fn add(topology: &mut Topology, visit: Visit) {
    match visit {
        Visit::Server(server) => {
            let id = server.text("run_id");
            let is_same = |known: &&mut Server| !id.is_empty() && known.text("run_id") == id;
            match topology.servers.iter_mut().find(is_same) {
                Some(known) => add_address(&mut known.addresses, server.at()),
                None => topology.servers.push(*server),
            }
        }
        Visit::Sentinel(sentinel) => {
            match topology.sentinels.iter_mut().find(|known| known.run_id == sentinel.run_id) {
                Some(known) => add_address(&mut known.addresses, sentinel.at()),
                None => topology.sentinels.push(sentinel),
            }
        }
        Visit::FailedNode(failed) => topology.failed.push(failed),
    }
}

/// Adds an address. Numeric addresses go first, because the other nodes use them.
fn add_address(addresses: &mut Vec<HostPort>, address: &HostPort) {
    let at = if address.is_numeric() { 0 } else { addresses.len() };
    addresses.insert(at, address.clone());
}

/// Returns the addresses listed by the queried nodes. A sentinel's unrelated groups are included only if it was a
/// starting address.
fn listed(topology: &Topology, from: &[HostPort]) -> Vec<HostPort> {
    let mut listed = BTreeSet::new();
    for server in &topology.servers {
        listed.extend(server.replicas().into_iter().map(|replica| replica.address));
        listed.extend(server.primary());
        listed.extend(
            server
                .lossless()
                .into_iter()
                .flat_map(|status| status.voters)
                .map(|voter| voter.address),
        );
    }
    let members = topology.members().filter(|member| {
        !member.host.is_empty() && !member.has_flag("noaddr") && !member.has_flag("handshake")
    });
    listed.extend(members.map(|member| HostPort::new(&member.host, member.port)));
    for sentinel in &topology.sentinels {
        for group in
            sentinel.groups.iter().filter(|group| is_relevant(topology, from, sentinel, group))
        {
            listed.extend(group.primary.iter().chain(&group.replicas).cloned());
            listed.extend(group.sentinels.iter().cloned());
        }
    }
    listed.into_iter().collect()
}

fn is_relevant(
    topology: &Topology,
    from: &[HostPort],
    sentinel: &Sentinel,
    group: &MonitoredGroup,
) -> bool {
    let mut servers = group.primary.iter().chain(&group.replicas);
    let is_start = sentinel.addresses.iter().any(|address| from.contains(address));
    is_start || servers.any(|at| topology.server(at).is_some() || topology.failed(at).is_some())
}

fn drop_unrelated_groups(topology: &mut Topology, from: &[HostPort]) {
    if topology.sentinels.is_empty() {
        return;
    }
    let before = topology.clone();
    for sentinel in &mut topology.sentinels {
        let original = sentinel.clone();
        sentinel.groups.retain(|group| is_relevant(&before, from, &original, group));
    }
}

/// Discovers the sentinels of these servers, if they have any.
fn listen(connector: &ConnectionConfig, topology: &Topology) -> Vec<HostPort> {
    let most = topology.servers.iter().max_by_key(|server| server.sentinels);
    let most = most.filter(|server| server.sentinels > 0);
    most.map(|server| visit::discover_sentinels(connector, server.at(), server.sentinels))
        .unwrap_or_default()
}

/// Measures the write rate of each server that has replicas.
fn measure_writes(connector: &ConnectionConfig, topology: &mut Topology, depth: Depth) {
    let offset = |server: &&mut Server| {
        let text = connector.query(server.at(), &["INFO", "replication"]).ok()?;
        Some((clock::monotonic(), info::number(&text.as_text()?, "master_repl_offset")?))
    };
    let has_replicas = |server: &&mut Server| server.number("connected_slaves") > 0;
    let primaries: Vec<_> = topology.servers.iter_mut().filter(has_replicas).collect();
    if primaries.is_empty() {
        return;
    }
    let offsets = || base::thread::map("survey", depth.connections_max(), &primaries, offset);
    let before = offsets();
    thread::sleep(RATE_SPAN);
    let after = offsets();
    for (server, samples) in primaries.into_iter().zip(before.into_iter().zip(after)) {
        if let (Some((began, from)), Some((ended, to))) = samples {
            let written = u64::try_from(to - from).unwrap_or(0);
            server.write_rate = written * 1000 / ended.since(began).0.max(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::topology::tests::{at, group, watched};

    #[test]
    fn all_nodes_are_discovered() {
        let mut topology = watched();
        let all: Vec<_> = [1, 2, 3, 11, 12, 13].map(at).into();
        assert_eq!(listed(&topology, &[at(1)]), all);
        // An unrelated group that one of the sentinels also monitors.
        let mut other = topology.sentinels[0].groups[0].clone();
        (other.primary, other.replicas) = (Some(at(7)), vec![at(8)]);
        topology.sentinels[0].groups.push(other);
        assert_eq!(listed(&topology, &[at(1)]), all);
        assert_eq!(listed(&topology, &[at(11)]).len(), all.len() + 2);
        drop_unrelated_groups(&mut topology, &[at(1)]);
        assert_eq!(topology.sentinels[0].groups.len(), 1);
    }

    #[test]
    fn server_with_two_addresses_is_merged() {
        let mut topology = group();
        topology.servers[0].info.push_str("run_id:a\r\n");
        let mut same = topology.servers[0].clone();
        same.addresses = vec![HostPort::new("localhost", 1)];
        add(&mut topology, Visit::Server(Box::new(same)));
        assert_eq!(topology.servers.len(), 3);
        assert_eq!(topology.servers[0].at(), &at(1));
        assert!(topology.server(&HostPort::new("localhost", 1)).is_some());
    }
}
