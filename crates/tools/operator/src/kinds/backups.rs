//! The `backup` and `restore` fields of a `RedoubtCluster`.

use super::cluster::{given, secret_key};
use super::fields::Fields;
use super::{ManifestError, api};
use crate::group::window::minute_of_day;
use crate::group::{Backups, GoogleCredentials, Owner, Restore, Store};

/// The URL schemes of object stores.
const SCHEMES: [&str; 3] = ["s3://", "az://", "gs://"];

/// Validates `backup`.
pub(super) fn backups(
    fields: &Fields,
    backup: api::Backup,
    owner: &Owner,
) -> Result<Backups, ManifestError> {
    let api::Backup { snapshot_interval, snapshot_time, every, retention, keep, store: location } =
        backup;
    let duration = |new_name, new, old_name, old| {
        let (name, span): (_, Option<String>) =
            either(fields, "backup", new_name, new, old_name, old)?;
        if span.as_ref().is_some_and(|span| !is_span(span)) {
            return Err(fields
                .refused(&format!("backup.{name}"), "must be a duration such as 30m, 24h or 7d"));
        }
        Ok(span)
    };
    let every = duration("snapshotInterval", snapshot_interval, "every", every)?;
    let keep = duration("retention", retention, "keep", keep)?;
    let time = given(snapshot_time);
    if time.as_deref().is_some_and(|time| minute_of_day(time).is_none()) {
        return Err(fields.refused("backup.snapshotTime", "must be a time of day such as 03:00"));
    }
    if time.is_some() && every.as_deref().is_some_and(|every| !fits_days(every)) {
        let reason = "must be a number of days or divide 24h evenly if snapshotTime is set";
        return Err(fields.refused("backup.snapshotInterval", reason));
    }
    Ok(Backups { store: store(fields, "backup", location, owner)?, every, time, keep })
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
    let (_, claim) = either(
        fields,
        path,
        "persistentVolumeClaim",
        store.persistent_volume_claim,
        "claim",
        store.claim,
    )?;
    let (path_field, directory) = either(fields, path, "path", store.path, "folder", store.folder)?;
    let (_, access) = either(
        fields,
        path,
        "credentialsSecret",
        store.credentials_secret,
        "access",
        store.access,
    )?;
    let (_, authority) =
        either(fields, path, "caSecret", store.ca_secret, "authority", store.authority)?;
    let claim = given(claim);
    let place = match (given(store.store), &claim) {
        (Some(url), None) if SCHEMES.iter().any(|scheme| url.starts_with(scheme)) => url,
        (None, Some(_)) => given(directory).unwrap_or_else(|| owner.name.clone()),
        _ => {
            let reason =
                "needs either a store, such as s3://BUCKET/PREFIX, or a persistentVolumeClaim";
            return Err(fields.refused(path, reason));
        }
    };
    if claim.is_some() && (place.starts_with('/') || place.split('/').any(|name| name == "..")) {
        return Err(fields
            .refused(&format!("{path}.{path_field}"), "must be a relative path within the claim"));
    }
    Ok(Store {
        place,
        claim,
        access: given(access),
        google: store.google_credentials.map(google_credentials),
        authority: authority.map(|key| secret_key(key, "ca.crt")),
        passphrase: store.passphrase.map(|key| secret_key(key, "passphrase")),
        service_account: given(store.service_account_name),
        pod_labels: store.pod_labels.unwrap_or_default(),
        resources: store.resources,
    })
}

fn google_credentials(source: api::GoogleCredentials) -> GoogleCredentials {
    let api::GoogleCredentials { secret, key, token_audience } = source;
    let file = secret_key(api::SecretKey { secret, key }, "credentials.json");
    GoogleCredentials { file, token_audience: given(token_audience) }
}

/// Returns the name and value of whichever is set of a field and its deprecated name.
fn either<T>(
    fields: &Fields,
    path: &str,
    new_name: &'static str,
    new: Option<T>,
    old_name: &'static str,
    old: Option<T>,
) -> Result<(&'static str, Option<T>), ManifestError> {
    match (&new, &old) {
        (Some(_), Some(_)) => {
            let reason = format!("is the deprecated name of {new_name}; set only one of them");
            Err(fields.refused(&format!("{path}.{old_name}"), reason))
        }
        (None, Some(_)) => Ok((old_name, old)),
        _ => Ok((new_name, new)),
    }
}

fn is_span(text: &str) -> bool {
    let digits = text.strip_suffix(['s', 'm', 'h', 'd']).unwrap_or_default();
    !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns whether snapshots at the interval `span` recur at the same time of day.
fn fits_days(span: &str) -> bool {
    const DAY_S: u64 = 86_400;
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', DAY_S)];
    let seconds = units.iter().find_map(|(unit, factor)| {
        span.strip_suffix(*unit)?.parse::<u64>().ok()?.checked_mul(*factor)
    });
    seconds.is_some_and(|seconds| {
        seconds > 0 && (seconds.is_multiple_of(DAY_S) || DAY_S.is_multiple_of(seconds))
    })
}
