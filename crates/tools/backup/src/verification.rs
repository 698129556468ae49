//! `redoubt backup verify`: a test restore, and the records of it.
//!
//! ```text
//! NAME/verified    when the backup NAME was restored, and what it held
//! verified         the newest verified backup and the time of the last verification, for retention and the metrics
//! ```

use crate::archive::{self, Backup};
use crate::fields::{field, number};
use crate::scratch::ScratchServer;
use crate::selection::Selection;
use crate::store::Store;
use crate::{output, parallel, time};
use base::{Millis, clock};
use std::{env, io};

const VERIFIED: &str = crate::naming::VERIFIED;

/// The result of a test restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verified {
    pub(crate) time: Millis,
    pub(crate) keys: u64,
}

/// The verifications of all backups of a group or shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    /// The name of the newest verified backup; empty if there is none.
    pub(crate) newest: String,
    pub(crate) time: Millis,
}

impl Verified {
    pub(crate) fn load(store: &Store, backup: &str) -> io::Result<Option<Verified>> {
        store.within(backup).parse(VERIFIED, |text| {
            Some(Verified { time: Millis(number(text, "time")?), keys: number(text, "keys")? })
        })
    }
}

impl Summary {
    /// Reads the summary. A store of format version 2 has none, so it is computed and saved.
    pub(crate) fn load(store: &Store) -> io::Result<Summary> {
        let parse = |text: &str| {
            Some(Summary {
                newest: field(text, "backup")?.to_owned(),
                time: Millis(number(text, "time")?),
            })
        };
        if let Some(summary) = store.parse(VERIFIED, parse)? {
            return Ok(summary);
        }
        let names = archive::names(store)?;
        let mut summary = Summary::default();
        for (name, verified) in
            names.iter().zip(parallel::map(&names, |name| Verified::load(store, name))?)
        {
            if let Some(verified) = verified {
                summary.add(name, verified.time);
            }
        }
        // On a full disk it is computed again the next time.
        let _ = summary.save(store);
        Ok(summary)
    }

    fn add(&mut self, backup: &str, time: Millis) {
        self.newest = self.newest.as_str().max(backup).to_owned();
        self.time = self.time.max(time);
    }

    fn save(&self, store: &Store) -> io::Result<()> {
        store.put(VERIFIED, format!("backup {}\ntime {}\n", self.newest, self.time.0).as_bytes())
    }
}

/// Restores the backup `name`, or else the latest state, into a scratch server and records the result.
pub(crate) fn verify(store: &Store, name: Option<&str>) -> Result<String, String> {
    let selection = match name {
        Some(name) => {
            let backup = Backup::load(store, name).map_err(|error| error.to_string())?;
            let backup =
                backup.ok_or_else(|| format!("there is no backup {}", store.path(name)))?;
            Selection::end_of(store, backup)?
        }
        None => Selection::unambiguous(store)?
            .ok_or_else(|| format!("there is no backup in {}", store.label()))?,
    };
    let (keys, digest) = ScratchServer::restore(&selection, &env::temp_dir())?.content()?;
    let name = &selection.backup.name;
    let now = clock::unix();
    let record = || {
        let text = format!("time {}\nkeys {keys}\ndigest {digest}\n", now.0);
        store.within(name).put(VERIFIED, text.as_bytes())?;
        let mut summary = Summary::load(store)?;
        summary.add(name, now);
        summary.save(store)
    };
    // The result holds without the record, which read-only credentials cannot write.
    if let Err(error) = record() {
        output::warn(&format!(
            "Failed to record the verification: {error}. Retention, `list` and the metrics count only a verification \
             that can write to the store"
        ));
    }
    let name = store.path(name);
    let end = time::seconds(selection.time);
    Ok(format!("{name} can be restored up to {end}: {keys} keys, digest {digest}\n"))
}
