//! Primaries that are up but reject writes: the reason, derived from INFO, and when to report it.
//!
//! A rejection is logged only after it has lasted for a few seconds, because a new primary normally returns NOREPLICAS until
//! its replicas have connected. The table shows it at once.

use super::observe::NodeView;
use super::story::PATIENCE;
use base::Millis;
use wireclient::info::{field, number};

/// The write state of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Accepting,
    /// The node has rejected writes since this time, which is not logged yet.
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
                (State::Pending(since), Some(reason)) if now.since(since) > PATIENCE => {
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

    /// Whether a rejection has been observed but not logged yet.
    pub(super) fn is_pending(&self) -> bool {
        self.0.iter().any(|state| matches!(state, State::Pending(_)))
    }
}

/// One table row for each node that rejects writes.
pub(super) fn rows(views: &[NodeView]) -> impl Iterator<Item = String> {
    let rows = views.iter().enumerate();
    rows.filter_map(|(index, view)| Some(line(index, view.rejection.as_ref()?)))
}

/// Why the primary that returned `info` rejects writes. `setting` runs CONFIG GET, and is called only if `info` is not enough.
pub(super) fn reason(
    info: &str,
    mut setting: impl FnMut(&str) -> Option<String>,
) -> Option<String> {
    if let Some(failure) = field(info, "redoubt_failure") {
        return Some(format!("the node has failed ({failure})"));
    }
    let has_failed = |name: &str| field(info, name) == Some("err");
    if has_failed("aof_last_write_status") && field(info, "aof_enabled") == Some("1") {
        return Some("MISCONF, the append-only file cannot be written".to_owned());
    }
    if has_failed("rdb_last_bgsave_status")
        && setting("stop-writes-on-bgsave-error").is_some_and(|stops| stops == "yes")
        && setting("save").is_some_and(|rules| !rules.is_empty())
    {
        return Some("MISCONF, the last snapshot could not be saved".to_owned());
    }
    if let Some(good) = number(info, "min_slaves_good_slaves")
        && let Some(Ok(required)) =
            setting("min-replicas-to-write").map(|count| count.parse::<i64>())
        && good < required
    {
        return Some(format!("NOREPLICAS, {good} in sync, min-replicas-to-write is {required}"));
    }
    let limit = number(info, "maxmemory").filter(|&limit| limit > 0)?;
    let used = number(info, "used_memory")? - number(info, "mem_not_counted_for_evict")?;
    let is_full = used > limit && field(info, "maxmemory_policy") == Some("noeviction");
    is_full.then(|| "OOM, maxmemory is reached and the policy is noeviction".to_owned())
}

fn line(index: usize, reason: &str) -> String {
    format!("node-{index} rejects writes: {reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_starts_with_the_error_that_clients_get() {
        let memory = "used_memory:90 mem_not_counted_for_evict:10";
        for (info, save, expected) in [
            ("min_slaves_good_slaves:1", "", Some("NOREPLICAS")),
            ("min_slaves_good_slaves:2", "", None),
            ("rdb_last_bgsave_status:err", "60 1", Some("MISCONF")),
            ("rdb_last_bgsave_status:err", "", None),
            ("aof_enabled:1 aof_last_write_status:err", "", Some("MISCONF")),
            ("maxmemory:79 maxmemory_policy:noeviction", "", Some("OOM")),
            ("maxmemory:85 maxmemory_policy:noeviction", "", None),
            ("maxmemory:79 maxmemory_policy:allkeys-lru", "", None),
            ("maxmemory:0 maxmemory_policy:noeviction", "", None),
        ] {
            let setting = |name: &str| match name {
                "min-replicas-to-write" => Some("2".to_owned()),
                "save" => Some(save.to_owned()),
                _ => Some("yes".to_owned()),
            };
            let found = reason(&format!("{info} {memory} ").replace(' ', "\r\n"), setting);
            assert_eq!(
                found.as_deref().and_then(|text| text.split(',').next()),
                expected,
                "{info}"
            );
        }
    }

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
