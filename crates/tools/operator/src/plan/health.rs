//! The three independent facts about a pod: its server has data, its server can serve, and clients can reach it.
//!
//! The first two come from the agent. Only the third depends on Kubernetes, for which a failing sidecar or an unresponsive
//! kubelet makes a pod unready although its server is healthy.

use super::{Pod, Stage};
use crate::facts::Role;
use admin::doctor::Obstacles;

impl Pod {
    /// Returns whether the pod has data, or may have some if its agent does not respond.
    pub(super) fn may_have_data(&self) -> bool {
        let reported = self.report.as_ref().map(|report| report.has_data || !report.is_empty);
        !self.is_witness && reported.unwrap_or(self.has_started)
    }

    /// Returns whether the server is running, and has loaded or received the data.
    pub(super) fn has_data_in_memory(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.has_data)
    }

    /// Returns whether the server has all the data that it should have, and the other servers can reach it.
    pub(super) fn can_serve(&self) -> bool {
        // The report of a node that has just become a replica may still describe an empty primary.
        let is_replica = self.view.as_ref().is_some_and(|view| view.me.is_replica());
        let is_in_sync = self.report.as_ref().is_some_and(|report| {
            report.is_in_sync && !(is_replica && report.role == Role::Primary)
        });
        (self.is_witness || is_in_sync) && !self.has_stale_name()
    }

    /// Returns whether the Services route to the pod, if it has their role.
    pub(super) fn is_reachable(&self) -> bool {
        self.stage == Stage::Ready && !self.is_out_of_service
    }

    /// Returns whether the pod serves clients.
    pub(super) fn is_healthy(&self) -> bool {
        self.can_serve() && self.is_reachable()
    }

    /// Returns whether the pod would accept the writes of clients after a switchover.
    pub(super) fn can_take_over(&self) -> bool {
        !self.is_witness && self.is_healthy() && self.obstacle(|all| &all.storage).is_none()
    }

    /// Returns one of the obstacles that the agent reports.
    pub(super) fn obstacle(&self, select: fn(&Obstacles) -> &Option<String>) -> Option<&String> {
        select(&self.report.as_ref()?.obstacles).as_ref()
    }

    fn has_stale_name(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.has_stale_name)
    }

    /// Describes why the pod `name` is not healthy. Returns `None` if it is.
    pub(super) fn unhealthy_reason(&self, name: &str) -> Option<String> {
        if self.is_healthy() {
            return None;
        }
        if let Some(reason) = &self.unschedulable {
            return Some(format!("{name} cannot be scheduled: {reason}"));
        }
        if let Some(node) = self.node.as_ref().filter(|_| self.node_silent.is_some()) {
            return Some(match self.report {
                None => format!("{name} is on the unreachable node {node}"),
                Some(_) => format!("{name} is running, but its node {node} is not ready"),
            });
        }
        let report = self.report.as_ref();
        let problem = report.and_then(|report| {
            report.problem.clone().or_else(|| Some(report.lossless()?.outage()?.to_owned()))
        });
        Some(match (&self.stage, problem) {
            (Stage::Terminating | Stage::Terminated, _) => format!("{name} is terminating"),
            (Stage::Stuck(reason), _) if self.has_data_in_memory() => {
                format!("{name} is not ready: {reason}")
            }
            (Stage::Stuck(reason), _) => format!("{name} cannot start: {reason}"),
            (Stage::Starting, Some(problem)) => format!("{name} is not ready: {problem}"),
            (Stage::Starting, None) if self.can_serve() && !self.is_witness => {
                format!("{name} is not ready, although its server is in sync")
            }
            (Stage::Starting, None) if self.has_data_in_memory() => {
                format!("{name} is not in sync")
            }
            (Stage::Starting, None) => format!("{name} is starting"),
            (Stage::Ready, _) if report.is_none() => format!("{name} does not respond"),
            (Stage::Ready, _) if self.has_stale_name() => {
                format!("the DNS name of {name} does not resolve to its address yet")
            }
            (Stage::Ready, _) if self.can_serve() => {
                format!("{name} has not returned to the Services yet")
            }
            (Stage::Ready, _) => format!("{name} is not in sync yet"),
        })
    }
}
