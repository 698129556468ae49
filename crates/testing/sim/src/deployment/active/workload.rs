//! The commands of the clients. In a command, `@` stands for a key or its prefix, and `%` for a value.
//!
//! Each write to a [`Collection`] adds a token that is unique in its key. The replies to reads, removals and overwrites
//! thus show exactly which writes they have seen.

use crate::deployment::workload::elements;

/// The number of tokens that a key can have: the digits of a counter.
pub(super) const TOKENS_MAX: usize = 31;

/// How a key holds its tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Token `n` is the element `#n`.
    Elements,
    /// Token `n` is an increment of 4 to the power of `n`, so that a repeated increment is not mistaken for another.
    Counter,
    /// The value is the latest token. A write returns the token that it replaces.
    Register,
}

/// A kind of key whose writes the ledger checks.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Collection {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) write: &'static [&'static str],
    pub(super) read: &'static str,
    /// A command that returns the tokens that it removes.
    pub(super) remove: Option<&'static str>,
}

pub(super) const COLLECTIONS: [&Collection; 8] = [
    &collection("counter", Kind::Counter, &["INCRBY @ %"], "GET @", None),
    &collection("reset-counter", Kind::Counter, &["INCRBY @ %"], "GET @", Some("GETDEL @")),
    &collection("field-counter", Kind::Counter, &["HINCRBY @ count %"], "HGET @ count", None),
    &collection("set", Kind::Elements, &["SADD @ %"], "SMEMBERS @", Some("SPOP @")),
    &collection("list", Kind::Elements, &["RPUSH @ %"], "LRANGE @ 0 -1", Some("LPOP @")),
    &collection("sorted-set", Kind::Elements, &["ZADD @ 1 %"], "ZRANGE @ 0 -1", Some("ZPOPMIN @")),
    &collection("string", Kind::Register, &["SET @ % GET"], "GET @", None),
    &collection(
        "field",
        Kind::Register,
        &["MULTI", "HGET @ value", "HSET @ value %", "EXEC"],
        "HGET @ value",
        None,
    ),
];

/// Writes of which only the convergence is checked. Some fail, depending on the type and existence of their key.
pub(super) const UNCHECKED_WRITES: [&str; 35] = [
    "SETBIT @bitmap % 1",
    "APPEND @text %",
    "PFADD @visitors %",
    "BF.ADD @filter %",
    r#"JSON.SET @document $ {"count":0,"name":%}"#,
    "JSON.SET @document $.name %",
    "JSON.NUMINCRBY @document $.count 1",
    "TS.ADD @series % % ON_DUPLICATE LAST",
    "XADD @stream * value %",
    "XADD @stream MAXLEN 5 * value %",
    "LPUSH @queue %",
    "RPUSH @queue % %",
    "LSET @queue 0 %",
    "LTRIM @queue 0 5",
    "LMOVE @queue @done LEFT RIGHT",
    "ZADD @scores GT % best",
    "INCRBYFLOAT @float 0.%",
    "SET @session % PX %",
    "HSETEX @fields PX % FIELDS 1 first %",
    "HSET @fields first % second %",
    "PEXPIRE @mixed %",
    "EXPIRE @mixed 9%000",
    "PERSIST @mixed",
    "SET @mixed %",
    "SADD @mixed %",
    "HINCRBY @mixed count %",
    // A command is split at spaces, so the script has tabs.
    "EVAL for\ti=1,%\tdo\tredis.call('SADD',KEYS[1],i)end 1 @large",
    "COPY @large @mixed REPLACE",
    "SPOP @large %",
    "UNLINK @large",
    "ACL SETUSER reader on >% +@read",
    "RENAME @mixed @renamed",
    "RENAME @queue @mixed",
    "DEL @mixed @bitmap @visitors @document",
    "DEL @text @filter @series @stream @fields",
];

const fn collection(
    name: &'static str,
    kind: Kind,
    write: &'static [&'static str],
    read: &'static str,
    remove: Option<&'static str>,
) -> Collection {
    Collection { name, kind, write, read, remove }
}

impl Kind {
    /// Returns the argument that writes a token.
    pub(super) fn encode(self, token: usize) -> String {
        if self == Kind::Counter { (1_u64 << (2 * token)).to_string() } else { format!("#{token}") }
    }

    /// Returns the tokens in the text of a reply, each as often as it occurs.
    pub(super) fn decode(self, reply: &str) -> Vec<usize> {
        if self != Kind::Counter {
            return elements(reply);
        }
        // A negative sum has a digit that no token has.
        let sum = reply.parse().unwrap_or(0_i64).cast_unsigned();
        let copies = |token| (0..sum >> (2 * token) & 3).map(move |_| token);
        (0..=TOKENS_MAX).flat_map(copies).collect()
    }
}

/// Fills in the placeholders of a command.
pub(super) fn expand(command: &str, key: &str, value: impl std::fmt::Display) -> String {
    command.replace('@', key).replace('%', &value.to_string())
}
