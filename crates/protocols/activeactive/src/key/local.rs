//! Records local writes, and encodes them as an operation.
//!
//! A replica repeats this with the same writes, so it has the same records and backlog as its primary.

use super::edit::{digest, mark_member};
use crate::assignment::Assignment;
use crate::counter;
use crate::element::{Condition, Disclosure, Dispute, Dot, Element, Quality};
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

    fn set(&mut self, name: &Name) {
        let (origin, expiry) = (self.origin, self.key.get(&Tag::Expiry.name()));
        let assignment = Assignment { stamp: origin.stamp, has_expiry: expiry.is_some() };
        if let Some(value) = self.key.get(name)
            && self.key.replace_records(assignment, &|other| origin.covers(other))
        {
            return Change::Set { value: &value, expiry: expiry.as_deref() }.put(name, self.out);
        }
        self.write(name, &Write::Assign);
        self.write(
            &Tag::Expiry.name(),
            if expiry.is_some() { &Write::Assign } else { &Write::Persist },
        );
    }

    fn write(&mut self, name: &Name, write: &Write) {
        let (mut element, stamp) = (self.load(name), self.origin.stamp);
        let has_value = !matches!(write, Write::Remove | Write::Persist | Write::Edit(_));
        let value = has_value.then(|| self.key.get(name)).flatten();
        match (write, value.as_deref()) {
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
                let (digest, value) = (digest(value), is_sent.then_some(value));
                Change::Proposal { rank, digest, value }.put(name, self.out);
            }
            (_, value) => {
                let condition =
                    if let Write::AssignIf(one) = write { *one } else { Condition::Always };
                let invisible = (*write == Write::Persist).then_some(NEVER);
                let reset =
                    Reset { value: value.or(invisible), condition, ..self.reset(&mut element) };
                if reset.value.is_some() {
                    element.add_dot(Dot { stamp, value: invisible.map(<[u8]>::to_vec), condition });
                }
                Change::Reset(reset).put(name, self.out);
            }
        }
        self.key.set_record(name, element.record().as_deref());
    }

    /// Supersedes all writes to `element`, and returns the removal that does the same in other regions.
    fn reset(&self, element: &mut Element) -> Reset<'static> {
        let mut superseded = Version::default();
        element
            .writes()
            .filter(|one| !self.origin.covers(*one))
            .for_each(|one| superseded.add(one));
        element.supersede(|_| true);
        element.resets.join(&superseded);
        element.dispute = None;
        let runs = counter::reset(&mut element.runs, self.origin.stamp);
        Reset { superseded, runs, ..Reset::default() }
    }

    /// Records that all elements were removed. Takes O(records), and names only the elements that the context does not
    /// describe, such as counters.
    fn clear(&mut self, deletions: &Name) {
        for name in self.key.record_names().iter().filter(|name| *name != deletions) {
            let mut element =
                if name.tag().is_marker() { Element::default() } else { self.load(name) };
            let reset = self.reset(&mut element);
            if reset != Reset::default() {
                Change::Reset(reset).put(name, self.out);
            }
            self.key.set_record(name, element.record().as_deref());
        }
        Change::Reset(Reset::default()).put(deletions, self.out);
    }
}
