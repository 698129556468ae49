//! The two invocations of `tar` that `kubectl cp` runs in a container. The image has no other tools.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "only the forms that kubectl cp uses are supported: tar cf - PATH, and tar -xmf - [-C DIRECTORY]";

/// Runs `tar` with these arguments.
pub fn run(arguments: &[OsString]) -> ExitCode {
    match transfer(arguments, io::stdin().lock(), io::stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // There is nowhere to report that standard error is closed.
            let _ = writeln!(io::stderr(), "tar: {error}");
            ExitCode::from(2)
        }
    }
}

fn transfer(arguments: &[OsString], input: impl Read, output: impl Write) -> io::Result<()> {
    let arguments = arguments.iter().filter_map(|word| word.to_str());
    // `kubectl cp --no-preserve` adds these. Owners are never restored.
    let arguments: Vec<&str> = arguments.filter(|word| !word.starts_with("--no-same-")).collect();
    let about =
        |path: &str, error: io::Error| io::Error::new(error.kind(), format!("{path}: {error}"));
    match arguments[..] {
        ["cf" | "-cf", "-", path] => {
            pack(Path::new(path), output).map_err(|error| about(path, error))
        }
        ["-xmf" | "xmf" | "-xf" | "xf", "-", ref rest @ ..] if matches!(rest, [] | ["-C", _]) => {
            let directory = rest.last().unwrap_or(&".");
            let mut archive = tar::Archive::new(input);
            archive.set_preserve_mtime(false);
            archive.unpack(directory).map_err(|error| about(directory, error))
        }
        _ => Err(io::Error::other(USAGE)),
    }
}

fn pack(path: &Path, output: impl Write) -> io::Result<()> {
    let name = path.strip_prefix("/").unwrap_or(path);
    let mut archive = tar::Builder::new(output);
    archive.follow_symlinks(false);
    archive.sparse(false);
    if path.metadata()?.is_dir() {
        archive.append_dir_all(name, path)?;
    } else {
        archive.append_path_with_name(path, name)?;
    }
    archive.into_inner()?.flush()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn a_directory_is_copied_out_and_in() {
        let [from, to] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::write(from.path().join("dump.rdb"), "REDIS").unwrap();
        let words = |words: &[&str], path: &Path| -> Vec<OsString> {
            words.iter().map(OsString::from).chain([path.into()]).collect()
        };
        let mut archive = Vec::new();
        transfer(&words(&["cf", "-"], from.path()), io::empty(), &mut archive).unwrap();
        transfer(&words(&["-xmf", "-", "-C"], to.path()), &archive[..], io::sink()).unwrap();
        let copy = to.path().join(from.path().strip_prefix("/").unwrap()).join("dump.rdb");
        assert_eq!(fs::read(copy).unwrap(), b"REDIS");
        assert!(
            transfer(&words(&["cf", "-"], &to.path().join("x")), io::empty(), io::sink()).is_err()
        );
        assert!(transfer(&words(&["czf", "-"], to.path()), io::empty(), io::sink()).is_err());
    }
}
