//! The output of each tool for `--help` and for unknown options, under all of its names.

use crate::support::server::Server;
use std::collections::HashSet;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

const PROGRAMS: [&str; 6] = ["server", "sentinel", "cli", "benchmark", "check-rdb", "check-aof"];

/// Returns the exit code and the standard output followed by standard error.
fn run(command: &mut Command) -> (Option<i32>, String) {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let output_text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(output_text).unwrap())
}

/// Returns the version of the binary under test.
fn version() -> String {
    if harness::variant::program().is_none() {
        base::version::set_commit(env!("REDOUBT_COMMIT"));
        return base::version::full().to_owned();
    }
    // A prebuilt binary has a commit of its own.
    let (_, line) = run(Command::new(Server::program()).arg("--version"));
    line.split_whitespace().last().unwrap().to_owned()
}

/// Runs `check` for every tool, invoked as a subcommand and through symbolic links.
fn all(check: impl Fn(&str, &dyn Fn() -> Command)) {
    let dir = tempfile::tempdir().unwrap();
    for program in PROGRAMS {
        check(&format!("redoubt {program}"), &|| {
            let mut command = Command::new(Server::program());
            command.arg(program);
            command
        });
        for family in ["redis", "valkey"] {
            let name = format!("{family}-{program}");
            let link = dir.path().join(&name);
            symlink(Server::program(), &link).unwrap();
            check(&name, &|| Command::new(&link));
        }
    }
}

#[test]
fn every_tool_prints_its_own_usage() {
    all(|name, program| {
        let (code, output_text) = run(program().arg("--help"));
        assert_eq!(code, Some(0), "{name}: {output_text}");
        assert!(output_text.contains(&format!("Usage: {name} ")), "{name}: {output_text}");
    });
    let texts = PROGRAMS.iter().chain(&["up"]).map(|program| {
        let (code, output_text) = run(Command::new(Server::program()).args([program, "--help"]));
        assert!(code == Some(0) && output_text.contains("Usage: "), "{program}: {output_text}");
        output_text.replace(program, "")
    });
    assert_eq!(texts.collect::<HashSet<_>>().len(), PROGRAMS.len() + 1);
}

#[test]
fn an_unknown_option_is_reported_with_exit_code_1() {
    all(|name, program| {
        let (code, output_text) = run(program().arg("--bogus"));
        assert!(code == Some(1) && output_text.contains("bogus"), "{name}: {code:?} {output_text}");
    });
}

#[test]
fn the_short_help_option_works_as_in_redis() {
    all(|name, program| {
        // In the benchmark tool, `-h` is the host option, and its argument is missing.
        let expected = i32::from(name.ends_with("benchmark"));
        let (code, output_text) = run(program().arg("-h"));
        assert_eq!(code, Some(expected), "{name}: {output_text}");
        assert!(output_text.contains(&format!("Usage: {name} ")), "{name}: {output_text}");
    });
}

#[test]
fn own_commands_print_help_to_standard_output_and_usage_errors_to_standard_error() {
    for name in ["up", "drill", "doctor", "plan", "backup", "exporter"] {
        let output = |option: &str| {
            let mut command = Command::new(Server::program());
            command.args([name, option]).env("REDISCLI_AUTH", "hunter2");
            let output = command.env("REDIS_PASSWORD", "hunter2").output().unwrap();
            let [out, error] =
                [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
            assert!(!out.contains("hunter2") && !error.contains("hunter2"), "{name}: {out}{error}");
            (output.status.code(), out, error)
        };
        let (code, out, error) = output("--help");
        assert!(out.contains(&format!("Usage: redoubt {name} ")), "{out}");
        assert_eq!((code, error.as_str()), (Some(0), ""), "{name}");
        let version = format!("redoubt {name} {}\n", version());
        assert_eq!(output("--version"), (Some(0), version, String::new()));
        let (code, out, error) = output("--bogus=hunter2");
        assert!(error.contains("--bogus"), "{name}: {error}");
        assert_eq!((code, out.as_str()), (Some(2), ""), "{name}");
    }
}
