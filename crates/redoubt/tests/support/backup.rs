//! Helpers for the tests of backups.

use crate::support::server::{Client, Server, wait_until};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

pub fn command(args: &[&str], directory: &Path) -> Command {
    let mut command = Command::new(Server::program());
    command.args(["backup", args[0]]).arg(directory).args(&args[1..]).stdin(Stdio::null());
    command
}

/// Runs a subcommand that must succeed and returns its output.
#[track_caller]
pub fn backup(args: &[&str], directory: &Path) -> String {
    let output = command(args, directory).output().unwrap();
    let output_text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{args:?}: {output_text}");
    output_text
}

/// Waits until the only replication client of a server has acknowledged the log. A backup does so once that is stored.
pub fn wait_until_stored(client: &mut Client<TcpStream>) {
    let mut info = || client.call(&["info", "replication"]).as_text().unwrap().into_owned();
    let end = client::info::number(&info(), "master_repl_offset");
    let offset = |text: &str| {
        let row = client::info::field(text, "slave0").filter(|row| row.contains("state=online"))?;
        client::info::column(row, "offset")?.parse::<i64>().ok()
    };
    wait_until(|| offset(&info()) >= end, || "the write is not backed up".to_owned());
}

pub fn digest(server: &Server) -> String {
    server.connect().call(&["debug", "digest"]).as_text().unwrap().into_owned()
}

/// Starts a server on restored files.
pub fn start_in(dir: TempDir) -> Server {
    let started = Server::start_in(dir, &["--appendonly", "yes", "--enable-debug-command", "yes"]);
    started.unwrap_or_else(|(_, output_text)| panic!("{output_text}"))
}
