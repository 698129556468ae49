//! Writes: what a local command has done to an element.
//!
//! The replication stream has the writes of each command. They omit the values, which a replica reads from the key.

use crate::codec::{Codec, Malformed};
use crate::counter::Sum;
use crate::element::Condition;
use crate::operation::Edit;

/// What a local command has done to an element.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// The element has a new value.
    Assign,
    /// The string has a new value, and a new expiry or none.
    Set,
    /// The score has a new value, which a condition has allowed.
    AssignIf(Condition),
    /// The element was removed. For [`Tag::Deletions`](crate::Tag::Deletions), all elements were.
    Remove,
    /// An expiry was explicitly removed.
    Persist,
    /// The element was incremented.
    Increment {
        /// The previous value.
        before: Option<Vec<u8>>,
        /// The increment.
        amount: Sum,
    },
    /// The value was modified in place.
    Edit(Box<Edit>),
    /// The digest of a disputed value is proposed to the other regions.
    ProposeDigest,
    /// A disputed value is proposed to the other regions.
    ProposeValue,
    /// The value is absent, although other regions may have one that their edits have created or retained. For an expiry,
    /// its key or member has [lapsed](crate::key), and the writes that follow remove it.
    Request,
    /// The value is unchanged, and the writer will not extend those of its [runs](crate::counter) that have ended.
    Release,
}

impl Codec for Write {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Write::Assign => out.push(0),
            Write::AssignIf(condition) => (1_u8, *condition).put(out),
            Write::Remove => out.push(2),
            Write::Persist => out.push(3),
            Write::Increment { before, amount } => {
                (4_u8, *amount).put(out);
                before.put(out);
            }
            Write::Edit(edit) => {
                out.push(5);
                edit.put(out);
            }
            Write::ProposeDigest => out.push(6),
            Write::ProposeValue => out.push(7),
            Write::Set => out.push(8),
            Write::Request => out.push(9),
            Write::Release => out.push(10),
        }
    }

    fn take(input: &mut &[u8]) -> Result<Write, Malformed> {
        Ok(match u8::take(input)? {
            0 => Write::Assign,
            1 => Write::AssignIf(Codec::take(input)?),
            2 => Write::Remove,
            3 => Write::Persist,
            4 => Write::Increment { amount: Codec::take(input)?, before: Codec::take(input)? },
            5 => Write::Edit(Box::new(Codec::take(input)?)),
            6 => Write::ProposeDigest,
            7 => Write::ProposeValue,
            8 => Write::Set,
            9 => Write::Request,
            10 => Write::Release,
            _ => return Err(Malformed),
        })
    }
}
