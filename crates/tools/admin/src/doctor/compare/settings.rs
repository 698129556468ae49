//! Compares the settings that would change what applications see after a failover.
//!
//! Settings that commonly differ by design, such as persistence, addresses and priorities, are not compared.

use super::pair::Pair;
use super::session::Session;
use crate::doctor::checks::{Outcome, Problem, SettingDifference};

/// The servers that must agree on a setting.
#[derive(Clone, Copy)]
enum Scope {
    All,
    /// Servers of one region. Another region can have other numbers of replicas, and its own users.
    Region,
    Cluster,
    OutsideCluster,
}

/// Each setting with its scope, and whether a change needs a restart.
const SETTINGS: &[(&str, Scope, bool)] = &[
    ("maxmemory-policy", Scope::All, false),
    ("notify-keyspace-events", Scope::All, false),
    ("proto-max-bulk-len", Scope::All, false),
    ("min-replicas-to-write", Scope::Region, false),
    ("acl-replication", Scope::Region, true),
    ("databases", Scope::OutsideCluster, true),
    ("cluster-databases", Scope::Cluster, true),
    ("cluster-require-full-coverage", Scope::Cluster, false),
    ("cluster-fast-failover", Scope::Cluster, false),
];

pub(super) fn compare(pair: &mut Pair) -> Result<Outcome, String> {
    let mut count = 0;
    let mut differences = Vec::new();
    for &(name, scope, needs_restart) in SETTINGS {
        let applies = match scope {
            Scope::All => true,
            Scope::Region => !pair.is_cross_region,
            Scope::Cluster => pair.primary.is_cluster_node(),
            Scope::OutsideCluster => !pair.primary.is_cluster_node(),
        };
        if !applies {
            continue;
        }
        // Redis and Valkey do not have every setting.
        let values = read(&mut pair.primary, name)?.zip(read(&mut pair.replica, name)?);
        let Some((on_primary, on_replica)) = values else { continue };
        count += 1;
        if !is_equal(name, &on_primary, &on_replica) {
            differences.push(SettingDifference { name, on_primary, on_replica, needs_restart });
        }
    }
    Ok(if differences.is_empty() {
        Outcome::Passed(format!("{count} equal"))
    } else {
        Outcome::Failed(Problem::Settings(differences))
    })
}

/// Returns a setting, or `None` if the server does not have it.
pub(super) fn read(session: &mut Session, name: &str) -> Result<Option<String>, String> {
    Ok(session.texts(&["CONFIG", "GET", name])?.pop())
}

fn is_equal(name: &str, one: &str, other: &str) -> bool {
    // Versions print the event classes in different orders.
    let covers = |one: &str, other: &str| other.chars().all(|class| one.contains(class));
    one == other || (name == "notify-keyspace-events" && covers(one, other) && covers(other, one))
}
