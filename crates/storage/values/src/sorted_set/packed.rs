//! The encoding of small sorted sets: a [pack](structures::pack) of alternating members and [scores](structures::score),
//! in order.
//!
//! A listpack has the same elements, except that a score that is not a whole number is text in C's `%.17g` format.

use crate::string::double::parse_short_decimal;
use structures::listpack::{Listpack, ListpackBuf};
use structures::pack::{Element, Pack, PackBuf, Position};
use structures::{Item, score};

/// Returns the position and the score of `member`. O(n).
#[inline]
pub(super) fn find(pack: Pack<'_>, member: &[u8]) -> Option<(Position, f64)> {
    let at = pack.find::<2>(Position::START, member)?;
    Some((at, score::decode(pack.get(at, 1)?)))
}

/// Inserts a member that is not present.
pub(super) fn insert(pack: &mut PackBuf, member: &[u8], score: f64) {
    let place = place(pack.view(), member, score);
    pack.splice(place, 0, &[Element::of(member), encode(score, &mut [0; 8])]);
}

/// Converts an untrusted listpack. Returns `None` unless it is in order and all of its scores are numbers.
pub(super) fn of_listpack(listpack: Listpack<'_>) -> Option<PackBuf> {
    let mut members: Vec<(Item<'_>, f64, [u8; 8])> = Vec::with_capacity(listpack.len() / 2);
    let mut items = listpack.iter();
    while let Some(member) = items.next() {
        let score = parse(items.next()?)?;
        if members.last().is_some_and(|&(last, least, _)| !precedes(last, least, member, score)) {
            return None;
        }
        members.push((member, score, [0; 8]));
    }
    let elements = members
        .iter_mut()
        .flat_map(|(member, score, buffer)| [member.canonical().into(), encode(*score, buffer)]);
    Some(PackBuf::collect(listpack.as_bytes().len(), elements))
}

/// Returns the listpack that Redis has for the members and scores in `pack`.
pub fn to_listpack(pack: Pack<'_>) -> Vec<u8> {
    let mut listpack = ListpackBuf::with_capacity(pack.listpack_len());
    let mut text = Vec::new();
    let mut items = pack.iter();
    while let Some((member, stored)) = items.next().zip(items.next()) {
        if let Item::Int(_) = stored {
            listpack.extend([member, stored]);
        } else {
            text.clear();
            base::double::write(&mut text, score::decode(stored));
            listpack.extend([member, Item::of(&text)]);
        }
    }
    listpack.into_bytes()
}

/// Returns an upper bound on the size of [`to_listpack`], without formatting a score. O(n).
pub fn listpack_len_max(pack: Pack<'_>) -> usize {
    /// The most that the text of a score exceeds its stored form by.
    const TEXT_EXCESS_BYTES: usize = 23;
    let texts = pack.iter().skip(1).step_by(2).filter(|score| matches!(score, Item::Bytes(_)));
    pack.listpack_len() + texts.count() * TEXT_EXCESS_BYTES
}

/// Returns the position of the first member that is ordered after `member` with `score`, or the end.
fn place(pack: Pack<'_>, member: &[u8], score: f64) -> Position {
    let mut place = Position::START;
    let mut next = place;
    while let Some((other, stored)) = pack.read(&mut next).zip(pack.read(&mut next))
        && precedes(other, score::decode(stored), Item::Bytes(member), score)
    {
        place = next;
    }
    place
}

/// Returns whether one member is ordered before another one.
#[inline]
#[allow(clippy::float_cmp, reason = "only equal scores are ordered by member")]
fn precedes(member: Item<'_>, score: f64, other: Item<'_>, other_score: f64) -> bool {
    if score != other_score {
        return score < other_score;
    }
    let mut digits = itoa::Buffer::new();
    member.bytes(&mut digits) < other.bytes(&mut itoa::Buffer::new())
}

fn encode(score: f64, buffer: &mut [u8; 8]) -> Element<'_> {
    // As in Redis, this encoding loses the sign of zero. The sum of -0 and 0 is 0.
    score::encode(score + 0.0, buffer).into()
}

/// Returns the score in an element of a listpack, unless it is not a number.
fn parse(item: Item<'_>) -> Option<f64> {
    let Item::Bytes(text) = item else { return Some(score::decode(item)) };
    let score = parse_short_decimal(text).or_else(|| std::str::from_utf8(text).ok()?.parse().ok());
    score.filter(|score: &f64| !score.is_nan())
}
