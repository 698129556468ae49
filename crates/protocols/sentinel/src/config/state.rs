//! Serializes a configuration, including the discovered state.

use super::{Config, GroupConfig, Line};
use crate::setting::Scope;
use crate::settings::{GroupSettings, Periods, RENAME_COMMAND, Settings};

/// The complete state as lines of a configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The lines that must be written. [`Config::parse`] turns them into an equal configuration.
    pub lines: Vec<Line>,
    /// Settings that have their default value. They are needed only to override a different value in a file. An empty
    /// value means unset.
    pub defaults: Vec<Line>,
}

impl State {
    fn always(&mut self, tokens: &[&str]) {
        self.lines.push(line(tokens.iter().map(|word| word.as_bytes())));
    }

    /// Adds a setting, given the tokens that name it, its value and its default value.
    fn setting(&mut self, tokens: &[&str], value: &[u8], defaults: &[u8]) {
        let line = line(tokens.iter().map(|word| word.as_bytes()).chain([value]));
        if value == defaults { self.defaults.push(line) } else { self.lines.push(line) }
    }
}

fn line<'a>(tokens: impl Iterator<Item = &'a [u8]>) -> Line {
    std::iter::once(b"sentinel".as_slice()).chain(tokens).map(<[u8]>::to_vec).collect()
}

impl Config {
    /// Returns the lines that represent this configuration.
    pub fn to_state(&self) -> State {
        let mut state = State::default();
        if let Some(id) = &self.my_id {
            state.always(&["myid", id.as_str()]);
        }
        let mut settings = self.settings.clone();
        let mut defaults = Settings::new();
        for (setting, defaults) in settings.table().iter().zip(defaults.table()) {
            if setting.scope != Scope::Commands {
                state.setting(&[setting.name], &setting.text(), &defaults.text());
            }
        }
        for group in self.groups.values() {
            group_into(&mut state, group);
        }
        state.always(&["current-epoch", &self.current_epoch.to_string()]);
        state
    }
}

fn group_into(state: &mut State, group: &GroupConfig) {
    let name = group.name.as_str();
    let mut settings = group.settings.clone();
    let port = group.primary.port.to_string();
    let quorum = settings.quorum.to_string();
    state.always(&["monitor", name, &group.primary.host, &port, &quorum]);
    let mut defaults = GroupSettings::new(settings.quorum, &Periods::default());
    for (setting, defaults) in settings.table().iter().zip(defaults.table()) {
        if setting.scope != Scope::Commands {
            state.setting(&[setting.name, name], &setting.text(), &defaults.text());
        }
    }
    for (from, to) in &settings.renamed_commands {
        // This never equals the default, because an empty name is rejected.
        state.setting(&[RENAME_COMMAND, name, from], to, b"");
    }
    state.always(&["config-epoch", name, &group.config_epoch.to_string()]);
    state.always(&["leader-epoch", name, &group.leader_epoch.to_string()]);
    for replica in &group.replicas {
        state.always(&["known-replica", name, &replica.host, &replica.port.to_string()]);
    }
    for (peer, id) in &group.sentinels {
        state.always(&["known-sentinel", name, &peer.host, &peer.port.to_string(), id.as_str()]);
    }
}
