//! Helpers for the tests of tiered storage.

use crate::support::server::{Client, Server, ask};
use resp::value::Value;
use std::fs::{self, OpenOptions};
use std::net::TcpStream;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const DEBUG: &str = "--enable-debug-command yes --repl-diskless-sync-delay 0 --rdbcompression no";
/// Every value is on disk between commands.
pub const ALL_COLD: &str = "--storage-provider flash tier --tier-offload-all yes";
pub const SMALL_MEMORY: &str = "--storage-provider flash tier 1 --maxmemory 16mb";
pub const MAXMEMORY: u64 = 16 << 20;
pub const VALUE_BYTES: usize = 8_000;

pub fn options(options: &str) -> Vec<&str> {
    DEBUG.split(' ').chain(options.split_whitespace()).collect()
}

pub fn start(line: &str) -> Server {
    Server::start(&options(line))
}

pub fn value(key: usize, version: usize) -> String {
    format!("{key:09}:{version:09};").repeat(VALUE_BYTES / 20)
}

/// Sends a request for each key in pipelines, and passes each reply to `check`.
pub fn each_key(
    server: &Server,
    keys: Range<usize>,
    make: impl Fn(usize) -> Vec<u8>,
    mut check: impl FnMut(usize, Value),
) {
    let mut client = server.connect();
    for batch in keys.collect::<Vec<_>>().chunks(20) {
        client.send(&batch.iter().flat_map(|&key| make(key)).collect::<Vec<u8>>());
        for &key in batch {
            check(key, client.reply());
        }
    }
}

/// Sends each line to both servers, and compares the replies.
pub fn compare(clients: &mut [Client<TcpStream>; 2], lines: &str) {
    for line in lines.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty()) {
        let [tiered, plain] = clients.each_mut().map(|client| ask(client, line));
        assert_eq!(tiered, plain, "{}", &line[..line.len().min(80)]);
    }
}

/// Returns paths through which the server's unnamed files can be opened.
pub fn tier_files(server: &Server) -> Vec<PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", server.info("process_id"))).unwrap();
    let is_tier_file = |path: &PathBuf| {
        fs::read_link(path).is_ok_and(|target| target.to_string_lossy().contains("/tier/"))
    };
    descriptors.map(|descriptor| descriptor.unwrap().path()).filter(is_tier_file).collect()
}

/// Flips a bit wherever the server's files contain `text`, and returns how often.
pub fn corrupt(server: &Server, text: &[u8]) -> usize {
    let mut flipped = 0;
    for path in tier_files(server) {
        let bytes = fs::read(&path).unwrap();
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        for at in (0..bytes.len()).filter(|&at| bytes[at..].starts_with(text)) {
            file.write_all_at(&[text[0] ^ 1], at as u64).unwrap();
            flipped += 1;
        }
        file.sync_all().unwrap();
    }
    flipped
}
