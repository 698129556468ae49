//! Subcommands for atomic slot migration: Valkey's MIGRATESLOTS and related commands, Redis's MIGRATION, and the
//! internal commands between source and target.

use super::slots::slot;
use super::{Client, ErrorText, Request, bulk, integer, ok, printable};
use crate::foreign::MigrationProtocol;
use crate::machine::Cluster;
use crate::moves::Move;
use crate::node::Node;
use crate::slots::SlotSet;
use crate::transfers::{Phase, Transfer};
use base::{Millis, NodeId, RunId};
use resp::Value;

type Done = Result<Value, ErrorText>;

/// The error code with which a target permanently refuses the slots. Retrying has no effect.
const NEVER: &str = "NOTTAKEN";

impl Cluster {
    /// `MIGRATESLOTS SLOTSRANGE first last [first last ...] NODE id [SLOTSRANGE ...]`
    pub(super) fn migrate_slots(&mut self, request: &Request<'_>) -> Done {
        self.may_transfer()?;
        let mut at = 0;
        let mut begun = Vec::new();
        while at < request.args.len() {
            if !request.is(at, "slotsrange") {
                return Err("syntax error".to_owned());
            }
            let (slots, end) = self.ranges_of_one_node(request, at + 1)?;
            if !slots.without(&self.myself.slots).is_empty() {
                return Err("Slots are not served by this node.".to_owned());
            }
            self.refuse_leaving(&slots)?;
            if begun.iter().any(|(other, _): &(SlotSet, NodeId)| other.meets(&slots)) {
                return Err("Slot ranges in migrations overlap".to_owned());
            }
            if !request.is(end, "node") || end + 1 >= request.args.len() {
                return Err("syntax error".to_owned());
            }
            let target = self.other_end_named(request.arg(end + 1))?;
            if let Some(MigrationProtocol::Redis(_)) = self.node(target).map(MigrationProtocol::of)
            {
                return Err(
                    "Target node runs Redis; send CLUSTER MIGRATION IMPORT to it".to_owned()
                );
            }
            begun.push((slots, target));
            at = end + 2;
        }
        for (slots, target) in begun {
            let name = RunId::generate(&mut self.random);
            self.add_transfer(name, slots, self.myself.id, target);
        }
        Ok(ok())
    }

    /// `SENDSLOTS name target first last [first last ...]`: another node requests slots from this node.
    pub(super) fn send_slots(&mut self, request: &Request<'_>) -> Done {
        self.may_transfer()?;
        let name = RunId::parse(request.arg(0)).ok_or("syntax error")?;
        let target = self.other_end_named(request.arg(1))?;
        let (slots, _) = self.ranges_of_one_node(request, 2)?;
        if !slots.without(&self.myself.slots).is_empty() {
            return Err("Slots are not served by this node.".to_owned());
        }
        self.refuse_leaving(&slots)?;
        self.add_transfer(name, slots, self.myself.id, target);
        Ok(ok())
    }

    fn refuse_leaving(&self, slots: &SlotSet) -> Result<(), ErrorText> {
        let leaving = self.transfers.under_way(false).map(|one| &one.slots);
        let leaving = leaving.fold(SlotSet::default(), |all, one| all.or(one)).and(slots);
        match leaving.iter().next() {
            Some(slot) => Err(format!("I am already migrating slot {slot}.")),
            None => Ok(()),
        }
    }

    fn may_transfer(&self) -> Result<(), ErrorText> {
        if !self.myself.is_primary() {
            return Err("Slot migration can only be used on primary nodes.".to_owned());
        }
        let is_any = |is_so: fn(&Move) -> bool| self.moves.values().any(is_so);
        if is_any(|one| matches!(one, Move::From(_))) {
            return Err("Slots are being manually imported".to_owned());
        }
        if is_any(|one| matches!(one, Move::To(_))) {
            return Err("Slots are being manually migrated".to_owned());
        }
        if self.placement.change.is_some() {
            return Err(
                "The placement rules are changing, and not all nodes have the new ones yet"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Parses slot ranges that belong to a single node, from argument `at` to the first non-numeric argument. Also
    /// returns the index of that argument.
    fn ranges_of_one_node(
        &self,
        request: &Request<'_>,
        at: usize,
    ) -> Result<(SlotSet, usize), ErrorText> {
        let mut owner: Option<NodeId> = None;
        ranges_in(request, at, |slot| {
            let has = self.nodes().find(|node| node.slots.contains(slot)).map(|node| node.id);
            let has = has.ok_or_else(|| format!("Slot {slot} has no node served."))?;
            if *owner.get_or_insert(has) != has {
                return Err("Requested slots span multiple shards".to_owned());
            }
            Ok(())
        })
    }

    fn other_end_named(&self, arg: &[u8]) -> Result<NodeId, ErrorText> {
        let id =
            NodeId::parse(arg).ok_or_else(|| format!("Invalid node name: {}", printable(arg)))?;
        let node = self.node(id).ok_or_else(|| format!("Unknown node name: {id}"))?;
        if id == self.myself.id {
            return Err("Target node can not be this node.".to_owned());
        }
        if !node.is_primary() {
            return Err("Target node is not a master".to_owned());
        }
        Ok(id)
    }

    /// Cancels all exports, and imports too if `imports` is set, or just the migration named `only`. Returns how many
    /// were cancelled. A granted migration cannot be cancelled unless its target has failed.
    fn cancel(&mut self, only: Option<RunId>, imports: bool) -> usize {
        let has_failed = |id: &NodeId| self.peers.get(id).is_none_or(Node::has_failed);
        // The target may already serve granted slots. A lossless source cannot cancel even after the target has failed,
        // because the target's successor has the outcome in its ledger.
        let wanted = |one: &&Transfer| {
            only.is_none_or(|name| one.name == name)
                && (one.phase != Phase::Granted
                    || has_failed(&one.target) && self.shard_role.is_none())
        };
        let here = self.transfers.under_way(true).filter(|_| imports);
        let under_way = self.transfers.under_way(false).chain(here);
        let names: Vec<RunId> = under_way.filter(wanted).map(|one| one.name).collect();
        for &name in &names {
            self.enter_phase(name, Phase::Cancelled, "");
        }
        names.len()
    }

    pub(super) fn cancel_slot_migrations(&mut self) -> Done {
        if self.cancel(None, false) == 0 {
            return Err("No migrations ongoing".to_owned());
        }
        Ok(ok())
    }

    pub(super) fn show_slot_migrations(&self) -> Value {
        let seconds = |at: Millis| Value::Integer(i64::try_from(at.0 / 1_000).unwrap_or(i64::MAX));
        let row = |one: &Transfer| {
            let copied =
                if one.is_import { Value::Null } else { Value::Integer(one.copied_percent.into()) };
            map([
                ("name", bulk(one.name)),
                ("operation", bulk(if one.is_import { "IMPORT" } else { "EXPORT" })),
                ("slot_ranges", bulk(ranges(&one.slots))),
                ("target_node", bulk(one.target)),
                ("source_node", bulk(one.source)),
                ("create_time", seconds(one.created)),
                ("last_update_time", seconds(one.updated)),
                ("last_ack_time", seconds(one.last_received)),
                ("state", bulk(valkey_state(one.phase))),
                ("message", bulk(&one.message)),
                ("cow_size", Value::Integer(0)),
                ("copied_percent", copied),
            ])
        };
        Value::Array(self.transfers.known.iter().map(row).collect())
    }

    /// `MIGRATION IMPORT first last [first last ...]`: makes this node request slots from their owner.
    fn import(&mut self, request: &Request<'_>) -> Done {
        self.may_transfer()?;
        let (slots, end) = self.ranges_of_one_node(request, 1)?;
        if end < request.args.len() {
            return Err("Invalid or out of range slot".to_owned());
        }
        let owner = self.nodes().find(|node| node.slots.meets(&slots)).map(|node| node.id);
        let owner = owner.filter(|id| *id != self.myself.id);
        let owner = owner.ok_or("this node is already the owner of the slot range")?;
        if self.node(owner).map(MigrationProtocol::of) == Some(MigrationProtocol::Valkey) {
            return Err("Source node runs Valkey; send CLUSTER MIGRATESLOTS to it".to_owned());
        }
        if self.transfers.under_way(true).any(|one| one.slots.meets(&slots)) {
            return Err("another ASM task is already in progress".to_owned());
        }
        let name = RunId::generate(&mut self.random);
        self.add_transfer(name, slots, owner, self.myself.id);
        Ok(bulk(name))
    }

    /// `MIGRATION STATUS|CANCEL ID name|ALL`, and IMPORT.
    pub(super) fn migration(&mut self, request: &Request<'_>) -> Done {
        if request.is(0, "import") {
            return self.import(request);
        }
        let only = match request.args {
            [_, arg] if arg.eq_ignore_ascii_case(b"all") => None,
            [_, arg, name] if arg.eq_ignore_ascii_case(b"id") => {
                // An invalid ID matches no migration.
                Some(RunId::parse(name).unwrap_or(RunId::zero()))
            }
            _ => return Err("unknown argument".to_owned()),
        };
        if request.is(0, "cancel") {
            return Ok(integer(self.cancel(only, true)));
        }
        if !request.is(0, "status") {
            return Err("unknown argument".to_owned());
        }
        let number = |value: u64| Value::Integer(i64::try_from(value).unwrap_or(i64::MAX));
        let row = |one: &Transfer| {
            let ended = if one.phase.is_last() { one.updated.0 } else { 0 };
            map([
                ("id", bulk(one.name)),
                ("slots", bulk(ranges(&one.slots))),
                ("source", bulk(one.source)),
                ("dest", bulk(one.target)),
                ("operation", bulk(if one.is_import { "import" } else { "migrate" })),
                ("state", bulk(redis_state(one.phase))),
                ("last_error", bulk(&one.message)),
                ("retries", Value::Integer(0)),
                ("create_time", number(one.created.0)),
                ("start_time", number(one.created.0)),
                ("end_time", number(ended)),
                ("write_pause_ms", number(one.held.0)),
            ])
        };
        let wanted = |one: &&Transfer| only.is_none_or(|name| one.name == name);
        Ok(Value::Array(self.transfers.known.iter().filter(wanted).map(row).collect()))
    }

    /// `RECEIVESLOTS name source first last [first last ...]`: the source is about to send the keys of these slots.
    pub(super) fn receive_slots(&mut self, request: &Request<'_>, client: &Client) -> Done {
        self.may_transfer()?;
        let name = RunId::parse(request.arg(0)).ok_or("syntax error")?;
        let source = NodeId::parse(request.arg(1)).filter(|id| self.peers.contains_key(id));
        let source = source.ok_or("Target node does not know the source node")?;
        let (slots, end) = self.ranges_of_one_node(request, 2)?;
        if end < request.args.len() {
            return Err("syntax error".to_owned());
        }
        let owner = self.peers.get(&source);
        if owner.is_none_or(|owner| !slots.without(&owner.slots).is_empty()) {
            return Err("Target node does not agree about current slot ownership".to_owned());
        }
        // The keys are staged in a hidden database, which a Redis or Valkey replica would not have.
        let is_foreign = |replica: &&Node| replica.last_received.is_some() && !replica.knows_moves;
        if let Some(replica) = self.replicas(self.myself.id).find(is_foreign) {
            let id = replica.id;
            return Err(format!("Replica {id} of the target node is not a Redoubt node"));
        }
        let others = self.transfers.known.iter().filter(|one| one.is_import && one.name != name);
        let others: Vec<&Transfer> = others.filter(|one| one.slots.meets(&slots)).collect();
        if others.iter().any(|one| !one.phase.is_last()) {
            return Err(
                "Slot is already being imported on the target by a different migration".to_owned()
            );
        }
        if others.iter().any(|one| one.client.is_some()) {
            return Ok(Value::Error(
                b"TRYAGAIN Keys from an earlier migration are still arriving".to_vec(),
            ));
        }
        // TAKESLOTS would be refused, which ends the migration.
        if self.shard_role.is_none() && self.may_be_replaced(request.now) {
            return Ok(Value::Error(
                b"TRYAGAIN The other primaries have not confirmed this node yet".to_vec(),
            ));
        }
        let is_dropping = self.transfers.is_dropping(&slots);
        if is_dropping || slots.iter().any(|slot| request.keys.count_all(slot) > 0) {
            if !is_dropping {
                self.clear_for_import(&slots);
            }
            return Ok(Value::Error(
                b"TRYAGAIN Old keys of these slots are being deleted".to_vec(),
            ));
        }
        if self.transfers.known.iter().all(|one| one.name != name) {
            self.add_transfer(name, slots, source, self.myself.id);
        }
        let known = &mut self.transfers.known;
        let Some(one) = known.iter_mut().find(|one| one.name == name && !one.phase.is_last())
        else {
            return Err("Cancelled".to_owned());
        };
        one.client = Some(client.id);
        self.enter_phase(name, Phase::Receiving, "");
        Ok(ok())
    }

    /// `TAKESLOTS name epoch first last [first last ...]`: the source has granted these slots. It may retry if the
    /// reply is lost.
    pub(super) fn take_slots(&mut self, request: &Request<'_>, client: &Client) -> Value {
        let never = |why: &str| Value::Error(format!("{NEVER} {why}").into_bytes());
        if !self.myself.is_primary() {
            return Value::Error(b"ERR This node is not a primary".to_vec());
        }
        let name = RunId::parse(request.arg(0)).unwrap_or(RunId::zero());
        let epoch =
            std::str::from_utf8(request.arg(1)).ok().and_then(|arg| arg.parse::<u64>().ok());
        let known = self.transfers.known.iter().find(|one| one.is_import && one.name == name);
        let is_done = known.is_some_and(|one| one.phase == Phase::Done);
        // During a switchover, the epoch of the claim could exceed that of the successor.
        if !is_done && (self.may_be_replaced(request.now) || self.holds_writes()) {
            return Value::Error(b"ERR This node may have been replaced".to_vec());
        }
        // This node has no record of the migration if it has restarted or replaced the target. The source takes the
        // slots back after a refusal, so every state that can still end in a claim gets an error that it retries.
        let Some((known, epoch)) = known.zip(epoch) else {
            let is_mine = |slots: &SlotSet| slots.without(&self.myself.slots).is_empty();
            // The grant to the former primary has not been evaluated yet, or the resulting claim is not saved.
            let is_open = |slots| self.may_take_granted(slots) || is_mine(slots) && self.is_silent;
            let later = |node: &&Node| epoch.is_some_and(|above| node.epoch >= above);
            let claims = self.nodes().filter(later).map(|node| self.claims_of(node));
            let claimed = claims.fold(SlotSet::default(), |all, some| all.or(&some));
            return match ranges_in(request, 2, |_| Ok(())) {
                Ok((slots, _)) if is_open(&slots) => {
                    Value::Error(b"ERR The slots are being taken over".to_vec())
                }
                Ok((slots, _)) if is_mine(&slots) => ok(),
                // This node may have owned them in between. The source learns the new owners from the bus.
                Ok((slots, _)) if slots.without(&claimed).is_empty() => {
                    Value::Error(b"ERR The slots have moved to another node".to_vec())
                }
                _ => never("This node has not imported these slots"),
            };
        };
        match known.phase {
            // The change is announced only after it is on disk.
            Phase::Done if self.is_silent => {
                Value::Error(b"ERR Cannot save the cluster config file".to_vec())
            }
            Phase::Done => ok(),
            Phase::Receiving if known.client == Some(client.id) => {
                let owner = self.peers.get(&known.source);
                if owner.is_none_or(|owner| !known.slots.without(&owner.slots).is_empty()) {
                    self.refuse_import(name, "Slots are no longer owned by source node");
                    return never("The source does not own these slots");
                }
                self.take_over(request.now, name, epoch);
                ok()
            }
            Phase::Receiving => {
                // Data sent on the other connection may not have been read completely.
                self.refuse_import(name, "Connection lost to source");
                never("The connection was lost")
            }
            _ => never(&known.message.clone()),
        }
    }
}

/// Parses slot ranges starting at argument `at`, and validates each slot with `check`. Returns the slots and the index
/// of the next argument.
fn ranges_in(
    request: &Request<'_>,
    mut at: usize,
    mut check: impl FnMut(u16) -> Result<(), ErrorText>,
) -> Result<(SlotSet, usize), ErrorText> {
    let is_number = |arg: &[u8]| {
        let digits = arg.strip_prefix(b"-").unwrap_or(arg);
        !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
    };
    let mut ranges: Vec<(u16, u16)> = Vec::new();
    while at < request.args.len() && is_number(request.arg(at)) {
        let first = slot(request.arg(at))?;
        if at + 1 >= request.args.len() {
            return Err("No end slot for final slot range".to_owned());
        }
        let last = slot(request.arg(at + 1))?;
        if first > last {
            return Err(format!(
                "Start slot number {first} is greater than end slot number {last}."
            ));
        }
        (first..=last).try_for_each(&mut check)?;
        if let Some((from, to)) = ranges.iter().find(|(from, to)| first <= *to && *from <= last) {
            return Err(format!(
                "Slot range {first}-{last} overlaps with previous range {from}-{to}."
            ));
        }
        ranges.push((first, last));
        at += 2;
    }
    if ranges.is_empty() {
        return Err("No slot ranges specified".to_owned());
    }
    Ok((ranges.into_iter().flat_map(|(first, last)| first..=last).collect(), at))
}

fn map<const N: usize>(fields: [(&str, Value); N]) -> Value {
    Value::Map(fields.into_iter().map(|(name, value)| (bulk(name), value)).collect())
}

/// Formats slots as `0-100 200-200`.
fn ranges(slots: &SlotSet) -> String {
    let ranges = slots.ranges().into_iter().map(|(first, last)| format!("{first}-{last}"));
    ranges.collect::<Vec<_>>().join(" ")
}

/// Returns the name of a phase in Valkey 9.
fn valkey_state(phase: Phase) -> &'static str {
    match phase {
        Phase::Waiting | Phase::Connecting => "connecting",
        Phase::Copying => "snapshotting",
        Phase::Following => "replicating",
        Phase::Holding => "failover-paused",
        Phase::Granted => "failover-granted",
        Phase::Receiving => "receiving-snapshot",
        Phase::Done => "success",
        Phase::Failed => "failed",
        Phase::Cancelled => "cancelled",
    }
}

/// Returns the name of a phase in Redis 8.4.
fn redis_state(phase: Phase) -> &'static str {
    match phase {
        Phase::Waiting => "none",
        Phase::Connecting => "connecting",
        Phase::Copying => "send-bulk-and-stream",
        Phase::Following => "send-stream",
        Phase::Holding => "handoff-prep",
        Phase::Granted => "handoff",
        Phase::Receiving => "accumulate-buffer",
        Phase::Done => "completed",
        Phase::Failed => "failed",
        Phase::Cancelled => "canceled",
    }
}
