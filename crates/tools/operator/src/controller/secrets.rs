//! The credentials with which the operator authenticates to the servers of a group.

use super::servers::Servers;
use super::{Failure, KubeWriter, key_file, last_valid, orphans};
use crate::consent::Refusal;
use crate::group::{Backups, Group, SecretKey, Tls, Users};
use crate::objects;
use client::TlsOptions;
use client::tls::Connector;
use k8s_openapi::ByteString;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub(super) type Data = BTreeMap<String, ByteString>;

/// Builds the connection settings for a group's servers from its secrets. `former` is the last known good group, some
/// of whose pods may still exist.
///
/// # Errors
/// Returns an error if a secret or a key that the manifest references does not exist.
pub async fn servers(
    writer: &KubeWriter,
    group: &Group,
    former: Option<&Group>,
) -> Result<Servers, Failure> {
    let api: Api<Secret> = Api::namespaced(writer.client.clone(), &group.owner.namespace);
    make(writer, &api, group).await?;
    last_valid::copy_users(writer, &api, group).await?;
    let connector = match group.certificates() {
        Some(tls) => {
            let files = last_valid::certificates(writer, &api, group, tls).await?;
            Some(connector(tls, &files, &directory(&group.owner.uid))?)
        }
        None => None,
    };
    let mut servers =
        with_passwords(&api, group, connector.filter(|_| group.tls.is_some())).await?;
    if let Some(password) = servers.passwords.first() {
        last_valid::copy_password(writer, &api, group, password).await?;
    }
    // The previous secret may have been deleted, along with all pods that used it.
    if let Some(at) = group.former_password(former)
        && let Ok(secret) = data(&api, &at.secret).await
    {
        servers.passwords.extend(text(&secret, &at.secret, &at.key));
    }
    Ok(servers)
}

/// Makes a group use the copy of its password if the user's secret or key is missing, so that it can still be repaired.
///
/// # Errors
/// Returns an error if a request to the API server fails.
pub async fn retain_password(writer: &KubeWriter, group: &mut Group) -> Result<(), Failure> {
    let Some(at) = group.password.as_ref().filter(|at| !at.is_made) else { return Ok(()) };
    let api: Api<Secret> = Api::namespaced(writer.client.clone(), &group.owner.namespace);
    let password = data(&api, &at.secret).await.and_then(|data| text(&data, &at.secret, &at.key));
    let Err(Failure::Manifest(cause)) = password else { return password.map(drop) };
    let secret = group.password_copy();
    let copy = api.get_metadata_opt(&secret).await?;
    if copy.is_some_and(|copy| orphans::belongs_to(&copy.metadata, &group.owner)) {
        group.password_fallback =
            Some(SecretKey { secret, key: "password".into(), is_made: false });
        let message =
            format!("{cause}; the previous password stays in effect until it is restored");
        group.refusals.push(Refusal { reason: "InvalidSecret", message });
    }
    Ok(())
}

async fn with_passwords(
    api: &Api<Secret>,
    group: &Group,
    connector: Option<Connector>,
) -> Result<Servers, Failure> {
    let mut passwords = Vec::new();
    if let Some(at) = group.password_fallback.as_ref().or(group.password.as_ref()) {
        passwords.push(text(&data(api, &at.secret).await?, &at.secret, &at.key)?);
    }
    let SecretKey { secret, key, .. } = group.internal_secret();
    let internal_password = text(&data(api, &secret).await?, &secret, &key)?;
    Ok(Servers { port: group.port, internal_password, passwords, connector })
}

/// If `new` refers to other secrets than `old`, checks them and returns connection settings that use them.
///
/// # Errors
/// Returns an error if a secret or a key does not exist, or if the certificates cannot be loaded.
pub async fn check_new(
    writer: &KubeWriter,
    old: &Group,
    new: &Group,
) -> Result<Option<Servers>, Failure> {
    let keys = |group: &Group| {
        let users =
            if let Some(Users::Secret(users)) = &group.users { Some(users.clone()) } else { None };
        [group.password.clone(), users, group.operations.encryption.clone()]
    };
    let api: Api<Secret> = Api::namespaced(writer.client.clone(), &new.owner.namespace);
    let known = remote_credentials(old);
    for (secret, key) in remote_credentials(new) {
        if !known.contains(&(secret, key)) {
            let data = data(&api, secret).await?;
            if let Some(key) = key.filter(|key| !data.contains_key(*key)) {
                return Err(Failure::Manifest(format!("key {key} of secret {secret} is missing")));
            }
        }
    }
    if keys(old) == keys(new) && old.certificates() == new.certificates() {
        return Ok(None);
    }
    make(writer, &api, new).await?;
    for at in keys(new).iter().flatten() {
        text(&data(&api, &at.secret).await?, &at.secret, &at.key)?;
    }
    if let Some(at) = new.operations.encryption.as_ref() {
        key_file::read(&api, at).await?;
    }
    let connector = match new.certificates() {
        Some(tls) => {
            Some(connector(tls, &data(&api, &tls.secret).await?, &directory(&new.owner.uid))?)
        }
        None => None,
    };
    with_passwords(&api, new, connector).await.map(Some)
}

/// Returns the secrets for the backup store and for other sites, each with the key that it must have.
fn remote_credentials(group: &Group) -> Vec<(&String, Option<&String>)> {
    let upstream = group.follows.iter().flat_map(|upstream| &upstream.password);
    let passwords = upstream.chain(group.region.iter().flat_map(|link| &link.password));
    let mut all: Vec<_> = passwords.map(|(secret, key)| (secret, Some(key))).collect();
    if let Some(Backups { store, .. }) = &group.backups {
        all.extend(store.access.iter().map(|secret| (secret, None)));
        all.extend(
            store.credential_files().chain(&store.passphrase).map(|at| (&at.secret, Some(&at.key))),
        );
    }
    all
}

/// Returns a hash of the backup store's credentials and CA certificates, if it has any.
///
/// # Errors
/// Returns an error if a request to the API server fails.
pub async fn backup_credentials(
    writer: &KubeWriter,
    group: &Group,
) -> Result<Option<String>, Failure> {
    let Some(Backups { store, .. }) = &group.backups else { return Ok(None) };
    let api: Api<Secret> = Api::namespaced(writer.client.clone(), &group.owner.namespace);
    let access = store.access.iter().map(|secret| (secret, None));
    let files = store.credential_files().map(|at| (&at.secret, Some(&at.key)));
    let mut contents = Vec::new();
    for (name, key) in access.chain(files) {
        let secret = api.get_opt(name).await?.unwrap_or_default();
        let mut data = secret.data.unwrap_or_default();
        data.retain(|name, _| key.is_none_or(|key| key == name));
        if data.is_empty() {
            // A new pod could not start, while the running one may still have valid credentials.
            return applied_backup_credentials(writer, group).await;
        }
        // The UID is a salt, which those who can read only pods do not have.
        contents.push(serde_json::json!([secret.metadata.uid, data]).to_string());
    }
    Ok((!contents.is_empty()).then(|| objects::digest(&contents.concat())))
}

async fn applied_backup_credentials(
    writer: &KubeWriter,
    group: &Group,
) -> Result<Option<String>, Failure> {
    let api: Api<Deployment> = Api::namespaced(writer.client.clone(), &group.owner.namespace);
    let deployment = api.get_opt(&objects::backup_name(group)).await?;
    let annotations =
        deployment.and_then(|deployment| deployment.spec?.template.metadata?.annotations);
    Ok(annotations.and_then(|mut annotations| annotations.remove(objects::CREDENTIALS)))
}

/// Generates the secrets that the group needs and that do not exist yet.
async fn make(writer: &KubeWriter, api: &Api<Secret>, group: &Group) -> Result<(), Failure> {
    let password = group
        .password
        .as_ref()
        .filter(|password| password.is_made)
        .map(|password| &password.secret);
    let tls = group.certificates().filter(|tls| tls.is_made).map(|tls| &tls.secret);
    let mut is_complete = true;
    for name in password.into_iter().chain(tls).chain([&group.internal_secret().secret]) {
        is_complete &= api.get_metadata_opt(name).await?.is_some();
    }
    if is_complete {
        return Ok(());
    }
    let made = objects::secrets(group).map_err(|error| Failure::Manifest(error.to_string()))?;
    for secret in &made {
        writer.make_secret(secret).await?;
    }
    Ok(())
}

pub(super) async fn data(api: &Api<Secret>, name: &str) -> Result<Data, Failure> {
    let secret = api.get_opt(name).await?;
    let secret = secret.ok_or_else(|| Failure::Manifest(format!("secret {name} not found")))?;
    Ok(secret.data.unwrap_or_default())
}

pub(super) fn text(data: &Data, secret: &str, key: &str) -> Result<String, Failure> {
    let value = data.get(key).and_then(|value| String::from_utf8(value.0.clone()).ok());
    let value = value.ok_or_else(|| {
        Failure::Manifest(format!("key {key} of secret {secret} is missing or is not UTF-8"))
    })?;
    Ok(value.trim_end_matches(['\r', '\n']).to_owned())
}

pub(super) fn directory(uid: &str) -> PathBuf {
    std::env::temp_dir().join(format!("redoubt-operator-{uid}"))
}

/// Creates a TLS connector. It loads certificates from files, so they are written to a private directory.
fn connector(tls: &Tls, data: &Data, directory: &Path) -> Result<Connector, Failure> {
    let mut secure = TlsOptions::default();
    secure.is_on = true;
    let failed = |error: String| {
        Failure::Manifest(format!("cannot load the certificates in secret {}: {error}", tls.secret))
    };
    for (key, option) in tls.keys.iter().zip(["--cert", "--key", "--cacert"]) {
        let content = text(data, &tls.secret, key)?;
        let path = directory.join(option.trim_start_matches('-'));
        write(&path, directory, content.as_bytes()).map_err(|error| failed(error.to_string()))?;
        secure.set_value(option, &path.to_string_lossy());
    }
    let connector = secure.connector().map_err(|error| failed(error.to_string()))?;
    connector.ok_or_else(|| failed("TLS is not enabled".to_owned()))
}

pub(super) fn write(path: &Path, directory: &Path, content: &[u8]) -> std::io::Result<()> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(content)
}
