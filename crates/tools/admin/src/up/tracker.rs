//! Tracks the state of the group between polls and decides which changes to log.
//!
//! Recoveries are logged immediately, and problems only after they have persisted. During a role change, links drop and
//! nodes are briefly unresponsive; all of that is logged as a single failover. No event is logged twice.

use super::group::Group;
use super::lossless;
use super::observe::{NodeView, Role};
use base::Millis;

/// How long a problem must persist before it is logged.
pub(super) const REPORT_DELAY: Millis = Millis(3_000);
/// How long a primary must stay up after it returns, because the other nodes may be electing a new one.
const STABLE_PERIOD: Millis = Millis(2_000);
/// How long the group may have no primary before the state of the quorum is logged.
const NO_PRIMARY_DELAY: Millis = Millis(10_000);

/// The last state that was logged for a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ReportedState {
    #[default]
    Nothing,
    Serving,
    Unhealthy,
}

#[derive(Clone, Copy, Debug, Default)]
struct Node {
    reported: ReportedState,
    unhealthy_since: Option<Millis>,
}

/// The state of a primary that was lost.
#[derive(Clone, Copy, Debug)]
struct LostPrimary {
    node: usize,
    since: Millis,
    is_reported: bool,
    /// Whether the absence of a new primary has been logged.
    is_outage_reported: bool,
    /// The time since which the node has been serving again.
    back: Option<Millis>,
}

impl LostPrimary {
    fn new(node: usize, since: Millis, is_reported: bool) -> LostPrimary {
        LostPrimary { node, since, is_reported, is_outage_reported: false, back: None }
    }
}

/// A change of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Failover {
    pub(super) from: usize,
    pub(super) to: usize,
    /// How long the group had no primary.
    pub(super) took: Millis,
}

/// The state of the group over time.
#[derive(Debug)]
pub(super) struct GroupTracker {
    nodes: Vec<Node>,
    /// The current primary, if it is serving.
    pub(super) primary: Option<usize>,
    lost: Option<LostPrimary>,
    pub(super) last_failover: Option<Failover>,
    was_healthy: bool,
    /// Whether a problem has been logged from which the group has not recovered yet.
    is_degraded: bool,
}

impl GroupTracker {
    pub(super) fn new(nodes: usize) -> GroupTracker {
        GroupTracker {
            nodes: vec![Node::default(); nodes],
            primary: None,
            lost: None,
            last_failover: None,
            was_healthy: false,
            is_degraded: false,
        }
    }

    /// Records that the process of `node` has exited, which the caller has already logged.
    pub(super) fn node_exited(&mut self, now: Millis, node: usize) {
        self.nodes[node] = Node::default();
        self.is_degraded = true;
        if self.primary == Some(node) {
            self.lost = Some(LostPrimary::new(node, now, true));
            self.primary = None;
        }
    }

    /// Records the result of a poll and returns the lines to log.
    pub(super) fn update(&mut self, group: &Group, now: Millis, views: &[NodeView]) -> Vec<String> {
        let mut lines = Vec::new();
        let primary = agreed_primary(group, views);
        self.report_primary(now, primary, &mut lines);
        for (index, view) in views.iter().enumerate() {
            self.report_node(now, index, view, primary, &mut lines);
        }
        self.report_no_primary(now, views, &mut lines);
        if self.is_degraded
            && self.was_healthy
            && self.lost.is_none()
            && views.iter().all(|view| view.rejection.is_none())
            && find_problem(group, views).is_none()
        {
            self.is_degraded = false;
            lines.push(format!("all {} nodes are healthy", views.len()));
        }
        lines
    }

    fn report_primary(&mut self, now: Millis, primary: Option<usize>, lines: &mut Vec<String>) {
        let Some(index) = primary else {
            if let Some(node) = self.primary.take() {
                self.lost.get_or_insert(LostPrimary::new(node, now, false)).back = None;
            }
            return;
        };
        let before = self.primary.replace(index);
        let Some(loss) = &mut self.lost else {
            if let Some(old) = before.filter(|old| *old != index) {
                lines.push(format!("failover: node-{index} is the primary, replacing node-{old}"));
                self.record_failover(old, index, Millis(0));
            }
            return;
        };
        let back = *loss.back.get_or_insert(now);
        let loss = *loss;
        let took = back.since(loss.since);
        if loss.node != index {
            let took = now.since(loss.since);
            lines.push(format!(
                "failover: node-{index} is the primary, {} after node-{} was lost",
                seconds(took),
                loss.node
            ));
            self.record_failover(loss.node, index, took);
            self.lost = None;
        } else if now.since(back) >= STABLE_PERIOD {
            if loss.is_reported || took > REPORT_DELAY {
                lines.push(format!("node-{index} is the primary again, after {}", seconds(took)));
                self.nodes[index].reported = ReportedState::Serving;
            }
            self.lost = None;
        }
    }

    fn record_failover(&mut self, from: usize, to: usize, took: Millis) {
        self.last_failover = Some(Failover { from, to, took });
        self.nodes[to].reported = ReportedState::Serving;
        self.is_degraded = true;
    }

    fn report_node(
        &mut self,
        now: Millis,
        index: usize,
        view: &NodeView,
        primary: Option<usize>,
        lines: &mut Vec<String>,
    ) {
        let node = &mut self.nodes[index];
        let problem = match view.role {
            _ if !view.serves => "is not responding",
            Role::Replica if !view.is_linked => "is not connected to its primary",
            Role::Primary if primary != Some(index) => {
                "is a primary that the sentinels do not recognize"
            }
            // It is not yet certain that the node remains the primary.
            Role::Primary if self.lost.is_some() => return,
            role => {
                if node.reported != ReportedState::Serving {
                    let role = if role == Role::Primary { "primary" } else { "replica" };
                    lines.push(format!("node-{index} serves as {role}"));
                }
                *node = Node { reported: ReportedState::Serving, unhealthy_since: None };
                return;
            }
        };
        let since = *node.unhealthy_since.get_or_insert(now);
        if node.reported == ReportedState::Serving && now.since(since) > REPORT_DELAY {
            node.reported = ReportedState::Unhealthy;
            self.is_degraded = true;
            lines.push(format!("node-{index} {problem}"));
        }
    }

    fn report_no_primary(&mut self, now: Millis, views: &[NodeView], lines: &mut Vec<String>) {
        let is_new = |loss: &&mut LostPrimary| !loss.is_outage_reported && loss.back.is_none();
        let Some(loss) = self.lost.as_mut().filter(is_new) else { return };
        let took = now.since(loss.since);
        if took > NO_PRIMARY_DELAY {
            loss.is_outage_reported = true;
            loss.is_reported = true;
            let reachable = views.iter().filter(|view| view.primary.is_some()).count();
            lines.push(format!(
                "no primary for {}: {reachable} of {} sentinels are reachable, {} must agree",
                seconds(took),
                views.len(),
                quorum(views)
            ));
        }
    }

    /// Returns whether the group is healthy and no event is pending or in progress.
    pub(super) fn is_stable(&self, group: &Group, views: &[NodeView]) -> bool {
        let is_over = self.was_healthy && !self.is_degraded && self.lost.is_none();
        is_over && find_problem(group, views).is_none()
    }

    /// Returns true once, at the first poll at which the group is healthy.
    pub(super) fn becomes_ready(&mut self, group: &Group, views: &[NodeView]) -> bool {
        let first = !self.was_healthy && find_problem(group, views).is_none();
        if first {
            self.was_healthy = true;
            self.is_degraded = false;
        }
        first
    }
}

/// Returns the reason why the group is not healthy, if any.
pub(super) fn find_problem(group: &Group, views: &[NodeView]) -> Option<String> {
    let others = group.nodes.len() - 1;
    let unresponsive = views.iter().position(|view| !view.serves);
    if let Some(index) = unresponsive {
        return Some(format!("node-{index} is not responding"));
    }
    if let Some(problem) = lossless::problem(views) {
        return Some(problem);
    }
    let Some(primary) = agreed_primary(group, views) else {
        return Some("the sentinels have not agreed on a primary".to_owned());
    };
    views.iter().enumerate().find_map(|(index, view)| {
        if index != primary && !view.is_linked {
            return Some(format!("node-{index} is not connected to its primary"));
        }
        let has_discovered_all = view.other_sentinels == others && view.known_replicas >= others;
        (!has_discovered_all)
            .then(|| format!("the sentinel of node-{index} has not discovered all other nodes"))
    })
}

fn quorum(views: &[NodeView]) -> usize {
    views.len() / 2 + 1
}

/// Returns the node that reports itself as the primary and that a majority of the sentinels agree on.
fn agreed_primary(group: &Group, views: &[NodeView]) -> Option<usize> {
    (0..views.len()).find(|&index| {
        let server = &group.nodes[index].server;
        let votes = views.iter().filter(|view| view.primary.as_ref() == Some(server)).count();
        views[index].serves && views[index].role == Role::Primary && votes >= quorum(views)
    })
}

/// Formats a duration in seconds, such as `0.516 s`.
pub(super) fn seconds(span: Millis) -> String {
    format!("{}.{:03} s", span.0 / 1000, span.0 % 1000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::group;
    use client::Address;

    fn view(role: Role, primary: u16) -> NodeView {
        NodeView {
            serves: role != Role::Unknown,
            role,
            is_linked: role == Role::Replica,
            primary: Some(Address::tcp("127.0.0.1", primary)),
            other_sentinels: 2,
            known_replicas: 2,
            ..NodeView::default()
        }
    }

    /// Builds three views from role characters: `p` primary, `r` replica, `u` disconnected replica, `-` unresponsive.
    fn views_of(roles: &str, primary: u16) -> Vec<NodeView> {
        let one = |letter: char| match letter {
            'p' => view(Role::Primary, primary),
            'r' => view(Role::Replica, primary),
            'u' => NodeView { is_linked: false, ..view(Role::Replica, primary) },
            _ => NodeView::default(),
        };
        roles.chars().map(one).collect()
    }

    /// Returns a tracker for a healthy group whose primary is node 0.
    fn healthy_tracker(group: &Group) -> GroupTracker {
        let mut tracker = GroupTracker::new(3);
        let views = views_of("prr", 7000);
        let lines = tracker.update(group, Millis(0), &views);
        let expected =
            ["node-0 serves as primary", "node-1 serves as replica", "node-2 serves as replica"];
        assert_eq!(lines, expected);
        assert!(tracker.becomes_ready(group, &views) && !tracker.becomes_ready(group, &views));
        tracker
    }

    /// Checks the log after node 0, the primary, exits at 1000 ms. Each row has the time, the roles, the sentinels'
    /// primary and the expected lines.
    fn check_after_primary_exit(polls: &[(u64, &str, u16, &[&str])]) -> GroupTracker {
        let group = group::tests::group(7000, 3);
        let mut tracker = healthy_tracker(&group);
        tracker.node_exited(Millis(1000), 0);
        for &(now, roles, primary, expected) in polls {
            assert_eq!(
                tracker.update(&group, Millis(now), &views_of(roles, primary)),
                expected,
                "{now}"
            );
        }
        tracker
    }

    #[test]
    fn a_failover_is_logged_as_one_event() {
        let tracker = check_after_primary_exit(&[
            (1100, "-rr", 7000, &[]),
            (1800, "-uu", 7000, &[]),
            (1900, "-up", 7000, &[]),
            (
                2750,
                "-up",
                7002,
                &["failover: node-2 is the primary, 1.750 s after node-0 was lost"],
            ),
            (2800, "-rp", 7002, &[]),
            (3000, "urp", 7002, &[]),
            (3100, "rrp", 7002, &["node-0 serves as replica", "all 3 nodes are healthy"]),
            (9000, "rrp", 7002, &[]),
        ]);
        let last = Failover { from: 0, to: 2, took: Millis(1750) };
        assert_eq!(tracker.last_failover, Some(last));
    }

    #[test]
    fn only_persistent_problems_are_logged_and_only_once() {
        let group = group::tests::group(7000, 3);
        let mut tracker = healthy_tracker(&group);
        for (now, roles, expected) in [
            (1000, "-u-", vec![]),
            (1500, "prr", vec![]),
            (2000, "pu-", vec![]),
            (
                5001,
                "pu-",
                vec!["node-1 is not connected to its primary", "node-2 is not responding"],
            ),
            (9000, "pu-", vec![]),
            (
                9500,
                "prr",
                vec![
                    "node-1 serves as replica",
                    "node-2 serves as replica",
                    "all 3 nodes are healthy",
                ],
            ),
        ] {
            assert_eq!(
                tracker.update(&group, Millis(now), &views_of(roles, 7000)),
                expected,
                "{now}"
            );
        }
    }

    #[test]
    fn a_missing_majority_is_logged_once() {
        let group = group::tests::group(7000, 3);
        let mut tracker = healthy_tracker(&group);
        tracker.node_exited(Millis(1000), 0);
        tracker.node_exited(Millis(1000), 1);
        let views = views_of("--r", 7000);
        assert_eq!(tracker.update(&group, Millis(2000), &views), [""; 0]);
        let expected = "no primary for 10.001 s: 1 of 3 sentinels are reachable, 2 must agree";
        assert_eq!(tracker.update(&group, Millis(11_001), &views), [expected]);
        assert_eq!(tracker.update(&group, Millis(60_000), &views), [""; 0]);
        assert_eq!(tracker.update(&group, Millis(61_000), &views_of("p-r", 7000)), [""; 0]);
        let expected = ["node-0 is the primary again, after 60.000 s"];
        assert_eq!(tracker.update(&group, Millis(63_000), &views_of("p-r", 7000)), expected);
    }

    /// The primary restarts before the other nodes have finished the election.
    #[test]
    fn a_primary_that_returns_too_late_is_not_a_separate_event() {
        check_after_primary_exit(&[
            (1600, "puu", 7000, &[]),
            (1700, "prr", 7000, &[]),
            (
                1900,
                "prp",
                7002,
                &["failover: node-2 is the primary, 0.900 s after node-0 was lost"],
            ),
            (2200, "rrp", 7002, &["node-0 serves as replica", "all 3 nodes are healthy"]),
        ]);
    }

    #[test]
    fn a_primary_without_a_sentinel_majority_is_not_recognized() {
        let group = group::tests::group(7000, 3);
        let mut views = views_of("prr", 7001);
        views[0].primary = Some(group.nodes[0].server.clone());
        assert_eq!(agreed_primary(&group, &views), None);
    }
}
