//! Marks the commands that a restore sends, so that they can be recognized in the log of a backup of the same servers.
//!
//! The mark is the capitalization of the command name, which Redoubt, Redis and Valkey ignore but replicate. Unlike a separate
//! marker, it requires no permission, and neither an interruption nor another client's write can separate it from its command.

pub(crate) const DEL: &[u8] = b"dEl";
pub(crate) const FLUSHALL: &[u8] = b"fLuShAlL";
pub(crate) const FUNCTION: &[u8] = b"fUnCtIoN";
pub(crate) const RESTORE: &[u8] = b"rEsToRe";
/// The policy of the FUNCTION RESTORE without libraries that ends a restore. It changes nothing, but is replicated.
pub(crate) const END_POLICY: &[u8] = b"APPEND";
/// The suffix of the keys and search indexes that a restore creates temporarily.
pub(crate) const PROBE_SUFFIX: &[u8] = b":redoubt-restore-probe";

/// The purpose of a command in a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RestoreStep {
    /// Tests whether the servers accept a value or an index.
    Probe,
    /// Deletes keys for `--flush`.
    Flush,
    Write,
    /// Follows the last write of a successful restore.
    End,
}

impl RestoreStep {
    /// Classifies a command of the log. Returns `None` unless a restore has sent it.
    pub(crate) fn of(command: &[Vec<u8>]) -> Option<RestoreStep> {
        if command.get(1).is_some_and(|name| name.ends_with(PROBE_SUFFIX)) {
            return Some(RestoreStep::Probe);
        }
        match (command.first()?.as_slice(), command.last()?.as_slice()) {
            (DEL | FLUSHALL, _) => Some(RestoreStep::Flush),
            (FUNCTION, END_POLICY) => Some(RestoreStep::End),
            (FUNCTION | RESTORE, _) => Some(RestoreStep::Write),
            _ => None,
        }
    }
}
