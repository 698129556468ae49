//! The expected fate of each token, derived from what clients have observed and not from the merge rules.
//!
//! A token is a set member, a bit of a counter or a byte of a string, and is added once. It must be absent in the end
//! if a deletion has observed it, and present otherwise. Writes that a primary has lost may count or not.

use super::store::StoredKey;
use activeactive::Tag;
use std::collections::{BTreeMap, BTreeSet};

/// The number of tokens that a key can have.
pub(super) const TOKENS_MAX: u32 = 62;

/// The bit that distinguishes an appended token from a digit.
pub(super) const APPENDED: u8 = 0x80;

/// A write, identified by the writer of its primary.
type Writer = u32;

#[derive(Debug, Default)]
struct Token {
    added_by: Writer,
    /// The removals that no full sync can have undone.
    removed_by: Vec<Writer>,
    was_removed: bool,
    /// The token has been present in the region that never loses data.
    is_durable: bool,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The tokens of each key.
    tokens: BTreeMap<u16, Vec<Token>>,
    /// The writers whose data was lost.
    lost: BTreeSet<Writer>,
    /// The writers of each region so far.
    writers: BTreeMap<usize, BTreeSet<Writer>>,
}

/// Returns the tokens that `key` contains, as bits.
pub(super) fn tokens_of(key: &StoredKey) -> u64 {
    let text = key.elements.get(&Tag::String.name()).map_or(&[][..], Vec::as_slice);
    let counter = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    let members =
        key.elements.keys().filter(|name| name.tag() == Tag::Member).map(|name| name.suffix()[0]);
    let appended = text.iter().map(|byte| byte & !APPENDED);
    // A token that was appended twice carries into another bit.
    counter.unwrap_or_else(|| members.chain(appended).fold(0, |bits, bit| bits + (1 << bit)))
}

impl Ledger {
    /// Records that a primary of `region` is about to write.
    pub(super) fn note_writer(&mut self, region: usize, writer: Writer) {
        self.writers.entry(region).or_default().insert(writer);
    }

    /// Records that `region` is receiving a full sync, which can undo its removals so far. It repeats its unsent additions,
    /// which a third region may have received and removed.
    pub(super) fn note_full_sync(&mut self, region: usize) {
        let writers = self.writers.entry(region).or_default();
        for token in self.tokens.values_mut().flatten() {
            token
                .removed_by
                .retain(|writer| !writers.contains(writer) && !writers.contains(&token.added_by));
        }
    }

    /// Records that `region` has lost data, which may include any of its writes so far.
    pub(super) fn lose(&mut self, region: usize) {
        self.lost.extend(self.writers.entry(region).or_default().iter());
    }

    /// Creates a token, unless the key has too many.
    pub(super) fn add(&mut self, slot: u16, writer: Writer) -> Option<u8> {
        let tokens = self.tokens.entry(slot).or_default();
        let bit = u8::try_from(tokens.len()).ok().filter(|bit| u32::from(*bit) < TOKENS_MAX)?;
        tokens.push(Token { added_by: writer, ..Token::default() });
        Some(bit)
    }

    pub(super) fn remove(&mut self, slot: u16, bits: u64, writer: Writer) {
        self.each(slot, bits, |token| {
            token.removed_by.push(writer);
            token.was_removed = true;
        });
    }

    pub(super) fn mark_durable(&mut self, slot: u16, bits: u64) {
        self.each(slot, bits, |token| token.is_durable = true);
    }

    /// Compares the final tokens of a key with the expected ones.
    pub(super) fn check(&self, slot: u16, bits: u64) -> Result<(), String> {
        let tokens = self.tokens.get(&slot).map_or(&[][..], Vec::as_slice);
        if bits >> tokens.len() != 0 {
            return Err(format!("key {slot} has a token that was never added: {bits:b}"));
        }
        for (bit, token) in tokens.iter().enumerate() {
            let is_present = bits >> bit & 1 == 1;
            let is_removed = token.removed_by.iter().any(|writer| !self.lost.contains(writer));
            let is_safe = token.is_durable || !self.lost.contains(&token.added_by);
            if is_present && is_removed {
                return Err(format!("the deleted token {bit} of key {slot} is back"));
            }
            if !is_present && is_safe && !token.was_removed {
                return Err(format!("token {bit} of key {slot} is lost"));
            }
        }
        Ok(())
    }

    fn each(&mut self, slot: u16, bits: u64, update: impl Fn(&mut Token)) {
        let tokens = self.tokens.entry(slot).or_default().iter_mut().enumerate();
        tokens.filter(|(bit, _)| bits >> bit & 1 == 1).for_each(|(_, token)| update(token));
    }
}
