//! Reads the fields of a `RedoubtCluster` that connect it to other regions: `replicaOf` with a standby primary, and
//! `activeActive`.

use super::api::{self, Spec};
use super::cluster::secret_key;
use super::settings::{self, Settings};
use super::{Fields, ManifestError};
use crate::facts::CrossRegionLink;
use standby::{PEERS_MAX, parse_addresses};

/// Takes these fields out of `spec`, and adds the settings that they imply.
pub(super) fn read(
    fields: &Fields,
    spec: &mut Spec,
    settings: &mut Settings,
) -> Result<Option<CrossRegionLink>, ManifestError> {
    if let Some(regions) = spec.active_active.take() {
        return active_active(fields, regions, settings).map(Some);
    }
    let is_sharded = spec.shards.is_some_and(|shards| shards > 1);
    let Some(source) = spec.replica_of.take_if(|source| source.standby.unwrap_or(is_sharded))
    else {
        return match &spec.replica_of {
            Some(_) if is_sharded => {
                Err(fields.refused("replicaOf.standby", "is required with shards"))
            }
            Some(source) if source.discard == Some(true) => {
                Err(fields.refused("replicaOf.discard", "requires standby"))
            }
            _ => Ok(None),
        };
    };
    if source.master_name.is_some() {
        return Err(
            fields.refused("replicaOf.masterName", "is not used with standby; list servers")
        );
    }
    Ok(Some(CrossRegionLink {
        standby_of: addresses(fields, "replicaOf.addresses", &source.addresses)?,
        discards: source.discard.unwrap_or(false),
        password: password(source.password),
    }))
}

fn active_active(
    fields: &Fields,
    regions: api::ActiveActive,
    settings: &mut Settings,
) -> Result<CrossRegionLink, ManifestError> {
    if settings::has(settings, "region-name") || settings::has(settings, "region-peers") {
        return Err(
            fields.refused("activeActive", "replaces the settings region-name and region-peers")
        );
    }
    let is_name = |name: &str| {
        !name.is_empty()
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    let mut names = vec![regions.region.as_str()];
    let mut peers = Vec::new();
    for peer in &regions.peers {
        if names.contains(&peer.name.as_str()) {
            let reason = format!("has the duplicate region name `{}`", peer.name);
            return Err(fields.refused("activeActive.peers", reason));
        }
        names.push(&peer.name);
        let addresses = addresses(fields, "activeActive.peers", &peer.addresses)?;
        peers.push(format!("{}={addresses}", peer.name));
    }
    if !names.into_iter().all(is_name) {
        return Err(
            fields.refused("activeActive", "has a name with other than letters, digits and -_.")
        );
    }
    if !settings::has(settings, "region-pubsub") {
        settings.push(("region-pubsub".to_owned(), "yes".to_owned()));
    }
    settings.push(("region-name".to_owned(), regions.region));
    settings.push(("region-peers".to_owned(), peers.join(" ")));
    Ok(CrossRegionLink { password: password(regions.password), ..CrossRegionLink::default() })
}

fn addresses(fields: &Fields, path: &str, addresses: &[String]) -> Result<String, ManifestError> {
    let text = addresses.join(",");
    if parse_addresses(&text).is_ok_and(|parsed| (1..=PEERS_MAX).contains(&parsed.len())) {
        return Ok(text.replace(' ', ""));
    }
    Err(fields.refused(path, format!("must list 1 to {PEERS_MAX} servers, as HOST:PORT")))
}

fn password(source: Option<api::SecretKey>) -> Option<(String, String)> {
    source.map(|source| secret_key(source, "password")).map(|key| (key.secret, key.key))
}
