//! Subcommands that change the monitoring configuration: MONITOR, REMOVE, RESET, SET and CONFIG.
//!
//! SET and CONFIG SET validate all pairs before they apply any, so a rejected command has no effect. Redis applies the
//! pairs that precede the invalid one.

use super::{ErrorReply, printable};
use crate::action::{Level, Reply};
use crate::config::{GROUPS_MAX, GroupConfig, parse_name};
use crate::instance::InstanceId;
use crate::machine::Sentinel;
use crate::setting::{self, Scope, Setting, Value, text_number};
use crate::settings::{GroupSettings, RENAME_COMMAND, Settings};
use base::RunId;
use base::host_port::{HostPort, parse_host};
use base::{Millis, glob};

/// A setting that has a different name in Valkey.
const REBOOT: &str = "master-reboot-down-after-period";
const VALKEYS_REBOOT: &str = "primary-reboot-down-after-period";
const SCRIPTS_DENIED: &str = "ERR Reconfiguration of scripts path is denied for security reasons. \
    Check the deny-scripts-reconfig configuration directive in your Sentinel configuration";

impl Sentinel {
    pub(super) fn monitor(&mut self, args: &[Vec<u8>], now: Millis) -> Result<Reply, ErrorReply> {
        let quorum: i64 = text_number(&args[3]).ok_or("ERR Invalid quorum")?;
        let port: i64 = text_number(&args[2]).ok_or("ERR Invalid port")?;
        let quorum = u32::try_from(quorum).ok().filter(|&quorum| quorum > 0);
        let quorum = quorum.ok_or("ERR Quorum must be 1 or greater.")?;
        let host = parse_host(&args[1], self.settings.resolve_hostnames)
            .ok_or("ERR Invalid IP address or hostname specified")?;
        let port = u16::try_from(port).ok().filter(|&port| port != 0);
        let port = port.ok_or("ERR Invalid port number")?;
        let name = parse_name(&args[0]).ok_or("ERR Invalid master name")?;
        if self.groups.contains_key(&name) {
            return Err("ERR Duplicate master name.".to_owned());
        }
        if self.groups.len() >= GROUPS_MAX {
            return Err("ERR Too many masters".to_owned());
        }
        let config = GroupConfig {
            name: name.clone(),
            primary: HostPort::new(host, port),
            settings: GroupSettings::new(quorum, &self.periods),
            config_epoch: 0,
            leader_epoch: 0,
            replicas: Vec::new(),
            sentinels: Vec::new(),
        };
        self.add_group(config, now);
        self.persist();
        self.announce_monitor(&name);
        Ok(Reply::ok())
    }

    pub(super) fn remove(&mut self, name: &[u8]) -> Result<Reply, ErrorReply> {
        let (name, group) = self.group_named(name)?;
        let name = name.clone();
        let primary = group.primary;
        self.event(Level::Warning, "-monitor", primary);
        self.remove_group(&name);
        self.persist();
        Ok(Reply::ok())
    }

    /// Removes one stopped sentinel. Unlike a reset, this never leaves the group without its replicas and voters.
    pub(super) fn forget(
        &mut self,
        name: &[u8],
        id: &[u8],
        now: Millis,
    ) -> Result<Reply, ErrorReply> {
        let (_, group) = self.group_named(name)?;
        let found = RunId::parse(id).and_then(|id| Some((id, *group.sentinels.get(&id)?)));
        let (id, peer) = found.ok_or("ERR No such sentinel with that run ID")?;
        if self.at(peer).down_since.is_none() {
            return Err("ERR Cannot forget a sentinel that is not down; stop it first".into());
        }
        self.event(Level::Notice, "-sentinel", peer);
        self.remove_peer(id, now);
        self.persist();
        Ok(Reply::ok())
    }

    pub(super) fn reset_matching(&mut self, pattern: &[u8], now: Millis) -> Reply {
        let matching = |name: &&String| glob::matches(pattern, name.as_bytes(), false);
        let names: Vec<String> = self.groups.keys().filter(matching).cloned().collect();
        for name in &names {
            self.reset_group(name, now);
        }
        Reply::Integer(i64::try_from(names.len()).unwrap_or(i64::MAX))
    }

    pub(super) fn set(&mut self, args: &[Vec<u8>]) -> Result<Reply, ErrorReply> {
        let (name, group) = self.group_named(&args[0])?;
        let name = name.clone();
        let primary = group.primary;
        let mut settings = group.settings.clone();
        let mut changes: Vec<String> = Vec::new();
        let mut rest = &args[1..];
        while let Some(option) = rest.first() {
            let option = printable(option).to_lowercase();
            let (used, shown) = self.set_one(&mut settings, &option, &rest[1..])?;
            changes.push(format!("{option} {shown}"));
            rest = &rest[1 + used..];
        }
        if let Some(group) = self.groups.get_mut(&name) {
            let auth_changed = group.settings.auth_pass != settings.auth_pass
                || group.settings.auth_user != settings.auth_user;
            group.settings = settings;
            let servers: Vec<InstanceId> =
                group.replicas.values().copied().chain([primary]).collect();
            for id in servers.into_iter().filter(|_| auth_changed) {
                self.close_links(id);
            }
        }
        self.persist();
        for change in changes {
            let text = format!("{} {change}", self.describe(primary));
            self.announce(&name, Level::Warning, "+set", text);
        }
        Ok(Reply::ok())
    }

    /// Applies one option. Returns the number of values consumed and their text for the `+set` event.
    fn set_one(
        &self,
        settings: &mut GroupSettings,
        option: &str,
        values: &[Vec<u8>],
    ) -> Result<(usize, String), ErrorReply> {
        let unknown =
            || format!("ERR Unknown option or number of arguments for SENTINEL SET '{option}'");
        let value = values.first().ok_or_else(unknown)?;
        let invalid =
            || format!("ERR Invalid argument '{}' for SENTINEL SET '{option}'", printable(value));
        if option == RENAME_COMMAND {
            let to = values.get(1).ok_or_else(unknown)?;
            settings.rename(value, to).ok_or_else(invalid)?;
            return Ok((2, format!("{} {}", printable(value), printable(to))));
        }
        let name = if option == VALKEYS_REBOOT { REBOOT } else { option };
        let mut setting = setting::find(settings.table(), name.as_bytes(), Scope::Commands)
            .ok_or_else(unknown)?;
        if let Value::Script(_, purpose) = setting.value {
            if self.settings.deny_scripts_reconfig {
                return Err(SCRIPTS_DENIED.to_owned());
            }
            // The next startup would reject a configuration file with this path.
            if !value.is_empty() && self.can_run.is_some_and(|can_run| !can_run(value)) {
                return Err(format!("ERR {purpose} script seems non existing or non executable"));
            }
        }
        setting.set(value).ok_or_else(invalid)?;
        let is_secret = matches!(setting.value, Value::Secret(_));
        Ok((1, if is_secret { "******".to_owned() } else { printable(value) }))
    }

    pub(super) fn global_config(&mut self, args: &[Vec<u8>]) -> Result<Reply, ErrorReply> {
        match args[0].to_ascii_lowercase().as_slice() {
            b"get" => Ok(self.config_get(&args[1..])),
            b"set" if args.len() >= 3 => self.config_set(&args[1..]),
            _ => Err("ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / \
                      SET <param> <value> [<param> <value> ...] are supported."
                .to_owned()),
        }
    }

    fn config_get(&self, patterns: &[Vec<u8>]) -> Reply {
        let mut settings = self.settings.clone();
        let wanted = |setting: &Setting<'_>| {
            let matches = |pattern: &Vec<u8>| glob::matches(pattern, setting.name.as_bytes(), true);
            setting.scope != Scope::Files && patterns.iter().any(matches)
        };
        let shown = |setting: Setting<'_>| (Reply::bulk(setting.name), Reply::Bulk(setting.text()));
        Reply::Map(settings.table().into_iter().filter(wanted).map(shown).collect())
    }

    fn config_set(&mut self, pairs: &[Vec<u8>]) -> Result<Reply, ErrorReply> {
        let mut settings = self.settings.clone();
        for pair in pairs.chunks(2) {
            let Some(value) = pair.get(1) else {
                let option = printable(&pair[0]);
                return Err(format!("ERR Missing argument '{option}' value"));
            };
            config_set_one(&mut settings, &pair[0], value)?;
        }
        let credentials = settings.sentinel_user != self.settings.sentinel_user
            || settings.sentinel_pass != self.settings.sentinel_pass;
        self.settings = settings;
        if credentials {
            let peers = self.groups.values().flat_map(|group| group.sentinels.values());
            let peers: Vec<InstanceId> = peers.copied().collect();
            for peer in peers {
                self.close_links(peer);
            }
        }
        self.persist();
        Ok(Reply::ok())
    }
}

fn config_set_one(settings: &mut Settings, option: &[u8], value: &[u8]) -> Result<(), ErrorReply> {
    let option = printable(option).to_lowercase();
    let mut setting = setting::find(settings.table(), option.as_bytes(), Scope::Commands)
        .ok_or_else(|| format!("ERR Invalid argument '{option}' to SENTINEL CONFIG SET"))?;
    setting.set(value).ok_or_else(|| {
        let value = printable(value);
        format!("ERR Invalid value '{value}' to SENTINEL CONFIG SET '{option}'")
    })
}
