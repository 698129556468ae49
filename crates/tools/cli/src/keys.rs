//! Modes that scan the keyspace: `--scan` lists keys, `--bigkeys` and `--memkeys` find the largest, `--keystats`
//! reports memory usage, and `--hotkeys` finds the most frequently used.
//!
//! Source: behavior observed with redis-cli 7.0.15; `--count` and `--type` come from later versions.

pub(crate) mod hotkeys;
pub(crate) mod keystats;
pub(crate) mod list;
pub(crate) mod sizes;

use crate::console::Console;
use crate::format;
use crate::interrupt::Interrupt;
use crate::options::Filter;
use crate::session::{CliError, Session};
use resp::Value;
use std::thread::sleep;

/// The number of SCAN calls between two pauses.
const STEPS_PER_PAUSE: u64 = 100;

/// A batch of key names.
type Names = Vec<Vec<u8>>;

/// An iteration over the keyspace with SCAN.
struct Scan {
    filter: Filter,
    /// The next cursor, or `None` when the scan is complete.
    cursor: Option<Vec<u8>>,
}

impl Scan {
    fn new(filter: Filter) -> Scan {
        let cursor = filter.cursor.unwrap_or(0).to_string().into_bytes();
        Scan { filter, cursor: Some(cursor) }
    }

    /// Returns the next batch of keys, which may be empty, or `None` when the scan is complete.
    fn next(
        &mut self,
        session: &mut Session,
        console: &mut Console,
    ) -> Result<Option<Names>, CliError> {
        let Some(cursor) = self.cursor.clone() else { return Ok(None) };
        let mut request = vec![b"SCAN".to_vec(), cursor];
        let Filter { pattern, count, kind, .. } = &self.filter;
        let count = count.map(|count| count.to_string().into_bytes());
        for (option, value) in [("MATCH", pattern), ("COUNT", &count), ("TYPE", kind)] {
            if let Some(value) = value {
                request.extend([option.into(), value.clone()]);
            }
        }
        let reply = session.request(console, &request)?;
        if let Some(text) = reply.as_error() {
            console.print_error(format!("SCAN error: {text}"));
            return Err(CliError::Failed);
        }
        let Some([next, Value::Array(names)]) = reply.as_array() else {
            console.print_error("Non ARRAY response from SCAN!");
            return Err(CliError::Failed);
        };
        self.cursor = next.as_bytes().filter(|next| *next != b"0").map(<[u8]>::to_vec);
        Ok(Some(names.iter().filter_map(Value::as_bytes).map(<[u8]>::to_vec).collect()))
    }
}

/// A keyspace scan that Ctrl-C ends early with partial results.
struct Search {
    scan: Scan,
    total_keys: u64,
    /// The number of keys sampled.
    sampled: u64,
    steps: u64,
    is_interrupted: bool,
}

impl Search {
    fn begin(session: &mut Session, console: &mut Console) -> Result<Search, CliError> {
        // If the handler cannot be installed, Ctrl-C terminates the client.
        session.interrupt = Interrupt::watch().ok();
        session.connect(console)?;
        let size = session.request(console, &[b"DBSIZE".to_vec()])?;
        if let Some(text) = size.as_error() {
            console.print_error(format!("Couldn't determine DBSIZE: {text}"));
            return Err(CliError::Failed);
        }
        let total_keys = size.as_integer().and_then(|size| u64::try_from(size).ok()).unwrap_or(0);
        // A replica in a cluster would redirect each query. Other servers may reject the command.
        session.request(console, &[b"READONLY".to_vec()])?;
        let scan = Scan::new(session.options.keys.clone());
        session.catch_interrupt(true);
        Ok(Search { scan, total_keys, sampled: 0, steps: 0, is_interrupted: false })
    }

    /// Returns the next batch of keys and the result of `query` for them, or `None` when the scan has ended.
    fn next<T>(
        &mut self,
        session: &mut Session,
        console: &mut Console,
        query: impl FnOnce(&mut Session, &mut Console, &[Vec<u8>]) -> Result<T, CliError>,
    ) -> Result<Option<(Names, T)>, CliError> {
        let fetch = || {
            let Some(names) = self.scan.next(session, console)? else { return Ok(None) };
            let found = query(session, console, &names)?;
            Ok(Some((names, found)))
        };
        let found = match fetch() {
            Err(CliError::Interrupted) => {
                self.is_interrupted = true;
                return Ok(None);
            }
            found => found?,
        };
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_PAUSE) {
            sleep(session.options.interval);
        }
        Ok(found)
    }

    /// Returns the percentage of the keyspace that was sampled before the current batch.
    #[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
    fn percent(&self) -> f64 {
        100.0 * self.sampled as f64 / self.total_keys.max(1) as f64
    }

    /// Returns the text printed before the results.
    fn introduction(what: &str) -> String {
        format!(
            "\n# Scanning all keys to find the {what} ones and the average size\n# of each type. \
             To reduce the load on the server, add -i 0.1, which\n# pauses for 100 ms after every \
             100 SCAN calls.\n\n"
        )
    }

    /// The head of the summary.
    fn summary(&self) -> String {
        let percent = if self.is_interrupted {
            format!("[{:05.2}%] ", self.percent())
        } else {
            String::new()
        };
        let rest = match &self.scan.cursor {
            Some(cursor) if self.is_interrupted => {
                format!("Add --cursor {} to resume the scan.\n", String::from_utf8_lossy(cursor))
            }
            _ => String::new(),
        };
        format!(
            "\n-------- summary -------\n\n{percent}Sampled {} keys in the keyspace!\n{rest}",
            self.sampled
        )
    }
}

/// Returns a key name in double quotes.
fn quoted(name: &[u8]) -> String {
    let mut out = Vec::new();
    format::quote(&mut out, name);
    String::from_utf8_lossy(&out).into_owned()
}
