//! Overwrites a small state file in place, so that a node with a full disk can still be promoted.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The size that a disk writes completely or not at all.
const SECTOR_BYTES: usize = 512;

/// Replaces the contents of `file` durably, without free space. Its parser must ignore empty lines at the end.
///
/// # Errors
/// Returns an error if the write fails, or if either the file or `text` exceeds a sector, so that a power failure could mix them.
pub fn overwrite(file: &File, text: &str) -> io::Result<()> {
    // Padding instead of truncation keeps this a single write.
    let width = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX).max(text.len());
    if width > SECTOR_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let padding = "\n".repeat(width - text.len());
    file.write_all_at(format!("{text}{padding}").as_bytes(), 0)?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_text_is_padded_and_one_beyond_a_sector_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        overwrite(file.as_file(), "epoch 100\n").unwrap();
        overwrite(file.as_file(), "epoch 7\n").unwrap();
        overwrite(file.as_file(), &"x".repeat(SECTOR_BYTES + 1)).unwrap_err();
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "epoch 7\n\n\n");
    }
}
