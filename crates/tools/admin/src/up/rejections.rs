//! Decides when to report a primary that is up but rejects writes.
//!
//! A rejection is logged only after it has lasted for a few seconds, because a new primary normally returns NOREPLICAS
//! until its replicas have connected. The table shows it immediately.

use super::observe::NodeView;
use super::tracker::REPORT_DELAY;
use base::Millis;

/// The write state of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Accepting,
    /// The node has rejected writes since this time, but that has not been logged yet.
    Pending(Millis),
    Reported,
}

/// The write state of all nodes over time.
#[derive(Debug)]
pub(super) struct Rejections(Vec<State>);

impl Rejections {
    pub(super) fn new(nodes: usize) -> Rejections {
        Rejections(vec![State::Accepting; nodes])
    }

    /// Records the current `views`, and returns the lines to log.
    pub(super) fn update(&mut self, now: Millis, views: &[NodeView]) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, (state, view)) in self.0.iter_mut().zip(views).enumerate() {
            *state = match (*state, &view.rejection) {
                (State::Accepting, Some(_)) => State::Pending(now),
                (State::Pending(since), Some(reason)) if now.since(since) > REPORT_DELAY => {
                    lines.push(line(index, reason));
                    State::Reported
                }
                (State::Reported, None) if view.serves => {
                    lines.push(format!("node-{index} no longer rejects writes"));
                    State::Accepting
                }
                (State::Pending(_), None) => State::Accepting,
                (state, _) => state,
            };
        }
        lines
    }

    /// Returns whether a rejection has been observed but not logged yet.
    pub(super) fn is_pending(&self) -> bool {
        self.0.iter().any(|state| matches!(state, State::Pending(_)))
    }
}

/// Returns one table row for each node that rejects writes.
pub(super) fn rows(views: &[NodeView]) -> impl Iterator<Item = String> {
    let rows = views.iter().enumerate();
    rows.filter_map(|(index, view)| Some(line(index, view.rejection.as_ref()?)))
}

fn line(index: usize, reason: &str) -> String {
    format!("node-{index} rejects writes: {reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_rejection_is_logged() {
        let mut rejections = Rejections::new(1);
        for (now, rejects, expected) in [
            (0, true, None),
            (2_000, false, None),
            (4_000, true, None),
            (7_001, true, Some("node-0 rejects writes: OOM")),
            (20_000, true, None),
            (21_000, false, Some("node-0 no longer rejects writes")),
        ] {
            let rejection = rejects.then(|| "OOM".to_owned());
            let view = NodeView { serves: true, rejection, ..NodeView::default() };
            assert_eq!(rejections.update(Millis(now), &[view]), expected.as_slice(), "{now}");
        }
    }
}
