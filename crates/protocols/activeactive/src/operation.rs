//! Operations: what one command has done to one key, as other regions receive it.
//!
//! ```text
//! operation = database | key | age of the stable time | version vector | (name, change)*
//! ```

use crate::codec::{Codec, Malformed, put_bytes, put_optional, take_bytes, take_optional};
use crate::codec_of_fields;
use crate::counter::{Run, Runs};
use crate::element::{Condition, Quality, Rank};
use crate::entry::{Entry, EntryKind, Header};
use crate::name::{Name, Tag};
use crate::stamp::{Coverage, Stamp, Version};
use std::borrow::Cow;

/// A key in a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId<'a> {
    /// The hash slot of the key.
    pub slot: u16,
    /// The database.
    pub db: u32,
    /// The key name.
    pub key: &'a [u8],
}

impl<'a> KeyId<'a> {
    /// Appends the database and the name. The slot is in the header of the entry.
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        self.db.put(out);
        put_bytes(out, self.key);
    }

    pub(crate) fn take(slot: u16, input: &mut &'a [u8]) -> Result<KeyId<'a>, Malformed> {
        Ok(KeyId { slot, db: u32::take(input)?, key: take_bytes(input)? })
    }
}

/// A [`KeyId`] that owns its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwnedKeyId {
    /// The hash slot of the key.
    pub slot: u16,
    /// The database.
    pub db: u32,
    /// The key name.
    pub key: Vec<u8>,
}

codec_of_fields!(OwnedKeyId { slot, db, key });

impl OwnedKeyId {
    /// Borrows the name.
    pub fn borrow(&self) -> KeyId<'_> {
        KeyId { slot: self.slot, db: self.db, key: &self.key }
    }
}

impl From<KeyId<'_>> for OwnedKeyId {
    fn from(KeyId { slot, db, key }: KeyId<'_>) -> OwnedKeyId {
        OwnedKeyId { slot, db, key: key.to_vec() }
    }
}

/// The circumstances in which an operation was made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The timestamp.
    pub stamp: Stamp,
    /// The operation belongs to the same transaction as the previous one.
    pub continues: bool,
    /// The writes of other writers that the operation has observed. A receiver applies it only after them.
    pub context: Coverage,
}

impl Origin {
    /// Returns whether the operation has observed the write `stamp`.
    pub fn covers(&self, stamp: Stamp) -> bool {
        stamp.writer == self.stamp.writer && stamp.time <= self.stamp.time
            || self.context.covers(stamp)
    }

    fn put_context(&self, out: &mut Vec<u8>) {
        self.stamp.time.wrapping_sub(self.context.stable).put(out);
        self.context.seen.put(out);
    }

    fn take_context(stamp: Stamp, continues: bool, input: &mut &[u8]) -> Result<Origin, Malformed> {
        let (age, seen) = Codec::take(input)?;
        let context = Coverage { stable: stamp.time.wrapping_sub(age), seen };
        Ok(Origin { stamp, continues, context })
    }
}

impl Codec for Origin {
    fn put(&self, out: &mut Vec<u8>) {
        (self.stamp, self.continues).put(out);
        self.put_context(out);
    }

    fn take(input: &mut &[u8]) -> Result<Origin, Malformed> {
        let (stamp, continues) = Codec::take(input)?;
        Origin::take_context(stamp, continues, input)
    }
}

/// An assignment or a removal.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Reset<'a> {
    /// The new value, or `None` for a removal.
    pub value: Option<&'a [u8]>,
    /// The condition of the assignment.
    pub condition: Condition,
    /// The writes that it replaces although its context does not cover them.
    pub superseded: Version,
    /// The increments that it replaces.
    pub runs: Runs,
}

impl Reset<'_> {
    /// Returns whether the reset replaces exactly what its context covers.
    pub(crate) fn is_plain(&self) -> bool {
        self.condition == Condition::Always && self.superseded.is_empty() && self.runs.is_empty()
    }
}

/// A modification of a value in place, which other regions repeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edit {
    /// The commands, in RESP. There are none if the previous edit of the transaction also changes this key.
    pub commands: Vec<u8>,
    /// The commands have created the key.
    pub is_creation: bool,
    /// The value is a `HyperLogLog`, so the edit is independent of what it contains.
    pub is_union: bool,
    /// The top-level member of a document to which the edit is limited, and whether it overwrites that member.
    pub member: Option<(Vec<u8>, bool)>,
}

codec_of_fields!(Edit { commands, is_creation, is_union, member });

/// What an operation does to one element.
#[derive(Clone, Debug, PartialEq)]
pub enum Change<'a> {
    /// Assigns or removes the element. For [`Tag::Deletions`](crate::Tag::Deletions), removes all elements.
    Reset(Reset<'a>),
    /// Assigns a string and its expiry, like two plain resets.
    Set {
        /// The value.
        value: &'a [u8],
        /// The expiry time, if there is one.
        expiry: Option<&'a [u8]>,
    },
    /// Increments the element.
    Increment {
        /// The writer's increments so far.
        run: Run,
        /// The writer's previous value.
        before: Option<&'a [u8]>,
        /// The writer's result, which a sum in another order could round differently.
        after: &'a [u8],
    },
    /// Modifies the value in place.
    Edit(Box<Edit>),
    /// Offers the writer's value of a [disputed](crate::element::Dispute) element.
    Proposal {
        /// The rank of the value.
        rank: Rank,
        /// A hash of the value.
        digest: u64,
        /// The value, once the writer has seen a proposal with a lower rank.
        value: Option<&'a [u8]>,
    },
    /// Requests an assignment of the value from any region that has one. For an expiry, it requests the key or member
    /// from a region that has extended it, in which the removals that follow do not apply.
    Request,
    /// The expiry of the key or member that the operation writes to. A region that has deleted it restores that expiry.
    ObservedExpiry(&'a [u8]),
    /// Removes all elements of all keys in the operation's slot and database. The operation has an empty key.
    Flush,
    /// [Releases](crate::Write::Release) the ended runs of this element. The change itself has the name [`Tag::JsonRoot`], whose
    /// changes protocol version 2 ignores.
    Release(Name),
}

impl<'a> Change<'a> {
    /// Appends a [plain](Reset::is_plain) reset of the element `name`, without the cost of building it.
    #[inline]
    pub(crate) fn put_plain(name: &Name, value: Option<&[u8]>, out: &mut Vec<u8>) {
        name.put(out);
        out.push(0);
        put_optional(out, value);
    }

    /// Appends the change of the element `name` to the body of an operation.
    #[inline]
    pub(crate) fn put(&self, name: &Name, out: &mut Vec<u8>) {
        name.put(out);
        match self {
            Change::Reset(reset @ Reset { value, condition, superseded, runs }) => {
                out.push(u8::from(!reset.is_plain()));
                put_optional(out, *value);
                if !reset.is_plain() {
                    condition.put(out);
                    superseded.put(out);
                    runs.put(out);
                }
            }
            Change::Increment { run, before, after } => {
                (2_u8, *run).put(out);
                put_optional(out, *before);
                put_bytes(out, after);
            }
            Change::Set { value, expiry } => {
                out.push(5);
                put_bytes(out, value);
                put_optional(out, *expiry);
            }
            Change::Edit(edit) => {
                out.push(3);
                edit.put(out);
            }
            Change::Proposal { rank, digest, value } => {
                (4_u8, (*rank, *digest)).put(out);
                put_optional(out, *value);
            }
            Change::Request => out.push(6),
            Change::ObservedExpiry(at) => put_extension(at, out),
            Change::Flush => out.push(7),
            Change::Release(element) => put_extension(element.as_bytes(), out),
        }
    }

    #[inline]
    fn take(tag: Tag, input: &mut &'a [u8]) -> Result<Change<'a>, Malformed> {
        Ok(match u8::take(input)? {
            0 => Change::Reset(Reset { value: take_optional(input)?, ..Reset::default() }),
            1 => Change::Reset(Reset {
                value: take_optional(input)?,
                condition: Codec::take(input)?,
                superseded: Codec::take(input)?,
                runs: Codec::take(input)?,
            }),
            2 => Change::Increment {
                run: Codec::take(input)?,
                before: take_optional(input)?,
                after: take_bytes(input)?,
            },
            3 => Change::Edit(Box::new(Codec::take(input)?)),
            4 if tag.is_expiry() => Change::ObservedExpiry(take_extension(input)?),
            4 if tag == Tag::JsonRoot => {
                Change::Release(Name::parse(take_extension(input)?).ok_or(Malformed)?)
            }
            4 => Change::Proposal {
                rank: Codec::take(input)?,
                digest: Codec::take(input)?,
                value: take_optional(input)?,
            },
            5 => Change::Set { value: take_bytes(input)?, expiry: take_optional(input)? },
            6 => Change::Request,
            7 => Change::Flush,
            _ => return Err(Malformed),
        })
    }
}

/// Appends a change that protocol version 2 does not know, as a proposal of `value`. That version ignores the proposals for
/// the elements that have such changes.
fn put_extension(value: &[u8], out: &mut Vec<u8>) {
    (4_u8, ((Quality::Incomplete, 0_u32), 0_u64)).put(out);
    put_optional(out, Some(value));
}

fn take_extension<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], Malformed> {
    <(Rank, u64)>::take(input)?;
    take_optional(input)?.ok_or(Malformed)
}

/// The change of an element.
pub type NamedChange<'a> = (Name, Change<'a>);

/// A decoded operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation<'a> {
    /// The key.
    pub id: KeyId<'a>,
    /// The timestamp and the context.
    pub origin: Origin,
    /// The first change, which is the only one in most operations.
    pub(crate) first: Option<NamedChange<'a>>,
    /// The other changes, which are valid. They are decoded one at a time, because a large key has millions.
    rest: &'a [u8],
}

#[inline]
fn take_change<'a>(input: &mut &'a [u8]) -> Result<NamedChange<'a>, Malformed> {
    let name = Name::take(input)?;
    let change = Change::take(name.tag(), input)?;
    Ok((name, change))
}

impl<'a> Operation<'a> {
    /// Returns the operation with the encoded `changes`.
    pub(crate) fn new(
        id: KeyId<'a>,
        origin: Origin,
        mut changes: &'a [u8],
    ) -> Result<Operation<'a>, Malformed> {
        let first = (!changes.is_empty()).then(|| take_change(&mut changes)).transpose()?;
        let rest = changes;
        while !changes.is_empty() {
            let (tag, _) = Name::split(take_bytes(&mut changes)?).ok_or(Malformed)?;
            Change::take(tag, &mut changes)?;
        }
        Ok(Operation { id, origin, first, rest })
    }

    /// Returns the operation that deletes the key `id` in the same circumstances as this one.
    pub(crate) fn deletion_of<'k>(&self, id: KeyId<'k>) -> Operation<'k> {
        let first = Some((Tag::Deletions.name(), Change::Reset(Reset::default())));
        Operation { id, origin: self.origin.clone(), first, rest: &[] }
    }

    /// Iterates over the changes, in order.
    pub fn changes(&self) -> impl Iterator<Item = Cow<'_, NamedChange<'a>>> {
        let mut rest = self.rest;
        let later = std::iter::from_fn(move || take_change(&mut rest).ok());
        self.first.iter().map(Cow::Borrowed).chain(later.map(Cow::Owned))
    }

    /// Returns the only change, if there is exactly one.
    pub(crate) fn only_change(&self) -> Option<&Change<'a>> {
        self.first.as_ref().filter(|_| self.rest.is_empty()).map(|(_, change)| change)
    }

    /// Appends the entry of an operation whose changes `put_changes` writes.
    pub(crate) fn put(
        id: KeyId<'_>,
        origin: &Origin,
        out: &mut Vec<u8>,
        put_changes: impl FnOnce(&mut Vec<u8>),
    ) {
        let Origin { stamp, continues, .. } = *origin;
        Header { kind: EntryKind::Operation, continues, slot: id.slot, stamp }.put(out, |out| {
            id.put(out);
            origin.put_context(out);
            put_changes(out);
        });
    }

    /// Appends the entry, with the changes that `map` returns for those of the operation.
    pub fn encode(&self, out: &mut Vec<u8>, map: impl Fn(Change<'a>) -> Option<Change<'a>>) {
        Operation::put(self.id, &self.origin, out, |out| {
            for (name, change) in self.changes().map(Cow::into_owned) {
                if let Some(change) = map(change) {
                    change.put(&name, out);
                }
            }
        });
    }

    /// Decodes an entry of the kind [`EntryKind::Operation`].
    ///
    /// # Errors
    /// Returns an error if its body is truncated or invalid.
    pub fn decode(entry: &Entry<'a>) -> Result<Operation<'a>, Malformed> {
        let Header { continues, slot, stamp, .. } = entry.header;
        let mut body = entry.body;
        let id = KeyId::take(slot, &mut body)?;
        let origin = Origin::take_context(stamp, continues, &mut body)?;
        Operation::new(id, origin, body)
    }

    /// Returns whether the operation is a [flush](Change::Flush).
    pub(crate) fn is_flush(&self) -> bool {
        self.only_change() == Some(&Change::Flush)
    }
}
