//! Expands `include` patterns and reads configuration files.

use base::glob;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

/// Maximum size of a configuration file, in bytes.
pub const FILE_BYTES_MAX: u64 = 16 << 20;
/// Maximum number of files that one pattern may match.
pub const GLOB_FILES_MAX: usize = 1024;

/// Reads a file and normalizes its encoding and line endings.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, "configuration file is too large"));
    }
    base::text::plain(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Returns the sorted paths that match `pattern`. A pattern with wildcards may match nothing; a literal path is
/// returned as is.
pub fn files(pattern: &[u8]) -> Vec<PathBuf> {
    let path = Path::new(OsStr::from_bytes(pattern));
    if !glob::is_pattern(pattern) {
        return vec![path.to_path_buf()];
    }
    let mut found = vec![PathBuf::new()];
    for component in path.components() {
        let part = component.as_os_str().as_bytes();
        found = match component {
            Component::Normal(_) if glob::is_pattern(part) => found
                .iter()
                .flat_map(|directory| entries(directory, part))
                .take(GLOB_FILES_MAX)
                .collect(),
            _ => found.iter().map(|directory| directory.join(component)).collect(),
        };
    }
    found.retain(|path| path.exists());
    found.sort();
    found
}

fn entries(directory: &Path, pattern: &[u8]) -> Vec<PathBuf> {
    let listed = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
    let Ok(entries) = fs::read_dir(listed) else { return Vec::new() };
    let names = entries.filter_map(Result::ok).map(|entry| entry.file_name());
    // As in a shell, a leading dot must be matched explicitly.
    let hidden = |name: &OsStr| name.as_bytes().starts_with(b".") && !pattern.starts_with(b".");
    let names =
        names.filter(|name| !hidden(name) && glob::matches(pattern, name.as_bytes(), false));
    names.map(|name| directory.join(name)).collect()
}
