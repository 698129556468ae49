//! The files of one node: `redoubt.conf`, which the node rewrites itself when roles change, and
//! `sentinel-PORT.conf`, in which its sentinel remembers the group.
//!
//! A node is started in its own folder, and no path in its files is absolute, so that the group's folder
//! can be moved. CONFIG REWRITE writes an absolute `dir` all the same: [`NodeFiles::settle`] takes it out
//! again while the node rests. Files of earlier versions say where they lie, and keep that as long as it is
//! true.

use super::papers;
use super::plan::{Moves, Plan, told_address};
use super::shared::Shared;
use crate::sentinel::{configured, remember, remembered};
use base::HostPort;
use conf::{LoadError, LoadRequest, Loaded, Origin, RewriteContext, SentinelState, Settings};
use sentinel::{Config, GroupConfig, Line};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of a node's configuration in its folder.
pub(super) const CONFIG: &str = "redoubt.conf";
/// Where a node finds the settings that all share.
const SHARED: &str = "../shared.conf";
const HEAD: &str =
    "# Written by `redoubt up`; run it by hand, in this folder, with: redoubt server redoubt.conf";
/// How the first line begins that earlier versions have written.
const OLD_HEAD: &str = "# Written by `redoubt up`; run it by hand with: ";
const OWNER_ONLY: u32 = 0o600;
const DOWN_AFTER_MS: u64 = 1_000;
const FAILOVER_TIMEOUT_MS: u64 = 10_000;
/// A node's metrics are at its own port and so many more.
const METRICS_ABOVE: u16 = 10_000;
/// The offset of the metrics port in a cluster, where the bus uses the usual one.
const CLUSTER_METRICS_OFFSET: u16 = 20_000;
/// The default `cluster-node-timeout`.
const NODE_TIMEOUT_MS: u64 = 2_000;

/// What the files of a node say.
#[derive(Debug)]
pub(super) struct NodeFiles {
    folder: PathBuf,
    loaded: Loaded,
}

impl NodeFiles {
    /// Reads them; `None` if there is no such node.
    ///
    /// # Errors
    /// One line.
    pub(super) fn load(folder: &Path) -> Result<Option<NodeFiles>, String> {
        if !folder.join(CONFIG).exists() {
            return Ok(None);
        }
        enter(folder)?;
        let loaded = load(&folder.join(CONFIG))?;
        Ok(Some(NodeFiles { folder: folder.to_owned(), loaded }))
    }

    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.loaded.settings
    }

    pub(super) fn port(&self) -> u16 {
        self.settings().own_port()
    }

    /// Whether the node speaks TLS alone.
    pub(super) fn is_encrypted(&self) -> bool {
        self.settings().port.get() == 0 && self.settings().tls_port.get() > 0
    }

    pub(super) fn sentinel_port(&self) -> u16 {
        u16::try_from(self.settings().sentinel_port.get()).unwrap_or(0)
    }

    /// Where the node shows its metrics when it serves at `port`: where it did, unless that was the usual place.
    fn metrics_port(&self, port: u16) -> u16 {
        let now = u16::try_from(self.settings().metrics_port.get()).unwrap_or(0);
        let is_usual = !self.loaded.says("metrics-port") || now == metrics_port(self.port());
        if is_usual { metrics_port(port) } else { now }
    }

    pub(super) fn bind(&self) -> Vec<String> {
        let text = |word: &Vec<u8>| String::from_utf8_lossy(word).into_owned();
        self.settings().bind.get().iter().map(text).collect()
    }

    /// The address under which the others know the node.
    ///
    /// # Errors
    /// One line: a name that cannot be looked up.
    pub(super) fn host(&self) -> Result<String, String> {
        let announced = self.settings().replica_announce_ip.string();
        if announced.is_empty() { told_address(&self.bind()) } else { Ok(announced) }
    }

    /// Of the server and of its sentinel.
    pub(super) fn passwords(&self) -> (String, String) {
        (self.settings().requirepass.string(), self.settings().sentinel_requirepass.string())
    }

    /// The ACL user of `--user`; empty for the default user. A `masteruser` with a password of its own is the
    /// operator's, and may lack the permissions that `up` requires.
    pub(super) fn user(&self) -> String {
        let settings = self.settings();
        let is_from_option = settings.masterauth.get() == settings.requirepass.get();
        if is_from_option { settings.masteruser.string() } else { String::new() }
    }

    /// The name of the group that its sentinel watches.
    pub(super) fn group_name(&self) -> Option<String> {
        self.loaded.sentinel.iter().find_map(|line| match line.arguments.as_slice() {
            [monitor, name, ..] if monitor.eq_ignore_ascii_case(b"monitor") => {
                Some(String::from_utf8_lossy(name).into_owned())
            }
            _ => None,
        })
    }

    /// What its sentinel knows of the group `name`.
    ///
    /// # Errors
    /// One line.
    pub(super) fn group(&self, name: &str) -> Result<Option<GroupConfig>, String> {
        Ok(self.known()?.groups.get(name).cloned())
    }

    /// What its sentinel knows.
    fn known(&self) -> Result<Config, String> {
        self.remembered()?.map_or_else(|| self.configured(), Ok)
    }

    /// What the sentinel lines of `redoubt.conf` say.
    fn configured(&self) -> Result<Config, String> {
        configured(&self.loaded).map_err(one_line)
    }

    /// What the sentinel remembers, if it has ever run.
    fn remembered(&self) -> Result<Option<Config>, String> {
        let path = self.sentinel_file();
        let known = path.exists().then(|| remembered(&path)).transpose();
        known.map(|known| known.map(|(state, _)| state)).map_err(|error| error.to_string())
    }

    fn sentinel_file(&self) -> PathBuf {
        self.folder.join(format!("sentinel-{}.conf", self.sentinel_port()))
    }

    /// Whether the files say that they lie elsewhere.
    pub(super) fn is_moved(&self) -> bool {
        *self.settings().dir.get() != *self.folder.as_os_str().as_encoded_bytes()
    }

    /// Whether the files go with the folder when it is moved.
    pub(super) fn is_portable(&self) -> bool {
        self.loaded.includes.iter().any(|path| path == Path::new(SHARED))
    }

    /// Whether the node's address, its passwords and its sentinel are as `plan` wants them.
    pub(super) fn are_settled(&self, plan: &Plan, moves: &Moves) -> Result<bool, String> {
        let known = self.known()?;
        let is_same = (plan.is_cluster || moves.is_empty())
            && plan.passwords == self.passwords()
            && plan.user == self.user()
            && plan.is_encrypted == self.is_encrypted();
        Ok(is_same && settled(&known, plan, moves) == known)
    }

    /// Makes the files of node `index`, which rests, say what `plan` wants. `shared` is what all share, if that
    /// is given anew.
    ///
    /// # Errors
    /// One line.
    pub(super) fn settle(
        &self,
        plan: &Plan,
        index: usize,
        moves: &Moves,
        is_portable: bool,
        shared: Option<&Shared>,
    ) -> Result<(), String> {
        let path = self.folder.join(CONFIG);
        let cannot = |error: io::Error| cannot("write", &path, &error);
        let (configured, remembered) = (self.configured()?, self.remembered()?);
        let old_file = self.sentinel_file();
        enter(&self.folder)?;
        if is_portable {
            self.include_shared(shared).map_err(cannot)?;
        }
        // What all share may be another than before.
        let files = NodeFiles { folder: self.folder.clone(), loaded: load(&path)? };
        if is_portable {
            files.forget_folder();
        }
        files.set(plan, index, moves);
        if !plan.passwords.0.is_empty() {
            fs::set_permissions(&path, Permissions::from_mode(OWNER_ONLY)).map_err(cannot)?;
        }
        files.settings().rewrite(&path, &RewriteContext::default()).map_err(cannot)?;
        let wanted = settled(&configured, plan, moves);
        if wanted != configured {
            conf::sentinel_file(&path, &lines(&wanted)).map_err(cannot)?;
        }
        let Some(remembered) = remembered else { return Ok(()) };
        let new_file = files.sentinel_file();
        if old_file != new_file {
            fs::rename(&old_file, &new_file).map_err(cannot)?;
        }
        remember(&new_file, &wanted, &settled(&remembered, plan, moves)).map_err(cannot)
    }

    /// Takes out of a node's files, while it rests, what a rewrite has put there about its folder.
    ///
    /// # Errors
    /// One line.
    pub(super) fn forget_place(folder: &Path) -> Result<(), String> {
        let Some(files) = NodeFiles::load(folder)?.filter(NodeFiles::is_portable) else {
            return Ok(());
        };
        let path = folder.join(CONFIG);
        files.forget_folder();
        let rewritten = files.settings().rewrite(&path, &RewriteContext::default());
        rewritten.map_err(|error| cannot("write", &path, &error))
    }

    /// Lets the node's own file include what all share, and say nothing that `shared` says: a rewrite may have
    /// put there what a client has set.
    fn include_shared(&self, shared: Option<&Shared>) -> io::Result<()> {
        if self.is_portable() && shared.is_none() {
            return Ok(());
        }
        let path = self.folder.join(CONFIG);
        let old = fs::read_to_string(&path)?;
        let is_kept = |line: &&str| shared.is_none_or(|shared| !shared.says(line));
        let mut lines: Vec<&str> = old.lines().filter(is_kept).collect();
        let include = format!("include {SHARED}");
        if !self.is_portable() {
            let has_head = lines.first().is_some_and(|first| first.starts_with(OLD_HEAD));
            lines.splice(..usize::from(has_head), [HEAD, &include]);
        }
        conf::rewrite::file::replace(&path, (lines.join("\n") + "\n").as_bytes())
    }

    /// Takes the folder out of the settings.
    fn forget_folder(&self) {
        let settings = self.settings();
        let own = format!("{}/", settings.dir.string());
        for file in [&settings.pidfile, &settings.logfile] {
            if let Some(name) = file.string().strip_prefix(&own) {
                file.set(Arc::from(name.as_bytes()));
            }
        }
        settings.dir.set(Arc::from(&b"."[..]));
    }

    fn set(&self, plan: &Plan, index: usize, moves: &Moves) {
        let settings = self.settings();
        if !plan.is_cluster {
            self.set_addresses(plan, index, moves);
        }
        if plan.is_encrypted {
            settings.port.set(0);
            settings.tls_port.set(plan.ports[index].0.into());
            let files =
                [&settings.tls_cert_file, &settings.tls_key_file, &settings.tls_ca_cert_file];
            for (setting, (_, path)) in files.into_iter().zip(papers::FILES) {
                setting.set(Arc::from(path.as_bytes()));
            }
            settings.tls_replication.set(true);
            if plan.is_cluster {
                settings.tls_cluster.set(true);
            }
        }
        if plan.changes_passwords {
            let (server, sentinel) = &plan.passwords;
            settings.requirepass.set(Arc::from(server.as_bytes()));
            settings.masteruser.set(Arc::from(plan.user.as_bytes()));
            settings.masterauth.set(Arc::from(server.as_bytes()));
            settings.sentinel_requirepass.set(Arc::from(sentinel.as_bytes()));
        }
    }

    fn set_addresses(&self, plan: &Plan, index: usize, moves: &Moves) {
        let settings = self.settings();
        let (port, sentinel_port) = plan.ports[index];
        settings.metrics_port.set(self.metrics_port(port).into());
        settings.port.set(port.into());
        settings.tls_port.set(0);
        settings.sentinel_port.set(sentinel_port.into());
        let bind: Vec<Vec<u8>> = plan.bind.iter().map(|word| word.clone().into_bytes()).collect();
        settings.bind.set(Arc::new(bind));
        if !moves.is_empty() {
            let announced = if plan.is_here_alone() { "" } else { &plan.host };
            settings.replica_announce_ip.set(Arc::from(announced.as_bytes()));
        }
        if let Some(primary) = settings.replicaof.get() {
            settings.replicaof.set(Some(Arc::new(moves.server(&primary))));
        }
    }
}

/// Writes the configuration of a node that is new. `group` is what the other nodes know of the group, if
/// it has run before. The settings in `shared` replace the defaults of `up`.
///
/// # Errors
/// One line.
pub(super) fn create(
    folder: &Path,
    plan: &Plan,
    index: usize,
    group: Option<&GroupConfig>,
    shared: Option<&Shared>,
) -> Result<(), String> {
    let port = plan.ports[index].0;
    let mut text =
        format!("{HEAD}\ninclude {SHARED}\ndir .\npidfile redoubt.pid\nlogfile redoubt.log\n");
    let mut say = |words: &[&str]| {
        text.push_str(&conf::line(words));
        text.push('\n');
    };
    let is_shared = |name: &str| shared.is_some_and(|shared| shared.says(name));
    let port_text = port.to_string();
    if plan.is_encrypted {
        say(&["port", "0"]);
        say(&["tls-port", &port_text]);
        say(&["tls-replication", "yes"]);
        for (setting, path) in papers::FILES {
            say(&[setting, path]);
        }
    } else {
        say(&["port", &port_text]);
    }
    say(&[vec!["bind"], plan.bind.iter().map(String::as_str).collect()].concat());
    if !plan.passwords.0.is_empty() {
        say(&["requirepass", &plan.passwords.0]);
        say(&["masterauth", &plan.passwords.0]);
    }
    if !plan.user.is_empty() {
        say(&["masteruser", &plan.user]);
    }
    if !is_shared("repl-diskless-sync-delay") {
        say(&["repl-diskless-sync-delay", "0"]);
    }
    if plan.is_cluster {
        say(&["metrics-port", &port.checked_add(CLUSTER_METRICS_OFFSET).unwrap_or(0).to_string()]);
        say(&["cluster-enabled", "yes"]);
        say(&["cluster-config-file", "nodes.conf"]);
        if plan.down_after.is_some() || !is_shared("cluster-node-timeout") {
            say(&["cluster-node-timeout", &plan.down_after.unwrap_or(NODE_TIMEOUT_MS).to_string()]);
        }
        if plan.is_encrypted {
            say(&["tls-cluster", "yes"]);
        }
    } else {
        say(&["metrics-port", &metrics_port(port).to_string()]);
        add_group_directives(&mut say, plan, index, group);
    }
    fs::create_dir_all(folder).map_err(|error| cannot("make", folder, &error))?;
    let path = folder.join(CONFIG);
    conf::rewrite::file::replace(&path, text.as_bytes())
        .map_err(|error| cannot("write", &path, &error))
}

/// Adds the replication and Sentinel directives of a new node of a group.
fn add_group_directives(
    add: &mut impl FnMut(&[&str]),
    plan: &Plan,
    index: usize,
    group: Option<&GroupConfig>,
) {
    let (port, sentinel_port) = plan.ports[index];
    let first = HostPort::new(plan.host.clone(), plan.ports[0].0);
    let primary = group.map_or(&first, |group| &group.primary);
    let known = |of: fn(&GroupConfig) -> u64| group.map(of);
    let down_after = plan.down_after.or_else(|| known(|group| group.settings.down_after.0));
    let timeout =
        plan.failover_timeout.or_else(|| known(|group| group.settings.failover_timeout.0));
    let name = plan.name.as_str();
    if !plan.is_here_alone() {
        add(&["replica-announce-ip", &plan.host]);
    }
    if *primary != HostPort::new(plan.host.clone(), port) {
        add(&["replicaof", &primary.host, &primary.port.to_string()]);
    }
    add(&["sentinel-port", &sentinel_port.to_string()]);
    let (server, sentinel) = (plan.passwords.0.as_str(), plan.passwords.1.as_str());
    if !sentinel.is_empty() {
        add(&["sentinel-requirepass", sentinel]);
    }
    let (at, quorum) = (primary.port.to_string(), plan.quorum().to_string());
    add(&["sentinel", "monitor", name, &primary.host, &at, &quorum]);
    let times = [
        ("down-after-milliseconds", down_after.unwrap_or(DOWN_AFTER_MS)),
        ("failover-timeout", timeout.unwrap_or(FAILOVER_TIMEOUT_MS)),
    ];
    for (option, time) in times {
        add(&["sentinel", option, name, &time.to_string()]);
    }
    add(&["sentinel", "fast-failover", name, "yes"]);
    add(&["sentinel", "parallel-syncs", name, "1"]);
    if !server.is_empty() {
        add(&["sentinel", "auth-pass", name, server]);
    }
    if !plan.user.is_empty() {
        add(&["sentinel", "auth-user", name, &plan.user]);
    }
}

/// Where the node at `port` usually shows its metrics; 0, which is nowhere, if that is no port.
fn metrics_port(port: u16) -> u16 {
    port.checked_add(METRICS_ABOVE).unwrap_or(0)
}

/// Goes to `folder`: what a file includes is looked for where its node is started.
pub(super) fn enter(folder: &Path) -> Result<(), String> {
    std::env::set_current_dir(folder).map_err(|error| cannot("use", folder, &error))
}

/// Reads a configuration.
///
/// # Errors
/// One line that says where the mistake is.
pub(super) fn load(path: &Path) -> Result<Loaded, String> {
    let request = LoadRequest { path: Some(path.to_owned()), ..LoadRequest::default() };
    Settings::load(&request).map_err(one_line)
}

fn one_line(error: LoadError) -> String {
    match error {
        LoadError::Line { origin: Origin::File(path), line_number, line, reason } => {
            format!("{}, line {line_number}, '{line}': {reason}", path.display())
        }
        LoadError::Open { path, source } => cannot("read", &path, &source),
        error @ LoadError::Line { .. } => error.to_string(),
    }
}

/// What could not be done with a file, in one line.
pub(super) fn cannot(what: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {what} {}: {}", path.display(), base::reason(error))
}

/// `config` as the lines of a file that its user could have written: epochs stand in the sentinel's own.
fn lines(config: &Config) -> SentinelState {
    let is_set = |line: &&Line| !line.get(1).is_some_and(|option| option.ends_with(b"-epoch"));
    let texts = |lines: &[Line]| lines.iter().filter(is_set).map(|line| conf::line(line)).collect();
    let state = config.to_state();
    SentinelState { lines: texts(&state.lines), usual: texts(&state.usual) }
}

/// `config` as `plan` wants it.
fn settled(config: &Config, plan: &Plan, moves: &Moves) -> Config {
    let mut config = config.clone();
    let Some(group) = config.groups.get_mut(&plan.name) else { return config };
    group.primary = moves.server(&group.primary);
    for replica in &mut group.replicas {
        *replica = moves.server(replica);
    }
    for (sentinel, _) in &mut group.sentinels {
        *sentinel = moves.sentinel(sentinel);
    }
    if plan.changes_passwords {
        group.settings.auth_user = plan.user.clone().into_bytes();
        group.settings.auth_pass = plan.passwords.0.clone().into_bytes();
    }
    if plan.adds_nodes {
        group.settings.quorum = plan.quorum();
    }
    if let Some(time) = plan.down_after {
        group.settings.down_after = base::Millis(time);
    }
    if let Some(time) = plan.failover_timeout {
        group.settings.failover_timeout = base::Millis(time);
    }
    config
}
