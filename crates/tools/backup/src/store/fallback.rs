//! Adapts to what an S3 service requires or lacks.
//!
//! No configuration suits all services: Object Lock requires checksums, which are optional in the API, as is `DeleteObjects`.
//! A rejected request is therefore repeated with another configuration, which stays in use once it has worked.

use super::error_reply::failed;
use object_store::ObjectStore;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::multipart::MultipartStore;
use std::io::{self, ErrorKind};
use std::sync::{Arc, OnceLock};

/// The text before the HTTP status in an error. `object_store` does not export the type that has the status.
pub(super) const STATUS_PREFIX: &str = "status code: ";
/// The error codes with status 400 that have a temporary cause.
const TEMPORARY_CODES: [&str; 6] = [
    "BadDigest",
    "ExpiredToken",
    "IncompleteBody",
    "RequestTimeout",
    "TokenRefreshRequired",
    "XAmzContentSHA256Mismatch",
];

/// An alternative client for one kind of request. The default has none.
#[derive(Default)]
pub(super) struct Fallback {
    builder: Option<AmazonS3Builder>,
    /// The alternative client, once it has succeeded where the usual one failed.
    adopted: OnceLock<AmazonS3>,
}

impl Fallback {
    pub(super) fn new(builder: AmazonS3Builder) -> Fallback {
        Fallback { builder: Some(builder), adopted: OnceLock::new() }
    }

    /// Returns the alternative client if `other` has adopted its own, or else the `usual` one.
    pub(super) fn client_like(
        &self,
        other: &Fallback,
        usual: &Arc<dyn MultipartStore>,
    ) -> object_store::Result<Arc<dyn MultipartStore>> {
        if let (None, Some(_), Some(builder)) =
            (self.adopted.get(), other.adopted.get(), &self.builder)
        {
            let client = builder.clone().build()?;
            self.adopted.get_or_init(|| client);
        }
        Ok(match self.adopted.get() {
            Some(client) => Arc::new(client.clone()),
            None => Arc::clone(usual),
        })
    }

    /// Runs `request`, and repeats it with the alternative client if that `may_help` with its error.
    pub(super) fn run(
        &self,
        usual: &dyn ObjectStore,
        may_help: fn(&io::Error) -> bool,
        request: impl Fn(&dyn ObjectStore) -> io::Result<()>,
    ) -> io::Result<()> {
        if let Some(client) = self.adopted.get() {
            return request(client);
        }
        match (request(usual), &self.builder) {
            (Err(error), Some(builder)) if may_help(&error) => {
                let client = builder.clone().build().map_err(failed)?;
                request(&client)?;
                self.adopted.get_or_init(|| client);
                Ok(())
            }
            (result, _) => result,
        }
    }
}

fn status(text: &str) -> Option<u16> {
    text.split_once(STATUS_PREFIX)?.1.get(..3)?.parse().ok()
}

/// Returns whether the service has rejected a request for its form, and would always do so.
pub(super) fn is_unsupported(error: &io::Error) -> bool {
    let text = error.to_string();
    match status(&text) {
        Some(400) => !TEMPORARY_CODES.iter().any(|code| text.contains(code)),
        Some(405 | 501) => true,
        _ => error.kind() == ErrorKind::Unsupported,
    }
}

/// Returns whether the service has rejected an upload because it has no checksum.
pub(super) fn requires_checksum(error: &io::Error) -> bool {
    let text = error.to_string().to_ascii_lowercase();
    ["content-md5", "contentmd5", "x-amz-checksum"].iter().any(|header| text.contains(header))
}

/// Returns whether the service, or a gateway before it, may lack `DeleteObjects`.
pub(super) fn lacks_bulk_delete(error: &io::Error) -> bool {
    is_unsupported(error) || matches!(status(&error.to_string()), Some(403 | 404))
}
