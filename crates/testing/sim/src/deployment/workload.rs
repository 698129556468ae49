//! The commands of the clients. Every write adds a unique element to a collection, and every read returns a whole
//! collection. A read thus shows exactly which writes it has seen, and one checker serves all types.
//!
//! In a command, `@` stands for a hash tag and `%` for the element, which is `#` and a number.

use std::time::Duration;

/// One or more keys that retain the elements written to them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Collection {
    pub(super) name: &'static str,
    pub(super) write: &'static [&'static str],
    pub(super) read: &'static [&'static str],
    /// How often a read returns each element.
    pub(super) copies: usize,
    /// The time after which an element expires.
    pub(super) lifetime: Option<Duration>,
    /// The code of the error that a read returns while the collection does not exist.
    pub(super) absence: Option<&'static str>,
}

/// Moves an element within the queue, and blocks until there is one.
pub(super) const CONSUME: &str = "BLMOVE @jobs @done LEFT RIGHT 0.5";

/// Creates the index of [`SEARCH`].
pub(super) const CREATE_INDEX: &str = "FT.CREATE @index PREFIX 1 @document SCHEMA number NUMERIC";

/// Hashes that are read through a search index.
pub(super) const SEARCH: &Collection = &Collection {
    absence: Some("SEARCH_INDEX_NOT_FOUND"),
    ..plain(
        "index",
        &["HSET @document,% number 1"],
        &["FT.SEARCH @index * NOCONTENT LIMIT 0 10000"],
    )
};

/// The collections of every run.
pub(super) const COLLECTIONS: [&Collection; 12] = [
    &plain("string", &["APPEND @string %,"], &["GET @string"]),
    &plain("list", &["RPUSH @list %"], &["LRANGE @list 0 -1"]),
    &plain("set", &["SADD @set %"], &["SMEMBERS @set"]),
    &plain("hash", &["HINCRBY @hash % 1"], &["HKEYS @hash"]),
    &plain("sorted set", &["ZINCRBY @sorted 0.1 %"], &["ZRANGE @sorted 0 -1"]),
    &plain("stream", &["XADD @stream * element %"], &["XRANGE @stream - +"]),
    &plain(
        "queue",
        &["RPUSH @jobs %"],
        &["MULTI", "LRANGE @jobs 0 -1", "LRANGE @done 0 -1", "EXEC"],
    ),
    &Collection {
        copies: 2,
        ..plain(
            "transaction",
            &["MULTI", "APPEND @first %,", "APPEND @second %,", "EXEC"],
            &["MGET @first @second"],
        )
    },
    &Collection {
        copies: 2,
        ..plain(
            "script",
            &[
                "EVAL redis.call('APPEND',KEYS[1],ARGV[1]);redis.call('APPEND',KEYS[2],ARGV[1]) 2 @left @right %,",
            ],
            &["MGET @left @right"],
        )
    },
    // The element is the name of the consumer for which an entry is pending.
    &Collection {
        absence: Some("NOGROUP"),
        ..plain(
            "consumer group",
            &[
                "MULTI",
                "XGROUP CREATE @orders workers 0 MKSTREAM",
                "XADD @orders * item 1",
                "XREADGROUP GROUP workers % STREAMS @orders >",
                "EXEC",
            ],
            &["XPENDING @orders workers - + 10000"],
        )
    },
    &Collection {
        lifetime: Some(Duration::from_millis(300)),
        ..plain("expiring key", &["SET @session % PX 300"], &["GET @session"])
    },
    &Collection {
        lifetime: Some(Duration::from_millis(700)),
        ..plain("expiring fields", &["HSETEX @fields PX 700 FIELDS 1 % 1"], &["HKEYS @fields"])
    },
];

const fn plain(
    name: &'static str,
    write: &'static [&'static str],
    read: &'static [&'static str],
) -> Collection {
    Collection { name, write, read, copies: 1, lifetime: None, absence: None }
}

/// Fills in the placeholders of commands.
pub(super) fn expand(commands: &[&str], tag: &str, element: usize) -> Vec<String> {
    commands
        .iter()
        .map(|command| command.replace('@', tag).replace('%', &format!("#{element}")))
        .collect()
}

/// Returns the elements in the text of a reply.
pub(super) fn elements(reply: &str) -> Vec<usize> {
    reply
        .split([' ', ',', '\r', '\n'])
        .filter_map(|word| word.strip_prefix('#')?.parse().ok())
        .collect()
}
