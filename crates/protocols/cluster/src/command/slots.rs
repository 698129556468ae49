//! Subcommands that assign slots to nodes.

use super::{CommandOutput, ErrorText, Request, ok, printable, refused};
use crate::action::Level;
use crate::machine::{Cluster, UnsavedChanges};
use crate::moves::Move;
use crate::slots::{SLOTS, SlotSet};
use base::{Millis, NodeId};
use resp::Value;

type Done = Result<Value, ErrorText>;

pub(super) fn slot(arg: &[u8]) -> Result<u16, ErrorText> {
    let slot = std::str::from_utf8(arg).ok().and_then(|arg| arg.parse().ok());
    slot.filter(|&slot| slot < SLOTS).ok_or_else(|| "Invalid or out of range slot".to_owned())
}

/// Splits the `TIMEOUT` off the arguments of SETSLOT.
fn split_timeout<'a>(request: &Request<'a>) -> Result<(Request<'a>, Option<Millis>), ErrorText> {
    let (args, timeout) = match request.args {
        [args @ .., word, timeout] if word.eq_ignore_ascii_case(b"timeout") && args.len() >= 2 => {
            match resp::number::parse_i64(timeout) {
                None => return Err("timeout is not an integer or out of range".to_owned()),
                Some(..0) => return Err("timeout is negative".to_owned()),
                Some(ms) => (args, Some(Millis(ms.unsigned_abs()))),
            }
        }
        args => (args, None),
    };
    Ok((Request { args, ..*request }, timeout))
}

impl Cluster {
    pub(super) fn add_slots(&mut self, request: &Request<'_>) -> Done {
        let slots = self.unowned(&single(request)?)?;
        Ok(self.gain(request, &slots))
    }

    pub(super) fn add_slot_ranges(&mut self, request: &Request<'_>) -> Done {
        let slots = self.unowned(&ranges(request, "addslotsrange")?)?;
        Ok(self.gain(request, &slots))
    }

    pub(super) fn remove_slots(&mut self, request: &Request<'_>) -> CommandOutput {
        self.remove(request, single(request))
    }

    pub(super) fn remove_slot_ranges(&mut self, request: &Request<'_>) -> CommandOutput {
        self.remove(request, ranges(request, "delslotsrange"))
    }

    /// In a lossless shard, the reply waits until the change is committed.
    fn remove(
        &mut self,
        request: &Request<'_>,
        wanted: Result<Vec<u16>, ErrorText>,
    ) -> CommandOutput {
        let output = wanted.and_then(|wanted| {
            let slots = self.owned(&wanted)?;
            if self.shard_role.is_none() {
                return Ok(self.free(request, &slots).into());
            }
            self.concede(&slots)?;
            let confirmation = Some(self.await_concession(request.now, slots));
            Ok(CommandOutput { confirmation, ..ok().into() })
        });
        self.finish();
        output.unwrap_or_else(|text| refused(&text))
    }

    pub(super) fn flush_slots(&mut self, request: &Request<'_>) -> Done {
        if !request.keys.is_empty() {
            return Err("DB must be empty to perform CLUSTER FLUSHSLOTS.".to_owned());
        }
        let all = self.myself.slots.clone();
        Ok(self.free(request, &all))
    }

    fn unowned(&self, wanted: &[u16]) -> Result<SlotSet, ErrorText> {
        self.distinct(wanted, false)
    }

    fn owned(&self, wanted: &[u16]) -> Result<SlotSet, ErrorText> {
        self.distinct(wanted, true)
    }

    /// Collects the slots into a set. Fails if a slot is repeated or if its ownership differs from `must_be_owned`.
    fn distinct(&self, wanted: &[u16], must_be_owned: bool) -> Result<SlotSet, ErrorText> {
        let owned = self.nodes().fold(SlotSet::default(), |all, node| all.or(&node.slots));
        let mut slots = SlotSet::default();
        for &slot in wanted {
            if owned.contains(slot) != must_be_owned {
                let state = if must_be_owned { "unassigned" } else { "busy" };
                return Err(format!("Slot {slot} is already {state}"));
            }
            if slots.contains(slot) {
                return Err(format!("Slot {slot} specified multiple times"));
            }
            slots.insert(slot);
        }
        Ok(slots)
    }

    fn gain(&mut self, request: &Request<'_>, slots: &SlotSet) -> Value {
        self.note_reassigned(request.now, slots, request.keys);
        self.claim(slots);
        self.moves.retain(|&slot, one| !matches!(one, Move::From(_)) || !slots.contains(slot));
        self.map_changed(request.now)
    }

    fn free(&mut self, request: &Request<'_>, slots: &SlotSet) -> Value {
        let own = slots.and(&self.myself.slots);
        self.note_reassigned(request.now, &own, request.keys);
        for node in self.nodes_mut() {
            node.slots = node.slots.without(slots);
        }
        self.unclaimed = self.unclaimed.without(slots);
        self.moves.retain(|&slot, one| !matches!(one, Move::To(_)) || !slots.contains(slot));
        // A script that goes on to wait for the state `ok` must not find the state of before.
        self.role_changed();
        self.update_health(request.now);
        self.map_changed(request.now)
    }

    fn map_changed(&mut self, now: Millis) -> Value {
        self.role_changed();
        // Tools send MIGRATE right after they have covered a slot again; they do not wait for the next tick.
        if !self.is_up() {
            self.update_health(now);
        }
        self.changed(UnsavedChanges::Critical);
        ok()
    }

    /// SETSLOT. With `TIMEOUT ms`, the reply waits until the replicas have received the change.
    pub(super) fn set_slot_with_timeout(&mut self, request: &Request<'_>) -> CommandOutput {
        let output = split_timeout(request).and_then(|(request, timeout)| {
            let reply = self.set_slot(&request)?;
            let confirmation = timeout.map(|ms| self.request_confirmation(request.now, ms));
            Ok(CommandOutput { confirmation, ..reply.into() })
        });
        self.finish();
        output.unwrap_or_else(|text| refused(&text))
    }

    /// `SETSLOT slot MIGRATING|IMPORTING|NODE id`, or `SETSLOT slot STABLE`.
    fn set_slot(&mut self, request: &Request<'_>) -> Done {
        if !self.myself.is_primary() {
            return Err("Please use SETSLOT only with masters.".to_owned());
        }
        for (imports, what) in [(true, "import"), (false, "export")] {
            if self.transfers.under_way(imports).next().is_some() {
                return Err(format!("Slot {what} in progress."));
            }
        }
        let slot = slot(request.arg(0))?;
        let is_mine = self.myself.slots.contains(slot);
        let names_node = request.args.len() == 3;
        if request.is(1, "migrating") && names_node {
            if !is_mine {
                return Err(format!("I'm not the owner of hash slot {slot}"));
            }
            let to = self.other_primary(request.arg(2), "I don't know about node")?;
            self.moves.insert(slot, Move::To(to));
            self.repair.imports.remove(&slot);
        } else if request.is(1, "importing") && names_node {
            if is_mine {
                return Err(format!("I'm already the owner of hash slot {slot}"));
            }
            let from = self.other_primary(request.arg(2), "I don't know about node")?;
            if self.is_deleting(slot) && request.keys.count_all(slot) > 0 {
                let text = format!("TRYAGAIN Old keys of slot {slot} are being deleted");
                return Ok(Value::Error(text.into_bytes()));
            }
            self.moves.insert(slot, Move::From(from));
            // Imported keys are not stale.
            self.left.remove(slot);
        } else if request.is(1, "stable") && request.args.len() == 2 {
            self.moves.remove(&slot);
        } else if request.is(1, "node") && names_node {
            let owner = self.other_primary(request.arg(2), "Unknown node")?;
            self.give(request, slot, owner)?;
        } else {
            return Err("Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"
                .to_owned());
        }
        let reply = self.map_changed(request.now);
        let id = self.myself.id;
        self.send_state_to(request.now, |peer| peer.follows(id));
        Ok(reply)
    }

    fn other_primary(&self, arg: &[u8], unknown: &str) -> Result<NodeId, ErrorText> {
        let node = self.named(arg).map_err(|_| format!("{unknown} {}", printable(arg)))?;
        if node.is_primary() { Ok(node.id) } else { Err("Target node is not a master".to_owned()) }
    }

    /// Assigns `slot` to `owner`, which completes its migration.
    fn give(&mut self, request: &Request<'_>, slot: u16, owner: NodeId) -> Result<(), ErrorText> {
        let is_me = owner == self.myself.id;
        let was_mine = self.myself.slots.contains(slot);
        if was_mine && !is_me && request.keys.count(slot) > 0 {
            return Err(format!(
                "Can't assign hashslot {slot} to a different node while I still hold keys for this \
                 hash slot."
            ));
        }
        for node in self.nodes_mut() {
            if node.id == owner { node.slots.insert(slot) } else { node.slots.remove(slot) }
        }
        self.unclaimed.remove(slot);
        if was_mine && !is_me {
            self.left.insert(slot);
        }
        // The slot stays open while this node has keys of it, unless the command completes an import.
        let stays = (was_mine || !is_me) && request.keys.count(slot) > 0;
        let ended = if stays { None } else { self.moves.remove(&slot) };
        if was_mine && !is_me && self.myself.slots.is_empty() {
            self.leave_last_slot(request.now, owner);
        }
        if was_mine && ended == Some(Move::To(owner)) {
            // The target's claim has not won yet, so the target may be waiting for this release.
            self.send_state_to(request.now, |peer| peer.id == owner);
        }
        // No election is held. If two nodes pick the same epoch, `fix_epoch_collision` resolves that.
        if is_me && let Some(Move::From(source)) = ended {
            self.note_import(request.now, slot, source);
            if self.ensure_highest_epoch() {
                self.log(
                    Level::Notice,
                    format!("Advanced the config epoch to claim the imported slot {slot}"),
                );
            }
            self.broadcast_state(request.now);
        }
        Ok(())
    }

    /// Gives this node the highest config epoch, unless it has it already. Returns whether the epoch changed.
    fn ensure_highest_epoch(&mut self) -> bool {
        let highest = self.nodes().map(|node| node.epoch).fold(self.current_epoch, u64::max);
        let is_due = self.myself.epoch == 0 || self.myself.epoch != highest;
        if is_due {
            self.current_epoch = highest;
            self.take_next_epoch();
            let epoch = self.myself.epoch;
            self.log(Level::Notice, format!("New configEpoch set to {epoch}"));
        }
        is_due
    }

    pub(super) fn bump_epoch(&mut self, now: Millis) -> Value {
        let arg = if self.ensure_highest_epoch() { "BUMPED" } else { "STILL" };
        self.broadcast_later(now);
        Value::Simple(format!("{arg} {}", self.myself.epoch).into_bytes())
    }

    pub(super) fn set_config_epoch(&mut self, request: &Request<'_>) -> Done {
        let arg = std::str::from_utf8(request.arg(0)).ok();
        let epoch: i64 = arg
            .and_then(|arg| arg.parse().ok())
            .ok_or_else(|| "value is not an integer or out of range".to_owned())?;
        let Ok(epoch) = u64::try_from(epoch) else {
            return Err(format!("Invalid config epoch specified: {epoch}"));
        };
        if !self.peers.is_empty() || !self.handshakes.is_empty() {
            return Err("The user can assign a config epoch only when the node does not know any \
                        other node."
                .to_owned());
        }
        if self.myself.epoch != 0 {
            return Err("Node config epoch is already non-zero".to_owned());
        }
        self.myself.epoch = epoch;
        self.current_epoch = self.current_epoch.max(epoch);
        self.log(
            Level::Warning,
            format!("CLUSTER SET-CONFIG-EPOCH changed the config epoch to {epoch}"),
        );
        Ok(self.map_changed(request.now))
    }
}

fn single(request: &Request<'_>) -> Result<Vec<u16>, ErrorText> {
    request.args.iter().map(|arg| slot(arg)).collect()
}

fn ranges(request: &Request<'_>, command: &str) -> Result<Vec<u16>, ErrorText> {
    if !request.args.len().is_multiple_of(2) {
        return Err(format!("wrong number of arguments for 'cluster|{command}' command"));
    }
    let mut slots = Vec::new();
    for pair in request.args.chunks_exact(2) {
        let &[first, last] = pair else { break };
        let (first, last) = (slot(first)?, slot(last)?);
        if first > last {
            return Err(format!(
                "start slot number {first} is greater than end slot number {last}"
            ));
        }
        slots.extend(first..=last);
    }
    Ok(slots)
}
