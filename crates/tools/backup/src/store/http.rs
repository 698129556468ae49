//! The `reqwest` client of object stores, with Redoubt's certificate verification.
//!
//! The default client of `object_store` differs in two ways that break real deployments: it rejects a self-signed server
//! certificate from `openssl req -x509`, which OpenSSL and Go accept, and it fails on a host without CA certificates even if
//! the endpoint does not use TLS.

use super::fallback::STATUS_PREFIX;
use client::tls::{self, Authorities, ClientTlsOptions};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use reqwest::{NoProxy, Proxy};
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// How long a connection may take to be established.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the response to a request without a body may take to start.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The lowest transfer rate that is not treated as a stalled connection.
const BYTES_PER_SECOND_MIN: usize = 64 << 10;
/// The error codes with which S3 reports, with status 400, that the body of a request has not arrived.
const INTERRUPTIONS: [&str; 2] = ["<Code>RequestTimeout<", "<Code>IncompleteBody<"];

/// Creates HTTP clients.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    /// The CA certificates to trust instead of the system's.
    ca_bundle: Option<PathBuf>,
}

/// A client, and the reason why it cannot use TLS, if there is one.
#[derive(Debug)]
struct Client {
    /// For GET. It fails when a response stalls, which would also cut off a long upload.
    reader: reqwest::Client,
    /// For other methods, whose responses are small.
    writer: reqwest::Client,
    tls_error: Option<String>,
}

impl Connector {
    pub(super) fn new(ca_bundle: Option<PathBuf>) -> Connector {
        Connector { ca_bundle }
    }

    fn client(
        &self,
        options: &ClientOptions,
    ) -> Result<Client, Box<dyn std::error::Error + Send + Sync>> {
        let option = |key| options.get_config_value(&key);
        let is_set = |key| {
            let value = option(key).unwrap_or_default().to_ascii_lowercase();
            ["1", "true", "on", "yes", "y"].contains(&value.as_str())
        };
        let trusted = Authorities { file: self.ca_bundle.clone(), ..Authorities::default() };
        let authorities = (!is_set(ClientConfigKey::AllowInvalidCertificates)).then_some(trusted);
        let (tls, tls_error) = match tls::Connector::new(&ClientTlsOptions {
            authorities,
            ..ClientTlsOptions::default()
        }) {
            Ok(tls) => (tls, None),
            Err(error) => {
                (tls::Connector::new(&ClientTlsOptions::default())?, Some(error.to_string()))
            }
        };
        let builder = || -> reqwest::Result<reqwest::ClientBuilder> {
            let mut builder = reqwest::Client::builder()
                .user_agent(concat!("redoubt-backup/", env!("CARGO_PKG_VERSION")))
                .tls_backend_preconfigured(tls.config())
                .https_only(!is_set(ClientConfigKey::AllowHttp))
                .connect_timeout(CONNECT_TIMEOUT)
                .http1_only();
            if tls_error.is_some() {
                // The fallback configuration verifies nothing, so no redirect may lead to a TLS endpoint.
                builder = builder.redirect(reqwest::redirect::Policy::none());
            }
            // Without this option, `reqwest` follows `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
            let Some(url) = option(ClientConfigKey::ProxyUrl) else { return Ok(builder) };
            let excluded = option(ClientConfigKey::ProxyExcludes);
            let excluded = excluded.and_then(|hosts| NoProxy::from_string(&hosts));
            Ok(builder.proxy(Proxy::all(url)?.no_proxy(excluded.or_else(NoProxy::from_env))))
        };
        let reader = builder()?.read_timeout(RESPONSE_TIMEOUT).build()?;
        Ok(Client { reader, writer: builder()?.build()?, tls_error })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.client(options);
        client
            .map(HttpClient::new)
            .map_err(|source| object_store::Error::Generic { store: "HTTP", source })
    }
}

#[async_trait::async_trait]
impl HttpService for Client {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(error) =
            self.tls_error.as_ref().filter(|_| request.uri().scheme_str() != Some("http"))
        {
            let text = format!("{error}; set SSL_CERT_FILE to a file with CA certificates");
            return Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(text)));
        }
        let transfer_s = request.body().content_length() / BYTES_PER_SECOND_MIN;
        let timeout = RESPONSE_TIMEOUT + Duration::from_secs(transfer_s as u64);
        let client =
            if request.method() == http::Method::GET { &self.reader } else { &self.writer };
        let exchange = async { correct_retries(HttpService::call(client, request).await?).await };
        let response = tokio::time::timeout(timeout, exchange).await;
        response.map_err(|elapsed| HttpError::new(HttpErrorKind::Timeout, elapsed))?
    }
}

/// Changes the responses for which `object_store`, which reads only the status, would decide wrongly whether to retry.
async fn correct_retries(response: HttpResponse) -> Result<HttpResponse, HttpError> {
    match response.status() {
        status @ http::StatusCode::NOT_IMPLEMENTED => {
            // `object_store` would retry the response for several seconds, like any other server error.
            let body = response.into_body().bytes().await?;
            let text = format!("{STATUS_PREFIX}{status}: {}", String::from_utf8_lossy(&body));
            Err(HttpError::new(HttpErrorKind::Unknown, io::Error::other(text)))
        }
        http::StatusCode::BAD_REQUEST => {
            let (mut head, body) = response.into_parts();
            let body = body.bytes().await?;
            if INTERRUPTIONS.iter().any(|code| String::from_utf8_lossy(&body).contains(code)) {
                head.status = http::StatusCode::REQUEST_TIMEOUT;
            }
            Ok(HttpResponse::from_parts(head, body.into()))
        }
        _ => Ok(response),
    }
}
