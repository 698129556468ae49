//! The configuration of tiered storage, from `KeyDB`'s directive or Dragonfly's.

use crate::plain::flash;
use crate::table::Settings;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The location and size of the tier files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierConfig {
    /// The directory.
    pub directory: PathBuf,
    /// The size limit, if there is one.
    pub limit_bytes: Option<u64>,
}

impl Settings {
    /// Returns whether tiered storage is configured.
    pub fn has_tier(&self) -> bool {
        !self.storage_provider.get().is_empty() || !self.tiered_prefix.is_empty()
    }

    /// Returns the configuration of tiered storage, if there is one. `storage-provider` takes precedence.
    pub fn tier(&self) -> Option<TierConfig> {
        if let [_, directory, size @ ..] = &self.storage_provider.get()[..] {
            let limit_bytes = size.first().and_then(|size| flash::limit_bytes(size));
            return Some(TierConfig {
                directory: OsStr::from_bytes(directory).into(),
                limit_bytes,
            });
        }
        let prefix = Some(self.tiered_prefix.get()).filter(|prefix| !prefix.is_empty())?;
        let is_directory = prefix.ends_with(b"/");
        let prefix = Path::new(OsStr::from_bytes(&prefix));
        let directory = if is_directory || prefix.is_dir() { prefix } else { prefix.parent()? };
        let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
        Some(TierConfig { directory: directory.to_owned(), limit_bytes: None })
    }
}
