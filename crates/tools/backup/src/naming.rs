//! The names of the directories in a store, and of the objects whose contents change.

use crate::time;
use base::random::Random;
use base::{Millis, RunId};
use chrono::NaiveDateTime;

const NAME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";
/// The prefix of a shard's directory, which hexadecimal digits follow.
pub(crate) const SHARD: &str = "shard-";
const SHARD_DIGITS: usize = 12;

pub(crate) const BREAK: &str = "break";
pub(crate) const COMMANDS: &str = "commands";
pub(crate) const OWNER: &str = "owner";
pub(crate) const POSITION: &str = "position";
pub(crate) const VERIFIED: &str = "verified";
/// The objects that get revisions in a write-once bucket. `key.age` does not: the old passphrase would remain valid.
pub(crate) const REPLACEABLE: [&str; 5] = [BREAK, COMMANDS, OWNER, POSITION, VERIFIED];

/// The name of a backup whose snapshot was taken at `time`.
pub(crate) fn name(time: Millis) -> String {
    time::utc(time).format(NAME_FORMAT).to_string()
}

/// The inverse of [`name`].
pub(crate) fn time_of(name: &str) -> Option<Millis> {
    let time = NaiveDateTime::parse_from_str(name, NAME_FORMAT).ok()?;
    u64::try_from(time.and_utc().timestamp_millis()).ok().map(Millis)
}

/// Joins two parts of an object's name, either of which may be empty.
pub(crate) fn path(directory: &str, name: &str) -> String {
    match (directory, name) {
        ("", one) | (one, "") => one.to_owned(),
        _ => format!("{directory}/{name}"),
    }
}

/// A random name for the directory of a new shard.
pub(crate) fn new_shard() -> String {
    let id = RunId::generate(&mut Random::from_system()).to_string();
    format!("{SHARD}{}", id.get(..SHARD_DIGITS).unwrap_or_default())
}

/// Whether `name` is that of a shard's directory.
pub(crate) fn is_shard(name: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_hexdigit();
    name.strip_prefix(SHARD).is_some_and(|id| id.len() == SHARD_DIGITS && id.chars().all(is_digit))
}
