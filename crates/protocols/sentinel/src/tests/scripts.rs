//! Tests when scripts are called, their arguments and the handling of their exit status. The expected values are from
//! the Redis sentinel.conf and source code.

use super::CONVERGE_MS;
use super::net::{Net, Node, SENTINEL_PORT, lines};
use crate::scripts::{QUEUE_MAX, RUNNING_MAX, RUNS_MAX};
use crate::{
    Action, ClientId, Config, HELLO_CHANNEL, Options, Reply, ScriptEnd, ScriptId, Sentinel,
    ServerInfo,
};
use base::Millis;
use base::random::Random;

const SCRIPTS: &str =
    "sentinel notification-script g /notify\nsentinel client-reconfig-script g /vip";

#[test]
fn a_failover_calls_the_scripts_of_its_group() {
    let mut net = Net::new(50, 3, 1, SCRIPTS);
    net.run(CONVERGE_MS);
    net.kill(1);
    assert!(net.run_until(20_000, |net| net.moved_from(1)));
    net.run(1_000);
    let mut callers = Vec::new();
    for node in &net.nodes {
        let moves: Vec<&String> =
            node.scripts.iter().filter(|call| call.starts_with("/vip")).collect();
        assert_eq!(moves.len(), 1, "{moves:?}");
        let words: Vec<&str> = moves[0].split(' ').collect();
        assert_eq!(words[1], "g");
        assert_eq!(words[3..], ["start", "127.0.0.1", "1", "127.0.0.1", "2"]);
        callers.push(words[2]);
        let said = |call: &str| node.scripts.iter().any(|known| known == call);
        assert!(said("/notify +monitor master g 127.0.0.1 1 quorum 2"));
        assert!(said("/notify +sdown master g 127.0.0.1 1"));
        assert!(said("/notify +switch-master g 127.0.0.1 1 127.0.0.1 2"));
        // Notice-level events are only published.
        assert!(!node.scripts.iter().any(|call| call.starts_with("/notify +slave")));
    }
    callers.sort_unstable();
    assert_eq!(callers, ["leader", "observer", "observer"]);
}

#[test]
fn reconfig_script_gets_the_last_announced_primary_as_source() {
    for overtaken in [true, false] {
        let mut net = Net::new(51, 3, 2, SCRIPTS);
        net.run(CONVERGE_MS);
        for server in net.servers.values_mut() {
            server.sync_ms = 60_000;
        }
        net.kill(1);
        let reported =
            |node: &Node| node.scripts.iter().any(|call| call.starts_with("/vip g leader"));
        assert!(net.run_until(20_000, |net| net.nodes.iter().any(reported)));
        let leader = net.nodes.iter().position(reported).unwrap();
        let first = net.primary_seen_by(leader);
        // Another leader has promoted the other replica, or the same one again.
        let second = if overtaken { 5 - first } else { first };
        let at = (leader + 1) % 3;
        let epoch = net.nodes[leader].machine.current_epoch() + 1;
        let id = net.nodes[at].machine.my_id();
        let port = usize::from(SENTINEL_PORT) + at;
        let hello = format!("127.0.0.1,{port},{id},{epoch},g,127.0.0.1,{second},{epoch}");
        let hello = ["PUBLISH", HELLO_CHANNEL, &hello].map(|word| word.as_bytes().to_vec());
        let now = net.now;
        let machine = &mut net.nodes[leader].machine;
        machine.handle_command(now, ClientId(0), &hello, &ServerInfo::default());
        net.run(100);
        let calls = &net.nodes[leader].scripts;
        let calls: Vec<_> = calls.iter().filter(|call| call.starts_with("/vip")).collect();
        let mut expected = vec![format!("/vip g leader start 127.0.0.1 1 127.0.0.1 {first}")];
        if overtaken {
            let moved = format!("/vip g observer start 127.0.0.1 {first} 127.0.0.1 {second}");
            expected.push(moved);
        }
        assert_eq!(calls, expected.iter().collect::<Vec<_>>());
    }
}

/// A single state machine and the script actions that it has emitted.
struct ScriptHarness {
    machine: Sentinel,
    now: Millis,
    runs: Vec<ScriptId>,
    kills: Vec<ScriptId>,
    events: Vec<String>,
}

impl ScriptHarness {
    fn new() -> ScriptHarness {
        // The primary is unreachable. The long timeout prevents an event for that.
        let text = "sentinel monitor g 127.0.0.1 1 1\nsentinel notification-script g /notify\n\
                    sentinel down-after-milliseconds g 999999999";
        let config = Config::parse(&lines(text)).unwrap();
        let options = Options { config, port: 26379, ..Options::default() };
        let now = Millis(1_000);
        let machine = Sentinel::new(options, Random::from_seed(1), now);
        let runs = Vec::new();
        let kills = Vec::new();
        let events = Vec::new();
        ScriptHarness { machine, now, runs, kills, events }
    }

    fn wait(&mut self, span: u64) {
        let end = self.now + Millis(span);
        while self.now < end {
            self.now = end.min(self.now + Millis(100));
            self.machine.handle_timeout(self.now);
            self.perform();
        }
    }

    fn perform(&mut self) {
        while let Some(action) = self.machine.poll_action() {
            match action {
                Action::RunScript(id, _) => self.runs.push(id),
                Action::KillScript(id) => self.kills.push(id),
                Action::Announce(event) if event.name.contains("script") => {
                    self.events.push(format!("{} {}", event.name, event.text));
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, code: i32, signal: i32) {
        let id = self.runs.pop().unwrap();
        self.machine.handle_script_ended(self.now, id, ScriptEnd { code, signal });
        self.perform();
    }

    fn pending(&mut self) -> Vec<Reply> {
        let command = ["SENTINEL", "pending-scripts"].map(|word| word.as_bytes().to_vec());
        self.machine.handle_command(self.now, ClientId(1), &command, &ServerInfo::default());
        match self.machine.poll_action() {
            Some(Action::Reply { reply: Reply::Array(rows), .. }) => rows,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn failed_script_is_retried_with_backoff() {
    for (code, signal) in [(1, 0), (0, 9)] {
        let mut harness = ScriptHarness::new();
        harness.wait(100);
        let mut delay = 30_000;
        for _ in 1..RUNS_MAX {
            harness.end(code, signal);
            harness.wait(delay - 200);
            assert!(harness.runs.is_empty());
            harness.wait(300);
            assert_eq!(harness.runs.len(), 1);
            delay *= 2;
        }
        harness.end(code, signal);
        assert_eq!(harness.pending(), []);
        let last = harness.events.last().unwrap();
        assert_eq!(last, &format!("-script-error /notify {signal} {code}"));
    }
}

#[test]
fn other_exit_codes_are_final() {
    for (code, error) in [(0, false), (2, true), (3, true)] {
        let mut harness = ScriptHarness::new();
        harness.wait(100);
        harness.end(code, 0);
        assert_eq!(harness.pending(), []);
        let said = harness.events.iter().any(|event| event.starts_with("-script-error"));
        assert_eq!(said, error, "{code}");
    }
}

#[test]
fn a_script_that_takes_a_minute_is_killed_once() {
    let mut harness = ScriptHarness::new();
    harness.wait(100);
    harness.machine.handle_script_started(harness.runs[0], 77);
    harness.wait(59_900);
    assert!(harness.kills.is_empty());
    harness.wait(5_000);
    assert_eq!(harness.kills, harness.runs);
    assert!(harness.events.contains(&"-script-timeout /notify 77".to_owned()));
}

#[test]
fn concurrency_is_limited_and_a_full_queue_drops_the_oldest() {
    let mut harness = ScriptHarness::new();
    for epoch in 1..=QUEUE_MAX + 50 {
        let id = "a".repeat(40);
        let words = format!("SENTINEL is-master-down-by-addr 127.0.0.1 1 {epoch} {id}");
        let words: Vec<Vec<u8>> = words.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        harness.machine.handle_command(harness.now, ClientId(1), &words, &ServerInfo::default());
    }
    harness.perform();
    harness.wait(1_000);
    assert_eq!(harness.runs.len(), RUNNING_MAX);
    let rows = harness.pending();
    assert_eq!(rows.len(), QUEUE_MAX);
    let field = |row: &Reply, at: usize| match row {
        Reply::Map(fields) => (fields[at].0.clone(), fields[at].1.clone()),
        _ => panic!("{row:?}"),
    };
    assert_eq!(field(&rows[0], 1), (Reply::bulk("flags"), Reply::bulk("running")));
    assert_eq!(field(&rows[0], 3).0, Reply::bulk("run-time"));
    let last = ["/notify", "+vote-for-leader", &format!("{} {}", "a".repeat(40), QUEUE_MAX + 50)];
    let last = Reply::Array(last.iter().map(Reply::bulk).collect());
    assert_eq!(field(&rows[QUEUE_MAX - 1], 0), (Reply::bulk("argv"), last));
    assert_eq!(field(&rows[QUEUE_MAX - 1], 1).1, Reply::bulk("scheduled"));
    assert_eq!(field(&rows[QUEUE_MAX - 1], 3), (Reply::bulk("run-delay"), Reply::bulk("0")));
}
