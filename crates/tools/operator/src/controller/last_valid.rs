//! Copies of the last valid password, ACL file and certificates, with which new pods start while the user's Secrets are invalid.
//!
//! The operator has no permission to update Secrets, so it deletes and recreates a copy. It does so only while the original
//! is valid, when no pod needs the copy.

use super::secrets::{Data, data, directory, write};
use super::{Failure, KubeWriter, orphans};
use crate::facts::{TLS_FILES, USERS_FILE};
use crate::group::{Group, Tls, Users};
use crate::{objects, validation};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::core::ApiResource;
use kube::{Api, ResourceExt};

/// Copies the group's ACL file if it is valid.
pub(super) async fn copy_users(
    writer: &KubeWriter,
    api: &Api<Secret>,
    group: &Group,
) -> Result<(), Failure> {
    let Some(Users::Secret(source)) = &group.users else { return Ok(()) };
    let secret = api.get_opt(&source.secret).await?;
    // The kubelet reports a missing Secret or key.
    let Some(file) = secret.and_then(|secret| secret.data?.remove(&source.key)) else {
        return Ok(());
    };
    let is_valid = |copy: Option<&Data>| {
        let old =
            copy.and_then(|copy| str::from_utf8(&copy.get(USERS_FILE)?.0).ok()).unwrap_or_default();
        str::from_utf8(&file.0).is_ok_and(|text| {
            (group.password.is_some() || validation::restrictions(old, text).is_ok())
                && validation::users(text).is_ok()
        })
    };
    let files = Data::from([(USERS_FILE.to_owned(), file.clone())]);
    update(writer, api, group, &group.users_copy(), &files, is_valid).await.map(drop)
}

/// Copies the group's password unless it is empty.
pub(super) async fn copy_password(
    writer: &KubeWriter,
    api: &Api<Secret>,
    group: &Group,
    password: &str,
) -> Result<(), Failure> {
    let files = Data::from([("password".to_owned(), ByteString(password.into()))]);
    update(writer, api, group, &group.password_copy(), &files, |_| !password.is_empty())
        .await
        .map(drop)
}

/// Copies the group's certificates if they are valid. Returns those that the servers use, under the keys of `tls`.
pub(super) async fn certificates(
    writer: &KubeWriter,
    api: &Api<Secret>,
    group: &Group,
    tls: &Tls,
) -> Result<Data, Failure> {
    let rename = |data: &Data, from: [&str; 3], to: [&str; 3]| -> Data {
        let names = from.into_iter().zip(to);
        names.filter_map(|(from, to)| Some((to.to_owned(), data.get(from)?.clone()))).collect()
    };
    let source = data(api, &tls.secret).await?;
    let keys = tls.keys.each_ref().map(String::as_str);
    let files = rename(&source, keys, TLS_FILES);
    let directory = directory(&group.owner.uid);
    if files.len() < TLS_FILES.len() {
        // No pod can mount the Secret. The caller reports the missing key.
        return Ok(source);
    }
    let is_valid = |_: Option<&Data>| {
        files.iter().all(|(name, file)| write(&directory.join(name), &directory, &file.0).is_ok())
            && validation::certificates(&directory).is_ok()
    };
    let copy = update(writer, api, group, &group.tls_copy(), &files, is_valid).await?;
    Ok(copy.map_or(source, |copy| rename(&copy, TLS_FILES, keys)))
}

/// Stores `files` in the Secret `name` if they are a valid replacement for its content. Otherwise returns that content.
pub(super) async fn update(
    writer: &KubeWriter,
    api: &Api<Secret>,
    group: &Group,
    name: &str,
    files: &Data,
    is_valid: impl FnOnce(Option<&Data>) -> bool,
) -> Result<Option<Data>, Failure> {
    let copy = api.get_opt(name).await?;
    // An orphan is created again, because the operator may not patch Secrets.
    let is_final = |copy: &Secret| {
        copy.data.as_ref() == Some(files) && !orphans::is_orphan(&copy.metadata)
            || !orphans::belongs_to(&copy.metadata, &group.owner)
    };
    if copy.as_ref().is_some_and(is_final) {
        return Ok(None);
    }
    if !is_valid(copy.as_ref().and_then(|copy| copy.data.as_ref())) {
        return Ok(copy.and_then(|copy| copy.data));
    }
    if let Some(uid) = copy.and_then(|copy| copy.uid()) {
        writer
            .delete(&group.owner.namespace, &ApiResource::erase::<Secret>(&()), name, &uid)
            .await?;
    }
    let metadata = objects::metadata(group, name);
    writer
        .make_secret(&Secret { metadata, data: Some(files.clone()), ..Secret::default() })
        .await?;
    Ok(None)
}
