//! The basic cases of `redoubt up`.

use crate::support::server::{Server, send_signal, wait_until};
use crate::support::up::Up;
use rustix::process::Signal;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

#[test]
fn a_stale_pid_file_is_ignored() {
    let mut up = Up::start_with(&["--nodes", "3"], |_| ());
    up.stop();
    // A live process in another directory, and one whose directory only root can read.
    let other = std::process::id().to_string();
    for (index, process) in [(0, other.as_str()), (1, "1"), (2, "not a number")] {
        fs::write(up.node(index).join("redoubt.pid"), process).unwrap();
    }
    up.restart(&[]);
    assert_ne!(up.process(0), other);
}

#[test]
fn a_tls_group_fails_over() {
    let mut up = Up::start_with(&["--nodes", "3", "--tls", "--down-after", "3000"], |_| ());
    let directory = up.dir.path().join("group/tls");
    for name in ["ca.key", "node.key", "client.key", "client.crt"] {
        let mode = fs::metadata(directory.join(name)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    // The printed shell command works unchanged, except for the path of the binary.
    let line = |output_text: &str| {
        let line =
            output_text.lines().rfind(|line| line.contains("redoubt cli ")).unwrap().to_owned();
        line.split_whitespace().skip(2).map(str::to_owned).collect::<Vec<_>>()
    };
    let args = line(&up.output_text());
    let call = |args: &[String], more: &[&str]| {
        let output = Command::new(Server::program()).args(args).args(more).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(call(&args, &["set", "k", "v"]), "OK\n");
    assert_eq!(call(&args, &["wait", "2", "0"]), "2\n");
    let info = call(&args, &["info", "server"]);
    let process = info.lines().find_map(|line| line.strip_prefix("process_id:")).unwrap().trim();
    send_signal(process, Signal::KILL).unwrap();
    wait_until(|| up.output_text().contains(" failover: node-"), || up.output_text());
    let others = (1..3).map(|index| {
        let port = (up.port + index).to_string();
        let place = args.iter().position(|word| word == "-p").unwrap();
        let mut args = args.clone();
        args[place + 1] = port;
        call(&args, &["get", "k"])
    });
    assert_eq!(others.collect::<Vec<_>>(), ["v\n"; 2]);
    up.stop();
}
