//! The histories from which a dataset descends. They prove that a full sync discards no write of a replica.
//!
//! The 2 IDs of a [`History`](crate::History) do not suffice for a replica that has missed several promotions, and group
//! IDs and offsets only suggest that histories agree. The snapshot of a full sync therefore has this field, oldest first:
//!
//! ```text
//! redoubt-ancestors    ID:OFFSET ID:OFFSET ...
//! ```
//!
//! Invariant: the dataset has the writes in the first `OFFSET` bytes of each history. Omitting an entry is always safe.

use base::{Offset, RunId};
use lineage::{Position, Relation, compare};

/// The maximum number of histories. Older ones are forgotten.
const ANCESTORS_MAX: usize = 16;

/// The histories whose writes a dataset has, each up to an offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ancestors(Vec<(RunId, Offset)>);

impl Ancestors {
    /// The name of the auxiliary field in a snapshot.
    pub const FIELD: &[u8] = b"redoubt-ancestors";

    /// Parses the field, and skips malformed entries.
    pub fn parse(field: &[u8]) -> Ancestors {
        let mut ancestors = Ancestors::default();
        for entry in String::from_utf8_lossy(field).split(' ') {
            if let Some((replid, end)) = entry.split_once(':')
                && let Some(replid) = RunId::parse(replid.as_bytes())
                && let Ok(end) = end.parse()
            {
                ancestors.record(replid, Offset(end));
            }
        }
        ancestors
    }

    /// Returns the value of the field, or `None` if there are no histories.
    pub fn encode(&self) -> Option<String> {
        let entries: Vec<_> =
            self.0.iter().map(|(replid, end)| format!("{replid}:{end}")).collect();
        (!entries.is_empty()).then(|| entries.join(" "))
    }

    /// Records that the dataset has the history `replid` up to `end`.
    pub fn record(&mut self, replid: RunId, end: Offset) {
        self.0.retain(|(known, _)| *known != replid);
        if self.0.len() == ANCESTORS_MAX {
            self.0.remove(0);
        }
        self.0.push((replid, end));
    }

    /// Returns the offset up to which both datasets certainly have the same writes, or `None` if they share no history.
    pub fn shared_with(&self, other: &Ancestors) -> Option<Offset> {
        let shared = |own: Position| {
            other.positions().filter_map(move |remote| match compare(&own, &remote) {
                Relation::Behind | Relation::Equal => Some(own.offset),
                Relation::Ahead => Some(remote.offset),
                Relation::Diverged | Relation::Unrelated => None,
            })
        };
        self.positions().flat_map(shared).max()
    }

    /// Returns positions without a group, which `compare` relates only by their replication IDs.
    fn positions(&self) -> impl Iterator<Item = Position> {
        self.0.iter().map(|&(replid, offset)| Position {
            replid: Some(replid),
            offset,
            ..Position::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses entries whose IDs are abbreviated to 1 character.
    fn parse(text: &str) -> Ancestors {
        let entries: Vec<_> = text.split(' ').map(|entry| entry[..1].repeat(39) + entry).collect();
        Ancestors::parse(entries.join(" ").as_bytes())
    }

    #[test]
    fn datasets_agree_up_to_their_last_common_offset() {
        for (first, second, expected) in [
            ("a:300", "a:900", Some(300)),
            ("a:700", "a:500 b:900", Some(500)),
            ("a:300", "a:500 b:800 c:900", Some(300)),
            ("a:700", "a:500 b:800 c:900", Some(500)),
            ("a:500 b:600 d:650", "a:500 b:800 c:900", Some(600)),
            ("a:300", "b:900", None),
            ("a:300", "a a: a:-1 a:99999999999999999999 z:1", None),
        ] {
            assert_eq!(parse(first).shared_with(&parse(second)), expected.map(Offset), "{second}");
            assert_eq!(parse(second).shared_with(&parse(first)), expected.map(Offset), "{second}");
        }
    }

    #[test]
    fn the_newest_histories_are_encoded() {
        let mut ancestors = Ancestors::default();
        assert_eq!(ancestors.encode(), None);
        for end in 0..20 {
            ancestors.record(RunId::parse(format!("{end:040}").as_bytes()).unwrap(), Offset(end));
        }
        assert_eq!(ancestors.0[0].1, Offset(4));
        assert_eq!(Ancestors::parse(ancestors.encode().unwrap().as_bytes()), ancestors);
    }
}
