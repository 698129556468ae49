//! Keeps the log within what the voters can apply and store.
//!
//! A server joins only with the [`LogSettings`] of its primary. A voter can restart with another number of databases, which
//! is how a group changes that number, so the primary accepts writes only to the databases that all voters have.

use crate::error::JoinError;
use crate::words::{Words, checksum};
use std::fmt;

/// The settings that determine which logs a server can apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogSettings {
    pub(crate) databases: u64,
    /// A checksum of the renamed write commands. Their new names are secret.
    renames: u64,
}

/// The writes that a voter, or an entire group, cannot accept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Limits {
    /// The number of databases, if that restricts the primary.
    pub databases: Option<u64>,
    /// A larger dataset would leave no disk space for a rewrite of the log.
    pub is_short_of_space: bool,
}

impl LogSettings {
    /// Creates the settings of a server. `renames` lists its renamed write commands in a fixed order.
    pub fn new(databases: u64, renames: &str) -> LogSettings {
        LogSettings { databases, renames: checksum(renames) }
    }

    /// Checks that a server with these settings may join the group of `primary`.
    pub(crate) fn check(self, primary: LogSettings) -> Result<(), JoinError> {
        if self.databases != primary.databases {
            Err(JoinError::Databases { own: self.databases, primary: primary.databases })
        } else if self.renames != primary.renames {
            Err(JoinError::RenamedCommands)
        } else {
            Ok(())
        }
    }

    /// Returns `databases` if that is fewer than this server has.
    pub(crate) fn restriction(self, databases: Option<u64>) -> Option<u64> {
        databases.filter(|&count| count < self.databases)
    }

    pub(crate) fn read(words: &mut Words<'_>) -> Option<LogSettings> {
        words.take("+settings").then_some(())?;
        Some(LogSettings { databases: words.number()?, renames: words.number()? })
    }
}

impl fmt::Display for LogSettings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, " +settings {} {}", self.databases, self.renames)
    }
}

impl Limits {
    pub(crate) fn read(words: &mut Words<'_>) -> Limits {
        let databases = words.take("+databases").then(|| words.number()).flatten();
        Limits { databases, is_short_of_space: words.take("+short") }
    }
}

impl fmt::Display for Limits {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.databases.iter().try_for_each(|count| write!(out, " +databases {count}"))?;
        out.write_str(if self.is_short_of_space { " +short" } else { "" })
    }
}
