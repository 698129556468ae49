//! Uploads an object of unknown length: in one request, or in parts once it exceeds the size of a part.
//!
//! S3 allows 10,000 parts, and Cloudflare R2 requires equal ones. Parts are therefore equal as far as the expected size, and
//! grow if the object turns out to be much larger.

use super::backend::Upload;
use super::cloud::{CONCURRENCY, Cloud, PART_BYTES};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{Error, MultipartId, PutPayload, PutPayloadMut};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinSet;

/// The size that is expected without an estimate.
const UNKNOWN_BYTES: u64 = EQUAL_PARTS * (64 << 20);
/// The number of parts that have the initial size.
const EQUAL_PARTS: u64 = 5_000;
/// Each further part is this fraction of the bytes before it, so that 10,000 parts hold more than 5 TiB.
const GROWTH_DIVISOR: u64 = 1_000;
/// The largest block in Azure, which is less than the largest part in S3.
const PART_BYTES_MAX: u64 = 4_000 << 20;
/// Parts in flight are limited to this much memory, or to one part if that is larger.
const IN_FLIGHT_BYTES_MAX: usize = 128 << 20;
/// How long aborting an upload may delay the report of its failure.
const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The sequence of an object's part sizes.
#[derive(Clone, Copy, Debug)]
struct PartSizes {
    initial_bytes: u64,
    /// The number of parts so far.
    count: u64,
    /// The sum of their sizes.
    total_bytes: u64,
}

impl PartSizes {
    fn new(expected_bytes: u64) -> PartSizes {
        let initial_bytes = expected_bytes.div_ceil(EQUAL_PARTS).max(PART_BYTES as u64);
        PartSizes { initial_bytes, count: 0, total_bytes: 0 }
    }

    fn current(self) -> usize {
        let bytes = if self.count < EQUAL_PARTS {
            self.initial_bytes
        } else {
            self.total_bytes / GROWTH_DIVISOR
        };
        usize::try_from(bytes.min(PART_BYTES_MAX)).unwrap_or(usize::MAX)
    }

    fn advance(&mut self) {
        self.total_bytes += self.current() as u64;
        self.count += 1;
    }
}

/// A multipart upload that the service has started.
#[derive(Clone)]
struct Multipart {
    client: Arc<dyn MultipartStore>,
    path: Path,
    id: MultipartId,
}

/// A part that the service has stored.
struct StoredPart {
    index: usize,
    id: PartId,
}

impl Multipart {
    async fn start(client: Arc<dyn MultipartStore>, path: &Path) -> Result<Multipart, Error> {
        let id = client.create_multipart(path).await?;
        Ok(Multipart { client, path: path.clone(), id })
    }

    /// Uploads a part, and starts over once if that fails.
    ///
    /// The library retries a request only within a fixed time from its start, for which its signature is valid. The transfer
    /// or the timeout of a large part alone can take longer.
    async fn put_part(self, index: usize, payload: PutPayload) -> Result<StoredPart, Error> {
        let put = || self.client.put_part(&self.path, &self.id, index, payload.clone());
        let id = match put().await {
            // The other errors, such as a missing permission, are permanent.
            Err(Error::Generic { .. }) => put().await?,
            result => result?,
        };
        Ok(StoredPart { index, id })
    }
}

/// An object that is being uploaded.
pub(super) struct NewObject {
    path: Path,
    sizes: PartSizes,
    /// The current part.
    buffer: PutPayloadMut,
    multipart: Option<Multipart>,
    in_flight: JoinSet<Result<StoredPart, Error>>,
    /// The stored parts, by index.
    stored: BTreeMap<usize, PartId>,
    cloud: Cloud,
}

impl NewObject {
    pub(super) fn new(cloud: Cloud, path: Path, size_hint: Option<u64>) -> NewObject {
        let known_bytes = cloud.underestimated_bytes.load(Ordering::Relaxed);
        let sizes = PartSizes::new(size_hint.unwrap_or(UNKNOWN_BYTES).max(2 * known_bytes));
        let buffer = PutPayloadMut::new();
        let in_flight = JoinSet::new();
        NewObject {
            path,
            sizes,
            buffer,
            multipart: None,
            in_flight,
            stored: BTreeMap::new(),
            cloud,
        }
    }

    /// Starts uploading the current part.
    fn send_part(&mut self) -> io::Result<()> {
        self.wait_for_parts(
            (IN_FLIGHT_BYTES_MAX / self.sizes.current()).clamp(1, CONCURRENCY) - 1,
        )?;
        let NewObject { path, sizes, buffer, multipart, in_flight, stored, cloud } = self;
        let index = stored.len() + in_flight.len();
        cloud.wait(async {
            let multipart = match multipart {
                Some(multipart) => multipart,
                None => multipart.insert(Multipart::start(cloud.uploader()?, path).await?),
            };
            in_flight.spawn(multipart.clone().put_part(index, mem::take(buffer).freeze()));
            Ok(())
        })?;
        sizes.advance();
        if sizes.count > EQUAL_PARTS {
            cloud.underestimated_bytes.fetch_max(sizes.total_bytes, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Waits until at most `count` parts are in flight.
    fn wait_for_parts(&mut self, count: usize) -> io::Result<()> {
        self.cloud.wait(async {
            while self.in_flight.len() > count
                && let Some(result) = self.in_flight.join_next().await
            {
                let part = result??;
                self.stored.insert(part.index, part.id);
            }
            Ok(())
        })
    }
}

impl Write for NewObject {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // A full part waits for the next byte, so that the last part is never empty.
        if !bytes.is_empty() && self.buffer.content_length() == self.sizes.current() {
            self.send_part()?;
        }
        let bytes =
            bytes.get(..self.sizes.current() - self.buffer.content_length()).unwrap_or(bytes);
        self.buffer.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for NewObject {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        if self.multipart.is_none() {
            let payload = mem::take(&mut self.buffer).freeze();
            return self.cloud.replace(&self.path, &payload);
        }
        self.send_part()?;
        self.wait_for_parts(0)?;
        // A caller may have ignored a failed write.
        if self.stored.len() as u64 != self.sizes.count {
            return Err(io::Error::other("a part of the upload has failed"));
        }
        if let Some(Multipart { client, path, id }) = &self.multipart {
            let parts = mem::take(&mut self.stored).into_values().collect();
            self.cloud.wait(client.complete_multipart(path, id, parts))?;
        }
        self.multipart = None;
        Ok(())
    }
}

impl Drop for NewObject {
    fn drop(&mut self) {
        if let Some(Multipart { client, path, id }) = self.multipart.take() {
            // Parts that remain are not an object; the bucket's lifecycle rules remove them.
            let _ = self.cloud.wait(async {
                self.in_flight.shutdown().await;
                let abort = client.abort_multipart(&path, &id);
                tokio::time::timeout(ABORT_TIMEOUT, abort).await.unwrap_or(Ok(()))
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Store;
    use object_store::memory::InMemory;

    #[test]
    fn terabytes_fit_the_limits_of_s3_with_any_estimate() {
        for expected_bytes in [0, 32 << 30, UNKNOWN_BYTES, 4 << 40, u64::MAX] {
            let mut sizes = PartSizes::new(expected_bytes);
            let first = sizes.current();
            while sizes.total_bytes < 5 << 40 {
                assert!((5 << 20..=5 << 30).contains(&sizes.current()));
                assert!(sizes.current() == first || sizes.total_bytes >= expected_bytes);
                sizes.advance();
            }
            assert!(sizes.count <= 10_000, "{expected_bytes}: {sizes:?}");
        }
    }

    #[test]
    fn an_object_that_outgrows_its_estimate_is_intact_and_corrects_the_next_estimate() {
        let cloud = Cloud::new(Arc::new(InMemory::new()), "");
        let mut object = Box::new(NewObject::new(cloud.clone(), cloud.path("x"), Some(1)));
        object.sizes.initial_bytes = 1;
        let bytes = b"0123456".repeat(10_000);
        object.write_all(&bytes).unwrap();
        assert!((EQUAL_PARTS..10_000).contains(&object.sizes.count));
        object.finish().unwrap();
        assert!(cloud.underestimated_bytes.load(Ordering::Relaxed) >= 70_000);
        assert!(Store::new(Arc::new(cloud)).get("x").unwrap().unwrap() == bytes);
    }
}
