//! Tests of SORT.

use crate::harness::Server;
use cluster::{Owner, Routes};

fn array(words: &str) -> String {
    let words: Vec<_> = words.split(' ').filter(|word| !word.is_empty()).collect();
    let bulk = |word: &&str| match *word {
        "~" => "$-1\r\n".to_owned(),
        "''" => "$0\r\n\r\n".to_owned(),
        word => format!("${}\r\n{word}\r\n", word.len()),
    };
    format!("*{}\r\n{}", words.len(), words.iter().map(bulk).collect::<String>())
}

/// Array replies observed with Redis 7.0.15.
#[test]
fn orders_limits_and_patterns() {
    let mut server = Server::new();
    for line in [
        "rpush l 3 1 2",
        "rpush f a 1",
        "rpush ties 1.0 1 01 1 -9007199254740993 -9007199254740992",
        "rpush blank 0x10 1 1e1",
        "rpush e '' 1",
        "rpush inf inf -inf 1",
        "zadd z 1 a 5 b 2 c",
        "sadd set 2 1 10",
        "hset h-1 f 9 g 1",
        "hset h-2 f 5",
        "set x:1-> one",
    ] {
        server.line(line);
    }
    for (line, expected) in [
        ("sort l", "1 2 3"),
        ("sort ties", "-9007199254740992 -9007199254740993 01 1 1 1.0"),
        ("sort l desc", "3 2 1"),
        ("sort l by nosort", "3 1 2"),
        ("sort l by nosort desc", "2 1 3"),
        ("sort l by nosort desc limit 1 1", "1"),
        ("sort l by nosort limit -1 2", "3 1"),
        ("sort l limit 5 1", ""),
        ("sort l limit 1 -5", "2 3"),
        ("sort l limit 0 2 limit 1 1", "2"),
        ("sort l limit 9223372036854775807 9223372036854775807", ""),
        ("sort l by nosort limit 2 9223372036854775807", "2"),
        ("sort l get # get x:* get nope", "1 ~ ~ 2 ~ ~ 3 ~ ~"),
        ("sort l get x:*->", "one ~ ~"),
        ("sort l by h-*->f get h-*->f get h-*->", "~ ~ 5 ~ 9 ~"),
        ("sort l by h-*->f alpha get #", "3 2 1"),
        ("sort l by h-*->f by nosort", "3 1 2"),
        ("sort nokey get #", ""),
        ("sort f alpha", "1 a"),
        ("sort f by x*", "1 a"),
        ("sort blank", "1 1e1 0x10"),
        ("sort inf", "-inf 1 inf"),
        ("sort z by nosort", "a c b"),
        ("sort z by nosort desc", "b c a"),
        ("sort z alpha desc limit 0 2", "c b"),
        ("sort set desc", "10 2 1"),
        ("sort_ro set alpha", "1 10 2"),
    ] {
        server.check(line, &array(expected));
    }
}

#[test]
fn what_is_stored() {
    let mut server = Server::new();
    server.line("rpush l 3 1 2");
    server.line("sadd set 2 1 10");
    for (line, len, expected) in [
        ("sort l store d", 3, "1 2 3"),
        ("sort set by nosort store d", 3, "1 10 2"),
        ("sort l get x* store d", 3, "'' '' ''"),
        ("sort l store nope store d", 3, "1 2 3"),
        ("sort l store l desc", 3, "3 2 1"),
    ] {
        server.check(line, &format!(":{len}\r\n"));
        let key = if line.contains("store l ") { "l" } else { "d" };
        server.check(&format!("lrange {key} 0 -1"), &array(expected));
    }
    server.check("exists nope", ":0\r\n");
    server.check_log("sort l limit 9 1 store d", &["sort l limit 9 1 store d"]);
    server.check("exists d", ":0\r\n");
    server.check_log("sort nokey store d", &[]);
    for line in ["multi", "sort l", "sort l get # store d", "get d"] {
        server.line(line);
    }
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    server.check("exec", &format!("*3\r\n{}:3\r\n{wrong}", array("1 2 3")));
}

/// A replica removes expired fields only when its primary replicates the removal, which precedes any dependent command.
#[test]
fn expired_fields_are_removed_first() {
    let mut server = Server::new();
    server.follow("127.0.0.1", 1);
    let mut link = server.session_of_primary();
    for line in ["rpush l 1", "hset h1 f v g w", "hpexpireat h1 1000 fields 1 f"] {
        server.apply(&mut link, line);
    }
    server.check("sort_ro l by nosort get h*->f", &array("~"));
    server.apply(&mut link, "sort l by nosort get h*->f store d");
    server.check("lrange d 0 -1", &array("v"));
    let exclusive = server.node().data().keyspace().global_lock.exclusive();
    server
        .node()
        .change_role(&exclusive, None, engine::role::Actor::Startup)
        .expect("a legal change");
    drop(exclusive);
    server.check_log(
        "sort l by nosort get h*->f get h*->g store d",
        &["MULTI", "HDEL h1 f", "sort l by nosort get h*->f get h*->g store d", "EXEC"],
    );
    server.check("lrange d 0 -1", &array("'' w"));
}

#[test]
fn errors() {
    let mut server = Server::new();
    let wrong = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    let syntax = "-ERR syntax error\r\n";
    let double = "-ERR One or more scores can't be converted into double\r\n";
    for (line, expected) in [
        ("rpush l a 1", ":2\r\n"),
        ("rpush n nan", ":1\r\n"),
        ("rpush big 1e400", ":1\r\n"),
        ("rpush tail '1 '", ":1\r\n"),
        ("set s v", "+OK\r\n"),
        ("sort s", wrong),
        ("sort l", double),
        ("sort l store d", double),
        ("sort n", double),
        ("sort big", double),
        ("sort tail", double),
        ("sort l store", syntax),
        ("sort l by", syntax),
        ("sort l get", syntax),
        ("sort l foo", syntax),
        ("sort l limit 1", syntax),
        ("sort l limit a 1", "-ERR value is not an integer or out of range\r\n"),
        ("sort_ro l store x", syntax),
        ("command getkeys sort abc store def", "*2\r\n$3\r\nabc\r\n$3\r\ndef\r\n"),
        ("command getkeys sort_ro abc", "*1\r\n$3\r\nabc\r\n"),
    ] {
        server.check(line, expected);
    }
}

/// Matches Valkey 8 and Redis 8; Redis 7.0.15 rejects all patterns.
#[test]
fn sort_reads_other_keys_of_its_slot() {
    let mut server = Server::new();
    server.node().enter_cluster();
    let owners = vec![Owner::Me; usize::from(keyspace::SLOT_COUNT)].into();
    server.node().set_routes(Routes { owners, is_down: false, ..Routes::default() }, ());
    for line in ["rpush {here}1 a b", "mset {here}wa 2 {here}wb 1"] {
        server.line(line);
    }
    let denied = |option: &str| {
        format!(
            "-ERR {option} option of SORT denied in Cluster mode when keys formed by the pattern may be in \
             different slots.\r\n"
        )
    };
    for (options, expected) in [
        ("by {here}w*", "*2\r\n$1\r\nb\r\n$1\r\na\r\n".to_owned()),
        (
            "by {here}w* get # get {here}w*",
            "*4\r\n$1\r\nb\r\n$1\r\n1\r\n$1\r\na\r\n$1\r\n2\r\n".to_owned(),
        ),
        ("by w_*", denied("BY")),
        ("by *{here}", denied("BY")),
        ("by {there}*", denied("BY")),
        ("by {}here*", denied("BY")),
        ("by {here*", denied("BY")),
        ("alpha get w_*", denied("GET")),
    ] {
        server.check(&format!("sort {{here}}1 {options}"), &expected);
    }
}

#[test]
fn the_destination_is_locked_even_if_it_is_named_like_an_option() {
    let mut server = Server::new();
    server.line("rpush list 2 1");
    for (options, to) in [
        ("store to", "to"),
        ("store store alpha", "store"),
        ("store first store last", "last"),
        ("store before by store", "before"),
        ("get # store get", "get"),
    ] {
        server.check(&format!("sort list {options}"), ":2\r\n");
        server.check(&format!("llen {to}"), ":2\r\n");
    }
}
