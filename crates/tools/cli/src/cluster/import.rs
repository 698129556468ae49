//! `import`: moves the keys of a standalone server into a cluster.
//!
//! The source sends each key with a separate MIGRATE to the owner of its slot, which is computed with CLUSTER KEYSLOT.

use super::check::{self, CheckOptions};
use super::manager::{LogLevel, Manager};
use super::migrate::credentials;
use super::node::Node;
use super::nodes::{Cluster, NodeIndex};
use super::{arguments, nodes};
use crate::session::CliError;
use resp::Value;
use std::sync::Arc;

/// The COUNT argument of SCAN.
const KEYS_AT_ONCE: &str = "1000";

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, words)?;
    let Some(from) = &manager.flags.from else {
        let message = "[ERR] Option '--cluster-from' is required for subcommand 'import'.";
        manager.console.print_error(message);
        return Err(CliError::Failed);
    };
    let Some((source_host, source_port)) = arguments::address(from.as_bytes()) else {
        let message = "[ERR] Invalid --cluster-from host. You need to pass a valid address (ie. 120.0.0.1:7000).";
        manager.console.print_error(message);
        return Err(CliError::Failed);
    };
    let message =
        format!(">>> Importing data from {source_host}:{source_port} to cluster {host}:{port}");
    manager.log(LogLevel::Step, message)?;
    let mut cluster = Cluster::find(manager, &host, port)?;
    check::run(manager, &mut cluster, CheckOptions::default())?.require_healthy()?;
    let mut source = source(manager, &source_host, source_port)?;
    let count = query(manager, &mut source, &["DBSIZE"])?.as_integer().unwrap_or(0);
    manager.log(LogLevel::Warning, format!("*** Importing {count} keys from DB 0"))?;
    let mut cursor = "0".to_owned();
    loop {
        let reply = query(manager, &mut source, &["SCAN", &cursor, "COUNT", KEYS_AT_ONCE])?;
        let Some([next, keys]) = reply.as_array() else {
            return Err(manager.fail(format!("Source {source} sent an invalid SCAN reply")));
        };
        let keys: Vec<&[u8]> =
            keys.as_array().unwrap_or_default().iter().filter_map(Value::as_bytes).collect();
        for (key, node_index) in keys.iter().zip(indexes(manager, &mut cluster, &keys)?) {
            send(manager, &mut source, &cluster[node_index], key)?;
        }
        cursor = next.as_text().unwrap_or_default().into_owned();
        if cursor == "0" || cursor.is_empty() {
            return Ok(());
        }
    }
}

/// Connects to the source with the credentials from `--cluster-from-user` and related options.
fn source(manager: &mut Manager, host: &str, port: u16) -> Result<Node, CliError> {
    let dialer = Arc::new(manager.dialer.without_login());
    let mut source = Node::connect(&dialer, host, port).map_err(|it| manager.report(it))?;
    if let Some(password) = &manager.flags.from_password {
        let mut request = vec!["AUTH"];
        request.extend(manager.flags.from_user.as_deref());
        request.push(password);
        if let Err(node_error) = source.query(&request) {
            manager.console.print_error(format!("AUTH failed: {node_error}"));
            return Err(CliError::Failed);
        }
    }
    let info = query(manager, &mut source, &["INFO", "cluster"])?;
    if nodes::field(&info, "cluster_enabled") == 1 {
        return Err(manager.fail("[ERR] The source node should not be a cluster node."));
    }
    Ok(source)
}

fn query<A: AsRef<[u8]>>(
    manager: &mut Manager,
    source: &mut Node,
    request: &[A],
) -> Result<Value, CliError> {
    let reply = source.query(request);
    reply.map_err(|why| manager.fail(format!("Source {source} replied with error:\n{why}")))
}

/// Returns the node that owns each key.
fn indexes(
    manager: &mut Manager,
    cluster: &mut Cluster,
    keys: &[&[u8]],
) -> Result<Vec<NodeIndex>, CliError> {
    let requests: Vec<Vec<&[u8]>> =
        keys.iter().map(|key| vec![b"CLUSTER".as_slice(), b"KEYSLOT", key]).collect();
    let node = &mut cluster[0];
    let slots =
        node.query_all(&requests).map_err(|node_error| manager.node_failed(node, &node_error))?;
    let primaries = cluster.primaries();
    let owner = |slot: &Value| {
        let slot = u16::try_from(slot.as_integer()?).ok()?;
        primaries
            .iter()
            .copied()
            .find(|node_index| cluster[*node_index].member.slots.contains(slot))
    };
    let owners: Option<Vec<NodeIndex>> = slots.iter().map(owner).collect();
    owners.ok_or_else(|| manager.fail("[ERR] A slot has no owner"))
}

fn send(manager: &mut Manager, source: &mut Node, to: &Node, key: &[u8]) -> Result<(), CliError> {
    manager.print([b"Migrating ", key, format!(" to {to}: ").as_bytes()].concat())?;
    let host = to.host_for_others();
    let port = to.port().to_string();
    let timeout_ms = manager.flags.timeout_ms.to_string();
    let mut request: Vec<&[u8]> = vec![b"MIGRATE", host.as_bytes(), port.as_bytes(), key, b"0"];
    request.push(timeout_ms.as_bytes());
    request.extend(credentials(manager).into_iter().map(str::as_bytes));
    if manager.flags.copies {
        request.push(b"COPY");
    }
    if manager.flags.replaces {
        request.push(b"REPLACE");
    }
    query(manager, source, &request)?;
    Ok(manager.log(LogLevel::Good, "OK")?)
}
