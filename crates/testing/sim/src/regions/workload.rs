//! The commands of simulated clients. Each changes a key and returns its writes, as the server's commands do.
//!
//! There is one key per slot. The first keys hold the tokens of the [ledger](super::ledger). The others receive
//! commands of all types, and only have to converge.

use super::ledger::{Ledger, tokens_of};
use super::store::StoredKey;
use base::random::Random;
use region::element::Sum;
use region::{Key, Kind, Name, Tag, Write};

/// The number of keys.
pub(super) const KEYS: u16 = 7;
/// The number of keys with tokens: a counter and a set that only grow, and one of each with deletions.
pub(super) const TOKEN_KEYS: u16 = 4;
/// The number of keys that only grow.
pub(super) const GROWING_KEYS: u16 = 2;

type Writes = Vec<(Name, Write)>;

/// Runs a random command on the key in `slot`.
pub(super) fn run(
    random: &mut Random,
    ledger: &mut Ledger,
    (slot, key): (u16, &mut StoredKey),
    writer: u32,
) -> Writes {
    if slot >= TOKEN_KEYS {
        return any_command(random, key);
    }
    let (is_counter, present) = (slot.is_multiple_of(2), tokens_of(key));
    if slot >= GROWING_KEYS && present != 0 && random.one_in(3) {
        if is_counter || random.one_in(3) {
            ledger.remove(slot, present, writer);
            return delete(key);
        }
        let bit = present.trailing_zeros().to_le_bytes()[0];
        ledger.remove(slot, 1 << bit, writer);
        return remove(key, &Tag::Member.with(&[bit]));
    }
    match ledger.add(slot, writer) {
        Some(bit) if is_counter => increment(key, &Tag::String.name(), Sum::of_integer(1 << bit)),
        Some(bit) => assign(key, &Tag::Member.with(&[bit]), b""),
        None => Writes::new(),
    }
}

fn any_command(random: &mut Random, key: &mut StoredKey) -> Writes {
    let (member, number) = ([random.below(3).to_le_bytes()[0]], random.below(100));
    let (text, at) = (number.to_string().into_bytes(), number.to_be_bytes());
    let kind = key.kind();
    let is = |wanted: Kind| kind.is_none_or(|kind| kind == wanted);
    let (field, expiry) = (Tag::Field.with(&member), Tag::Expiry.name());
    match random.below(14) {
        0 if kind.is_some() => delete(key),
        1 => {
            let mut writes = if is(Kind::String) { Writes::new() } else { delete(key) };
            writes.extend(assign(key, &Tag::String.name(), &text));
            writes.extend(persist(key, &expiry));
            writes
        }
        2 | 3 if is(Kind::String) => increment(key, &Tag::String.name(), Sum::of_integer(3)),
        4 | 5 if is(Kind::Hash) => assign(key, &field, &text),
        6 if is(Kind::Hash) => increment(key, &field, Sum::of_integer(-2)),
        7 if key.get(&field).is_some() => remove(key, &field),
        8 if key.get(&field).is_some() => assign(key, &Tag::MemberExpiry.with(&member), &at),
        9 if is(Kind::SortedSet) => increment(key, &Tag::Score.with(&member), Sum::of_float(0.1)),
        10 if key.get(&Tag::Score.with(&member)).is_some() => {
            remove(key, &Tag::Score.with(&member))
        }
        11 | 12 if kind.is_some() => assign(key, &expiry, &at),
        13 if kind.is_some() => persist(key, &expiry),
        _ => Writes::new(),
    }
}

fn assign(key: &mut StoredKey, name: &Name, value: &[u8]) -> Writes {
    key.set(name, Some(value));
    vec![(name.clone(), Write::Assign)]
}

fn persist(key: &mut StoredKey, name: &Name) -> Writes {
    key.set(name, None);
    vec![(name.clone(), Write::Persist)]
}

fn remove(key: &mut StoredKey, name: &Name) -> Writes {
    let before = key.elements.clone();
    key.set(name, None);
    let removed = before.into_keys().filter(|name| key.get(name).is_none());
    removed.map(|name| (name, Write::Remove)).collect()
}

fn delete(key: &mut StoredKey) -> Writes {
    key.delete();
    vec![(Tag::Deletions.name(), Write::Remove)]
}

fn increment(key: &mut StoredKey, name: &Name, amount: Sum) -> Writes {
    let before = key.get(name);
    let text = String::from_utf8_lossy(before.as_deref().unwrap_or(b"0")).into_owned();
    let sum = match text.parse::<i128>() {
        Ok(integer) if amount.integer != 0 => (integer + amount.integer).to_string(),
        _ => (text.parse::<f64>().unwrap_or(0.0) + amount.float).to_string(),
    };
    key.set(name, Some(sum.as_bytes()));
    vec![(name.clone(), Write::Increment { before, amount })]
}
