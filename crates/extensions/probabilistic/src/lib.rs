//! Bloom and cuckoo filters, count-min sketches, Top-K and t-digests.
//!
//! Hashes, table layouts and RDB fields are those of Redis 8.8, so a value gives the same results after it has moved
//! between the two servers. Each type has a directory with its data structure, its external form and its commands.
//!
//! Invariants:
//! - A replica that applies the log holds the same value as its primary, whatever its own settings and memory are.
//! - Every table is approved by the [`engine::budget::Budget`] before it is allocated.
//! - No command publishes a keyspace event, as in Redis.

mod arguments;
mod bloom;
mod chunks;
mod count_min;
mod cuckoo;
mod filter;
mod murmur;
mod row;
mod settings;
mod tdigest;
#[cfg(test)]
mod tests;
mod top_k;

use engine::{Command, Extension};

/// The extension.
pub static EXTENSION: Extension = Extension {
    name: "bf",
    version: 80_800,
    commands: &COMMANDS,
    types: &[bloom::TYPE, cuckoo::TYPE, count_min::TYPE, top_k::TYPE, tdigest::TYPE],
    settings: settings::ROWS,
    ..Extension::EMPTY
};

const GROUPS: [&[Command]; 5] =
    [bloom::COMMANDS, cuckoo::COMMANDS, count_min::COMMANDS, top_k::COMMANDS, tdigest::COMMANDS];

const COMMANDS_LEN: usize =
    GROUPS[0].len() + GROUPS[1].len() + GROUPS[2].len() + GROUPS[3].len() + GROUPS[4].len();

/// The commands of all groups.
const COMMANDS: [&Command; COMMANDS_LEN] = {
    let mut all = [&GROUPS[0][0]; COMMANDS_LEN];
    let mut at = 0;
    let mut group = 0;
    let mut within = 0;
    while at < COMMANDS_LEN {
        all[at] = &GROUPS[group][within];
        (at, within) = (at + 1, within + 1);
        if within == GROUPS[group].len() {
            (group, within) = (group + 1, 0);
        }
    }
    all
};
