//! The reply to `STANDBY STATE`: everything that another region or a tool needs to know about a node.

use crate::fields::{Fields, ParseError, format_addresses, parse_addresses, parse_slots};
use crate::state::ActivePassiveState;
use base::{HostPort, Millis, Offset, RunId};
use cluster::{SLOT_COUNT, ShardView, SlotSet};
use lineage::{Position, Relation};
use psync::{History, Identity};
use std::fmt;

/// The status of a standby primary's link to its source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkReport {
    /// The source, once one has been accepted.
    pub source: Option<HostPort>,
    /// The stream is being applied.
    pub is_up: bool,
    /// The source is passive, and the node has its last write and its slots.
    pub is_drained: bool,
    /// The node has all writes that are older than this. `None` until it has caught up once.
    pub lag: Option<Millis>,
    /// The bytes that were missing at the last contact with the source.
    pub lag_bytes: u64,
    /// The reason why the node does not replicate, on one line.
    pub error: Option<String>,
}

/// The state of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The region state.
    pub state: ActivePassiveState,
    /// The node, its group and its epoch. A shard has the same group ID in all regions.
    pub identity: Identity,
    /// The node is the primary or the standby primary of its shard.
    pub is_primary: bool,
    /// The replication history.
    pub history: History,
    /// The end of the replication stream.
    pub offset: Offset,
    /// The node has at least one key.
    pub has_keys: bool,
    /// The number of databases, if the node reports it.
    pub databases: Option<u32>,
    /// The placement rules of a cluster node.
    pub rules: String,
    /// The node's primary, if it has one, and its replicas in the same region.
    pub neighbors: Vec<HostPort>,
    /// The slots that a cluster node owns at `offset`.
    pub slots: SlotSet,
    /// The shards of the cluster. Empty outside a cluster.
    pub shards: Vec<ShardView>,
    /// The link to the source.
    pub link: LinkReport,
}

impl Report {
    /// Returns whether `other` has all writes of this node, according to their replication histories.
    pub fn is_prefix_of(&self, other: &Report) -> bool {
        matches!(
            lineage::compare(&self.position(), &other.position()),
            Relation::Behind | Relation::Equal
        )
    }

    /// Omits the group and the epoch, which do not order the primaries of different regions.
    fn position(&self) -> Position {
        Position {
            replid: Some(self.history.replid),
            previous_replid: self.history.second_offset.map(|_| self.history.replid2),
            branch_offset: self.history.second_offset,
            offset: self.offset,
            ..Position::default()
        }
    }

    /// Returns whether this is a passive node that may have lost its copy. Its promotion would fence the only region
    /// that has the data.
    pub fn is_unsynced_and_empty(&self) -> bool {
        self.state.is_passive && !self.has_keys && self.link.lag.is_none()
    }

    /// Returns whether the node belongs to a cluster in which any shard has slots.
    pub fn knows_slots(&self) -> bool {
        self.shards.iter().any(|shard| !shard.slots.is_empty())
    }

    /// Returns the addresses of the other nodes that this node lists.
    pub fn members(&self) -> impl Iterator<Item = &HostPort> {
        self.neighbors.iter().chain(self.shards.iter().flat_map(|shard| &shard.nodes))
    }

    /// Parses the text that `Display` writes.
    ///
    /// # Errors
    /// Returns the first field that is missing or invalid.
    pub fn parse(text: &str) -> Result<Report, ParseError> {
        let fields = Fields(text);
        let shards = fields.all("shard").take(SLOT_COUNT).map(parse_shard);
        Ok(Report {
            state: ActivePassiveState::parse(text)?,
            identity: Identity {
                group: fields.id("group")?,
                node: fields.id("node")?,
                epoch: fields.number("epoch")?,
            },
            is_primary: fields.flag("primary")?,
            history: History {
                replid: fields.id("replid")?,
                replid2: fields.id("replid2")?,
                second_offset: fields.number("second_offset").ok().map(Offset),
                is_reloaded: fields.flag("reloaded")?,
            },
            offset: Offset(fields.number("offset")?),
            has_keys: fields.flag("has_keys")?,
            databases: fields.number("databases").ok(),
            rules: fields.text("rules").unwrap_or_default().to_owned(),
            neighbors: fields.addresses("neighbors")?,
            slots: fields.text("slots").and_then(parse_slots).ok_or(ParseError::Field("slots"))?,
            shards: shards.collect::<Option<_>>().ok_or(ParseError::Field("shard"))?,
            link: LinkReport {
                source: fields.addresses("source")?.into_iter().next(),
                is_up: fields.flag("link_up")?,
                is_drained: fields.flag("drained")?,
                lag: fields.number("lag_ms").ok().map(Millis),
                lag_bytes: fields.number("lag_bytes")?,
                error: fields.text("error").map(str::to_owned),
            },
        })
    }
}

fn parse_shard(line: &str) -> Option<ShardView> {
    let mut parts = line.split(';');
    Some(ShardView {
        id: RunId::parse(parts.next()?.as_bytes())?,
        is_own: parts.next()? == "1",
        nodes: parse_addresses(parts.next()?).ok()?,
        slots: parse_slots(parts.next()?)?,
    })
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { group, node, epoch } = self.identity;
        let history = self.history;
        let link = &self.link;
        write!(out, "{}", self.state)?;
        writeln!(out, "node:{node}\ngroup:{group}\nepoch:{epoch}")?;
        writeln!(out, "primary:{}", u8::from(self.is_primary))?;
        writeln!(out, "replid:{}\nreplid2:{}", history.replid, history.replid2)?;
        if let Some(offset) = history.second_offset {
            writeln!(out, "second_offset:{offset}")?;
        }
        writeln!(out, "reloaded:{}\noffset:{}", u8::from(history.is_reloaded), self.offset)?;
        writeln!(out, "has_keys:{}", u8::from(self.has_keys))?;
        if let Some(count) = self.databases {
            writeln!(out, "databases:{count}")?;
        }
        if !self.rules.is_empty() {
            writeln!(out, "rules:{}", self.rules)?;
        }
        writeln!(out, "neighbors:{}\nslots:{}", format_addresses(&self.neighbors), self.slots)?;
        for ShardView { id, is_own, nodes, slots } in &self.shards {
            writeln!(out, "shard:{id};{};{};{slots}", u8::from(*is_own), format_addresses(nodes))?;
        }
        writeln!(out, "source:{}", format_addresses(&link.source))?;
        writeln!(out, "link_up:{}\nlag_bytes:{}", u8::from(link.is_up), link.lag_bytes)?;
        writeln!(out, "drained:{}", u8::from(link.is_drained))?;
        if let Some(lag) = link.lag {
            writeln!(out, "lag_ms:{}", lag.0)?;
        }
        match &link.error {
            Some(error) => writeln!(out, "error:{}", error.replace(char::is_control, " ")),
            None => Ok(()),
        }
    }
}
