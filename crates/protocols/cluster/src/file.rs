//! The cluster config file, `nodes.conf`, which persists a node's view of the cluster.
//!
//! It has one line per node in the format of CLUSTER NODES, and one line of variables:
//!
//!     <id> <ip>:<port>@<bus port>[,<host name>] <flags> <primary or -> <ping> <pong> <epoch> <link> <slots>...
//!     vars currentEpoch 6 lastVoteEpoch 6 [left 0-99,7000] [granted <name>:<target>:<epoch>:100-199]... [peerGranted ...]...
//!
//! `left` lists slots whose local keys are stale. `granted` lists slots whose migration target has not yet confirmed or
//! refused the grant. `peerGranted` lists such grants of other nodes, in the same form. `openVote <candidate>:<epoch>` is a
//! vote in an election whose result is unknown. `onceLossless` lists slots that have belonged to another lossless shard.
//! `databases` is the number of databases, unless `cluster-databases` determines it. Redis ignores all six.
//!
//! Placement rules have lines of their own. Redis and earlier releases refuse them, because they would compute other slots:
//!
//!     placementRules <rule>...
//!     previousPlacementRules <rule>...
//!
//! Since Redis 7.2, more fields can follow the host name: `,shard-id=<id>,nodename=<name>`. They are always read, but
//! written only if they cannot be derived, so that older versions can still load the file. Redis 7.2 and later put the
//! plaintext port into the address and add `tls-port`. Without such a field, the port is the TLS port if the bus is
//! encrypted.

use crate::layout_state::{Change, Databases, Placement};
use crate::machine::Cluster;
use crate::moves::{Grant, Move};
use crate::node::{Health, Node, Role};
use crate::settings::Settings;
use crate::slots::{SLOTS, SlotSet};
use crate::wire::Address;
use base::random::Random;
use base::{Millis, NodeId};
use placement::{RuleError, Rules};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::str::SplitWhitespace;
use thiserror::Error;

/// The default offset from the client port to the bus port.
pub const BUS_PORT_DISTANCE: u16 = 10_000;

/// An error in the cluster config file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {cause}")]
pub struct FileError {
    /// The line number, starting at 1.
    pub line: usize,
    /// What is wrong with the line.
    pub cause: LineError,
}

/// An error in one line of the cluster config file.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LineError {
    /// The named field has this invalid value.
    #[error("invalid {0} '{1}'")]
    Invalid(&'static str, String),
    /// The named field is missing.
    #[error("missing {0}")]
    Missing(&'static str),
    /// A node has this unknown flag.
    #[error("unknown node flag '{0}'")]
    UnknownFlag(String),
    /// This variable is the last word of its line.
    #[error("'{0}' has no value")]
    NoValue(String),
    /// A placement rule is invalid.
    #[error(transparent)]
    Rules(#[from] RuleError),
    /// The file does not describe this node.
    #[error("no node has the \"myself\" flag")]
    NoSelf,
    /// The file describes this node twice.
    #[error("more than one node has the \"myself\" flag")]
    SecondSelf,
}

/// The state loaded from the cluster config file.
#[derive(Clone, Debug)]
pub struct SavedConfig {
    pub(crate) myself: Node,
    pub(crate) peers: BTreeMap<NodeId, Node>,
    pub(crate) moves: BTreeMap<u16, Move>,
    pub(crate) current_epoch: u64,
    pub(crate) voted_epoch: u64,
    pub(crate) left: SlotSet,
    pub(crate) once_lossless: SlotSet,
    pub(crate) grants: Vec<Grant>,
    pub(crate) peer_grants: Vec<Grant>,
    pub(crate) placement: Placement,
    pub(crate) databases: Databases,
    /// Whether the port in each address is the TLS port, if the file specifies that.
    is_tls_port_first: Option<bool>,
    /// A `client-ipv4` field held no address. Earlier releases stored the internal secret of Redis 8 there.
    pub(crate) had_secret: bool,
}

impl SavedConfig {
    /// Returns the state of a node that starts without a file.
    pub(crate) fn initial(settings: &Settings, random: &mut Random) -> SavedConfig {
        let databases = (!settings.has_databases).then_some(settings.initial_databases);
        SavedConfig {
            placement: Placement::new(settings.initial_rules.clone()),
            databases: Databases::new(databases),
            ..SavedConfig::new(random)
        }
    }

    /// Creates the state of a new node, which has only a random ID.
    pub(crate) fn new(random: &mut Random) -> SavedConfig {
        SavedConfig {
            myself: Node::new(NodeId::generate(random), Address::default()),
            peers: BTreeMap::new(),
            moves: BTreeMap::new(),
            current_epoch: 0,
            voted_epoch: 0,
            left: SlotSet::default(),
            once_lossless: SlotSet::default(),
            grants: Vec::new(),
            peer_grants: Vec::new(),
            placement: Placement::default(),
            databases: Databases::default(),
            is_tls_port_first: None,
            had_secret: false,
        }
    }

    /// Orders the two client ports of each node as the bus does: the TLS port first if `is_encrypted`.
    pub(crate) fn order_ports(&mut self, is_encrypted: bool) {
        if self.is_tls_port_first.take() == Some(!is_encrypted) {
            for Node { address, .. } in self.peers.values_mut().chain([&mut self.myself]) {
                std::mem::swap(&mut address.port, &mut address.other_port);
            }
        }
    }

    /// Parses a cluster config file at time `now`. Returns `None` if the file is empty.
    ///
    /// # Errors
    /// Returns an error if the file is malformed.
    pub fn parse(text: &str, now: Millis) -> Result<Option<SavedConfig>, FileError> {
        if text.is_empty() {
            return Ok(None);
        }
        let mut parser = FileParser::default();
        for (line, text) in (1..).zip(text.lines()) {
            parser.line(text, now).map_err(|cause| FileError { line, cause })?;
        }
        let missing = || FileError { line: text.lines().count(), cause: LineError::NoSelf };
        let myself = parser.myself.ok_or_else(missing)?;
        let epochs = std::iter::once(&myself).chain(parser.peers.values()).map(|node| node.epoch);
        let current_epoch = epochs.fold(parser.current_epoch.max(parser.voted_epoch), u64::max);
        parser.peers.values_mut().for_each(|peer| peer.shard_epoch = current_epoch);
        for (id, epoch) in parser.open_votes {
            let Some(candidate) = parser.peers.get_mut(&id) else { continue };
            candidate.may_have_won = true;
            if let Some(primary) = candidate.primary().and_then(|id| parser.peers.get_mut(&id)) {
                primary.voted = Some((id, epoch, now));
            }
        }
        Ok(Some(SavedConfig {
            current_epoch,
            voted_epoch: parser.voted_epoch,
            left: parser.left,
            once_lossless: parser.once_lossless,
            grants: parser.grants,
            peer_grants: parser.peer_grants,
            placement: parser.placement,
            databases: parser.databases,
            is_tls_port_first: parser.is_tls_port_first,
            had_secret: parser.had_secret,
            myself,
            peers: parser.peers,
            moves: parser.moves,
        }))
    }
}

#[derive(Default)]
struct FileParser {
    myself: Option<Node>,
    peers: BTreeMap<NodeId, Node>,
    /// The slots of all nodes so far. The first owner of a slot keeps it.
    taken: SlotSet,
    moves: BTreeMap<u16, Move>,
    current_epoch: u64,
    voted_epoch: u64,
    /// The epoch of the vote for each candidate that may have won.
    open_votes: BTreeMap<NodeId, u64>,
    left: SlotSet,
    once_lossless: SlotSet,
    grants: Vec<Grant>,
    peer_grants: Vec<Grant>,
    placement: Placement,
    databases: Databases,
    is_tls_port_first: Option<bool>,
    had_secret: bool,
}

impl FileParser {
    fn line(&mut self, line: &str, now: Millis) -> Result<(), LineError> {
        let mut words = line.split_whitespace();
        let Some(first) = words.next() else { return Ok(()) };
        let rules = || Rules::from_arguments(&words.clone().collect::<Vec<_>>());
        match first {
            "vars" => return self.variables(words),
            "placementRules" => self.placement.rules = rules()?,
            "previousPlacementRules" => self.placement.change = Some(Change::new(rules()?, now)),
            _ => self.node(first, words, now)?,
        }
        Ok(())
    }

    fn node(
        &mut self,
        first: &str,
        mut words: SplitWhitespace<'_>,
        now: Millis,
    ) -> Result<(), LineError> {
        let id = NodeId::parse(first.as_bytes())
            .ok_or_else(|| LineError::Invalid("node ID", first.to_owned()))?;
        let mut next = |field| words.next().ok_or(LineError::Missing(field));
        let mut node = Node::new(id, Address::default());
        self.parse_address(&mut node, next("address")?)?;
        let flags = next("flags")?;
        let primary = next("primary ID")?;
        let _times = (next("ping time")?, next("pong time")?);
        node.epoch = number(next("config epoch")?)?;
        let _link = next("link state")?;
        let mut is_myself = false;
        for flag in flags.split(',') {
            match flag {
                "myself" => is_myself = true,
                "master" | "primary" | "noflags" => {}
                "slave" | "replica" => {
                    node.role = Role::Replica(NodeId::parse(primary.as_bytes()));
                }
                "fail?" => node.health = Health::Suspect,
                "fail" => node.health = Health::Failed(now),
                "noaddr" => node.address = Address::default(),
                "nofailover" => node.no_failover = true,
                "handshake" => return Ok(()),
                other => return Err(LineError::UnknownFlag(other.to_owned())),
            }
        }
        for word in words {
            self.slots(&mut node, word)?;
        }
        if is_myself {
            (node.health, node.no_failover) = (Health::Fine, false);
            if self.myself.replace(node).is_some() {
                return Err(LineError::SecondSelf);
            }
        } else {
            self.peers.insert(id, node);
        }
        Ok(())
    }

    /// Parses `7`, `0-5460`, `[7->-<id>]` or `[7-<-<id>]`.
    fn slots(&mut self, node: &mut Node, word: &str) -> Result<(), LineError> {
        let invalid = || LineError::Invalid("slot migration entry", word.to_owned());
        if let Some(open) = word.strip_prefix('[').and_then(|word| word.strip_suffix(']')) {
            let there = open.split_once("->-").map(|(slot, id)| (slot, id, true));
            let here = || open.split_once("-<-").map(|(slot, id)| (slot, id, false));
            let (slot, id, is_leaving) = there.or_else(here).ok_or_else(invalid)?;
            let id = NodeId::parse(id.as_bytes()).ok_or_else(invalid)?;
            let one = if is_leaving { Move::To(id) } else { Move::From(id) };
            self.moves.insert(slot_number(slot)?, one);
            return Ok(());
        }
        for slot in slot_range(word)? {
            if !self.taken.contains(slot) {
                self.taken.insert(slot);
                node.slots.insert(slot);
            }
        }
        Ok(())
    }

    fn variables(&mut self, mut words: SplitWhitespace<'_>) -> Result<(), LineError> {
        while let Some(name) = words.next() {
            let value = words.next().ok_or_else(|| LineError::NoValue(name.to_owned()))?;
            match name {
                "currentEpoch" => self.current_epoch = number(value)?,
                "lastVoteEpoch" => self.voted_epoch = number(value)?,
                "openVote" => {
                    let invalid = || LineError::Invalid("vote", value.to_owned());
                    let (candidate, epoch) = value.split_once(':').ok_or_else(invalid)?;
                    let candidate = NodeId::parse(candidate.as_bytes()).ok_or_else(invalid)?;
                    self.open_votes.insert(candidate, number(epoch)?);
                }
                "databases" => self.databases = Databases::new(number(value)?.try_into().ok()),
                "left" => self.left = slot_list(value)?,
                "onceLossless" => self.once_lossless = slot_list(value)?,
                "granted" => self.grants.push(grant(value)?),
                "peerGranted" => self.peer_grants.push(grant(value)?),
                // Ignore variables from newer versions.
                _ => {}
            }
        }
        Ok(())
    }

    /// Parses `<ip>:<port>@<bus port>,<host name>,<name>=<value>...`.
    fn parse_address(&mut self, node: &mut Node, word: &str) -> Result<(), LineError> {
        let mut fields = word.split(',');
        // The error omits the other fields, which may contain a secret.
        let address = fields.next().unwrap_or_default();
        let invalid = || LineError::Invalid("node address", address.to_owned());
        let (ip, ports) = address.rsplit_once(':').ok_or_else(invalid)?;
        let (port, bus_port) = if let Some((port, bus)) = ports.split_once('@') {
            (port.parse().ok(), bus.parse().ok())
        } else {
            let port = ports.parse::<u16>().ok();
            (port, port.map(|port| port.saturating_add(BUS_PORT_DISTANCE)))
        };
        let (port, bus_port) = port.zip(bus_port).ok_or_else(invalid)?;
        node.address = Address { ip: ip.to_owned(), port, other_port: 0, bus_port };
        for field in fields {
            match field.split_once('=') {
                Some(("shard-id", id)) => node.shard = NodeId::parse(id.as_bytes()),
                Some(("client-ipv4", ip)) if ip.parse::<Ipv4Addr>().is_ok() => {
                    ip.clone_into(&mut node.client_ips[0]);
                }
                Some(("client-ipv4", text)) => self.had_secret |= !text.is_empty(),
                Some(("client-ipv6", ip)) if ip.parse::<Ipv6Addr>().is_ok() => {
                    ip.clone_into(&mut node.client_ips[1]);
                }
                Some(("client-tcp-port", port)) => node.client_ports[0] = port.parse().unwrap_or(0),
                Some(("client-tls-port", port)) => node.client_ports[1] = port.parse().unwrap_or(0),
                Some(("nodename", name)) => name.clone_into(&mut node.human_name),
                Some((name @ ("tls-port" | "tcp-port"), port)) => {
                    self.is_tls_port_first = Some(name == "tcp-port");
                    node.address.other_port = port.parse().unwrap_or(0);
                }
                Some(_) => {}
                None => field.clone_into(&mut node.host_name),
            }
        }
        Ok(())
    }
}

fn number(word: &str) -> Result<u64, LineError> {
    word.parse().map_err(|_| LineError::Invalid("number", word.to_owned()))
}

/// Parses `<name>:<target>:<epoch>:<slots>`.
fn grant(word: &str) -> Result<Grant, LineError> {
    let invalid = || LineError::Invalid("slot grant", word.to_owned());
    let [name, target, above, slots] = word.split(':').collect::<Vec<_>>()[..] else {
        return Err(invalid());
    };
    let id = |word: &str| NodeId::parse(word.as_bytes()).ok_or_else(invalid);
    let name = id(name)?;
    let target = id(target)?;
    Ok(Grant { name, target, above: number(above)?, slots: slot_list(slots)? })
}

/// Parses a list such as `0-99,7000`.
fn slot_list(word: &str) -> Result<SlotSet, LineError> {
    let add = |all: SlotSet, range| Ok(all.or(&slot_range(range)?.collect()));
    word.split(',').try_fold(SlotSet::default(), add)
}

/// Parses `7` or `0-5460`.
fn slot_range(word: &str) -> Result<RangeInclusive<u16>, LineError> {
    let (first, last) = word.split_once('-').unwrap_or((word, word));
    Ok(slot_number(first)?..=slot_number(last)?)
}

fn slot_number(word: &str) -> Result<u16, LineError> {
    let slot = word.parse().ok().filter(|&slot| slot < SLOTS);
    slot.ok_or_else(|| LineError::Invalid("slot", word.to_owned()))
}

impl Cluster {
    /// Formats the contents of the cluster config file.
    pub(crate) fn to_file(&self) -> String {
        let mut text = String::new();
        for node in self.nodes() {
            text.push_str(&self.line(node, self.last_tick, None));
            text.push('\n');
        }
        let current = self.current_epoch;
        let voted = self.voted.highest();
        let _infallible = write!(text, "vars currentEpoch {current} lastVoteEpoch {voted}");
        for primary in self.peers.values() {
            if let Some((candidate, epoch, _)) = primary.voted
                && self.possible_successor(self.last_tick, primary.id).is_some()
            {
                let _infallible = write!(text, " openVote {candidate}:{epoch}");
            }
        }
        if let Some(count) = self.databases.implicit {
            let _infallible = write!(text, " databases {count}");
        }
        let list = |slots: &SlotSet| slots.to_string().replace(' ', ",");
        let left = self.left.without(&self.myself.slots);
        if !left.is_empty() {
            let _infallible = write!(text, " left {}", list(&left));
        }
        if !self.disputes.once_lossless.is_empty() {
            let _infallible = write!(text, " onceLossless {}", list(&self.disputes.once_lossless));
        }
        let own = self.own_grants().map(|grant| ("granted", grant));
        let recorded = self.recorded_grants().map(|grant| ("peerGranted", grant));
        for (variable, Grant { name, target, above, slots }) in own.chain(recorded) {
            let _infallible = write!(text, " {variable} {name}:{target}:{above}:{}", list(&slots));
        }
        text.push('\n');
        if !self.rules().is_empty() {
            let _infallible = writeln!(text, "placementRules {}", self.rules());
        }
        if let Some(change) = &self.placement.change {
            let _infallible = writeln!(text, "previousPlacementRules {}", change.previous);
        }
        text
    }
}
