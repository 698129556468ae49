//! Measures the overhead of scripts, excluding their commands: `cargo bench -p scripting`.
//!
//! The host replies immediately with `+OK` or a short string. The CPU time shown is that of the best of 20 passes.

use base::clock;
use resp::Writer;
use scripting::{CommandArgs, Host, Level, Options, Scripts, Targets};
use std::io::{Write, stdout};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

const PASSES: u32 = 20;

struct Null;

impl Host for Null {
    fn call(&mut self, arguments: CommandArgs<'_>, reply: &mut Writer<'_>) -> bool {
        if arguments.ranges.len() == 2 {
            reply.bulk("value");
        } else {
            reply.ok();
        }
        true
    }

    fn may_call(&mut self, _: CommandArgs<'_>) -> Option<bool> {
        Some(true)
    }

    fn log(&mut self, _: Level, _: &[u8]) {}

    fn set_targets(&mut self, _: Targets) {}

    fn must_stop(&mut self) -> bool {
        false
    }
}

/// Runs `script` `runs` times per pass, and prints the time per step. One run has `count` steps.
fn show(what: &str, script: &str, count: u32, runs: u32) {
    let mut scripts = Scripts::new(Options { memory_bytes: 1 << 30, seed: 1, version: "7.0.15" })
        .expect("memory");
    let sha = scripts.load(script.as_bytes()).expect("a script");
    let mut out = Vec::new();
    let pass = |_| {
        let start = clock::thread_cpu_us();
        for _ in 0..runs {
            out.clear();
            scripts.run(
                &sha,
                &[b"key"],
                &[b"value"],
                &mut Null,
                &mut Writer::new(&mut out, resp::Protocol::Resp2),
            );
        }
        (clock::thread_cpu_us() - start) * 1000 / u64::from(runs * count)
    };
    let least = (0..PASSES).map(pass).min().unwrap_or(0);
    writeln!(stdout(), "{what:<44} {least:>6} ns").expect("stdout");
}

fn main() {
    show("a script that does nothing", "return 1", 1, 100_000);
    show(
        "redis.call('GET', KEYS[1])",
        "local call, key = redis.call, KEYS[1] for i = 1, 100000 do call('GET', key) end",
        100_000,
        1,
    );
    show(
        "redis.call('SET', KEYS[1], ARGV[1])",
        "for i = 1, 100000 do redis.call('SET', KEYS[1], ARGV[1]) end",
        100_000,
        1,
    );
    show("EVAL of one GET", "return redis.call('GET', KEYS[1])", 1, 100_000);
    show(
        "cjson.encode of ten fields",
        "local t = {} for i = 1, 10 do t['field'..i] = i end \
         for i = 1, 10000 do cjson.encode(t) end",
        10_000,
        1,
    );
    show(
        "cjson.decode of ten fields",
        "local t = {} for i = 1, 10 do t['field'..i] = i end t = cjson.encode(t) \
         for i = 1, 10000 do cjson.decode(t) end",
        10_000,
        1,
    );
}
