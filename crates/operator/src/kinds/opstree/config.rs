//! `redisConfig`: settings in config maps, as text and as lines.

use super::super::fields::Fields;
use super::super::settings::{self, Settings};
use super::super::{Beside, Refused};
use crate::group::Group;
use kube::core::DynamicObject;

/// Fields that name a config map, or hold what would be in it, and the key that counts there.
const ADDITIONAL: [(&str, &str); 5] = [
    ("redisConfig.additionalRedisConfig", SERVERS),
    ("redisLeader.redisConfig.additionalRedisConfig", SERVERS),
    ("redisFollower.redisConfig.additionalRedisConfig", SERVERS),
    ("sentinel.additionalSentinelConfig", SENTINELS),
    ("redisSentinelConfig.additionalSentinelConfig", SENTINELS),
];
const SERVERS: &str = "redis-additional.conf";
const SENTINELS: &str = "redis-sentinel-additional.conf";

/// The config maps that an object names.
pub fn config_maps(object: &DynamicObject) -> Vec<String> {
    let spec = object.data.get("spec");
    let text = |(path, _): &(&str, &str)| {
        let value = spec?.pointer(&format!("/{}", path.replace('.', "/")))?;
        value.as_str().map(str::trim).filter(|text| is_name(text)).map(str::to_owned)
    };
    ADDITIONAL.iter().filter_map(text).collect()
}

/// Upstream takes the name of a config map here. People write the settings themselves, which never look like one: a setting
/// has a value behind a blank.
fn is_name(text: &str) -> bool {
    let is_allowed =
        |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Appends the settings at `path` to `all`.
pub(super) fn take(
    fields: &mut Fields,
    path: &str,
    beside: &Beside,
    all: &mut Settings,
) -> Result<(), Refused> {
    let file = format!("{path}.additionalRedisConfig");
    let additional = additional(fields, &file, beside)?;
    all.extend(settings::allowed(fields, &file, additional)?);
    settings::set_at_run_time(all, settings::take(fields, &format!("{path}.dynamicConfig"))?);
    Ok(())
}

/// The lines in a field of [`ADDITIONAL`], or in the config map that it names.
pub(super) fn additional(
    fields: &mut Fields,
    path: &str,
    beside: &Beside,
) -> Result<Settings, Refused> {
    let Some(text) = fields.text(path)? else { return Ok(Settings::new()) };
    let given = if is_name(&text) {
        let key = ADDITIONAL.iter().find(|field| field.0 == path).map_or(SERVERS, |field| field.1);
        let map = beside.config_maps.get(&text);
        let map =
            map.ok_or_else(|| fields.refused(path, format!("there is no config map {text}")))?;
        let found = map.get(key).cloned();
        found.ok_or_else(|| fields.refused(path, format!("config map {text} has no key {key}")))?
    } else {
        text
    };
    Ok(settings::of_text(&given))
}

/// Applies `maxMemoryPercentOfLimit`, unless `maxmemory` is set. Leaders and followers can have different limits.
pub(super) fn maxmemory(fields: &mut Fields, group: &mut Group) -> Result<(), Refused> {
    let percent = fields.count("redisConfig.maxMemoryPercentOfLimit")?;
    let Some(percent) = percent.filter(|_| !settings::has(&group.settings, "maxmemory")) else {
        return Ok(());
    };
    let share =
        |place| group.memory_limit(place).map(|limit| limit.saturating_mul(percent.into()) / 100);
    let (leaders, followers) = (share(0), share(1));
    let setting = |bytes: Option<u64>| ("maxmemory".to_owned(), bytes.unwrap_or(0).to_string());
    group.settings.push(setting(leaders));
    if followers != leaders {
        group.replica_settings.insert(0, setting(followers));
    }
    Ok(())
}
