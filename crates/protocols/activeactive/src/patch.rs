//! Patches: the changes that active-active replication has made to one key, as logged in `REGION PATCH key patch`.
//!
//! A replica applies a patch with the same code as its primary, without knowing the merge rules.
//!
//! ```text
//! patch = step*          step = 0 name value?
//!                             | 1
//!                             | 2 name record?
//!                             | 3 index count bytes*
//!                             | 4 length
//!                             | 5 origin (name write)*
//!                             | 6 timestamp
//!                             | 7 assignment
//!                             | 8 command
//!                             | 9
//!                             | 10
//!                             | 11 entries
//! ```

use crate::codec::{Codec, Malformed, put_bytes, put_optional, take_bytes, take_optional};
use crate::operation::Origin;
use crate::{Assignment, Name, Stamp, Write};

/// One change.
#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    /// Sets or removes an element.
    Set(&'a Name, Option<&'a [u8]>),
    /// Deletes the value.
    Delete,
    /// Sets or removes a record.
    SetRecord(&'a Name, Option<&'a [u8]>),
    /// Replaces a number of positions, from an index on.
    Splice(usize, usize, &'a [Vec<u8>]),
    /// Stores the implicit positions of a list of this length.
    StorePositions(usize),
    /// Records the writes of the preceding command.
    Writes(&'a Origin, &'a [(Name, Write)]),
    /// Notes an operation of another region.
    Seen(Stamp),
    /// Replaces all records.
    SetAssignment(Assignment),
    /// Appends a command to the [history](crate::history).
    ExtendHistory(&'a [u8]),
    /// Replaces the history with a record for each element.
    ExpandHistory,
    /// Removes all records.
    ClearRecords,
    /// Appends local operations that name no key to the backlog.
    Operations(&'a [u8]),
}

impl Step<'_> {
    /// Appends the step to a patch.
    pub fn put(self, out: &mut Vec<u8>) {
        match self {
            Step::Set(name, value) | Step::SetRecord(name, value) => {
                out.push(if matches!(self, Step::Set(..)) { 0 } else { 2 });
                name.put(out);
                put_optional(out, value);
            }
            Step::Delete => out.push(1),
            Step::Splice(index, count, positions) => {
                out.push(3);
                for number in [index, count, positions.len()] {
                    (number as u64).put(out);
                }
                for position in positions {
                    put_bytes(out, position);
                }
            }
            Step::StorePositions(len) => (4_u8, len as u64).put(out),
            Step::Writes(origin, writes) => {
                out.push(5);
                origin.put(out);
                (writes.len() as u64).put(out);
                for write in writes {
                    write.put(out);
                }
            }
            Step::Seen(stamp) => (6_u8, stamp).put(out),
            Step::SetAssignment(assignment) => {
                out.push(7);
                out.extend_from_slice(&assignment.to_bytes());
            }
            Step::ExtendHistory(command) => {
                out.push(8);
                put_bytes(out, command);
            }
            Step::ExpandHistory => out.push(9),
            Step::ClearRecords => out.push(10),
            Step::Operations(entries) => {
                out.push(11);
                put_bytes(out, entries);
            }
        }
    }
}

/// Calls `visit` with each step of `patch`.
///
/// # Errors
/// Returns an error at the first step that is malformed, or that `visit` rejects.
pub fn read(
    mut patch: &[u8],
    mut visit: impl FnMut(Step<'_>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let input = &mut patch;
    let number = |input: &mut &[u8]| usize::try_from(u64::take(input)?).map_err(|_| Malformed);
    while let Some(&code) = input.split_off_first() {
        match code {
            0 => visit(Step::Set(&Name::take(input)?, take_optional(input)?))?,
            1 => visit(Step::Delete)?,
            2 => visit(Step::SetRecord(&Name::take(input)?, take_optional(input)?))?,
            3 => {
                let index = number(input)?;
                let count = number(input)?;
                let positions: Result<Vec<_>, _> =
                    (0..number(input)?).map(|_| Vec::take(input)).collect();
                visit(Step::Splice(index, count, &positions?))?;
            }
            4 => visit(Step::StorePositions(number(input)?))?,
            5 => {
                let origin = Origin::take(input)?;
                let writes: Result<Vec<_>, _> =
                    (0..number(input)?).map(|_| Codec::take(input)).collect();
                visit(Step::Writes(&origin, &writes?))?;
            }
            6 => visit(Step::Seen(Stamp::take(input)?))?,
            7 => {
                let assignment =
                    input.split_off(..Assignment::BYTES).and_then(Assignment::from_bytes);
                visit(Step::SetAssignment(assignment.ok_or(Malformed)?))?;
            }
            8 => visit(Step::ExtendHistory(take_bytes(input)?))?,
            9 => visit(Step::ExpandHistory)?,
            10 => visit(Step::ClearRecords)?,
            11 => visit(Step::Operations(take_bytes(input)?))?,
            _ => return Err(Malformed),
        }
    }
    Ok(())
}
