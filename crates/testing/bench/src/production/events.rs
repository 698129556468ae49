//! The events of the production benchmark: background jobs and slow commands, during which latency is measured.

use crate::broad::notation::template;
use crate::generator;
use crate::server::Server;
use base::clock;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::wait;
use harness::wire::Wire;
use std::time::Duration;

/// The timeout for one event.
const TIMEOUT_MS: u64 = 600_000;
const EXPIRING_KEYS: u64 = 300_000;
/// The time for creating those keys, after which they expire.
const EXPIRY_DELAY_MS: u64 = 2_000;
const UNLINKED_MEMBERS: u64 = 500_000;

/// An event on a primary with an AOF and one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    FullSync,
    Nothing,
    Save,
    Rewrite,
    Expiry,
    Unlink,
    Keys,
    Eviction,
}

/// The events of a round. The first connects the replica, and the last deletes keys.
pub(super) const EVENTS: [Event; 8] = [
    Event::FullSync,
    Event::Nothing,
    Event::Save,
    Event::Rewrite,
    Event::Expiry,
    Event::Unlink,
    Event::Keys,
    Event::Eviction,
];

impl Event {
    pub(super) fn name(self) -> &'static str {
        match self {
            Event::FullSync => "Full sync",
            Event::Nothing => "No event",
            Event::Save => "BGSAVE",
            Event::Rewrite => "AOF rewrite",
            Event::Expiry => "300,000 keys expire",
            Event::Unlink => "UNLINK of 500,000 members",
            Event::Keys => "KEYS",
            Event::Eviction => "Eviction",
        }
    }

    /// Returns whether the event is part of the means. The peers serve no client during KEYS, which would dominate them.
    pub(super) fn is_in_mean(self) -> bool {
        self != Event::Keys
    }

    /// Returns the prefix of the keys that the paced client writes. Only new keys cause evictions.
    pub(super) fn key_prefix(self) -> &'static str {
        if self == Event::Eviction { "new" } else { "key" }
    }

    /// Creates the data of the event, and returns when the event is due.
    pub(super) fn prepare(self, primary: &Node) -> Outcome {
        primary.query(&["CONFIG", "RESETSTAT"])?;
        match self {
            Event::Expiry => {
                let at_ms = clock::unix().0 + EXPIRY_DELAY_MS;
                let request = template(&format!("SET expiring:{{key}} {{text}} PXAT {at_ms}"), "");
                generator::fill_with(primary.port, &request, EXPIRING_KEYS)?;
                let rest_ms = at_ms.checked_sub(clock::unix().0);
                let rest_ms = rest_ms.ok_or_else(|| Failure::new("the keys expired too early"))?;
                wait::pause(Duration::from_millis(rest_ms));
            }
            Event::Unlink => {
                let request = template("SADD large <10 member:{key}#>", "");
                generator::fill_with(primary.port, &request, UNLINKED_MEMBERS / 10)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Starts the event, and returns when it has ended or `duration_min` has passed, whichever is later.
    pub(super) fn run(
        self,
        primary: &Node,
        replica: &mut Server,
        duration_min: Duration,
    ) -> Outcome {
        let began_us = clock::monotonic_us();
        let mut wire = Wire::open(primary.port, TIMEOUT_MS, None)?;
        match self {
            Event::FullSync => connect(primary, replica.node())?,
            Event::Nothing => {}
            Event::Save => {
                wire.ok(&["BGSAVE"])?;
                await_field(primary, "persistence", "rdb_bgsave_in_progress", "0")?;
            }
            Event::Rewrite => {
                wire.ok(&["BGREWRITEAOF"])?;
                await_rewrite(primary)?;
            }
            Event::Expiry => {
                await_field(primary, "stats", "expired_keys", &EXPIRING_KEYS.to_string())?;
            }
            Event::Unlink => {
                wire.ok(&["UNLINK", "large"])?;
                await_field(primary, "memory", "lazyfree_pending_objects", "0")?;
            }
            Event::Keys => drop(wire.ok(&["KEYS", "missing:*"])?),
            Event::Eviction => {
                let field = |name| primary.info("memory", name).parse::<u64>();
                let limit = field("used_memory")? - field("mem_not_counted_for_evict")?;
                wire.ok(&["CONFIG", "SET", "maxmemory", &limit.to_string()])?;
            }
        }
        let elapsed = Duration::from_micros(clock::monotonic_us() - began_us);
        wait::pause(duration_min.saturating_sub(elapsed));
        if self == Event::Eviction {
            wire.ok(&["CONFIG", "SET", "maxmemory", "0"])?;
            let has_evicted = primary.info("stats", "evicted_keys") != "0";
            ensure(has_evicted, || "no key was evicted".to_owned())?;
        }
        Ok(())
    }
}

/// Makes `replica` copy `primary`, and waits until it has its own AOF.
pub(super) fn connect(primary: &Node, replica: &Node) -> Outcome {
    replica.query(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()])?;
    await_field(replica, "replication", "master_link_status", "up")?;
    await_rewrite(replica)
}

/// Waits until no AOF rewrite is scheduled or running.
pub(super) fn await_rewrite(node: &Node) -> Outcome {
    await_field(node, "persistence", "aof_rewrite_scheduled", "0")?;
    await_field(node, "persistence", "aof_rewrite_in_progress", "0")
}

fn await_field(node: &Node, section: &str, field: &str, value: &str) -> Outcome {
    wait::until(&format!("{field}:{value}"), TIMEOUT_MS, || {
        (node.info(section, field) == value).then_some(())
    })
}
