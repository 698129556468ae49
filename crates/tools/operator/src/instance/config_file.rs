//! Generates the configuration file of a server or a witness: the user's settings, followed by those that the group
//! requires.

use super::files::MountedFiles;
use super::options::Options;
use super::passwords::{Credentials, Passwords};
use super::paths::Paths;
use super::sentinels::Sentinels;
use super::settings::ValidSettings;
use super::upstream::alias;
use super::{bridge, forwarding, previous_run};
use crate::facts::SENTINEL_PORT;
use base::HostPort;

const HEAD: &str = "\
# Written by redoubt-operator at each start. What you change here is lost: change the manifest.
";
/// The role that a pod starts in.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StartupRole {
    /// The primary that the sentinel initially monitors.
    pub(super) watches: Option<HostPort>,
    /// The primary that the server replicates from.
    pub(super) follows: Option<HostPort>,
    /// The epoch in which the server starts as the primary. It is higher than all earlier epochs.
    pub(super) epoch: Option<u64>,
    /// The password of the primary, if the primary belongs to an upstream group.
    pub(super) password: Option<String>,
    /// The server was the primary when it last ran, so the Service may still route clients to it.
    pub(super) was_primary: bool,
}

/// The inputs from which the files are generated.
#[derive(Clone, Copy, Debug)]
pub(super) struct Writer<'a> {
    pub(super) mounted: &'a MountedFiles,
    pub(super) options: &'a Options,
    pub(super) paths: &'a Paths,
    pub(super) passwords: &'a Passwords,
    /// The DNS name of this pod.
    pub(super) host: &'a str,
    pub(super) startup_role: &'a StartupRole,
}

/// The lines of a configuration file.
#[derive(Debug, Default)]
struct Lines(String);

impl Lines {
    fn add(&mut self, args: &[&str]) {
        self.0.push_str(&conf::line(args));
        self.0.push('\n');
    }
}

impl Writer<'_> {
    /// Returns the configuration file of a server.
    pub(super) fn server(&self, valid: &ValidSettings) -> String {
        let facts = &self.mounted.facts;
        let mut lines = Lines(format!("{HEAD}{}", valid.text));
        self.common(&mut lines, facts.port);
        lines.add(&["aclfile", &self.paths.acl_file().to_string_lossy()]);
        if self.paths.key_file().exists() {
            lines.add(&["encryption-key-file", &self.paths.key_file().to_string_lossy()]);
        }
        if !self.passwords.required.is_empty() {
            lines.add(&["requirepass", &self.passwords.required]);
        }
        let (login, known_as) = match self.startup_role.password.clone() {
            Some(password) => (Credentials { user: "", password }, alias(&self.options.pod)),
            None => (self.passwords.peer_login(facts), self.host.to_owned()),
        };
        for (name, value) in [("masteruser", login.user), ("masterauth", &login.password)] {
            if !value.is_empty() {
                lines.add(&[name, value]);
            }
        }
        if self.startup_role.was_primary {
            for name in forwarding::SETTINGS {
                lines.add(&[name, "yes"]);
            }
        }
        if let Some(name) = previous_run::append_file_name(self.paths, &valid.values) {
            lines.add(&["appendfilename", &name]);
        }
        lines.add(&["replica-announce-ip", &known_as]);
        if facts.is_lossless {
            lines.add(&["lossless", "yes"]);
        }
        if let Some(link) = facts.region.as_ref().filter(|link| !link.standby_of.is_empty()) {
            // A new server must not accept writes until the `region` thread reaches it.
            lines.add(&["standby-of", &link.standby_of]);
        }
        if facts.is_sharded {
            lines.add(&["cluster-enabled", "yes"]);
            lines.add(&["cluster-config-file", "nodes.conf"]);
            lines.add(&["cluster-announce-hostname", self.host]);
            if let Some(ip) = self.options.ip {
                lines.add(&["cluster-announce-ip", &ip.to_string()]);
            }
            return lines.0;
        }
        if let Some(HostPort { host, port }) = &self.startup_role.follows {
            lines.add(&["replicaof", host, &port.to_string()]);
        }
        lines.add(&["sentinel-port", &SENTINEL_PORT.to_string()]);
        lines.add(&["fence-isolated-primary", "yes"]);
        self.sentinel(&mut lines);
        lines.0
    }

    /// Returns the configuration file of a witness.
    pub(super) fn witness(&self, valid: &ValidSettings) -> String {
        let mut lines = Lines(format!("{HEAD}sentinel-open-discovery yes\n"));
        // Clients reach any sentinel of the group, so a witness is protected like the embedded ones.
        for line in valid.text.lines().filter(|line| applies_to_witness(line)) {
            lines.0.extend([line, "\n"]);
        }
        self.common(&mut lines, SENTINEL_PORT);
        lines.add(&["protected-mode", "no"]);
        lines.add(&["aclfile", &self.paths.acl_file().to_string_lossy()]);
        self.sentinel(&mut lines);
        lines.0
    }

    /// Adds the data directory, the listening address and the TLS settings.
    fn common(&self, lines: &mut Lines, port: u16) {
        lines.add(&["dir", &self.paths.data().to_string_lossy()]);
        let bridged = self.options.ip.filter(|_| self.mounted.facts.has_bridge);
        if let Some(ip) = bridged.map(bridge::server_address).or(self.options.own_address()) {
            // The agent and the sidecars connect over IPv4.
            let ipv4 = (bridged.is_some() && ip.is_ipv6()).then_some("127.0.0.1");
            lines.add(&["bind", &ip.to_string()].into_iter().chain(ipv4).collect::<Vec<_>>());
        }
        let port = port.to_string();
        let Some(tls) = &self.mounted.facts.tls else {
            lines.add(&["port", &port]);
            return;
        };
        let plain = if port == SENTINEL_PORT.to_string() { None } else { tls.plain_port };
        lines.add(&["port", &plain.unwrap_or(0).to_string()]);
        lines.add(&["tls-port", &port]);
        for (name, file) in [
            ("tls-cert-file", "tls.crt"),
            ("tls-key-file", "tls.key"),
            ("tls-ca-cert-file", "ca.crt"),
        ] {
            lines.add(&[name, &self.paths.tls(file).to_string_lossy()]);
        }
        lines.add(&["tls-replication", "yes"]);
        lines.add(&["tls-cluster", "yes"]);
    }

    /// Adds the sentinel's initial configuration. The sentinel stores later state in its own file, which takes
    /// precedence unless these lines change.
    fn sentinel(&self, lines: &mut Lines) {
        let facts = &self.mounted.facts;
        let name = facts.name.as_str();
        lines.add(&["sentinel", "resolve-hostnames", "yes"]);
        lines.add(&["sentinel", "announce-hostnames", "yes"]);
        lines.add(&["sentinel", "announce-ip", self.host]);
        let Some(HostPort { host, port }) = &self.startup_role.watches else { return };
        let quorum = facts.quorum.max(1).to_string();
        lines.add(&["sentinel", "monitor", name, host, &port.to_string(), &quorum]);
        let login = self.passwords.peer_login(facts);
        for (option, value) in [("auth-user", login.user), ("auth-pass", &login.password)] {
            if !value.is_empty() {
                lines.add(&["sentinel", option, name, value]);
            }
        }
        for (option, value) in Sentinels::read(facts).settings {
            let mut args = vec!["sentinel", &option, name];
            args.extend(value.split_whitespace());
            lines.add(&args);
        }
        // List the replicas so that they are known even if the primary fails before it is queried for them. The primary
        // omits the list, because it starts alone and would wait for them.
        let others = facts.servers.iter().filter(|peer| self.host != host && peer.host != *host);
        for peer in others {
            let port = facts.port.to_string();
            lines.add(&["sentinel", "known-replica", name, &peer.host, &port]);
        }
        if let Some(epoch) = self.startup_role.epoch.filter(|epoch| *epoch > 0) {
            let epoch = epoch.to_string();
            lines.add(&["sentinel", "config-epoch", name, &epoch]);
            lines.add(&["sentinel", "current-epoch", &epoch]);
        }
    }
}

/// Returns whether a line of the settings also configures a witness.
pub(super) fn applies_to_witness(line: &str) -> bool {
    let line = line.trim().to_ascii_lowercase();
    ["tls-", "sentinel-open-discovery", "log-format", "log-timestamp-format"]
        .iter()
        .any(|start| line.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{Facts, Peer, TlsFacts};
    use conf::{LoadRequest, Loaded, Settings};
    use sentinel::Config;
    use std::ffi::OsString;
    use std::path::Path;

    fn options() -> Options {
        Options {
            root: "/".into(),
            old_password: base::Millis(0),
            pod: "db-0".to_owned(),
            ip: Some([10, 0, 0, 7].into()),
            namespace: None,
            memory_limit: None,
        }
    }

    fn written(facts: Facts, startup_role: &StartupRole) -> (Loaded, String) {
        let facts = Facts { name: "m".to_owned(), port: 6379, quorum: 2, ..facts };
        let mounted = MountedFiles {
            facts,
            settings: "port 1\nmaxmemory 1gb\nnonsense\n".to_owned(),
            password: "a \"b".to_owned(),
            ..MountedFiles::default()
        };
        let passwords = Passwords::new("old", "old", &mounted.password);
        let writer = Writer {
            mounted: &mounted,
            options: &options(),
            paths: &Paths::new(Path::new("/")),
            passwords: &passwords,
            host: "db-0.db",
            startup_role,
        };
        let text = writer.server(&ValidSettings::read(&mounted));
        let request = LoadRequest { stdin: Some(text.clone()), ..LoadRequest::default() };
        (Settings::load(&request).unwrap(), text)
    }

    fn sentinel_config(loaded: &Loaded) -> Config {
        let word = || b"sentinel".to_vec();
        let lines = loaded.sentinel.iter();
        let lines: Vec<_> =
            lines.map(|line| [vec![word()], line.arguments.clone()].concat()).collect();
        Config::parse(&lines).unwrap()
    }

    #[test]
    fn group_settings_override_user_settings() {
        let primary = HostPort::new("db-1.db", 6379);
        let watches = Some(primary.clone());
        let follows = Some(primary.clone());
        let sentinel_settings = [("Down-After-Milliseconds", "700"), ("parallel-syncs", "x")];
        let sentinel_settings =
            sentinel_settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let peer = |at| Peer { name: format!("db-{at}"), host: format!("db-{at}.db") };
        let facts =
            Facts { sentinel_settings, servers: (0..3).map(peer).collect(), ..Facts::default() };
        let (loaded, _) =
            written(facts, &StartupRole { watches, follows, ..StartupRole::default() });
        let settings = &loaded.settings;
        assert_eq!((settings.port.get(), settings.maxmemory.get()), (6379, 1 << 30));
        assert_eq!(settings.replicaof.get().as_deref(), Some(&primary));
        assert_eq!(
            (settings.requirepass.string(), settings.masterauth.string()),
            ("old".into(), "old".into())
        );
        let config = sentinel_config(&loaded);
        let group = &config.groups["m"];
        assert_eq!((&group.primary, group.settings.quorum), (&primary, 2));
        assert_eq!(group.settings.down_after, base::Millis(700));
        assert_eq!(group.settings.auth_pass, b"old");
        assert_eq!(config.settings.announce_ip, "db-0.db");
        let replicas = ["db-0.db", "db-2.db"].map(|host| HostPort::new(host, 6379));
        assert_eq!(group.replicas, replicas);
    }

    #[test]
    fn restarted_group_uses_a_later_epoch() {
        let own = Some(HostPort::new("db-0.db", 6379));
        let startup_role = StartupRole { watches: own, epoch: Some(8), ..StartupRole::default() };
        let (loaded, _) = written(Facts::default(), &startup_role);
        let config = sentinel_config(&loaded);
        assert_eq!((config.groups["m"].config_epoch, config.current_epoch), (8, 8));
    }

    #[test]
    fn a_cluster_has_no_sentinels_and_tls_no_plain_port() {
        let facts = Facts {
            is_sharded: true,
            tls: Some(TlsFacts { plain_port: None }),
            ..Facts::default()
        };
        let (loaded, _) = written(facts, &StartupRole::default());
        let settings = &loaded.settings;
        assert!(settings.cluster_enabled.get() && loaded.sentinel.is_empty());
        assert_eq!((settings.port.get(), settings.tls_port.get()), (0, 6379));
        assert_eq!(settings.cluster_announce_ip.string(), "10.0.0.7");
        assert_eq!(settings.cluster_preferred_endpoint_type.get(), conf::EndpointType::Hostname);
        assert_eq!(OsString::from(settings.tls_key_file.string()), "/data/redoubt.tls/tls.key");
    }

    /// Clients query any sentinel of a group without presenting a certificate.
    #[test]
    fn witness_has_the_client_certificate_policy_of_embedded_sentinels() {
        let tls = Some(TlsFacts::default());
        let facts = Facts { name: "m".to_owned(), tls, ..Facts::default() };
        let mounted = MountedFiles { facts, ..MountedFiles::default() };
        let writer = Writer {
            mounted: &mounted,
            options: &options(),
            paths: &Paths::new(Path::new("/")),
            passwords: &Passwords::default(),
            host: "db-0.db",
            startup_role: &StartupRole::default(),
        };
        let asks = "tls-auth-clients optional\n";
        let valid = ValidSettings::read(&mounted);
        assert!(valid.text.contains(asks) && writer.witness(&valid).contains(asks));
    }
}
