//! Searches the log: `redoubt backup log` prints its commands, and `restore --before` finds the last one that matches.
//!
//! The commands of an earlier restore never match, so that repeating a restore selects the same state.

use crate::archive::{self, Backup, SNAPSHOT};
use crate::marks::RestoreStep;
use crate::naming;
use crate::output::{self, render};
use crate::renames::Renames;
use crate::segment::Command;
use crate::selection::Selection;
use crate::store::Store;
use crate::time::{self, Moment};
use crate::{replay, restore};
use base::{Millis, Offset};
use rdb::Fields;
use regex_lite::RegexBuilder;
use std::io::{self, BufReader, ErrorKind, Write};
use std::ops::RangeInclusive;

/// The number of bytes of an argument that are printed.
const ARGUMENT_BYTES_MAX: usize = 256;

/// A command name and arguments that a command must have, in any position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    name: Vec<u8>,
    arguments: Vec<Vec<u8>>,
    /// The database that the command must be able to change, if any.
    db: Option<u32>,
}

/// A command that matches a pattern.
pub(crate) struct Match {
    /// The state before the command, or before its transaction.
    pub(crate) selection: Selection,
    /// The command as `backup log` prints it.
    pub(crate) line: String,
}

/// The options of `redoubt backup log`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    pub(crate) grep: Option<String>,
    pub(crate) from: Option<Moment>,
    pub(crate) to: Option<Moment>,
}

/// A command with its context.
pub(crate) struct Entry<'a> {
    pub(crate) time: Millis,
    pub(crate) db: u64,
    pub(crate) command: Command<'a>,
    /// The command with its original name, if it is renamed.
    original: Option<Vec<Vec<u8>>>,
}

/// Normalizes a command name. UNLINK counts as DEL, because the server may replicate one as the other.
fn canonical(name: &[u8]) -> Vec<u8> {
    if name.eq_ignore_ascii_case(b"UNLINK") { b"DEL".to_vec() } else { name.to_ascii_uppercase() }
}

impl Pattern {
    /// Parses a command line in the syntax of `redis-cli`, such as `DEL "my key"`.
    pub(crate) fn parse(text: &str) -> Option<Pattern> {
        let mut arguments = resp::inline::split(text.as_bytes()).ok()?.into_iter();
        Some(Pattern {
            name: canonical(&arguments.next()?),
            arguments: arguments.collect(),
            db: None,
        })
    }

    /// Restricts the pattern to the commands that can change the database `db`.
    pub(crate) fn in_database(self, db: Option<u32>) -> Pattern {
        let spans_databases = matches!(&self.name[..], b"FLUSHALL" | b"SWAPDB" | b"MOVE" | b"COPY");
        Pattern { db: db.filter(|_| !spans_databases), ..self }
    }

    fn matches(&self, command: &[Vec<u8>]) -> bool {
        command.split_first().is_some_and(|(name, arguments)| {
            canonical(name) == self.name
                && self.arguments.iter().all(|wanted| arguments.contains(wanted))
        })
    }

    /// Returns whether the command deletes entire databases.
    pub(crate) fn is_flush(&self) -> bool {
        matches!(&self.name[..], b"FLUSHALL" | b"FLUSHDB")
    }

    pub(crate) fn not_found(&self) -> String {
        let command = render(
            &[std::slice::from_ref(&self.name), &self.arguments].concat(),
            ARGUMENT_BYTES_MAX,
        );
        let db = self.db.map(|db| format!(" in database {db}")).unwrap_or_default();
        format!(
            "the log has no command that matches `{command}`{db}; search it with `redoubt backup log --grep`"
        )
    }
}

impl Entry<'_> {
    /// Returns the command as it was replicated and, if it is renamed, with its original name.
    fn forms(&self) -> impl Iterator<Item = &[Vec<u8>]> {
        [self.command.arguments].into_iter().chain(self.original.as_deref())
    }

    /// Returns the command with its original name.
    pub(crate) fn arguments(&self) -> &[Vec<u8>] {
        self.original.as_deref().unwrap_or(self.command.arguments)
    }

    fn restore_step(&self) -> Option<RestoreStep> {
        RestoreStep::of(self.command.arguments)
    }

    fn line(&self, shard: &str) -> String {
        let mut command = render(self.arguments(), ARGUMENT_BYTES_MAX);
        if self.restore_step().is_some() {
            let (name, rest) = command.split_once(' ').unwrap_or((&command, ""));
            command = format!("{} {rest} # sent by a restore", name.to_ascii_uppercase());
        }
        format!(
            "{} {} {command}",
            time::millis(self.time),
            naming::path(shard, &format!("db{}", self.db))
        )
    }
}

/// Reads the auxiliary fields of the snapshot of the backup whose directory is `store`.
pub(crate) fn snapshot_fields(store: &Store) -> io::Result<Fields> {
    let snapshot = store.read(SNAPSHOT).map_err(|error| store.failed("read", SNAPSHOT, &error))?;
    Ok(Fields::of_head(BufReader::new(snapshot)).0)
}

/// Visits the commands of `backup` up to the time `until`, except SELECT.
pub(crate) fn scan(
    store: &Store,
    backup: &Backup,
    until: Millis,
    mut visit: impl FnMut(Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    if backup.segments.is_empty() {
        return Ok(());
    }
    let store = store.within(&backup.name);
    let mut db = restore::stream_db(&snapshot_fields(&store)?);
    let renames = Renames::load(&store)?;
    let last = backup.segments.iter().find(|segment| segment.time > until);
    let range =
        backup.snapshot.position.offset..last.map_or(backup.end.offset, |segment| segment.to);
    replay::read(&store, &backup.segments, range, |chunk| {
        chunk.commands(|command| match command.arguments {
            [name, number] if name.eq_ignore_ascii_case(b"SELECT") => {
                db = str::from_utf8(number)
                    .ok()
                    .and_then(|number| number.parse().ok())
                    .unwrap_or(db);
                Ok(())
            }
            _ if chunk.time <= until => {
                let original = renames.undo(command.arguments);
                visit(Entry { time: chunk.time, db, command, original })
            }
            _ => Ok(()),
        })
    })
}

/// Finds the last command up to `until` that matches `pattern`.
pub(crate) fn last(
    store: &Store,
    pattern: &Pattern,
    until: Option<Moment>,
) -> Result<Option<Match>, String> {
    let until = until.map_or(Millis(u64::MAX), |moment| moment.last);
    let search = || {
        for name in
            archive::names(store)?.iter().rev().filter(|name| naming::time_of(name) <= Some(until))
        {
            let Some(backup) = Backup::load(store, name)? else { continue };
            // The missing part may hold a later match.
            if let Some(damage) = backup.log_damage().filter(|_| backup.end.time < until) {
                let name = store.path(name);
                return Err(io::Error::other(format!(
                    "the backup {name} has a {damage}; add --to to search before it"
                )));
            }
            let mut found = None;
            let mut skipped = None;
            scan(store, &backup, until, |entry| {
                if pattern.db.is_none_or(|db| entry.db == u64::from(db))
                    && entry.forms().any(|command| pattern.matches(command))
                {
                    let line = entry.line(&store.path(""));
                    match entry.restore_step() {
                        Some(_) => skipped = Some(line),
                        None => {
                            (found, skipped) =
                                (Some((entry.command.boundary, entry.time, line)), None);
                        }
                    }
                }
                Ok(())
            })?;
            if let Some(line) = skipped {
                output::warn(&format!("Ignoring {line}"));
            }
            if let Some((end, time, line)) = found {
                return Ok(Some(Match {
                    selection: Selection::new(store, backup, end, time),
                    line,
                }));
            }
        }
        Ok(None)
    };
    search().map_err(|error| error.to_string())
}

/// Returns the time at which a restore started to delete keys, if no restore has been completed between then and `selection`.
pub(crate) fn unfinished_restore(selection: &Selection) -> Result<Option<Millis>, String> {
    let Selection { store, backup, end, .. } = selection;
    let mut start = None;
    let read =
        replay::read(store, &backup.segments, backup.snapshot.position.offset..*end, |chunk| {
            chunk.commands(|command| {
                match RestoreStep::of(command.arguments) {
                    Some(RestoreStep::Flush) => start = start.or(Some(chunk.time)),
                    Some(RestoreStep::End) => start = None,
                    _ => {}
                }
                Ok(())
            })
        });
    read.map(|()| start).map_err(|error| error.to_string())
}

/// Prints the commands that `filter` selects, one shard after another.
pub(crate) fn print(store: &Store, shards: &[String], filter: &Filter) -> Result<(), String> {
    let grep = filter
        .grep
        .as_ref()
        .map(|pattern| RegexBuilder::new(pattern).case_insensitive(true).build());
    let grep = grep.transpose().map_err(|error| format!("invalid pattern for --grep: {error}"))?;
    let times = filter.from.map_or(Millis(0), |from| from.first)
        ..=filter.to.map_or(Millis(u64::MAX), |to| to.last);
    // Empty output would suggest that the backups have no such command.
    if shards
        .iter()
        .all(|shard| archive::names(&store.within(shard)).is_ok_and(|names| names.is_empty()))
    {
        return Err("Cannot read the log: the store has no backups; check its address".to_owned());
    }
    let mut output = io::BufWriter::new(io::stdout().lock());
    let printed = shards.iter().try_for_each(|shard| {
        entries(&store.within(shard), &times, |entry| {
            let is_match = |grep: &regex_lite::Regex| {
                entry.forms().any(|command| grep.is_match(&render(command, usize::MAX)))
            };
            if grep.as_ref().is_none_or(is_match) {
                writeln!(output, "{}", entry.line(shard))
            } else {
                Ok(())
            }
        })
    });
    match printed.and_then(|()| output.flush()) {
        // A reader such as `head` has seen enough.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result.map_err(|error| error.to_string()),
    }
}

/// Visits each command in `times` once, although the logs of consecutive backups overlap.
fn entries(
    store: &Store,
    times: &RangeInclusive<Millis>,
    mut visit: impl FnMut(Entry<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let mut previous: Option<Backup> = None;
    for name in
        archive::names(store)?.iter().filter(|name| naming::time_of(name) <= Some(*times.end()))
    {
        let Some(backup) = Backup::load(store, name)? else { continue };
        let overlapping =
            previous.as_ref().filter(|previous| previous.shares_history_with(&backup));
        let seen = overlapping.map_or(Offset(0), |previous| previous.end.offset);
        // The snapshot records the database in which the log starts.
        if backup.has_snapshot && backup.end.time >= *times.start() {
            scan(store, &backup, *times.end(), |entry| {
                if entry.command.boundary >= seen && times.contains(&entry.time) {
                    visit(entry)
                } else {
                    Ok(())
                }
            })?;
        }
        if let Some(damage) = backup.damage() {
            output::warn(&format!("The backup {} has a {damage}", store.path(name)));
        }
        if backup.has_snapshot && backup.end.offset >= seen {
            previous = Some(backup);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(text: &str) -> Vec<Vec<u8>> {
        text.split('|').map(|argument| argument.as_bytes().to_vec()).collect()
    }

    #[test]
    fn a_pattern_matches_the_name_and_its_arguments_in_any_position() {
        for (pattern, arguments, expected) in [
            ("flushall", "FLUSHALL|ASYNC", true),
            ("FLUSHALL", "flushdb", false),
            ("DEL a", "unlink|b|a", true),
            ("DEL a", "DEL|ab", false),
            ("DEL A", "DEL|a", false),
            ("DEL \"a b\"", "DEL|a b", true),
            ("DEL del", "del|a", false),
        ] {
            assert_eq!(
                Pattern::parse(pattern).unwrap().matches(&command(arguments)),
                expected,
                "{pattern}"
            );
        }
        assert_eq!(Pattern::parse(" "), None);
    }

    #[test]
    fn a_command_is_printed_on_one_line_without_control_characters() {
        assert_eq!(
            render(&command("SET|a b||\x1b[2J\n|abcdefghi"), 8),
            r#"SET "a b" "" "\x1b[2J\n" abcdefgh...(9 bytes)"#
        );
    }
}
