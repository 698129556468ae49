//! The encoding of small hashes: a [pack](structures::pack) with a group of elements for each field.
//!
//! ```text
//! without expiries   (name value)*
//! with expiries      (name value expiry)*
//! ```
//!
//! The fields are in the order of insertion. An expiry is a Unix time in milliseconds, or the empty string. A hash retains
//! the second form once it has had an expiry.

use base::Millis;
use structures::Item;
use structures::pack::{self, Element, Pack, PackBuf, Position};

/// The distances of the value and the expiry from the name.
const VALUE: usize = 1;
const EXPIRY: usize = 2;

/// A field of a packed hash.
#[derive(Clone, Copy, Debug)]
pub struct PackedField<'a> {
    pub(super) name: Item<'a>,
    pub(super) value: Item<'a>,
    pub(super) expire_at: Option<Millis>,
}

/// A view of a packed hash.
#[derive(Clone, Copy, Debug)]
pub struct PackedHashRef<'a> {
    pack: Pack<'a>,
    has_expiries: bool,
}

/// A packed hash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PackedHash {
    pub(super) pack: PackBuf,
    pub(super) has_expiries: bool,
}

/// An iterator over the fields of a packed hash.
#[derive(Clone, Debug)]
pub struct PackedFields<'a> {
    elements: pack::Iter<'a>,
    has_expiries: bool,
}

impl<'a> PackedHashRef<'a> {
    #[inline]
    pub(super) fn of(bytes: &'a [u8], has_expiries: bool) -> PackedHashRef<'a> {
        PackedHashRef { pack: Pack::of(bytes), has_expiries }
    }

    /// Returns the names and values, unless the hash has the form with expiries.
    pub fn pairs(self) -> Option<Pack<'a>> {
        (!self.has_expiries).then_some(self.pack)
    }

    #[inline]
    pub(super) fn len(self) -> usize {
        if self.has_expiries { self.pack.len() / 3 } else { self.pack.len() / 2 }
    }

    /// Returns the next expiry. With expiries this is O(n), like any access to a field, so no bound has to be stored.
    #[inline]
    pub(super) fn soonest(self) -> Option<Millis> {
        let expiries = self.has_expiries.then(|| self.pack.last_integers::<3>())?;
        expiries.map(|at| Millis(at.cast_unsigned())).min()
    }

    /// Returns the position of the field `name`, even if it has expired. O(n).
    #[inline]
    pub(super) fn find(self, name: &[u8]) -> Option<Position> {
        if self.has_expiries {
            self.pack.find::<3>(Position::START, name)
        } else {
            self.pack.find::<2>(Position::START, name)
        }
    }

    /// Returns the value of the field at `at`.
    #[inline]
    pub(super) fn value(self, at: Position) -> Option<Item<'a>> {
        self.pack.get(at, VALUE)
    }

    /// Returns the expiry of the field at `at`.
    #[inline]
    pub(super) fn expire_at(self, at: Position) -> Option<Millis> {
        if self.has_expiries { decode_expiry(self.pack.get(at, EXPIRY)?) } else { None }
    }

    /// Iterates over the fields from the one at `index`.
    #[inline]
    pub(super) fn fields_from(self, index: usize) -> PackedFields<'a> {
        let start = self.pack.position(index * self.group_len());
        let elements = self.pack.range(start, self.pack.end());
        PackedFields { elements, has_expiries: self.has_expiries }
    }

    /// Returns the number of elements of each field.
    #[inline]
    fn group_len(self) -> usize {
        2 + usize::from(self.has_expiries)
    }
}

impl PackedHash {
    #[inline]
    pub(super) fn view(&self) -> PackedHashRef<'_> {
        PackedHashRef { pack: self.pack.view(), has_expiries: self.has_expiries }
    }

    /// Sets the value and the expiry of a field. Returns whether the field is new.
    pub(super) fn set(&mut self, name: &[u8], value: &[u8], expire_at: Option<Millis>) -> bool {
        if expire_at.is_some() {
            self.add_expiries();
        }
        let Some(at) = self.view().find(name) else {
            let name = Element::name(Item::of(name));
            let value = Element::of(value);
            if self.has_expiries {
                self.pack.push(&[name, value, encode_expiry(expire_at)]);
            } else {
                self.pack.push(&[name, value]);
            }
            return true;
        };
        if self.has_expiries {
            self.replace(at, VALUE, &[Element::of(value), encode_expiry(expire_at)]);
        } else {
            self.replace(at, VALUE, &[Element::of(value)]);
        }
        false
    }

    /// Sets or removes the expiry of a field. Returns false if the field does not exist.
    pub(super) fn set_expire_at(&mut self, name: &[u8], expire_at: Option<Millis>) -> bool {
        if expire_at.is_some() {
            self.add_expiries();
        }
        let Some(at) = self.view().find(name) else { return false };
        if self.has_expiries {
            self.replace(at, EXPIRY, &[encode_expiry(expire_at)]);
        }
        true
    }

    /// Removes a field and returns whether it was present.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        let view = self.view();
        let Some(at) = view.find(name) else { return false };
        self.pack.remove(at, view.group_len());
        true
    }

    /// Removes the fields that have expired by `now`.
    pub(super) fn sweep(&mut self, now: Millis, removed: &mut dyn FnMut(&[u8])) {
        let has_expiries = self.has_expiries;
        self.pack.remove_groups(self.view().group_len(), |elements| {
            let field = PackedFields { elements, has_expiries }.next();
            let expired = field.filter(|field| field.has_expired(now));
            expired.inspect(|field| removed(field.name.bytes(&mut itoa::Buffer::new()))).is_some()
        });
    }

    /// Converts the hash to the form with expiries.
    fn add_expiries(&mut self) {
        if !self.has_expiries {
            self.pack.extend_groups(2, encode_expiry(None));
            self.has_expiries = true;
        }
    }

    /// Replaces as many elements as `elements` has, starting `distance` elements after the name at `at`.
    fn replace(&mut self, at: Position, distance: usize, elements: &[Element<'_>]) {
        if let Some(start) = self.pack.view().forward(at, distance) {
            self.pack.splice(start, elements.len(), elements);
        }
    }
}

impl PackedField<'_> {
    #[inline]
    pub(super) fn has_expired(&self, now: Millis) -> bool {
        self.expire_at.is_some_and(|at| at <= now)
    }
}

impl<'a> Iterator for PackedFields<'a> {
    type Item = PackedField<'a>;

    #[inline]
    fn next(&mut self) -> Option<PackedField<'a>> {
        let name = self.elements.next()?;
        let value = self.elements.next()?;
        let expire_at = if self.has_expiries { decode_expiry(self.elements.next()?) } else { None };
        Some(PackedField { name, value, expire_at })
    }
}

fn encode_expiry(expire_at: Option<Millis>) -> Element<'static> {
    expire_at.map_or(Item::Bytes(&[]), |at| Item::Int(at.0.cast_signed())).into()
}

#[inline]
fn decode_expiry(item: Item<'_>) -> Option<Millis> {
    if let Item::Int(at) = item { Some(Millis(at.cast_unsigned())) } else { None }
}
