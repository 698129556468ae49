//! The user's Sentinel settings.

use crate::facts::Facts;
use base::Millis;
use sentinel::Config;
use std::collections::BTreeMap;

/// The defaults, which the user can override.
const DEFAULTS: [(&str, &str); 2] = [("down-after-milliseconds", "5000"), ("fast-failover", "yes")];
/// The per-group options that the user cannot set.
const NO_SETTINGS: [&str; 5] =
    ["monitor", "config-epoch", "leader-epoch", "auth-pass", "auth-user"];

/// The settings of the group's sentinels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sentinels {
    /// The valid settings, without duplicates.
    pub(super) settings: Vec<(String, String)>,
    /// An error message for each rejected setting.
    pub(super) refused: Vec<String>,
}

impl Sentinels {
    pub(super) fn read(facts: &Facts) -> Sentinels {
        let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let mut read = Sentinels { settings: DEFAULTS.map(owned).into(), refused: Vec::new() };
        for (name, value) in &facts.sentinel_settings {
            let name = name.to_ascii_lowercase();
            if NO_SETTINGS.contains(&name.as_str()) {
                read.refused.push(format!("sentinel {name}: the operator manages this setting"));
                continue;
            }
            let setting = (name.clone(), value.clone());
            if let Err(reason) = config(std::slice::from_ref(&setting)) {
                read.refused.push(format!("sentinel {name}: {reason}"));
                continue;
            }
            read.settings.retain(|(other, _)| *other != name);
            read.settings.push(setting);
        }
        read
    }

    /// Returns how long a server must be unresponsive to count as down.
    pub(super) fn down_after(&self) -> Millis {
        let config = config(&self.settings).ok();
        let group = config.and_then(|mut config| config.groups.remove(GROUP));
        group.map_or(Millis(5_000), |group| group.settings.down_after)
    }

    /// Returns all settings, including defaults, in the format of `SENTINEL SET`.
    pub(super) fn values(&self) -> BTreeMap<String, String> {
        let state = config(&self.settings).map(|config| config.to_state()).unwrap_or_default();
        let text = |word: &Vec<u8>| String::from_utf8_lossy(word).into_owned();
        let lines = state.defaults.iter().chain(&state.lines);
        let settings = lines.filter_map(|line| match line.as_slice() {
            [_, name, group, value @ ..] if group == GROUP.as_bytes() => {
                let value: Vec<String> = value.iter().map(text).collect();
                Some((text(name), value.join(" ")))
            }
            _ => None,
        });
        settings.filter(|(name, _)| !NO_SETTINGS.contains(&name.as_str())).collect()
    }
}

/// A placeholder group name for parsing the settings.
const GROUP: &str = "g";

fn config(settings: &[(String, String)]) -> Result<Config, String> {
    let line = |text: &str| -> Vec<Vec<u8>> {
        text.split_whitespace().map(|word| word.as_bytes().to_vec()).collect()
    };
    let monitor = line(&format!("sentinel monitor {GROUP} 127.0.0.1 1 1"));
    let settings =
        settings.iter().map(|(name, value)| line(&format!("sentinel {name} {GROUP} {value}")));
    let lines: Vec<_> = std::iter::once(monitor).chain(settings).collect();
    Config::parse(&lines).map_err(|(_, error)| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_settings_override_the_defaults() {
        let read = |settings: &[(&str, &str)]| {
            let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
            let sentinel_settings = settings.iter().map(owned).collect();
            Sentinels::read(&Facts { sentinel_settings, ..Facts::default() })
        };
        let usual = read(&[]);
        assert_eq!((usual.down_after(), usual.refused.len()), (Millis(5000), 0));
        let message =
            read(&[("Down-After-Milliseconds", "700"), ("parallel-syncs", "x"), ("foo", "1")]);
        assert_eq!((message.down_after(), message.refused.len()), (Millis(700), 2));
        let before = usual.values();
        let after = message.values();
        // The defaults in the `sentinel.conf` of Redis.
        assert_eq!((&*before["failover-timeout"], &*before["parallel-syncs"]), ("180000", "1"));
        let changed: Vec<_> =
            after.iter().filter(|(name, value)| before[*name] != **value).collect();
        assert_eq!(changed, [(&"down-after-milliseconds".to_owned(), &"700".to_owned())]);
    }
}
