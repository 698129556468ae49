//! What Bloom and cuckoo filters share: errors, lookups, the SCANDUMP cursor and the replication of insertions.
//!
//! A dump is a header followed by the bytes of all tables in order. A cursor is 1 plus the number of bytes dumped so
//! far, so the cursor that accompanies a chunk marks its end.

use crate::chunks::Chunks;
use crate::row::{self, KEY};
use engine::{Args, CommandError, CommandResult, Context};
use rdb::DecodeError;
use spec::{Arg, CommandSpec, ReplyShape};
use values::ExtensionValue;

/// The longest chunk that SCANDUMP returns.
const DUMP_BYTES_MAX: usize = 16 << 20;

/// The errors of both filter types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FilterError {
    #[error("ERR not found")]
    NotFound,
    #[error("ERR item exists")]
    Exists,
    #[error("ERR Insufficient memory to create filter")]
    Memory,
    #[error("Unknown argument received")]
    UnknownOption,
    #[error("Bad capacity")]
    Capacity,
}

impl From<FilterError> for CommandError {
    fn from(error: FilterError) -> CommandError {
        CommandError::text(error.to_string())
    }
}

/// A type of filter.
pub(crate) trait Filter: ExtensionValue + Clone {
    /// The command that loads a dump.
    const LOAD_COMMAND: &'static [u8];
    /// The command that inserts the items after `ITEMS`.
    const INSERT_COMMAND: &'static [u8];
    /// What Redis adds to the size of the tables in its INFO command, for the filter and for each table.
    const OVERHEAD_BYTES: (usize, usize);

    /// Returns whether `item` may have been added.
    fn may_contain(&self, item: &[u8]) -> bool;

    /// Returns the first chunk of a dump.
    fn header(&self) -> Vec<u8>;

    /// Iterates over the tables, oldest first.
    fn tables(&self) -> impl Iterator<Item = &Chunks>;

    /// Returns the size that Redis reports.
    fn reported_bytes(&self) -> u64 {
        let (of_filter, of_table) = Self::OVERHEAD_BYTES;
        (of_filter + self.tables().map(|table| table.len() + of_table).sum::<usize>()) as u64
    }

    /// Returns the index of the table and the offset in it that `cursor` refers to.
    fn locate(&self, cursor: i64) -> Option<(usize, usize)> {
        let mut offset = usize::try_from(cursor).ok()?.checked_sub(1)?;
        for (index, table) in self.tables().enumerate() {
            match offset.checked_sub(table.len()) {
                Some(rest) => offset = rest,
                None => return Some((index, offset)),
            }
        }
        None
    }

    /// Returns the next cursor and the chunk at `cursor`, or `None` at the end of the dump.
    fn dump_chunk(&self, cursor: i64) -> Option<(i64, Vec<u8>)> {
        let (index, offset) = self.locate(cursor)?;
        let table = self.tables().nth(index)?;
        let bytes = table.read(offset..table.len().min(offset + DUMP_BYTES_MAX));
        Some((cursor + i64::try_from(bytes.len()).ok()?, bytes))
    }

    /// Returns the index of the table and the offset in it at which a chunk with the given `cursor` starts.
    fn locate_chunk(&self, cursor: i64, chunk: &[u8]) -> Option<(usize, usize)> {
        self.locate(cursor.checked_sub_unsigned(chunk.len() as u64)?)
    }

    /// Returns whether `chunk` fits at a position from [`Filter::locate_chunk`].
    fn fits(&self, index: usize, offset: usize, chunk: &[u8]) -> bool {
        self.tables().nth(index).is_some_and(|table| chunk.len() <= table.len() - offset)
    }
}

/// Returns the filter at `key` for a command that may change it, without counting a hit or miss.
pub(crate) fn peek<'a, T: ExtensionValue>(
    cx: &'a mut Context<'_>,
    key: &[u8],
) -> Result<Option<&'a T>, CommandError> {
    let typed = |entry| engine::keys::extension_value(entry)?.get();
    cx.keys.peek(key).map(|entry| typed(entry).ok_or(CommandError::WrongType)).transpose()
}

/// EXISTS: writes one boolean for each item. A key of another type counts as an empty filter, as in Redis.
pub(crate) fn exists<T: Filter>(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let filter = cx.keys.read_extension::<T>(args.key()?).unwrap_or_default();
    let tables = filter.map_or(0, |filter| filter.tables().count());
    crate::row::spend_on_items(cx.budget, args.arguments(), 1, 2 * tables)?;
    for item in args.arguments() {
        cx.reply.boolean(filter.is_some_and(|filter| filter.may_contain(item)));
    }
    Ok(())
}

/// MEXISTS.
pub(crate) fn exists_many<T: Filter>(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.reply.array(args.left() - 1);
    exists::<T>(cx, args)
}

/// Returns the template of the row of SCANDUMP.
pub(crate) const fn scan_dump_row(group: &'static str) -> CommandSpec {
    const ARGS: &[Arg] = &[KEY, Arg::integer("iterator")];
    CommandSpec {
        complexity: "O(N), where N is the size of the chunk.",
        flags: row::READ_FAST,
        args: ARGS,
        reply: &[ReplyShape::Array("The next iterator, which is 0 at the end, and the chunk.")],
        ..row::reader(group, "1.0.0")
    }
}

/// Returns the template of the row of LOADCHUNK.
pub(crate) const fn load_chunk_row(group: &'static str) -> CommandSpec {
    const ARGS: &[Arg] = &[KEY, Arg::integer("iterator"), Arg::bytes("data")];
    CommandSpec {
        complexity: "O(N), where N is the size of the chunk, or the capacity for the first chunk.",
        args: ARGS,
        ..row::writer(group, "1.0.0")
    }
}

/// Stores a new filter. Its parameters may come from settings, so it is logged as the header of its dump.
pub(crate) fn create<T: Filter>(cx: &mut Context<'_>, key: &[u8], filter: T) {
    cx.effects.log_instead(cx.keys.db, &[T::LOAD_COMMAND, key, b"1", &filter.header()]);
    cx.effects.changed_silently();
    cx.keys.put_extension(key, filter);
}

/// Logs the insertion of `items` instead of the command. This is necessary after [`create`], and if an item was
/// rejected for lack of memory, which a replica would accept.
pub(crate) fn log_insertion<'a, T: Filter>(
    cx: &mut Context<'_>,
    key: &'a [u8],
    items: impl Iterator<Item = &'a [u8]>,
) {
    let start = [T::INSERT_COMMAND, key, b"ITEMS"];
    let command: Vec<&[u8]> = start.into_iter().chain(items).collect();
    if command.len() > start.len() {
        cx.effects.log_instead(cx.keys.db, &command);
        cx.effects.changed_silently();
    }
}

/// Removes `N` bytes from the front of a header.
pub(crate) fn take<const N: usize>(header: &mut &[u8]) -> Option<[u8; N]> {
    let (field, rest) = header.split_first_chunk()?;
    *header = rest;
    Some(*field)
}

/// Converts an integer field of RDB data to a narrower type.
pub(crate) fn narrow<T: TryFrom<u64>>(field: Result<u64, DecodeError>) -> Result<T, DecodeError> {
    field?.try_into().map_err(|_| DecodeError("filter or sketch with a parameter out of range"))
}
