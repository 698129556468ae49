//! `redoubt check-aof [--fix | --truncate-to-timestamp SECONDS] FILE`: verifies an append-only file, or all of its
//! parts if the file is a manifest. Optionally truncates a damaged tail, or the commands after a timestamp.

use super::bar::{Bar, ClearingWriter};
use super::keys::{self, Decryption};
use super::rdb::READ_BYTES;
use aof::{Corruption, FileKind, Manifest, ScanResult, survey};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::Path;

const USAGE: &str = "[--fix|--truncate-to-timestamp $timestamp] <file.manifest|file.aof>";

/// The parsed command-line options.
struct CheckOptions {
    fix: bool,
    until: Option<u64>,
}

/// The error message that is printed before the check exits with a failure.
#[derive(Debug)]
struct CheckError(String);

impl From<io::Error> for CheckError {
    fn from(error: io::Error) -> CheckError {
        CheckError(error.to_string())
    }
}

fn fail<T>(text: impl Into<String>) -> Result<T, CheckError> {
    Err(CheckError(text.into()))
}

/// The result of checking one file.
enum FileStatus {
    Valid,
    Empty,
    Truncated,
    TruncatedToTime(u64),
}

/// Runs the check under the name `program` and returns the exit code. `--fix` reads a confirmation from `stdin`
/// before it truncates a file.
pub fn main(
    program: &str,
    args: &[String],
    stdin: &mut dyn BufRead,
    out: &mut dyn Write,
    bar: &Bar,
) -> i32 {
    match run(program, args, stdin, &mut ClearingWriter { out, bar: bar.clone() }, bar) {
        Ok(()) => 0,
        Err(CheckError(text)) => {
            // There is nowhere to report that standard output is closed.
            let _ = writeln!(out, "{text}");
            1
        }
    }
}

fn run(
    program: &str,
    args: &[String],
    stdin: &mut dyn BufRead,
    out: &mut dyn Write,
    bar: &Bar,
) -> Result<(), CheckError> {
    let (decryption, args) = Decryption::parse(args).map_err(CheckError)?;
    let (options, name) = match args[..] {
        ["-v" | "--version"] => {
            writeln!(out, "{program} {}", base::version::full())?;
            return Ok(());
        }
        [name] => (CheckOptions { fix: false, until: None }, name),
        ["--fix", name] => (CheckOptions { fix: true, until: None }, name),
        ["--truncate-to-timestamp", time, name] => {
            let Ok(time) = time.parse() else {
                return fail("Invalid timestamp, aborting...");
            };
            (CheckOptions { fix: false, until: Some(time) }, name)
        }
        _ => return fail(format!("Usage: {program} {USAGE}")),
    };
    let path = Path::new(name);
    let head = match File::open(path) {
        Ok(file) => {
            let mut head = Vec::new();
            file.take(4096).read_to_end(&mut head)?;
            head
        }
        Err(error) => return fail(format!("Cannot open file {name}: {error}")),
    };
    let mut lines = head.split(|&byte| byte == b'\n').filter(|line| line.first() != Some(&b'#'));
    let mut checker = Checker { options, decryption: &decryption, stdin, out, bar };
    let is_manifest = lines.next().is_some_and(|line| line.starts_with(b"file"));
    if is_manifest { checker.manifest(path) } else { checker.single(path, name) }?;
    let Some(target) = &decryption.target else { return Ok(()) };
    let copy = if is_manifest { Decryption::copy_listed } else { Decryption::copy };
    let line = keys::report(copy(&decryption, path, target), target).map_err(CheckError)?;
    Ok(writeln!(out, "{line}")?)
}

/// The state of one run of the check.
struct Checker<'a> {
    options: CheckOptions,
    decryption: &'a Decryption,
    stdin: &'a mut dyn BufRead,
    out: &'a mut dyn Write,
    bar: &'a Bar,
}

impl Checker<'_> {
    fn manifest(&mut self, path: &Path) -> Result<(), CheckError> {
        writeln!(self.out, "Start checking Multi Part AOF")?;
        let manifest = Manifest::parse(&fs::read(path)?).map_err(|error| {
            CheckError(format!("\n*** FATAL AOF MANIFEST FILE ERROR ***\n{error}"))
        })?;
        let dir = path.parent().unwrap_or(Path::new(""));
        let count = manifest.pieces().count();
        let mut printed_incr_header = false;
        for (at, piece) in manifest.pieces().enumerate() {
            let path = dir.join(&piece.name);
            let title = if piece.part == FileKind::Base {
                let format = if self.is_snapshot(&path)? { "RDB" } else { "RESP" };
                writeln!(self.out, "Start to check BASE AOF ({format} format).")?;
                "BASE"
            } else {
                if !printed_incr_header {
                    writeln!(self.out, "Start to check INCR files.")?;
                    printed_incr_header = true;
                }
                "INCR"
            };
            let state = self.file(&path, &piece.name, at + 1 == count)?;
            self.print_status(&format!("{title} AOF"), &piece.name, &state)?;
        }
        writeln!(self.out, "All AOF files and manifest are valid")?;
        Ok(())
    }

    fn single(&mut self, path: &Path, name: &str) -> Result<(), CheckError> {
        writeln!(self.out, "Start checking Old-Style AOF")?;
        let state = self.file(path, name, true)?;
        self.print_status("AOF", name, &state)
    }

    fn print_status(
        &mut self,
        title: &str,
        name: &str,
        state: &FileStatus,
    ) -> Result<(), CheckError> {
        match state {
            FileStatus::Valid => writeln!(self.out, "{title} {name} is valid")?,
            FileStatus::Empty => writeln!(self.out, "{title} {name} is empty")?,
            FileStatus::Truncated => writeln!(self.out, "Successfully truncated AOF {name}")?,
            FileStatus::TruncatedToTime(time) => {
                writeln!(self.out, "Successfully truncated AOF {name} to timestamp {time}")?;
            }
        }
        Ok(())
    }

    /// Checks one file and truncates it if requested. Only the last file can be truncated.
    fn file(&mut self, path: &Path, name: &str, is_last: bool) -> Result<FileStatus, CheckError> {
        let snapshot = self.is_snapshot(path)?;
        let file = self.decryption.read(path)?;
        if let Some(id) = file.key_id() {
            writeln!(self.out, "AOF {name} is encrypted with key {id}")?;
        }
        let size = file.plaintext_bytes(fs::metadata(path)?.len());
        if size == 0 {
            return Ok(FileStatus::Empty);
        }
        let watched = self.decryption.open(self.bar.watch(name, File::open(path)?))?;
        let file = BufReader::with_capacity(READ_BYTES, watched);
        let found = if snapshot {
            let Some((rest, offset)) = super::rdb::check(name, file, true.into(), self.out)? else {
                return fail("RDB preamble of AOF file is not sane, aborting.");
            };
            writeln!(self.out, "RDB preamble is OK, proceeding with AOF tail...")?;
            self.records(BufReader::new(rest), offset, path)?
        } else {
            self.records(file, 0, path)?
        };
        if let Some(time) = self.options.until
            && (found.newer_at.is_some() || found.damage.is_none())
        {
            return self.truncate_to_time(path, name, found.newer_at, time, is_last);
        }
        let diff = size - found.valid_until;
        writeln!(
            self.out,
            "AOF analyzed: filename={name}, size={size}, ok_up_to={}, ok_up_to_line={}, diff={diff}",
            found.valid_until, found.line
        )?;
        if diff == 0 {
            return Ok(FileStatus::Valid);
        }
        if !self.options.fix {
            return fail(format!(
                "AOF {name} is not valid. Use the --fix option to try fixing it."
            ));
        }
        if !is_last {
            return fail(format!("Failed to truncate AOF {name} because it is not the last file"));
        }
        self.confirm_and_truncate(path, name, size, found.valid_until)
    }

    /// Reads commands until the end of the input, the first damaged command, or the first one after the timestamp.
    fn records(
        &mut self,
        input: impl BufRead,
        offset: u64,
        path: &Path,
    ) -> Result<ScanResult, CheckError> {
        let found = survey(input, offset, self.options.until, None);
        if let (Some(0), Some(until)) = (found.newer_at, self.options.until) {
            return fail(format!(
                "AOF {} has nothing before timestamp {until}, aborting...",
                path.display()
            ));
        }
        if let Some(Corruption { offset, reason }) = &found.damage {
            writeln!(self.out, "0x{offset:16x}: {reason}")?;
        }
        Ok(found)
    }

    fn truncate_to_time(
        &mut self,
        path: &Path,
        name: &str,
        newer_at: Option<u64>,
        time: u64,
        is_last: bool,
    ) -> Result<FileStatus, CheckError> {
        let Some(at) = newer_at else {
            writeln!(self.out, "Truncate nothing in AOF {name} to timestamp {time}")?;
            return Ok(FileStatus::Valid);
        };
        if !is_last {
            return fail(format!(
                "Failed to truncate AOF {name} to timestamp {time} to offset {at} because it is \
                 not the last file.\nTo truncate it anyway, delete the files that follow it in \
                 the manifest, remove their lines from the manifest, and run this command again."
            ));
        }
        self.truncate(path, name, at)?;
        Ok(FileStatus::TruncatedToTime(time))
    }

    fn confirm_and_truncate(
        &mut self,
        path: &Path,
        name: &str,
        size: u64,
        at: u64,
    ) -> Result<FileStatus, CheckError> {
        writeln!(
            self.out,
            "This will shrink the AOF {name} from {size} bytes, with {} bytes, to {at} bytes",
            size - at
        )?;
        write!(self.out, "Continue? [y/N]: ")?;
        self.out.flush()?;
        let mut answer = String::new();
        self.stdin.read_line(&mut answer)?;
        if !answer.to_ascii_lowercase().starts_with('y') {
            return fail("Aborting...");
        }
        self.truncate(path, name, at)?;
        Ok(FileStatus::Truncated)
    }

    fn truncate(&self, path: &Path, name: &str, at: u64) -> Result<(), CheckError> {
        let result = self.decryption.truncate(path, at);
        result.map_err(|error| CheckError(format!("Failed to truncate AOF {name}: {error}")))
    }

    fn is_snapshot(&self, path: &Path) -> Result<bool, CheckError> {
        let cannot = |error| {
            CheckError(format!("Cannot open file {}: {error}, aborting...", path.display()))
        };
        let mut head = Vec::new();
        // The check of the contents reports a read error.
        let _ = self.decryption.read(path).map_err(cannot)?.take(8).read_to_end(&mut head);
        Ok(rdb::format::is_snapshot(&head))
    }
}

#[cfg(test)]
mod tests;
