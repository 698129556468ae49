//! A private server that loads restored data, so that the data can be checked, converted or copied to other servers.
//!
//! Decrypted data must not outlive this process, even after kill -9. So the files have no names: the server's directory holds
//! only symbolic links to this process's descriptors. The kernel kills the server when this process exits.

use crate::renames::Renames;
use crate::selection::Selection;
use crate::{restore, store};
use base::clock;
use base::lock::{Mutex, MutexGuard, Rank};
use base::thread::{OnPanic, require, spawn};
use client::{Address, Client, ClientError, info};
use keyspace::first_stage;
use resp::Value;
use rustix::process::{Signal, getppid, set_parent_process_death_signal};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::io::{self, BufReader};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};
use std::sync::{Arc, Once};
use std::time::Duration;
use std::{env, thread};
use tempfile::TempDir;

/// The internal subcommand that starts the server.
pub(crate) const SUBCOMMAND: &str = "internal-scratch-server";
const SOCKET: &str = "redoubt.sock";
/// The user of the connection to the server. The restored users may restrict `default`.
const USER: &str = "redoubt-scratch-server";
const RDB_FILE: &str = "dump.rdb";
/// The environment variable that overrides the `maxmemory` of the server.
const MAXMEMORY_VARIABLE: &str = "REDOUBT_RESTORE_MAXMEMORY";
/// The interval between two checks whether the server has loaded the data.
const POLL_PERIOD: Duration = Duration::from_millis(10);
/// How long a reply may take.
const REPLY_TIMEOUT: Duration = Duration::from_hours(2);
/// How long the server may take to accept connections, which it does while it loads.
const START_MS: u64 = 60_000;
/// The COUNT of a SCAN.
const SCAN_COUNT: &str = "64";
/// The bits that mark the internal databases of active-active replication. The one with both holds the marks.
const REGION_BITS: u32 = 3 << 28;
/// The internal databases of this many client databases identify a region. A plain server may use the other numbers.
const REGION_DATABASES_MAX: u32 = 1 << 16;
/// The number of log lines that are shown if the server does not start.
const LOG_LINES: usize = 3;
/// The attempts to remove a scratch directory, which exceed the number of files that a server creates.
const REMOVALS_MAX: usize = 32;
/// The advice for a log with an unknown command.
const RENAME_REMEDY: &str =
    "\nIf the servers rename that command, add --rename-command NAME NEW_NAME.";

/// The last scratch directory. Only one is in use at a time.
static CURRENT: Mutex<Option<PathBuf>> = Mutex::new(Rank::Leaf, None);
/// The last server that was started.
static SERVER: Mutex<Option<Process>> = Mutex::new(Rank::Leaf, None);

/// The process of a server, which the signal handler shares.
#[derive(Clone)]
struct Process(Arc<Mutex<Child>>);

impl Process {
    fn new(child: Child) -> Process {
        let process = Process(Arc::new(Mutex::new(Rank::Leaf, child)));
        *SERVER.lock() = Some(process.clone());
        process
    }

    /// Kills the server, unless it has exited, and waits for it. Other threads notice only when the result is dropped.
    fn end(&self) -> MutexGuard<'_, Child> {
        let mut child = self.0.lock();
        let _ = child.kill();
        let _ = child.wait();
        child
    }
}

/// The name of a key.
pub(crate) type Key = Vec<u8>;

/// A directory of mode 700 that is removed on drop and on the signals that end the process.
struct Directory {
    directory: TempDir,
    /// The files that the links in the directory refer to.
    files: Vec<File>,
}

/// A running server with restored data.
pub(crate) struct ScratchServer {
    process: Process,
    client: Client,
    /// The first of the databases in which a cluster node stages the keys of slots that it is importing.
    pub(crate) first_stage: u32,
    directory: Directory,
}

/// Replaces this process with a server that is killed when the process `parent` exits. Returns only on failure.
pub(crate) fn exec_server(parent: &OsStr, arguments: &[OsString]) -> io::Error {
    let prepare = || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        if getppid().is_none_or(|pid| *pid.as_raw_pid().to_string() != *parent) {
            return Err(io::Error::other("the parent process has exited"));
        }
        env::current_exe()
    };
    prepare().map_or_else(
        |error| error,
        |program| Command::new(program).arg("server").args(arguments).exec(),
    )
}

/// Returns two thirds of the memory that the host has available or the container may use, in bytes.
fn default_maxmemory() -> Option<OsString> {
    Some((base::host::memory_available_bytes()? / 3 * 2).to_string().into())
}

/// Makes the signals that end the process remove the current scratch directory first.
fn handle_signals() {
    // Without the handler, the directory remains with links that lead nowhere.
    let Ok(mut signals) = Signals::new([SIGHUP, SIGINT, SIGTERM]) else { return };
    require(spawn("signals", OnPanic::ExitProcess, move || {
        for signal in signals.forever() {
            let server = SERVER.lock().take();
            let path = CURRENT.lock().take();
            // A server that finds its files missing would write new ones, with the decrypted data.
            let _ended = server.as_ref().map(Process::end);
            if let Some(path) = path {
                remove_while_in_use(&path);
            }
            let _ = signal_hook::low_level::emulate_default_handler(signal);
        }
    }));
}

/// Removes a directory in which a starting server may still create files.
fn remove_while_in_use(path: &Path) {
    for _ in 0..REMOVALS_MAX {
        match fs::remove_dir_all(path) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {}
            // The process is about to end, and what remains contains no data.
            _ => return,
        }
    }
}

impl Directory {
    fn new(parent: &Path) -> io::Result<Directory> {
        static HANDLER: Once = Once::new();
        HANDLER.call_once(handle_signals);
        let mut builder = tempfile::Builder::new();
        let directory = builder
            .prefix(".redoubt-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        *CURRENT.lock() = Some(directory.path().to_owned());
        Ok(Directory { directory, files: Vec::new() })
    }

    /// Creates a file without a name, and a link to it at `path`.
    fn create(&mut self, path: &Path) -> io::Result<File> {
        let file = tempfile::tempfile_in(self.directory.path())?;
        symlink(fs::canonicalize("/proc/self/fd")?.join(file.as_raw_fd().to_string()), path)?;
        let clone = file.try_clone();
        self.files.push(file);
        clone
    }
}

impl ScratchServer {
    /// Loads `selection`, using disk space in `parent`.
    pub(crate) fn restore(selection: &Selection, parent: &Path) -> Result<ScratchServer, String> {
        let failed = |error: io::Error| {
            format!("cannot restore into {}: {}", parent.display(), base::reason(&error))
        };
        let mut directory = Directory::new(parent).map_err(failed)?;
        let path = directory.directory.path().to_owned();
        let renames = Renames::load(&selection.store).map_err(failed)?;
        let fields =
            restore::write_files(selection, &renames, &path, |path| directory.create(path))
                .map_err(failed)?;
        let server =
            ScratchServer::start(directory, "yes", first_stage(fields.has_cluster_databases));
        server.map_err(|error| {
            let remedy = if error.contains("Unknown command") { RENAME_REMEDY } else { "" };
            format!("the backup {} cannot be loaded: {error}{remedy}", selection.store.path(""))
        })
    }

    /// Loads the RDB file at the path or URL `address`, which may be compressed, using disk space in `parent`.
    pub(crate) fn import(address: &OsStr, parent: &Path) -> Result<ScratchServer, String> {
        let copy = || {
            let mut directory = Directory::new(parent)?;
            let mut file = directory.create(&directory.directory.path().join(RDB_FILE))?;
            io::copy(
                &mut rdb::decompressed(BufReader::new(store::read_file(address)?))?,
                &mut file,
            )?;
            // A network volume may report a lost write only now, and not every snapshot has a checksum.
            file.sync_data()?;
            io::Result::Ok(directory)
        };
        let server = copy().map_err(|error| base::reason(&error));
        let server = server.and_then(|directory| ScratchServer::start(directory, "no", u32::MAX));
        server.map_err(|error| format!("the file {} cannot be loaded: {error}", address.display()))
    }

    fn start(
        directory: Directory,
        append_only: &str,
        first_stage: u32,
    ) -> Result<ScratchServer, String> {
        let path = directory.directory.path();
        let spawn = || {
            let log = File::create(path.join("log"))?;
            let mut command = Command::new(env::current_exe()?);
            command.args(["backup", SUBCOMMAND, &process::id().to_string()]).current_dir(path);
            command.args([
                "--port",
                "0",
                "--unixsocket",
                SOCKET,
                "--unixsocketperm",
                "600",
                "--dir",
                ".",
            ]);
            // The server must write no files of its own, and a truncated log is damage.
            command.args([
                "--appendonly",
                append_only,
                "--auto-aof-rewrite-percentage",
                "0",
                "--save",
                "",
            ]);
            command.args(["--aof-load-truncated", "no", "--enable-debug-command", "local"]);
            // `if_complete` reports dropped keys.
            command.arg("--allow-dropped-keys");
            // Without this setting, the server would drop replicated users.
            command.args(["--acl-replication", "yes"]);
            command.args(["--user", USER, "on", "nopass", "~*", "&*", "+@all"]);
            // The number of databases of the source is unknown, and empty ones cost nothing.
            command.args(["--databases", &i32::MAX.to_string()]);
            // Values that do not fit into memory go to unnamed files in the same directory.
            if let Some(maxmemory) = env::var_os(MAXMEMORY_VARIABLE).or_else(default_maxmemory) {
                command.args(["--storage-provider", "flash", ".", "--maxmemory"]).arg(maxmemory);
            }
            command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()
        };
        let process = spawn().map_err(|error| format!("cannot start a server: {error}"))?;
        let process = Process::new(process);
        if let Some(client) = connect(&process, path) {
            let mut server = ScratchServer { process, client, first_stage, directory };
            // Keys are restored under their own names, so their compaction rules stay valid.
            server.call(&["DEBUG", "SET-DUMP-LINKS", "1"])?;
            server.delete_internal_databases()?;
            return server.if_complete();
        }
        drop(process.end());
        let log = fs::read_to_string(path.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        Err(format!(
            "the server's log ends with:\n{}",
            lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
        ))
    }

    /// Fails if the load has dropped keys whose values are damaged.
    fn if_complete(mut self) -> Result<ScratchServer, String> {
        match client::info::number(
            &self.text(&["INFO", "persistence"])?,
            "rdb_last_load_keys_dropped",
        ) {
            Some(0) | None => Ok(self),
            Some(count) => {
                Err(format!("{count} keys of the backup have damaged values and cannot be loaded"))
            }
        }
    }

    fn call(&mut self, arguments: &[&str]) -> Result<Value, String> {
        let reply = self.client.call(arguments).map_err(|error| lost(&error))?;
        match reply.as_error() {
            Some(error) => {
                Err(format!("{} failed on the scratch server: {error}", arguments.join(" ")))
            }
            None => Ok(reply),
        }
    }

    fn text(&mut self, arguments: &[&str]) -> Result<String, String> {
        Ok(self.call(arguments)?.as_text().unwrap_or_default().into_owned())
    }

    /// The databases that have keys, with the number of keys.
    fn databases(&mut self) -> Result<Vec<(u32, u64)>, String> {
        Ok(key_counts(&self.text(&["INFO", "keyspace"])?))
    }

    /// Deletes the metadata of active-active replication, which is valid only in the region that was backed up.
    fn delete_internal_databases(&mut self) -> Result<(), String> {
        // This server has so many databases that it loads the internal ones as client databases, and so retains them.
        for db in internal_databases(&self.databases()?) {
            self.call(&["SELECT", &db.to_string()])?;
            self.call(&["FLUSHDB", "SYNC"])?;
        }
        self.call(&["SELECT", "0"]).map(drop)
    }

    pub(crate) fn has_keys(&mut self) -> Result<bool, String> {
        Ok(!self.databases()?.is_empty())
    }

    /// The number of keys and the digest of the data set.
    pub(crate) fn content(&mut self) -> Result<(u64, String), String> {
        let keys = self.databases()?.into_iter().map(|(_, keys)| keys).sum();
        Ok((keys, self.text(&["DEBUG", "DIGEST"])?))
    }

    /// The function libraries, as a payload for FUNCTION RESTORE.
    pub(crate) fn functions(&mut self) -> Result<Vec<u8>, String> {
        Ok(self.call(&["FUNCTION", "DUMP"])?.as_bytes().unwrap_or_default().to_vec())
    }

    pub(crate) fn library_names(&mut self) -> Result<Vec<Vec<u8>>, String> {
        Ok(library_names(&self.call(&["FUNCTION", "LIST"])?))
    }

    /// Stops the server, and returns a payload for FUNCTION RESTORE that has no libraries.
    pub(crate) fn into_empty_functions(mut self) -> Result<Vec<u8>, String> {
        self.call(&["FUNCTION", "FLUSH"])?;
        self.functions()
    }

    /// The search indexes and their aliases, synonyms and dictionaries, in the format of `FT._CATALOG`.
    pub(crate) fn search_catalog(&mut self) -> Result<Vec<u8>, String> {
        Ok(self.call(&["FT._CATALOG", ""])?.as_bytes().unwrap_or_default().to_vec())
    }

    /// Returns whether there is auxiliary data of unknown modules, which no command can copy.
    pub(crate) fn has_opaque_aux_data(&mut self) -> Result<bool, String> {
        let text = self.text(&["INFO", "persistence"])?;
        Ok(info::number(&text, "opaque_module_aux_records").is_some_and(|count| count > 0))
    }

    /// Visits all keys in small batches, one database after another.
    pub(crate) fn scan(
        &mut self,
        mut visit: impl FnMut(&mut ScratchServer, u32, Vec<Key>) -> Result<(), String>,
    ) -> Result<(), String> {
        for (db, _) in self.databases()? {
            self.call(&["SELECT", &db.to_string()])?;
            let mut cursor = "0".to_owned();
            loop {
                let reply = self.call(&["SCAN", &cursor, "COUNT", SCAN_COUNT])?;
                let Some([next, keys]) = reply.as_array() else {
                    return Err("the scratch server sent an invalid reply to SCAN".to_owned());
                };
                let keys = keys.as_array().into_iter().flatten().filter_map(Value::as_bytes);
                visit(self, db, keys.map(<[u8]>::to_vec).collect())?;
                cursor = next.as_text().unwrap_or_default().into_owned();
                if cursor == "0" {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Visits each of `keys` with the arguments for RESTORE: its payload, and its expiry in Unix milliseconds or 0.
    pub(crate) fn dump(
        &mut self,
        keys: Vec<Key>,
        mut visit: impl FnMut(Key, &[u8], i64) -> Result<(), String>,
    ) -> Result<(), String> {
        for key in &keys {
            self.client.send(&[b"DUMP", &key[..]]).map_err(|error| lost(&error))?;
            self.client.send(&[b"PEXPIRETIME", &key[..]]).map_err(|error| lost(&error))?;
        }
        for key in keys {
            let payload = self.client.receive().map_err(|error| lost(&error))?;
            let expiry = self.client.receive().map_err(|error| lost(&error))?;
            if let Some(error) = payload.as_error() {
                return Err(format!(
                    "cannot serialize the key \"{}\": {error}",
                    key.escape_ascii()
                ));
            }
            // -2 means that the key has expired since the scan.
            if let (Some(payload), Some(expiry @ -1..)) = (payload.as_bytes(), expiry.as_integer())
            {
                visit(key, payload, expiry.max(0))?;
            }
        }
        Ok(())
    }

    /// Saves the data set as the RDB file `target`, which must be on the file system of the scratch directory.
    pub(crate) fn save(&mut self, target: &Path) -> Result<(), String> {
        self.call(&["SAVE"])?;
        let saved = self.directory.directory.path().join(RDB_FILE);
        let moved = fs::set_permissions(&saved, Permissions::from_mode(0o600))
            .and_then(|()| fs::rename(saved, target));
        moved
            .map_err(|error| format!("cannot write {}: {}", target.display(), base::reason(&error)))
    }
}

/// Parses INFO keyspace: the databases that have keys, with the number of keys.
pub(crate) fn key_counts(text: &str) -> Vec<(u32, u64)> {
    let database = |line: &str| {
        let (name, fields) = line.split_once(":keys=")?;
        let count = fields.split(',').next()?;
        Some((name.strip_prefix("db")?.parse().ok()?, count.parse().ok()?))
    };
    text.lines().filter_map(database).collect()
}

/// Parses FUNCTION LIST: the names of the libraries.
pub(crate) fn library_names(reply: &Value) -> Vec<Vec<u8>> {
    let fields = reply.as_array().into_iter().flatten().filter_map(Value::as_pairs).flatten();
    let names = fields.filter(|(field, _)| field.as_bytes() == Some(b"library_name"));
    names.filter_map(|(_, name)| name.as_bytes().map(<[u8]>::to_vec)).collect()
}

/// Returns the internal databases of active-active replication among `databases`.
fn internal_databases(databases: &[(u32, u64)]) -> Vec<u32> {
    let numbers = databases.iter().map(|(db, _)| *db).filter(|db| db & REGION_BITS != 0);
    let is_region = numbers.clone().any(|db| db & !REGION_BITS < REGION_DATABASES_MAX);
    numbers.filter(|_| is_region).collect()
}

fn lost(error: &ClientError) -> String {
    format!("the connection to the scratch server failed: {error}")
}

/// Waits until the server in `directory` has loaded its data. Returns `None` if it exits first.
fn connect(process: &Process, directory: &Path) -> Option<Client> {
    let started = clock::monotonic();
    // The path of a socket is limited to about 100 bytes, and that of the directory is not.
    let directory = File::open(directory).ok()?;
    let address = Address::Unix(format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd()).into());
    while process.0.lock().try_wait().ok()?.is_none() {
        if let Ok(mut client) = Client::connect(&address, REPLY_TIMEOUT)
            && client.call(&["AUTH", USER, ""]).is_ok()
            && let Ok(reply) = client.call(&["INFO", "persistence"])
        {
            if reply.as_text().is_some_and(|text| info::field(&text, "loading") == Some("0")) {
                return Some(client);
            }
        } else if clock::monotonic().since(started).0 > START_MS {
            return None;
        }
        thread::sleep(POLL_PERIOD);
    }
    None
}

impl Drop for ScratchServer {
    fn drop(&mut self) {
        // It has no state worth a clean shutdown.
        drop(self.process.end());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_region_has_internal_databases() {
        for (clients, internal) in [
            (&[0, 3][..], &[][..]),
            (&[0, 2_000_000_000], &[]),
            (&[0, 0x4000_0001], &[0x1000_0000]),
            (&[3], &[0x2000_0003, 0x6000_0003]),
            (&[], &[0x3000_0000]),
        ] {
            let databases: Vec<_> = clients.iter().chain(internal).map(|db| (*db, 1)).collect();
            assert_eq!(internal_databases(&databases), internal);
        }
    }
}
