//! Records local writes, and encodes them as an operation.
//!
//! A replica repeats this with the same writes, so it has the same records and backlog as its primary.

use super::edit::{digest, mark_member};
use crate::assignment::Assignment;
use crate::counter;
use crate::element::{Condition, Disclosure, Dispute, Dot, Element, Quality};
use crate::history;
use crate::name::{Name, Tag};
use crate::operation::{Change, KeyId, Operation, Origin, Reset};
use crate::resolve::NEVER;
use crate::stamp::Version;
use crate::store::Key;
use crate::write::Write;

/// Updates the records of `key` for `writes`, which have already changed its value, and appends their operation to `out`.
pub fn record(
    key: &mut dyn Key,
    id: KeyId<'_>,
    origin: &Origin,
    writes: &[(Name, Write)],
    out: &mut Vec<u8>,
) {
    Operation::put(id, origin, out, |out| {
        let mut recorder = Recorder { key, origin, out };
        if let [(name, Write::Set)] = writes
            && recorder.set_in_sequence(name)
        {
            return;
        }
        recorder.put_observed_expiries(writes);
        if recorder.is_in_sequence(writes) {
            return recorder.extend_history(writes);
        }
        recorder.key.expand_history();
        for (name, write) in writes {
            if name.tag() == Tag::Deletions {
                recorder.clear(name);
            } else if *write == Write::Request {
                Change::Request.put(name, recorder.out);
            } else if *write == Write::Set {
                recorder.set(name);
            } else {
                recorder.write(name, write);
            }
        }
    });
}

/// Appends the operation that deletes all keys of `slot` in database `db`. Their increments need operations of their own.
pub fn record_flush(slot: u16, db: u32, origin: &Origin, out: &mut Vec<u8>) {
    let id = KeyId { slot, db, key: b"" };
    Operation::put(id, origin, out, |out| Change::Flush.put(&Tag::Deletions.name(), out));
}

struct Recorder<'a> {
    key: &'a mut dyn Key,
    origin: &'a Origin,
    out: &'a mut Vec<u8>,
}

impl Recorder<'_> {
    fn load(&self, name: &Name) -> Element {
        let mut element = Element::load(self.key.record(name).as_deref());
        element.prune(self.origin.context.stable);
        element
    }

    /// Records the assignment of a string and its expiry as the only records, and returns whether that was possible.
    fn set_in_sequence(&mut self, name: &Name) -> bool {
        let origin = self.origin;
        let expiry = self.key.get(&Tag::Expiry.name());
        let assignment = Assignment { stamp: origin.stamp, has_expiry: expiry.is_some() };
        let Some(value) = self.key.get(name) else { return false };
        let is_replaced = self.key.replace_records(assignment, &|other| origin.covers(other));
        if is_replaced {
            Change::Set { value: &value, expiry: expiry.as_deref() }.put(name, self.out);
        }
        is_replaced
    }

    fn set(&mut self, name: &Name) {
        let expiry = Tag::Expiry.name();
        let write = if self.key.get(&expiry).is_some() { Write::Assign } else { Write::Persist };
        self.write(name, &Write::Assign);
        self.write(&expiry, &write);
    }

    /// Sends the expiries that `writes` leave unchanged. A write can recreate its key or member in a region that has deleted it.
    fn put_observed_expiries(&mut self, writes: &[(Name, Write)]) {
        let mut can_create = false;
        for (name, write) in writes {
            match write {
                // A receiver expects an edit as the first change.
                Write::Edit(_) | Write::Set => return,
                _ if name.tag() == Tag::Deletions => return,
                Write::Assign
                | Write::AssignIf(_)
                | Write::Increment { .. }
                | Write::ProposeDigest => {
                    can_create |= name.tag().kind().is_some();
                }
                _ => {}
            }
        }
        let of_key = can_create && writes.iter().all(|(name, _)| name.tag() != Tag::Expiry);
        let incremented = writes.iter().filter(|(name, write)| {
            name.tag().is_member() && matches!(write, Write::Increment { .. })
        });
        let of_members = incremented.map(|(name, _)| Tag::MemberExpiry.with(name.suffix()));
        for name in of_key.then(|| Tag::Expiry.name()).into_iter().chain(of_members) {
            self.key.read(&name, &mut |at| Change::ObservedExpiry(at).put(&name, self.out));
        }
    }

    /// Returns whether a history can describe `writes`.
    fn is_in_sequence(&self, writes: &[(Name, Write)]) -> bool {
        let is_plain = |(name, write): &(Name, Write)| match (name.tag(), write) {
            (Tag::Deletions, Write::Remove) | (Tag::Expiry, Write::Persist) => true,
            // A history would describe an absent expiry as an explicit one.
            (Tag::Expiry, Write::Assign) => self.key.read(name, &mut |_| {}),
            (Tag::Expiry, Write::Remove) => self.key.kind().is_none(),
            (tag, Write::Request) => tag.is_expiry(),
            (tag, Write::Assign | Write::Remove) => tag.kind().is_some(),
            _ => false,
        };
        writes.iter().all(is_plain) && history::accepts(self.key, self.origin)
    }

    fn extend_history(&mut self, writes: &[(Name, Write)]) {
        self.key.read_assigned(writes, &mut |name, write, value| {
            let value = value.or((*write == Write::Persist).then_some(NEVER));
            match write {
                Write::Request => Change::Request.put(name, self.out),
                _ => Change::put_plain(name, value, self.out),
            }
        });
        let deletion = writes.iter().rposition(|(name, _)| name.tag() == Tag::Deletions);
        if deletion.is_some() {
            self.key.clear_records();
        }
        // An assigned element that is absent has no record, although the history names it.
        let later = writes[deletion.map_or(0, |at| at + 1)..].iter();
        let assigned = later.filter(|(_, write)| matches!(write, Write::Assign | Write::Persist));
        history::extend(self.key, self.origin.stamp, assigned.map(|(name, _)| name));
    }

    fn write(&mut self, name: &Name, write: &Write) {
        let mut element = self.load(name);
        let stamp = self.origin.stamp;
        let has_value = !matches!(write, Write::Remove | Write::Persist | Write::Edit(_));
        let value = has_value.then(|| self.key.get(name)).flatten();
        match (write, value.as_deref()) {
            (Write::Release, _) => {
                counter::release(&mut element.runs, stamp.writer);
                Change::Release(name.clone()).put(&Tag::JsonRoot.name(), self.out);
            }
            // The regions may disagree on a disputed value, so an increment of one is sent as an assignment by the last
            // arm.
            (Write::Increment { before, amount }, Some(after)) if element.dispute.is_none() => {
                element.expand_with_base(before.as_deref());
                let run = counter::increment(&mut element.runs, stamp, *amount);
                Change::Increment { run, before: before.as_deref(), after }.put(name, self.out);
            }
            (Write::Edit(edit), _) if !element.is_counter() => {
                element.add_edit(stamp);
                mark_member(self.key, edit, stamp);
                Change::Edit(edit.clone()).put(name, self.out);
            }
            // Other regions compute a counter from its runs, which an edit does not change.
            (Write::Edit(_), _) => return self.write(name, &Write::Assign),
            (Write::ProposeDigest, _) if element.is_settled_by_assignment(name.tag()) => {
                return self.write(name, &Write::Assign);
            }
            (Write::ProposeDigest | Write::ProposeValue, None) => {
                element.dispute = None;
                Change::Request.put(name, self.out);
            }
            (Write::ProposeDigest | Write::ProposeValue, Some(value)) => {
                let is_sent = *write == Write::ProposeValue;
                let (quality, writer) =
                    element.dispute.map_or((Quality::Ordered, 0), |one| one.rank);
                let rank = (quality, if writer == 0 { stamp.writer } else { writer });
                let disclosure = if is_sent { Disclosure::Value } else { Disclosure::Digest };
                element.dispute = Some(Dispute { rank, disclosure, time: stamp.time });
                let digest = digest(value);
                let value = is_sent.then_some(value);
                Change::Proposal { rank, digest, value }.put(name, self.out);
            }
            (_, value) => {
                let condition =
                    if let Write::AssignIf(one) = write { *one } else { Condition::Always };
                let invisible = (*write == Write::Persist).then_some(NEVER);
                let reset = Reset {
                    value: value.or(invisible),
                    condition,
                    ..reset(self.origin, &mut element)
                };
                if reset.value.is_some() {
                    element.add_dot(Dot { stamp, value: invisible.map(<[u8]>::to_vec), condition });
                }
                Change::Reset(reset).put(name, self.out);
            }
        }
        self.key.set_record(name, element.record().as_deref());
    }

    /// Records that all elements were removed. Takes O(records), and names only the elements that the context does not
    /// describe, such as counters.
    fn clear(&mut self, deletions: &Name) {
        let mut remaining = Vec::new();
        self.key.each_record(&mut |name, record| {
            if name == deletions {
                return remaining.push((name.clone(), record.to_vec()));
            }
            let mut element = Element::load((!name.tag().is_marker()).then_some(record));
            element.prune(self.origin.context.stable);
            let reset = reset(self.origin, &mut element);
            if reset != Reset::default() {
                Change::Reset(reset).put(name, self.out);
            }
            remaining.extend(element.record().map(|record| (name.clone(), record)));
        });
        self.key.clear_records();
        for (name, record) in &remaining {
            self.key.set_record(name, Some(record));
        }
        Change::Reset(Reset::default()).put(deletions, self.out);
    }
}

/// Supersedes all writes to `element`, and returns the removal that does the same in other regions.
fn reset(origin: &Origin, element: &mut Element) -> Reset<'static> {
    let mut superseded = Version::default();
    element.writes().filter(|one| !origin.covers(*one)).for_each(|one| superseded.add(one));
    element.supersede(|_| true);
    element.resets.join(&superseded);
    element.dispute = None;
    let runs = counter::reset(&mut element.runs, origin.stamp);
    Reset { superseded, runs, ..Reset::default() }
}
