//! Loading, saving and digests of sets.

use super::{BadValue, Image, Repair, WithRepair};
use base::Millis;
use conf::Settings;
use rdb::SavedValue;
use structures::Item;
use structures::intset::Intset;
use structures::listpack::Listpack;
use values::digest::ValueDigest;
use values::{Set, SetLimits, SetRef};

/// Returns the intset and listpack limits for sets.
pub(super) fn limits(settings: &Settings) -> SetLimits {
    SetLimits {
        intset_entries: settings.set_max_intset_entries.size(),
        listpack_entries: settings.set_max_listpack_entries.size(),
        listpack_value: settings.set_max_listpack_value.size(),
    }
}

/// Builds a set from `members`.
pub(super) fn build(members: Vec<Vec<u8>>, limits: SetLimits) -> Result<WithRepair<Set>, BadValue> {
    if members.is_empty() {
        return Err(BadValue::Empty);
    }
    let mut set = Set::default();
    set.reserve(members.len(), limits);
    let repaired = add(&mut set, members, limits);
    Ok((set, repaired))
}

/// Adds `members`, and frees each one after it has been copied.
pub(super) fn add(set: &mut Set, members: Vec<Vec<u8>>, limits: SetLimits) -> Option<Repair> {
    let duplicates = members.into_iter().filter(|member| !set.add(member, limits)).count();
    (duplicates > 0).then_some(Repair::Duplicates)
}

/// Builds a set from `members` with their expiration times.
pub(super) fn build_expiring(
    members: Vec<(Vec<u8>, Option<Millis>)>,
    limits: SetLimits,
) -> Result<WithRepair<Set>, BadValue> {
    if members.is_empty() {
        return Err(BadValue::Empty);
    }
    let mut set = Set::default();
    let repaired = add_expiring(&mut set, members, limits);
    Ok((set, repaired))
}

/// Like [`add`], for members with expiration times.
pub(super) fn add_expiring(
    set: &mut Set,
    members: Vec<(Vec<u8>, Option<Millis>)>,
    limits: SetLimits,
) -> Option<Repair> {
    let mut repaired = None;
    for (member, expire_at) in members {
        if !set.add(&member, limits) {
            repaired = Some(Repair::Duplicates);
        } else if expire_at.is_some() {
            set.set_expire_at(&member, expire_at);
        }
    }
    repaired
}

/// Builds a set from a valid listpack.
pub(super) fn build_packed(bytes: &[u8], limits: SetLimits) -> Result<WithRepair<Set>, BadValue> {
    let listpack = Listpack::of(bytes);
    match Set::of_listpack(listpack, limits) {
        Some(set) => Ok((set, None)),
        None => build(listpack.iter().map(Item::to_vec).collect(), limits),
    }
}

/// Builds a set from a valid intset.
pub(super) fn build_intset(bytes: &[u8], limits: SetLimits) -> Result<WithRepair<Set>, BadValue> {
    let intset = Intset::of(bytes);
    match Set::of_intset(intset, limits).filter(|_| !intset.is_empty()) {
        Some(set) => Ok((set, None)),
        None => build(intset.iter().map(|value| Item::Int(value).to_vec()).collect(), limits),
    }
}

impl Image for Set {
    fn saved<'a>(set: SetRef<'a>) -> SavedValue<'a>
    where
        Self: 'a,
    {
        match set {
            SetRef::Ints(ints) => SavedValue::Intset(ints.as_bytes()),
            SetRef::Packed(_) | SetRef::Large(_) => {
                SavedValue::Set(set.len(), Box::new(set.iter()))
            }
        }
    }

    fn encoding(set: SetRef<'_>) -> &'static str {
        set.encoding()
    }

    fn digest(set: SetRef<'_>, begun: ValueDigest) -> ValueDigest {
        let mut buffer = itoa::Buffer::new();
        set.iter().fold(begun, |digest, member| digest.unordered(&[member.bytes(&mut buffer)]))
    }
}
