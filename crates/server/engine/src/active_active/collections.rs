//! The elements of hashes, sets, sorted sets and lists.

use super::key::{ALWAYS, StoredKey, time_bytes};
use crate::data::image;
use crate::event::Event;
use activeactive::store::NewValue;
use activeactive::{Name, Tag, position};
use base::Millis;
use values::list::End;
use values::{Collection, Hash, List, ListLimits, ListRef, Set, SortedSet};

/// The number of positions that a pass over a list holds.
const POSITIONS_COPIED: usize = 1_024;

/// Inserts `element` before `index`, which may be the length of the list.
pub(super) fn insert(list: &mut List, index: usize, element: &[u8], limits: ListLimits) {
    if index >= list.as_ref().len() {
        list.push(End::Right, element, limits);
    } else if index == 0 {
        list.push(End::Left, element, limits);
    } else {
        list.insert(index, element, limits);
    }
}

/// Returns all elements of a list.
pub(super) fn to_vec(list: Option<ListRef<'_>>) -> Vec<Vec<u8>> {
    let mut elements = Vec::new();
    if let Some(list) = list {
        list.walk(0, |element| {
            elements.push(element.to_vec());
            true
        });
    }
    elements
}

fn score_of(text: &[u8]) -> f64 {
    activeactive::parse_float(text).filter(|score| !score.is_nan()).unwrap_or(0.0)
}

/// Returns the index of `position`, or the index at which it belongs. Most changes are near an end, where access is
/// cheap, so the search starts at both ends.
fn search(positions: Option<ListRef<'_>>, position: &[u8]) -> Result<usize, usize> {
    let Some(list) = positions else { return Err(0) };
    let is_before = |index: usize| list.get(index).is_some_and(|other| other.as_slice() < position);
    let mut low = 0;
    let mut high = list.len();
    let mut step = 1;
    while low < high {
        let half = (high - low) / 2;
        for probe in [high - 1 - half.min(step - 1), low + half.min(step - 1)] {
            match (low..high).contains(&probe).then(|| is_before(probe)) {
                Some(true) => low = probe + 1,
                Some(false) => high = probe,
                None => {}
            }
        }
        step = step.saturating_mul(2);
    }
    if list.get(low).is_some_and(|other| other == position) { Ok(low) } else { Err(low) }
}

impl StoredKey<'_> {
    pub(super) fn member(&self, tag: Tag, member: &[u8]) -> Option<Vec<u8>> {
        match tag {
            Tag::Field => Some(self.view::<Hash>()?.get(member, ALWAYS)?.to_vec()),
            Tag::Member => self.view::<Set>()?.contains(member).then(Vec::new),
            _ => Some(self.view::<SortedSet>()?.score(member)?.to_string().into_bytes()),
        }
    }

    pub(super) fn member_expiry(&self, member: &[u8]) -> Option<Millis> {
        if !self.has_member_expiries() {
            return None;
        }
        let of_field = self.view::<Hash>().and_then(|hash| hash.expire_at(member, ALWAYS)?);
        of_field
            .or_else(|| self.view::<Set>()?.expire_at(member))
            .or_else(|| self.view::<SortedSet>()?.expire_at(member))
    }

    /// Calls `visit` with the fields or members, and their expiry times.
    pub(super) fn each_member(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        let mut digits = (itoa::Buffer::new(), itoa::Buffer::new());
        if let Some(hash) = self.view::<Hash>() {
            return hash.each(|field, value, at| {
                let field = field.bytes(&mut digits.0);
                visit(&Tag::Field.with(field), value.bytes(&mut digits.1));
                if let Some(at) = at {
                    visit(&Tag::MemberExpiry.with(field), &time_bytes(at));
                }
            });
        }
        if let Some(set) = self.view::<Set>() {
            for member in set.iter() {
                visit(&Tag::Member.with(member.bytes(&mut digits.0)), b"");
            }
        } else if let Some(set) = self.view::<SortedSet>() {
            for (member, score) in set.iter(0..set.len()) {
                visit(&Tag::Score.with(&member.to_vec()), score.to_string().as_bytes());
            }
        }
        for (member, at) in self.entry().into_iter().flat_map(image::expiring_members) {
            visit(&Tag::MemberExpiry.with(member), &time_bytes(at));
        }
    }

    /// Stores `elements` in one edit of the value, if their kind allows that, and returns whether it has. They have one tag, and
    /// are all assignments or all removals.
    pub(super) fn store_together(&mut self, elements: &[NewValue<'_>]) -> bool {
        let Some((first, value)) = elements.first() else { return true };
        if self.has_member_expiries() || self.node.notifies_subkeys() {
            return false;
        }
        let limits = self.limits();
        let pairs = elements.iter().map(|(name, value)| (name.suffix(), value.unwrap_or_default()));
        match (first.tag(), value) {
            (Tag::Field, Some(_)) => self.edit(Event::HashSet, |hash: &mut Hash| {
                pairs.for_each(|(field, value)| _ = hash.set(field, value, None, limits.hash));
            }),
            (Tag::Member, Some(_)) => self.edit(Event::SetAdd, |set: &mut Set| {
                pairs.for_each(|(member, _)| _ = set.add(member, limits.set));
            }),
            (Tag::Score, Some(_)) => self.edit(Event::SortedSetAdd, |set: &mut SortedSet| {
                for (member, text) in pairs {
                    set.insert(member, score_of(text), limits.sorted_set);
                }
            }),
            (Tag::Entry, None) => self.remove_entries(pairs.map(|(id, _)| id)),
            _ => return false,
        }
        true
    }

    /// Sets or removes a field or member. An existing one retains its expiry.
    pub(super) fn set_member(&mut self, tag: Tag, member: &[u8], value: Option<&[u8]>) {
        let limits = self.limits();
        let at = self.member_expiry(member);
        match (tag, value) {
            (Tag::Field, Some(value)) => {
                self.edit_field(Event::HashSet, member, |hash| {
                    _ = hash.set(member, value, at, limits.hash);
                });
            }
            (Tag::Field, None) => {
                let has_expired = at.is_some_and(|at| at <= base::clock::unix());
                let event = if has_expired { Event::HashExpired } else { Event::HashDelete };
                self.edit_field(event, member, |hash| _ = hash.remove(member));
            }
            (Tag::Member, Some(_)) => {
                self.edit(Event::SetAdd, |set: &mut Set| _ = set.add(member, limits.set));
            }
            (Tag::Member, None) => {
                self.edit(Event::SetRemove, |set: &mut Set| _ = set.remove(member));
            }
            (_, Some(text)) => {
                self.edit(Event::SortedSetAdd, |set: &mut SortedSet| {
                    set.insert(member, score_of(text), limits.sorted_set);
                    if at.is_some() {
                        set.set_expire_at(member, at);
                    }
                });
            }
            (_, None) => {
                self.edit(Event::SortedSetRemove, |set: &mut SortedSet| _ = set.remove(member));
            }
        }
    }

    pub(super) fn set_member_expiry(&mut self, member: &[u8], at: Option<Millis>) {
        if self.member(Tag::Field, member).is_some() {
            let event = if at.is_some() { Event::HashExpire } else { Event::HashPersist };
            self.edit_field(event, member, |hash| _ = hash.set_expire_at(member, at));
        } else if self.member(Tag::Member, member).is_some() {
            self.edit(Event::SetAdd, |set: &mut Set| _ = set.set_expire_at(member, at));
        } else if self.member(Tag::Score, member).is_some() {
            self.edit(Event::SortedSetAdd, |set: &mut SortedSet| _ = set.set_expire_at(member, at));
        }
    }

    pub(super) fn item(&self, position: &[u8]) -> Option<Vec<u8>> {
        let index = match self.positions() {
            None => position::implicit_index(position),
            stored => search(stored, position).ok(),
        };
        self.view::<List>()?.get(index?)
    }

    pub(super) fn each_item(&self, visit: &mut dyn FnMut(&Name, &[u8])) {
        let Some(list) = self.view::<List>() else { return };
        let mut digits = itoa::Buffer::new();
        // Only a part of the positions is copied at a time.
        for start in (0..list.len()).step_by(POSITIONS_COPIED) {
            let mut names = Vec::with_capacity(POSITIONS_COPIED.min(list.len()));
            if let Some(stored) = self.positions().filter(|stored| start < stored.len()) {
                stored.walk(start, |position| {
                    names.push(Tag::Item.with(position.bytes(&mut digits)));
                    names.len() < POSITIONS_COPIED
                });
            }
            let implicit = start + names.len()..list.len().min(start + POSITIONS_COPIED);
            names.extend(implicit.map(|index| Tag::Item.with(&position::implicit(index))));
            let mut names = names.iter();
            list.walk(start, |element| {
                names.next().map(|name| visit(name, element.bytes(&mut digits))).is_some()
            });
        }
    }

    pub(super) fn set_item(&mut self, position: &[u8], value: Option<&[u8]>) {
        if self.entry().is_some() && self.view::<List>().is_none() {
            return;
        }
        let limits = self.limits().list;
        let len = self.view::<List>().map_or(0, ListRef::len);
        if self.positions().is_none() {
            // A copy of a list with implicit positions has them too.
            if let Some(value) = value.filter(|_| position::implicit_index(position) == Some(len)) {
                return self.edit(Event::ListPushRight, |list: &mut List| {
                    list.push(End::Right, value, limits);
                });
            }
            self.number(len);
        }
        match (search(self.positions(), position), value) {
            (Ok(index), Some(value)) => {
                self.edit(Event::ListSet, |list: &mut List| _ = list.set(index, value, limits));
            }
            (Ok(index), None) if index < len => {
                let event = match index {
                    0 => Event::ListPopLeft,
                    _ if index + 1 == len => Event::ListPopRight,
                    _ => Event::ListRemove,
                };
                self.edit(event, |list: &mut List| list.remove(index..index + 1, limits));
                self.splice(index, 1, &[]);
            }
            (Err(index), Some(value)) => {
                let event = match index {
                    _ if index == len => Event::ListPushRight,
                    0 => Event::ListPushLeft,
                    _ => Event::ListInsert,
                };
                self.edit(event, |list: &mut List| insert(list, index, value, limits));
                self.splice(index, 0, &[position.to_vec()]);
            }
            (_, None) => {}
        }
    }
}
