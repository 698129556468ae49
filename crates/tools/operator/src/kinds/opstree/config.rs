//! `redisConfig`: settings in config maps, as text and as lines.

use super::super::fields::Fields;
use super::super::settings::{self, Settings};
use super::super::{ManifestError, RelatedObjects};
use crate::group::Group;
use kube::core::DynamicObject;

/// The fields that name a config map or contain its settings inline, each with the config map key to read.
const ADDITIONAL: [(&str, &str); 5] = [
    ("redisConfig.additionalRedisConfig", SERVERS),
    ("redisLeader.redisConfig.additionalRedisConfig", SERVERS),
    ("redisFollower.redisConfig.additionalRedisConfig", SERVERS),
    ("sentinel.additionalSentinelConfig", SENTINELS),
    ("redisSentinelConfig.additionalSentinelConfig", SENTINELS),
];
const SERVERS: &str = "redis-additional.conf";
const SENTINELS: &str = "redis-sentinel-additional.conf";

/// Returns the config maps that an object references.
pub fn config_maps(object: &DynamicObject) -> Vec<String> {
    let spec = object.data.get("spec");
    let text = |(path, _): &(&str, &str)| {
        let value = spec?.pointer(&format!("/{}", path.replace('.', "/")))?;
        value.as_str().map(str::trim).filter(|text| is_name(text)).map(str::to_owned)
    };
    ADDITIONAL.iter().filter_map(text).collect()
}

/// Returns whether `text` is a config map name, as `OpsTree`'s operator expects. Users also write settings inline,
/// which never look like a name because a space precedes the value.
fn is_name(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Appends the settings at `path` to `all`.
pub(super) fn take(
    fields: &mut Fields,
    path: &str,
    related: &RelatedObjects,
    all: &mut Settings,
) -> Result<(), ManifestError> {
    let file = format!("{path}.additionalRedisConfig");
    let additional = additional(fields, &file, related)?;
    all.extend(settings::allowed(fields, &file, additional)?);
    settings::set_at_run_time(all, settings::take(fields, &format!("{path}.dynamicConfig"))?);
    Ok(())
}

/// Returns the settings in a field of [`ADDITIONAL`], or in the config map that the field names.
pub(super) fn additional(
    fields: &mut Fields,
    path: &str,
    related: &RelatedObjects,
) -> Result<Settings, ManifestError> {
    let Some(text) = fields.text(path)? else { return Ok(Settings::new()) };
    let given = if is_name(&text) {
        let key = ADDITIONAL.iter().find(|field| field.0 == path).map_or(SERVERS, |field| field.1);
        let map = related.config_maps.get(&text);
        let map =
            map.ok_or_else(|| fields.refused(path, format!("config map {text} not found")))?;
        let found = map.get(key).cloned();
        found.ok_or_else(|| fields.refused(path, format!("config map {text} has no key {key}")))?
    } else {
        text
    };
    Ok(settings::of_text(&given))
}

/// Applies `maxMemoryPercentOfLimit`, unless `maxmemory` is set. Leaders and followers can have different limits.
pub(super) fn maxmemory(fields: &mut Fields, group: &mut Group) -> Result<(), ManifestError> {
    let percent = fields.count("redisConfig.maxMemoryPercentOfLimit")?;
    let Some(percent) = percent.filter(|_| !settings::has(&group.settings, "maxmemory")) else {
        return Ok(());
    };
    let share =
        |place| group.memory_limit(place).map(|limit| limit.saturating_mul(percent.into()) / 100);
    let leaders = share(0);
    let followers = share(1);
    let setting = |bytes: Option<u64>| ("maxmemory".to_owned(), bytes.unwrap_or(0).to_string());
    group.settings.push(setting(leaders));
    if followers != leaders {
        group.replica_settings.insert(0, setting(followers));
    }
    Ok(())
}
