//! A store in Amazon S3 or a compatible service, in Azure Blob Storage or in Google Cloud Storage.
//!
//! Endpoints and credentials come from the environment, as `object_store` reads it. Requests run on a small Tokio runtime;
//! callers block. Large objects are transferred in parts, several at a time.

use super::http::Connector;
use super::lease::ObjectLease;
use super::{Backend, LEASE, Lease, Listing, Upload, aws};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::{
    BackoffConfig, ClientConfigKey, Error, ObjectStore, ObjectStoreExt, RetryConfig, WriteMultipart,
};
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::sync::Arc;
use std::time::Duration;
use std::{env, mem};
use tokio::runtime::{Builder, Runtime};

/// The size of a downloaded range, and the minimum size of an uploaded part.
pub(super) const PART_BYTES: usize = 8 << 20;
/// The size of a part if the size of the object is unknown, which allows for objects of 640 GB.
const UNKNOWN_PART_BYTES: usize = 64 << 20;
/// The number of parts that an object of the expected size is split into at most. S3 allows 10,000.
const PARTS_MAX: u64 = 9_000;
/// The number of parts or ranges of one object that are in flight.
const CONCURRENCY: usize = 4;
/// Parts in flight are limited to this much memory, or to one part if that is larger.
const IN_FLIGHT_BYTES_MAX: usize = 128 << 20;

/// A prefix in a bucket or container.
#[derive(Clone)]
pub(super) struct Cloud {
    pub(super) store: Arc<dyn ObjectStore>,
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
        let store: Arc<dyn ObjectStore> = match scheme {
            "s3" | "s3a" => {
                let builder = runtime.block_on(aws::builder(allow_http("AWS_ALLOW_HTTP")))?;
                Arc::new(builder.with_url(url).with_retry(retry).build().map_err(failed)?)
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
        Ok(Cloud { store, prefix: Path::from(prefix), runtime: Arc::new(runtime) })
    }

    #[cfg(test)]
    pub(super) fn new(store: Arc<dyn ObjectStore>, prefix: &str) -> Cloud {
        Cloud { store, prefix: Path::from(prefix), runtime: Arc::new(runtime().unwrap()) }
    }

    pub(super) fn path(&self, name: &str) -> Path {
        let name = Path::from(name);
        self.prefix.parts().chain(name.parts()).collect()
    }

    /// Waits for a request.
    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, Error>>) -> io::Result<T> {
        self.runtime.block_on(request).map_err(failed)
    }

    /// Deletes objects in batches.
    fn delete(&self, paths: BoxStream<'static, Result<Path, Error>>) -> io::Result<()> {
        self.wait(async {
            let mut results = self.store.delete_stream(paths);
            while let Some(result) = results.next().await {
                if let Err(error) = result
                    && !matches!(error, Error::NotFound { .. })
                {
                    return Err(error);
                }
            }
            Ok(())
        })
    }
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(2).thread_name("store").enable_all().build()
}

/// Converts an error, with the causes that its own text omits, such as a certificate that is not trusted.
#[allow(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn failed(error: Error) -> io::Error {
    let kind = match error {
        Error::NotFound { .. } => ErrorKind::NotFound,
        Error::AlreadyExists { .. } | Error::Precondition { .. } => ErrorKind::AlreadyExists,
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
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The part size for an object of at most about `size_hint` bytes. Some services require all parts to be equal.
pub(super) fn part_bytes(size_hint: Option<u64>) -> usize {
    let needed = size_hint.and_then(|size| usize::try_from(size.div_ceil(PARTS_MAX)).ok());
    needed.map_or(UNKNOWN_PART_BYTES, |needed| needed.max(PART_BYTES))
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
        let (cloud, path, part_bytes) = (self.clone(), self.path(name), part_bytes(size_hint));
        Ok(Box::new(NewObject { cloud, path, part_bytes, head: Vec::new(), parts: None }))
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
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        self.delete(stream::iter(paths).boxed())
    }

    fn clear(&self, directory: &str) -> io::Result<()> {
        let objects = self.store.list(Some(&self.path(directory)));
        self.delete(objects.map_ok(|object| object.location).boxed())
    }

    fn lock(&self) -> io::Result<Box<dyn Lease>> {
        Ok(Box::new(ObjectLease::acquire(self.clone(), self.path(LEASE))?))
    }

    fn is_metered(&self) -> bool {
        true
    }
}

/// An object that is being uploaded: in one request, or in parts once it exceeds the size of a part.
struct NewObject {
    path: Path,
    part_bytes: usize,
    /// The bytes that were written before the multipart upload started.
    head: Vec<u8>,
    parts: Option<WriteMultipart>,
    cloud: Cloud,
}

impl Write for NewObject {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let NewObject { cloud, path, part_bytes, head, parts } = self;
        if parts.is_none() && head.len() + bytes.len() <= *part_bytes {
            head.extend_from_slice(bytes);
            return Ok(bytes.len());
        }
        let bytes = bytes.get(..*part_bytes).unwrap_or(bytes);
        cloud.wait(async {
            let parts = if let Some(parts) = parts {
                parts
            } else {
                let upload = cloud.store.put_multipart(path).await?;
                let parts = parts.insert(WriteMultipart::new_with_chunk_size(upload, *part_bytes));
                parts.put(mem::take(head).into());
                parts
            };
            let in_flight = (IN_FLIGHT_BYTES_MAX / *part_bytes).clamp(1, CONCURRENCY);
            parts.wait_for_capacity(in_flight).await?;
            parts.write(bytes);
            Ok(bytes.len())
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for NewObject {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let (head, parts) = (mem::take(&mut self.head), self.parts.take());
        match parts {
            Some(parts) => self.cloud.wait(parts.finish()).map(drop),
            None => self.cloud.wait(self.cloud.store.put(&self.path, head.into())).map(drop),
        }
    }
}

impl Drop for NewObject {
    fn drop(&mut self) {
        if let Some(parts) = self.parts.take() {
            // Parts that remain are not an object; the bucket's lifecycle rules remove them.
            let _ = self.cloud.wait(parts.abort());
        }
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
