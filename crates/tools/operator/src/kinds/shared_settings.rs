//! `settingsFrom`: settings in config maps that several groups share, like the parameter groups of managed services.
//!
//! One edit reaches many groups, so the config maps are validated completely and rejected as a whole.

use super::api::SettingsSource;
use super::fields::Fields;
use super::settings::{self, Settings};
use super::{ManifestError, RelatedObjects};
use crate::group::Group;
use conf::{LoadError, LoadRequest};
use kube::core::DynamicObject;

/// The share of the memory limit that is not available for data. A parameter of Amazon `ElastiCache`.
const RESERVED: &str = "reserved-memory-percent";

/// Returns the names of the config maps in the `settingsFrom` of `object`.
pub fn config_maps(object: &DynamicObject) -> Vec<String> {
    let sources = object.data.pointer("/spec/settingsFrom").and_then(|sources| sources.as_array());
    let names = sources
        .into_iter()
        .flatten()
        .filter_map(|source| source.pointer("/configMapRef/name")?.as_str());
    names.map(str::to_owned).collect()
}

/// Returns the settings in `sources`.
pub(super) fn read(
    fields: &mut Fields,
    sources: &[SettingsSource],
    related: &RelatedObjects,
) -> Result<Settings, ManifestError> {
    let mut all = Settings::new();
    for name in sources.iter().map(|source| &source.config_map_ref.name) {
        let path = format!("settingsFrom[{name}]");
        let map = related
            .config_maps
            .get(name)
            .ok_or_else(|| fields.refused(&path, "the ConfigMap does not exist"))?;
        // A value with several lines repeats its setting.
        let lines = map.iter().flat_map(|(name, value)| {
            value.trim_end().split('\n').map(move |line| (name, line.trim()))
        });
        let own = settings::allowed(
            fields,
            &path,
            lines.map(|(name, line)| (name.clone(), line.to_owned())).collect(),
        )?;
        for (name, value) in &own {
            check(name, value)
                .map_err(|reason| fields.refused(&format!("{path}.{name}"), reason))?;
        }
        all = overridden(all, own);
    }
    Ok(all)
}

/// Returns `earlier` without the settings that `later` has, followed by `later`.
pub(super) fn overridden(mut earlier: Settings, later: Settings) -> Settings {
    earlier.retain(|(name, _)| !settings::has(&later, name));
    [earlier, later].concat()
}

fn check(name: &str, value: &str) -> Result<(), String> {
    if name == RESERVED {
        return Ok(());
    }
    if name.starts_with("client-output-buffer-limit-") {
        return Err("is specific to ElastiCache; use client-output-buffer-limit with the value CLASS HARD SOFT SECONDS".into());
    }
    let stdin = Some(format!("{name} {}", if value.is_empty() { "\"\"" } else { value }));
    let request = LoadRequest {
        stdin,
        extension_settings: bundle::registry().settings(),
        ..LoadRequest::default()
    };
    match conf::Settings::load(&request) {
        Ok(_) => Ok(()),
        Err(LoadError::Line { reason, .. }) => Err(reason.to_string()),
        Err(error) => Err(error.to_string()),
    }
}

/// Replaces `reserved-memory-percent` with the `maxmemory` that it implies, unless that is set, too.
pub(super) fn reserve_memory(fields: &Fields, group: &mut Group) -> Result<(), ManifestError> {
    let Some((_, value)) = group.settings.extract_if(.., |(name, _)| name == RESERVED).last()
    else {
        return Ok(());
    };
    let percent = value.parse::<u64>().ok().filter(|percent| *percent < 100);
    let Some((percent, limit)) = percent.zip(group.memory_limit(0)) else {
        let reason = "must be between 0 and 99, and requires a memory limit in resources";
        return Err(fields.refused(&format!("settings.{RESERVED}"), reason));
    };
    if !settings::has(&group.settings, "maxmemory") {
        group
            .settings
            .insert(0, ("maxmemory".to_owned(), (limit / 100 * (100 - percent)).to_string()));
    }
    Ok(())
}
