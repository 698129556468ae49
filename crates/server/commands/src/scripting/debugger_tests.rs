//! Tests of the script debugger: the data that a debugged script sees, and which changes persist. The debugger's output
//! is tested in `scripting`.

use crate::harness::Server;
use engine::context::Outcome;
use engine::scripts::debug_session::{Console, DebuggerInput};
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// A client that sends a fixed list of commands and then disconnects.
struct Client {
    steps: VecDeque<&'static str>,
    output: Sender<Vec<u8>>,
}

impl Console for Client {
    fn send(&mut self, replies: &[u8]) {
        self.output.send(replies.to_vec()).expect("the test is still receiving");
    }

    fn receive(&mut self, _timeout: Duration) -> Option<DebuggerInput> {
        let step = self.steps.pop_front();
        let words = |step: &str| step.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        Some(step.map_or(DebuggerInput::End, |step| DebuggerInput::CommandArgs(words(step))))
    }
}

/// Debugs a script and returns all output sent to the client.
fn follow(server: &mut Server, words: &[&[u8]], steps: &[&'static str]) -> String {
    let outcome = server.begin(words).1;
    assert!(matches!(outcome, Outcome::Detach), "{outcome:?}");
    let (output, receiver): (_, Receiver<Vec<u8>>) = channel();
    server.debug_script(Box::new(Client { steps: steps.iter().copied().collect(), output }));
    let output: Vec<u8> = receiver.iter().flatten().collect();
    String::from_utf8_lossy(&output).into_owned()
}

const WRITES: &[u8] =
    b"redis.call('incr', KEYS[1])\nredis.call('rpush', 'l', 'b')\nreturn redis.call('dbsize')";

#[test]
fn changes_to_copies_are_discarded() {
    let mut server = Server::new();
    for line in ["set k 5", "rpush l a", "set other 1", "select 1", "set k 7", "select 0"] {
        server.line(line);
    }
    server.check("script debug yes", "+OK\r\n");
    server.logged();
    let before = server.contents();
    let steps = ["s", "s", "redis lrange l 0 -1", "redis mget k nosuch", "redis keys o*", "c"];
    let output = follow(&mut server, &[b"eval", WRITES, b"1", b"k"], &steps);
    for line in [
        "+<reply> 6\r\n",
        "+<reply> [\"a\",\"b\"]\r\n",
        "+<reply> [\"6\",NULL]\r\n",
        "+<reply> [\"other\"]\r\n",
        "+<endsession>\r\n:3\r\n",
    ] {
        assert!(output.contains(line), "{line} {output}");
    }
    assert_eq!(server.contents(), before);
    assert!(server.logged().is_empty());
}

#[test]
fn changes_in_sync_mode_persist() {
    let mut server = Server::new();
    server.line("set k 5");
    server.check("script debug sync", "+OK\r\n");
    server.logged();
    let output = follow(&mut server, &[b"eval", WRITES, b"1", b"k"], &["s", "abort"]);
    assert!(output.contains("-ERR script aborted for user request"), "{output}");
    server.session = server.other_session();
    server.check("get k", "$1\r\n6\r\n");
    server.check("exists l", ":0\r\n");
    assert_eq!(server.logged(), ["incr k"]);
}

#[test]
fn only_eval_is_debugged() {
    let mut server = Server::new();
    server.check("script debug maybe", "-ERR Use SCRIPT DEBUG YES/SYNC/NO\r\n");
    server.line("multi");
    server.line("script debug yes");
    let refusal = "-ERR SCRIPT DEBUG must be called outside a pipeline\r\n";
    server.check("exec", &format!("*1\r\n{refusal}"));
    server.check("script debug yes", "+OK\r\n");
    let sha = "0123456789012345678901234567890123456789";
    let refusal = "-ERR Please use EVAL instead of EVALSHA for debugging\r\n";
    server.check(&format!("evalsha {sha} 0"), refusal);
    let unknown = "-NOSCRIPT No matching script. Please use EVAL.\r\n";
    server.check("evalsha abc 0", unknown);
    server.check("script debug no", "+OK\r\n");
    server.check("eval 'return redis.breakpoint()' 0", "$-1\r\n");
}
