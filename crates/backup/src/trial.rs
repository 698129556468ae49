//! A server of our own that loads restored files, and tells what is in them. Nobody else can reach it.

use base::clock;
use resp::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;
use wireclient::{Address, Client, ClientError, info};

/// The name of its socket.
const SOCKET: &str = "redoubt.sock";
/// Between two looks whether it serves.
const LOOK: Duration = Duration::from_millis(50);
/// How long it may take to answer.
const PATIENCE: Duration = Duration::from_mins(10);
/// How long it may take to begin to answer, which it does while it loads.
const START_MS: u64 = 30_000;
/// Keys that are named at once, about.
const SCANNED: &str = "64";
/// Lines of its log that are shown if it does not start.
const SHOWN_LINES: usize = 3;

/// The name of a key.
pub(crate) type Key = Vec<u8>;

/// The running server.
pub(crate) struct Trial {
    process: Child,
    client: Client,
    folder: PathBuf,
}

impl Trial {
    /// Starts it on the append-only file in `folder`, and waits until it has loaded that.
    pub(crate) fn start(folder: &Path) -> Result<Trial, String> {
        let program =
            std::env::current_exe().map_err(|error| format!("no program to run: {error}"))?;
        let log = folder.join("log");
        let output = File::create(&log).map_err(|error| format!("{}: {error}", log.display()))?;
        let mut command = Command::new(program);
        command.args(["server", "--port", "0", "--unixsocket", SOCKET, "--unixsocketperm", "600"]);
        command.args(["--appendonly", "yes", "--save", "", "--enable-debug-command", "local"]);
        // Nobody knows how many the servers had. One that holds no key costs nothing.
        command.args(["--databases", &i32::MAX.to_string()]);
        // A damaged end is damage here.
        command.args(["--aof-load-truncated", "no", "--dir", "."]).current_dir(folder);
        let errors = output.try_clone().map_err(|error| error.to_string())?;
        command.stdin(Stdio::null()).stdout(output).stderr(errors);
        let mut process = command.spawn().map_err(|error| format!("no server starts: {error}"))?;
        if let Some(client) = connect(&mut process, &folder.join(SOCKET)) {
            return Ok(Trial { process, client, folder: folder.to_path_buf() });
        }
        let _ = process.kill();
        let _ = process.wait();
        let said = fs::read_to_string(&log).unwrap_or_default();
        let last: Vec<&str> = said.lines().rev().take(SHOWN_LINES).collect();
        let last = last.into_iter().rev().collect::<Vec<_>>().join("\n");
        Err(format!("a server cannot load what was restored:\n{last}"))
    }

    fn call(&mut self, words: &[&str]) -> Result<Value, String> {
        let answer = self.client.call(words).map_err(|error| error.to_string())?;
        match answer.as_error() {
            Some(error) => Err(error.into_owned()),
            None => Ok(answer),
        }
    }

    fn ask(&mut self, words: &[&str]) -> Result<String, String> {
        Ok(self.call(words)?.as_text().unwrap_or_default().into_owned())
    }

    /// The databases that have keys, and how many.
    fn databases(&mut self) -> Result<Vec<(u32, u64)>, String> {
        let text = self.ask(&["INFO", "keyspace"])?;
        let database = |line: &str| {
            let (name, facts) = line.split_once(":keys=")?;
            let count = facts.split(',').next()?;
            Some((name.strip_prefix("db")?.parse().ok()?, count.parse().ok()?))
        };
        Ok(text.lines().filter_map(database).collect())
    }

    /// How many keys there are, and the digest of all data.
    pub(crate) fn content(&mut self) -> Result<(u64, String), String> {
        let keys = self.databases()?.into_iter().map(|(_, keys)| keys).sum();
        Ok((keys, self.ask(&["DEBUG", "DIGEST"])?))
    }

    /// Its functions, as FUNCTION RESTORE takes them.
    pub(crate) fn functions(&mut self) -> Result<Vec<u8>, String> {
        Ok(self.call(&["FUNCTION", "DUMP"])?.as_bytes().unwrap_or_default().to_vec())
    }

    /// Gives all keys to `take`, those of one database after the other, a few at a time.
    pub(crate) fn scan(
        &mut self,
        mut take: impl FnMut(&mut Trial, u32, Vec<Key>) -> Result<(), String>,
    ) -> Result<(), String> {
        for (db, _) in self.databases()? {
            self.ask(&["SELECT", &db.to_string()])?;
            let mut cursor = "0".to_owned();
            loop {
                let found = self.call(&["SCAN", &cursor, "COUNT", SCANNED])?;
                let (next, keys) = match found.as_array() {
                    Some([next, keys]) => (next.as_text().unwrap_or_default(), keys.as_array()),
                    _ => return Err("SCAN is answered wrongly".to_owned()),
                };
                let keys = keys.into_iter().flatten().filter_map(Value::as_bytes);
                take(self, db, keys.map(<[u8]>::to_vec).collect())?;
                if next == "0" {
                    break;
                }
                cursor = next.into_owned();
            }
        }
        Ok(())
    }

    /// Gives what `keys` hold to `take`, one after the other, with the Unix time in milliseconds at which each expires, or
    /// 0: words for RESTORE.
    pub(crate) fn dump(
        &mut self,
        keys: Vec<Key>,
        mut take: impl FnMut(Key, &[u8], i64) -> Result<(), String>,
    ) -> Result<(), String> {
        let broken = |error: ClientError| error.to_string();
        for key in &keys {
            self.client.send(&[b"DUMP", &key[..]]).map_err(broken)?;
            self.client.send(&[b"PEXPIRETIME", &key[..]]).map_err(broken)?;
        }
        for key in keys {
            let payload = self.client.receive().map_err(broken)?;
            let until = self.client.receive().map_err(broken)?;
            // One that has just expired has none.
            if let Some(payload) = payload.as_bytes() {
                take(key, payload, until.as_integer().unwrap_or(0).max(0))?;
            }
        }
        Ok(())
    }

    /// Has it write a snapshot to `path`.
    pub(crate) fn save(&mut self, path: &Path) -> Result<(), String> {
        self.ask(&["SAVE"])?;
        let copied = fs::copy(self.folder.join("dump.rdb"), path);
        copied.map(drop).map_err(|error| format!("cannot write {}: {error}", path.display()))
    }
}

/// Waits until it has loaded; `None` if it ends before.
fn connect(process: &mut Child, socket: &Path) -> Option<Client> {
    let began = clock::monotonic();
    let address = Address::Unix(socket.to_path_buf());
    loop {
        if process.try_wait().ok()?.is_some() {
            return None;
        }
        if let Ok(mut client) = Client::connect(&address, PATIENCE)
            && let Ok(answer) = client.call(&["INFO", "persistence"])
        {
            let is_loading =
                answer.as_text().is_none_or(|text| info::field(&text, "loading") != Some("0"));
            if !is_loading {
                return Some(client);
            }
        } else if clock::monotonic().since(began).0 > START_MS {
            return None;
        }
        thread::sleep(LOOK);
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        // Its files go with it.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
