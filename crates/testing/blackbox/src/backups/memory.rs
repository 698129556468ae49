//! Checks that the memory use of the backup process and of the server does not grow with the size of the backup.

use base::clock;
use harness::failure::{Failure, Outcome, ensure};
use harness::node::Node;
use harness::process::Process;
use harness::program::Program;
use harness::wire::Wire;
use harness::{wait, workspace};
use std::fs;
use std::path::Path;

/// The size of each value. Compression is disabled.
const VALUE_BYTES: u64 = 8192;
/// The limit for the peak memory of the backup process, and for the memory that it adds to the server.
const PEAK_MB_MAX: u64 = 64;
/// The timeout per gigabyte, which allows for a busy disk.
const GIGABYTE_MS: u64 = 300_000;

/// Backs up `gigabytes` of data to a directory and prints the peak memory use.
///
/// # Errors
/// Returns an error if the memory use exceeds the limit.
pub fn execute(program: &Program, gigabytes: u64) -> Outcome {
    let directory = workspace::scratch("backups-memory")?;
    let result = measure(program, gigabytes, &directory);
    fs::remove_dir_all(&directory)?;
    result
}

fn measure(program: &Program, gigabytes: u64, directory: &Path) -> Outcome {
    let settings = ["rdbcompression no", "enable-debug-command yes"].map(str::to_owned);
    let mut server = Node::server(program, &directory.join("server"), ports::free(1)?, &settings)?;
    let keys = (gigabytes * 1_000_000_000 / VALUE_BYTES).to_string();
    let size = VALUE_BYTES.to_string();
    let mut wire = Wire::open(server.port, gigabytes * GIGABYTE_MS, None)?;
    wire.ok(&["DEBUG", "POPULATE", &keys, "key", &size])?;
    let server_id = server.process().map_or(0, |process| process.id());
    let server_peak = || peak_mb(server_id).ok_or_else(|| Failure::new("the server has exited"));
    let before_mb = server_peak()?;
    let mut command = program.command();
    let address = format!("127.0.0.1:{}", server.port);
    command.args(["backup", "run"]).arg(directory.join("store")).args([&address, "--once"]);
    let began = clock::monotonic();
    let mut backup = Process::start(command, &directory.join("backup.log"))?;
    let mut backup_mb = 0;
    let status = wait::until("a backup", gigabytes * GIGABYTE_MS, || {
        backup_mb = backup_mb.max(peak_mb(backup.id()).unwrap_or(0));
        backup.ended()
    })?;
    let took_s = clock::monotonic().since(began).0 / 1000;
    ensure(status.success(), || format!("the backup exited with {status}"))?;
    let server_mb = server_peak()? - before_mb;
    println!(
        "  {gigabytes} GB in {took_s} s: the backup uses {backup_mb} MB, the server {server_mb} MB more"
    );
    ensure(backup_mb.max(server_mb) <= PEAK_MB_MAX, || "memory grows with the data".to_owned())
}

/// Returns the peak resident set size of a process.
fn peak_mb(id: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{id}/status")).ok()?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    peak.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kb| kb / 1024)
}
