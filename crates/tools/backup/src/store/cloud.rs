//! A store in Amazon S3 or a compatible service, in Azure Blob Storage or in Google Cloud Storage.
//!
//! Endpoints and credentials come from the environment, as `object_store` reads it. Requests run on a small Tokio runtime;
//! callers block. Large objects are transferred in parts, several at a time.

use super::aws;
use super::backend::{Backend, LEASE, Lease, Listing, Upload};
use super::error_reply;
use super::fallback::{self, Fallback};
use super::http::Connector;
use super::lease::ObjectLease;
use super::upload::NewObject;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::Checksum;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::{
    BackoffConfig, ClientConfigKey, Error, ObjectStore, ObjectStoreExt, PutMode, PutPayload,
    RetryConfig,
};
use std::env;
use std::io::{self, Cursor, ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// The size of a downloaded range, and the minimum size of an uploaded part.
pub(super) const PART_BYTES: usize = 8 << 20;
/// The number of parts or ranges of one object that are in flight.
pub(super) const CONCURRENCY: usize = 4;

/// A prefix in a bucket or container.
#[derive(Clone)]
pub(super) struct Cloud {
    pub(super) store: Arc<dyn ObjectStore>,
    with_checksums: Arc<Fallback>,
    without_bulk_delete: Arc<Fallback>,
    /// The size of the largest object that has needed unequal parts. If the service has rejected them, the next attempt
    /// avoids them.
    pub(super) underestimated_bytes: Arc<AtomicU64>,
    prefix: Path,
    runtime: Arc<Runtime>,
}

impl Cloud {
    /// Opens `url`, such as `s3://bucket/prefix`, whose scheme is `scheme`.
    pub(super) fn open(scheme: &str, url: &str) -> io::Result<Cloud> {
        let runtime = runtime()?;
        // The caller retries a failed upload of the log, and should resume soon after an outage.
        let backoff =
            BackoffConfig { max_backoff: Duration::from_secs(2), ..BackoffConfig::default() };
        let retry = RetryConfig {
            backoff,
            retry_timeout: Duration::from_mins(1),
            ..RetryConfig::default()
        };
        // An `http://` endpoint is used as configured, unless a variable forbids that.
        let allow_http = |variable| env::var(variable).unwrap_or_else(|_| "true".to_owned());
        let connector = Connector::new(None);
        let mut s3 = None;
        let store: Arc<dyn ObjectStore> = match scheme {
            "s3" | "s3a" => {
                let builder = runtime.block_on(aws::builder(allow_http("AWS_ALLOW_HTTP")))?;
                let builder = s3.insert(builder.with_url(url).with_retry(retry));
                Arc::new(builder.clone().build().map_err(failed)?)
            }
            "az" | "azure" | "abfs" | "abfss" => {
                let key = object_store::azure::AzureConfigKey::Client(ClientConfigKey::AllowHttp);
                let builder = MicrosoftAzureBuilder::from_env().with_url(url).with_retry(retry);
                let builder = builder.with_config(key, allow_http("AZURE_ALLOW_HTTP"));
                Arc::new(builder.with_http_connector(connector).build().map_err(failed)?)
            }
            "gs" => {
                let key = GoogleConfigKey::Client(ClientConfigKey::AllowHttp);
                let builder = GoogleCloudStorageBuilder::from_env().with_url(url).with_retry(retry);
                let builder = builder.with_config(key, allow_http("GOOGLE_ALLOW_HTTP"));
                Arc::new(builder.with_http_connector(connector).build().map_err(failed)?)
            }
            _ => {
                let text = format!(
                    "unknown URL scheme \"{scheme}\"; use s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
                     gs://BUCKET/PREFIX or the path of a directory"
                );
                return Err(io::Error::new(ErrorKind::InvalidInput, text));
            }
        };
        let prefix = url.splitn(4, '/').nth(3).unwrap_or_default();
        let mut cloud = Cloud::with_runtime(store, prefix, runtime);
        if let Some(builder) = s3 {
            cloud.with_checksums =
                Arc::new(Fallback::new(builder.clone().with_checksum_algorithm(Checksum::SHA256)));
            cloud.without_bulk_delete =
                Arc::new(Fallback::new(builder.with_disable_bulk_delete(true)));
        }
        Ok(cloud)
    }

    fn with_runtime(store: Arc<dyn ObjectStore>, prefix: &str, runtime: Runtime) -> Cloud {
        Cloud {
            store,
            with_checksums: Arc::default(),
            without_bulk_delete: Arc::default(),
            underestimated_bytes: Arc::default(),
            prefix: Path::from(prefix),
            runtime: Arc::new(runtime),
        }
    }

    #[cfg(test)]
    pub(super) fn new(store: Arc<dyn ObjectStore>, prefix: &str) -> Cloud {
        Cloud::with_runtime(store, prefix, runtime().unwrap())
    }

    pub(super) fn path(&self, name: &str) -> Path {
        let name = Path::from(name);
        self.prefix.parts().chain(name.parts()).collect()
    }

    /// Waits for a request.
    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, Error>>) -> io::Result<T> {
        self.runtime.block_on(request).map_err(failed)
    }

    /// Returns the client for multipart uploads. Writing the lease has shown whether they require checksums.
    pub(super) fn uploader(&self) -> &dyn ObjectStore {
        self.with_checksums.client(&*self.store)
    }

    /// Writes an object in one request.
    pub(super) fn put(&self, path: &Path, payload: &PutPayload, mode: &PutMode) -> io::Result<()> {
        self.with_checksums.run(&*self.store, fallback::requires_checksum, |store| {
            self.wait(store.put_opts(path, payload.clone(), mode.clone().into())).map(drop)
        })
    }

    /// Deletes objects, in batches if the service supports that, and ignores those that do not exist.
    pub(super) fn delete(&self, paths: &[Path]) -> io::Result<()> {
        self.without_bulk_delete.run(&*self.store, fallback::lacks_bulk_delete, |store| {
            let paths: Vec<_> = paths.iter().cloned().map(Ok).collect();
            self.wait(async {
                let mut results = store.delete_stream(stream::iter(paths).boxed());
                while let Some(result) = results.next().await {
                    match result {
                        // For `DeleteObjects` as a whole, status 404 does not refer to an object.
                        Err(Error::NotFound { source, .. })
                            if !source.to_string().contains("?delete") => {}
                        result => drop(result?),
                    }
                }
                Ok(())
            })
        })
    }
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(2).thread_name("store").enable_all().build()
}

/// Converts an error, with the causes that its own text omits, such as a certificate that is not trusted.
#[allow(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(super) fn failed(error: Error) -> io::Error {
    let kind = match error {
        Error::NotFound { .. } => ErrorKind::NotFound,
        Error::AlreadyExists { .. } | Error::Precondition { .. } => ErrorKind::AlreadyExists,
        Error::NotImplemented { .. } | Error::NotSupported { .. } => ErrorKind::Unsupported,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, describe(&error))
}

/// The text of `error` and of its causes, on one line.
pub(super) fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        let more = next.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = next.source();
    }
    error_reply::summarize(&text).split_whitespace().collect::<Vec<_>>().join(" ")
}

impl Backend for Cloud {
    fn list(&self, directory: &str) -> io::Result<Listing> {
        let listed = self.wait(self.store.list_with_delimiter(Some(&self.path(directory))))?;
        let name = |path: &Path| path.filename().map(str::to_owned);
        Ok(Listing {
            directories: listed.common_prefixes.iter().filter_map(name).collect(),
            objects: listed.objects.iter().filter_map(|object| name(&object.location)).collect(),
        })
    }

    fn create(&self, name: &str, size_hint: Option<u64>) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(NewObject::new(self.clone(), self.path(name), size_hint)))
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        let path = self.path(name);
        let response = self.wait(self.store.get(&path))?;
        let size = response.meta.size;
        if size <= PART_BYTES as u64 {
            return Ok(Box::new(Cursor::new(self.wait(response.bytes())?)));
        }
        let store = Arc::clone(&self.store);
        // Each range is a task, so that it is downloaded while the caller processes the previous one.
        let download = move |start: u64| {
            let (store, path) = (Arc::clone(&store), path.clone());
            let range = start..size.min(start + PART_BYTES as u64);
            tokio::spawn(async move { store.get_range(&path, range).await.map(Vec::from) })
        };
        let ranges =
            stream::iter((0..size).step_by(PART_BYTES)).map(download).buffered(CONCURRENCY);
        let ranges = ranges.map(|joined| joined?).boxed();
        Ok(Box::new(Download { ranges, current: Cursor::default(), cloud: self.clone() }))
    }

    fn remove(&self, names: Vec<String>) -> io::Result<()> {
        let paths: Vec<_> = names.iter().map(|name| self.path(name)).collect();
        self.delete(&paths)
    }

    fn clear(&self, directory: &str) -> io::Result<()> {
        let objects = self.store.list(Some(&self.path(directory)));
        self.delete(&self.wait(objects.map_ok(|object| object.location).try_collect::<Vec<_>>())?)
    }

    fn lock(&self) -> io::Result<Box<dyn Lease>> {
        Ok(Box::new(ObjectLease::acquire(self.clone(), self.path(LEASE))?))
    }

    fn is_metered(&self) -> bool {
        true
    }
}

/// An object that is being downloaded in ranges.
struct Download {
    ranges: BoxStream<'static, Result<Vec<u8>, Error>>,
    current: Cursor<Vec<u8>>,
    cloud: Cloud,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.current.read(buffer)?;
        if count > 0 || buffer.is_empty() {
            return Ok(count);
        }
        self.current = Cursor::new(self.cloud.wait(self.ranges.try_next())?.unwrap_or_default());
        self.current.read(buffer)
    }
}
