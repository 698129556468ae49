//! The placement rules of a cluster: `set-placement`, and their part in `create`, `add-node` and `check`.

use super::arguments;
use super::manager::{LogLevel, Manager};
use super::node::{Node, NodeError};
use super::nodes::Cluster;
use crate::session::CliError;
use ::placement::Rules;
use base::HostPort;
use client::rules::{self, NodeRules};

/// Implements `set-placement`. An empty argument stands for no rules.
pub(super) fn set(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), CliError> {
    let (host, port) = arguments::require_address(manager, &words[..1])?;
    let rules = parse(manager, &words[1..])?;
    let cluster = Cluster::find(manager, &host, port)?;
    let address = |index| HostPort::new(cluster[index].host(), cluster[index].port());
    let primaries: Vec<HostPort> = cluster.primaries().into_iter().map(address).collect();
    manager.log(LogLevel::Step, ">>> Checking that no key would move, and changing the rules")?;
    let dialer = &manager.dialer;
    let query = |node: &HostPort, request: &[&str]| {
        let reply =
            dialer.connect(&node.host, node.port).and_then(|mut client| Ok(client.call(request)?));
        let reply = reply.map_err(|error| format!("{node}: {error}"))?;
        match reply.as_error() {
            Some(error) => Err(format!("{node}: {error}")),
            None => Ok(reply.as_text().unwrap_or_default().into_owned()),
        }
    };
    rules::change(&primaries, &rules, query)
        .map_err(|error| manager.fail(format!("[ERR] {error}")))?;
    Ok(manager
        .log(LogLevel::Good, format!("[OK] The placement rules are now: {}", rules.quoted()))?)
}

/// Parses rules from the command line.
pub(super) fn parse(manager: &mut Manager, words: &[impl AsRef<[u8]>]) -> Result<Rules, CliError> {
    Rules::from_arguments(words).map_err(|error| manager.fail(format!("[ERR] {error}")))
}

/// Returns the rules of `node`. A node that refuses INFO counts as having none.
pub(super) fn of(node: &mut Node) -> NodeRules {
    let reply = node.inspect(&["INFO", "cluster"]).ok();
    reply.and_then(|reply| NodeRules::parse(&reply.as_text()?).ok()).unwrap_or_default()
}

/// Gives `rules` to a node that has not joined a cluster yet.
pub(super) fn assign(node: &mut Node, rules: &Rules) -> Result<(), NodeError> {
    if of(node).current == *rules {
        return Ok(());
    }
    match node.query(&["CLUSTER", "SET-PLACEMENT", rules.as_str()]) {
        Err(NodeError::Reply(text)) if text.to_ascii_lowercase().contains("unknown subcommand") => {
            Err(NodeError::Reply(
                "ERR This node does not support placement rules. Upgrade or replace it".to_owned(),
            ))
        }
        reply => reply.map(drop),
    }
}

/// Returns the problem if a change of the rules has not reached all nodes.
pub(super) fn disagreement(cluster: &mut Cluster) -> Option<String> {
    let all = cluster.each(cluster.indexes(), |_, node| of(node));
    let (index, rules) = all.iter().find(|(_, rules)| rules.previous.is_some())?;
    let is_split = all.iter().any(|(_, other)| other.current != rules.current);
    let node = &cluster[*index];
    is_split.then(|| {
        format!(
            "[ERR] Only some nodes have the placement rules of {node}: {}. Complete or revert that change with set-placement.",
            rules.current.quoted()
        )
    })
}
