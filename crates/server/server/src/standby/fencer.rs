//! Fences the formerly active region after a promotion: its servers reject writes as soon as they are reachable.

use super::calls::Calls;
use base::{HostPort, Millis, clock};
use engine::Node;
use net::peer::Login;
use standby::{ActivePassiveState, FenceRequest, FenceStep, Report};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The interval between attempts until the other region's primary is fenced, and after that.
const RETRY_PERIOD: Millis = Millis(250);
const SLOW_RETRY_PERIOD: Millis = Millis(10_000);
/// The interval while the other region is passive, but does not replicate from this one.
const WATCH_PERIOD: Millis = Millis(1_000);

/// The progress of fencing in one generation.
pub(super) struct Fencer {
    node: Arc<Node>,
    state: ActivePassiveState,
    calls: Calls<FenceRequest>,
    /// The servers of the other regions, and the next request to each, if it needs one.
    servers: BTreeMap<HostPort, Option<FenceRequest>>,
    is_primary_fenced: bool,
    last_attempt: Option<Millis>,
}

impl Fencer {
    pub(super) fn new(node: &Arc<Node>, state: &ActivePassiveState) -> Fencer {
        // A promotion changes the state before the replication ID, with exclusive access. In between, the former source would
        // appear to replicate from this region, and never be contacted again.
        node.data().keyspace().global_lock.wait_for_readers();
        Fencer {
            node: Arc::clone(node),
            state: state.clone(),
            calls: Calls::new(node, Login::of_region),
            servers: state
                .peers
                .iter()
                .map(|address| (address.clone(), Some(FenceRequest::Fence)))
                .collect(),
            is_primary_fenced: false,
            last_attempt: None,
        }
    }

    pub(super) fn state(&self) -> &ActivePassiveState {
        &self.state
    }

    pub(super) fn poll(&mut self) {
        while let Some((address, request, reply)) = self.calls.receive() {
            self.calls.close(&address);
            // The region is expected to be unreachable after a disaster.
            if let Ok(report) = reply {
                self.handle_report(address, request, &report);
            }
        }
        let now = clock::monotonic();
        if self.last_attempt.is_some_and(|at| now.since(at) < self.period()) {
            return;
        }
        self.last_attempt = Some(now);
        let generation = self.state.generation.to_string();
        let next_generation = self.state.generation.saturating_add(1).to_string();
        let group = self.node.role().identity().group;
        for (address, request) in &self.servers {
            let Some(request) = *request else { continue };
            let arguments: &[&str] = match request {
                FenceRequest::Fence => &["FENCE", &generation, group.as_str()],
                FenceRequest::Watch | FenceRequest::Probe => &["STATE"],
                FenceRequest::Concede => &["ENROLL", &next_generation],
            };
            self.calls.send(address, arguments, request);
        }
    }

    fn is_pending(&self, request: FenceRequest) -> bool {
        self.servers.values().any(|pending| *pending == Some(request))
    }

    fn period(&self) -> Millis {
        if !self.is_primary_fenced {
            RETRY_PERIOD
        } else if self.is_pending(FenceRequest::Watch) || self.is_pending(FenceRequest::Probe) {
            WATCH_PERIOD
        } else {
            SLOW_RETRY_PERIOD
        }
    }

    /// Schedules `request` for those `addresses` that are new.
    fn discover<'a>(
        &mut self,
        addresses: impl Iterator<Item = &'a HostPort>,
        request: FenceRequest,
    ) {
        for address in addresses {
            if !self.servers.contains_key(address) {
                self.servers.insert(address.clone(), Some(request));
                self.last_attempt = None;
            }
        }
    }

    fn handle_report(&mut self, address: HostPort, request: FenceRequest, report: &Report) {
        let local = Report { state: self.state.clone(), ..self.node.standby_report() };
        let is_first_contact = matches!(request, FenceRequest::Fence | FenceRequest::Probe);
        if is_first_contact && report.identity.node != local.identity.node {
            self.discover(report.members(), request);
        }
        let is_counterpart = report.identity.group == local.identity.group && report.is_primary;
        if is_counterpart && report.state.is_fenced() {
            tracing::warn!("Fenced {address}, the primary of the formerly active region");
        }
        self.is_primary_fenced |= is_counterpart && report.state.is_passive;
        if is_counterpart && report.history.replid == local.history.replid {
            // The standby primary replicates from this region, so its sources need no probe.
            self.servers.retain(|address, pending| {
                *pending != Some(FenceRequest::Probe) || !report.state.peers.contains(address)
            });
        }
        let next = match request.next_step(&local, report) {
            FenceStep::Done => None,
            FenceStep::Send(next) => Some(next),
            FenceStep::ProbeSources => {
                self.discover(report.state.peers.iter(), FenceRequest::Probe);
                Some(FenceRequest::Watch)
            }
            FenceStep::Change(state) => {
                self.change_state(&address, state);
                // A new state replaces this fencer. After a failure, the next reply repeats the change.
                Some(request)
            }
        };
        if next.is_some_and(|next| next != request) {
            self.last_attempt = None;
        }
        self.servers.insert(address, next);
    }

    fn change_state(&self, other: &HostPort, state: ActivePassiveState) {
        let exclusive = self.node.data().keyspace().global_lock.exclusive();
        // A command may have changed the state since this fencer was created.
        if self.node.role().standby().state() == self.state
            && let Err(error) = self.node.change_region(&exclusive, state)
        {
            tracing::error!(
                "Cannot change the region state after {other} has reported another promotion: {error}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::{RecvTimeoutError, channel};
    use std::thread;
    use std::time::Duration;

    #[test]
    fn fencing_starts_only_after_the_promotion_is_complete() {
        let node = Arc::new(Node::new(Arc::default(), &[], 1));
        let state = node.role().standby().state();
        let promotion = node.data().keyspace().global_lock.exclusive();
        let (sender, started) = channel();
        thread::scope(|scope| {
            scope.spawn(|| sender.send(Fencer::new(&node, &state).servers.len()));
            let early = started.recv_timeout(Duration::from_millis(100));
            drop(promotion);
            assert_eq!(early, Err(RecvTimeoutError::Timeout));
            assert_eq!(started.recv(), Ok(0));
        });
    }
}
