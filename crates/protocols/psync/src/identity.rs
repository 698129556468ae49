//! The identity of a Redoubt node, exchanged in the handshake in addition to the addresses that Redis uses.
//!
//! A replica sends one `REPLCONF redoubt-group-id G redoubt-node-id N redoubt-epoch E`. Redis replies
//! `-ERR Unrecognized REPLCONF option`, and the handshake continues. A Redoubt primary replies with its own identity:
//!
//! ```text
//! +OK redoubt-group-id G redoubt-node-id N redoubt-epoch E
//! ```
//!
//! A primary whose history started with an empty dataset adds `redoubt-from-scratch yes`. A primary whose history
//! started by loading a file that ended at offset N adds `redoubt-reloaded N`.
//!
//! A member of a lossless group adds `redoubt-voter-id V` to its request. A reply has `redoubt-lossless no` unless
//! the stream is that of a lossless group.
//!
//! Epochs count the primaries of a group, so they are comparable only within one group.

use crate::encode::{command, integer};
use crate::history::History;
use crate::stream_checksum::{self, StreamChecksum};
use base::{NodeId, Offset, RunId};

/// The identity of a node in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The ID of the replication group.
    pub group: RunId,
    /// The permanent ID of the node.
    pub node: NodeId,
    /// The latest epoch that the node has seen.
    pub epoch: u64,
}

/// The identity that a peer reported. An absent or malformed field is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The peer's group.
    pub group: Option<RunId>,
    /// The peer's node ID.
    pub node: Option<NodeId>,
    /// The latest epoch that the peer has seen.
    pub epoch: Option<u64>,
    /// Whether the peer's history started with an empty dataset and has no predecessor.
    pub is_from_scratch: bool,
    /// The end offset of the file from which the peer started its history at startup, if any.
    pub reloaded: Option<Offset>,
    /// The ID of a replica in its lossless group.
    pub voter: Option<RunId>,
    /// The peer has reported that its stream is not that of a lossless group. Older releases never do.
    pub is_asynchronous: bool,
}

const GROUP: &str = "redoubt-group-id";
const NODE: &str = "redoubt-node-id";
const EPOCH: &str = "redoubt-epoch";
const FROM_SCRATCH: &str = "redoubt-from-scratch";
const RELOADED: &str = "redoubt-reloaded";
const VOTER: &str = "redoubt-voter-id";
const LOSSLESS: &str = "redoubt-lossless";

impl Identity {
    /// Appends the REPLCONF request with this identity and the checksums of the local stream.
    pub(crate) fn encode_replconf(
        &self,
        voter: Option<&RunId>,
        checksums: &[StreamChecksum],
        out: &mut Vec<u8>,
    ) {
        let epoch = self.epoch.to_string();
        let checksums: Vec<String> = checksums.iter().map(StreamChecksum::encode).collect();
        let mut args =
            vec!["REPLCONF", GROUP, self.group.as_str(), NODE, self.node.as_str(), EPOCH, &epoch];
        args.extend(voter.into_iter().flat_map(|voter| [VOTER, voter.as_str()]));
        for sum in &checksums {
            args.extend([stream_checksum::OPTION, sum]);
        }
        let args: Vec<&[u8]> = args.into_iter().map(str::as_bytes).collect();
        command(&args, out);
    }

    /// Returns the reply to an identity REPLCONF, without the `+` and the line ending. The argument is the node's
    /// history if the node is a primary.
    pub fn replconf_reply(&self, primary_history: Option<&History>) -> String {
        let text = format!("OK {GROUP} {} {NODE} {} {EPOCH} {}", self.group, self.node, self.epoch);
        match primary_history.map(|history| (history.second_offset, history.is_reloaded)) {
            Some((None, _)) => format!("{text} {FROM_SCRATCH} yes"),
            Some((Some(end), true)) => format!("{text} {RELOADED} {end}"),
            _ => text,
        }
    }

    /// Returns this node's identity after it has loaded the data of `peer`, which makes it a member of the peer's
    /// group.
    #[must_use]
    pub fn joined(self, peer: Option<PeerIdentity>) -> Identity {
        match peer.and_then(|peer| Some((peer.group?, peer.epoch.unwrap_or(0)))) {
            Some((group, epoch)) if group != self.group => Identity { group, epoch, ..self },
            _ => self,
        }
    }

    /// Returns whether `peer` is in the same group and has an older epoch than this node.
    pub fn is_newer_than(&self, peer: &PeerIdentity) -> bool {
        peer.group == Some(self.group) && peer.epoch.is_some_and(|epoch| epoch < self.epoch)
    }
}

impl PeerIdentity {
    /// The end of the reply of a node whose stream is not that of a lossless group.
    pub const ASYNCHRONOUS: &str = " redoubt-lossless no";

    /// Returns whether `other` is neither this peer nor another member of its group. A different server then has the
    /// address, for example after a disk replacement.
    pub(crate) fn is_replaced_by(&self, other: &PeerIdentity) -> bool {
        let differs = |local: Option<RunId>, remote| local.is_some() && remote != local;
        // A different node of the same group is the result of a failover behind one address. A field that this peer did
        // not report proves nothing.
        differs(self.node, other.node) && differs(self.group, other.group)
    }

    /// Returns whether `option` is one of Redoubt's identity options for REPLCONF.
    pub fn is_identity_option(option: &str) -> bool {
        [GROUP, NODE, EPOCH, VOTER].contains(&option)
    }

    /// Sets one field. A malformed value leaves the field unchanged.
    pub(crate) fn set(&mut self, option: &str, value: &[u8]) {
        let number = || integer(value).and_then(|number| u64::try_from(number).ok());
        match option {
            GROUP => self.group = RunId::parse(value).or(self.group),
            NODE => self.node = RunId::parse(value).or(self.node),
            VOTER => self.voter = RunId::parse(value).or(self.voter),
            EPOCH => self.epoch = number().or(self.epoch),
            RELOADED => self.reloaded = number().map(Offset).or(self.reloaded),
            LOSSLESS => self.is_asynchronous = value == b"no",
            FROM_SCRATCH => self.is_from_scratch = value == b"yes",
            _ => {}
        }
    }

    /// Parses the identity in a reply. Returns `None` if the peer is not a Redoubt node. Unknown fields are skipped, so
    /// that later versions can add fields.
    pub(crate) fn parse_reply(line: &[u8]) -> Option<PeerIdentity> {
        let text = std::str::from_utf8(line).ok()?.strip_prefix("+OK ")?;
        let mut peer = PeerIdentity::default();
        let mut args = text.split(' ');
        while let (Some(option), Some(value)) = (args.next(), args.next()) {
            peer.set(option, value.as_bytes());
        }
        (peer != PeerIdentity::default()).then_some(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_round_trips() {
        let group = RunId::parse(&[b'a'; 40]).unwrap();
        let node = RunId::parse(&[b'b'; 40]).unwrap();
        let identity = Identity { group, node, epoch: 7 };
        let [first, mut promoted, mut restarted] = [History::new(group); 3];
        restarted.reload(Offset(4), node);
        promoted.reload(Offset(4), group);
        promoted.shift(Offset(5), node);
        for (primary_history, is_from_scratch, reloaded) in [
            (None, false, None),
            (Some(&promoted), false, None),
            (Some(&first), true, None),
            (Some(&restarted), false, Some(Offset(4))),
        ] {
            let line = format!("+{}", identity.replconf_reply(primary_history));
            let text = PeerIdentity {
                voter: None,
                is_asynchronous: false,
                group: Some(group),
                node: Some(node),
                epoch: Some(7),
                is_from_scratch,
                reloaded,
            };
            assert_eq!(PeerIdentity::parse_reply(line.as_bytes()), Some(text));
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
            let peer = PeerIdentity::parse_reply(line.as_bytes());
            assert_eq!(peer.and_then(|peer| peer.epoch), *epoch, "{line}");
        }
    }

    #[test]
    fn epochs_compare_within_a_group_only() {
        let a = RunId::parse(&[b'a'; 40]).unwrap();
        let b = RunId::parse(&[b'b'; 40]).unwrap();
        let local = Identity { group: a, node: a, epoch: 5 };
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
            assert_eq!(local.is_newer_than(&peer), expected, "{peer:?}");
        }
    }

    #[test]
    fn node_joins_the_group_whose_data_it_loads() {
        let a = RunId::parse(&[b'a'; 40]).unwrap();
        let b = RunId::parse(&[b'b'; 40]).unwrap();
        let local = Identity { group: a, node: a, epoch: 5 };
        let peer = |group| {
            Some(PeerIdentity { group, node: Some(b), epoch: Some(3), ..PeerIdentity::default() })
        };
        assert_eq!(local.joined(peer(Some(b))), Identity { group: b, node: a, epoch: 3 });
        for same in [None, peer(None), peer(Some(a))] {
            assert_eq!(local.joined(same), local);
        }
    }
}
