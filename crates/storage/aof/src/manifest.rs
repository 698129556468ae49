//! The manifest, which lists the files of an AOF, oldest first.
//!
//! ```text
//! file appendonly.aof.2.base.rdb seq 2 type b
//! file appendonly.aof.1.incr.aof seq 1 type h
//! file appendonly.aof.2.incr.aof seq 2 type i
//! ```
//!
//! `b` is the base file, `i` an incremental file, and `h` a history file, which predates the last rewrite and can be
//! deleted. Lines that start with `#` are comments. A name that contains spaces or unprintable bytes is quoted.

use std::fmt::{self, Write};

/// The maximum length of a line, excluding the line terminator.
pub const LINE_BYTES_MAX: usize = 1024;
/// The suffix of a manifest's file name.
pub const SUFFIX: &str = ".manifest";

/// The type of a file in the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// The data at a snapshot point.
    Base,
    /// An obsolete file that can be deleted.
    History,
    /// The requests after the snapshot point or after the previous incremental file.
    Incremental,
}

impl FileKind {
    const fn letter(self) -> char {
        match self {
            FileKind::Base => 'b',
            FileKind::History => 'h',
            FileKind::Incremental => 'i',
        }
    }
}

/// One file in the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestEntry {
    /// The file name, without a directory.
    pub name: String,
    /// The sequence number among files of the same type.
    pub seq: u64,
    /// The file type.
    pub part: FileKind,
}

/// The files of an AOF. An empty manifest describes an AOF that does not exist yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The base file, with the data at the last snapshot point.
    pub base: Option<ManifestEntry>,
    /// The files that can be deleted.
    pub history: Vec<ManifestEntry>,
    /// The incremental files, in ascending order.
    pub increments: Vec<ManifestEntry>,
    /// The highest sequence number used for a base file.
    base_seq: u64,
    /// The highest sequence number used for an incremental file.
    increment_seq: u64,
}

/// An error in a manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Reading the manifest file, at line {line}: {reason}{}", shown(text))]
pub struct ManifestError {
    /// The line number, starting at 1.
    pub line: usize,
    /// The text of the line.
    pub text: String,
    /// What is wrong with the line.
    pub reason: ManifestFault,
}

/// The cause of a [`ManifestError`]. The texts are those of Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestFault {
    /// The manifest lists no file.
    #[error("Found an empty AOF manifest")]
    Empty,
    /// The line exceeds the maximum length.
    #[error("The AOF manifest file contains too long line")]
    LongLine,
    /// The line is malformed.
    #[error("Invalid AOF manifest file format")]
    Format,
    /// There is a second base file.
    #[error("Found duplicate base file information")]
    SecondBase,
    /// The incremental files are out of order.
    #[error("Found a non-monotonic sequence number")]
    Sequence,
    /// The file type is unknown.
    #[error("Unknown AOF file type")]
    FileType,
    /// The file name contains a directory.
    #[error("File can't be a path, just a filename")]
    Path,
}

fn shown(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(" >>> '{text}'") }
}

impl Manifest {
    /// Parses a manifest.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the first invalid line.
    pub fn parse(bytes: &[u8]) -> Result<Manifest, ManifestError> {
        let mut manifest = Manifest::default();
        let lines = bytes.strip_suffix(b"\n").unwrap_or(bytes).split(|&byte| byte == b'\n');
        for (number, line) in lines.enumerate() {
            let refused = |reason| {
                let line_text = line.get(..LINE_BYTES_MAX.min(line.len())).unwrap_or_default();
                let text = String::from_utf8_lossy(line_text).into_owned();
                ManifestError { line: number + 1, text, reason }
            };
            if bytes.is_empty() {
                return Err(refused(ManifestFault::Empty));
            }
            if line.first() == Some(&b'#') {
                continue;
            }
            if line.len() > LINE_BYTES_MAX {
                return Err(refused(ManifestFault::LongLine));
            }
            manifest.add(piece(line).map_err(refused)?).map_err(refused)?;
        }
        if manifest.base.is_none() && manifest.increments.is_empty() && manifest.history.is_empty()
        {
            let reason = ManifestFault::Empty;
            return Err(ManifestError { line: 1, text: String::new(), reason });
        }
        Ok(manifest)
    }

    fn add(&mut self, piece: ManifestEntry) -> Result<(), ManifestFault> {
        match piece.part {
            FileKind::Base if self.base.is_some() => {
                return Err(ManifestFault::SecondBase);
            }
            FileKind::Base => {
                self.base_seq = piece.seq;
                self.base = Some(piece);
            }
            FileKind::History => self.history.push(piece),
            FileKind::Incremental if piece.seq <= self.increment_seq => {
                return Err(ManifestFault::Sequence);
            }
            FileKind::Incremental => {
                self.increment_seq = piece.seq;
                self.increments.push(piece);
            }
        }
        Ok(())
    }

    /// Returns the manifest for a single-file AOF from before Redis 7, which becomes the base file.
    pub fn of_single_file(name: &str) -> Manifest {
        let base = ManifestEntry { name: name.to_owned(), seq: 1, part: FileKind::Base };
        Manifest { base: Some(base), base_seq: 1, ..Manifest::default() }
    }

    /// Adds the next base file for `name` (`appendfilename`), in RDB or command format. The previous base file becomes
    /// a history file.
    pub fn next_base(&mut self, name: &str, is_snapshot: bool) -> &ManifestEntry {
        if let Some(old) = self.base.take() {
            self.history.insert(0, ManifestEntry { part: FileKind::History, ..old });
        }
        self.base_seq += 1;
        let ending = if is_snapshot { "rdb" } else { "aof" };
        let name = format!("{name}.{}.base.{ending}", self.base_seq);
        self.base.insert(ManifestEntry { name, seq: self.base_seq, part: FileKind::Base })
    }

    /// Adds the next incremental file for `name`.
    pub fn next_increment(&mut self, name: &str) -> &str {
        // A crash during a rewrite can leave a manifest whose incremental files are all history. Their numbers must not be used
        // again, because the new file would be deleted with them.
        let retired = self.history.iter().filter(|piece| piece.name.ends_with(".incr.aof"));
        let last_seq = retired.map(|piece| piece.seq).fold(self.increment_seq, u64::max);
        self.increment_seq = last_seq.saturating_add(1);
        let name = format!("{name}.{}.incr.aof", self.increment_seq);
        self.increments.push(ManifestEntry {
            name,
            seq: self.increment_seq,
            part: FileKind::Incremental,
        });
        self.increments.last().map_or("", |piece| &piece.name)
    }

    /// Turns all but the last `kept` incremental files into history files, after a rewrite has merged them into the
    /// base file.
    pub fn retire_increments(&mut self, kept: usize) {
        let retired = self.increments.len().saturating_sub(kept);
        let retired = self.increments.drain(..retired);
        self.history
            .splice(..0, retired.map(|piece| ManifestEntry { part: FileKind::History, ..piece }));
    }

    /// Returns the files to load, in order.
    pub fn pieces(&self) -> impl Iterator<Item = &ManifestEntry> {
        self.base.iter().chain(&self.increments)
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for piece in self.base.iter().chain(&self.history).chain(&self.increments) {
            let name = quoted(&piece.name);
            let letter = piece.part.letter();
            writeln!(f, "file {name} seq {} type {letter}", piece.seq)?;
        }
        Ok(())
    }
}

fn quoted(name: &str) -> String {
    if name.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'' | b'\\')) {
        return name.to_owned();
    }
    let mut text = String::from("\"");
    for byte in name.bytes() {
        let _ = match byte {
            b'"' | b'\\' => write!(text, "\\{}", byte as char),
            b'\n' => write!(text, "\\n"),
            b'\r' => write!(text, "\\r"),
            b'\t' => write!(text, "\\t"),
            b' '..=b'~' => write!(text, "{}", byte as char),
            other => write!(text, "\\x{other:02x}"),
        };
    }
    text.push('"');
    text
}

/// Parses one line of a manifest.
fn piece(line: &[u8]) -> Result<ManifestEntry, ManifestFault> {
    let tokens = tokens(line).ok_or(ManifestFault::Format)?;
    if tokens.len() < 6 || tokens.len() % 2 != 0 {
        return Err(ManifestFault::Format);
    }
    let mut name = None;
    let mut seq = None;
    let mut part = None;
    for pair in tokens.chunks_exact(2) {
        let [key, value] = pair else { return Err(ManifestFault::Format) };
        match &key.to_ascii_lowercase()[..] {
            b"file" => {
                name = Some(String::from_utf8(value.clone()).map_err(|_| ManifestFault::Format)?);
            }
            b"seq" => seq = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()),
            b"type" => {
                // As in Redis, only the first character matters.
                part = Some(match value.first() {
                    Some(b'b') => FileKind::Base,
                    Some(b'h') => FileKind::History,
                    Some(b'i') => FileKind::Incremental,
                    _ => return Err(ManifestFault::FileType),
                });
            }
            // Ignore keys added by later versions.
            _ => {}
        }
    }
    let (Some(name), Some(seq), Some(part)) = (name, seq.filter(|&seq| seq > 0), part) else {
        return Err(ManifestFault::Format);
    };
    if name.is_empty() || name.contains('/') || name == "." || name == ".." {
        return Err(ManifestFault::Path);
    }
    Ok(ManifestEntry { name, seq, part })
}

/// Splits a line at whitespace. A token can be double-quoted, with C escapes. Returns `None` for an unterminated quote.
fn tokens(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut bytes = line.iter().copied().peekable();
    let mut tokens = Vec::new();
    loop {
        while bytes.next_if(u8::is_ascii_whitespace).is_some() {}
        let Some(&first) = bytes.peek() else { return Some(tokens) };
        let mut token = Vec::new();
        if first == b'"' {
            bytes.next();
            loop {
                match bytes.next()? {
                    b'"' => break,
                    b'\\' => token.push(escaped(&mut bytes)?),
                    other => token.push(other),
                }
            }
        } else {
            while let Some(byte) = bytes.next_if(|byte| !byte.is_ascii_whitespace()) {
                token.push(byte);
            }
        }
        tokens.push(token);
    }
}

fn escaped(bytes: &mut impl Iterator<Item = u8>) -> Option<u8> {
    Some(match bytes.next()? {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'x' => {
            let mut digit = || char::from(bytes.next()?).to_digit(16);
            u8::try_from(digit()? * 16 + digit()?).ok()?
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn redis_manifest_round_trips() {
        let text = "file appendonly.aof.2.base.rdb seq 2 type b\n\
                    file appendonly.aof.2.incr.aof seq 2 type i\n";
        let mut manifest = Manifest::parse(text.as_bytes()).unwrap();
        assert_eq!(manifest.to_string(), text);
        assert_eq!(manifest.next_increment("appendonly.aof"), "appendonly.aof.3.incr.aof");
        manifest.next_base("appendonly.aof", true);
        manifest.retire_increments(1);
        let expected = "file appendonly.aof.3.base.rdb seq 3 type b\n\
                        file appendonly.aof.2.incr.aof seq 2 type h\n\
                        file appendonly.aof.2.base.rdb seq 2 type h\n\
                        file appendonly.aof.3.incr.aof seq 3 type i\n";
        assert_eq!(manifest.to_string(), expected);
        assert_eq!(Manifest::parse(expected.as_bytes()).unwrap(), manifest);
    }

    #[test]
    fn errors_are_reported_at_the_same_line_as_in_redis() {
        // Each case was checked with redis-check-aof 7.0.15.
        for (text, line) in [
            ("file a seq 1 type b\nfile b seq 2 type b\n", 2),
            ("file a seq 2 type i\nfile b seq 1 type i\n", 2),
            ("file ../a seq 1 type i\n", 1),
            ("file a seq 1\n", 1),
            ("file a seq 1 type z\n", 1),
            ("", 1),
        ] {
            assert_eq!(Manifest::parse(text.as_bytes()).unwrap_err().line, line, "{text}");
        }
        let commented = Manifest::parse(b"#comment\nfile \"a b\" seq 1 type i\n").unwrap();
        assert_eq!(commented.increments[0].name, "a b");
        assert_eq!(commented.to_string(), "file \"a b\" seq 1 type i\n");
        let other = Manifest::parse(b"FILE a Seq 1 TYPE incr\r\n").unwrap();
        assert_eq!(other.to_string(), "file a seq 1 type i\n");
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(text in "(file|seq|type|[a-z\"\\\\ 0-9\n#]){0,40}") {
            if let Ok(manifest) = Manifest::parse(text.as_bytes()) {
                prop_assert_eq!(
                    Manifest::parse(manifest.to_string().as_bytes()).unwrap().to_string(),
                    manifest.to_string()
                );
            }
        }

        #[test]
        fn names_round_trip(name in "[^/\u{0}]{1,12}") {
            prop_assume!(name != "." && name != "..");
            let mut manifest = Manifest::of_single_file(&name);
            manifest.next_increment(&name);
            prop_assert_eq!(Manifest::parse(manifest.to_string().as_bytes()).unwrap(), manifest);
        }
    }
}
