//! A primary's own line of CLUSTER NODES, which is the most recent view of its slots and the only view of its open slots.
//!
//! The reply lists all nodes, so querying every primary in every poll would transfer 150 MB/s from 500 shards. In a large
//! cluster, a line is therefore reused while nothing indicates a change, and the primaries take turns to be read regardless.

use client::member::{self, Member};

/// The number of primaries per poll whose line is read regardless of changes. In a smaller cluster, all are.
pub(super) const TURNS_PER_POLL: usize = 32;

/// The prefixes of the lines that change when a primary claims or opens a slot. Redis 6 does not count subcommands.
const INDICATORS: [&str; 3] = ["cluster_my_epoch:", "cmdstat_cluster|setslot:", "cmdstat_cluster:"];

/// A primary's entry, as it was last read.
#[derive(Clone, Debug)]
pub(super) struct OwnView {
    pub(super) member: Member,
    /// The [`INDICATORS`] just before that, if they were available.
    indicators: Option<String>,
}

/// Returns the current view of the primary that `query` reaches, or `None` if it does not reply. `listed` is its entry in
/// another node's view, and `reusable` its last view unless it is its turn.
pub(super) fn read(
    query: impl Fn(&[&str]) -> Option<Result<String, String>>,
    listed: &Member,
    reusable: Option<&OwnView>,
    is_large: bool,
) -> Option<OwnView> {
    let mut indicators = None;
    if is_large {
        let replies = query(&["CLUSTER", "INFO"])?.ok().zip(query(&["INFO", "commandstats"])?.ok());
        indicators = replies.map(|(state, commands)| {
            let is_indicator = |line: &&str| INDICATORS.iter().any(|start| line.starts_with(start));
            state.lines().chain(commands.lines()).filter(is_indicator).collect::<String>()
        });
    }
    let is_current = |last: &&OwnView| {
        let Member { id, epoch, slots, migrating, importing, .. } = &last.member;
        (indicators.is_some() && last.indicators == indicators)
            && (id, *epoch, slots) == (&listed.id, listed.epoch, &listed.slots)
            && (migrating.is_empty() && importing.is_empty())
    };
    if let Some(last) = reusable.filter(is_current) {
        return Some(last.clone());
    }
    let text = query(&["CLUSTER", "NODES"])?.unwrap_or_default();
    Some(OwnView { member: member::myself(&text).unwrap_or_default(), indicators })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_line_is_read_again_after_any_sign_of_a_change() {
        let line = |slots: &str| format!("a h:1@2 myself,master - 0 0 1 connected {slots}\n");
        let same = "cluster_my_epoch:1\ncluster_current_epoch:9";
        for (own, listed, info, expected) in [
            ("5", "5", Ok(same), 1),
            ("5", "5-6", Ok(same), 2),
            ("5 [6-<-b]", "5", Ok(same), 2),
            ("5", "5", Ok("cluster_my_epoch:2"), 2),
            ("5", "5", Ok("cluster_my_epoch:1\ncmdstat_cluster|setslot:calls=1"), 2),
            ("5", "5", Err("NOPERM"), 2),
        ] {
            let reads = Cell::new(0);
            let listed = member::myself(&line(listed)).unwrap();
            let mut last = None;
            for info in [Ok("cluster_my_epoch:1"), info] {
                let query = |request: &[&str]| {
                    reads.set(reads.get() + usize::from(request[1] == "NODES"));
                    let info = info.map(str::to_owned).map_err(str::to_owned);
                    Some(if request[1] == "NODES" { Ok(line(own)) } else { info })
                };
                last = read(query, &listed, last.as_ref(), true);
            }
            assert_eq!(reads.get(), expected, "{own} {info:?}");
        }
    }
}
