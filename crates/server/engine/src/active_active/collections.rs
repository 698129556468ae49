//! The elements of hashes, sets, sorted sets and lists.

use super::key::{ALWAYS, StoredKey, time_bytes};
use crate::data::image;
use crate::event::Event;
use activeactive::{Name, Tag, position};
use base::Millis;
use values::list::End;
use values::{Collection, Hash, List, ListLimits, ListRef, Set, SortedSet};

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

/// Returns the index of `position`, or the index at which it belongs. Most changes are near an end, where access is
/// cheap, so the search starts at both ends.
fn search(positions: Option<ListRef<'_>>, position: &[u8]) -> Result<usize, usize> {
    let Some(list) = positions else { return Err(0) };
    let is_before = |index: usize| list.get(index).is_some_and(|other| other.as_slice() < position);
    let (mut low, mut high, mut step) = (0, list.len(), 1);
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
        let of_field = self.view::<Hash>().and_then(|hash| hash.expire_at(member, ALWAYS)?);
        of_field
            .or_else(|| self.view::<Set>()?.expire_at(member))
            .or_else(|| self.view::<SortedSet>()?.expire_at(member))
    }

    /// Returns the fields or members, and their expiry times.
    pub(super) fn members(&self) -> Vec<(Name, Vec<u8>)> {
        let mut all = Vec::new();
        if let Some(hash) = self.view::<Hash>() {
            hash.each(|field, value, at| {
                let field = field.to_vec();
                all.push((Tag::Field.with(&field), value.to_vec()));
                all.extend(at.map(|at| (Tag::MemberExpiry.with(&field), time_bytes(at))));
            });
            return all;
        }
        if let Some(set) = self.view::<Set>() {
            all.extend(set.iter().map(|member| (Tag::Member.with(&member.to_vec()), Vec::new())));
        } else if let Some(set) = self.view::<SortedSet>() {
            let members = set.iter(0..set.len());
            all.extend(members.map(|(member, score)| {
                (Tag::Score.with(&member.to_vec()), score.to_string().into_bytes())
            }));
        }
        let expiring = self.entry().into_iter().flat_map(image::expiring_members);
        all.extend(expiring.map(|(member, at)| (Tag::MemberExpiry.with(member), time_bytes(at))));
        all
    }

    /// Sets or removes a field or member. An existing one retains its expiry.
    pub(super) fn set_member(&mut self, tag: Tag, member: &[u8], value: Option<&[u8]>) {
        let (limits, at) = (self.limits(), self.member_expiry(member));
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
                let score =
                    std::str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
                let score = score.filter(|score| !score.is_nan()).unwrap_or(0.0);
                self.edit(Event::SortedSetAdd, |set: &mut SortedSet| {
                    set.insert(member, score, limits.sorted_set);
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

    pub(super) fn items(&self) -> Vec<(Name, Vec<u8>)> {
        let mut stored = to_vec(self.positions()).into_iter();
        let item = |(index, value)| {
            (Tag::Item.with(&stored.next().unwrap_or_else(|| position::implicit(index))), value)
        };
        to_vec(self.view::<List>()).into_iter().enumerate().map(item).collect()
    }

    pub(super) fn set_item(&mut self, position: &[u8], value: Option<&[u8]>) {
        if self.entry().is_some() && self.view::<List>().is_none() {
            return;
        }
        let (limits, len) = (self.limits().list, self.view::<List>().map_or(0, ListRef::len));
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
