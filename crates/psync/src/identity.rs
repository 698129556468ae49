//! Who a Redoubt node is, told in the handshake beside the addresses that stock knows.
//!
//! A replica sends one `REPLCONF redoubt-group-id G redoubt-node-id N redoubt-epoch E`. Stock
//! answers `-ERR Unrecognized REPLCONF option` and the handshake goes on; a Redoubt primary answers
//! with its own:
//!
//! ```text
//! +OK redoubt-group-id G redoubt-node-id N redoubt-epoch E
//! ```
//!
//! One whose history began with nothing, as it does at a start without data, adds `redoubt-from-scratch yes`; one whose
//! history began at a start with a file that ended at offset N adds `redoubt-reloaded N`.
//!
//! Epochs count the primaries of a group, so they compare only within one group.

use crate::encode::{command, integer};
use crate::history::History;
use crate::stream_sum::{self, StreamSum};
use base::{NodeId, Offset, RunId};

/// The identity of a node in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The group.
    pub group: RunId,
    /// The node, for life.
    pub node: NodeId,
    /// The newest epoch the node knows.
    pub epoch: u64,
}

/// What a peer told of itself; a field that was absent or malformed is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The peer's group.
    pub group: Option<RunId>,
    /// The peer.
    pub node: Option<NodeId>,
    /// The newest epoch the peer knows.
    pub epoch: Option<u64>,
    /// The peer has begun its history without data: it continues no other.
    pub is_from_scratch: bool,
    /// The peer has begun its history at a start, with a file that ended here.
    pub reloaded: Option<Offset>,
}

const GROUP: &str = "redoubt-group-id";
const NODE: &str = "redoubt-node-id";
const EPOCH: &str = "redoubt-epoch";
const FROM_SCRATCH: &str = "redoubt-from-scratch";
const RELOADED: &str = "redoubt-reloaded";

impl Identity {
    /// Appends the REPLCONF that tells this identity, and the sums of the stream that is held.
    pub(crate) fn encode_replconf(&self, sums: &[StreamSum], out: &mut Vec<u8>) {
        let epoch = self.epoch.to_string();
        let sums: Vec<String> = sums.iter().map(StreamSum::encode).collect();
        let mut words =
            vec!["REPLCONF", GROUP, self.group.as_str(), NODE, self.node.as_str(), EPOCH, &epoch];
        for sum in &sums {
            words.extend([stream_sum::OPTION, sum]);
        }
        let words: Vec<&[u8]> = words.into_iter().map(str::as_bytes).collect();
        command(&words, out);
    }

    /// The answer to such a REPLCONF, without its `+` and line end. `led` is the history of a node that is a primary.
    pub fn answer(&self, led: Option<&History>) -> String {
        let told = format!("OK {GROUP} {} {NODE} {} {EPOCH} {}", self.group, self.node, self.epoch);
        match led.map(|history| (history.second_offset, history.is_reloaded)) {
            Some((None, _)) => format!("{told} {FROM_SCRATCH} yes"),
            Some((Some(end), true)) => format!("{told} {RELOADED} {end}"),
            _ => told,
        }
    }

    /// The identity of this node once its data is that of `peer`: it belongs to that one's group.
    #[must_use]
    pub fn joined(self, peer: Option<PeerIdentity>) -> Identity {
        match peer.and_then(|peer| Some((peer.group?, peer.epoch.unwrap_or(0)))) {
            Some((group, epoch)) if group != self.group => Identity { group, epoch, ..self },
            _ => self,
        }
    }

    /// True if `peer` is of our group and knows only older epochs than we do.
    pub fn is_newer_than(&self, peer: &PeerIdentity) -> bool {
        peer.group == Some(self.group) && peer.epoch.is_some_and(|epoch| epoch < self.epoch)
    }
}

impl PeerIdentity {
    /// True if `other` cannot be this peer, nor one that took its place in the group: the address has got
    /// another server, as a host whose disk was replaced.
    pub(crate) fn is_replaced_by(&self, other: &PeerIdentity) -> bool {
        let differs = |ours: Option<RunId>, theirs| ours.is_some() && theirs != ours;
        differs(self.node, other.node) && differs(self.group, other.group)
    }

    /// True if `option` of REPLCONF is one of ours.
    pub fn knows(option: &str) -> bool {
        [GROUP, NODE, EPOCH].contains(&option)
    }

    /// Takes over one field. A malformed value leaves it as it was.
    pub(crate) fn set(&mut self, option: &str, value: &[u8]) {
        let number = || integer(value).and_then(|number| u64::try_from(number).ok());
        match option {
            GROUP => self.group = RunId::parse(value).or(self.group),
            NODE => self.node = RunId::parse(value).or(self.node),
            EPOCH => self.epoch = number().or(self.epoch),
            RELOADED => self.reloaded = number().map(Offset).or(self.reloaded),
            FROM_SCRATCH => self.is_from_scratch = value == b"yes",
            _ => {}
        }
    }

    /// The identity in an answer, `None` if the peer is not a Redoubt node. Unknown fields are
    /// skipped, so that later versions may add some.
    pub(crate) fn parse_answer(line: &[u8]) -> Option<PeerIdentity> {
        let text = std::str::from_utf8(line).ok()?.strip_prefix("+OK ")?;
        let mut peer = PeerIdentity::default();
        let mut words = text.split(' ');
        while let (Some(option), Some(value)) = (words.next(), words.next()) {
            peer.set(option, value.as_bytes());
        }
        (peer != PeerIdentity::default()).then_some(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_read_back() {
        let (group, node) =
            (RunId::parse(&[b'a'; 40]).unwrap(), RunId::parse(&[b'b'; 40]).unwrap());
        let identity = Identity { group, node, epoch: 7 };
        let [first, mut promoted, mut restarted] = [History::new(group); 3];
        restarted.reload(Offset(4), node);
        promoted.reload(Offset(4), group);
        promoted.shift(Offset(5), node);
        for (led, is_from_scratch, reloaded) in [
            (None, false, None),
            (Some(&promoted), false, None),
            (Some(&first), true, None),
            (Some(&restarted), false, Some(Offset(4))),
        ] {
            let line = format!("+{}", identity.answer(led));
            let told = PeerIdentity {
                group: Some(group),
                node: Some(node),
                epoch: Some(7),
                is_from_scratch,
                reloaded,
            };
            assert_eq!(PeerIdentity::parse_answer(line.as_bytes()), Some(told));
        }
        let rows: &[(&str, Option<u64>)] = &[
            ("+OK", None),
            ("+OK ", None),
            ("-ERR Unrecognized REPLCONF option: redoubt-group-id", None),
            ("+OK redoubt-epoch", None),
            ("+OK redoubt-epoch -1", None),
            ("+OK redoubt-epoch 99999999999999999999", None),
            ("+OK later 1 redoubt-epoch 3", Some(3)),
        ];
        for (line, epoch) in rows {
            let peer = PeerIdentity::parse_answer(line.as_bytes());
            assert_eq!(peer.and_then(|peer| peer.epoch), *epoch, "{line}");
        }
    }

    #[test]
    fn epochs_compare_within_a_group_only() {
        let (a, b) = (RunId::parse(&[b'a'; 40]).unwrap(), RunId::parse(&[b'b'; 40]).unwrap());
        let ours = Identity { group: a, node: a, epoch: 5 };
        let rows: &[(Option<RunId>, Option<u64>, bool)] = &[
            (Some(a), Some(4), true),
            (Some(a), Some(5), false),
            (Some(a), Some(6), false),
            (Some(b), Some(4), false),
            (Some(a), None, false),
            (None, Some(4), false),
        ];
        for &(group, epoch, expected) in rows {
            let peer = PeerIdentity { group, epoch, ..PeerIdentity::default() };
            assert_eq!(ours.is_newer_than(&peer), expected, "{peer:?}");
        }
    }

    #[test]
    fn a_node_belongs_to_the_group_whose_data_it_has() {
        let (a, b) = (RunId::parse(&[b'a'; 40]).unwrap(), RunId::parse(&[b'b'; 40]).unwrap());
        let ours = Identity { group: a, node: a, epoch: 5 };
        let peer = |group| {
            Some(PeerIdentity { group, node: Some(b), epoch: Some(3), ..PeerIdentity::default() })
        };
        assert_eq!(ours.joined(peer(Some(b))), Identity { group: b, node: a, epoch: 3 });
        for same in [None, peer(None), peer(Some(a))] {
            assert_eq!(ours.joined(same), ours);
        }
    }
}
