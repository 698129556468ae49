//! ACL categories. Most are derived from a command's group and flags; a row lists only the others.

use crate::{CommandSpec, Flag, Group};

/// An ACL category, as named in `COMMAND INFO` and in ACL rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names come from Redis and are self-explanatory")]
pub enum Category {
    Keyspace,
    Read,
    Write,
    Set,
    SortedSet,
    List,
    Hash,
    String,
    Array,
    Bitmap,
    HyperLogLog,
    Geo,
    Stream,
    PubSub,
    Admin,
    Fast,
    Slow,
    Blocking,
    Dangerous,
    Connection,
    Transaction,
    Scripting,
    Extension(&'static str),
}

impl Category {
    /// The built-in categories, in the same order as in Redis.
    pub const ALL: [Category; 22] = [
        Category::Keyspace,
        Category::Read,
        Category::Write,
        Category::Set,
        Category::SortedSet,
        Category::List,
        Category::Hash,
        Category::String,
        Category::Array,
        Category::Bitmap,
        Category::HyperLogLog,
        Category::Geo,
        Category::Stream,
        Category::PubSub,
        Category::Admin,
        Category::Fast,
        Category::Slow,
        Category::Blocking,
        Category::Dangerous,
        Category::Connection,
        Category::Transaction,
        Category::Scripting,
    ];

    /// Returns the name without the `@` prefix.
    pub const fn name(self) -> &'static str {
        match self {
            Category::Keyspace => "keyspace",
            Category::Read => "read",
            Category::Write => "write",
            Category::Set => "set",
            Category::SortedSet => "sortedset",
            Category::List => "list",
            Category::Hash => "hash",
            Category::String => "string",
            Category::Array => "array",
            Category::Bitmap => "bitmap",
            Category::HyperLogLog => "hyperloglog",
            Category::Geo => "geo",
            Category::Stream => "stream",
            Category::PubSub => "pubsub",
            Category::Admin => "admin",
            Category::Fast => "fast",
            Category::Slow => "slow",
            Category::Blocking => "blocking",
            Category::Dangerous => "dangerous",
            Category::Connection => "connection",
            Category::Transaction => "transaction",
            Category::Scripting => "scripting",
            Category::Extension(name) => name,
        }
    }
}

/// Returns the categories of `spec` without duplicates, in the same order as in Redis.
pub fn categories(spec: &CommandSpec) -> Vec<Category> {
    let flags = spec.flag_set();
    let mut found = spec.categories.to_vec();
    match spec.group {
        _ if spec.ungrouped => {}
        Group::Generic => found.push(Category::Keyspace),
        Group::String => found.push(Category::String),
        Group::Array => found.push(Category::Array),
        Group::Bitmap => found.push(Category::Bitmap),
        Group::Geo => found.push(Category::Geo),
        Group::Hash => found.push(Category::Hash),
        Group::HyperLogLog => found.push(Category::HyperLogLog),
        Group::List => found.push(Category::List),
        Group::Set => found.push(Category::Set),
        Group::SortedSet => found.push(Category::SortedSet),
        Group::Stream => found.push(Category::Stream),
        Group::PubSub => found.push(Category::PubSub),
        Group::Connection => found.push(Category::Connection),
        Group::Transactions => found.push(Category::Transaction),
        Group::Scripting => found.push(Category::Scripting),
        Group::Extension(name) => found.push(Category::Extension(name)),
        Group::Cluster | Group::Server => {}
    }
    if flags.has(Flag::Write) {
        found.push(Category::Write);
    }
    if flags.has(Flag::ReadOnly) && !matches!(spec.group, Group::Connection | Group::Scripting) {
        found.push(Category::Read);
    }
    if flags.has(Flag::Admin) {
        found.extend([Category::Admin, Category::Dangerous]);
    }
    if flags.has(Flag::PubSub) {
        found.push(Category::PubSub);
    }
    if flags.has(Flag::Blocking) {
        found.push(Category::Blocking);
    }
    found.push(if flags.has(Flag::Fast) { Category::Fast } else { Category::Slow });
    found.sort_unstable();
    found.dedup();
    found
}
