//! HTTP responses, their common headers and their compression.

use crate::connections::Activity;
use crate::parts::{Parts, PartsBody};
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::{Either, Full};
use hyper::HeaderMap;
use hyper::body::Bytes;
use hyper::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, VARY, X_CONTENT_TYPE_OPTIONS,
};
use std::io::{self, Write};
use std::sync::Arc;

/// Smaller bodies fit in one packet and are not compressed.
const GZIP_BYTES_MIN: usize = 1024;

/// A response in the form that `hyper` sends.
pub(crate) type Encoded = hyper::Response<Either<Full<Bytes>, PartsBody>>;

/// The response of a handler.
#[derive(Debug)]
pub struct Response {
    /// The status code, such as 200.
    pub status: u16,
    /// The content type of the body.
    pub kind: &'static str,
    /// Additional headers.
    pub headers: Vec<(&'static str, String)>,
    /// The uncompressed body.
    pub body: String,
    /// The parts that are sent instead of `body`, without compression.
    parts: Option<Parts>,
}

impl Response {
    /// Returns a successful response with the content type `kind`.
    pub fn page(kind: &'static str, body: impl Into<String>) -> Response {
        Response { status: 200, kind, headers: Vec::new(), body: body.into(), parts: None }
    }

    /// Returns a successful response whose body is produced while the client reads it.
    pub fn parts(kind: &'static str, parts: Parts) -> Response {
        Response { parts: Some(parts), ..Response::page(kind, "") }
    }

    /// Returns a response with one line of plain text.
    pub fn text(status: u16, text: &str) -> Response {
        Response { status, ..Response::page("text/plain; charset=utf-8", format!("{text}\n")) }
    }

    /// Returns a 401 response that requests basic authentication.
    pub fn unauthorized(realm: &str, text: &str) -> Response {
        let challenge = format!("Basic realm=\"{realm}\", charset=\"UTF-8\"");
        Response::text(401, text).with_header("WWW-Authenticate", challenge)
    }

    /// Adds a header.
    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Response {
        self.headers.push((name, value.into()));
        self
    }

    /// Adds the common headers, and compresses the body if the request's headers allow it.
    pub(crate) fn encode(
        self,
        request: &HeaderMap,
        activity: Arc<Activity>,
    ) -> io::Result<Encoded> {
        let mut builder = hyper::Response::builder()
            .status(self.status)
            .header(CONTENT_TYPE, self.kind)
            .header(CACHE_CONTROL, "no-store")
            .header(X_CONTENT_TYPE_OPTIONS, "nosniff")
            .header(VARY, "Accept-Encoding");
        for (name, value) in self.headers {
            builder = builder.header(name, value);
        }
        if let Some(parts) = self.parts {
            return builder
                .body(Either::Right(parts.into_body(activity)))
                .map_err(io::Error::other);
        }
        let mut body = self.body.into_bytes();
        if body.len() >= GZIP_BYTES_MIN && accepts_gzip(request) {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&body)?;
            body = encoder.finish()?;
            builder = builder.header(CONTENT_ENCODING, "gzip");
        }
        builder.body(Either::Left(body.into())).map_err(io::Error::other)
    }
}

/// Returns whether `Accept-Encoding` lists gzip with a weight other than 0.
fn accepts_gzip(request: &HeaderMap) -> bool {
    let values = request.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        let is_refused = !weight.contains(|digit| matches!(digit, '1'..='9'));
        name.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}
