//! The state file: the sentinel's identity, epochs, votes and known instances.
//!
//! The lines have the format of a Redis sentinel.conf, so that Redis Sentinel can start from the file. A standalone
//! sentinel stores them in the user's configuration file. An embedded sentinel has a separate file, in which it also
//! records the `sentinel` lines of redis.conf as comments, so that the next start can detect changes to them.
//!
//! A write is durable when it returns, regardless of what has happened to the file since the previous write.

use ::sentinel::{Config, Line, State};
use conf::SentinelState;
use conf::rewrite::file;
use std::io;
use std::path::{Path, PathBuf};

/// The prefix of the comments that record redis.conf.
const CONFIGURED: &str = "# redis.conf: ";

const HEAD: &str = "\
# Written by the sentinel beside a server: what it knows. At a start this goes before the sentinel lines of
# redis.conf, unless they say something else by then than what is noted here.
";

/// The state file.
#[derive(Debug)]
pub(super) struct StateFile {
    path: PathBuf,
    /// The configuration from redis.conf, if this is the state file of an embedded sentinel.
    configured: Option<Vec<Line>>,
}

impl StateFile {
    /// Returns a state file that is also the user's configuration file.
    pub(super) fn shared(path: PathBuf) -> StateFile {
        StateFile { path, configured: None }
    }

    /// Returns a dedicated state file, which also records `configured`.
    pub(super) fn own(path: PathBuf, configured: &Config) -> StateFile {
        StateFile { path, configured: Some(configured.to_state().lines) }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes `state` to the file durably.
    pub(super) fn write(&self, state: &State) -> io::Result<()> {
        let texts = |lines: &[Line]| lines.iter().map(|line| conf::line(line)).collect();
        let lines: Vec<String> = texts(&state.lines);
        if let Some(configured) = &self.configured {
            let notes: Vec<String> = texts(configured);
            let notes = notes.iter().map(|line| format!("{CONFIGURED}{line}\n"));
            let lines = lines.iter().map(|line| format!("{line}\n"));
            let text = std::iter::once(HEAD.to_owned()).chain(notes).chain(lines);
            let text: String = text.collect();
            file::replace(&self.path, text.as_bytes()).or_else(|error| match error.kind() {
                // The server shares this disk, and a failover needs the vote most when its data has filled it.
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                    file::overwrite(&self.path, text.as_bytes()).map_err(|_| error)
                }
                _ => Err(error),
            })
        } else {
            let usual = texts(&state.defaults);
            conf::sentinel_file(&self.path, &SentinelState { lines, usual })
        }
    }
}

/// The contents of a dedicated state file.
#[derive(Debug, Default)]
pub(super) struct SavedState {
    /// The state lines, with their line numbers.
    pub(super) lines: Vec<(usize, Line)>,
    /// The recorded configuration from redis.conf, if any.
    pub(super) configured: Option<Vec<Line>>,
}

/// Reads the file at `path`. A missing file gives an empty state.
pub(super) fn read(path: &Path) -> io::Result<SavedState> {
    let bytes = file::read(path)?;
    let mut remembered = SavedState::default();
    for (number, line) in (1..).zip(bytes.split(|&byte| byte == b'\n')) {
        let noted = line.strip_prefix(CONFIGURED.as_bytes());
        let line = noted.unwrap_or(line).trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let arguments = resp::inline::split(line)
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "unbalanced quotes"))?;
        if !arguments.first().is_some_and(|word| word.eq_ignore_ascii_case(b"sentinel")) {
            continue;
        }
        if noted.is_some() {
            remembered.configured.get_or_insert_default().push(arguments);
        } else {
            remembered.lines.push((number, arguments));
        }
    }
    Ok(remembered)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_state_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("sentinel-1.conf");
        assert!(read(&path).unwrap().lines.is_empty());
        let line =
            |arguments: &[&[u8]]| arguments.iter().map(|word| word.to_vec()).collect::<Line>();
        let monitor = line(&[b"sentinel", b"monitor", b"m", b"127.0.0.1", b"6379", b"2"]);
        let configured = Config::parse(std::slice::from_ref(&monitor)).unwrap();
        let lines = vec![
            monitor,
            line(&[b"sentinel", b"auth-pass", b"m", b"a \"b\"\\ #\xff\n"]),
            line(&[b"sentinel", b"current-epoch", b"7"]),
        ];
        let file = StateFile::own(path.clone(), &configured);
        file.write(&State { lines: lines.clone(), defaults: Vec::new() }).unwrap();
        let back = read(&path).unwrap();
        assert_eq!(back.lines.into_iter().map(|(_, line)| line).collect::<Vec<_>>(), lines);
        let noted = Config::parse_state(&back.configured.unwrap()).unwrap();
        assert_eq!(noted, configured);
    }
}
