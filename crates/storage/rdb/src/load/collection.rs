//! Loads sets, and the parts that all collection types share: counts and embedded listpacks.
//!
//! ```text
//! 35   earliest: i64   count   (expiry, member)*     expiry: 0 for none, otherwise a length equal to
//!                                                    time - `earliest` + 1
//! 34   earliest: i64   listpack of member, time      0 for none
//! ```

use super::{LoadError, LoadedValue, Loader};
use crate::format::value_type;
use base::Millis;
use structures::Item;
use structures::intset::Intset;
use structures::listpack::{Listpack, ListpackBuf};

/// The maximum number of members for which the loader converts a set to a listpack.
const PACKED_ELEMENTS_MAX: u64 = 128;
/// The maximum size in bytes for which the loader converts a set to a listpack.
const PACKED_BYTES_MAX: usize = 16 << 10;

/// The typical size of a listpack element.
const ELEMENT_BYTES: usize = 12;

/// The latest representable time.
const LAST_MILLISECOND: u64 = i64::MAX.unsigned_abs();

/// The maximum number of elements to preallocate based on an untrusted count.
const PREALLOCATED_ELEMENTS_MAX: u64 = 1024;

impl Loader<'_> {
    /// Reads an element count, and returns it with a vector of bounded initial capacity.
    pub(super) fn count<T>(&mut self) -> Result<(u64, Vec<T>), LoadError> {
        let count = self.source.length()?;
        let capacity = usize::try_from(count.min(PREALLOCATED_ELEMENTS_MAX)).unwrap_or(0);
        Ok((count, Vec::with_capacity(capacity)))
    }

    /// Reads a count and that many strings.
    pub(super) fn strings(&mut self) -> Result<Vec<Vec<u8>>, LoadError> {
        let (count, mut strings) = self.count()?;
        for _ in 0..count {
            strings.push(self.bytes()?);
        }
        Ok(strings)
    }

    /// Reads a listpack stored as a string. If it is invalid, marks the value as unreadable and returns an empty
    /// listpack.
    pub(super) fn pack(&mut self) -> Result<Vec<u8>, LoadError> {
        let bytes = self.bytes()?;
        if Listpack::validate(&bytes).is_some() {
            return Ok(bytes);
        }
        self.unreadable("listpack integrity check failed");
        Ok(ListpackBuf::new().into_bytes())
    }

    /// Reads a listpack whose elements form groups of `size`. `odd` is the error for an incomplete group.
    pub(super) fn pack_of(&mut self, size: usize, odd: &'static str) -> Result<Vec<u8>, LoadError> {
        let bytes = self.pack()?;
        if !Listpack::of(&bytes).len().is_multiple_of(size) {
            self.unreadable(odd);
        }
        Ok(bytes)
    }

    /// Reads a set member by member, into a listpack if it is small.
    fn members(&mut self) -> Result<LoadedValue, LoadError> {
        let count = self.source.length()?;
        let estimate = usize::try_from(count.min(PACKED_ELEMENTS_MAX)).unwrap_or(0) * ELEMENT_BYTES;
        let mut pack = ListpackBuf::with_capacity(estimate);
        let mut packed = 0;
        while packed < count && count <= PACKED_ELEMENTS_MAX {
            if pack.as_bytes().len() > PACKED_BYTES_MAX {
                break;
            }
            self.string_into(&mut pack)?;
            packed += 1;
        }
        if packed == count {
            return Ok(LoadedValue::SetPack(pack.into_bytes()));
        }
        let mut members: Vec<_> = pack.view().iter().map(Item::to_vec).collect();
        for _ in packed..count {
            let member = self.bytes()?;
            self.push_element(&mut members, member, LoadedValue::Set);
        }
        Ok(LoadedValue::Set(members))
    }

    pub(super) fn set(&mut self, kind: u8) -> Result<LoadedValue, LoadError> {
        Ok(match kind {
            value_type::SET => self.members()?,
            value_type::SET_LISTPACK => LoadedValue::SetPack(self.pack()?),
            value_type::SET_METADATA => {
                let earliest = u64::from_le_bytes(self.source.array()?);
                let (count, mut members) = self.count()?;
                for _ in 0..count {
                    let expire_at = self.time_since(earliest)?;
                    let member = (self.bytes()?, expire_at);
                    self.push_element(&mut members, member, LoadedValue::ExpiringSet);
                }
                LoadedValue::ExpiringSet(members)
            }
            value_type::SET_LISTPACK_EX => {
                self.source.array::<8>()?;
                let pack = self.pack_of(2, "a member without an expiry time")?;
                let mut elements = Listpack::of(&pack).iter();
                let mut members = Vec::new();
                while let (Some(member), Some(time)) = (elements.next(), elements.next()) {
                    members.push((member.to_vec(), self.packed_time(time)));
                }
                LoadedValue::ExpiringSet(members)
            }
            _ => {
                let bytes = self.bytes()?;
                match Intset::validate(&bytes) {
                    Some(_) => LoadedValue::Intset(bytes),
                    None => self.unreadable("intset integrity check failed"),
                }
            }
        })
    }

    /// Reads the expiry time of a member or field, stored relative to `earliest`. Caps it at the latest time that a
    /// command can express.
    pub(super) fn time_since(&mut self, earliest: u64) -> Result<Option<Millis>, LoadError> {
        let past = self.source.length()?;
        let at = past.checked_sub(1).map(|past| earliest.saturating_add(past));
        Ok(at.map(|at| Millis(at.min(LAST_MILLISECOND))))
    }

    /// Converts a listpack element to an expiry time.
    pub(super) fn packed_time(&mut self, time: Item<'_>) -> Option<Millis> {
        let time = time.as_int().and_then(|time| u64::try_from(time).ok());
        if time.is_none() {
            self.unreadable("an invalid expiry time");
        }
        time.filter(|&time| time != 0).map(Millis)
    }
}
