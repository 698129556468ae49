//! `--rdb` and `--functions-rdb` download a snapshot.
//!
//! The server sends either `$LENGTH` and the payload, or `$EOF:MARK`, the payload and the mark. Empty lines before the
//! header are keepalives.
//!
//! Source: Redis documentation, "Replication"; behavior observed with redis-cli 7.0.15.

use super::{Failure, replconf};
use crate::console::Console;
use crate::session::{CliError, Session};
use client::{Client, ClientError};
use std::fs::File;
use std::io::Write;
use std::path::Path;

/// The maximum number of bytes per read.
const CHUNK_BYTES: usize = 256 * 1024;
/// The maximum length of the header line.
const LINE_BYTES_MAX: usize = 1024;
/// The length of the mark that ends a snapshot of unknown length.
pub(super) const MARK_BYTES: usize = 40;

/// The kind of snapshot to request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotKind {
    /// All data, requested without any REPLCONF options.
    Bare,
    /// All data, without the replication stream after it.
    All,
    /// The functions without the keys.
    Functions,
}

/// Downloads a snapshot to `path`, or to standard output for `-`.
pub(crate) fn run(
    session: &mut Session,
    console: &mut Console,
    path: &Path,
    kind: SnapshotKind,
) -> Result<(), CliError> {
    session.connect(console)?;
    let fetched = fetch(session.client()?, console, path, kind);
    fetched.map_err(|failure| failure.report(console))
}

/// Downloads a snapshot over `client`, which cannot be reused afterwards.
pub(crate) fn fetch(
    client: &mut Client,
    console: &mut Console,
    path: &Path,
    kind: SnapshotKind,
) -> Result<(), Failure> {
    if kind != SnapshotKind::Bare {
        replconf(client, console, ["capa", "eof"])?;
        replconf(client, console, ["rdb-only", "1"])?;
    }
    if kind == SnapshotKind::Functions
        && !replconf(client, console, ["rdb-filter-only", "functions"])?
    {
        let message = "Failed requesting functions only RDB from server, aborting";
        return Err(Failure::Message(message.to_owned()));
    }
    let mut incoming = SnapshotReader::begin(client)?;
    let name = path.display();
    console.print_error(match incoming.end {
        End::After(size) => format!("SYNC sent to master, writing {size} bytes to '{name}'"),
        End::Mark(_) => format!(
            "SYNC sent to master, writing bytes of bulk transfer until EOF marker to '{name}'"
        ),
    });
    let cannot = |error: std::io::Error| {
        Failure::Message(format!("Error opening '{name}': {}", base::reason(&error)))
    };
    let mut file = match path.to_str() {
        Some("-") => None,
        _ => Some(File::create(path).map_err(cannot)?),
    };
    while let Some(bytes) = incoming.next_chunk()? {
        match &mut file {
            Some(file) => file.write_all(&bytes).map_err(cannot)?,
            None => console.print(bytes)?,
        }
    }
    if let Some(file) = file {
        file.sync_all().map_err(cannot)?;
    }
    console.print_error(match incoming.end {
        End::After(_) => "Transfer finished with success.".to_owned(),
        End::Mark(_) => {
            format!("Transfer finished with success after {} bytes", incoming.bytes)
        }
    });
    Ok(())
}

/// A snapshot that is being received.
pub(super) struct SnapshotReader<'a> {
    client: &'a mut Client,
    pub(super) end: End,
    /// The number of payload bytes returned so far.
    pub(super) bytes: u64,
    /// Received bytes that are held back because they may be the start of the mark.
    held: Vec<u8>,
    is_over: bool,
}

/// The framing of a snapshot.
pub(super) enum End {
    /// The snapshot has this length.
    After(u64),
    /// The snapshot is terminated by this mark.
    Mark(Vec<u8>),
}

impl<'a> SnapshotReader<'a> {
    /// Sends SYNC and reads the snapshot's header.
    pub(super) fn begin(client: &'a mut Client) -> Result<SnapshotReader<'a>, Failure> {
        client.send_raw(b"SYNC\r\n")?;
        let line = line(client)?;
        let end = End::of(&line).ok_or_else(|| {
            let text = line.strip_prefix('-').unwrap_or(&line);
            Failure::Message(format!("SYNC with master failed: {text}"))
        })?;
        Ok(SnapshotReader { client, end, bytes: 0, held: Vec::new(), is_over: false })
    }

    /// Returns the next chunk, or `None` at the end of the snapshot. Any later bytes remain unread.
    pub(super) fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        let bytes = match &self.end {
            _ if self.is_over => return Ok(None),
            End::After(size) => {
                let left = usize::try_from(size - self.bytes).unwrap_or(usize::MAX);
                if left == 0 {
                    return Ok(None);
                }
                self.client.receive_raw(left.min(CHUNK_BYTES))?
            }
            End::Mark(mark) => {
                // The server sends nothing after the mark until it receives an acknowledgment.
                self.held.extend(self.client.receive_raw(CHUNK_BYTES)?);
                self.is_over = self.held.ends_with(mark);
                let ready = self.held.len().saturating_sub(mark.len());
                self.held.drain(..ready).collect()
            }
        };
        self.bytes += bytes.len() as u64;
        Ok(Some(bytes))
    }
}

impl End {
    /// Parses the header line.
    fn of(line: &str) -> Option<End> {
        let text = line.strip_prefix('$')?;
        match text.strip_prefix("EOF:") {
            Some(mark) => (mark.len() == MARK_BYTES).then(|| End::Mark(mark.into())),
            None => text.parse().ok().map(End::After),
        }
    }
}

/// Reads the header line, skipping keepalives.
fn line(client: &mut Client) -> Result<String, ClientError> {
    let mut line = Vec::new();
    while line.len() < LINE_BYTES_MAX {
        match client.receive_raw(1)?.as_slice() {
            b"\n" if !line.trim_ascii().is_empty() => break,
            byte => line.extend_from_slice(byte),
        }
    }
    Ok(String::from_utf8_lossy(line.trim_ascii()).into_owned())
}
