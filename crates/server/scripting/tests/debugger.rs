//! Tests the limits that apply to a debugging client. The debugger's output is compared with Redis in the wire tests of
//! `redoubt`.

#![allow(clippy::unwrap_used, reason = "a failed setup should fail the test")]

#[allow(dead_code, reason = "each test uses some of it")]
mod mock;

use mock::Mock;
use resp::{Protocol, Value, Writer, decode};
use scripting::{CommandArgs, DebuggerInput, Host, Level, Options, Scripts, Targets};
use std::collections::VecDeque;

const OPTIONS: Options = Options { memory_bytes: 64 << 20, seed: 1, version: "7.0.15" };

/// A host whose client sends a fixed list of debugger commands and then disconnects.
struct DebuggingHost {
    host: Mock,
    steps: VecDeque<&'static str>,
    output: Vec<String>,
}

/// Returns the lines of a reply.
fn lines(reply: &[u8]) -> Vec<String> {
    let (value, length) = decode(reply).unwrap().unwrap();
    assert_eq!(length, reply.len());
    let Value::Array(lines) = value else { panic!("{value:?}") };
    lines.iter().map(|line| line.as_text().unwrap().into_owned()).collect()
}

impl Host for DebuggingHost {
    fn call(&mut self, arguments: CommandArgs<'_>, reply: &mut Writer<'_>) -> bool {
        self.host.call(arguments, reply)
    }

    fn may_call(&mut self, arguments: CommandArgs<'_>) -> Option<bool> {
        self.host.may_call(arguments)
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        self.host.log(level, text);
    }

    fn set_targets(&mut self, targets: Targets) {
        self.host.set_targets(targets);
    }

    fn must_stop(&mut self) -> bool {
        self.host.must_stop()
    }

    fn converse(&mut self, output: &[u8]) -> DebuggerInput {
        self.output.extend(lines(output));
        let Some(step) = self.steps.pop_front() else { return DebuggerInput::End };
        self.output.push(format!("> {step}"));
        // The code of `eval` may contain spaces.
        let arguments = step.splitn(if step.starts_with("e ") { 2 } else { usize::MAX }, ' ');
        DebuggerInput::CommandArgs(arguments.map(|word| word.as_bytes().to_vec()).collect())
    }
}

/// Debugs a script, which is killed after `checks_left` stop checks. Returns the debugger's output and the script's reply.
fn attach_debugger(
    script: &str,
    steps: &[&'static str],
    checks_left: Option<u32>,
) -> (Vec<String>, String) {
    let steps = steps.iter().copied().collect();
    let mock = Mock { checks_left, ..Mock::default() };
    let mut host = DebuggingHost { host: mock, steps, output: Vec::new() };
    let mut scripts = Scripts::new(OPTIONS).unwrap();
    scripts.attach_debugger(script.as_bytes(), 100_000).unwrap();
    let mut out = Vec::new();
    if let Ok(sha) = scripts.load(script.as_bytes()) {
        let mut writer = Writer::new(&mut out, Protocol::Resp2);
        scripts.run(&sha, &[b"k"], &[b"one"], &mut host, &mut writer).unwrap();
    }
    host.output.extend(lines(&scripts.final_debugger_reply().unwrap()));
    (host.output, String::from_utf8_lossy(&out).trim_end().to_owned())
}

#[test]
fn code_of_the_client_has_the_limits_of_scripts() {
    let script = "local a = {}\na[1] = a\nreturn #a";
    let steps = ["s", "s", "e string.rep('x', 1e9)", "p a", "e while true do end", "p"];
    let (output, reply) = attach_debugger(script, &steps, Some(500));
    let output = output.join("\n");
    assert!(output.contains("<error> not enough memory"), "{output}");
    assert!(output.contains("<max recursion level reached! Nested table?>"), "{output}");
    assert!(output.ends_with("> e while true do end\n<endsession>"), "{output}");
    assert!(reply.starts_with("-ERR Script killed by user with SCRIPT KILL..."), "{reply}");
}

#[test]
fn a_loop_is_stopped_and_ends_with_its_client() {
    let (output, reply) =
        attach_debugger("local i = 0\nwhile i < 1e9 do i = i + 1 end", &["c"], None);
    let last = &output[output.len() - 3..];
    let stopped = "* Stopped at 2, stop reason = timeout reached, infinite loop?";
    assert_eq!(last, [stopped, "-> 2   while i < 1e9 do i = i + 1 end", "<endsession>"]);
    let error = "-ERR timeout during Lua debugging with client closing connection";
    assert!(reply.starts_with(error), "{reply}");
}
