//! Merges the two sources of a sentinel that has its own state file: that file and the user's configuration. Where they
//! differ, the more recent change wins.
//!
//! The state takes precedence, because failovers and SENTINEL SET happened after the user's lines were written. The
//! exception is anything that the user has changed since. To detect such changes, the state file records the user's
//! lines as they were when it was written.

use super::{Config, GroupConfig};
use crate::setting::Setting;
use crate::settings::{GroupSettings, Periods, Settings};
use std::collections::BTreeMap;

/// Returns whether the user's value wins, which it does if it has changed since `then`. If the previous value is
/// unknown, it wins only if the state has the default value.
fn user_value_wins<T: PartialEq>(state: &T, now: &T, then: Option<&T>, defaults: &T) -> bool {
    then.map_or_else(|| state == defaults, |then| then != now)
}

/// Merges settings that may have been changed in both sources.
fn merge_settings<const N: usize>(
    state: [Setting<'_>; N],
    now: &[Setting<'_>; N],
    then: Option<&[Setting<'_>; N]>,
    defaults: [Setting<'_>; N],
) {
    for (at, (mut state, defaults)) in state.into_iter().zip(defaults).enumerate() {
        let user_value = now[at].text();
        let then = then.map(|then| then[at].text());
        if user_value_wins(&state.text(), &user_value, then.as_ref(), &defaults.text()) {
            // A setting can always parse its own text.
            let _ = state.read(&user_value);
        }
    }
}

impl Config {
    /// Applies the saved `state` on top of the user's configuration. `then` is the user's configuration at the time the
    /// state was written, if known.
    pub fn overlay(self, state: Config, then: Option<&Config>) -> Config {
        if state.my_id.is_none() {
            return self;
        }
        let mut new = state;
        new.settings.take_changes(&self.settings, then.map(|then| &then.settings));
        new.current_epoch = new.current_epoch.max(self.current_epoch);
        if let Some(then) = then {
            // Stop monitoring groups whose lines the user has removed.
            new.groups.retain(|name, _| {
                self.groups.contains_key(name) || !then.groups.contains_key(name)
            });
        }
        for (name, now) in self.groups {
            let then = then.and_then(|then| then.groups.get(&name));
            if let Some(group) = new.groups.get_mut(&name) {
                group.take_changes(&now, then);
            } else if then != Some(&now) {
                // If the lines are unchanged, the group was removed later by SENTINEL REMOVE.
                new.groups.insert(name, now);
            }
        }
        new
    }
}

impl Settings {
    fn take_changes(&mut self, now: &Settings, then: Option<&Settings>) {
        let mut now = now.clone();
        let mut then = then.cloned();
        let then = then.as_mut().map(Settings::table);
        merge_settings(self.table(), &now.table(), then.as_ref(), Settings::new().table());
    }
}

impl GroupConfig {
    fn take_changes(&mut self, now: &GroupConfig, then: Option<&GroupConfig>) {
        self.settings.take_changes(&now.settings, then.map(|then| &then.settings));
        let is_moved = then.is_some_and(|then| then.primary != now.primary);
        if is_moved && now.primary != self.primary {
            // The user has configured a different primary, so the discovered members are obsolete. A sentinel that has
            // seen a failover of that primary has an epoch above 0.
            self.primary.clone_from(&now.primary);
            self.config_epoch = 0;
            self.replicas.clear();
            self.sentinels.clear();
        }
    }
}

impl GroupSettings {
    fn take_changes(&mut self, now: &GroupSettings, then: Option<&GroupSettings>) {
        let renamed = then.map(|then| &then.renamed_commands);
        if user_value_wins(&self.renamed_commands, &now.renamed_commands, renamed, &BTreeMap::new())
        {
            self.renamed_commands.clone_from(&now.renamed_commands);
        }
        let mut now = now.clone();
        let mut then = then.cloned();
        let then = then.as_mut().map(GroupSettings::table);
        let mut defaults = GroupSettings::new(0, &Periods::default());
        merge_settings(self.table(), &now.table(), then.as_ref(), defaults.table());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::lines;

    fn read(text: &str) -> Config {
        Config::parse(&lines(text)).unwrap()
    }

    const ID: &str = "sentinel myid 94de61466a262747b3ecb1c9172b3285c2b28c7c";

    /// Returns the configuration at startup for the user's lines `now`. The state was written when the lines were
    /// `then`, and contains a failover and the lines in `state`.
    fn start(then: Option<&str>, now: &str, state: &str) -> Config {
        let state = format!(
            "{ID}\nsentinel monitor g 127.0.0.1 2 2\nsentinel config-epoch g 7\n\
             sentinel known-replica g 127.0.0.1 1\nsentinel current-epoch 7\n{state}"
        );
        let then = then.map(read);
        read(now).overlay(read(&state), then.as_ref())
    }

    const FIRST: &str = "sentinel monitor g 127.0.0.1 1 2";

    #[test]
    fn state_overrides_unchanged_lines() {
        for then in [Some(FIRST), None] {
            let both = start(then, FIRST, "sentinel parallel-syncs g 4");
            let group = &both.groups["g"];
            assert_eq!((group.primary.port, group.config_epoch), (2, 7));
            assert_eq!(group.settings.parallel_syncs, 4);
            assert_eq!((both.my_id.is_some(), both.current_epoch), (true, 7));
        }
    }

    #[test]
    fn changed_lines_override_the_state() {
        let user_value = format!("{FIRST}\nsentinel parallel-syncs g 3\nsentinel announce-port 5");
        let state = "sentinel parallel-syncs g 4\nsentinel announce-port 6";
        let now = "sentinel monitor g 127.0.0.1 1 3\nsentinel parallel-syncs g 9\n\
                   sentinel announce-port 5\nsentinel resolve-hostnames yes";
        let both = start(Some(&user_value), now, state);
        let group = &both.groups["g"];
        assert_eq!((group.settings.quorum, group.settings.parallel_syncs), (3, 9));
        assert_eq!((both.settings.announce_port, both.settings.resolve_hostnames), (6, true));
        assert_eq!(group.primary.port, 2, "a new quorum does not move the group");
    }

    #[test]
    fn user_lines_override_defaults_if_the_previous_lines_are_unknown() {
        let now = format!(
            "{FIRST}\nsentinel resolve-hostnames yes\nsentinel failover-timeout g 9\n\
             sentinel parallel-syncs g 3"
        );
        let both = start(None, &now, "sentinel parallel-syncs g 4");
        let settings = &both.groups["g"].settings;
        assert!(both.settings.resolve_hostnames);
        assert_eq!((settings.failover_timeout.0, settings.parallel_syncs), (9, 4));
    }

    #[test]
    fn groups_are_added_and_removed_with_their_lines() {
        let names = |config: &Config| config.groups.keys().cloned().collect::<Vec<_>>().join(" ");
        let two = format!("{FIRST}\nsentinel monitor h 127.0.0.1 5 1");
        let added = "sentinel monitor later 127.0.0.1 6 1";
        for (then, now, state, expected) in [
            (Some(FIRST), two.as_str(), "", "g h"),
            (None, &two, "", "g h"),
            // The group was removed at run time, and its lines are unchanged.
            (Some(&two), &two, "", "g"),
            (Some(&two), FIRST, "sentinel monitor h 127.0.0.1 5 1", "g"),
            (Some(FIRST), FIRST, added, "g later"),
        ] {
            assert_eq!(names(&start(then, now, state)), expected, "{then:?} {now} {state}");
        }
    }

    #[test]
    fn changing_the_primary_clears_the_discovered_members() {
        let moved = start(Some(FIRST), "sentinel monitor g 10.0.0.1 1 2", "");
        let group = &moved.groups["g"];
        assert_eq!((group.primary.host.as_str(), group.config_epoch), ("10.0.0.1", 0));
        assert!(group.replicas.is_empty());
        // The user configures the primary that the failover chose, so the state is retained.
        let reported = start(Some(FIRST), "sentinel monitor g 127.0.0.1 2 2", "");
        assert_eq!(
            (reported.groups["g"].config_epoch, reported.groups["g"].replicas.len()),
            (7, 1)
        );
    }
}
