//! The `object_store` clients for a URL.
//!
//! The library fixes a client's retries when it builds the client, so each kind of [`Retries`] has its own clients.

use super::backend::Retries;
use super::fallback::Fallback;
use super::http::Connector;
use super::{aws, google};
use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::multipart::MultipartStore;
use object_store::{BackoffConfig, ClientConfigKey, Error, ObjectStore, RetryConfig};
use std::env;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

/// The longest pause between two attempts, so that a transfer resumes soon after an outage.
const BACKOFF_MAX: Duration = Duration::from_secs(2);
/// The time after which [`Retries::Long`] end. It exceeds the 158 s after which a part of 8 MB times out, and is below the
/// 4 minutes for which the credentials of a request remain valid.
const OUTAGE_MAX: Duration = Duration::from_mins(3);
/// More attempts than fit into [`OUTAGE_MAX`].
const LONG_RETRIES_MAX: usize = 10_000;

/// The configuration of a service.
pub(super) enum Service {
    S3(Box<AmazonS3Builder>),
    Azure(Box<MicrosoftAzureBuilder>),
    Google(Box<GoogleCloudStorageBuilder>),
}

/// The clients of a service that retry alike.
pub(super) struct Clients {
    pub(super) usual: Arc<dyn ObjectStore>,
    /// The usual client, for listing only the first objects. A store in memory has none.
    pub(super) pages: Option<Arc<dyn PaginatedListStore>>,
    /// The usual client, for uploading numbered parts.
    pub(super) parts: Arc<dyn MultipartStore>,
    pub(super) with_checksums: Fallback,
    pub(super) without_bulk_delete: Fallback,
    /// Whether a directory can outlast its objects, as in an Azure account with a hierarchical namespace.
    pub(super) may_have_directories: bool,
}

impl Service {
    /// Reads the configuration for `url`, whose scheme is `scheme`, from the environment.
    pub(super) async fn configure(scheme: &str, url: &str) -> io::Result<Service> {
        // An `http://` endpoint is used as configured, unless a variable forbids that.
        let allow_http = |variable| env::var(variable).unwrap_or_else(|_| "true".to_owned());
        match scheme {
            "s3" | "s3a" => {
                let builder = aws::builder(allow_http("AWS_ALLOW_HTTP")).await?;
                Ok(Service::S3(Box::new(builder.with_url(url))))
            }
            "az" | "azure" | "abfs" | "abfss" => {
                let key = AzureConfigKey::Client(ClientConfigKey::AllowHttp);
                let builder = MicrosoftAzureBuilder::from_env()
                    .with_config(key, allow_http("AZURE_ALLOW_HTTP"))
                    .with_http_connector(Connector::new(None));
                Ok(Service::Azure(Box::new(builder.with_url(url))))
            }
            "gs" => {
                let builder = google::builder(allow_http("GOOGLE_ALLOW_HTTP"))?;
                Ok(Service::Google(Box::new(builder.with_url(url))))
            }
            _ => {
                let text = format!(
                    "unknown URL scheme \"{scheme}\"; use s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
                     gs://BUCKET/PREFIX or the path of a directory"
                );
                Err(io::Error::new(ErrorKind::InvalidInput, text))
            }
        }
    }

    pub(super) fn clients(&self, retries: Retries) -> Result<Clients, Error> {
        let retry = retry_config(retries);
        Ok(match self {
            Service::S3(builder) => {
                let builder = builder.clone().with_retry(retry);
                let with_checksums = builder.clone().with_checksum_algorithm(Checksum::SHA256);
                Clients {
                    with_checksums: Fallback::new(with_checksums),
                    without_bulk_delete: Fallback::new(
                        builder.clone().with_disable_bulk_delete(true),
                    ),
                    ..Clients::paginated(builder.build()?)
                }
            }
            Service::Azure(builder) => Clients {
                may_have_directories: true,
                ..Clients::paginated(builder.clone().with_retry(retry).build()?)
            },
            Service::Google(builder) => {
                Clients::paginated(builder.clone().with_retry(retry).build()?)
            }
        })
    }
}

impl Clients {
    pub(super) fn new(usual: Arc<impl ObjectStore + MultipartStore>) -> Clients {
        Clients {
            parts: Arc::clone(&usual) as _,
            usual,
            pages: None,
            with_checksums: Fallback::default(),
            without_bulk_delete: Fallback::default(),
            may_have_directories: false,
        }
    }

    fn paginated(client: impl ObjectStore + MultipartStore + PaginatedListStore) -> Clients {
        let client = Arc::new(client);
        Clients { pages: Some(Arc::clone(&client) as _), ..Clients::new(client) }
    }
}

fn retry_config(retries: Retries) -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: BACKOFF_MAX, ..BackoffConfig::default() };
    match retries {
        Retries::Brief => {
            RetryConfig { backoff, max_retries: 10, retry_timeout: Duration::from_mins(1) }
        }
        Retries::Long => {
            RetryConfig { backoff, max_retries: LONG_RETRIES_MAX, retry_timeout: OUTAGE_MAX }
        }
    }
}
