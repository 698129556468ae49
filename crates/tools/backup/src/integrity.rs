//! Detects objects that disappear from the store while `backup run` writes to it.
//!
//! Uploads still succeed after an operator or a lifecycle rule has deleted the objects that they build on, so only reading
//! the store shows that a backup can no longer be restored. The checks read names, and leave the contents to `verify`.

use crate::archive::Backup;
use crate::output::warn;
use crate::store::Store;
use base::Millis;
use std::io::{self, ErrorKind};

/// The interval between two checks of a directory.
const DIRECTORY_PERIOD: Millis = Millis(5_000);
/// The interval where requests cost money.
const METERED_PERIOD: Millis = Millis(30_000);
/// The interval in a write-once bucket, which protects its objects, and where the listing of a log grows all day.
const WRITE_ONCE_PERIOD: Millis = Millis(600_000);

/// A copy of a small object that is written only once, so that a new snapshot does not replace it.
pub(crate) struct ObjectCopy {
    store: Store,
    name: &'static str,
    bytes: Vec<u8>,
}

impl ObjectCopy {
    /// Reads the object `name`. Returns `None` if it does not exist.
    pub(crate) fn load(store: Store, name: &'static str) -> io::Result<Option<ObjectCopy>> {
        Ok(store.get(name)?.map(|bytes| ObjectCopy { store, name, bytes }))
    }

    /// Writes the object again if it is missing.
    pub(crate) fn repair(&mut self) -> io::Result<()> {
        if let Some(bytes) = self.store.get(self.name)? {
            // After `rekey`, the old copy would bring the old passphrase back.
            self.bytes = bytes;
            return Ok(());
        }
        self.store.put(self.name, &self.bytes)?;
        report_repair(&self.store.path(self.name));
        Ok(())
    }
}

/// Returns the interval between two checks of `store`.
pub(crate) fn period(store: &Store) -> Millis {
    if store.is_write_once() {
        WRITE_ONCE_PERIOD
    } else if store.is_metered() {
        METERED_PERIOD
    } else {
        DIRECTORY_PERIOD
    }
}

/// Describes why the backup `name`, which was complete, cannot be restored to its end. Returns `None` if it is intact.
pub(crate) fn damage(store: &Store, name: &str) -> io::Result<Option<String>> {
    match Backup::load(store, name) {
        Ok(Some(backup)) => Ok(backup.damage().map(|damage| format!("it has a {damage}"))),
        Ok(None) => Ok(Some("it has been deleted from the store".to_owned())),
        Err(error) if error.kind() == ErrorKind::InvalidData => Ok(Some(error.to_string())),
        Err(error) => Err(error),
    }
}

/// Logs that the object at `path` has been written again.
pub(crate) fn report_repair(path: &str) {
    warn(&format!(
        "Wrote {path} again, because it was deleted from the store; check the lifecycle rules and cleanup jobs"
    ));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::{DESCRIPTION, SNAPSHOT};
    use crate::fixtures::Fixture;
    use crate::store::memory::Memory;

    #[test]
    fn a_backup_needs_its_description_its_snapshot_and_every_segment() {
        for missing in 0..3 {
            let (_, store) = Memory::store();
            let mut fixture = Fixture::new(&store, 100, 0);
            let first = fixture.append(110, 1).to_string();
            fixture.append(120, 1);
            let name = fixture.load().name;
            assert_eq!(damage(&store, &name).unwrap(), None);
            fixture.store.remove([[DESCRIPTION, SNAPSHOT, &first][missing].to_owned()]).unwrap();
            assert!(damage(&store, &name).unwrap().is_some(), "{missing}");
        }
    }

    #[test]
    fn a_deleted_object_gets_its_latest_contents_back() {
        let (_, store) = Memory::store();
        store.put("key", b"old").unwrap();
        let mut copy = ObjectCopy::load(store.clone(), "key").unwrap().unwrap();
        store.put("key", b"new").unwrap();
        copy.repair().unwrap();
        store.remove(["key".to_owned()]).unwrap();
        copy.repair().unwrap();
        assert_eq!(store.get("key").unwrap().unwrap(), b"new");
    }
}
