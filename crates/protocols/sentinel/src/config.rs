//! Parses and writes the `sentinel ...` lines of a configuration file.
//!
//! The same lines contain the user's configuration and the discovered state (`myid`, epochs, known replicas and
//! sentinels). A rewrite writes both, so Redis Sentinel and Redoubt can use each other's files. Lines may appear in any
//! order: those that refer to a group are applied after all `monitor` lines.
//!
//! The durable state is `myid`, `current-epoch` and, per group, `config-epoch` and `leader-epoch` (the epoch of this
//! sentinel's vote). As in Redis, the candidate is not written, because the epoch alone prevents a second vote.

mod error;
mod overlay;
mod state;

use crate::setting::{self, Scope, Value, text_number};
use crate::settings::{GroupSettings, Periods, Settings};
use base::RunId;
use base::host_port::{HostPort, parse_host, parse_port};
pub use error::ConfigError;
pub use state::State;
use std::collections::{BTreeMap, BTreeSet};

/// A configuration line as its tokens, unquoted: `sentinel`, `monitor`, `mymaster`, ...
pub type Line = Vec<Vec<u8>>;

/// The maximum number of groups in a configuration.
pub const GROUPS_MAX: usize = 10_000;
/// The maximum length of a group name, in bytes.
pub const NAME_LEN_MAX: usize = 256;

/// The origin of configuration lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    User,
    State,
}

/// The configuration of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// The name of the group.
    pub name: String,
    /// The address of the primary.
    pub primary: HostPort,
    /// The settings of the group.
    pub settings: GroupSettings,
    /// The epoch of the configuration.
    pub config_epoch: u64,
    /// The epoch of this sentinel's last vote.
    pub leader_epoch: u64,
    /// The known replicas.
    pub replicas: Vec<HostPort>,
    /// The known sentinels.
    pub sentinels: Vec<(HostPort, RunId)>,
}

/// The complete configuration of a sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Settings of the sentinel itself.
    pub settings: Settings,
    /// This sentinel's ID, generated at the first startup.
    pub my_id: Option<RunId>,
    /// The highest epoch seen.
    pub current_epoch: u64,
    /// The groups, by name.
    pub groups: BTreeMap<String, GroupConfig>,
}

impl Default for Config {
    fn default() -> Config {
        Config { settings: Settings::new(), my_id: None, current_epoch: 0, groups: BTreeMap::new() }
    }
}

impl Config {
    /// Parses lines that each start with the token `sentinel`.
    ///
    /// # Errors
    /// Returns the index of the invalid line and the error.
    pub fn parse(lines: &[Line]) -> Result<Config, (usize, ConfigError)> {
        Config::parse_from(lines, Source::User)
    }

    /// Parses lines that were written by [`Config::to_state`]. A primary with a hostname is accepted even if
    /// `resolve-hostnames` has since been disabled.
    ///
    /// # Errors
    /// Returns the index of the invalid line and the error.
    pub fn parse_state(lines: &[Line]) -> Result<Config, (usize, ConfigError)> {
        Config::parse_from(lines, Source::State)
    }

    fn parse_from(lines: &[Line], source: Source) -> Result<Config, (usize, ConfigError)> {
        let mut config = Config::default();
        for rank in 0..3 {
            for (index, line) in lines.iter().enumerate() {
                let Some(tokens) = line.get(1..).filter(|tokens| !tokens.is_empty()) else {
                    return Err((index, ConfigError::Unrecognized));
                };
                let directive = tokens[0].to_ascii_lowercase();
                if order(&directive) == rank {
                    config
                        .apply(&directive, &tokens[1..], source)
                        .map_err(|error| (index, error))?;
                }
            }
        }
        Ok(config)
    }

    /// Returns the script path in a line, if any, and the error to report if the script is not executable.
    pub fn script_of(line: &Line) -> Option<(&[u8], ConfigError)> {
        let [_, directive, _, path] = line.as_slice() else { return None };
        let mut settings = GroupSettings::new(1, &Periods::default());
        let directive = directive.to_ascii_lowercase();
        match setting::find(settings.table(), &directive, Scope::Files)?.value {
            Value::Script(_, purpose) => Some((path, ConfigError::Script(purpose))),
            _ => None,
        }
    }

    /// Returns the hostnames in the configuration, if `resolve-hostnames` is enabled.
    pub fn host_names(&self) -> BTreeSet<String> {
        let members = |group: &GroupConfig| {
            let sentinels = group.sentinels.iter().map(|(address, _)| address);
            let all = std::iter::once(&group.primary).chain(&group.replicas).chain(sentinels);
            all.filter(|address| !address.is_numeric())
                .map(|at| at.host.clone())
                .collect::<Vec<_>>()
        };
        let groups = self.groups.values().filter(|_| self.settings.resolve_hostnames);
        groups.flat_map(members).collect()
    }

    fn apply(
        &mut self,
        directive: &[u8],
        args: &[Vec<u8>],
        source: Source,
    ) -> Result<(), ConfigError> {
        match (directive, args) {
            (b"monitor", [name, host, port, quorum]) => {
                let names = self.settings.resolve_hostnames || source == Source::State;
                self.monitor(name, address(host, port, names), quorum)
            }
            (b"myid", [id]) => {
                self.my_id = Some(RunId::parse(id).ok_or(ConfigError::Id("myid"))?);
                Ok(())
            }
            (b"current-epoch", [epoch]) => {
                self.current_epoch = self.current_epoch.max(number(epoch)?);
                Ok(())
            }
            (_, [value]) if order(directive) == 0 => {
                let setting = setting::find(self.settings.table(), directive, Scope::Files);
                setting.ok_or(ConfigError::Unrecognized)?.read(value)
            }
            (_, [name, rest @ ..]) if order(directive) == 2 => {
                let names = self.settings.resolve_hostnames;
                let name = std::str::from_utf8(name).map_err(|_| ConfigError::UnknownGroup)?;
                let group = self.groups.get_mut(name).ok_or(ConfigError::UnknownGroup)?;
                group.apply(directive, rest, names)
            }
            _ => Err(ConfigError::Unrecognized),
        }
    }

    fn monitor(
        &mut self,
        name: &[u8],
        primary: Result<HostPort, ConfigError>,
        quorum: &[u8],
    ) -> Result<(), ConfigError> {
        let name = parse_name(name).ok_or(ConfigError::Name)?;
        let quorum: u32 = text_number(quorum).ok_or(ConfigError::Quorum)?;
        if quorum == 0 {
            return Err(ConfigError::Quorum);
        }
        let primary = primary?;
        if self.groups.contains_key(&name) {
            return Err(ConfigError::DuplicateGroup);
        }
        if self.groups.len() >= GROUPS_MAX {
            return Err(ConfigError::TooMany);
        }
        let group = GroupConfig {
            name: name.clone(),
            primary,
            settings: GroupSettings::new(quorum, &Periods::default()),
            config_epoch: 0,
            leader_epoch: 0,
            replicas: Vec::new(),
            sentinels: Vec::new(),
        };
        self.groups.insert(name, group);
        Ok(())
    }
}

impl GroupConfig {
    fn apply(
        &mut self,
        directive: &[u8],
        args: &[Vec<u8>],
        names: bool,
    ) -> Result<(), ConfigError> {
        match (directive, args) {
            (b"rename-command", [from, to]) => {
                let from = String::from_utf8_lossy(from).to_uppercase();
                self.settings.renamed_commands.insert(from, to.clone());
            }
            (b"config-epoch", [value]) => self.config_epoch = number(value)?,
            (b"leader-epoch", [value]) => self.leader_epoch = number(value)?,
            (b"known-replica" | b"known-slave", [host, port]) => {
                self.replicas.extend(learned(host, port, names)?);
            }
            (b"known-sentinel", [host, port, id]) => {
                let id = RunId::parse(id).ok_or(ConfigError::Id("known-sentinel"))?;
                self.sentinels.extend(learned(host, port, names)?.map(|address| (address, id)));
            }
            (_, [value]) => {
                let setting = setting::find(self.settings.table(), directive, Scope::Files);
                setting.ok_or(ConfigError::Unrecognized)?.read(value)?;
            }
            _ => return Err(ConfigError::Unrecognized),
        }
        Ok(())
    }
}

/// Returns the pass in which a directive is applied: 0 for settings, which affect how addresses are parsed, 1 for
/// groups, and 2 for lines that refer to a group.
fn order(directive: &[u8]) -> u8 {
    match directive {
        b"monitor" => 1,
        b"myid" | b"current-epoch" => 0,
        _ if setting::find(Settings::new().table(), directive, Scope::Files).is_some() => 0,
        _ => 2,
    }
}

/// Parses a group name: UTF-8 without whitespace or control characters.
pub(crate) fn parse_name(name: &[u8]) -> Option<String> {
    let name = std::str::from_utf8(name).ok()?;
    let plain = |c: char| !c.is_whitespace() && !c.is_control();
    let fits = !name.is_empty() && name.len() <= NAME_LEN_MAX && name.chars().all(plain);
    fits.then(|| name.to_owned())
}

fn number(text: &[u8]) -> Result<u64, ConfigError> {
    text_number(text).ok_or(ConfigError::Number)
}

fn address(host: &[u8], port: &[u8], names: bool) -> Result<HostPort, ConfigError> {
    let port = parse_port(port).ok_or(ConfigError::Port)?;
    Ok(HostPort::new(parse_host(host, names).ok_or(ConfigError::Host)?, port))
}

/// Parses the address of a discovered member. A hostname is dropped unless `resolve-hostnames` is enabled: members are
/// discovered again, and a sentinel must be able to start from any state that it has written.
fn learned(host: &[u8], port: &[u8], names: bool) -> Result<Option<HostPort>, ConfigError> {
    let address = address(host, port, true)?;
    Ok(Some(address).filter(|address| names || address.is_numeric()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Millis;

    pub(super) fn lines(text: &str) -> Vec<Line> {
        let line = |line: &str| line.split_whitespace().map(|w| w.as_bytes().to_vec()).collect();
        text.lines().filter(|l| !l.trim().is_empty()).map(line).collect()
    }

    const REDIS_REWRITE: &str = "
        sentinel down-after-milliseconds mymaster 1000
        sentinel myid 94de61466a262747b3ecb1c9172b3285c2b28c7c
        sentinel monitor mymaster 127.0.0.1 7102 2
        sentinel failover-timeout mymaster 10000
        sentinel auth-pass mymaster strong_master_password
        sentinel parallel-syncs mymaster 2
        sentinel rename-command mymaster CONFIG guessme
        sentinel config-epoch mymaster 1
        sentinel leader-epoch mymaster 1
        sentinel current-epoch 1
        sentinel known-replica mymaster 127.0.0.1 7101
        sentinel known-sentinel mymaster 127.0.0.1 7104 6aece6c90e8228a0de7657afdc7a1d93446e15d0
        sentinel sentinel-user x
        sentinel deny-scripts-reconfig no";

    #[test]
    fn file_rewritten_by_redis_round_trips() {
        let config = Config::parse(&lines(REDIS_REWRITE)).unwrap();
        let group = &config.groups["mymaster"];
        assert_eq!(group.primary, HostPort::new("127.0.0.1", 7102));
        assert_eq!(group.settings.down_after, Millis(1000));
        assert_eq!(group.settings.command_name("CONFIG"), b"guessme");
        assert_eq!((group.config_epoch, group.leader_epoch, config.current_epoch), (1, 1, 1));
        assert_eq!(group.replicas, [HostPort::new("127.0.0.1", 7101)]);
        assert_eq!(group.sentinels.len(), 1);
        assert!(!config.settings.deny_scripts_reconfig);
        assert_eq!(Config::parse(&config.to_state().lines).unwrap(), config);
    }

    #[test]
    fn bad_lines_are_refused_with_their_index() {
        let monitor = "sentinel monitor a 127.0.0.1 1 1\n";
        for (text, index, error) in [
            ("sentinel", 0, ConfigError::Unrecognized),
            ("sentinel nonsense a b", 0, ConfigError::UnknownGroup),
            ("sentinel monitor a 127.0.0.1 1 0", 0, ConfigError::Quorum),
            ("sentinel monitor a 127.0.0.1 70000 1", 0, ConfigError::Port),
            ("sentinel monitor a somewhere 1 1", 0, ConfigError::Host),
            ("sentinel myid 12", 0, ConfigError::Id("myid")),
            ("sentinel resolve-hostnames maybe", 0, ConfigError::YesNo("resolve-hostnames")),
            ("sentinel auth-pass b x", 0, ConfigError::UnknownGroup),
        ] {
            assert_eq!(Config::parse(&lines(text)), Err((index, error)), "{text}");
        }
        for (text, error) in [
            ("sentinel monitor a 127.0.0.1 1 1", ConfigError::DuplicateGroup),
            ("sentinel down-after-milliseconds a 0", ConfigError::Time),
            ("sentinel down-after-milliseconds a x", ConfigError::Time),
            ("sentinel parallel-syncs a x", ConfigError::Number),
            ("sentinel known-sentinel a 1.2.3.4 5 6", ConfigError::Id("known-sentinel")),
            ("sentinel nonsense a b", ConfigError::Unrecognized),
        ] {
            let both = lines(&format!("{monitor}{text}"));
            assert_eq!(Config::parse(&both), Err((1, error)), "{text}");
        }
    }
}
