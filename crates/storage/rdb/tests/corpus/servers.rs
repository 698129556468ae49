//! Snapshots written by the server versions in their names after executing [`SETUP_COMMANDS`], and the replies that a client is
//! expected to get from the loaded data.
//!
//! Versions in between write no other encodings, and Valkey 7.2 writes the same as Redis 7.2. Later versions of Redoubt
//! must always be able to open the files of `redoubt-45a0b29`: its snapshot, and the base and incremental file of its
//! AOF.

#![allow(dead_code, reason = "not every test uses everything")]

/// Commands and their expected replies as space-separated text.
pub type Checks = &'static [(&'static str, &'static str)];

/// A server's name, its snapshot in hexadecimal, and the checks for its contents.
pub type Snapshot = (&'static str, &'static str, &'static [Checks]);

/// The snapshots.
pub const SNAPSHOTS: [Snapshot; 12] = [
    ("redis-5.0.6", include_str!("servers/redis-5.0.6.hex"), &[COMMON, MORE]),
    ("redis-6.2.6", include_str!("servers/redis-6.2.6.hex"), &[COMMON, MORE]),
    ("redis-7.0.15", include_str!("servers/redis-7.0.15.hex"), &[COMMON, MORE]),
    ("redis-7.2.11", include_str!("servers/redis-7.2.11.hex"), &[COMMON, MORE]),
    ("redis-7.4.7", include_str!("servers/redis-7.4.7.hex"), &[COMMON, MORE, FIELDS]),
    ("redis-8.2.3", include_str!("servers/redis-8.2.3.hex"), &[COMMON, MORE, FIELDS]),
    ("redis-8.6.2", include_str!("servers/redis-8.6.2.hex"), &[COMMON, MORE, FIELDS, PRODUCED]),
    (
        "redis-8.8.0",
        include_str!("servers/redis-8.8.0.hex"),
        &[COMMON, MORE, FIELDS, PRODUCED, RELEASED],
    ),
    ("valkey-8.1.1", include_str!("servers/valkey-8.1.1.hex"), &[COMMON, MORE]),
    ("valkey-9.1.0", include_str!("servers/valkey-9.1.0.hex"), &[COMMON, MORE, FIELDS]),
    ("redoubt-45a0b29", include_str!("servers/redoubt-45a0b29.hex"), &[COMMON, FIELDS]),
    ("redoubt-45a0b29-base", BASE, &[COMMON, FIELDS]),
];

/// An AOF base file written by `redoubt-45a0b29`.
pub const BASE: &str = include_str!("servers/redoubt-45a0b29-base.hex");

/// The incremental file that follows `BASE`.
pub const INCREMENT: &str = include_str!("servers/redoubt-45a0b29-increment.hex");

/// The commands that created the data. A line in parentheses names the servers that executed the following lines.
/// `LONG` is `0123456789` repeated 7 times.
pub const SETUP_COMMANDS: &str = "
    SET text hello
    SET int 12345
    SET number-text 3000000000
    SET repeated (30 times abcd)
    SET ends v
    PEXPIREAT ends 4102444800000
    RPUSH list a 1 -70000
    RPUSH long-list first (9000 times x, by redoubt 300 times) last
    SADD ints 3 1 200
    SADD words a b 7
    SADD word-table a LONG
    HSET hash f v n 1
    HSET hash-table f LONG
    ZADD zset 1 a 2.5 b
    ZADD zset-table 1 LONG -inf low inf high 0.5 x
    XADD stream 1-1 f v
    XADD stream 2-0 f w
    XADD stream 3-0 other x more y
    XADD stream 4-0 f gone
    XDEL stream 4-0
    XGROUP CREATE stream g 0
    XREADGROUP GROUP g alice COUNT 1 STREAMS stream >
    XREADGROUP GROUP g bob COUNT 1 STREAMS stream >
    SETBIT bits 7 1
    SELECT 3
    SET other-db here
    SELECT 0

(all but redoubt)
    CONFIG SET maxmemory-policy allkeys-lfu
    CONFIG SET stream-node-max-entries 2
    MSET i8 -1 i16 -300 i32 -70000 i64 -9223372036854775808
    SADD wide 70000 -1
    SADD widest 1099511627776 5
    XADD blocks 1-0 f a
    XADD blocks 2-0 f b
    XADD blocks 3-0 f c
    XADD blocks 4-0 f d
    XADD blocks 5-0 f e
    XDEL blocks 1-0 4-0
    XADD hollow 9-9 f v
    XDEL hollow 9-9
    XGROUP CREATE hollow g 0

(those of 7.0 and later)
    FUNCTION LOAD (a library)

(Redis 7.4 and later, Valkey 9, redoubt)
    HSET fields f v g w
    HPEXPIREAT fields 4102444800000 FIELDS 1 g
    HSET field-table f LONG g w
    HPEXPIREAT field-table 4102444800000 FIELDS 1 f

(Redis 8.6 and later)
    XADD produced 1-0 f v
    XIDMPRECORD produced producer message 1-0

(Redis 8.8)
    XADD given-back 1-0 f v
    XGROUP CREATE given-back g 0
    XREADGROUP GROUP g alice STREAMS given-back >
    XNACK given-back g FAIL IDS 1 1-0
    ARSET array 5 five
    VADD vectors VALUES 2 1 0 v";

/// The checks for all snapshots.
const COMMON: Checks = &[
    ("get text", "hello"),
    ("incr int", "12346"),
    ("incr number-text", "3000000001"),
    ("strlen repeated", "120"),
    ("getrange repeated 112 -1", "abcdabcd"),
    ("pexpiretime ends", "4102444800000"),
    ("lrange list 0 -1", "a 1 -70000"),
    ("llen long-list", "3"),
    ("lindex long-list -1", "last"),
    ("smismember ints 1 3 200 7", "1 1 1 0"),
    ("smismember words a b 7 c", "1 1 1 0"),
    ("scard word-table", "2"),
    ("hmget hash f n", "v 1"),
    ("hstrlen hash-table f", "70"),
    ("zrange zset 0 -1 withscores", "a 1 b 2.5"),
    ("zrangebyscore zset-table -inf 0.5 withscores", "low -inf x 0.5"),
    ("zcard zset-table", "4"),
    ("xrange stream - +", "1-1 f v 2-0 f w 3-0 other x more y"),
    ("xpending stream g", "2 1-1 2-0 alice 1 bob 1"),
    (
        "xadd stream 4-0 f again",
        "ERR The ID specified in XADD is equal or smaller than the target stream top item",
    ),
    ("getbit bits 7", "1"),
    ("select 3", "OK"),
    ("get other-db", "here"),
    ("dbsize", "1"),
    ("select 0", "OK"),
];

/// The checks for all snapshots except those of Redoubt.
const MORE: Checks = &[
    ("mget i8 i16 i32 i64", "-1 -300 -70000 -9223372036854775808"),
    ("smembers wide", "-1 70000"),
    ("smembers widest", "5 1099511627776"),
    ("xrange blocks - +", "2-0 f b 3-0 f c 5-0 f e"),
    ("xlen hollow", "0"),
    ("xadd hollow 9-10 f v", "9-10"),
    ("xreadgroup group g alice streams hollow >", "hollow 9-10 f v"),
];

const FIELDS: Checks = &[
    ("hmget fields f g", "v w"),
    ("hpexpiretime fields fields 2 f g", "-1 4102444800000"),
    ("hget field-table g", "w"),
    ("hstrlen field-table f", "70"),
    ("hpexpiretime field-table fields 2 f g", "4102444800000 -1"),
];

const PRODUCED: Checks = &[("xrange produced - +", "1-0 f v")];

const RELEASED: Checks = &[
    ("xpending given-back g", "1 1-0 1-0"),
    ("xautoclaim given-back g bob 0 0", "0-0 1-0 f v"),
    ("type array", "array"),
];

/// Decodes hexadecimal `digits`.
pub fn unhex(digits: &str) -> Vec<u8> {
    let digits: Vec<u8> = digits
        .bytes()
        .filter_map(|digit| u8::try_from(char::from(digit).to_digit(16)?).ok())
        .collect();
    digits.chunks_exact(2).map(|pair| pair[0] << 4 | pair[1]).collect()
}
