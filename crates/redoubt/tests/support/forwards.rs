//! Helpers for the tests of forwarding in a cluster.

/// Keys in the slots of three different nodes: 866, 7365 and 12182.
pub const KEYS: [&str; 3] = ["hello", "{c}", "foo"];
