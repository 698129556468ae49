//! The memory that a backup takes, with more data than it may take: neither its process nor the server's grows with them.

use crate::failure::{Failure, Outcome, ensure};
use crate::node::Node;
use crate::process::Process;
use crate::program::Program;
use crate::wire::Wire;
use crate::{wait, workspace};
use base::clock;
use std::fs;
use std::path::Path;

/// Bytes of each value. Nothing is compressed.
const VALUE_BYTES: u64 = 8192;
/// What the backup may take, and what it may add to the server's memory.
const PEAK_MB_MAX: u64 = 64;
/// How long a gigabyte may take, on a disk that others are filling.
const GIGABYTE_MS: u64 = 300_000;

/// Backs up so many gigabytes to a folder, and tells how much memory that took.
///
/// # Errors
/// When it is too much.
pub fn play(program: &Program, gigabytes: u64) -> Outcome {
    let folder = workspace::scratch("backups-memory")?;
    let played = measure(program, gigabytes, &folder);
    fs::remove_dir_all(&folder)?;
    played
}

fn measure(program: &Program, gigabytes: u64, folder: &Path) -> Outcome {
    let settings = ["rdbcompression no", "enable-debug-command yes"].map(str::to_owned);
    let mut server = Node::server(program, &folder.join("server"), ports::free(1)?, &settings)?;
    let (keys, size) =
        ((gigabytes * 1_000_000_000 / VALUE_BYTES).to_string(), VALUE_BYTES.to_string());
    let mut wire = Wire::open(server.port, gigabytes * GIGABYTE_MS, None)?;
    wire.ok(&["DEBUG", "POPULATE", &keys, "key", &size])?;
    let server_id = server.process().map_or(0, |process| process.id());
    let server_peak = || peak_mb(server_id).ok_or_else(|| Failure::new("the server has ended"));
    let before_mb = server_peak()?;
    let mut command = program.command();
    let address = format!("127.0.0.1:{}", server.port);
    command.args(["backup", "run"]).arg(folder.join("store")).args([&address, "--once"]);
    let began = clock::monotonic();
    let mut backup = Process::start(command, &folder.join("backup.log"))?;
    let mut backup_mb = 0;
    let status = wait::until("a backup", gigabytes * GIGABYTE_MS, || {
        backup_mb = backup_mb.max(peak_mb(backup.id()).unwrap_or(0));
        backup.ended()
    })?;
    let took_s = clock::monotonic().since(began).0 / 1000;
    ensure(status.success(), || format!("the backup ended with {status}"))?;
    let server_mb = server_peak()? - before_mb;
    println!(
        "  {gigabytes} GB in {took_s} s: the backup takes {backup_mb} MB, the server {server_mb} MB more"
    );
    ensure(backup_mb.max(server_mb) <= PEAK_MB_MAX, || "memory grows with the data".to_owned())
}

/// The most memory that a process has had.
fn peak_mb(id: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    peak.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kb| kb / 1024)
}
