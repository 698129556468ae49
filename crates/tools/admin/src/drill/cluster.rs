//! The parts of a drill that are specific to a cluster: which shards to drill, and whether the cluster is healthy.

use crate::drill::options::{Fault, Options};
use base::HostPort;
use client::shard::{self, Shard};
use client::{ConnectionConfig, info, member};

/// A majority of the primaries must survive the loss of one, or no replica can be elected.
const PRIMARIES_MIN: usize = 3;

/// Orders the shards that have a replica, starting with the shard of `options.address`.
///
/// # Errors
/// The requested faults would cause an outage instead of a failover.
pub(crate) fn select(mut shards: Vec<Shard>, options: &Options) -> Result<Vec<Shard>, String> {
    let needs_election = options.faults.iter().any(|fault| *fault != Fault::Switchover);
    if needs_election && shards.len() < PRIMARIES_MIN {
        return Err(format!(
            "cannot kill or pause a primary: automatic failover requires {PRIMARIES_MIN} primaries, and the cluster \
             has {}; use --fault handover",
            shards.len()
        ));
    }
    let first = shards.iter().position(|shard| shard.group.nodes().contains(&options.address));
    shards.rotate_left(first.unwrap_or(0));
    shards.retain(|shard| !shard.group.replicas.is_empty());
    if shards.is_empty() {
        return Err("no shard of the cluster has a replica: a fault would be an outage".to_owned());
    }
    Ok(shards)
}

/// Checks that every node is up, serves requests, and agrees with `primary` on the owners of the slots.
///
/// # Errors
/// The first node for which that is not the case.
pub(crate) fn check(connector: &ConnectionConfig, primary: &HostPort) -> Result<(), String> {
    let members = shard::members(connector, primary)?;
    for member in members.iter().filter(|member| !member.has_flag("handshake")) {
        let node = if member.is_myself() {
            primary.clone()
        } else {
            HostPort::new(&member.host, member.port)
        };
        let unhealthy = |cause: &str| format!("the cluster is not healthy: {cause}");
        let state = connector
            .query(&node, &["CLUSTER", "INFO"])
            .map_err(|error| unhealthy(&error.to_string()))?;
        if info::field(&state.as_text().unwrap_or_default(), "cluster_state") != Some("ok") {
            return Err(unhealthy(&format!("{node} reports cluster_state:fail")));
        }
        let view = shard::members(connector, &node)?;
        if let Some(failed) = view.iter().find(|one| one.has_flag("fail") || one.has_flag("fail?"))
        {
            return Err(unhealthy(&format!(
                "{node} reports {}:{} as failed",
                failed.host, failed.port
            )));
        }
        if view.iter().any(|one| !one.migrating.is_empty() || !one.importing.is_empty()) {
            return Err(unhealthy(&format!("{node} is migrating slots")));
        }
        if member::owners(&view) != member::owners(&members) {
            return Err(unhealthy(&format!("{node} and {primary} disagree on the slot owners")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drill::options;
    use client::Group;

    /// Returns the primaries' ports of the selected shards. Shard N has the primary N and, optionally, the replica 10 + N.
    fn selected(has_replica: &[bool], port: u16, fault: Fault) -> Result<Vec<u16>, String> {
        let at = |port| HostPort::new("h", port);
        let shards = (1..).zip(has_replica).map(|(port, has_replica)| {
            let replicas = has_replica.then(|| at(10 + port)).into_iter().collect();
            Shard {
                group: Group { primary: at(port), replicas },
                slots: [port].into_iter().collect(),
            }
        });
        let options = Options {
            address: at(port),
            faults: vec![fault],
            ..options::parse("drill", &[]).unwrap()
        };
        let shards = select(shards.collect(), &options)?;
        Ok(shards.iter().map(|shard| shard.group.primary.port).collect())
    }

    #[test]
    fn only_shards_that_can_fail_over_are_drilled() {
        assert_eq!(selected(&[true; 3], 12, Fault::Kill), Ok(vec![2, 3, 1]));
        assert_eq!(selected(&[true, false, true], 2, Fault::Pause), Ok(vec![3, 1]));
        assert_eq!(selected(&[true; 2], 1, Fault::Switchover), Ok(vec![1, 2]));
        assert!(selected(&[true; 2], 1, Fault::Kill).unwrap_err().contains("3 primaries"));
        assert!(selected(&[false; 3], 1, Fault::Switchover).unwrap_err().contains("outage"));
    }
}
