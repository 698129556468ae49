//! Runs the steps of `redoubt migrate`, and reads their JSON events.

use super::sides::Side;
use super::{CaseContext, LIMIT_MS};
use harness::failure::{Failure, Outcome, ensure};
use harness::process::Process;
use harness::program::Program;
use harness::wait;
use rustix::process::Signal;
use serde_json::Value;
use std::cell::Cell;
use std::fs;
use std::path::PathBuf;

pub struct Tool {
    program: Program,
    directory: PathBuf,
    /// The source and the target, followed by their options.
    pub arguments: Vec<String>,
    runs: Cell<u32>,
}

/// A step that has been started.
pub struct Run {
    process: Process,
    log: PathBuf,
    code: Option<i32>,
}

impl Tool {
    pub fn new(context: &CaseContext, source: &Side, target: &Side) -> Tool {
        let mut arguments = vec![source.address.clone(), target.address.clone()];
        arguments.extend_from_slice(&source.options);
        let program = context.redoubt.clone();
        let directory = context.directory.clone();
        Tool { program, directory, arguments, runs: Cell::new(0) }
    }

    pub fn start(&self, step: &str, options: &[&str]) -> Outcome<Run> {
        let log =
            self.directory.join(format!("{}-{step}.log", self.runs.replace(self.runs.get() + 1)));
        let mut command = self.program.command();
        command.args(["migrate", step, "--json"]).args(&self.arguments).args(options);
        command.current_dir(&self.directory);
        Ok(Run { process: Process::start(command, &log)?, log, code: None })
    }

    pub fn run(&self, step: &str, options: &[&str]) -> Outcome<Run> {
        let mut run = self.start(step, options)?;
        run.finish()?;
        Ok(run)
    }
}

impl Run {
    pub fn events(&self) -> Outcome<Vec<Value>> {
        let text = fs::read_to_string(&self.log)?;
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        lines.map(|line| serde_json::from_str(line).map_err(|_| Failure::new(line))).collect()
    }

    pub fn has_ended(&mut self) -> bool {
        self.process.ended().is_some()
    }

    /// Waits for the first event of the kind `name`.
    pub fn await_event(&mut self, name: &str) -> Outcome<Value> {
        let found = wait::closely(name, LIMIT_MS, || {
            let has_ended = self.has_ended();
            let event = self.events().ok()?.into_iter().find(|event| event["event"] == name);
            (has_ended || event.is_some()).then_some(event)
        });
        found.ok().flatten().ok_or_else(|| Failure::new(self.describe(name)))
    }

    pub fn signal(&mut self, signal: Signal) {
        self.process.signal(signal);
    }

    pub fn kill(&mut self) {
        self.process.kill();
    }

    pub fn finish(&mut self) -> Outcome<&Run> {
        let status =
            self.process.wait(LIMIT_MS).map_err(|_| Failure::new(self.describe("an exit")))?;
        self.code = status.code();
        Ok(self)
    }

    /// Requires the exit code `code` and a last event of the kind `name`, which it returns.
    pub fn require(&self, code: i32, name: &str) -> Outcome<Value> {
        let last =
            self.events()?.pop().filter(|last| last["event"] == name && self.code == Some(code));
        last.ok_or_else(|| Failure::new(self.describe(&format!("{name} and exit code {code}"))))
    }

    /// Requires a failure whose message contains `text`.
    pub fn require_error(&self, text: &str) -> Outcome {
        let error = self.require(1, "error")?;
        ensure(error["message"].as_str().is_some_and(|message| message.contains(text)), || {
            self.describe(text)
        })
    }

    fn describe(&self, expected: &str) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let last: Vec<&str> = text.lines().rev().take(6).collect();
        format!("expected {expected} in {}, whose last lines are {last:#?}", self.log.display())
    }
}
