//! The data that a server with `metrics-port` serves: its own metrics, and the state of all nodes of its group for the
//! console. [`activity`], [`browser`], [`largest`] and [`prefixes`] provide the console's views of one node. [`lookup`] finds
//! a key, and [`download`] returns its value as a file.
//!
//! Other nodes are discovered as a client would discover them, through the sentinel, the primary, the replicas and
//! CLUSTER NODES. They are queried concurrently, so an unreachable node costs only one timeout.
//!
//! Any client that may replicate can announce any address, and sentinels repeat it. The address of a replica is therefore
//! *trusted* with credentials only if its primary lists it, and not in `redoubt_untrusted_replicas`.

pub mod activity;
pub mod browser;
mod charts;
pub mod cluster_events;
pub mod download;
pub mod largest;
pub mod lookup;
mod node;
pub mod prefixes;
mod slots;
pub mod timeline;
pub mod writes;

pub use charts::ChartOptions;

use crate::collect::{self, MetricSelection};
use crate::connection::{Connection, find, texts};
use crate::info::{Info, Replica};
use crate::page::Page;
use crate::{cluster, process, sentinel};
use base::HostPort;
use client::member::Member;
use node::Node;
use resp::Value;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use timeline::Timeline;

/// The files of the console: path, content type and content. It loads no external resources.
pub const FILES: [(&str, &str, &str); 3] = [
    ("/", "text/html; charset=utf-8", include_str!("live/console/page.html")),
    ("/console.css", "text/css; charset=utf-8", include_str!("live/console/console.css")),
    (
        "/console.js",
        "text/javascript; charset=utf-8",
        concat!(
            include_str!("live/console/elements.js"),
            include_str!("live/console/charts.js"),
            include_str!("live/console/overview.js"),
            include_str!("live/console/timeline.js"),
            include_str!("live/console/details.js"),
            include_str!("live/console/keys.js"),
            include_str!("live/console/largest.js"),
            include_str!("live/console/main.js"),
        ),
    ),
];
/// The Content Security Policy of the console.
pub const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; \
                          base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
/// The client name of scrape connections. Their commands are not shown as slow commands.
const CLIENT_NAME: &str = "metrics";
/// The maximum number of nodes to query, in addition to the members of a cluster.
const NODES_MAX: usize = 64;
/// The maximum number of nodes that are queried at once, which must fit the descriptors that a server reserves for its pages.
const PARALLEL_MAX: usize = 64;
/// In a cluster with more nodes than this, CLUSTER NODES is sent only to the node that serves the console, because the size
/// of all replies is quadratic.
const VIEWS_MAX: usize = 64;

/// Connects to another node. The second argument is whether its address is trusted.
pub type ConnectFn<'a> = dyn Fn(&HostPort, bool) -> Result<Connection, String> + Sync + 'a;

/// The discovered addresses, and whether each is trusted.
pub type Addresses = BTreeMap<HostPort, bool>;

/// The optional parts of the state.
#[derive(Clone, Debug, Default)]
pub struct StateOptions {
    /// The charts of the nodes' history.
    pub charts: Option<ChartOptions>,
    /// Slow commands are shown without arguments, because the user may not read all keys.
    pub hides_arguments: bool,
    /// The nodes of the cluster, whose shard IDs CLUSTER NODES omits.
    pub cluster: Vec<cluster_events::ClusterNode>,
}

/// Names a connection, so that the console does not show it as an application. A user that may not do so continues
/// without a name.
pub fn name_connection(connection: &mut Connection) {
    let _named = connection.query(&["CLIENT", "SETNAME", CLIENT_NAME]);
}

/// Returns the metrics of the node on `own`, of its embedded sentinel, and of this process, which runs both.
///
/// # Errors
/// Returns an error if the server is unreachable or rejects the query.
pub fn metrics(
    own: &mut Connection,
    mut sentinel: Option<Connection>,
    timeline: &Timeline,
) -> Result<String, String> {
    let mut page = Page::new("redis");
    let groups = sentinel.as_mut().map(groups).unwrap_or_default();
    if let [(name, _)] = &groups[..] {
        page.label_all("group", name);
    }
    let started = base::clock::monotonic();
    let selection = MetricSelection {
        system: true,
        client_name: Some(CLIENT_NAME),
        modules: true,
        ..MetricSelection::standard()
    };
    collect::collect(&mut page, own, None, &selection, &|_| {})?;
    if let Some(connection) = &mut sentinel
        && let Ok(text) = connection.text(&["INFO", "sentinel"])
    {
        sentinel::collect(
            &mut page,
            connection,
            &Info::read(&text),
            sentinel::SentinelSelection::default(),
        );
    }
    timeline.collect(&mut page, groups.iter().map(|(name, _)| name.as_str()));
    page.gauge("up", 1.0, &[]);
    page.gauge("exporter_last_scrape_error", 0.0, &[("err", "")]);
    let took = collect::seconds_since(started);
    page.gauge("exporter_last_scrape_duration_seconds", took, &[]);
    Ok(format!("{page}{}", process::page()))
}

/// Returns the state of the group as JSON for the console, and the addresses of its nodes.
///
/// # Errors
/// Returns an error if the server is unreachable or rejects the query.
pub fn state(
    own: &mut Connection,
    mut sentinel: Option<Connection>,
    connect: &ConnectFn<'_>,
    timeline: &Timeline,
    options: &StateOptions,
) -> Result<(serde_json::Value, Addresses), String> {
    let mut own = Node::query(None, None, own, options)?;
    let groups = sentinel.as_mut().map(groups).unwrap_or_default();
    let mut known = Addresses::new();
    add_addresses(&mut known, groups.iter().flat_map(|(_, nodes)| nodes).chain(&own.others));
    let mut queried = BTreeSet::<HostPort>::new();
    let mut nodes = Vec::new();
    let entries = own.members.iter().filter(|_| own.members.len() > VIEWS_MAX);
    let entries: BTreeMap<HostPort, &Member> = entries
        .filter(|member| !member.has_flag("handshake"))
        .map(|member| (HostPort::new(&member.host, member.port), member))
        .collect();
    loop {
        let remaining = (NODES_MAX + own.members.len()).saturating_sub(queried.len());
        let pending = known.iter().filter(|(address, _)| !queried.contains(*address));
        // Trusted nodes go first, because they may confirm the others.
        let is_trusted = pending.clone().any(|(_, is_trusted)| *is_trusted);
        let next = pending.filter(|(_, one)| **one == is_trusted).take(remaining);
        let next: Vec<HostPort> = next.map(|(address, _)| address.clone()).collect();
        if next.is_empty() {
            break;
        }
        for node in query_all(&next, is_trusted, &entries, connect, options) {
            let others: Vec<_> = node
                .others
                .iter()
                .map(|(address, one)| (address.clone(), *one && is_trusted))
                .collect();
            add_addresses(&mut known, others.iter());
            if node.run_id == own.run_id && !own.run_id.is_empty() {
                own.address = node.address;
            } else {
                nodes.push(node);
            }
        }
        queried.extend(next);
    }
    let members = slots::members(&own.members, &options.cluster);
    // Cluster events require the permission for CLUSTER NODES.
    let events = timeline.json(!own.members.is_empty());
    nodes.insert(0, own);
    let names: Vec<&String> = groups.iter().map(|(name, _)| name).collect();
    let totals = node::totals(&nodes);
    let charts = options.charts.as_ref().map(|options| node::charts(&nodes, options));
    let nodes: Vec<_> = nodes.iter().map(Node::json).collect();
    let state = json!({
        "now": base::clock::unix().0,
        "groups": names,
        "nodes": nodes,
        "totals": totals,
        "members": members,
        "charts": charts.unwrap_or_default(),
        "events": events,
    });
    Ok((state, known))
}

fn add_addresses<'a>(known: &mut Addresses, more: impl Iterator<Item = &'a (HostPort, bool)>) {
    for (address, is_trusted) in more {
        *known.entry(address.clone()).or_default() |= *is_trusted;
    }
}

fn query_all(
    nodes: &[HostPort],
    is_trusted: bool,
    entries: &BTreeMap<HostPort, &Member>,
    connect: &ConnectFn<'_>,
    options: &StateOptions,
) -> Vec<Node> {
    let query = |node: &HostPort| {
        let entry = entries.get(node).copied();
        let reply = connect(node, is_trusted)
            .and_then(|mut connection| Node::query(Some(node), entry, &mut connection, options));
        reply.unwrap_or_else(|error| Node::unreachable(node, &error))
    };
    base::thread::map("node-query", PARALLEL_MAX, nodes, query)
}

/// Returns the groups that a sentinel monitors, with the addresses of their servers.
fn groups(connection: &mut Connection) -> Vec<(String, Vec<(HostPort, bool)>)> {
    let reply = connection.query(&["SENTINEL", "MASTERS"]);
    let reply: Vec<_> = reply.iter().filter_map(Value::as_array).flatten().map(texts).collect();
    let named = reply.iter().filter_map(|group| Some((group, find(group, "name")?)));
    let of_group = named.map(|(group, name)| {
        let replicas = connection.query(&["SENTINEL", "REPLICAS", name]);
        let replicas = replicas.iter().filter_map(Value::as_array).flatten().map(texts);
        let nodes = address(group)
            .map(|primary| (primary, true))
            .into_iter()
            .chain(replicas.filter_map(|node| Some((address(&node)?, false))));
        (name.to_owned(), nodes.collect())
    });
    of_group.collect()
}

fn address(reply: &[(String, String)]) -> Option<HostPort> {
    at(find(reply, "ip")?, find(reply, "port")?)
}

fn at(host: &str, port: &str) -> Option<HostPort> {
    let port = port.parse().ok().filter(|port| *port > 0)?;
    (!host.is_empty()).then(|| HostPort::new(host, port))
}

/// Returns the nodes that a server reports: its primary, its replicas and the nodes of its cluster.
fn others(info: &Info<'_>, cluster: &str) -> Vec<(HostPort, bool)> {
    let primary = at(info.get("master_host"), info.get("master_port"));
    let lines = info.section("Replication");
    let replicas = lines.filter_map(|(field, value)| {
        let replica = Replica::read(field, value)?;
        let number = field.strip_prefix("slave")?;
        let is_trusted = info.get("redoubt_untrusted_replicas").split(',').all(|one| one != number);
        Some((at(replica.ip, replica.port)?, is_trusted))
    });
    let nodes = cluster::nodes(cluster, false);
    let nodes = nodes.iter().filter_map(|node| node.rsplit_once(':').and_then(|(a, b)| at(a, b)));
    primary.into_iter().chain(nodes).map(|address| (address, true)).chain(replicas).collect()
}

#[cfg(test)]
mod tests;
