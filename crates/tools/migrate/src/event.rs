//! Everything that a step reports, as text or as one JSON object per line.

use base::output::{print_error, print_output};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum Event {
    /// What `check` found on one side.
    Inventory(Box<Inventory>),
    Note {
        message: String,
    },
    /// Something that does not carry over and needs attention.
    Warning {
        message: String,
    },
    /// Something that does not carry over and prevents the migration.
    Problem {
        message: String,
    },
    /// The result of `check`.
    Checked {
        problems: usize,
        warnings: usize,
    },
    Copying {
        from: String,
        to: String,
        method: Method,
    },
    Progress {
        step: String,
        keys: u64,
        total: u64,
        remaining_seconds: Option<u64>,
    },
    InSync {
        keys: u64,
    },
    /// The destination may not have the changes of this long.
    Lag {
        lag_ms: u64,
    },
    Rescan {
        reason: String,
    },
    Difference {
        db: u32,
        key: String,
        reason: String,
    },
    /// The result of `verify`.
    Verified {
        keys: u64,
        differences: u64,
    },
    StopWriters {
        side: String,
        quiet_seconds: u64,
    },
    /// The result of `cutover` and `rollback`. `pause_ms` is absent unless this command has stopped the writers.
    CutOver {
        serving: String,
        primaries: Vec<String>,
        pause_ms: Option<u64>,
        skipped_keys: u64,
    },
    Error {
        message: String,
    },
}

/// How a copy learns of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Method {
    Replication,
    Tracking,
    Notifications,
    /// Only a comparison of all keys finds the changes.
    Comparison,
}

/// The contents of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Inventory {
    pub(crate) side: String,
    pub(crate) version: String,
    pub(crate) primaries: Vec<String>,
    pub(crate) is_cluster: bool,
    pub(crate) keys: u64,
    pub(crate) used_memory: u64,
    /// The number of sampled keys of each type.
    pub(crate) types: BTreeMap<String, u64>,
    pub(crate) modules: Vec<String>,
    /// The number of calls of each command.
    pub(crate) commands: BTreeMap<String, u64>,
    /// The names of the users, settings, function libraries and indexes, by kind.
    pub(crate) definitions: BTreeMap<String, Vec<String>>,
}

impl Event {
    /// Returns whether the step has passed, if this is its last event.
    pub(crate) fn outcome(&self) -> Option<bool> {
        match self {
            Event::Verified { differences, .. } => Some(*differences == 0),
            Event::CutOver { .. } => Some(true),
            Event::Error { .. } => Some(false),
            _ => None,
        }
    }

    pub(crate) fn is_problem(&self) -> bool {
        matches!(self, Event::Problem { .. })
    }
}

impl fmt::Display for Method {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Method::Replication => "replication",
            Method::Tracking => "client tracking",
            Method::Notifications => "keyspace notifications",
            Method::Comparison => "comparing all keys",
        })
    }
}

impl fmt::Display for Inventory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Inventory { side, version, keys, .. } = self;
        let layout = if self.is_cluster { "cluster with the primaries" } else { "primary" };
        write!(out, "The {side}: {version}, {layout} {}", self.primaries.join(", "))?;
        write!(out, "\n  keys: {keys}, memory: {}", client::bytes(self.used_memory))?;
        let types = self.types.iter().map(|(name, count)| format!("{name} {count}")).collect();
        let mut lists = vec![
            ("sampled types".to_owned(), types),
            ("modules".to_owned(), self.modules.clone()),
            ("commands".to_owned(), self.commands.keys().cloned().collect()),
        ];
        lists.extend(self.definitions.clone());
        lists.retain(|(_, items)| !items.is_empty());
        lists.iter().try_for_each(|(name, items)| write!(out, "\n  {name}: {}", items.join(", ")))
    }
}

impl fmt::Display for Event {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Inventory(inventory) => inventory.fmt(out),
            Event::Note { message } => out.write_str(message),
            Event::Warning { message } => write!(out, "Warning: {message}"),
            Event::Problem { message } => write!(out, "Problem: {message}"),
            Event::Error { message } => write!(out, "Error: {message}"),
            Event::Checked { problems, warnings } => {
                write!(out, "Problems: {problems}, warnings: {warnings}")
            }
            Event::Copying { from, to, method } => {
                write!(out, "Copying from {from} to {to}, and following changes by {method}")
            }
            Event::Progress { step, keys, total, remaining_seconds } => {
                write!(out, "{step}: {keys} of about {total} keys")?;
                remaining_seconds.map_or(Ok(()), |seconds| write!(out, ", about {seconds} s left"))
            }
            Event::InSync { keys } => write!(out, "In sync after copying {keys} keys"),
            Event::Lag { lag_ms } => write!(out, "The copy is {} s behind", lag_ms / 1_000),
            Event::Rescan { reason } => write!(out, "Scanning again: {reason}"),
            Event::Difference { db, key, reason } => write!(out, "db {db}, \"{key}\": {reason}"),
            Event::Verified { keys, differences: 0 } => {
                write!(out, "Verification passed: {keys} keys compared")
            }
            Event::Verified { keys, differences } => write!(
                out,
                "Verification failed: {keys} keys compared, differences and problems: {differences}. Any key that differed has been \
                 copied again"
            ),
            Event::StopWriters { side, quiet_seconds } => write!(
                out,
                "Stop all writers now: the {side} cannot be made read-only. Waiting until it has received no write \
                 command for {quiet_seconds} s"
            ),
            Event::CutOver { serving, primaries, pause_ms, skipped_keys } => {
                out.write_str("The cutover is complete")?;
                pause_ms.map_or(Ok(()), |pause| write!(out, ", after a pause of {pause} ms"))?;
                if *skipped_keys > 0 {
                    write!(out, ", WITHOUT {skipped_keys} skipped keys")?;
                }
                write!(out, ". Point the clients at the {serving}: {}", primaries.join(", "))
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    Json,
}

impl Format {
    /// Prints `event`. A step continues even if its output is closed.
    pub(crate) fn print(self, event: &Event) {
        let _ = match (self, event) {
            (Format::Json, _) => print_output(&json_line(event)),
            (Format::Text, Event::Error { .. }) => print_error(&text_line(event)),
            (Format::Text, _) => print_output(&text_line(event)),
        };
    }
}

/// Names come from the servers, so their control characters must not reach a terminal.
fn text_line(event: &Event) -> String {
    let is_layout = matches!(event, Event::Inventory(_));
    let is_hidden = |character: char| character.is_control() && !(is_layout && character == '\n');
    event.to_string().replace(is_hidden, "?") + "\n"
}

pub(crate) fn json_line(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default() + "\n"
}
