//! Tests of requests with many names, or with one name many times. The cost must be linear in the number of names, not
//! quadratic, and a reply that repeats a large value must be aborted while it is being written.

use crate::harness::Server;
use engine::context::Outcome;

/// The number of names per request. A linear search for each name would take billions of steps.
const NAMES: usize = 50_000;
/// The limit for the CPU time of a request, as a multiple of that of adding the names to a set. A search per name costs several
/// times more.
const RELATIVE_COST_MAX: u64 = 30;

/// The names in a request.
#[derive(Clone, Copy)]
enum Names {
    /// The same name, repeated.
    Same(&'static str),
    /// Distinct names with this prefix.
    Each(&'static str),
}

impl Names {
    fn request(self, words: &str, tail: &str) -> Vec<Vec<u8>> {
        let mut words: Vec<Vec<u8>> = words.split(' ').map(Into::into).collect();
        words.extend((0..NAMES).map(|index| match self {
            Names::Same(name) => name.into(),
            Names::Each(name) => format!("{name}{index}").into(),
        }));
        words.extend(tail.split_whitespace().map(|word| word.as_bytes().to_vec()));
        words
    }
}

#[test]
fn the_cost_of_many_names_is_in_proportion() {
    use Names::{Each, Same};
    for (words, names, tail) in [
        ("watch", Each("k"), ""),
        ("subscribe", Each("k"), ""),
        ("psubscribe", Each("k"), ""),
        ("client kill id", Each("1"), ""),
        ("client list id", Each("1"), ""),
        ("blpop", Each("k"), "0"),
        ("blpop", Same("k"), "0"),
        ("mget", Each("k"), ""),
        ("del", Same("small"), ""),
        ("sadd new", Each("m"), ""),
        ("srem set", Each("m"), ""),
        ("sinter", Same("set"), ""),
        ("sintercard 50000", Same("set"), ""),
        ("sunion", Same("set"), ""),
        ("sdiff", Same("set"), ""),
        ("zinter 50000", Same("small"), ""),
        ("zunionstore new 50000", Same("small"), ""),
        ("zdiff 50000", Same("small"), ""),
        ("xack stream group", Each("1"), ""),
        ("xdel stream", Each("1"), ""),
    ] {
        let mut server = Server::new();
        server.line("zadd small 1 a 2 b 3 c");
        server.line("xadd stream 1-1 a b");
        server.line("xgroup create stream group 0");
        let mut run = |words: &[Vec<u8>]| {
            let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
            let began = base::clock::thread_cpu_us();
            let (reply, _) = server.run(&words);
            (reply, base::clock::thread_cpu_us() - began)
        };
        let (_, baseline_us) = run(&Each("m").request("sadd set", ""));
        let (reply, cost_us) = run(&names.request(words, tail));
        assert!(!reply.starts_with(b"-"), "{words}: {}", String::from_utf8_lossy(&reply));
        assert!(
            cost_us < RELATIVE_COST_MAX * baseline_us,
            "{words} takes {cost_us} µs, and SADD {baseline_us} µs"
        );
    }
}

#[test]
fn a_reply_that_repeats_a_large_value_is_aborted() {
    const LARGE: usize = 1 << 20;
    let value = "x".repeat(LARGE);
    for (words, name, tail) in [
        ("mget", "k", ""),
        ("hmget h", "f", ""),
        ("hgetex h fields 50000", "f", ""),
        ("hgetex h ex 100 fields 50000", "f", ""),
        ("hgetdel h fields 50000", "f", ""),
        ("sort l by nosort", "get k*", ""),
        ("xread streams", "s", "0"),
        ("xreadgroup group g c streams", "s", "0"),
    ] {
        let mut server = Server::new();
        for line in ["set k", "set k1", "hset h f", "xadd s 1-1 f"] {
            server.line(&format!("{line} {value}"));
        }
        server.line("rpush l 1");
        server.line("xgroup create s g 0");
        server.line("xreadgroup group g c streams s >");
        server.line("config set client-output-buffer-limit \"normal 1000 0 0\"");
        let mut request: Vec<&[u8]> = words.split(' ').map(str::as_bytes).collect();
        for name in [name, tail].iter().filter(|name| !name.is_empty()) {
            let name: Vec<&[u8]> = name.split(' ').map(str::as_bytes).collect();
            request.extend(name.repeat(NAMES));
        }
        let (reply, outcome) = server.run(&request);
        assert!(
            reply.len() < LARGE && matches!(outcome, Outcome::Overflow),
            "{words}: {outcome:?}"
        );
    }
}
