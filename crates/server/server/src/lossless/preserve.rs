//! Preserves a copy of the append-only file before writes that may have been acknowledged are discarded.

use crate::state_file;
use engine::Node;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Copies the directory of the append-only file, and returns the path of the copy.
pub(crate) fn preserve_log(node: &Node) -> io::Result<PathBuf> {
    let directory = persist::append_only::directory(node.settings(), node.persistence().disk());
    let copy =
        directory.path().with_added_extension(format!("kept-{}", base::clock::unix().0 / 1000));
    fs::create_dir(&copy)?;
    copy_files(directory.path(), &copy).inspect_err(|_| drop(fs::remove_dir_all(&copy)))?;
    Ok(copy)
}

/// Makes the files of the directory `from` durable in `to`. A base file never changes, so a hard link suffices for it.
fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let source = from.join(&name);
        let target = to.join(&name);
        if !name.to_string_lossy().contains(".base.") || fs::hard_link(&source, &target).is_err() {
            fs::copy(&source, &target)?;
            File::open(&target)?.sync_all()?;
        }
    }
    File::open(to)?.sync_all()?;
    state_file::sync_directory(to)
}
