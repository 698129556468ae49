//! A store in Amazon S3 or a compatible service, in Azure Blob Storage or in Google Cloud Storage.
//!
//! Endpoints and credentials come from the environment, as `object_store` reads it. Requests run on a small Tokio runtime;
//! callers block. Large objects are transferred in parts, several at a time.

use super::backend::{Backend, LEASE, Lease, Listing, Retries, Upload};
use super::clients::{Clients, Service};
use super::error_reply::failed;
use super::fallback;
use super::lease::ObjectLease;
use super::revision::WriteOnce;
use super::upload::NewObject;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::runtime::{Builder, Runtime};

/// The size of a downloaded range, and the minimum size of an uploaded part.
pub(super) const PART_BYTES: usize = 8 << 20;
/// The number of parts or ranges of one object that are in flight.
pub(super) const CONCURRENCY: usize = 4;

/// A prefix in a bucket or container.
#[derive(Clone)]
pub(super) struct Cloud {
    brief: Arc<Clients>,
    long: Arc<Clients>,
    retries: Retries,
    /// Until the service has responded, a failure is more likely a wrong endpoint than an outage, and retries are brief.
    has_responded: Arc<AtomicBool>,
    pub(super) write_once: Arc<WriteOnce>,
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
        let service = runtime.block_on(Service::configure(scheme, url))?;
        let brief = service.clients(Retries::Brief).map_err(failed)?;
        let long = service.clients(Retries::Long).map_err(failed)?;
        let prefix = url.splitn(4, '/').nth(3).unwrap_or_default();
        Ok(Cloud::with_clients(brief, long, prefix, runtime))
    }

    fn with_clients(brief: Clients, long: Clients, prefix: &str, runtime: Runtime) -> Cloud {
        Cloud {
            brief: Arc::new(brief),
            long: Arc::new(long),
            retries: Retries::Long,
            has_responded: Arc::default(),
            write_once: Arc::default(),
            underestimated_bytes: Arc::default(),
            prefix: Path::from(prefix),
            runtime: Arc::new(runtime),
        }
    }

    #[cfg(test)]
    pub(super) fn new(store: Arc<impl ObjectStore + MultipartStore>, prefix: &str) -> Cloud {
        let brief = Clients::new(Arc::clone(&store));
        Cloud::with_clients(brief, Clients::new(store), prefix, runtime().unwrap())
    }

    pub(super) fn clients(&self) -> &Clients {
        let is_long = self.retries == Retries::Long && self.has_responded.load(Ordering::Relaxed);
        if is_long { &self.long } else { &self.brief }
    }

    pub(super) fn path(&self, name: &str) -> Path {
        let name = Path::from(name);
        self.prefix.parts().chain(name.parts()).collect()
    }

    /// Waits for a request.
    pub(super) fn wait<T>(&self, request: impl Future<Output = Result<T, Error>>) -> io::Result<T> {
        let result = self.runtime.block_on(request);
        if matches!(result, Ok(_) | Err(Error::NotFound { .. })) {
            self.has_responded.store(true, Ordering::Relaxed);
        }
        result.map_err(failed)
    }

    /// Returns the client for multipart uploads. Writing the lease has shown whether they require checksums.
    pub(super) fn uploader(&self) -> Result<Arc<dyn MultipartStore>, Error> {
        let clients = self.clients();
        clients.with_checksums.client_like(&self.brief.with_checksums, &clients.parts)
    }

    /// Writes an object in one request.
    pub(super) fn put(&self, path: &Path, payload: &PutPayload, mode: &PutMode) -> io::Result<()> {
        let clients = self.clients();
        let put = |mode: &PutMode| {
            clients.with_checksums.run(&*clients.usual, fallback::requires_checksum, |store| {
                self.wait(store.put_opts(path, payload.clone(), mode.clone().into())).map(drop)
            })
        };
        match put(mode) {
            // Some services reject conditional writes. There the next renewal of the lease decides between two simultaneous
            // starts. After any other failure, such as a timeout, another process may have written meanwhile.
            Err(error) if *mode != PutMode::Overwrite && fallback::is_unsupported(&error) => {
                put(&PutMode::Overwrite)
            }
            result => result,
        }
    }

    /// Deletes objects, in batches if the service supports that, and ignores those that do not exist.
    pub(super) fn delete(&self, paths: &[Path]) -> io::Result<()> {
        let clients = self.clients();
        clients.without_bulk_delete.run(&*clients.usual, fallback::lacks_bulk_delete, |store| {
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

    /// Deletes a directory that contains only other directories. A directory must be empty to be deleted.
    fn delete_directory(&self, path: &Path) -> io::Result<()> {
        let listed = self.wait(self.clients().usual.list_with_delimiter(Some(path)))?;
        listed.common_prefixes.iter().try_for_each(|inner| self.delete_directory(inner))?;
        self.delete(std::slice::from_ref(path))
    }
}

fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().worker_threads(2).thread_name("store").enable_all().build()
}

impl Backend for Cloud {
    fn list(&self, directory: &str) -> io::Result<Listing> {
        let path = self.path(directory);
        let listed = self.wait(self.clients().usual.list_with_delimiter(Some(&path)))?;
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
        let path = self.current_path(self.path(name))?;
        let response = self.wait(self.clients().usual.get(&path))?;
        let size = response.meta.size;
        if size <= PART_BYTES as u64 {
            return Ok(Box::new(Cursor::new(self.wait(response.bytes())?)));
        }
        let store = Arc::clone(&self.clients().usual);
        // Each range is a task, so that it is downloaded while the caller processes the previous one.
        let download = move |start: u64| {
            let store = Arc::clone(&store);
            let path = path.clone();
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
        let path = self.path(directory);
        let objects = self.clients().usual.list(Some(&path)).map_ok(|object| object.location);
        self.delete(&self.wait(objects.try_collect::<Vec<_>>())?)?;
        if self.clients().may_have_directories { self.delete_directory(&path) } else { Ok(()) }
    }

    fn lock(&self) -> io::Result<Box<dyn Lease>> {
        // The next renewal is the retry, and a shutdown must not wait for the end of an outage.
        let cloud = Cloud { retries: Retries::Brief, ..self.clone() };
        Ok(Box::new(ObjectLease::acquire(cloud, self.path(LEASE))?))
    }

    fn with_retries(&self, retries: Retries) -> Option<Arc<dyn Backend>> {
        Some(Arc::new(Cloud { retries, ..self.clone() }))
    }

    fn is_write_once(&self) -> bool {
        self.write_once.is_known()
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
