//! Loading, saving and digests of sorted sets.

use super::{BadValue, Image, Repair, WithRepair};
use base::Millis;
use conf::Settings;
use rdb::SavedValue;
use std::collections::BTreeMap;
use structures::SortedBuilder;
use structures::listpack::Listpack;
use values::digest::ValueDigest;
use values::sorted_set::to_listpack;
use values::{Collection as _, SortedSet, SortedSetLimits, SortedSetRef};

const INVALID_SCORE: &str = "a score that is not a number";

/// Returns the listpack limits for sorted sets.
pub(super) fn limits(settings: &Settings) -> SortedSetLimits {
    SortedSetLimits {
        entries: settings.zset_max_listpack_entries.size(),
        value: settings.zset_max_listpack_value.size(),
    }
}

/// Builds a sorted set from `members`, which may be in any order.
pub(super) fn build(
    members: &[(Vec<u8>, f64)],
    limits: SortedSetLimits,
) -> Result<WithRepair<SortedSet>, BadValue> {
    if members.is_empty() {
        return Err(BadValue::Empty);
    }
    if members.iter().any(|(_, score)| score.is_nan()) {
        return Err(BadValue::Damaged(INVALID_SCORE));
    }
    let each = members.iter().map(|(member, score)| (&member[..], *score));
    let set = SortedSet::of_members(each.clone(), limits);
    if set.as_ref().len() == members.len() {
        return Ok((set, None));
    }
    // Insert in reverse order, so that the first duplicate wins.
    Ok((SortedSet::of_members(each.rev(), limits), Some(Repair::Duplicates)))
}

/// Like [`build`], with the `expiries` of some members.
pub(super) fn build_expiring(
    members: &[(Vec<u8>, f64)],
    expiries: &BTreeMap<Vec<u8>, Millis>,
    limits: SortedSetLimits,
) -> Result<WithRepair<SortedSet>, BadValue> {
    let (mut set, repaired) = build(members, limits)?;
    for (member, at) in expiries {
        set.set_expire_at(member, Some(*at));
    }
    Ok((set, repaired))
}

/// Adds the `members` that `builder` lacks. The loader has checked their scores.
pub(super) fn add(builder: &mut SortedBuilder, members: Vec<(Vec<u8>, f64)>) -> Option<Repair> {
    let mut repaired = None;
    for (member, score) in members {
        builder.add(&member, score, |first, _| {
            repaired = Some(Repair::Duplicates);
            first
        });
    }
    repaired
}

/// Builds a sorted set from a valid listpack of members and scores.
pub(super) fn build_packed(
    bytes: &[u8],
    limits: SortedSetLimits,
) -> Result<WithRepair<SortedSet>, BadValue> {
    let listpack = Listpack::of(bytes);
    if listpack.is_empty() {
        return Err(BadValue::Empty);
    }
    if let Some(set) = SortedSet::of_listpack(listpack, limits) {
        return Ok((set, None));
    }
    let mut elements = listpack.iter();
    let mut members = Vec::new();
    while let (Some(member), Some(score)) = (elements.next(), elements.next()) {
        let score = score.to_vec();
        let score = std::str::from_utf8(&score).ok().and_then(|text| text.trim().parse().ok());
        members.push((member.to_vec(), score.ok_or(BadValue::Damaged(INVALID_SCORE))?));
    }
    build(&members, limits)
}

impl Image for SortedSet {
    fn saved<'a>(set: SortedSetRef<'a>) -> SavedValue<'a>
    where
        Self: 'a,
    {
        match set {
            SortedSetRef::Packed(pack) => SavedValue::SortedSetPack(to_listpack(pack).into()),
            SortedSetRef::Large(_) => {
                SavedValue::SortedSet(set.len(), Box::new(set.iter(0..set.len()).rev()))
            }
        }
    }

    fn encoding(set: SortedSetRef<'_>) -> &'static str {
        set.encoding()
    }

    fn digest(set: SortedSetRef<'_>, begun: ValueDigest) -> ValueDigest {
        let mut buffer = itoa::Buffer::new();
        set.iter(0..set.len()).fold(begun, |digest, (member, score)| {
            let mut text = Vec::new();
            base::double::write(&mut text, score);
            digest.unordered(&[member.bytes(&mut buffer), &text])
        })
    }
}
