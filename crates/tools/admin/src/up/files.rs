//! The configuration files of one node: `redoubt.conf`, which the node rewrites when roles change, and
//! `sentinel-PORT.conf`, in which its sentinel stores the state of the group.
//!
//! A node runs in its own directory and its files contain no absolute paths, so the group directory can be moved.
//! `CONFIG REWRITE` does write an absolute `dir`; [`NodeFiles::apply_plan`] removes it while the node is stopped. Files
//! from earlier versions contain absolute paths, which are preserved as long as they are correct.

use super::certificates;
use super::plan::{AddressChanges, Plan, announced_address};
use super::shared::SharedConfig;
use base::HostPort;
use conf::{LoadError, LoadRequest, Loaded, Origin, RewriteContext, SentinelState, Settings};
use placement::Rules;
use sentinel::{Config, GroupConfig, Line};
use server::sentinel::{configured, remember, remembered};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of the configuration file in a node's directory.
pub(super) const CONFIG: &str = "redoubt.conf";
/// The path of the shared configuration, relative to a node's directory.
const SHARED: &str = "../shared.conf";
const HEAD: &str =
    "# Written by `redoubt up`; run it by hand, in this folder, with: redoubt server redoubt.conf";
/// The prefix of the first line that earlier versions wrote.
const OLD_HEAD: &str = "# Written by `redoubt up`; run it by hand with: ";
const OWNER_ONLY: u32 = 0o600;
const DOWN_AFTER_MS: u64 = 1_000;
const FAILOVER_TIMEOUT_MS: u64 = 10_000;
/// The offset of a node's metrics port from its server port.
const METRICS_OFFSET: u16 = 10_000;
/// The offset of the metrics port in a cluster, where the bus uses the default offset.
const CLUSTER_METRICS_OFFSET: u16 = 20_000;
/// The default `cluster-node-timeout`.
const NODE_TIMEOUT_MS: u64 = 2_000;

/// The parsed configuration of a node.
#[derive(Debug)]
pub(super) struct NodeFiles {
    directory: PathBuf,
    loaded: Loaded,
}

impl NodeFiles {
    /// Reads the files in `directory`. Returns `None` if the node does not exist.
    ///
    /// # Errors
    /// Returns an error if the configuration cannot be read or is invalid.
    pub(super) fn load(directory: &Path) -> Result<Option<NodeFiles>, String> {
        if !directory.join(CONFIG).exists() {
            return Ok(None);
        }
        enter(directory)?;
        let loaded = load(&directory.join(CONFIG))?;
        Ok(Some(NodeFiles { directory: directory.to_owned(), loaded }))
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.loaded.settings
    }

    pub(super) fn port(&self) -> u16 {
        self.settings().own_port()
    }

    /// Returns whether the node accepts only TLS connections.
    pub(super) fn is_encrypted(&self) -> bool {
        self.settings().port.get() == 0 && self.settings().tls_port.get() > 0
    }

    /// Returns whether the node starts in lossless mode.
    pub(super) fn is_lossless(&self) -> bool {
        self.settings().lossless.get()
    }

    /// Returns whether the node is a voter, which it remains whatever its configuration specifies.
    pub(super) fn is_voter(&self) -> bool {
        self.directory.join("redoubt.vote").exists()
    }

    pub(super) fn sentinel_port(&self) -> u16 {
        u16::try_from(self.settings().sentinel_port.get()).unwrap_or(0)
    }

    /// Returns the number of databases with which a cluster node was created.
    pub(super) fn initial_databases(&self) -> u16 {
        u16::try_from(self.settings().cluster_initial_databases.get()).unwrap_or(u16::MAX)
    }

    /// Returns the placement rules with which a cluster node was created.
    pub(super) fn initial_rules(&self) -> Rules {
        // The setting has been validated.
        Rules::from_arguments(&self.settings().cluster_initial_placement_rules.get())
            .unwrap_or_default()
    }

    /// Returns the port of the endpoint, or 0.
    pub(super) fn endpoint_port(&self) -> u16 {
        let settings = self.settings();
        u16::try_from(settings.endpoint_port.get().max(settings.endpoint_tls_port.get()))
            .unwrap_or(0)
    }

    /// Returns the metrics port for the new server port `port`. A non-default metrics port is preserved.
    fn metrics_port(&self, port: u16) -> u16 {
        let now = u16::try_from(self.settings().metrics_port.get()).unwrap_or(0);
        let is_default = !self.loaded.is_set("metrics-port") || now == metrics_port(self.port());
        if is_default { metrics_port(port) } else { now }
    }

    pub(super) fn bind(&self) -> Vec<String> {
        let text = |word: &Vec<u8>| String::from_utf8_lossy(word).into_owned();
        self.settings().bind.get().iter().map(text).collect()
    }

    /// Returns the address that the other nodes use for this node.
    ///
    /// # Errors
    /// Returns an error if the host name cannot be resolved.
    pub(super) fn host(&self) -> Result<String, String> {
        let announced = self.settings().replica_announce_ip.string();
        if announced.is_empty() { announced_address(&self.bind()) } else { Ok(announced) }
    }

    /// Returns the passwords of the server and of its sentinel.
    pub(super) fn passwords(&self) -> (String, String) {
        (self.settings().requirepass.string(), self.settings().sentinel_requirepass.string())
    }

    /// Returns the ACL user from `--user`, or an empty string for the default user. A `masteruser` with a separate
    /// password was configured manually, and may not have the permissions that `up` requires.
    pub(super) fn user(&self) -> String {
        let settings = self.settings();
        let is_from_option = settings.masterauth.get() == settings.requirepass.get();
        if is_from_option { settings.masteruser.string() } else { String::new() }
    }

    /// Returns the name of the group that the node's sentinel monitors.
    pub(super) fn group_name(&self) -> Option<String> {
        self.loaded.sentinel.iter().find_map(|line| match line.arguments.as_slice() {
            [monitor, name, ..] if monitor.eq_ignore_ascii_case(b"monitor") => {
                Some(String::from_utf8_lossy(name).into_owned())
            }
            _ => None,
        })
    }

    /// Returns the sentinel's configuration of the group `name`.
    ///
    /// # Errors
    /// Returns an error if the sentinel configuration cannot be read or is invalid.
    pub(super) fn group(&self, name: &str) -> Result<Option<GroupConfig>, String> {
        Ok(self.known()?.groups.get(name).cloned())
    }

    /// Returns the sentinel's saved state, or its initial configuration if it has never run.
    fn known(&self) -> Result<Config, String> {
        self.remembered()?.map_or_else(|| self.configured(), Ok)
    }

    /// Parses the `sentinel` directives of `redoubt.conf`.
    fn configured(&self) -> Result<Config, String> {
        configured(&self.loaded).map_err(one_line)
    }

    /// Reads the sentinel's saved state, if it has ever run.
    fn remembered(&self) -> Result<Option<Config>, String> {
        let path = self.sentinel_file();
        let known = path.exists().then(|| remembered(&path)).transpose();
        known.map(|known| known.map(|(state, _)| state)).map_err(|error| error.to_string())
    }

    fn sentinel_file(&self) -> PathBuf {
        self.directory.join(format!("sentinel-{}.conf", self.sentinel_port()))
    }

    /// Returns whether `dir` in the configuration differs from the node's actual directory.
    pub(super) fn is_moved(&self) -> bool {
        *self.settings().dir.get() != *self.directory.as_os_str().as_encoded_bytes()
    }

    /// Returns whether the files remain valid when the directory is moved.
    pub(super) fn is_portable(&self) -> bool {
        self.loaded.includes.iter().any(|path| path == Path::new(SHARED))
    }

    /// Returns whether the node's address, credentials and sentinel configuration already match `plan`.
    pub(super) fn matches_plan(&self, plan: &Plan, moves: &AddressChanges) -> Result<bool, String> {
        let known = self.known()?;
        let is_same = (plan.is_cluster || moves.is_empty())
            && plan.passwords == self.passwords()
            && plan.user == self.user()
            && plan.is_lossless == (self.is_lossless() || self.is_voter())
            && plan.is_encrypted == self.is_encrypted();
        Ok(is_same && with_plan(&known, plan, moves) == known)
    }

    /// Updates the files of the stopped node `index` to match `plan`. `shared` is the new shared configuration, if
    /// `--conf` was given.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written.
    pub(super) fn apply_plan(
        &self,
        plan: &Plan,
        index: usize,
        moves: &AddressChanges,
        is_portable: bool,
        shared: Option<&SharedConfig>,
    ) -> Result<(), String> {
        let path = self.directory.join(CONFIG);
        let cannot = |error: io::Error| cannot("write", &path, &error);
        let configured = self.configured()?;
        let remembered = self.remembered()?;
        let old_file = self.sentinel_file();
        enter(&self.directory)?;
        if is_portable {
            self.include_shared(shared).map_err(cannot)?;
        }
        // Reload, because the shared configuration may have changed.
        let files = NodeFiles { directory: self.directory.clone(), loaded: load(&path)? };
        if is_portable {
            files.make_paths_relative();
        }
        files.set(plan, index, moves);
        if !plan.passwords.0.is_empty() {
            fs::set_permissions(&path, Permissions::from_mode(OWNER_ONLY)).map_err(cannot)?;
        }
        files.settings().rewrite(&path, &RewriteContext::default()).map_err(cannot)?;
        let desired = with_plan(&configured, plan, moves);
        if desired != configured {
            conf::sentinel_file(&path, &lines(&desired)).map_err(cannot)?;
        }
        let Some(remembered) = remembered else { return Ok(()) };
        let new_file = files.sentinel_file();
        if old_file != new_file {
            fs::rename(&old_file, &new_file).map_err(cannot)?;
        }
        remember(&new_file, &desired, &with_plan(&remembered, plan, moves)).map_err(cannot)
    }

    /// Removes the absolute paths that `CONFIG REWRITE` has added to the files of a stopped node.
    ///
    /// # Errors
    /// Returns an error if the configuration cannot be read or written.
    pub(super) fn remove_absolute_paths(directory: &Path) -> Result<(), String> {
        let Some(files) = NodeFiles::load(directory)?.filter(NodeFiles::is_portable) else {
            return Ok(());
        };
        let path = directory.join(CONFIG);
        files.make_paths_relative();
        let rewritten = files.settings().rewrite(&path, &RewriteContext::default());
        rewritten.map_err(|error| cannot("write", &path, &error))
    }

    /// Makes the node's file include the shared configuration, and removes the directives that `shared` sets. A rewrite
    /// may have stored values there that a client set at run time.
    fn include_shared(&self, shared: Option<&SharedConfig>) -> io::Result<()> {
        if self.is_portable() && shared.is_none() {
            return Ok(());
        }
        let path = self.directory.join(CONFIG);
        let old = fs::read_to_string(&path)?;
        let is_retained = |line: &&str| shared.is_none_or(|shared| !shared.is_set(line));
        let mut lines: Vec<&str> = old.lines().filter(is_retained).collect();
        let include = format!("include {SHARED}");
        if !self.is_portable() {
            let has_head = lines.first().is_some_and(|first| first.starts_with(OLD_HEAD));
            lines.splice(..usize::from(has_head), [HEAD, &include]);
        }
        conf::rewrite::file::replace(&path, (lines.join("\n") + "\n").as_bytes())
    }

    /// Makes the paths in the settings relative to the node's directory.
    fn make_paths_relative(&self) {
        let settings = self.settings();
        let own = format!("{}/", settings.dir.string());
        for file in [&settings.pidfile, &settings.logfile] {
            if let Some(name) = file.string().strip_prefix(&own) {
                file.set(Arc::from(name.as_bytes()));
            }
        }
        settings.dir.set(Arc::from(&b"."[..]));
    }

    fn set(&self, plan: &Plan, index: usize, moves: &AddressChanges) {
        let settings = self.settings();
        if !plan.is_cluster {
            self.set_addresses(plan, index, moves);
        }
        settings.lossless.set(plan.is_lossless);
        if plan.is_cluster {
            let port = plan.endpoint_port(index).unwrap_or_else(|| self.endpoint_port()).into();
            settings.endpoint_port.set(if plan.is_encrypted { 0 } else { port });
            settings.endpoint_tls_port.set(if plan.is_encrypted { port } else { 0 });
        }
        if plan.is_encrypted {
            settings.port.set(0);
            settings.tls_port.set(plan.ports[index].0.into());
            let files =
                [&settings.tls_cert_file, &settings.tls_key_file, &settings.tls_ca_cert_file];
            for (setting, (_, path)) in files.into_iter().zip(certificates::FILES) {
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

    fn set_addresses(&self, plan: &Plan, index: usize, moves: &AddressChanges) {
        let settings = self.settings();
        let (port, sentinel_port) = plan.ports[index];
        settings.metrics_port.set(self.metrics_port(port).into());
        settings.port.set(port.into());
        settings.tls_port.set(0);
        settings.sentinel_port.set(sentinel_port.into());
        let bind: Vec<Vec<u8>> = plan.bind.iter().map(|word| word.clone().into_bytes()).collect();
        settings.bind.set(Arc::new(bind));
        if !moves.is_empty() {
            let announced = if plan.is_loopback_only() { "" } else { &plan.host };
            settings.replica_announce_ip.set(Arc::from(announced.as_bytes()));
        }
        if let Some(primary) = settings.replicaof.get() {
            settings.replicaof.set(Some(Arc::new(moves.server(&primary))));
        }
    }
}

/// Writes the configuration of a new node. `group` is the other nodes' configuration of the group, if it has run
/// before, and `sibling` is one of them. The settings in `shared` override the defaults of `up`.
///
/// # Errors
/// Returns an error if the directory or the file cannot be created.
pub(super) fn create(
    directory: &Path,
    plan: &Plan,
    index: usize,
    group: Option<&GroupConfig>,
    sibling: Option<&NodeFiles>,
    shared: Option<&SharedConfig>,
) -> Result<(), String> {
    let port = plan.ports[index].0;
    let mut text =
        format!("{HEAD}\ninclude {SHARED}\ndir .\npidfile redoubt.pid\nlogfile redoubt.log\n");
    let mut add = |words: &[&str]| {
        text.push_str(&conf::line(words));
        text.push('\n');
    };
    let is_shared = |name: &str| shared.is_some_and(|shared| shared.is_set(name));
    let port_text = port.to_string();
    if plan.is_encrypted {
        add(&["port", "0"]);
        add(&["tls-port", &port_text]);
        add(&["tls-replication", "yes"]);
        for (setting, path) in certificates::FILES {
            add(&[setting, path]);
        }
    } else {
        add(&["port", &port_text]);
    }
    add(&[vec!["bind"], plan.bind.iter().map(String::as_str).collect()].concat());
    if !plan.passwords.0.is_empty() {
        add(&["requirepass", &plan.passwords.0]);
        add(&["masterauth", &plan.passwords.0]);
    }
    if !plan.user.is_empty() {
        add(&["masteruser", &plan.user]);
    }
    if plan.is_lossless {
        add(&["lossless", "yes"]);
    }
    if !is_shared("repl-diskless-sync-delay") {
        add(&["repl-diskless-sync-delay", "0"]);
    }
    if plan.is_cluster {
        add_cluster_directives(&mut add, plan, index, is_shared);
    } else {
        add(&["metrics-port", &metrics_port(port).to_string()]);
        add_group_directives(&mut add, plan, index, group);
        // A group that an earlier release has created retains its behavior when it grows.
        let is_fenced = sibling.is_none_or(|node| node.settings().fence_isolated_primary.get());
        if is_fenced && !is_shared("fence-isolated-primary") {
            add(&["fence-isolated-primary", "yes"]);
        }
    }
    fs::create_dir_all(directory).map_err(|error| cannot("create", directory, &error))?;
    let path = directory.join(CONFIG);
    conf::rewrite::file::replace(&path, text.as_bytes())
        .map_err(|error| cannot("write", &path, &error))
}

/// Adds the directives of a new node of a cluster.
fn add_cluster_directives(
    add: &mut impl FnMut(&[&str]),
    plan: &Plan,
    index: usize,
    is_shared: impl Fn(&str) -> bool,
) {
    let port = plan.ports[index].0;
    add(&["metrics-port", &port.checked_add(CLUSTER_METRICS_OFFSET).unwrap_or(0).to_string()]);
    if let Some(port) = plan.endpoint_port(index).filter(|port| *port > 0) {
        add(&[
            if plan.is_encrypted { "endpoint-tls-port" } else { "endpoint-port" },
            &port.to_string(),
        ]);
    }
    add(&["cluster-enabled", "yes"]);
    add(&["cluster-config-file", "nodes.conf"]);
    if plan.layout.databases > 1
        && !is_shared("cluster-databases")
        && !is_shared("cluster-initial-databases")
    {
        add(&["cluster-initial-databases", &plan.layout.databases.to_string()]);
    }
    if !plan.layout.rules.is_empty() {
        let rules = plan.layout.rules.as_str().split(' ');
        add(&["cluster-initial-placement-rules"].into_iter().chain(rules).collect::<Vec<_>>());
    }
    if plan.down_after.is_some() || !is_shared("cluster-node-timeout") {
        add(&["cluster-node-timeout", &plan.down_after.unwrap_or(NODE_TIMEOUT_MS).to_string()]);
    }
    if !is_shared("cluster-fast-failover") {
        add(&["cluster-fast-failover", "yes"]);
    }
    if plan.is_encrypted {
        add(&["tls-cluster", "yes"]);
    }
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
    if !plan.is_loopback_only() {
        add(&["replica-announce-ip", &plan.host]);
    }
    if *primary != HostPort::new(plan.host.clone(), port) {
        add(&["replicaof", &primary.host, &primary.port.to_string()]);
    }
    add(&["sentinel-port", &sentinel_port.to_string()]);
    let server = plan.passwords.0.as_str();
    let sentinel = plan.passwords.1.as_str();
    if !sentinel.is_empty() {
        add(&["sentinel-requirepass", sentinel]);
    }
    let at = primary.port.to_string();
    let quorum = plan.quorum().to_string();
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

/// Returns the default metrics port for the server port `port`, or 0 (disabled) if it would exceed 65535.
fn metrics_port(port: u16) -> u16 {
    port.checked_add(METRICS_OFFSET).unwrap_or(0)
}

/// Changes the working directory to `directory`, because `include` paths are relative to the directory in which the node
/// starts.
pub(super) fn enter(directory: &Path) -> Result<(), String> {
    std::env::set_current_dir(directory).map_err(|error| cannot("use", directory, &error))
}

/// Reads a configuration file.
///
/// # Errors
/// Returns a one-line message with the location of the error.
pub(super) fn load(path: &Path) -> Result<Loaded, String> {
    let extension_settings = bundle::registry().settings();
    let request =
        LoadRequest { path: Some(path.to_owned()), extension_settings, ..LoadRequest::default() };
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

/// Formats a one-line error for a failed file operation.
pub(super) fn cannot(what: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {what} {}: {}", path.display(), base::reason(error))
}

/// Converts `config` to directives as a user would write them. Epochs are omitted, because they are stored in the
/// sentinel's state file.
fn lines(config: &Config) -> SentinelState {
    let is_set = |line: &&Line| !line.get(1).is_some_and(|option| option.ends_with(b"-epoch"));
    let texts = |lines: &[Line]| lines.iter().filter(is_set).map(|line| conf::line(line)).collect();
    let state = config.to_state();
    SentinelState { lines: texts(&state.lines), usual: texts(&state.defaults) }
}

/// Returns `config` with the changes of `plan` applied.
fn with_plan(config: &Config, plan: &Plan, moves: &AddressChanges) -> Config {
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
