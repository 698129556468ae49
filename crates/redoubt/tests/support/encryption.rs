//! Helpers for the tests of encryption at rest.

use crate::support::server::{Server, ask, wait_until};
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::{NamedTempFile, TempDir};

pub const SECRET: &str = "a-known-value";

/// Writes a key file with one key for each of `digits`.
pub fn write_keys(file: &NamedTempFile, digits: &str) {
    let lines: Vec<String> = digits.chars().map(|digit| digit.to_string().repeat(64)).collect();
    fs::write(file, lines.join("\n")).unwrap();
}

pub fn keys(digits: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    write_keys(&file, digits);
    file
}

pub fn start(
    directory: TempDir,
    keys: Option<&NamedTempFile>,
    more: &[&str],
) -> Result<Server, (TempDir, String)> {
    let path = keys.map_or("", |file| file.path().to_str().unwrap());
    let options = ["--appendonly", "yes", "--appendfsync", "always", "--encryption-key-file", path];
    let server = Server::start_in(directory, &[&options, more].concat())?;
    wait_for_files(&server);
    Ok(server)
}

pub fn wait_for_files(server: &Server) {
    let names = ["aof_rewrite_scheduled", "aof_rewrite_in_progress", "rdb_bgsave_in_progress"];
    wait_until(|| server.infos(names) == [0; 3], || "the files are still being written".into());
}

pub fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

pub fn increment(directory: &TempDir) -> PathBuf {
    files(directory.path())
        .into_iter()
        .find(|path| path.to_string_lossy().ends_with(".incr.aof"))
        .unwrap()
}

/// Returns the directory of a killed server with a snapshot, a base file and an incremental file.
pub fn populated(keys: Option<&NamedTempFile>) -> TempDir {
    let server = start(tempfile::tempdir().unwrap(), keys, &[]).unwrap();
    let mut client = server.connect();
    for line in [&format!("set first {SECRET}"), "save", "bgrewriteaof"] {
        ask(&mut client, line);
    }
    wait_for_files(&server);
    for key in ["second", "third", "last"] {
        ask(&mut client, &format!("set {key} {SECRET}"));
    }
    server.kill()
}

pub fn count(server: &Server) -> String {
    ask(&mut server.connect(), "dbsize")
}
