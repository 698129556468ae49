//! Replaces objects in a write-once bucket, by adding revisions.
//!
//! ```text
//! write-once                      an empty object that records that the bucket has refused to replace an object
//! NAME                            revision 0 of an object
//! NAME.revisions/999999999998     revision 1; the numbers descend, so that the newest revision is listed first
//! ```
//!
//! Only the lease and the objects in [`REPLACEABLE`] have revisions. The marker spares other buckets a listing for each
//! access. It stays in effect if the bucket's policy is removed, because the revisions hide their object.
//!
//! Sources: the documentation of Bucket Lock in Google Cloud Storage, immutable storage in Azure and bucket locks in
//! Cloudflare R2. Object Lock in S3 needs none of this, because S3 adds a version itself.

use super::cloud::Cloud;
use crate::naming::REPLACEABLE;
use base::{Millis, clock};
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutMode, PutPayload};
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The object whose existence enables revisions.
const MARKER: &str = "write-once";
/// How long the absence of the marker is cached.
const CHECK_PERIOD: Millis = Millis(60_000);
/// The name of a revision is this number minus its own.
const NUMBER_MAX: u64 = 999_999_999_999;
/// The number of consecutive revisions that a write tries, if other writes create them first.
const ATTEMPTS_MAX: u64 = 8;
/// The texts by which services refuse to change an object. Azure's response to a batch has only the message.
const REFUSALS: [&str; 5] = [
    "RetentionPolicyNotMet",
    "ObjectUnderActiveHold",
    "BlobImmutableDueTo",
    "blob is immutable due to",
    "ObjectLockedByBucketPolicy",
];

/// The cached existence of the marker.
#[derive(Default)]
pub(super) struct WriteOnce {
    has_marker: AtomicBool,
    /// The monotonic time from which the marker is read again.
    next_check_ms: AtomicU64,
}

impl WriteOnce {
    /// Whether the marker has been seen. This makes no request.
    pub(super) fn is_known(&self) -> bool {
        self.has_marker.load(Ordering::Relaxed)
    }
}

/// Returns whether the bucket has refused to replace or delete an object because it is write-once.
pub(crate) fn is_locked(error: &io::Error) -> bool {
    let text = error.to_string();
    REFUSALS.iter().any(|refusal| text.contains(refusal))
}

/// Returns the path of the revision `number` of the object at `path`.
pub(super) fn path_of(path: &Path, number: u64) -> Path {
    if number == 0 {
        return path.clone();
    }
    // `Path::from` would escape the characters of `path` a second time.
    let text = format!("{}{:012}", directory_of(path), NUMBER_MAX.saturating_sub(number));
    Path::parse(text).expect("a valid path remains valid with a suffix and a number")
}

impl Cloud {
    /// Returns the number of the newest revision of `path`, or `None` if the store has no revisions.
    pub(super) fn newest_revision(&self, path: &Path) -> io::Result<Option<u64>> {
        let has_marker = self.has_marker()?;
        let Some(pages) = self.clients().pages.as_ref().filter(|_| has_marker) else {
            return Ok(None);
        };
        let directory = directory_of(path);
        let number = |path: &Path| NUMBER_MAX.checked_sub(path.filename()?.parse().ok()?);
        let mut page_token = None;
        loop {
            let options =
                PaginatedListOptions { max_keys: Some(1), page_token, ..Default::default() };
            let page = self.wait(pages.list_paginated(Some(&directory), options))?;
            let newest = page.result.objects.iter().find_map(|object| number(&object.location));
            // A page can be empty although others follow.
            page_token = page.page_token;
            if newest.is_some() || page_token.is_none() {
                return Ok(Some(newest.unwrap_or(0)));
            }
        }
    }

    /// Returns the path that has the current contents of the object at `path`.
    pub(super) fn current_path(&self, path: Path) -> io::Result<Path> {
        if !is_replaceable(&path) {
            return Ok(path);
        }
        Ok(path_of(&path, self.newest_revision(&path)?.unwrap_or(0)))
    }

    /// Writes an object that may exist, in one request.
    pub(super) fn replace(&self, path: &Path, payload: &PutPayload) -> io::Result<()> {
        if !is_replaceable(path) || !self.has_marker()? {
            match self.put(path, payload, &PutMode::Overwrite) {
                Err(error) if is_replaceable(path) && is_locked(&error) => self.create_marker()?,
                result => return result,
            }
        }
        // Without revisions, the object itself may not exist either.
        let newest = self.newest_revision(path)?.filter(|newest| *newest > 0);
        let first = newest.map_or(0, |newest| newest + 1);
        let mut number = first;
        loop {
            let result = self.create_once(&path_of(path, number), payload);
            number += 1;
            if !result.as_ref().is_err_and(exists) || number == first + ATTEMPTS_MAX {
                return result;
            }
        }
    }

    /// Creates an object. Fails with `AlreadyExists` if it exists.
    pub(super) fn create_once(&self, path: &Path, payload: &PutPayload) -> io::Result<()> {
        // A service may apply its policy before the condition.
        self.put(path, payload, &PutMode::Create).map_err(|error| {
            if is_locked(&error) { io::Error::new(ErrorKind::AlreadyExists, error) } else { error }
        })
    }

    /// Makes all processes use revisions.
    pub(super) fn create_marker(&self) -> io::Result<()> {
        match self.create_once(&self.path(MARKER), &PutPayload::new()) {
            Err(error) if !exists(&error) => return Err(error),
            _ => self.write_once.has_marker.store(true, Ordering::Relaxed),
        }
        Ok(())
    }

    fn has_marker(&self) -> io::Result<bool> {
        let WriteOnce { has_marker, next_check_ms } = &*self.write_once;
        let now = clock::monotonic();
        if !self.write_once.is_known() && now.0 >= next_check_ms.load(Ordering::Relaxed) {
            match self.wait(self.clients().usual.get(&self.path(MARKER))) {
                Ok(_) => has_marker.store(true, Ordering::Relaxed),
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    next_check_ms.store((now + CHECK_PERIOD).0, Ordering::Relaxed);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.write_once.is_known())
    }
}

fn is_replaceable(path: &Path) -> bool {
    path.filename().is_some_and(|name| REPLACEABLE.contains(&name))
}

fn directory_of(path: &Path) -> String {
    format!("{path}.revisions/")
}

fn exists(error: &io::Error) -> bool {
    error.kind() == ErrorKind::AlreadyExists
}
