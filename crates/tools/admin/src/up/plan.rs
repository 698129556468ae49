//! The desired configuration of a group. Each value comes from the options, otherwise from the existing files,
//! otherwise from the defaults.

use super::Options;
use super::existing::ExistingNodes;
use super::files::NodeFiles;
use base::HostPort;
use conf::Settings;
use placement::Rules;
use std::net::IpAddr;

/// The maximum number of nodes in a group.
pub(super) const NODES_MAX: u16 = 16;
const NODES: u16 = 3;
pub(super) const PORT: u16 = 6379;
pub(super) const SENTINEL_PORT: u16 = 26379;
const NAME: &str = "mymaster";
pub(super) const CLUSTER_PORT: u16 = 7000;
const SHARDS: u16 = 3;
const DATABASES: u16 = 16;
/// The default number of replicas per shard.
pub(super) const REPLICAS: u16 = 1;
/// The cluster bus of a node listens on the node's port plus this offset.
pub(super) const BUS_OFFSET: u16 = 10_000;
const LOOPBACK: &str = "127.0.0.1";

/// The desired configuration of a group.
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// Whether the nodes form a cluster, which has no sentinels.
    pub(super) is_cluster: bool,
    /// Whether the nodes start in lossless mode.
    pub(super) is_lossless: bool,
    /// The group name that Sentinel clients use.
    pub(super) name: String,
    /// The addresses on which the nodes listen, in the syntax of `bind`.
    pub(super) bind: Vec<String>,
    /// The address that the nodes announce to each other and to clients.
    pub(super) host: String,
    /// Each node's port, and that of its sentinel (0 in a cluster).
    pub(super) ports: Vec<(u16, u16)>,
    /// The endpoint port of the first node of a cluster, if it changes; 0 disables the endpoint.
    pub(super) endpoint_port: Option<u16>,
    pub(super) layout: KeyLayout,
    /// The passwords of the servers and of the sentinels; empty if not set.
    pub(super) passwords: (String, String),
    /// The ACL user that the nodes log in as; empty for the default user.
    pub(super) user: String,
    /// Whether all connections use TLS.
    pub(super) is_encrypted: bool,
    /// Whether the passwords and the user are written to the files.
    pub(super) changes_passwords: bool,
    /// Whether nodes are added to an existing group.
    pub(super) adds_nodes: bool,
    /// The new `down-after-milliseconds`, if it changes.
    pub(super) down_after: Option<u64>,
    /// The new `failover-timeout` in milliseconds, if it changes.
    pub(super) failover_timeout: Option<u64>,
}

impl Plan {
    /// Builds the plan for a group with the existing nodes `old`. `shared` contains the settings from `--conf`.
    ///
    /// # Errors
    /// Returns an error if the options conflict with each other or with the existing group.
    pub(super) fn new(
        options: &Options,
        old: &ExistingNodes,
        shared: Option<&Settings>,
    ) -> Result<Plan, String> {
        if options.down_after == Some(0) || options.failover_timeout == Some(0) {
            return Err("--down-after and --failover-timeout must be at least 1 ms".to_owned());
        }
        let first = old.first();
        let is_lossless = options.lossless
            || old.is_lossless()
            || shared.is_some_and(|shared| shared.lossless.get());
        let is_sized = old.count == 0 || options.shards.is_some();
        let options = &options.with_lossless_defaults(is_lossless && is_sized);
        let shared_password = shared.map(|shared| shared.requirepass.string());
        let password = options
            .password
            .clone()
            .or_else(|| shared_password.filter(|password| !password.is_empty()));
        let bind = match &options.bind {
            Some(text) => text.split_whitespace().map(str::to_owned).collect(),
            None => first.map_or_else(|| vec![LOOPBACK.to_owned()], NodeFiles::bind),
        };
        let ports = match (options.cluster, old.is_cluster()) {
            (false, false) => ports(options, old)?,
            (true, true) => existing_cluster_ports(options, old, &bind)?,
            (true, false) if old.count == 0 => new_cluster_ports(options)?,
            (_, is_cluster) => {
                let (kind, remedy) =
                    if is_cluster { ("cluster", "add") } else { ("group", "omit") };
                let dir = options.dir.display();
                return Err(format!(
                    "{dir} contains a {kind}: {remedy} --cluster, or choose another --dir"
                ));
            }
        };
        let plan = Plan {
            is_cluster: options.cluster,
            is_lossless,
            user: options.user.clone().or_else(|| first.map(NodeFiles::user)).unwrap_or_default(),
            name: name(options, first)?,
            host: announced_address(&bind)?,
            bind,
            adds_nodes: old.count > 0 && ports.len() > usize::from(old.count),
            endpoint_port: options.endpoint_port,
            layout: KeyLayout::new(options, first)?,
            ports,
            is_encrypted: options.tls || first.is_some_and(NodeFiles::is_encrypted),
            changes_passwords: password.is_some() || options.user.is_some(),
            passwords: match password {
                Some(password) if options.cluster => (password, String::new()),
                Some(password) => (password.clone(), password),
                None => first.map(NodeFiles::passwords).unwrap_or_default(),
            },
            down_after: options.down_after,
            failover_timeout: options.failover_timeout,
        };
        if !plan.user.is_empty() && plan.passwords.0.is_empty() {
            return Err(format!("the user {} requires a --password", plan.user));
        }
        let settings = shared.or_else(|| first.map(NodeFiles::settings));
        let is_protected = settings.is_none_or(|settings| settings.protected_mode.get());
        if is_protected && !plan.is_loopback_only() && plan.passwords.0.is_empty() {
            return Err(format!(
                "{} is reachable from other hosts: set --password, or set `protected-mode no` with --conf",
                plan.host
            ));
        }
        Ok(plan)
    }

    /// Returns the endpoint port of node `index`, if it changes.
    pub(super) fn endpoint_port(&self, index: usize) -> Option<u16> {
        let offset = u16::try_from(index).ok()?;
        self.endpoint_port.map(|first| if first == 0 { 0 } else { first.saturating_add(offset) })
    }

    /// Returns whether the group is reachable only from the local host.
    pub(super) fn is_loopback_only(&self) -> bool {
        self.host.parse().is_ok_and(|host: IpAddr| host.is_loopback())
    }

    /// Returns the number of sentinels that must agree on a failover.
    pub(super) fn quorum(&self) -> u32 {
        u32::try_from(self.ports.len() / 2 + 1).unwrap_or(u32::MAX)
    }
}

/// The placement rules and the number of databases with which new nodes of a cluster start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyLayout {
    pub(super) rules: Rules,
    pub(super) databases: u16,
}

impl KeyLayout {
    /// Returns the layout that `first`, an existing node, was created with, or else the one from the options.
    fn new(options: &Options, first: Option<&NodeFiles>) -> Result<KeyLayout, String> {
        let Some(first) = first else {
            let rules = options.placement.clone().unwrap_or_default();
            return Ok(KeyLayout { rules, databases: options.databases.unwrap_or(DATABASES) });
        };
        let layout =
            KeyLayout { rules: first.initial_rules(), databases: first.initial_databases() };
        if options.databases.is_some_and(|count| count != layout.databases) {
            return Err(fixed_in_cluster("--databases", options));
        }
        if options.placement.as_ref().is_some_and(|rules| *rules != layout.rules) {
            return Err(format!(
                "the cluster in {} was created with other placement rules ({}): omit --placement, and change them with \
                 redoubt cli --cluster set-placement",
                options.dir.display(),
                layout.rules.quoted()
            ));
        }
        Ok(layout)
    }
}

/// A mapping from the old addresses of the nodes to their new addresses.
#[derive(Debug)]
pub(super) struct AddressChanges {
    old_host: Option<String>,
    host: String,
    servers: Vec<(u16, u16)>,
    sentinels: Vec<(u16, u16)>,
}

impl AddressChanges {
    /// Computes the address changes that `plan` makes to the nodes `old`.
    pub(super) fn new(plan: &Plan, old: &ExistingNodes) -> AddressChanges {
        let both = || (0..old.count).filter_map(|index| old.ports(index)).zip(&plan.ports);
        AddressChanges {
            old_host: old.first().and_then(|first| first.host().ok()),
            host: plan.host.clone(),
            servers: both().map(|((old, _), (new, _))| (old, *new)).collect(),
            sentinels: both().map(|((_, old), (_, new))| (old, *new)).collect(),
        }
    }

    /// Returns whether all addresses stay the same.
    pub(super) fn is_empty(&self) -> bool {
        self.old_host.iter().all(|host| *host == self.host)
            && self.servers.iter().chain(&self.sentinels).all(|(old, new)| old == new)
    }

    /// Returns whether the address of any server changes.
    pub(super) fn moves_servers(&self) -> bool {
        self.old_host.iter().any(|host| *host != self.host)
            || self.servers.iter().any(|(old, new)| old != new)
    }

    /// Returns the new address of the server at `old`. An address outside the group is unchanged.
    pub(super) fn server(&self, old: &HostPort) -> HostPort {
        self.of(&self.servers, old)
    }

    /// Returns the new address of the sentinel at `old`.
    pub(super) fn sentinel(&self, old: &HostPort) -> HostPort {
        self.of(&self.sentinels, old)
    }

    fn of(&self, ports: &[(u16, u16)], old: &HostPort) -> HostPort {
        let port = ports.iter().find(|(port, _)| *port == old.port);
        match port.filter(|_| self.old_host.as_ref() == Some(&old.host)) {
            Some((_, port)) => HostPort::new(self.host.clone(), *port),
            None => old.clone(),
        }
    }
}

pub(super) fn name(options: &Options, first: Option<&NodeFiles>) -> Result<String, String> {
    let word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    let old = first.and_then(NodeFiles::group_name);
    match &options.name {
        Some(name) if name.is_empty() || !name.bytes().all(word) => {
            Err("--name may contain only letters, digits, '.', '-' and '_'".to_owned())
        }
        Some(name) if old.as_ref().is_some_and(|old| old != name) => Err(format!(
            "the group in {} is named {}; choose another --dir for {name}",
            options.dir.display(),
            old.unwrap_or_default()
        )),
        name => Ok(old.or_else(|| name.clone()).unwrap_or_else(|| NAME.to_owned())),
    }
}

fn ports(options: &Options, old: &ExistingNodes) -> Result<Vec<(u16, u16)>, String> {
    let nodes = options.nodes.unwrap_or(if old.count == 0 { NODES } else { old.count });
    if nodes == 0 || nodes > NODES_MAX {
        return Err(format!("--nodes must be between 1 and {NODES_MAX}"));
    }
    if nodes < old.count {
        return Err(format!("the group has {} nodes; --nodes cannot remove any", old.count));
    }
    let mut servers = Vec::new();
    let mut sentinels = Vec::new();
    for index in 0..nodes {
        let defaults = || (PORT + index, SENTINEL_PORT + index);
        let (server, sentinel) = old.ports(index).unwrap_or_else(defaults);
        let requested = |first: u16| if first == 0 { None } else { first.checked_add(index) };
        let port =
            |option: Option<u16>, old: u16| option.map_or((old > 0).then_some(old), requested);
        let both = port(options.port, server).zip(port(options.sentinel_port, sentinel));
        let (server, sentinel) = both.ok_or(
            "the ports of all nodes must be between 1 and 65535: see --port and --sentinel-port",
        )?;
        servers.push(server);
        sentinels.push(sentinel);
    }
    if servers.iter().any(|port| sentinels.contains(port)) {
        return Err(
            "the server and sentinel ports overlap: see --port and --sentinel-port".to_owned()
        );
    }
    Ok(servers.into_iter().zip(sentinels).collect())
}

/// Returns the number of nodes that `--shards` and `--replicas` specify.
fn cluster_size(options: &Options) -> u16 {
    let per_shard = options.replicas.unwrap_or(REPLICAS).saturating_add(1);
    options.shards.unwrap_or(SHARDS).saturating_mul(per_shard)
}

fn new_cluster_ports(options: &Options) -> Result<Vec<(u16, u16)>, String> {
    let first = options.port.unwrap_or(CLUSTER_PORT);
    let count = cluster_size(options);
    if !(1..=NODES_MAX).contains(&count) {
        return Err(format!("--shards and --replicas must result in 1 to {NODES_MAX} nodes"));
    }
    if first == 0 || first.checked_add(count + BUS_OFFSET).is_none() {
        return Err("the ports of all nodes must be between 1 and 55535: see --port".to_owned());
    }
    Ok((first..first + count).map(|port| (port, 0)).collect())
}

/// Returns the ports of an existing cluster. Its addresses and size are also stored in each node's `nodes.conf`, so
/// options may only repeat them.
fn existing_cluster_ports(
    options: &Options,
    old: &ExistingNodes,
    bind: &[String],
) -> Result<Vec<(u16, u16)>, String> {
    let ports: Vec<(u16, u16)> = (0..old.count).filter_map(|index| old.ports(index)).collect();
    let timeout =
        old.first().map(|first| first.settings().cluster_node_timeout.get().unsigned_abs());
    let has_size = options.shards.or(options.replicas).is_some();
    let changes = [
        ("--port", options.port.is_some() && options.port != ports.first().map(|first| first.0)),
        ("--bind", old.first().is_some_and(|first| first.bind() != bind)),
        ("--down-after", options.down_after.is_some() && options.down_after != timeout),
        ("--shards or --replicas", has_size && cluster_size(options) != old.count),
    ];
    match changes.iter().find(|(_, is_changed)| *is_changed) {
        Some((option, _)) => Err(fixed_in_cluster(option, options)),
        None => Ok(ports),
    }
}

/// Formats the error for an `option` that would change an existing cluster.
pub(super) fn fixed_in_cluster(option: &str, options: &Options) -> String {
    format!(
        "cannot change {option} of the existing cluster in {}: use redoubt cli --cluster, or edit the nodes' \
         redoubt.conf",
        options.dir.display()
    )
}

/// Returns the address to announce, which is the first address of `bind`. For a wildcard, it is the host's first
/// externally reachable address.
///
/// # Errors
/// Returns an error if a host name cannot be resolved or the host has no reachable address.
pub(super) fn announced_address(bind: &[String]) -> Result<String, String> {
    let first = bind.first().ok_or("--bind requires an address")?;
    let first = first.strip_prefix('-').unwrap_or(first);
    if matches!(first, "*" | "::*" | "0.0.0.0" | "::") {
        let own = server::interfaces().unwrap_or_default();
        return reachable(first, &own).map(IpAddr::to_string).ok_or_else(|| {
            format!(
                "--bind {first}: cannot determine the external address of this host; specify that \
                 address instead"
            )
        });
    }
    let found = transport::resolve(first, 0)
        .map_err(|error| format!("--bind {first}: {}", base::reason(&error)))?;
    let found = found.map(|address| address.ip()).min_by_key(IpAddr::is_ipv6);
    found
        .map(|ip| ip.to_string())
        .ok_or_else(|| format!("--bind {first} does not resolve to an address"))
}

/// Returns the first of the host's `own` addresses that is externally reachable and in the address family of the
/// wildcard `all`.
fn reachable<'a>(all: &str, own: &'a [IpAddr]) -> Option<&'a IpAddr> {
    own.iter().find(|ip| match ip {
        IpAddr::V4(ip) => !all.starts_with("::") && !ip.is_loopback(),
        IpAddr::V6(ip) => all.starts_with("::") && !ip.is_loopback() && !ip.is_unicast_link_local(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_bind_announces_a_reachable_address() {
        let all = ["127.0.0.1", "::1", "fe80::1", "192.0.2.1", "2001:db8::1", "192.0.2.2"];
        let all = all.map(|ip| ip.parse().unwrap());
        for (bind, own, expected) in [
            ("0.0.0.0", &all[..], Some("192.0.2.1")),
            ("*", &all, Some("192.0.2.1")),
            ("::", &all, Some("2001:db8::1")),
            ("::*", &all, Some("2001:db8::1")),
            ("*", &all[..3], None),
            ("::", &all[..4], None),
            ("*", &[], None),
        ] {
            let found = reachable(bind, own).map(IpAddr::to_string);
            assert_eq!(found.as_deref(), expected, "{bind} of {own:?}");
        }
    }
}
