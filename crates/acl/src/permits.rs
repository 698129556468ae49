//! What somebody wants to do, and what stands in its way.

use crate::databases::Database;
use base::glob;

/// What a command does to a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// What the key holds comes out.
    pub reads: bool,
    /// It changes.
    pub writes: bool,
}

impl Access {
    /// Everything.
    pub const ALL: Access = Access { reads: true, writes: true };

    fn covers(self, wanted: Access) -> bool {
        (self.reads || !wanted.reads) && (self.writes || !wanted.writes)
    }
}

/// A command that somebody wants to run, with its words.
pub trait Demand<'a>: Copy {
    /// The place of the command in the table.
    fn command(self) -> usize;
    /// Its only key, if its place is known without a search and there is nothing else to ask about, no channel either.
    fn sole_key(self) -> Option<(&'a [u8], Access)> {
        None
    }
    /// Whether even strangers may run it.
    fn is_for_everybody(self) -> bool;
    /// The word behind its name.
    fn first_argument(self) -> Option<&'a [u8]>;
    /// The keys among its words, in order.
    fn keys(self) -> impl Iterator<Item = (&'a [u8], Access)>;
    /// The channels among its words, in order; with `true` if it is a pattern of channels.
    fn channels(self) -> impl Iterator<Item = (&'a [u8], bool)>;
    /// The databases that the request accesses.
    fn databases(self) -> impl Iterator<Item = Database<'a>>;
}

/// What a user may not do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial<'a> {
    /// Run the command.
    Command,
    /// Access this key so.
    Key(&'a [u8]),
    /// Use this channel.
    Channel(&'a [u8]),
    /// Access a database, with the argument that names it, if there is one.
    Database(Option<&'a [u8]>),
}

/// Bytes of a name that are compared at once.
const HEAD_BYTES: usize = size_of::<u64>();

/// A name that is compared with patterns.
#[derive(Clone, Copy)]
pub(crate) struct Name<'a> {
    bytes: &'a [u8],
    /// Its first bytes.
    head: u64,
}

impl<'a> Name<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Name<'a> {
        Name { bytes, head: head(bytes) }
    }
}

/// The first bytes of a name as one word, zeros behind a short one.
#[inline]
fn head(bytes: &[u8]) -> u64 {
    let half = |bytes: &[u8; 4]| u64::from(u32::from_le_bytes(*bytes));
    match (bytes.first_chunk(), bytes.first_chunk(), bytes.last_chunk()) {
        (Some(first), ..) => u64::from_le_bytes(*first),
        // The two may overlap.
        (_, Some(first), Some(last)) => half(first) | half(last) << (8 * (bytes.len() - 4)),
        _ => bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

/// A pattern of names. Most names differ from most patterns in their first bytes, which are compared as one word.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    text: Box<[u8]>,
    /// What names begin with, as far as it fits a word, and the bits of that.
    head: u64,
    mask: u64,
    shape: Shape,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// Just this name.
    Name,
    /// A star behind what fits the head: names of at least so many bytes.
    Head(usize),
    /// One star, which stands there; else just the name.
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
            // A star alone does not match the empty name.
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
                _ => self.matches_whole(name.bytes),
            }
    }

    /// Whether it matches a name that begins as it does.
    #[inline(never)]
    fn matches_whole(&self, name: &[u8]) -> bool {
        match self.shape {
            Shape::Name => *self.text == *name,
            Shape::Star(at) => {
                let (front, end) = (&self.text[..at], &self.text[at + 1..]);
                name.len() >= self.text.len() - 1
                    && (at <= HEAD_BYTES || name.starts_with(front))
                    && (end.is_empty() || name.ends_with(end))
            }
            Shape::Head(_) | Shape::Any => glob::matches(&self.text, name, false),
        }
    }
}

/// A pattern of keys, and what may be done to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyPattern {
    pub(crate) pattern: Pattern,
    pub(crate) access: Access,
}

impl KeyPattern {
    /// Whether it allows so much for every key.
    pub(crate) fn allows_all(&self, wanted: Access) -> bool {
        self.access.covers(wanted) && self.pattern.text() == b"*"
    }

    /// As a rule.
    pub(crate) fn rule(&self) -> Vec<u8> {
        let sign: &[u8] = match (self.access.reads, self.access.writes) {
            (true, false) => b"%R~",
            (false, true) => b"%W~",
            _ => b"~",
        };
        [sign, self.pattern.text()].concat()
    }
}

/// Patterns of keys; one that allows an access is enough.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyPatterns {
    /// In the order of the rules.
    all: Vec<KeyPattern>,
    /// Those again that are a few bytes and a star, as most are. They are asked first, since that takes next to nothing.
    beginnings: Vec<Beginning>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Beginning {
    head: u64,
    mask: u64,
    len_min: u32,
    access: Access,
}

impl KeyPatterns {
    /// Allows `access` to the keys that `text` matches, besides what is allowed.
    pub(crate) fn add(&mut self, text: &[u8], access: Access) {
        match self.all.iter_mut().find(|known| known.pattern.text() == text) {
            Some(known) => {
                known.access.reads |= access.reads;
                known.access.writes |= access.writes;
            }
            None => self.all.push(KeyPattern { pattern: Pattern::new(text), access }),
        }
        let beginning = |one: &KeyPattern| match one.pattern {
            Pattern { head, mask, shape: Shape::Head(len), .. } => {
                let len_min = u32::try_from(len).unwrap_or(u32::MAX);
                Some(Beginning { head, mask, len_min, access: one.access })
            }
            _ => None,
        };
        self.beginnings = self.all.iter().filter_map(beginning).collect();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &KeyPattern> {
        self.all.iter()
    }

    #[inline]
    pub(crate) fn allow(&self, key: Name<'_>, wanted: Access) -> bool {
        // Written out, for it is not worth a call.
        for one in &self.beginnings {
            if key.head & one.mask == one.head
                && key.bytes.len() >= one.len_min as usize
                && one.access.covers(wanted)
            {
                return true;
            }
        }
        self.all.len() > self.beginnings.len() && self.allow_otherwise(key, wanted)
    }

    /// Whether a pattern that is more than a beginning allows it.
    #[inline(never)]
    fn allow_otherwise(&self, key: Name<'_>, wanted: Access) -> bool {
        self.all.iter().any(|one| one.pattern.matches(key) && one.access.covers(wanted))
    }
}
