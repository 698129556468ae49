//! `backup ADDRESS DIRECTORY`: saves a snapshot of every primary, and the cluster layout in `nodes.json`.

use super::arguments;
use super::check::{self, CheckOptions};
use super::manager::{LogLevel, Manager};
use super::node::Node;
use super::nodes::Cluster;
use crate::session::CliError;
use crate::transfer::snapshot::{self, SnapshotKind};
use client::member::Member;
use std::ffi::OsStr;
use std::fmt::Write;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, &words[..1])?;
    let directory = Path::new(OsStr::from_bytes(&words[1]));
    let mut cluster = Cluster::find(manager, &host, port)?;
    let findings = check::run(manager, &mut cluster, CheckOptions::default())?;
    let problems = if findings.is_healthy { 0 } else { findings.problems };
    for node in cluster.iter().filter(|node| !node.is_replica()) {
        manager.log(LogLevel::Step, format!(">>> Node {node} -> Saving RDB..."))?;
        let name = format!("redis-node-{}-{}-{}.rdb", node.host(), node.port(), node.member.id);
        // The connection cannot be reused after a snapshot transfer.
        let connection = manager.dialer.connect(node.host(), node.port());
        let mut connection = connection.map_err(|error| manager.node_failed(node, &error))?;
        let path = directory.join(name);
        snapshot::fetch(&mut connection, manager.console, &path, SnapshotKind::Bare)
            .map_err(|failure| failure.report(manager.console))?;
    }
    let nodes: Vec<String> = cluster.iter().map(|node| json(node, problems)).collect();
    let path = directory.join("nodes.json");
    let message = format!("Saving cluster configuration to: {}", path.display());
    manager.log(LogLevel::Step, message)?;
    if let Err(error) = fs::write(&path, format!("[\n{}\n]", nodes.join(",\n"))) {
        let reason = base::reason(&error);
        return Err(manager.fail(format!("Could not save nodes to: {}: {reason}", path.display())));
    }
    if !findings.is_healthy {
        manager.log(
            LogLevel::Warning,
            "*** Cluster seems to have some problems, please be aware of it if you're going to restore this backup.",
        )?;
    }
    Ok(manager.log(LogLevel::Good, format!("[OK] Backup created into: {}", directory.display()))?)
}

/// Formats a node for `nodes.json`. IDs, addresses and flags contain no characters that need escaping.
fn json(node: &Node, problems: usize) -> String {
    let Member { id, primary, slots, flags, epoch, migrating, importing, .. } = &node.member;
    let primary = primary.as_ref().map_or("null".to_owned(), |primary| format!("\"{primary}\""));
    let flags: Vec<&str> =
        flags.iter().map(String::as_str).filter(|flag| *flag != "myself").collect();
    let mut text = format!(
        "  {{\n    \"name\": \"{id}\",\n    \"host\": \"{}\",\n    \"port\": {},\n    \"replicate\": {primary},\n    \
         \"slots\": [{}],\n    \"slots_count\": {},\n    \"flags\": \"{}\",\n    \"current_epoch\": {epoch}",
        node.host(),
        node.port(),
        slots.to_string().replace('-', ","),
        slots.len(),
        flags.join(",")
    );
    if problems > 0 {
        let _ = write!(text, ",\n    \"cluster_errors\": {problems}");
    }
    for (name, slots) in [("migrating", migrating), ("importing", importing)] {
        if !slots.is_empty() {
            let slots: Vec<String> =
                slots.iter().map(|(slot, node)| format!("\"{slot}\": \"{node}\"")).collect();
            let _ = write!(text, ",\n    \"{name}\": {{{}}}", slots.join(","));
        }
    }
    text.push_str("\n  }");
    text
}
