//! The commands of simulated clients. Each changes a key and returns its writes, as the server's commands do.
//!
//! There is one key per slot. The first keys hold the tokens of the [ledger](super::ledger). The others receive
//! commands of all types, and only have to converge.

use super::ledger::{APPENDED, Ledger, tokens_of};
use super::store::LockedKey;
use activeactive::counter::Sum;
use activeactive::element::Condition;
use activeactive::operation::Edit;
use activeactive::{Key, Kind, Name, Tag, Write};
use base::random::Random;

/// The number of keys with tokens: a counter and a set that only grow, one of each with deletions, and a string.
pub(super) const TOKEN_KEYS: u16 = 5;
/// The number of counters and sets that only grow.
pub(super) const GROWING_KEYS: u16 = 2;
/// The string to which tokens are appended.
pub(super) const APPENDED_KEY: u16 = 4;
/// The key whose string counts as a document.
pub(super) const DOCUMENT_KEY: u16 = KEYS - 1;
/// The number of fields that take several commands of a history.
const LARGE_KEY_FIELDS: u8 = 20;
/// The number of keys that receive single commands, and whose slots migrate.
pub(super) const KEYS: u16 = 9;
/// Three sets that get the same members: the first in one command, and then the others in one transaction.
pub(super) const ORDERED_KEYS: [u16; 3] = [KEYS + 2, KEYS, KEYS + 1];
/// The number of slots.
pub(super) const SLOTS: u16 = KEYS + 3;

pub(super) type Writes = Vec<(Name, Write)>;

/// Runs a random command on the key in `slot`.
pub(super) fn run(
    random: &mut Random,
    ledger: &mut Ledger,
    slot: u16,
    key: &mut LockedKey<'_>,
    writer: u32,
) -> Writes {
    if slot >= TOKEN_KEYS {
        return any_command(random, key);
    }
    let is_counter = slot.is_multiple_of(2);
    let present = tokens_of(key.stored);
    if (GROWING_KEYS..APPENDED_KEY).contains(&slot) && present != 0 && random.one_in(3) {
        if is_counter || random.one_in(3) {
            ledger.remove(slot, present, writer);
            return delete(key);
        }
        let bit = present.trailing_zeros().to_le_bytes()[0];
        ledger.remove(slot, 1 << bit, writer);
        return remove(key, &Tag::Member.with(&[bit]));
    }
    match ledger.add(slot, writer) {
        Some(bit) if slot == APPENDED_KEY => append(key, APPENDED | bit),
        Some(bit) if is_counter => increment(key, &Tag::String.name(), Sum::of_integer(1 << bit)),
        Some(bit) => assign(key, &Tag::Member.with(&[bit]), b""),
        None => Writes::new(),
    }
}

fn any_command(random: &mut Random, key: &mut LockedKey<'_>) -> Writes {
    let member = [random.below(3).to_le_bytes()[0]];
    let number = random.below(100);
    let text = number.to_string().into_bytes();
    // Half of the expiries end within the run.
    let lifetime_ms = if number.is_multiple_of(2) { number * 50 } else { number << 30 };
    let at = (key.now_us / 1000 + lifetime_ms).to_be_bytes();
    let kind = key.kind();
    let is = |wanted: Kind| kind.is_none_or(|kind| kind == wanted);
    let field = Tag::Field.with(&member);
    let expiry = Tag::Expiry.name();
    match random.below(19) {
        0 if kind.is_some() => delete(key),
        1 => {
            let mut writes = if is(Kind::String) { Writes::new() } else { delete(key) };
            key.set(&Tag::String.name(), Some(&text));
            key.set(&expiry, None);
            writes.push((Tag::String.name(), Write::Set));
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
        14 | 15
            if is(Kind::String)
                && key.get(&Tag::String.name()).is_none_or(|text| text.len() < 9) =>
        {
            append(key, b'1' + member[0])
        }
        16 if is(Kind::SortedSet) => {
            let score = Tag::Score.with(&member);
            key.set(&score, Some(&text));
            vec![(score, Write::AssignIf(Condition::IfGreater))]
        }
        17 if kind.is_some() => {
            key.flush();
            Writes::new()
        }
        18 if is(Kind::Hash) => {
            let fields = (0..LARGE_KEY_FIELDS).map(|field| Tag::Field.with(&[field]));
            fields.flat_map(|field| assign(key, &field, &text)).collect()
        }
        _ => Writes::new(),
    }
}

pub(super) fn append(key: &mut LockedKey<'_>, byte: u8) -> Writes {
    let name = Tag::String.name();
    let commands = vec![byte];
    let before = key.get(&name);
    let is_creation = before.is_none();
    key.set(&name, Some(&[before.unwrap_or_default(), commands.clone()].concat()));
    vec![(name, Write::Edit(Box::new(Edit { commands, is_creation, ..Edit::default() })))]
}

pub(super) fn assign(key: &mut LockedKey<'_>, name: &Name, value: &[u8]) -> Writes {
    key.set(name, Some(value));
    vec![(name.clone(), Write::Assign)]
}

fn persist(key: &mut LockedKey<'_>, name: &Name) -> Writes {
    key.set(name, None);
    vec![(name.clone(), Write::Persist)]
}

pub(super) fn remove(key: &mut LockedKey<'_>, name: &Name) -> Writes {
    let before = key.stored.elements.clone();
    key.set(name, None);
    let removed = before.into_keys().filter(|name| key.get(name).is_none());
    removed.map(|name| (name, Write::Remove)).collect()
}

pub(super) fn delete(key: &mut LockedKey<'_>) -> Writes {
    key.delete();
    vec![(Tag::Deletions.name(), Write::Remove)]
}

pub(super) fn increment(key: &mut LockedKey<'_>, name: &Name, amount: Sum) -> Writes {
    let before = key.get(name);
    let text = String::from_utf8_lossy(before.as_deref().unwrap_or(b"0")).into_owned();
    let sum = match text.parse::<i128>() {
        Ok(integer) if amount.integer != 0 => (integer + amount.integer).to_string(),
        _ => (text.parse::<f64>().unwrap_or(0.0) + amount.float).to_string(),
    };
    key.set(name, Some(sum.as_bytes()));
    vec![(name.clone(), Write::Increment { before, amount })]
}
