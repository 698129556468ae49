//! How the operator logs in at the servers of a group.

use super::servers::Servers;
use super::{Failure, Hands};
use crate::group::{Group, SecretKey, Tls};
use crate::objects;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use wireclient::Secure;
use wireclient::tls::Connector;

type Data = BTreeMap<String, ByteString>;

/// How a group's servers are reached, with what its secrets hold. `former` is the group with which all worked last: some of its
/// pods may be left.
///
/// # Errors
/// A secret is not there, or lacks what the manifest says it has.
pub async fn servers(
    hands: &Hands,
    group: &Group,
    former: Option<&Group>,
) -> Result<Servers, Failure> {
    let api: Api<Secret> = Api::namespaced(hands.client.clone(), &group.owner.namespace);
    make(hands, &api, group).await?;
    let mut passwords = Vec::new();
    if let Some(at) = &group.password {
        passwords.push(text(&data(&api, &at.secret).await?, &at.secret, &at.key)?);
    }
    // It may have been deleted, with all who knew it.
    if let Some(at) = group.former_password(former)
        && let Ok(secret) = data(&api, &at.secret).await
    {
        passwords.extend(text(&secret, &at.secret, &at.key));
    }
    let connector = match &group.tls {
        Some(tls) => {
            Some(connector(tls, &data(&api, &tls.secret).await?, &folder(&group.owner.uid))?)
        }
        None => None,
    };
    let SecretKey { secret, key, .. } = group.internal_secret();
    let internal_password = text(&data(&api, &secret).await?, &secret, &key)?;
    Ok(Servers { port: group.port, internal_password, passwords, connector })
}

/// Makes those that nobody has written and the group needs.
async fn make(hands: &Hands, api: &Api<Secret>, group: &Group) -> Result<(), Failure> {
    let password = group
        .password
        .as_ref()
        .filter(|password| password.is_made)
        .map(|password| &password.secret);
    let tls = group.tls.as_ref().filter(|tls| tls.is_made).map(|tls| &tls.secret);
    let mut is_complete = true;
    for name in password.into_iter().chain(tls).chain([&group.internal_secret().secret]) {
        is_complete &= api.get_metadata_opt(name).await?.is_some();
    }
    if is_complete {
        return Ok(());
    }
    let made = objects::secrets(group).map_err(|error| Failure::Manifest(error.to_string()))?;
    for secret in &made {
        hands.make_secret(secret).await?;
    }
    Ok(())
}

async fn data(api: &Api<Secret>, name: &str) -> Result<Data, Failure> {
    let secret = api.get_opt(name).await?;
    let secret = secret.ok_or_else(|| Failure::Manifest(format!("there is no secret {name}")))?;
    Ok(secret.data.unwrap_or_default())
}

fn text(data: &Data, secret: &str, key: &str) -> Result<String, Failure> {
    let value = data.get(key).and_then(|value| String::from_utf8(value.0.clone()).ok());
    let value = value
        .ok_or_else(|| Failure::Manifest(format!("the secret {secret} has no text at {key}")))?;
    Ok(value.trim_end_matches(['\r', '\n']).to_owned())
}

fn folder(uid: &str) -> PathBuf {
    std::env::temp_dir().join(format!("redoubt-operator-{uid}"))
}

/// Certificates are read from files: these are for this process alone.
fn connector(tls: &Tls, data: &Data, folder: &Path) -> Result<Connector, Failure> {
    let mut secure = Secure::default();
    secure.is_on = true;
    let failed =
        |error: String| Failure::Manifest(format!("the certificates of {}: {error}", tls.secret));
    for (key, option) in tls.keys.iter().zip(["--cert", "--key", "--cacert"]) {
        let content = text(data, &tls.secret, key)?;
        let path = folder.join(option.trim_start_matches('-'));
        write(&path, folder, content.as_bytes()).map_err(|error| failed(error.to_string()))?;
        secure.set_value(option, &path.to_string_lossy());
    }
    let connector = secure.connector().map_err(&failed)?;
    connector.ok_or_else(|| failed("they encrypt nothing".to_owned()))
}

fn write(path: &Path, folder: &Path, content: &[u8]) -> std::io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(content)
}
