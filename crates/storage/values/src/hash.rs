//! Hashes: fields with values and optional per-field expiries.
//!
//! A small hash is [packed](packed), with or without expiries. A hash that exceeds the limits is permanently converted to a
//! table.

mod packed;

pub use packed::{PackedFields, PackedHashRef};

use crate::collection::has_capacity;
use crate::fields::{Field, Fields, has_expired, value_of};
use crate::fragment::Fragmented;
use crate::journal::Journaled;
use crate::shared::Shared;
use crate::{Collection, Kind, Value, import};
use base::Millis;
use base::random::Random;
use packed::PackedHash;
use structures::listpack::Listpack;
use structures::pack::{self, Element, PackBuf};
use structures::{Item, Mover};

/// The number of the packed encoding that has expiries; see [`Collection::packed`].
pub(crate) const EXPIRING_FORM: u8 = 1;

/// The size limits of a packed hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashLimits {
    /// The maximum number of fields.
    pub entries: usize,
    /// The maximum length of a field or value, in bytes.
    pub value: usize,
}

impl Default for HashLimits {
    /// Returns the default values of the settings.
    fn default() -> HashLimits {
        HashLimits { entries: 512, value: 64 }
    }
}

/// A hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hash(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    Packed(PackedHash),
    Large(Shared<Box<Fields>>),
}

/// A view of a hash. Methods that take `now` ignore fields that have expired by then; pass zero to include all fields.
#[derive(Clone, Copy, Debug)]
pub enum HashRef<'a> {
    /// A pack of fields.
    Packed(PackedHashRef<'a>),
    /// A table of fields.
    Large(&'a Fields),
}

impl Default for Hash {
    fn default() -> Hash {
        Hash(Form::Packed(PackedHash::default()))
    }
}

impl Hash {
    /// See [`Object::shared_copy`](crate::Object::shared_copy).
    pub(crate) fn shared_copy(&mut self) -> Hash {
        match &mut self.0 {
            Form::Large(large) => Hash(Form::Large(Shared::CopyOnWrite(large.share()))),
            Form::Packed(_) => self.clone(),
        }
    }

    /// Creates a packed hash from a listpack of pairs from an external source. Returns `None` if it exceeds the limits or
    /// may have duplicates. O(n log n).
    pub fn of_listpack(listpack: Listpack<'_>, limits: HashLimits) -> Option<Hash> {
        if listpack.len() / 2 > limits.entries
            || !import::is_packable(listpack, 2, limits.value, limits.value)
        {
            return None;
        }
        let elements = listpack.iter().map(Item::canonical).enumerate().map(|(index, item)| {
            if index.is_multiple_of(2) { Element::name(item) } else { item.into() }
        });
        let pack = PackBuf::collect(listpack.as_bytes().len(), elements);
        Some(Hash(Form::Packed(PackedHash { pack, has_expiries: false })))
    }

    /// Sets the value and expiry of a field. Returns whether the field is new.
    pub fn set(
        &mut self,
        field: &[u8],
        value: &[u8],
        expire_at: Option<Millis>,
        limits: HashLimits,
    ) -> bool {
        if let Form::Packed(packed) = &mut self.0
            && field.len().max(value.len()) <= limits.value
            && has_capacity(packed.pack.view(), field.len() + value.len())
        {
            let is_new = packed.set(field, value, expire_at);
            if is_new && packed.view().len() > limits.entries {
                self.enlarge();
            }
            return is_new;
        }
        self.enlarge().insert(field, value, expire_at)
    }

    /// Removes a field and returns whether it was present.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        match &mut self.0 {
            Form::Packed(packed) => packed.remove(field),
            Form::Large(fields) => fields.make_mut().remove(field),
        }
    }

    /// Sets or removes the expiry of a field. Returns false if the field does not exist.
    pub fn set_expire_at(&mut self, field: &[u8], at: Option<Millis>) -> bool {
        match &mut self.0 {
            Form::Packed(packed) => packed.set_expire_at(field, at),
            Form::Large(fields) => fields.make_mut().set_expire_at(field, at),
        }
    }

    fn enlarge(&mut self) -> &mut Fields {
        if let Form::Packed(_) = self.0 {
            let mut fields = Box::<Fields>::default();
            let mut name = itoa::Buffer::new();
            let mut text = itoa::Buffer::new();
            self.as_ref().each(|field, value, expire_at| {
                fields.insert(field.bytes(&mut name), value.bytes(&mut text), expire_at);
            });
            self.0 = Form::Large(fields.into());
        }
        match &mut self.0 {
            Form::Large(fields) => fields.make_mut(),
            Form::Packed(_) => unreachable!("the hash was just converted"),
        }
    }
}

impl<'a> HashRef<'a> {
    /// Returns the number of fields, including expired fields that have not been removed yet.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            HashRef::Packed(packed) => packed.len(),
            HashRef::Large(fields) => fields.len(),
        }
    }

    /// Returns whether there are no fields.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the name that OBJECT ENCODING reports. As in Valkey 9, a hash that has had a field expiry is a `hashtable`.
    pub fn encoding(self) -> &'static str {
        match self {
            HashRef::Packed(packed) if packed.pairs().is_some() => "listpack",
            HashRef::Packed(_) | HashRef::Large(_) => "hashtable",
        }
    }

    /// Returns a lower bound on the next expiry, or `None` if no field expires.
    #[inline]
    pub fn soonest(self) -> Option<Millis> {
        match self {
            HashRef::Packed(packed) => packed.soonest(),
            HashRef::Large(fields) => fields.soonest(),
        }
    }

    /// Returns whether any field may have expired by `now`.
    #[inline]
    pub fn may_have_expired(self, now: Millis) -> bool {
        self.soonest().is_some_and(|at| at <= now)
    }

    /// Returns the value of a field.
    #[inline]
    pub fn get(self, field: &[u8], now: Millis) -> Option<Item<'a>> {
        match self {
            HashRef::Packed(packed) => {
                let at = packed.find(field)?;
                if packed.expire_at(at).is_some_and(|at| at <= now) {
                    None
                } else {
                    packed.value(at)
                }
            }
            HashRef::Large(fields) => {
                let found = fields.get(field).filter(|found| !has_expired(found, now));
                found.map(|found| Item::Bytes(value_of(found)))
            }
        }
    }

    /// Returns the expiry of a field: `None` if the field does not exist, and `Some(None)` if it does not expire.
    #[allow(clippy::option_option, reason = "distinguishes no field from no expiry")]
    pub fn expire_at(self, field: &[u8], now: Millis) -> Option<Option<Millis>> {
        match self {
            HashRef::Packed(packed) => {
                let expire_at = packed.expire_at(packed.find(field)?);
                expire_at.is_none_or(|at| at > now).then_some(expire_at)
            }
            HashRef::Large(fields) => {
                let found = fields.get(field).filter(|found| !has_expired(found, now));
                found.map(Field::expire_at)
            }
        }
    }

    /// Returns whether a field has expired by `now` but has not been removed yet.
    #[inline]
    pub fn has_expired(self, field: &[u8], now: Millis) -> bool {
        match self {
            HashRef::Packed(packed) => {
                packed.pairs().is_none()
                    && packed
                        .find(field)
                        .and_then(|at| packed.expire_at(at))
                        .is_some_and(|at| at <= now)
            }
            HashRef::Large(fields) => {
                self.may_have_expired(now)
                    && fields.get(field).is_some_and(|found| has_expired(found, now))
            }
        }
    }

    /// Iterates over the fields and their values.
    pub fn iter(self, now: Millis) -> Pairs<'a> {
        match self {
            HashRef::Packed(packed) => match packed.pairs() {
                Some(pairs) => Pairs::Packed(pairs.iter()),
                None => Pairs::Expiring(packed.fields_from(0), now),
            },
            HashRef::Large(fields) => Pairs::Large(fields.iter(), now),
        }
    }

    /// Visits every field with its value and expiry, including expired fields. Used for snapshots and copies.
    pub fn each(self, mut visit: impl FnMut(Item<'a>, Item<'a>, Option<Millis>)) {
        match self {
            HashRef::Packed(packed) => {
                packed
                    .fields_from(0)
                    .for_each(|field| visit(field.name, field.value, field.expire_at));
            }
            HashRef::Large(fields) => fields.iter().for_each(|field| {
                let value = Item::Bytes(value_of(field));
                visit(Item::Bytes(field.key()), value, field.expire_at());
            }),
        }
    }

    /// Visits some fields, as SCAN does. A packed hash is visited in a single call.
    pub fn scan(self, cursor: u64, now: Millis, mut visit: impl FnMut(Item<'a>, Item<'a>)) -> u64 {
        match self {
            HashRef::Packed(_) => {
                self.iter(now).for_each(|(field, value)| visit(field, value));
                0
            }
            HashRef::Large(fields) => fields.scan(cursor, |field| {
                if !has_expired(field, now) {
                    visit(Item::Bytes(field.key()), Item::Bytes(value_of(field)));
                }
            }),
        }
    }

    /// Returns a random field and its value. The field may have expired.
    pub fn random(self, random: &mut Random) -> Option<(Item<'a>, Item<'a>)> {
        match self {
            HashRef::Packed(packed) => {
                let index = usize::try_from(random.below(packed.len() as u64)).ok()?;
                packed.fields_from(index).next().map(|field| (field.name, field.value))
            }
            HashRef::Large(fields) => fields
                .random(random)
                .map(|field| (Item::Bytes(field.key()), Item::Bytes(value_of(field)))),
        }
    }
}

/// An iterator over the fields and values of a hash, created by [`HashRef::iter`].
#[allow(missing_debug_implementations, reason = "the table iterator does not implement Debug")]
pub enum Pairs<'a> {
    /// Iterates over a pack without expiries.
    Packed(pack::Iter<'a>),
    /// Iterates over a pack, skipping fields that have expired by the given time.
    Expiring(PackedFields<'a>, Millis),
    /// Iterates over a table, skipping fields that have expired by the given time.
    Large(structures::Iter<'a, std::convert::Infallible>, Millis),
}

impl<'a> Iterator for Pairs<'a> {
    type Item = (Item<'a>, Item<'a>);

    #[inline]
    fn next(&mut self) -> Option<(Item<'a>, Item<'a>)> {
        match self {
            Pairs::Packed(elements) => Some((elements.next()?, elements.next()?)),
            Pairs::Expiring(fields, now) => {
                fields.find(|field| !field.has_expired(*now)).map(|field| (field.name, field.value))
            }
            Pairs::Large(iter, now) => iter
                .find(|field| !has_expired(field, *now))
                .map(|field| (Item::Bytes(field.key()), Item::Bytes(value_of(field)))),
        }
    }
}

impl Value for Hash {
    fn kind(&self) -> Kind {
        Kind::Hash
    }

    fn is_empty(&self) -> bool {
        self.as_ref().is_empty()
    }

    fn heap_bytes(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.pack.heap_bytes(),
            Form::Large(fields) => size_of::<Fields>() + fields.heap_bytes(),
        }
    }

    fn fragmented(&self) -> Option<&dyn Fragmented> {
        match &self.0 {
            Form::Large(fields) => Some(&***fields),
            Form::Packed(_) => None,
        }
    }

    fn fragmented_mut(&mut self) -> Option<&mut dyn Fragmented> {
        match &mut self.0 {
            Form::Large(fields) => Some(&mut **fields.make_mut()),
            Form::Packed(_) => None,
        }
    }

    fn journaled(&self) -> Option<&dyn Journaled> {
        match &self.0 {
            Form::Large(fields) => Some(&***fields),
            Form::Packed(_) => None,
        }
    }

    fn journaled_mut(&mut self) -> Option<&mut dyn Journaled> {
        match &mut self.0 {
            Form::Large(fields) => Some(&mut **fields.make_mut()),
            Form::Packed(_) => None,
        }
    }

    fn sweep(&mut self, now: Millis, buckets: usize, removed: &mut dyn FnMut(&[u8])) -> bool {
        match &mut self.0 {
            Form::Packed(packed) => {
                packed.sweep(now, removed);
                true
            }
            Form::Large(fields) => fields.make_mut().sweep(now, buckets, removed),
        }
    }

    fn relocate(&mut self, reached: u128, elements: usize, mover: &mut Mover) -> u128 {
        match &mut self.0 {
            Form::Packed(packed) => {
                packed.pack.relocate(mover);
                0
            }
            Form::Large(fields) => {
                let Some(fields) = fields.unique_mut() else { return 0 };
                mover.boxed(fields);
                fields.relocate(reached, elements, mover)
            }
        }
    }

    fn soonest(&self) -> Option<Millis> {
        self.as_ref().soonest()
    }
}

impl Collection for Hash {
    const KIND: Kind = Kind::Hash;
    type Ref<'a> = HashRef<'a>;

    #[inline]
    fn view(form: u8, bytes: &[u8]) -> HashRef<'_> {
        HashRef::Packed(PackedHashRef::of(bytes, form == EXPIRING_FORM))
    }

    #[inline]
    fn as_ref(&self) -> HashRef<'_> {
        match &self.0 {
            Form::Packed(packed) => HashRef::Packed(packed.view()),
            Form::Large(fields) => HashRef::Large(fields),
        }
    }

    fn unpack(form: u8, bytes: &[u8]) -> Hash {
        let pack = PackBuf::for_editing(bytes);
        Hash(Form::Packed(PackedHash { pack, has_expiries: form == EXPIRING_FORM }))
    }

    fn packed(&self) -> Option<(u8, &[u8])> {
        match &self.0 {
            Form::Packed(PackedHash { pack, has_expiries }) => {
                Some((if *has_expiries { EXPIRING_FORM } else { 0 }, pack.as_bytes()))
            }
            Form::Large(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    const SMALL: HashLimits = HashLimits { entries: 4, value: 5 };
    const NOW: Millis = Millis(50);

    type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<Millis>)>;

    fn alive(at: Option<Millis>) -> bool {
        at.is_none_or(|at| at > NOW)
    }

    fn compare(hash: &Hash, model: &Model) {
        let view = hash.as_ref();
        assert_eq!(view.len(), model.len());
        for (field, (value, at)) in model {
            let found = view.get(field, NOW).map(Item::to_vec);
            assert_eq!(found, alive(*at).then(|| value.clone()));
            assert_eq!(view.has_expired(field, NOW), !alive(*at));
            assert_eq!(view.expire_at(field, Millis(0)), Some(*at));
            assert!(at.is_none_or(|at| view.soonest().is_some_and(|soonest| soonest <= at)));
        }
        let held: Vec<_> = view.iter(NOW).map(|(field, _)| field.to_vec()).collect();
        assert_eq!(held.len(), model.values().filter(|(_, at)| alive(*at)).count());
        if let Some((form, bytes)) = hash.packed() {
            assert_eq!(&Hash::unpack(form, bytes), hash);
            assert_eq!(view.soonest(), model.values().filter_map(|(_, at)| *at).min());
        }
        assert_eq!(&hash.clone(), hash);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(if cfg!(miri) { 4 } else { 256 }))]

        #[test]
        fn a_hash_is_a_map(steps in prop::collection::vec(
            (0..6u8, "[a-d0-2]{1,2}", "[0-9a]{0,6}", 1..100u64), 0..if cfg!(miri) { 20 } else { 60 }),
            limits in prop_oneof![Just(SMALL), Just(HashLimits::default())]) {
            let mut hash = Hash::default();
            let mut model = Model::new();
            for (step, field, value, at) in steps {
                let field = field.into_bytes();
                let value = value.into_bytes();
                let at = (step % 3 == 0).then_some(Millis(at));
                match step {
                    0..3 => {
                        let fresh = hash.set(&field, &value, at, limits);
                        prop_assert_eq!(fresh, model.insert(field, (value, at)).is_none());
                    }
                    3 | 4 => {
                        let found = model.get_mut(&field).map(|(_, expiry)| *expiry = at);
                        prop_assert_eq!(hash.set_expire_at(&field, at), found.is_some());
                    }
                    _ => prop_assert_eq!(hash.remove(&field), model.remove(&field).is_some()),
                }
                compare(&hash, &model);
            }
            let mut removed = 0;
            while !hash.sweep(NOW, 1, &mut |_| removed += 1) {}
            let before = model.len();
            model.retain(|_, (_, at)| alive(*at));
            prop_assert_eq!(removed, before - model.len());
            compare(&hash, &model);
            prop_assert!(!hash.as_ref().may_have_expired(NOW));
        }
    }

    #[test]
    fn a_hash_with_expiries_stays_packed_and_keeps_them_when_it_outgrows_that() {
        let mut hash = Hash::default();
        hash.set(b"a", b"1", None, SMALL);
        hash.set(b"b", b"2", Some(Millis(90)), SMALL);
        assert!(hash.packed().is_some());
        assert_eq!(hash.as_ref().encoding(), "hashtable");
        // The fields remain in the order of their insertion.
        assert!(
            hash.as_ref()
                .iter(NOW)
                .map(|(field, _)| field)
                .eq([b"a", b"b"].map(|name| Item::Bytes(name)))
        );
        hash.set(b"c", b"too long", None, SMALL);
        assert!(hash.packed().is_none());
        assert_eq!(hash.as_ref().expire_at(b"b", NOW), Some(Some(Millis(90))));
    }

    #[test]
    fn encodings_follow_the_limits() {
        let mut hash = Hash::default();
        for field in [b"a", b"b", b"c", b"d"] {
            hash.set(field, b"1", None, SMALL);
        }
        assert_eq!(hash.as_ref().encoding(), "listpack");
        hash.set(b"e", b"1", None, SMALL);
        assert_eq!(hash.as_ref().encoding(), "hashtable");
        let mut hash = Hash::default();
        hash.set(b"a", b"123456", None, SMALL);
        assert_eq!(hash.as_ref().encoding(), "hashtable");
    }
}
