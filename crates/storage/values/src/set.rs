//! Sets of distinct members.
//!
//! Small sets are packed: in an intset if all members are integers, and otherwise in a pack. A set that exceeds the
//! limits is permanently converted to a [`LargeSet`]. Encodings are chosen as in Redis 7.2 and later. Member expiry (a
//! `KeyDB` feature) requires the large encoding. An expired member stays in the set until a sweep removes it.

mod large;

pub use large::LargeSet;

use crate::collection::has_capacity;
use crate::fragment::Fragmented;
use crate::journal::Journaled;
use crate::shared::Shared;
use crate::simd::KERNELS;
use crate::{Collection, Kind, Value, import};
use base::Millis;
use base::random::Random;
use structures::intset::{Intset, IntsetBuf};
use structures::listpack::Listpack;
use structures::pack::{self, Element, Pack, PackBuf, Position};
use structures::{Item, Mover, PagedIter};

/// The size limits of packed sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetLimits {
    /// The maximum number of members in an intset.
    pub intset_entries: usize,
    /// The maximum number of members in a listpack.
    pub listpack_entries: usize,
    /// The maximum length of a member in a listpack, in bytes.
    pub listpack_value: usize,
}

impl Default for SetLimits {
    /// Returns the default values of the settings.
    fn default() -> SetLimits {
        SetLimits { intset_entries: 512, listpack_entries: 128, listpack_value: 64 }
    }
}

/// A set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Set(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    Ints(IntsetBuf),
    Packed(PackBuf),
    Large(Shared<Box<LargeSet>>),
}

/// A view of a set.
#[derive(Clone, Copy, Debug)]
pub enum SetRef<'a> {
    /// An intset.
    Ints(Intset<'a>),
    /// A pack of members.
    Packed(Pack<'a>),
    /// A table of members.
    Large(&'a LargeSet),
}

impl Default for Set {
    /// Creates an empty set, which is an intset until a non-integer is added.
    fn default() -> Set {
        Set(Form::Ints(IntsetBuf::new()))
    }
}

impl From<IntsetBuf> for Set {
    fn from(ints: IntsetBuf) -> Set {
        Set(Form::Ints(ints))
    }
}

impl Set {
    /// See [`Object::shared_copy`](crate::Object::shared_copy).
    pub(crate) fn shared_copy(&mut self) -> Set {
        match &mut self.0 {
            Form::Large(large) => Set(Form::Large(Shared::CopyOnWrite(large.share()))),
            Form::Ints(_) | Form::Packed(_) => self.clone(),
        }
    }

    /// Creates a packed set from a listpack from an external source. Returns `None` if it exceeds the limits, may have
    /// duplicates or has only integers. O(n log n).
    pub fn of_listpack(listpack: Listpack<'_>, limits: SetLimits) -> Option<Set> {
        let is_packable = listpack.len() <= limits.listpack_entries
            && listpack.iter().any(|item| item.as_int().is_none())
            && import::is_packable(listpack, 1, limits.listpack_value, 0);
        is_packable.then(|| Set(Form::Packed(PackBuf::of_listpack(listpack))))
    }

    /// Creates a set from an intset from an external source, unless that exceeds the size limit. O(n).
    pub fn of_intset(intset: Intset<'_>, limits: SetLimits) -> Option<Set> {
        (intset.len() <= limits.intset_entries)
            .then(|| Set(Form::Ints(IntsetBuf::from_trusted(intset.as_bytes()))))
    }

    /// Creates a set of `members` in the most compact encoding.
    pub fn of_members<'a>(members: impl IntoIterator<Item = &'a [u8]>, limits: SetLimits) -> Set {
        let mut set = Set::default();
        for member in members {
            set.add(member, limits);
        }
        set
    }

    /// Adds a member and returns whether it is new.
    pub fn add(&mut self, member: &[u8], limits: SetLimits) -> bool {
        match &mut self.0 {
            Form::Large(large) => return large.make_mut().insert(member, None),
            Form::Ints(ints) => {
                if let Some(value) = Item::Bytes(member).as_int() {
                    let added = ints.insert(value);
                    if ints.len() > limits.intset_entries {
                        self.enlarge();
                    }
                    return added;
                }
                let longest = [ints.view().first(), ints.view().last()];
                let longest = longest.into_iter().flatten().map(digits).max().unwrap_or(0);
                if ints.len() < limits.listpack_entries
                    && longest.max(member.len()) <= limits.listpack_value
                {
                    let members = ints.view().iter().map(Item::Int).chain([Item::Bytes(member)]);
                    let bytes = ints.as_bytes().len() + member.len();
                    self.0 = Form::Packed(PackBuf::collect(bytes, members.map(Element::from)));
                    return true;
                }
            }
            Form::Packed(pack) => {
                if find(pack.view(), member).is_some() {
                    return false;
                }
                if pack.len() < limits.listpack_entries
                    && member.len() <= limits.listpack_value
                    && has_capacity(pack.view(), member.len())
                {
                    pack.push(&[Element::of(member)]);
                    return true;
                }
            }
        }
        self.enlarge().insert(member, None)
    }

    /// Removes a member and returns whether it was present.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.0 {
            Form::Ints(ints) => {
                Item::Bytes(member).as_int().is_some_and(|value| ints.remove(value))
            }
            Form::Packed(pack) => find(pack.view(), member).map(|at| pack.remove(at, 1)).is_some(),
            Form::Large(large) => large.make_mut().remove(member),
        }
    }

    /// Removes and returns a random member.
    pub fn pop(&mut self, random: &mut Random) -> Option<Vec<u8>> {
        let member = self.as_ref().random(random)?.to_vec();
        self.remove(&member);
        Some(member)
    }

    /// Sets or removes the expiry of a member. Returns false if the member does not exist.
    pub fn set_expire_at(&mut self, member: &[u8], at: Option<Millis>) -> bool {
        match &mut self.0 {
            Form::Ints(_) | Form::Packed(_) if at.is_none() => self.as_ref().contains(member),
            _ => self.enlarge().set_expire_at(member, at),
        }
    }

    /// Converts the set to a table in advance if `more` members would not fit in its packed encoding.
    pub fn reserve(&mut self, more: usize, limits: SetLimits) {
        let fits = match &self.0 {
            Form::Ints(_) => more <= limits.intset_entries,
            Form::Packed(_) => more <= limits.listpack_entries,
            Form::Large(_) => true,
        };
        if !fits {
            self.enlarge();
        }
    }

    fn enlarge(&mut self) -> &mut LargeSet {
        if !matches!(self.0, Form::Large(_)) {
            let mut large = Box::<LargeSet>::default();
            let mut digits = itoa::Buffer::new();
            for member in self.as_ref().iter() {
                large.insert(member.bytes(&mut digits), None);
            }
            self.0 = Form::Large(large.into());
        }
        match &mut self.0 {
            Form::Large(large) => large.make_mut(),
            Form::Ints(_) | Form::Packed(_) => unreachable!("the set was just converted"),
        }
    }
}

fn find(pack: Pack<'_>, member: &[u8]) -> Option<Position> {
    pack.find::<1>(Position::START, member)
}

fn digits(value: i64) -> usize {
    itoa::Buffer::new().format(value).len()
}

impl<'a> SetRef<'a> {
    /// Returns the number of members.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            SetRef::Ints(ints) => ints.len(),
            SetRef::Packed(pack) => pack.len(),
            SetRef::Large(large) => large.len(),
        }
    }

    /// Returns whether there are no members.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the name that OBJECT ENCODING reports.
    pub const fn encoding(self) -> &'static str {
        match self {
            SetRef::Ints(_) => "intset",
            SetRef::Packed(_) => "listpack",
            SetRef::Large(_) => "hashtable",
        }
    }

    /// Returns whether the set contains `member`.
    #[inline]
    pub fn contains(self, member: &[u8]) -> bool {
        match self {
            SetRef::Ints(ints) => {
                Item::Bytes(member).as_int().is_some_and(|value| ints.contains(value))
            }
            SetRef::Packed(pack) => find(pack, member).is_some(),
            SetRef::Large(large) => large.contains(member),
        }
    }

    /// Retains the `candidates`, which must be in ascending order, whose presence in the set equals `is_member`.
    pub fn retain_integers(self, candidates: &mut Vec<i64>, is_member: bool) {
        let SetRef::Ints(ints) = self else {
            let mut digits = itoa::Buffer::new();
            return candidates
                .retain(|&one| self.contains(digits.format(one).as_bytes()) == is_member);
        };
        match ints.members() {
            (2, bytes) => KERNELS.retain_members::<2>(candidates, bytes.as_chunks().0, is_member),
            (4, bytes) => KERNELS.retain_members::<4>(candidates, bytes.as_chunks().0, is_member),
            (_, bytes) => KERNELS.retain_members::<8>(candidates, bytes.as_chunks().0, is_member),
        }
    }

    /// Returns a lower bound on the next expiry, or `None` if no member expires.
    pub fn soonest(self) -> Option<Millis> {
        match self {
            SetRef::Ints(_) | SetRef::Packed(_) => None,
            SetRef::Large(large) => large.soonest(),
        }
    }

    /// Returns the expiry of `member`, if it has one.
    pub fn expire_at(self, member: &[u8]) -> Option<Millis> {
        match self {
            SetRef::Large(large) => large.expire_at(member),
            _ => None,
        }
    }

    /// Iterates over the members that have an expiry, with their expiries. O(members) if there are any.
    pub fn expiring(self) -> impl Iterator<Item = (&'a [u8], Millis)> {
        let large = match self {
            SetRef::Large(large) if large.expiring() > 0 => Some(large),
            _ => None,
        };
        let members = large.into_iter().flat_map(LargeSet::iter);
        members.filter_map(|member| Some((member.bytes, member.expire_at?)))
    }

    /// Iterates over the members: in ascending order for an intset, and otherwise in unspecified order.
    pub fn iter(self) -> Members<'a> {
        match self {
            SetRef::Ints(ints) => Members::Ints(ints, 0),
            SetRef::Packed(pack) => Members::Packed(pack.iter()),
            SetRef::Large(large) => Members::Large(large.iter()),
        }
    }

    /// Visits some members, as SCAN does. A packed set is visited in a single call.
    pub fn scan(self, cursor: u64, mut visit: impl FnMut(Item<'a>)) -> u64 {
        if let SetRef::Large(large) = self {
            return large.scan(cursor, |member| visit(Item::Bytes(member.bytes)));
        }
        self.iter().for_each(visit);
        0
    }

    /// Returns a random member.
    pub fn random(self, random: &mut Random) -> Option<Item<'a>> {
        let index = |len: usize, random: &mut Random| {
            usize::try_from(random.below(u64::try_from(len).unwrap_or(u64::MAX))).unwrap_or(0)
        };
        match self {
            SetRef::Ints(ints) => ints.get(index(ints.len(), random)).map(Item::Int),
            SetRef::Packed(pack) => pack.get(pack.position(index(pack.len(), random)), 0),
            SetRef::Large(large) => large.random(random).map(Item::Bytes),
        }
    }
}

/// An iterator over the members of a set, created by [`SetRef::iter`].
#[allow(missing_debug_implementations, reason = "the table iterator does not implement Debug")]
pub enum Members<'a> {
    /// Iterates over an intset. Holds the index of the next member.
    Ints(Intset<'a>, usize),
    /// Iterates over a pack.
    Packed(pack::Iter<'a>),
    /// Iterates over a table.
    Large(PagedIter<'a>),
}

impl<'a> Iterator for Members<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        match self {
            Members::Ints(ints, next) => {
                *next += 1;
                ints.get(*next - 1).map(Item::Int)
            }
            Members::Packed(iter) => iter.next(),
            Members::Large(iter) => iter.next().map(|member| Item::Bytes(member.bytes)),
        }
    }
}

impl Value for Set {
    fn kind(&self) -> Kind {
        Kind::Set
    }

    fn is_empty(&self) -> bool {
        self.as_ref().is_empty()
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Ints(ints) => ints.as_bytes().len(),
            Form::Packed(pack) => pack.heap_bytes(),
            Form::Large(large) => size_of::<LargeSet>() + large.heap_bytes(),
        }
    }

    fn fragmented(&self) -> Option<&dyn Fragmented> {
        match &self.0 {
            Form::Large(large) => Some(&***large),
            Form::Ints(_) | Form::Packed(_) => None,
        }
    }

    fn fragmented_mut(&mut self) -> Option<&mut dyn Fragmented> {
        match &mut self.0 {
            Form::Large(large) => Some(&mut **large.make_mut()),
            Form::Ints(_) | Form::Packed(_) => None,
        }
    }

    fn journaled(&self) -> Option<&dyn Journaled> {
        match &self.0 {
            Form::Large(large) => Some(&***large),
            Form::Ints(_) | Form::Packed(_) => None,
        }
    }

    fn journaled_mut(&mut self) -> Option<&mut dyn Journaled> {
        match &mut self.0 {
            Form::Large(large) => Some(&mut **large.make_mut()),
            Form::Ints(_) | Form::Packed(_) => None,
        }
    }

    fn sweep(&mut self, now: Millis, buckets: usize, removed: &mut dyn FnMut(&[u8])) -> bool {
        match &mut self.0 {
            Form::Ints(_) | Form::Packed(_) => true,
            Form::Large(large) => large.make_mut().sweep(now, buckets, removed),
        }
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        match &mut self.0 {
            Form::Ints(ints) => ints.relocate(mover),
            Form::Packed(pack) => pack.relocate(mover),
            Form::Large(large) => {
                let Some(large) = large.unique_mut() else { return 0 };
                mover.boxed(large);
                return large.relocate(reached, elements, mover);
            }
        }
        0
    }

    fn soonest(&self) -> Option<Millis> {
        self.as_ref().soonest()
    }

    fn expiring_members(&self) -> Box<dyn Iterator<Item = (&[u8], Millis)> + '_> {
        Box::new(self.as_ref().expiring())
    }
}

impl Collection for Set {
    const KIND: Kind = Kind::Set;
    type Ref<'a> = SetRef<'a>;

    #[inline]
    fn view(form: u8, bytes: &[u8]) -> SetRef<'_> {
        match form {
            0 => SetRef::Packed(Pack::of(bytes)),
            _ => SetRef::Ints(Intset::of(bytes)),
        }
    }

    #[inline]
    fn as_ref(&self) -> SetRef<'_> {
        match &self.0 {
            Form::Ints(ints) => SetRef::Ints(ints.view()),
            Form::Packed(pack) => SetRef::Packed(pack.view()),
            Form::Large(large) => SetRef::Large(large),
        }
    }

    fn unpack(form: u8, bytes: &[u8]) -> Set {
        match form {
            0 => Set(Form::Packed(PackBuf::for_editing(bytes))),
            _ => Set(Form::Ints(IntsetBuf::from_trusted(bytes))),
        }
    }

    fn packed(&self) -> Option<(u8, &[u8])> {
        match &self.0 {
            Form::Packed(pack) => Some((0, pack.as_bytes())),
            Form::Ints(ints) => Some((1, ints.as_bytes())),
            Form::Large(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};

    const SMALL: SetLimits =
        SetLimits { intset_entries: 4, listpack_entries: 6, listpack_value: 5 };

    #[test]
    fn encodings_follow_the_limits() {
        for (members, expected) in [
            ("1 2 3 4", "intset"),
            ("1 2 3 4 5", "hashtable"),
            ("1 2 a", "listpack"),
            ("a b c d e f", "listpack"),
            ("a b c d e f g", "hashtable"),
            ("a toolong", "hashtable"),
            ("123456 a", "hashtable"),
            ("01", "listpack"),
        ] {
            let set = Set::of_members(members.split(' ').map(str::as_bytes), SMALL);
            assert_eq!(set.as_ref().encoding(), expected, "{members}");
        }
        let mut set = Set::default();
        set.reserve(5, SMALL);
        assert_eq!(set.as_ref().encoding(), "hashtable");
    }

    proptest! {
        #[test]
        fn behaves_as_a_set(steps in prop::collection::vec(
            (0..3u8, prop_oneof!["[a-c]{0,2}", "-?[0-9]{1,3}", "[0-9a-z]{6}"]), 0..60)) {
            let mut set = Set::default();
            let mut model = BTreeSet::new();
            let mut random = Random::from_seed(7);
            for (step, member) in steps {
                let member = member.into_bytes();
                match step {
                    0 | 1 => prop_assert_eq!(set.add(&member, SMALL), model.insert(member)),
                    _ => prop_assert_eq!(set.remove(&member), model.remove(&member)),
                }
                prop_assert_eq!(set.as_ref().len(), model.len());
                if let Some((form, bytes)) = set.packed() {
                    prop_assert_eq!(&Set::unpack(form, bytes), &set);
                }
                prop_assert_eq!(&set.clone(), &set);
            }
            let held: BTreeSet<_> = set.as_ref().iter().map(Item::to_vec).collect();
            prop_assert_eq!(&held, &model);
            let mut scanned = BTreeSet::new();
            let mut cursor = 0;
            loop {
                cursor = set.as_ref().scan(cursor, |item| { scanned.insert(item.to_vec()); });
                if cursor == 0 { break; }
            }
            prop_assert_eq!(&scanned, &model);
            prop_assert!(model.iter().all(|member| set.as_ref().contains(member)));
            while let Some(member) = set.pop(&mut random) {
                prop_assert!(model.remove(&member));
            }
            prop_assert!(model.is_empty() && set.is_empty());
        }

        #[test]
        fn members_expire(steps in prop::collection::vec((0..5u8, 0..99u32, 0..50u64), 0..200)) {
            let mut set = Set::default();
            let mut model = BTreeMap::new();
            for (step, number, at) in steps {
                let member = format!("m{number}").into_bytes();
                let at = Millis(at);
                match step {
                    0 => prop_assert_eq!(set.add(&member, SMALL), !model.contains_key(&member)),
                    1 => prop_assert_eq!(set.remove(&member), model.contains_key(&member)),
                    2 | 3 => {
                        let at = (step == 2).then_some(at);
                        prop_assert_eq!(set.set_expire_at(&member, at), model.contains_key(&member));
                    }
                    _ => {
                        let has_expired = |end: &Option<Millis>| end.is_some_and(|end| end <= at);
                        let mut gone = BTreeSet::new();
                        let mut note = |member: &[u8]| _ = gone.insert(member.to_vec());
                        while !set.sweep(at, 2, &mut note) {}
                        let expired: BTreeSet<Vec<u8>> = model
                            .extract_if(.., |_, end| has_expired(end))
                            .map(|(member, _)| member)
                            .collect();
                        prop_assert_eq!(gone, expired);
                        prop_assert!(set.as_ref().soonest().is_none_or(|soonest| soonest > at));
                    }
                }
                match step {
                    0 => _ = model.entry(member).or_insert(None),
                    1 => _ = model.remove(&member),
                    2 | 3 => {
                        if let Some(end) = model.get_mut(&member) {
                            *end = (step == 2).then_some(at);
                        }
                    }
                    _ => {}
                }
                let least = model.values().flatten().min();
                prop_assert_eq!(set.as_ref().soonest().is_some(), least.is_some());
                prop_assert!(set.as_ref().soonest() <= least.copied());
                let expiring: BTreeMap<Vec<u8>, Option<Millis>> =
                    set.as_ref().expiring().map(|(member, at)| (member.to_vec(), Some(at))).collect();
                let mut expected = model.clone();
                expected.retain(|_, at| at.is_some());
                prop_assert_eq!(expiring, expected);
                prop_assert_eq!(&set.clone(), &set);
                prop_assert_eq!(set.clone().as_ref().soonest().is_some(), least.is_some());
            }
        }
    }
}
