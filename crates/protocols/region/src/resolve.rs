//! Computes the visible value of an element after concurrent writes.

use crate::element::{Element, Run};
use crate::name::Tag;
use values::hyperloglog::{self, Union};
use values::string::parse_i64;

/// The expiry time that `PERSIST` assigns, which wins over all others.
pub(crate) const NEVER: [u8; 8] = [0xff; 8];

/// Returns the visible value, and whether it disregards a concurrent write.
pub(crate) fn resolve(tag: Tag, element: &Element) -> (Option<Vec<u8>>, bool) {
    let values = || element.dots.iter().map(|dot| &dot.value);
    if matches!(tag, Tag::Expiry | Tag::MemberExpiry | Tag::LastId | Tag::Group) {
        return (values().max().filter(|value| **value != NEVER).cloned(), false);
    }
    let latest = values().next_back();
    let differ = values().any(|value| Some(value) != latest);
    if tag == Tag::String
        && differ
        && let Some(union) = unite(values())
    {
        return (Some(union), false);
    }
    if !element.runs.iter().any(Run::is_live) {
        return (latest.cloned(), differ);
    }
    match add_up(tag, latest.map_or(b"0", Vec::as_slice), &element.runs) {
        Some(sum) => (Some(sum.into_bytes()), differ),
        None => (latest.cloned(), true),
    }
}

/// Returns the union of `values`, if all of them are `HyperLogLog`s.
fn unite<'a>(mut values: impl Iterator<Item = &'a Vec<u8>>) -> Option<Vec<u8>> {
    let mut union = Union::default();
    values.try_for_each(|value| union.add(value)).ok()?;
    let mut bytes = union.to_dense(&hyperloglog::empty());
    hyperloglog::set_stale(&mut bytes);
    Some(bytes)
}

/// Adds the remaining increments to `base`, in the same order in every region. Returns `None` if `base` is not a number.
fn add_up(tag: Tag, base: &[u8], runs: &[Run]) -> Option<String> {
    let (mut integer, mut float) = (0_i128, 0.0);
    for Run { added, removed, .. } in runs.iter().filter(|run| run.is_live()) {
        integer = integer.saturating_add(added.integer.saturating_sub(removed.integer));
        float += added.float - removed.float;
    }
    if let Some(base) = parse_i64(base).filter(|_| float == 0.0 && tag != Tag::Score) {
        let sum = integer.saturating_add(base.into());
        return Some(sum.clamp(i64::MIN.into(), i64::MAX.into()).to_string());
    }
    let base: f64 = std::str::from_utf8(base).ok()?.parse().ok()?;
    #[allow(clippy::cast_precision_loss, reason = "the result is a floating-point number")]
    let sum = base + integer as f64 + float;
    // Only a score can be infinite. Adding 0 turns -0 into 0.
    let limit = if tag == Tag::Score { f64::INFINITY } else { f64::MAX };
    (!sum.is_nan() && base.abs() <= limit).then(|| (sum.clamp(-limit, limit) + 0.0).to_string())
}
