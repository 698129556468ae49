//! Which keys of a command have their values loaded before it runs, with tiered storage.
//!
//! This affects only speed: a handler that accesses any other cold value reads it under the shard lock.

use crate::args::Request;
use spec::{KeyFlag, KeySpec};

/// Whether a command accesses the values of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueUse {
    /// The command accesses the values, except those that it only overwrites or deletes.
    ByKeySpec,
    /// The command accesses only the existence, type, expiry or access time of keys.
    Never,
    /// SET, which accesses the value only with `GET` or a comparison.
    Set,
}

impl ValueUse {
    pub(crate) fn of(full_name: &str) -> ValueUse {
        match full_name {
            "set" => ValueUse::Set,
            "exists" | "touch" | "type" | "ttl" | "pttl" | "expiretime" | "pexpiretime"
            | "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" | "watch"
            | "object|idletime" | "object|freq" | "setnx" | "msetnx" | "msetex" => ValueUse::Never,
            _ => ValueUse::ByKeySpec,
        }
    }

    /// Returns whether `request` accesses the values of the keys that `keys` describes.
    pub(crate) fn accesses(self, keys: &KeySpec, request: Request<'_>) -> bool {
        let has = |flag| keys.flags.contains(&flag);
        let reads = |option: &[u8]| {
            option.eq_ignore_ascii_case(b"get")
                || option.get(..2).is_some_and(|start| start.eq_ignore_ascii_case(b"if"))
        };
        match self {
            ValueUse::ByKeySpec => {
                has(KeyFlag::Access) || !has(KeyFlag::Overwrite) && !has(KeyFlag::Remove)
            }
            ValueUse::Never => false,
            ValueUse::Set => (3..request.len()).any(|at| reads(request.argument(at))),
        }
    }
}
