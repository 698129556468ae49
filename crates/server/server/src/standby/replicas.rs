//! Passes the region state of a primary to its replicas, so that a successor has the same state.

use super::calls::Calls;
use base::{HostPort, Millis, clock};
use engine::Node;
use net::peer::Login;
use psync::failover::is_promotable;
use standby::ActivePassiveState;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The interval at which the state is sent again. A replica may have restarted with a new disk between two polls.
const REPEAT_PERIOD: Millis = Millis(10_000);
/// The delay after a failure.
const RETRY_PERIOD: Millis = Millis(500);

#[derive(Default)]
struct Delivery {
    state: ActivePassiveState,
    due: Millis,
    has_failed: bool,
}

/// The state that was last sent to each replica.
pub(super) struct Replicas {
    node: Arc<Node>,
    calls: Calls<ActivePassiveState>,
    deliveries: BTreeMap<HostPort, Delivery>,
}

impl Replicas {
    pub(super) fn new(node: &Arc<Node>) -> Replicas {
        let calls = Calls::new(node, Login::of);
        Replicas { node: Arc::clone(node), calls, deliveries: BTreeMap::new() }
    }

    pub(super) fn poll(&mut self, state: &ActivePassiveState) {
        let now = clock::monotonic();
        while let Some((address, state, reply)) = self.calls.receive() {
            self.calls.close(&address);
            let had_failed = self.deliveries.get(&address).is_some_and(|one| one.has_failed);
            if let Some(error) = reply.as_ref().err().filter(|_| !had_failed) {
                tracing::warn!("Cannot send the region state to replica {address}: {error}");
            }
            let due = now + if reply.is_ok() { REPEAT_PERIOD } else { RETRY_PERIOD };
            self.deliveries.insert(address, Delivery { state, due, has_failed: reply.is_err() });
        }
        let rows = self.node.role().replication().state().replicas.clone();
        let rows = rows.into_iter().filter(|row| is_promotable(&row.host, row.port));
        let addresses: Vec<_> = rows.map(|row| HostPort::new(row.host, row.port)).collect();
        self.deliveries.retain(|address, _| addresses.contains(address));
        for address in addresses {
            let delivery = self.deliveries.get(&address);
            if delivery.is_none_or(|delivery| delivery.state != *state || delivery.due <= now) {
                self.calls.send(&address, &["ADOPT", &state.to_string()], state.clone());
            }
        }
    }
}
