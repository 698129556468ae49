//! Caches the credentials that `object_store` cannot obtain itself, and renews them when they expire or are rotated.
//!
//! While a renewal fails, the previous credentials stay in use until they expire. A file that is being rewritten, or an
//! outage of a token service, therefore does not interrupt a transfer.

use super::error_reply::describe;
use crate::output;
use aws_smithy_runtime_api::box_error::BoxError;
use base::{Millis, clock};
use object_store::CredentialProvider;
use std::fmt;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Temporary credentials are replaced this long before they expire.
const REFRESH_MARGIN: Millis = Millis(300_000);
/// The interval between two checks for rotation, and between two attempts to renew.
const CHECK_PERIOD: Millis = Millis(2_000);

/// The origin of credentials.
#[async_trait::async_trait]
pub(super) trait Source: Send + Sync {
    /// The name of the source in messages.
    const NAME: &'static str;
    type Credential: Send + Sync;
    /// A value that changes when the credentials are rotated.
    type Version: PartialEq + Send + Sync;

    async fn version(&self) -> Self::Version;

    async fn fetch(&self) -> Result<Grant<Self::Credential>, BoxError>;
}

/// Credentials and their lifetime.
pub(super) struct Grant<C> {
    pub(super) credential: Arc<C>,
    /// The Unix time at which they expire, if they do.
    pub(super) expiry: Option<Millis>,
}

/// The current credentials of a source.
pub(super) struct Cache<S: Source> {
    source: S,
    entry: Mutex<Option<Entry<S>>>,
}

struct Entry<S: Source> {
    grant: Grant<S::Credential>,
    version: S::Version,
    /// The monotonic time of the next check.
    next_check: Millis,
    is_failure_reported: bool,
}

impl<C> Grant<C> {
    fn outlasts(&self, span: Millis) -> bool {
        self.expiry.is_none_or(|expiry| expiry > clock::unix() + span)
    }
}

impl<S: Source> Cache<S> {
    pub(super) fn new(source: S) -> Cache<S> {
        Cache { source, entry: Mutex::new(None) }
    }

    async fn fetch(&self) -> Result<Entry<S>, BoxError> {
        // Read first, so that a rotation during the fetch is noticed at the next check.
        let version = self.source.version().await;
        let grant = self.source.fetch().await?;
        let next_check = clock::monotonic() + CHECK_PERIOD;
        Ok(Entry { grant, version, next_check, is_failure_reported: false })
    }

    /// Replaces credentials that are still valid, if they expire soon or have been rotated.
    async fn renew(&self, entry: &mut Entry<S>) {
        if !entry.grant.outlasts(REFRESH_MARGIN) || entry.version != self.source.version().await {
            match self.fetch().await {
                Ok(new) => *entry = new,
                Err(_) if entry.is_failure_reported => {}
                Err(error) => {
                    entry.is_failure_reported = true;
                    output::warn(&format!(
                        "Failed to renew the credentials of the {}, using the previous ones: {}",
                        S::NAME,
                        describe(&*error)
                    ));
                }
            }
        }
        entry.next_check = clock::monotonic() + CHECK_PERIOD;
    }
}

#[async_trait::async_trait]
impl<S: Source> CredentialProvider for Cache<S> {
    type Credential = S::Credential;

    async fn get_credential(&self) -> object_store::Result<Arc<S::Credential>> {
        let mut cached = self.entry.lock().await;
        let entry = match &mut *cached {
            Some(entry) if entry.grant.outlasts(CHECK_PERIOD) => entry,
            expired => {
                let failed = |source| object_store::Error::Generic { store: S::NAME, source };
                expired.insert(self.fetch().await.map_err(failed)?)
            }
        };
        if clock::monotonic() >= entry.next_check {
            self.renew(entry).await;
        }
        Ok(Arc::clone(&entry.grant.credential))
    }
}

/// Omits the secrets.
impl<S: Source> fmt::Debug for Cache<S> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(S::NAME)
    }
}
