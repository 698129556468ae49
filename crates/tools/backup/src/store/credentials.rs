//! Caches the credentials that `object_store` cannot obtain itself, and renews them when they expire or are rotated.
//!
//! While a renewal fails or hangs, the previous credentials stay in use until they expire. A file that is being rewritten, or an
//! outage of a token service, therefore does not interrupt a transfer.

use super::error_reply::describe;
use crate::output;
use aws_smithy_runtime_api::box_error::BoxError;
use base::{Millis, clock};
use object_store::CredentialProvider;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, mem};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time;

/// Temporary credentials are replaced this long before they expire.
const REFRESH_MARGIN: Millis = Millis(300_000);
/// The interval between two checks for rotation, and between two attempts to renew.
const CHECK_PERIOD: Millis = Millis(2_000);
/// How long a source may take. It leaves time for a `credential_process` that prompts for a second factor.
const FETCH_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a request with valid credentials waits for their renewal, so that it uses rotated keys at once.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);

/// The origin of credentials.
#[async_trait::async_trait]
pub(super) trait Source: Send + Sync + 'static {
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
    source: Arc<S>,
    timeout: Duration,
    state: Mutex<State<S>>,
}

struct State<S: Source> {
    entry: Option<Entry<S>>,
    /// The running fetch. It is a task, so that it outlasts the request that has started it.
    fetch: Option<JoinHandle<Result<Entry<S>, BoxError>>>,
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

impl<S: Source> Entry<S> {
    async fn fetch(source: Arc<S>) -> Result<Entry<S>, BoxError> {
        // Read first, so that a rotation during the fetch is noticed at the next check.
        let version = source.version().await;
        let grant = source.fetch().await?;
        let next_check = clock::monotonic() + CHECK_PERIOD;
        Ok(Entry { grant, version, next_check, is_failure_reported: false })
    }

    /// Returns whether the credentials expire soon or have been rotated. Between two checks it returns false.
    async fn needs_renewal(&mut self, source: &S) -> bool {
        if clock::monotonic() < self.next_check {
            return false;
        }
        self.next_check = clock::monotonic() + CHECK_PERIOD;
        !self.grant.outlasts(REFRESH_MARGIN) || self.version != source.version().await
    }
}

impl<S: Source> State<S> {
    fn valid_entry(&mut self) -> Option<&mut Entry<S>> {
        self.entry.as_mut().filter(|entry| entry.grant.outlasts(CHECK_PERIOD))
    }

    /// Waits for the running fetch, if there is one, and adopts its credentials.
    async fn finish_fetch(&mut self) -> Result<(), BoxError> {
        let Some(fetch) = &mut self.fetch else { return Ok(()) };
        let result = fetch.await;
        self.fetch = None;
        self.entry = Some(result??);
        Ok(())
    }

    /// Like [`State::finish_fetch`], but logs a failure, because the request does not depend on this fetch.
    async fn finish_renewal(&mut self) {
        if let Err(error) = self.finish_fetch().await
            && let Some(entry) = self.valid_entry()
        {
            entry.next_check = clock::monotonic() + CHECK_PERIOD;
            if !mem::replace(&mut entry.is_failure_reported, true) {
                output::warn(&format!(
                    "Failed to renew the credentials of the {}, using the previous ones: {}",
                    S::NAME,
                    describe(&*error)
                ));
            }
        }
    }
}

impl<S: Source> Cache<S> {
    pub(super) fn new(source: S) -> Cache<S> {
        let state = Mutex::new(State { entry: None, fetch: None });
        Cache { source: Arc::new(source), timeout: FETCH_TIMEOUT, state }
    }

    fn start_fetch(&self) -> JoinHandle<Result<Entry<S>, BoxError>> {
        tokio::spawn(limit(self.timeout, Entry::fetch(Arc::clone(&self.source))))
    }

    async fn current(&self) -> Result<Arc<S::Credential>, BoxError> {
        let mut state = self.state.lock().await;
        if state.fetch.as_ref().is_some_and(JoinHandle::is_finished) {
            state.finish_renewal().await;
        }
        if state.fetch.is_none()
            && let Some(entry) = state.valid_entry()
            && entry.needs_renewal(&self.source).await
        {
            state.fetch = Some(self.start_fetch());
            // A later request collects the result of a slow renewal.
            let _ = time::timeout(RENEWAL_WAIT, state.finish_renewal()).await;
        }
        if state.valid_entry().is_none() {
            state.fetch.get_or_insert_with(|| self.start_fetch());
            state.finish_fetch().await?;
        }
        let entry = state.entry.as_ref().expect("a successful fetch has stored an entry");
        Ok(Arc::clone(&entry.grant.credential))
    }
}

#[async_trait::async_trait]
impl<S: Source> CredentialProvider for Cache<S> {
    type Credential = S::Credential;

    async fn get_credential(&self) -> object_store::Result<Arc<S::Credential>> {
        // Without a limit of its own, a request would wait for the timeout of every request before it.
        let current = limit(self.timeout, self.current()).await;
        current.map_err(|source| object_store::Error::Generic { store: S::NAME, source })
    }
}

/// Omits the secrets.
impl<S: Source> fmt::Debug for Cache<S> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(S::NAME)
    }
}

/// Fails if `fetch` takes longer than `timeout`.
async fn limit<T>(
    timeout: Duration,
    fetch: impl Future<Output = Result<T, BoxError>>,
) -> Result<T, BoxError> {
    time::timeout(timeout, fetch).await.map_err(|_| {
        format!(
            "timed out after {} s waiting for credentials; check the credential_process or the token service",
            timeout.as_secs()
        )
    })?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    /// A source whose first call hangs.
    struct HangingSource(AtomicU64);

    #[async_trait::async_trait]
    impl Source for HangingSource {
        const NAME: &'static str = "test";
        type Credential = ();
        type Version = ();

        async fn version(&self) {}

        async fn fetch(&self) -> Result<Grant<()>, BoxError> {
            if self.0.fetch_add(1, Ordering::Relaxed) == 0 {
                std::future::pending::<()>().await;
            }
            Ok(Grant { credential: Arc::new(()), expiry: None })
        }
    }

    #[test]
    fn a_fetch_that_hangs_times_out_and_is_repeated() {
        let timeout = Duration::from_millis(100);
        let cache = Cache { timeout, ..Cache::new(HangingSource(AtomicU64::new(0))) };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let error = runtime.block_on(cache.get_credential()).unwrap_err();
        assert!(error.to_string().contains("timed out"), "{error}");
        // The second request can still join the first fetch.
        assert!((0..3).any(|_| runtime.block_on(cache.get_credential()).is_ok()));
    }
}
