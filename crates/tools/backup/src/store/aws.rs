//! The configuration of an S3 client from the environment and from AWS profiles.
//!
//! `object_store` handles static keys, web identity, and the roles of ECS tasks, EKS pods and EC2 instances. It does not read
//! `~/.aws`, so profiles are resolved by the AWS SDK. The order of precedence is the SDK's: keys in the environment, the
//! profile, then roles.

use super::credentials::{Cache, Grant, Source};
use super::error_reply::describe;
use super::http::Connector;
use aws_config::Region;
use aws_config::profile::{ProfileFileCredentialsProvider, ProfileSet};
use aws_config::provider_config::ProviderConfig;
use aws_credential_types::provider::ProvideCredentials;
use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::{HttpRequest, HttpResponse};
use aws_smithy_runtime_api::client::result::ConnectorError;
use aws_smithy_types::body::SdkBody;
use base::Millis;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use object_store::client::{HttpClient, HttpConnector as _};
use object_store::{ClientConfigKey, ClientOptions};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use std::{env, io};

/// Settings by which a profile provides credentials.
const CREDENTIAL_SETTINGS: [&str; 5] =
    ["aws_access_key_id", "role_arn", "credential_process", "sso_session", "sso_start_url"];

/// The value of an environment variable, unless it is empty.
fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns a builder with everything configured except the URL.
pub(super) async fn builder(allow_http: String) -> io::Result<AmazonS3Builder> {
    let mut builder = AmazonS3Builder::from_env();
    let has = |builder: &AmazonS3Builder, key| builder.get_config_value(&key).is_some();
    // With keys in the environment and no profile named, the files are not read and cannot get in the way.
    let has_keys = has(&builder, Key::AccessKeyId);
    let profiles =
        if has_keys && variable("AWS_PROFILE").is_none() { None } else { Some(profiles().await?) };
    let setting = |name: &str| profiles.as_ref()?.get(name).map(str::to_owned);
    for (key, value) in [
        (Key::Region, setting("region")),
        (Key::Endpoint, setting("endpoint_url")),
        (Key::MetadataEndpoint, variable("AWS_EC2_METADATA_SERVICE_ENDPOINT")),
    ] {
        if let Some(value) = value.filter(|_| !has(&builder, key)) {
            builder = builder.with_config(key, value.trim_end_matches('/'));
        }
    }
    let ca_bundle = variable("AWS_CA_BUNDLE").or_else(|| setting("ca_bundle"));
    let connector = Connector::new(ca_bundle.map(Into::into));
    let roles = [
        Key::WebIdentityTokenFile,
        Key::ContainerCredentialsRelativeUri,
        Key::ContainerCredentialsFullUri,
    ];
    let has_role = roles.into_iter().any(|key| has(&builder, key));
    let is_metadata_disabled = variable("AWS_EC2_METADATA_DISABLED")
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    if !has_keys && CREDENTIAL_SETTINGS.iter().any(|name| setting(name).is_some()) {
        let client = connector.connect(&ClientOptions::new().with_allow_http(true))?;
        let profile = Profile::new(client, builder.get_config_value(&Key::Region));
        builder = builder.with_credentials(Arc::new(Cache::new(profile)));
    } else if !has_keys && !has_role && is_metadata_disabled {
        return Err(io::Error::other(
            "no AWS credentials in the environment or the profile, and AWS_EC2_METADATA_DISABLED is set",
        ));
    }
    Ok(builder
        .with_config(Key::Client(ClientConfigKey::AllowHttp), allow_http)
        .with_http_connector(connector))
}

#[allow(clippy::default_trait_access, reason = "the types belong to internal crates of the SDK")]
async fn profiles() -> io::Result<ProfileSet> {
    let files = Default::default();
    let environment = Default::default();
    let paths = Default::default();
    let loaded = aws_config::profile::load(&files, &environment, &paths, None).await;
    let profiles = loaded
        .map_err(|error| io::Error::other(format!("invalid AWS profile: {}", describe(&error))))?;
    match variable("AWS_PROFILE").filter(|name| profiles.get_profile(name).is_none()) {
        Some(name) => Err(io::Error::other(format!("the AWS profile \"{name}\" does not exist"))),
        None => Ok(profiles),
    }
}

/// The selected profile.
struct Profile {
    connector: SharedHttpConnector,
    region: Region,
}

impl Profile {
    fn new(client: HttpClient, region: Option<String>) -> Profile {
        Profile {
            connector: SharedHttpConnector::new(SdkConnector(client)),
            region: Region::new(region.unwrap_or_else(|| "us-east-1".to_owned())),
        }
    }
}

#[async_trait::async_trait]
impl Source for Profile {
    const NAME: &'static str = "AWS profile";
    type Credential = AwsCredential;
    type Version = Option<ProfileSet>;

    async fn version(&self) -> Option<ProfileSet> {
        // The fetch reports why the files cannot be read.
        profiles().await.ok()
    }

    async fn fetch(&self) -> Result<Grant<AwsCredential>, BoxError> {
        // A provider and its configuration read the files only once.
        let connector = self.connector.clone();
        let config = ProviderConfig::without_region()
            .with_region(Some(self.region.clone()))
            .with_http_client(http_client_fn(move |_, _| connector.clone()));
        let provider = ProfileFileCredentialsProvider::builder().configure(&config).build();
        let credentials = provider.provide_credentials().await?;
        let expiry = credentials.expiry().map(|expiry| {
            Millis(expiry.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() * 1000)
        });
        let credential = Arc::new(AwsCredential {
            key_id: credentials.access_key_id().to_owned(),
            secret_key: credentials.secret_access_key().to_owned(),
            token: credentials.session_token().map(str::to_owned),
        });
        Ok(Grant { credential, expiry })
    }
}

/// Sends the SDK's requests, such as those that assume a role, through the store's HTTP client.
#[derive(Debug)]
struct SdkConnector(HttpClient);

impl HttpConnector for SdkConnector {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        let client = self.0.clone();
        HttpConnectorFuture::new(
            async move { send(&client, request).await.map_err(ConnectorError::io) },
        )
    }
}

async fn send(client: &HttpClient, request: HttpRequest) -> Result<HttpResponse, BoxError> {
    let request =
        request.try_into_http1x()?.map(|body| body.bytes().unwrap_or_default().to_vec().into());
    let (head, body) = client.execute(request).await?.into_parts();
    let body = SdkBody::from(body.bytes().await?);
    Ok(http::Response::from_parts(head, body).try_into()?)
}
