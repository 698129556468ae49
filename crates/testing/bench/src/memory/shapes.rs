//! The datasets of the memory benchmark, in the [notation](super::requests) of its requests.
//!
//! The lengths in the datasets of applications vary, so that no result depends on where a size class ends.

/// A dataset. Its *items* are keys, or the elements of one key.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) name: &'static str,
    /// The number of items, in percent of `--keys`.
    pub(super) items_percent: u64,
    /// The name of an item, for which the requests have `{item}`.
    pub(super) item: &'static str,
    /// The requests that create an item, and those that a server without their commands gets instead.
    pub(super) create: &'static str,
    pub(super) fallback: Option<&'static str>,
    /// The requests that change an item without changing its number of elements.
    pub(super) update: &'static str,
    /// The requests that end the life of an item.
    pub(super) expire: &'static str,
}

/// Defines a dataset of strings, which an update overwrites.
const fn strings(name: &'static str, item: &'static str, create: &'static str) -> Shape {
    let expire = "PEXPIREAT {item} 1";
    Shape { name, items_percent: 100, item, create, fallback: None, update: create, expire }
}

/// Defines a dataset of small collections.
const fn collections(
    name: &'static str,
    item: &'static str,
    create: &'static str,
    update: &'static str,
) -> Shape {
    Shape { items_percent: 40, update, ..strings(name, item, create) }
}

/// An order, as JSON text.
macro_rules! json_document {
    () => {
        concat!(
            r#"{"order_id":{id:1},"status":"shipped","created_at":{ms},"#,
            r#""customer":{"name":"{text:8-20}","email":"{text:6-16}@example.com","verified":true},"#,
            r#""items":[{"sku":"{hex:8}","quantity":1,"price":{int:999}.99},"#,
            r#"{"sku":"{hex:8}","quantity":2,"price":{int:999}.49}]}"#,
        )
    };
}

const KEY: &str = "key:{id:12}";

/// All datasets: first those of applications, and then one or more for each data type.
#[rustfmt::skip]
pub(super) const SHAPES: &[Shape] = &[
    collections(
        "Session: hash of 6 fields with an expiry",
        "session:{hex:32}",
        "HSET {item} user_id {int:9999999} email {text:6-16}@example.com csrf_token {hex:32} locale en-GB \
         created_at {ms} last_seen_at {ms} | EXPIRE {item} 86400",
        "HSET {item} last_seen_at {ms} | EXPIRE {item} 86400",
    ),
    collections(
        "Hash of 3 fields, one of which expires",
        "user:{id:1}",
        "HSET {item} name {text:5-20} plan premium login_code {hex:16} | HEXPIRE {item} 86400 FIELDS 1 login_code",
        "HSET {item} login_code {hex:16} | HEXPIRE {item} 86400 FIELDS 1 login_code",
    ),
    collections(
        "Job: hash that grows in 3 steps",
        "jobs:emails:{id:1}",
        r#"HSET {item} name send-email data {"to":"{text:6-24}@example.com"} opts {"attempts":3} timestamp {ms} delay 0
           priority 0 | HSET {item} processedOn {ms} attemptsStarted 1 | HSET {item} finishedOn {ms} returnvalue null"#,
        "HINCRBY {item} attemptsStarted 1 | HSET {item} finishedOn {ms}",
    ),
    collections(
        "Hash of 4 fields with unique names",
        "devices:{id:1}",
        "HSET {item} current {ms} <3 {text:8-20} {ms}>",
        "HSET {item} current {ms}",
    ),
    Shape {
        update: "INCRBY {item} {int:50}",
        ..strings("Rate limiter: counter with an expiry", "limit:{text:4-20}:{id:1}", "INCR {item} | EXPIRE {item} 86400")
    },
    collections(
        "Sliding window: sorted set of 12 timestamps",
        "window:{id:1}",
        "ZADD {item} <6 {seconds} {ms}{hex:2}> | ZADD {item} <6 {seconds} {ms}{hex:2}> | EXPIRE {item} 86400",
        "ZADD {item} {seconds} {ms}{hex:2} | ZREMRANGEBYRANK {item} 0 0",
    ),
    strings("Token with an expiry", "token:{hex:32}", "SET {item} {text:8-32} EX 86400"),
    Shape {
        items_percent: 30,
        ..strings("Cached text of 200 to 800 bytes", "cache:{text:4-24}:{id:1}", "SET {item} {text:200-800} EX 86400")
    },
    Shape {
        items_percent: 4,
        ..strings("Cached page of 2 to 20 KB", "page:{text:4-24}:{id:1}", "SET {item} {text:2000-20000} EX 86400")
    },
    Shape {
        fallback: Some(concat!("SET {item} ", json_document!())),
        items_percent: 30,
        ..strings("JSON document of 12 values", "order:{id:1}", concat!("JSON.SET {item} $ ", json_document!()))
    },
    collections(
        "Tags: set of 5 words",
        "tags:{id:1}",
        "SADD {item} featured <4 {text:4-12}>",
        "SREM {item} featured | SADD {item} featured",
    ),
    collections(
        "Recent items: list of 15 integers",
        "recent:{id:1}",
        "LPUSH {item} <8 {int:999999999}> | LPUSH {item} <7 {int:999999999}>",
        "LPUSH {item} {int:999999999} | LTRIM {item} 0 14",
    ),
    strings("String of 64 bytes", KEY, "SET {item} {text:64-64}"),
    strings("String of 64 bytes with an expiry", KEY, "SET {item} {text:64-64} EX 86400"),
    strings("Integer", KEY, "SET {item} {int:499999}"),
    collections("Hash of 10 values of 16 bytes", KEY, "HSET {item} <10 f# {text:16-16}>", "HSET {item} f5 {text:16-16}"),
    collections(
        "Sorted set of 10 members of 8 bytes",
        KEY,
        "ZADD {item} <10 {int:99999} mem:000#>",
        "ZADD {item} {int:99999} mem:0005",
    ),
    collections("List of 10 elements of 16 bytes", KEY, "RPUSH {item} <10 {text:16-16}>", "LSET {item} 5 {text:16-16}"),
    collections("Set of 10 integers", KEY, "SADD {item} 0 <9 {int:999999}>", "SREM {item} 0 | SADD {item} 0"),
    Shape {
        expire: "SREM members {item}",
        ..strings("Member of 19 bytes in a large set", "member:{id:12}", "SADD members {item}")
    },
    Shape {
        expire: "ZREM members {item}",
        ..strings("Member of 19 bytes in a large sorted set", "member:{id:12}", "ZADD members {int:9999999} {item}")
    },
    Shape {
        update: "",
        expire: "XTRIM stream MAXLEN ~ {items}",
        ..strings("Entry of 2 fields in a large stream", "{id:1}-1", "XADD stream {item} sensor 12 value 3.14159")
    },
];
