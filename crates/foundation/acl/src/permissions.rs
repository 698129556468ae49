//! Requests to authorize, reasons for denying them, and key and channel patterns.

use crate::databases::Database;
use base::glob;
use std::collections::BTreeMap;

/// The kind of access that a command has to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// The command exposes the key's value.
    pub reads: bool,
    /// The command modifies the key.
    pub writes: bool,
}

impl Access {
    /// Read and write access.
    pub const ALL: Access = Access { reads: true, writes: true };

    fn covers(self, required: Access) -> bool {
        (self.reads || !required.reads) && (self.writes || !required.writes)
    }
}

/// A request to authorize: a command with its arguments.
pub trait AccessCheck<'a>: Copy {
    /// Returns the command's index in the command table.
    fn command(self) -> usize;
    /// Returns the request's only key, if its position is known without a search and there are no other keys or
    /// channels to check.
    fn sole_key(self) -> Option<(&'a [u8], Access)> {
        None
    }
    /// Returns whether unauthenticated clients may run the command.
    fn is_allowed_without_auth(self) -> bool;
    /// Returns the first argument after the command name.
    fn first_argument(self) -> Option<&'a [u8]>;
    /// Returns the key arguments, in order.
    fn keys(self) -> impl Iterator<Item = (&'a [u8], Access)>;
    /// Returns the channel arguments, in order, each with `true` if it is a channel pattern.
    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)>;
    /// Returns the databases that the request accesses.
    fn databases(self) -> impl Iterator<Item = Database<'a>>;
}

/// The reason why a request is denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial<'a> {
    /// The user may not run the command.
    Command,
    /// The user does not have the required access to this key.
    Key(&'a [u8]),
    /// The user may not use this channel.
    Channel(&'a [u8]),
    /// The user may not access a database. Holds the argument that names the database, if there is one.
    Database(Option<&'a [u8]>),
}

/// Number of leading bytes of a name that are compared as one integer.
const HEAD_BYTES: usize = size_of::<u64>();

/// A key or channel name to match against patterns.
#[derive(Clone, Copy)]
pub(crate) struct Name<'a> {
    bytes: &'a [u8],
    /// The first bytes of the name.
    head: u64,
}

impl<'a> Name<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Name<'a> {
        Name { bytes, head: head(bytes) }
    }
}

/// Returns the first bytes of a name as an integer. A short name is padded with zeros.
#[inline]
fn head(bytes: &[u8]) -> u64 {
    let half = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes));
    match (bytes.first_chunk(), bytes.first_chunk(), bytes.last_chunk()) {
        (Some(first), ..) => u64::from_le_bytes(*first),
        // The two halves may overlap.
        (_, Some(first), Some(last)) => half(first) | half(last) << (8 * (bytes.len() - 4)),
        _ => bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

/// A key or channel pattern. Most mismatches occur in the first bytes, so these are compared as one integer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    text: Box<[u8]>,
    /// The first 8 bytes, at most, of the literal prefix. `mask` selects the bits that are in use.
    head: u64,
    mask: u64,
    shape: Shape,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// A literal name.
    Name,
    /// A prefix that fits in `head`, followed by `*`. Holds the minimum length of a matching name.
    Head(usize),
    /// A literal name with a single `*` at this index.
    Star(usize),
    Any,
}

impl Pattern {
    pub(crate) fn new(text: &[u8]) -> Pattern {
        let is_special = |byte: &u8| matches!(byte, b'*' | b'?' | b'[' | b'\\');
        let plain = text.iter().position(is_special).unwrap_or(text.len());
        let mask = head(&[u8::MAX; HEAD_BYTES][..plain.min(HEAD_BYTES)]);
        let shape = match &text[plain..] {
            [] => Shape::Name,
            // A lone `*` does not match the empty name.
            [b'*'] if plain <= HEAD_BYTES => Shape::Head(plain.max(1)),
            [b'*', rest @ ..] if !rest.iter().any(is_special) => Shape::Star(plain),
            _ => Shape::Any,
        };
        Pattern { text: text.into(), head: head(text) & mask, mask, shape }
    }

    pub(crate) fn text(&self) -> &[u8] {
        &self.text
    }

    #[inline]
    pub(crate) fn matches(&self, name: Name<'_>) -> bool {
        name.head & self.mask == self.head
            && match self.shape {
                Shape::Head(len) => name.bytes.len() >= len,
                _ => self.matches_full_name(name.bytes),
            }
    }

    /// Returns whether the pattern matches a name whose first bytes already match.
    #[inline(never)]
    fn matches_full_name(&self, name: &[u8]) -> bool {
        match self.shape {
            Shape::Name => *self.text == *name,
            Shape::Star(at) => {
                let front = &self.text[..at];
                let end = &self.text[at + 1..];
                name.len() >= self.text.len() - 1
                    && (at <= HEAD_BYTES || name.starts_with(front))
                    && (end.is_empty() || name.ends_with(end))
            }
            Shape::Head(_) | Shape::Any => glob::matches(&self.text, name, false),
        }
    }
}

/// A key pattern and the access that it grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyPattern {
    pub(crate) pattern: Pattern,
    pub(crate) access: Access,
}

impl KeyPattern {
    /// Returns whether the pattern grants the given access to every key.
    pub(crate) fn allows_all(&self, required: Access) -> bool {
        self.access.covers(required) && self.pattern.text() == b"*"
    }

    /// Returns whether the pattern grants the given access to every key that starts with `prefix`.
    pub(crate) fn allows_prefix(&self, prefix: &[u8], required: Access) -> bool {
        self.access.covers(required) && glob::covers_prefix(self.pattern.text(), prefix)
    }

    /// Formats the pattern as an ACL rule.
    pub(crate) fn rule(&self) -> Vec<u8> {
        let sign: &[u8] = match (self.access.reads, self.access.writes) {
            (true, false) => b"%R~",
            (false, true) => b"%W~",
            _ => b"~",
        };
        [sign, self.pattern.text()].concat()
    }
}

/// A set of key or channel patterns. Access is allowed if any pattern grants it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyPatterns {
    /// All patterns, in rule order.
    all: Vec<KeyPattern>,
    /// Copies of the patterns that consist of a short prefix and `*`. These are common and cheap, so they are checked
    /// first.
    prefixes: Vec<PrefixPattern>,
    /// The index of each pattern in `all` and in `prefixes`.
    positions: BTreeMap<Box<[u8]>, (usize, Option<usize>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PrefixPattern {
    head: u64,
    mask: u64,
    len_min: u32,
    access: Access,
}

impl KeyPatterns {
    /// Additionally grants `access` to the keys that match `text`.
    pub(crate) fn add(&mut self, text: &[u8], access: Access) {
        let &mut (at, prefix_at) = self.positions.entry(text.into()).or_insert_with(|| {
            let pattern = Pattern::new(text);
            let mut prefix_at = None;
            if let Pattern { head, mask, shape: Shape::Head(len), .. } = pattern {
                let len_min = u32::try_from(len).unwrap_or(u32::MAX);
                prefix_at = Some(self.prefixes.len());
                self.prefixes.push(PrefixPattern { head, mask, len_min, access });
            }
            self.all.push(KeyPattern { pattern, access });
            (self.all.len() - 1, prefix_at)
        });
        let granted = &mut self.all[at].access;
        granted.reads |= access.reads;
        granted.writes |= access.writes;
        if let Some(at) = prefix_at {
            self.prefixes[at].access = *granted;
        }
    }

    /// Returns whether a pattern equals `text`.
    pub(crate) fn contains(&self, text: &[u8]) -> bool {
        self.positions.contains_key(text)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &KeyPattern> {
        self.all.iter()
    }

    #[inline]
    pub(crate) fn allow(&self, key: Name<'_>, required: Access) -> bool {
        // Inlined by hand, because a call would cost more than the check.
        for one in &self.prefixes {
            if key.head & one.mask == one.head
                && key.bytes.len() >= one.len_min as usize
                && one.access.covers(required)
            {
                return true;
            }
        }
        self.all.len() > self.prefixes.len() && self.allow_otherwise(key, required)
    }

    /// Returns whether a pattern other than a short prefix grants the access.
    #[inline(never)]
    fn allow_otherwise(&self, key: Name<'_>, required: Access) -> bool {
        self.all.iter().any(|one| one.pattern.matches(key) && one.access.covers(required))
    }
}
