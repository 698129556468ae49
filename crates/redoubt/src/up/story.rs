//! The story of the group: from one look to the next, what is worth a line.
//!
//! Good news is told at once, bad news once it has lasted: while roles change, links come and go and
//! nodes are silent for a moment, and all of that is one event, the failover. Nothing is told twice.

use super::group::Group;
use super::observe::{NodeView, Role};
use base::Millis;

/// How long something must have been wrong to be told.
pub(super) const PATIENCE: Millis = Millis(3_000);
/// How long a primary that came back must have stayed: the others may be electing another.
const SETTLED: Millis = Millis(2_000);
/// How long the group may be without a primary before the reason is looked for.
const LEADERLESS_MAX: Millis = Millis(10_000);

/// What was last told of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Told {
    #[default]
    Nothing,
    Serves,
    Wrong,
}

#[derive(Clone, Copy, Debug, Default)]
struct Node {
    told: Told,
    wrong_since: Option<Millis>,
}

/// A primary that is gone.
#[derive(Clone, Copy, Debug)]
struct Loss {
    node: usize,
    since: Millis,
    is_told: bool,
    /// The lack of a new one was told.
    is_long: bool,
    /// Since when it serves again.
    back: Option<Millis>,
}

impl Loss {
    fn new(node: usize, since: Millis, is_told: bool) -> Loss {
        Loss { node, since, is_told, is_long: false, back: None }
    }
}

/// A change of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Failover {
    pub(super) from: usize,
    pub(super) to: usize,
    /// How long nobody served.
    pub(super) took: Millis,
}

/// What is known of the group over time.
#[derive(Debug)]
pub(super) struct Story {
    nodes: Vec<Node>,
    /// The primary that serves.
    pub(super) primary: Option<usize>,
    lost: Option<Loss>,
    pub(super) last_failover: Option<Failover>,
    was_whole: bool,
    /// Something has been told that the group has to recover from.
    is_hurt: bool,
}

impl Story {
    pub(super) fn new(nodes: usize) -> Story {
        Story {
            nodes: vec![Node::default(); nodes],
            primary: None,
            lost: None,
            last_failover: None,
            was_whole: false,
            is_hurt: false,
        }
    }

    /// Takes note that the process of `node` has ended, which has been told.
    pub(super) fn node_ended(&mut self, now: Millis, node: usize) {
        self.nodes[node] = Node::default();
        self.is_hurt = true;
        if self.primary == Some(node) {
            self.lost = Some(Loss::new(node, now, true));
            self.primary = None;
        }
    }

    /// Takes in a look at the nodes; gives what to say.
    pub(super) fn update(&mut self, group: &Group, now: Millis, views: &[NodeView]) -> Vec<String> {
        let mut lines = Vec::new();
        let primary = believed_primary(group, views);
        self.tell_primary(now, primary, &mut lines);
        for (index, view) in views.iter().enumerate() {
            self.tell_node(now, index, view, primary, &mut lines);
        }
        self.tell_leaderless(now, views, &mut lines);
        if self.is_hurt
            && self.was_whole
            && self.lost.is_none()
            && views.iter().all(|view| view.rejection.is_none())
            && what_is_missing(group, views).is_none()
        {
            self.is_hurt = false;
            lines.push(format!("all {} nodes are healthy", views.len()));
        }
        lines
    }

    fn tell_primary(&mut self, now: Millis, primary: Option<usize>, lines: &mut Vec<String>) {
        let Some(index) = primary else {
            if let Some(node) = self.primary.take() {
                self.lost.get_or_insert(Loss::new(node, now, false)).back = None;
            }
            return;
        };
        let before = self.primary.replace(index);
        let Some(loss) = &mut self.lost else {
            if let Some(old) = before.filter(|old| *old != index) {
                lines.push(format!("failover: node-{index} is the primary in place of node-{old}"));
                self.changes_primary(old, index, Millis(0));
            }
            return;
        };
        let back = *loss.back.get_or_insert(now);
        let (loss, took) = (*loss, back.since(loss.since));
        if loss.node != index {
            let took = now.since(loss.since);
            lines.push(format!(
                "failover: node-{index} is the primary, {} after node-{} was lost",
                seconds(took),
                loss.node
            ));
            self.changes_primary(loss.node, index, took);
            self.lost = None;
        } else if now.since(back) >= SETTLED {
            if loss.is_told || took > PATIENCE {
                lines.push(format!("node-{index} is the primary again, after {}", seconds(took)));
                self.nodes[index].told = Told::Serves;
            }
            self.lost = None;
        }
    }

    fn changes_primary(&mut self, from: usize, to: usize, took: Millis) {
        self.last_failover = Some(Failover { from, to, took });
        self.nodes[to].told = Told::Serves;
        self.is_hurt = true;
    }

    fn tell_node(
        &mut self,
        now: Millis,
        index: usize,
        view: &NodeView,
        primary: Option<usize>,
        lines: &mut Vec<String>,
    ) {
        let node = &mut self.nodes[index];
        let wrong = match view.role {
            _ if !view.serves => "does not answer",
            Role::Replica if !view.is_linked => "has no link to its primary",
            Role::Primary if primary != Some(index) => {
                "is a primary that the sentinels do not follow"
            }
            // Whether it stays the primary is still to be seen.
            Role::Primary if self.lost.is_some() => return,
            role => {
                if node.told != Told::Serves {
                    let role = if role == Role::Primary { "primary" } else { "replica" };
                    lines.push(format!("node-{index} serves as {role}"));
                }
                *node = Node { told: Told::Serves, wrong_since: None };
                return;
            }
        };
        let since = *node.wrong_since.get_or_insert(now);
        if node.told == Told::Serves && now.since(since) > PATIENCE {
            node.told = Told::Wrong;
            self.is_hurt = true;
            lines.push(format!("node-{index} {wrong}"));
        }
    }

    fn tell_leaderless(&mut self, now: Millis, views: &[NodeView], lines: &mut Vec<String>) {
        let is_new = |loss: &&mut Loss| !loss.is_long && loss.back.is_none();
        let Some(loss) = self.lost.as_mut().filter(is_new) else { return };
        let took = now.since(loss.since);
        if took > LEADERLESS_MAX {
            loss.is_long = true;
            loss.is_told = true;
            let answer = views.iter().filter(|view| view.primary.is_some()).count();
            lines.push(format!(
                "no primary for {}: {answer} of {} sentinels answer, {} must agree",
                seconds(took),
                views.len(),
                quorum(views)
            ));
        }
    }

    /// Whether nothing has happened that is still to be told or to end.
    pub(super) fn is_calm(&self, group: &Group, views: &[NodeView]) -> bool {
        let is_over = self.was_whole && !self.is_hurt && self.lost.is_none();
        is_over && what_is_missing(group, views).is_none()
    }

    /// Whether the group has become whole with this look; true once.
    pub(super) fn becomes_ready(&mut self, group: &Group, views: &[NodeView]) -> bool {
        let first = !self.was_whole && what_is_missing(group, views).is_none();
        if first {
            self.was_whole = true;
            self.is_hurt = false;
        }
        first
    }
}

/// What keeps the group from being whole, in words.
pub(super) fn what_is_missing(group: &Group, views: &[NodeView]) -> Option<String> {
    let others = group.nodes.len() - 1;
    let silent = views.iter().position(|view| !view.serves);
    if let Some(index) = silent {
        return Some(format!("node-{index} does not answer"));
    }
    let Some(primary) = believed_primary(group, views) else {
        return Some("the sentinels have not agreed on a primary".to_owned());
    };
    views.iter().enumerate().find_map(|(index, view)| {
        if index != primary && !view.is_linked {
            return Some(format!("node-{index} has no link to its primary"));
        }
        let knows_all = view.other_sentinels == others && view.known_replicas >= others;
        (!knows_all).then(|| format!("the sentinel of node-{index} does not know all others"))
    })
}

fn quorum(views: &[NodeView]) -> usize {
    views.len() / 2 + 1
}

/// The node that calls itself primary and that most sentinels point to.
fn believed_primary(group: &Group, views: &[NodeView]) -> Option<usize> {
    (0..views.len()).find(|&index| {
        let server = &group.nodes[index].server;
        let votes = views.iter().filter(|view| view.primary.as_ref() == Some(server)).count();
        views[index].serves && views[index].role == Role::Primary && votes >= quorum(views)
    })
}

/// A span in seconds, such as `0.516 s`.
pub(super) fn seconds(span: Millis) -> String {
    format!("{}.{:03} s", span.0 / 1000, span.0 % 1000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::up::group;
    use wireclient::Address;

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

    /// Three views: the letters are roles (`p`, `r`, `u` for a replica without link, `-` for silence).
    fn look(roles: &str, primary: u16) -> Vec<NodeView> {
        let one = |letter: char| match letter {
            'p' => view(Role::Primary, primary),
            'r' => view(Role::Replica, primary),
            'u' => NodeView { is_linked: false, ..view(Role::Replica, primary) },
            _ => NodeView::default(),
        };
        roles.chars().map(one).collect()
    }

    /// A story that has come to the whole group with node 0 as its primary.
    fn whole(group: &Group) -> Story {
        let mut story = Story::new(3);
        let views = look("prr", 7000);
        let lines = story.update(group, Millis(0), &views);
        let expected =
            ["node-0 serves as primary", "node-1 serves as replica", "node-2 serves as replica"];
        assert_eq!(lines, expected);
        assert!(story.becomes_ready(group, &views) && !story.becomes_ready(group, &views));
        story
    }

    /// Checks what is told after node 0, the primary, has ended at 1000: time, roles, the sentinels' primary, lines.
    fn after_the_primary(looks: &[(u64, &str, u16, &[&str])]) -> Story {
        let group = group::tests::group(7000, 3);
        let mut story = whole(&group);
        story.node_ended(Millis(1000), 0);
        for &(now, roles, primary, expected) in looks {
            assert_eq!(story.update(&group, Millis(now), &look(roles, primary)), expected, "{now}");
        }
        story
    }

    #[test]
    fn a_failover_is_one_story() {
        let story = after_the_primary(&[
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
        assert_eq!(story.last_failover, Some(last));
    }

    #[test]
    fn what_lasts_a_moment_is_not_told_and_what_lasts_is_told_once() {
        let group = group::tests::group(7000, 3);
        let mut story = whole(&group);
        for (now, roles, expected) in [
            (1000, "-u-", vec![]),
            (1500, "prr", vec![]),
            (2000, "pu-", vec![]),
            (5001, "pu-", vec!["node-1 has no link to its primary", "node-2 does not answer"]),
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
            assert_eq!(story.update(&group, Millis(now), &look(roles, 7000)), expected, "{now}");
        }
    }

    #[test]
    fn a_group_without_a_majority_says_so_once() {
        let group = group::tests::group(7000, 3);
        let mut story = whole(&group);
        story.node_ended(Millis(1000), 0);
        story.node_ended(Millis(1000), 1);
        let views = look("--r", 7000);
        assert_eq!(story.update(&group, Millis(2000), &views), [""; 0]);
        let told = "no primary for 10.001 s: 1 of 3 sentinels answer, 2 must agree";
        assert_eq!(story.update(&group, Millis(11_001), &views), [told]);
        assert_eq!(story.update(&group, Millis(60_000), &views), [""; 0]);
        assert_eq!(story.update(&group, Millis(61_000), &look("p-r", 7000)), [""; 0]);
        let told = ["node-0 is the primary again, after 60.000 s"];
        assert_eq!(story.update(&group, Millis(63_000), &look("p-r", 7000)), told);
    }

    /// It is started again before the others have elected.
    #[test]
    fn a_primary_that_comes_back_too_late_is_no_story_of_its_own() {
        after_the_primary(&[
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
    fn a_lonely_believer_is_no_primary() {
        let group = group::tests::group(7000, 3);
        let mut views = look("prr", 7001);
        views[0].primary = Some(group.nodes[0].server.clone());
        assert_eq!(believed_primary(&group, &views), None);
    }
}
