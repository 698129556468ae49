//! The configuration of a Google Cloud Storage client, with workload identity federation.
//!
//! `object_store` handles service accounts, users and the metadata service, and rejects a file of the type
//! `external_account`. Such a file names a token of another identity provider, which Google's Security Token Service
//! exchanges for an access token. That token may in turn be exchanged for one of a service account.
//!
//! Source: AIP-4117, "External Account Credentials". Google's own crate would add a second HTTP and TLS configuration.

use super::credentials::{Cache, Grant, Source};
use super::error_reply::describe;
use super::http::Connector;
use aws_smithy_runtime_api::box_error::BoxError;
use base::{Millis, clock};
use chrono::DateTime;
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use object_store::client::{HttpClient, HttpConnector as _};
use object_store::gcp::{GcpCredential, GoogleCloudStorageBuilder, GoogleConfigKey as Key};
use object_store::{ClientConfigKey, ClientOptions};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{env, fs, io};

/// The default credentials file, relative to the home directory.
const DEFAULT_FILE: &str = ".config/gcloud/application_default_credentials.json";
/// The scope that impersonation requires. Roles, not the scope, limit the access.
const SCOPE: &str = "https://www.googleapis.com/auth/cloud-platform";
/// The lifetime of a token, unless the file or the response specifies one.
const LIFETIME_S: u64 = 3_600;

/// A credentials file of the type `external_account`.
struct ExternalAccount {
    file: Value,
    client: HttpClient,
}

/// Returns a builder with everything configured except the URL.
pub(super) fn builder(allow_http: String) -> io::Result<GoogleCloudStorageBuilder> {
    let connector = Connector::new(None);
    let builder = GoogleCloudStorageBuilder::from_env()
        .with_config(Key::Client(ClientConfigKey::AllowHttp), allow_http)
        .with_http_connector(connector.clone());
    let Some(file) = external_account_file(&builder) else { return Ok(builder) };
    let mut options = ClientOptions::new();
    for key in
        [ClientConfigKey::AllowHttp, ClientConfigKey::ProxyUrl, ClientConfigKey::ProxyExcludes]
    {
        if let Some(value) = builder.get_config_value(&Key::Client(key)) {
            options = options.with_config(key, value);
        }
    }
    let account = ExternalAccount { file, client: connector.connect(&options)? };
    Ok(builder.with_credentials(Arc::new(Cache::new(account))))
}

/// Returns the credentials file that applies, if it is an external account. `object_store` reports an unreadable file.
fn external_account_file(builder: &GoogleCloudStorageBuilder) -> Option<Value> {
    let preferred = [Key::ServiceAccount, Key::ServiceAccountKey, Key::BearerToken];
    if preferred.iter().any(|key| builder.get_config_value(key).is_some()) {
        return None;
    }
    let named = builder.get_config_value(&Key::ApplicationCredentials).map(PathBuf::from);
    let path = named.or_else(|| Some(Path::new(&env::var_os("HOME")?).join(DEFAULT_FILE)))?;
    let file: Value = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    (file["type"] == "external_account").then_some(file)
}

#[async_trait::async_trait]
impl Source for ExternalAccount {
    const NAME: &'static str = "Google external account";
    type Credential = GcpCredential;
    /// An access token outlives the token for which it was exchanged.
    type Version = ();

    async fn version(&self) {}

    async fn fetch(&self) -> Result<Grant<GcpCredential>, BoxError> {
        let federated = self.exchange(&self.subject_token().await?).await?;
        match self.file["service_account_impersonation_url"].as_str() {
            Some(url) => self.impersonate(url, &federated.credential.bearer).await,
            None => Ok(federated),
        }
    }
}

impl ExternalAccount {
    /// Reads the current token of the other identity provider.
    async fn subject_token(&self) -> Result<String, BoxError> {
        let source = &self.file["credential_source"];
        // The `url` of an AWS environment provides keys, not a token.
        let url = source["url"].as_str().filter(|_| source["environment_id"].is_null());
        let contents = if let Some(path) = source["file"].as_str() {
            fs::read_to_string(path)
                .map_err(|error| format!("cannot read {path}: {}", base::reason(&error)))?
        } else if let Some(url) = url {
            let mut request = Request::get(url);
            for (name, value) in source["headers"].as_object().into_iter().flatten() {
                request = request.header(name, value.as_str().unwrap_or_default());
            }
            self.send(request.body(String::new())?).await?
        } else {
            return Err(
                "credential_source can be only a file or a URL; create the configuration with \
                        --credential-source-file or --credential-source-url"
                    .into(),
            );
        };
        if source["format"]["type"] != "json" {
            return Ok(contents.trim().to_owned());
        }
        let name = text(&source["format"], "subject_token_field_name")?;
        Ok(text(&parse(&contents, "credential_source")?, name)?.to_owned())
    }

    async fn exchange(&self, subject_token: &str) -> Result<Grant<GcpCredential>, BoxError> {
        // Workforce pools name the project that is billed.
        let project = self.file["workforce_pool_user_project"].as_str();
        let options =
            project.map(|project| ("options", json!({ "userProject": project }).to_string()));
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("grant_type", "urn:ietf:params:oauth:grant-type:token-exchange")
            .append_pair("requested_token_type", "urn:ietf:params:oauth:token-type:access_token")
            .append_pair("scope", SCOPE)
            .append_pair("audience", text(&self.file, "audience")?)
            .append_pair("subject_token_type", text(&self.file, "subject_token_type")?)
            .append_pair("subject_token", subject_token)
            .extend_pairs(options)
            .finish();
        let url = text(&self.file, "token_url")?;
        let request = Request::post(url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let now = clock::unix();
        let response = parse(&self.send(request.body(form)?).await?, url)?;
        let lifetime_s = response["expires_in"].as_u64().unwrap_or(LIFETIME_S);
        let expiry = Millis(now.0.saturating_add(lifetime_s.saturating_mul(1000)));
        Ok(grant(text(&response, "access_token")?, expiry))
    }

    async fn impersonate(&self, url: &str, token: &str) -> Result<Grant<GcpCredential>, BoxError> {
        let lifetime_s =
            self.file["service_account_impersonation"]["token_lifetime_seconds"].as_u64();
        let body = json!({ "scope": [SCOPE], "lifetime": format!("{}s", lifetime_s.unwrap_or(LIFETIME_S)) });
        let request = Request::post(url)
            .header(CONTENT_TYPE, "application/json")
            .header(AUTHORIZATION, format!("Bearer {token}"));
        let response = parse(&self.send(request.body(body.to_string())?).await?, url)?;
        let expiry = DateTime::parse_from_rfc3339(text(&response, "expireTime")?)?;
        Ok(grant(text(&response, "accessToken")?, Millis(expiry.timestamp_millis().try_into()?)))
    }

    /// Returns the body of a successful response.
    async fn send(&self, request: Request<String>) -> Result<String, BoxError> {
        let url = request.uri().to_string();
        let failed = |error| format!("cannot get a token from {url}: {}", describe(&error));
        let response = self.client.execute(request.map(Into::into)).await.map_err(failed)?;
        let status = response.status();
        let body = response.into_body().bytes().await.map_err(failed)?;
        let body = String::from_utf8_lossy(&body);
        if !status.is_success() {
            return Err(format!("cannot get a token from {url}: {status}: {body}").into());
        }
        Ok(body.into_owned())
    }
}

fn grant(token: &str, expiry: Millis) -> Grant<GcpCredential> {
    Grant { credential: Arc::new(GcpCredential { bearer: token.to_owned() }), expiry: Some(expiry) }
}

fn parse(json: &str, origin: &str) -> Result<Value, BoxError> {
    serde_json::from_str(json)
        .map_err(|error| format!("invalid JSON from {origin}: {error}").into())
}

fn text<'v>(object: &'v Value, name: &str) -> Result<&'v str, BoxError> {
    object[name].as_str().ok_or_else(|| format!("the field \"{name}\" is missing").into())
}
