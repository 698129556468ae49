//! Helpers for the tests of `redoubt doctor`.

use crate::support::server::Server;
use std::process::Command;

/// Disables the slow log, because any command can be slow on a busy host and become a finding.
pub const QUIET: [&str; 2] = ["--slowlog-log-slower-than", "-1"];

/// Returns the exit code and the standard output followed by standard error.
pub fn doctor(args: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(Server::program());
    let output = command.arg("doctor").args(args).env_remove("REDISCLI_AUTH").output().unwrap();
    let output_text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(output_text).unwrap())
}

pub fn start(args: &[&str]) -> Server {
    Server::start(&[args, &QUIET].concat())
}
