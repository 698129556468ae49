//! Code shared by the hash field commands: parsing `FIELDS numfields field ...`, which either ends a command or appears
//! anywhere among its options (as in Redis 8.4), and removing expired fields on access.
//!
//! Only a primary removes expired fields, and it replicates the HDEL before the command's own effects. Replicas hide
//! expired fields from clients until that HDEL arrives; commands in the replication stream still see them.

use crate::numkeys::positive;
use engine::changes::Change;
use engine::{Args, CommandError, Context};
use std::collections::BTreeSet;
use values::{Hash, Kind};

/// Removes the given fields that have expired.
///
/// # Errors
/// Returns `WrongType` if the key is not a hash.
pub(crate) fn remove_expired<'a>(
    cx: &mut Context<'_>,
    key: &[u8],
    fields: impl Iterator<Item = &'a [u8]>,
) -> Result<(), CommandError> {
    let now = cx.keys.fields_now();
    let expires = cx.keys.expires();
    let Some(hash) = cx.keys.peek_at::<Hash>(key)? else { return Ok(()) };
    if !hash.may_have_expired(now) || !expires {
        return Ok(());
    }
    let mut seen = BTreeSet::new();
    let expired = fields.filter(|&field| hash.has_expired(field, now) && seen.insert(field));
    let expired: Vec<Vec<u8>> = expired.map(<[u8]>::to_vec).collect();
    if expired.is_empty() {
        return Ok(());
    }
    cx.keys.declare(key, || [Change::Metadata]);
    let removed = cx.keys.edit::<Hash, _>(key, |hash| {
        for field in &expired {
            hash.remove(field);
        }
        Ok(())
    })?;
    let emptied = removed.is_some_and(|edited| edited.removed);

    cx.effects.fields_expired(cx.node, cx.keys.db, key, Kind::Hash, &expired, emptied);
    Ok(())
}

/// Parses a trailing `FIELDS numfields field ...`.
///
/// # Errors
/// Returns the same errors as Redis for a missing keyword or an invalid count.
pub(super) fn named_fields<'a>(args: &mut Args<'a>) -> Result<Vec<&'a [u8]>, CommandError> {
    if !args.take_token("FIELDS") {
        return Err(CommandError::text(
            "ERR Mandatory argument FIELDS is missing or not at the right position",
        ));
    }
    if positive(args, "ERR Number of fields must be a positive integer")? != args.left() {
        return Err(CommandError::text(
            "ERR The `numfields` parameter must match the number of arguments",
        ));
    }
    Ok(args.arguments().collect())
}

/// The syntax of a command whose `FIELDS` block may be anywhere among its options, with the errors of that command.
pub(super) struct Syntax {
    /// The number of arguments per field.
    pub(super) width: usize,
    /// The error for an invalid count.
    pub(super) few: &'static str,
    /// The error for a block that lacks the count or the first field.
    pub(super) incomplete: &'static str,
}

impl Syntax {
    /// Parses the remaining arguments: options, which `option` consumes, and exactly one `FIELDS numfields` block.
    /// Returns the arguments of that block.
    ///
    /// # Errors
    /// Returns the same errors as Redis for an invalid argument or count, or the error from `option`.
    pub(super) fn fields_among<'a>(
        &self,
        args: &mut Args<'a>,
        mut option: impl FnMut(&mut Args<'a>) -> Result<bool, CommandError>,
    ) -> Result<Vec<&'a [u8]>, CommandError> {
        let mut fields = Vec::new();
        while let Some(word) = args.peek() {
            if !args.take_token("FIELDS") {
                if option(args)? {
                    continue;
                }
                let word = String::from_utf8_lossy(word);
                return Err(CommandError::Text(format!("ERR unknown argument: {word}")));
            }
            if !fields.is_empty() {
                return Err(CommandError::text("ERR FIELDS keyword specified multiple times"));
            }
            if args.left() < 2 {
                return Err(CommandError::text(self.incomplete));
            }
            let count = positive(args, self.few)?;
            if i32::try_from(count).is_err() {
                return Err(CommandError::text(self.few));
            }
            if count * self.width > args.left() {
                return Err(CommandError::text("ERR wrong number of arguments"));
            }
            fields.extend((0..count * self.width).filter_map(|_| args.next()));
        }
        if fields.is_empty() {
            return Err(CommandError::text("ERR missing FIELDS argument"));
        }
        Ok(fields)
    }
}

/// Replicates the command `verb key middle... FIELDS numfields field ...`.
pub(super) fn log_fields(
    cx: &mut Context<'_>,
    key: &[u8],
    verb: &[u8],
    middle: &[&[u8]],
    fields: &[&[u8]],
) {
    let mut digits = itoa::Buffer::new();
    let count = digits.format(fields.len()).as_bytes();
    let words = [&[verb, key], middle, &[b"FIELDS", count], fields].concat();
    cx.effects.log_instead(cx.keys.db, &words);
}

/// Replicates the removal of fields of `key`.
pub(super) fn log_removal(cx: &mut Context<'_>, key: &[u8], fields: &[&[u8]]) {
    let mut words: Vec<&[u8]> = vec![b"HDEL", key];
    words.extend(fields);
    cx.effects.log_instead(cx.keys.db, &words);
}
