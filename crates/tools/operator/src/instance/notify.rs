//! Annotates the pod with a summary of its server's health.
//!
//! The operator watches pods, but polls the agents of a healthy group only every 10 s. A change of the annotation makes it
//! update the conditions at once. Nothing reads the value.

use super::Agent;
use super::observation::Observation;
use std::thread;
use std::time::Duration;

const ANNOTATION: &str = "redoubt.io/health";
/// The polling interval, which also limits the rate of requests.
const PERIOD: Duration = Duration::from_secs(1);
/// The time since its last acknowledgment up to which a replica counts, in seconds.
const LAG_MAX_S: u64 = 2;

/// Publishes changes for the life of the process.
pub(super) fn run(agent: &Agent) {
    let Some(kubernetes) = &agent.kubernetes else { return };
    let mut published = String::new();
    loop {
        thread::sleep(PERIOD);
        let summary = summary(&agent.shared.observed());
        // The operator's polling covers a failure.
        if summary != published
            && kubernetes.annotate(&agent.options.pod, ANNOTATION, &summary).is_ok()
        {
            published = summary;
        }
    }
}

fn summary(observed: &Observation) -> String {
    let replicas = observed.replica_lags.values().filter(|lag| **lag <= LAG_MAX_S).count();
    let obstacles = &observed.obstacles;
    let flags = [
        (" not-in-sync", !observed.is_in_sync),
        (" no-writes", obstacles.writes.is_some()),
        (" no-storage", obstacles.storage.is_some()),
        (" no-promotion", obstacles.promotion.is_some()),
        (" no-election", obstacles.election.is_some()),
    ];
    let names: String = flags.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| *name).collect();
    format!("replicas={replicas}{names}")
}
