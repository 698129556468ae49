//! Runs a script in one Lua state that all inputs share.

use resp::{Protocol, Writer};
use scripting::{CommandArgs, Host, Level, Options, Scripts, Targets};
use std::cell::RefCell;

thread_local! {
    static SCRIPTS: RefCell<Scripts> =
        RefCell::new(Scripts::new(Options { memory_bytes: 256 << 20, seed: 1, version: "7.0.15" }).expect("memory"));
}

struct NullHost;

impl Host for NullHost {
    fn call(&mut self, _: CommandArgs<'_>, reply: &mut Writer<'_>) -> bool {
        reply.ok();
        true
    }

    fn may_call(&mut self, _: CommandArgs<'_>) -> Option<bool> {
        None
    }

    fn log(&mut self, _: Level, _: &[u8]) {}

    fn set_targets(&mut self, _: Targets) {}

    fn must_stop(&mut self) -> bool {
        false
    }
}

/// Runs `script` with `args` and returns its reply.
pub fn eval(script: &str, args: &[&[u8]]) -> Vec<u8> {
    SCRIPTS.with_borrow_mut(|scripts| {
        let sha = scripts.load(script.as_bytes()).expect("a script");
        let mut out = Vec::new();
        scripts.run(&sha, &[], args, &mut NullHost, &mut Writer::new(&mut out, Protocol::Resp2));
        out
    })
}
