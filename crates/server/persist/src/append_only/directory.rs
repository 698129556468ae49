//! The location of the AOF.

use aof::Directory;
use base::disk::Disk;
use conf::Settings;
use std::path::Path;
use std::sync::Arc;

/// Returns the AOF directory that `settings` specify.
pub fn directory(settings: &Settings, disk: &Arc<dyn Disk>) -> Directory {
    let parent = settings.dir.string();
    let name = settings.appendfilename.string();
    let directory = settings.appenddirname.string();
    Directory::new(Arc::clone(disk), Path::new(&parent), &directory, &name)
}
