//! Computes the visible value of an element after concurrent writes.

use crate::counter::Run;
use crate::element::{Condition, Dot, Element};
use crate::name::Tag;
use values::hyperloglog::{self, Encoding, Union};
use values::string::parse_i64;

/// The expiry time that `PERSIST` assigns, which wins over all others.
pub(crate) const NEVER: &[u8] = &[0xff; 8];
/// The default of `hll-sparse-max-bytes`. A union must be the same in all regions, whatever their settings.
const SPARSE_BYTES_MAX: usize = 3_000;

/// Returns whether `value` stands for the absence of an expiry.
pub(crate) fn is_never(tag: Tag, value: &[u8]) -> bool {
    tag.is_expiry() && value == NEVER
}

/// Returns the visible value of an [expanded](Element::expand) element, and whether it disregards a concurrent write.
pub(crate) fn resolve(tag: Tag, element: &Element) -> (Option<Vec<u8>>, bool) {
    let values = || element.dots.iter().filter_map(|dot| dot.value.as_deref());
    if matches!(tag, Tag::Expiry | Tag::MemberExpiry | Tag::LastId | Tag::Group) {
        return (values().max().filter(|value| !is_never(tag, value)).map(<[u8]>::to_vec), false);
    }
    let winner = element.dots.iter().reduce(|old, new| if replaces(new, old) { new } else { old });
    let latest = winner.and_then(|dot| dot.value.as_deref());
    let is_conditional = element.dots.iter().all(|dot| dot.condition != Condition::Always);
    let differ = !is_conditional && values().any(|value| Some(value) != latest);
    if differ && let Some(union) = unite(tag, values()) {
        return (Some(union), false);
    }
    if !element.is_counter() {
        return (latest.map(<[u8]>::to_vec), differ);
    }
    match add_up(tag, latest.unwrap_or(b"0"), &element.runs) {
        Some(sum) => (Some(sum.into_bytes()), differ),
        None => (latest.map(<[u8]>::to_vec), true),
    }
}

/// Returns whether the assignment `new` would have replaced `old` if it had run after it.
fn replaces(new: &Dot, old: &Dot) -> bool {
    let score = |dot: &Dot| parse_float(dot.value.as_deref()?);
    match new.condition {
        Condition::Always => true,
        Condition::IfGreater => score(new) > score(old),
        Condition::IfLess => score(new) < score(old),
    }
}

/// Returns whether `value` is a `HyperLogLog`.
pub(crate) fn is_hyperloglog(tag: Tag, value: &[u8]) -> bool {
    tag == Tag::String && hyperloglog::encoding(value).is_ok()
}

/// Returns the union of `values`, if all of them are `HyperLogLog`s.
pub(crate) fn unite<'a>(tag: Tag, values: impl IntoIterator<Item = &'a [u8]>) -> Option<Vec<u8>> {
    let mut union = Union::default();
    let mut is_dense = false;
    for value in values {
        is_dense |=
            hyperloglog::encoding(value).ok().filter(|_| tag == Tag::String)? == Encoding::Dense;
        union.add(value).ok()?;
    }
    let mut bytes = hyperloglog::empty();
    if is_dense {
        bytes = union.to_dense(&bytes);
    } else {
        for observation in union.observations() {
            hyperloglog::add(&mut bytes, observation, SPARSE_BYTES_MAX).ok()?;
        }
    }
    hyperloglog::set_stale(&mut bytes);
    Some(bytes)
}

/// Adds the remaining increments to `base`, in the same order in every region. Returns `None` if `base` is not a number.
fn add_up(tag: Tag, base: &[u8], runs: &[Run]) -> Option<String> {
    let mut integer = 0_i128;
    let mut float = 0.0;
    for Run { added, removed, .. } in runs.iter().filter(|run| run.is_live()) {
        integer = integer.saturating_add(added.integer.saturating_sub(removed.integer));
        float += added.float - removed.float;
    }
    if let Some(base) = parse_i64(base).filter(|_| float == 0.0 && tag != Tag::Score) {
        let sum = integer.saturating_add(base.into());
        return Some(sum.clamp(i64::MIN.into(), i64::MAX.into()).to_string());
    }
    let base = parse_float(base)?;
    #[allow(clippy::cast_precision_loss, reason = "the result is a floating-point number")]
    let sum = base + integer as f64 + float;
    // Only a score can be infinite. Adding 0 turns -0 into 0.
    let (sum, limit) =
        if tag == Tag::Score { (sum, f64::INFINITY) } else { (rounded(sum), f64::MAX) };
    (!sum.is_nan() && base.abs() <= limit).then(|| (sum.clamp(-limit, limit) + 0.0).to_string())
}

/// Removes the rounding error in the last digits of a fraction. `INCRBYFLOAT` computes with more precision than a run has,
/// so that 0.1 + 0.2 is 0.3.
fn rounded(sum: f64) -> f64 {
    let short: f64 = format!("{sum:.14e}").parse().unwrap_or(sum);
    let is_error = (short - sum).abs() <= 2.0 * f64::EPSILON * sum.abs();
    if is_error && sum.abs() < 1e14 { short } else { sum }
}

/// Parses a score or the value of a counter.
pub fn parse_float(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
