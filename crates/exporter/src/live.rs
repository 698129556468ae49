//! What a server with `metrics-port` shows of itself and of its group: the metrics of one node, and the state of all of
//! them behind the live page.
//!
//! The other nodes are found as clients find them: by what the sentinel, the primary, the replicas and the cluster
//! say. All are asked at once, so that one that is gone costs no more than its own patience.

mod node;
pub mod timeline;
pub mod writes;

use crate::asker::{Asker, find, texts};
use crate::collect::{self, Wanted};
use crate::info::{Info, Replica};
use crate::page::Page;
use crate::{cluster, process, sentinel};
use base::HostPort;
use node::Node;
use resp::Value;
use serde_json::json;
use std::collections::BTreeSet;
use std::thread;
use timeline::Timeline;

/// The live page, which loads nothing from elsewhere.
pub const PAGE: &str = include_str!("live/page.html");
/// What the page may do, for the browser.
pub const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src \
                          'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
/// The name of connections that ask for pages. What they have done is no slow command of a user's.
const CLIENT_NAME: &str = "metrics";
/// Nodes that are asked at most.
const NODES_MAX: usize = 64;

/// Connects to another node.
pub type Reach<'a> = dyn Fn(&HostPort) -> Result<Asker, String> + Sync + 'a;

/// The metrics of the node behind `own`, of the sentinel beside it, and of this process, which is both.
///
/// # Errors
/// Why the server does not answer whoever asks.
pub fn metrics(
    own: &mut Asker,
    mut sentinel: Option<Asker>,
    timeline: &Timeline,
) -> Result<String, String> {
    let mut page = Page::new("redis");
    let groups = sentinel.as_mut().map(groups).unwrap_or_default();
    if let [(name, _)] = &groups[..] {
        page.label_all("group", name);
    }
    let began = base::clock::monotonic();
    let wanted = Wanted { system: true, client_name: Some(CLIENT_NAME), ..Wanted::usual() };
    collect::collect(&mut page, own, None, &wanted, &|_| {})?;
    if let Some(asker) = &mut sentinel
        && let Ok(text) = asker.text(&["INFO", "sentinel"])
    {
        sentinel::collect(&mut page, asker, &Info::read(&text), sentinel::Wanted::default());
    }
    timeline.collect(&mut page, groups.iter().map(|(name, _)| name.as_str()));
    page.gauge("up", 1.0, &[]);
    page.gauge("exporter_last_scrape_error", 0.0, &[("err", "")]);
    let took = collect::seconds_since(began);
    page.gauge("exporter_last_scrape_duration_seconds", took, &[]);
    Ok(format!("{page}{}", process::page()))
}

/// The state of the group as JSON, for the live page.
///
/// # Errors
/// Why the server does not answer whoever asks.
pub fn state(
    own: &mut Asker,
    mut sentinel: Option<Asker>,
    reach: &Reach<'_>,
    timeline: &Timeline,
) -> Result<String, String> {
    let mut own = Node::ask(None, own)?;
    let groups = sentinel.as_mut().map(groups).unwrap_or_default();
    let mut known: BTreeSet<HostPort> =
        groups.iter().flat_map(|(_, nodes)| nodes.clone()).collect();
    known.extend(own.others.iter().cloned());
    let (mut asked, mut nodes) = (BTreeSet::new(), Vec::new());
    loop {
        let room = NODES_MAX.saturating_sub(asked.len());
        let next: Vec<HostPort> = known.difference(&asked).take(room).cloned().collect();
        if next.is_empty() {
            break;
        }
        for node in ask_all(&next, reach) {
            known.extend(node.others.iter().cloned());
            if node.run_id == own.run_id && !own.run_id.is_empty() {
                own.address = node.address;
            } else {
                nodes.push(node);
            }
        }
        asked.extend(next);
    }
    nodes.insert(0, own);
    let names: Vec<&String> = groups.iter().map(|(name, _)| name).collect();
    let totals = node::totals(&nodes);
    let nodes: Vec<_> = nodes.iter().map(Node::json).collect();
    let state = json!({
        "now": base::clock::unix().0,
        "groups": names,
        "nodes": nodes,
        "totals": totals,
        "events": timeline.json(),
    });
    Ok(state.to_string())
}

fn ask_all(nodes: &[HostPort], reach: &Reach<'_>) -> Vec<Node> {
    let ask = |node: &HostPort| {
        let told = reach(node).and_then(|mut asker| Node::ask(Some(node), &mut asker));
        told.unwrap_or_else(|error| Node::gone(node, &error))
    };
    thread::scope(|scope| {
        let threads: Vec<_> = nodes.iter().map(|node| scope.spawn(move || ask(node))).collect();
        threads.into_iter().filter_map(|thread| thread.join().ok()).collect()
    })
}

/// The groups that a sentinel watches, with the addresses of their servers.
fn groups(asker: &mut Asker) -> Vec<(String, Vec<HostPort>)> {
    let told = asker.ask(&["SENTINEL", "MASTERS"]);
    let told: Vec<_> = told.iter().filter_map(Value::as_array).flatten().map(texts).collect();
    let named = told.iter().filter_map(|group| Some((group, find(group, "name")?)));
    let of_group = named.map(|(group, name)| {
        let replicas = asker.ask(&["SENTINEL", "REPLICAS", name]);
        let replicas = replicas.iter().filter_map(Value::as_array).flatten().map(texts);
        let nodes = address(group).into_iter().chain(replicas.filter_map(|node| address(&node)));
        (name.to_owned(), nodes.collect())
    });
    of_group.collect()
}

fn address(told: &[(String, String)]) -> Option<HostPort> {
    at(find(told, "ip")?, find(told, "port")?)
}

fn at(host: &str, port: &str) -> Option<HostPort> {
    let port = port.parse().ok().filter(|port| *port > 0)?;
    (!host.is_empty()).then(|| HostPort::new(host, port))
}

/// The nodes that a server names: its primary, its replicas, those of its cluster.
fn others(info: &Info<'_>, cluster: &str) -> Vec<HostPort> {
    let primary = at(info.get("master_host"), info.get("master_port"));
    let lines = info.section("Replication");
    let replicas = lines.filter_map(|(field, value)| Replica::read(field, value));
    let replicas = replicas.filter_map(|replica| at(replica.ip, replica.port));
    let nodes = cluster::nodes(cluster, false);
    let nodes = nodes.iter().filter_map(|node| node.rsplit_once(':').and_then(|(a, b)| at(a, b)));
    primary.into_iter().chain(replicas).chain(nodes).collect()
}

#[cfg(test)]
mod tests;
