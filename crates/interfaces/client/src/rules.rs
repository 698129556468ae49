//! Reads and changes the [placement rules](placement) of a cluster.

use crate::{PARALLEL_MAX, info};
use base::{HostPort, Millis, clock, thread};
use placement::Rules;
use std::time::Duration;

/// How long the nodes may take to confirm a change to each other. A replica first checks all its keys.
const SETTLE_MAX: Millis = Millis(120_000);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The rules of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeRules {
    /// The rules under which the node computes slots.
    pub current: Rules,
    /// The rules that other nodes may still have, during a change.
    pub previous: Option<Rules>,
}

impl NodeRules {
    /// Parses the `cluster` section of INFO. A server that does not support rules has none.
    ///
    /// # Errors
    /// Returns the cause if only a later release understands the rules.
    pub fn parse(text: &str) -> Result<NodeRules, String> {
        let field = |name| {
            let rules = info::field(text, name).map(Rules::parse).transpose();
            rules.map_err(|error| format!("cannot read the placement rules: {error}"))
        };
        Ok(NodeRules {
            current: field("cluster_placement_rules")?.unwrap_or_default(),
            previous: field("cluster_previous_placement_rules")?,
        })
    }
}

/// Changes the rules of a cluster, and waits until all its nodes serve all keys under them. `query` returns the text of a
/// node's reply, or an error that names the node.
///
/// # Errors
/// Returns the first refusal. The primaries that had switched have then been switched back, unless the error says otherwise.
pub fn change(
    primaries: &[HostPort],
    rules: &Rules,
    query: impl Fn(&HostPort, &[&str]) -> Result<String, String> + Sync,
) -> Result<(), String> {
    let read = |node: &HostPort| NodeRules::parse(&query(node, &["INFO", "cluster"])?);
    let send = |node: &HostPort, subcommand: &str, rules: &Rules| {
        query(node, &["CLUSTER", subcommand, rules.as_str()]).map(drop)
    };
    let on_all = |subcommand: &str| {
        thread::try_map("placement", PARALLEL_MAX, primaries, |node| send(node, subcommand, rules))
    };
    let before = thread::try_map("placement", PARALLEL_MAX, primaries, read)?;
    on_all("CHECK-PLACEMENT")?;
    if let Err(mut error) = on_all("SET-PLACEMENT") {
        // A client has created an affected key since the check.
        let mut is_restored = true;
        for (node, old) in primaries.iter().zip(before) {
            if let Err(cause) = send(node, "SET-PLACEMENT", &old.current) {
                is_restored = false;
                error = format!("{error}\nCannot restore the previous rules: {cause}");
            }
        }
        // Until then, the nodes would refuse another change.
        if is_restored {
            settle(primaries, read)?;
        }
        return Err(error);
    }
    settle(primaries, read)
}

/// Waits until no primary remembers previous rules.
fn settle(
    primaries: &[HostPort],
    read: impl Fn(&HostPort) -> Result<NodeRules, String>,
) -> Result<(), String> {
    let deadline = clock::monotonic() + SETTLE_MAX;
    for node in primaries {
        while read(node)?.previous.is_some() {
            if clock::monotonic() > deadline {
                return Err(format!(
                    "{node} still waits for another node to take the rules, and serves none of the keys that they affect. \
                     Start or remove the nodes that are down"
                ));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
    Ok(())
}
