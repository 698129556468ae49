//! The `backup` and `restore` fields of a `RedoubtCluster`.

use super::cluster::{given, secret_key};
use super::fields::Fields;
use super::{ManifestError, api};
use crate::group::{Backups, Owner, Restore, Store};

/// The URL schemes of object stores.
const SCHEMES: [&str; 3] = ["s3://", "az://", "gs://"];

/// Validates `backup`.
pub(super) fn backups(
    fields: &Fields,
    backup: api::Backup,
    owner: &Owner,
) -> Result<Backups, ManifestError> {
    let api::Backup { every, keep, store: location } = backup;
    for (path, span) in [("backup.every", &every), ("backup.keep", &keep)] {
        if span.as_ref().is_some_and(|span| !is_span(span)) {
            return Err(fields.refused(path, "must be a duration such as 30m, 24h or 7d"));
        }
    }
    Ok(Backups { store: store(fields, "backup", location, owner)?, every, keep })
}

/// Validates `restore`.
pub(super) fn restore(
    fields: &Fields,
    restore: api::Restore,
    owner: &Owner,
) -> Result<Restore, ManifestError> {
    Ok(Restore { store: store(fields, "restore", restore.store, owner)?, to: given(restore.to) })
}

fn store(
    fields: &Fields,
    path: &str,
    store: api::Store,
    owner: &Owner,
) -> Result<Store, ManifestError> {
    let claim = given(store.claim);
    let place = match (given(store.store), &claim) {
        (Some(url), None) if SCHEMES.iter().any(|scheme| url.starts_with(scheme)) => url,
        (None, Some(_)) => given(store.folder).unwrap_or_else(|| owner.name.clone()),
        _ => {
            let reason = "needs either a store, such as s3://BUCKET/PREFIX, or a claim";
            return Err(fields.refused(path, reason));
        }
    };
    if claim.is_some() && (place.starts_with('/') || place.split('/').any(|name| name == "..")) {
        return Err(
            fields.refused(&format!("{path}.folder"), "must be a relative path within the claim")
        );
    }
    Ok(Store {
        place,
        claim,
        access: given(store.access),
        authority: store.authority.map(|key| secret_key(key, "ca.crt")),
        passphrase: store.passphrase.map(|key| secret_key(key, "passphrase")),
        service_account: given(store.service_account_name),
        pod_labels: store.pod_labels.unwrap_or_default(),
        resources: store.resources,
    })
}

fn is_span(text: &str) -> bool {
    let digits = text.strip_suffix(['s', 'm', 'h', 'd']).unwrap_or_default();
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}
