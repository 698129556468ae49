//! What a group is to be: as the options say, where they are silent as it was, and at first as usual.

use super::Options;
use super::files::NodeFiles;
use super::found::Found;
use base::HostPort;
use conf::Settings;
use std::net::{IpAddr, ToSocketAddrs};

/// The most nodes of a group.
pub(super) const NODES_MAX: u16 = 16;
const NODES: u16 = 3;
const PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
const NAME: &str = "mymaster";
const CLUSTER_PORT: u16 = 7000;
const SHARDS: u16 = 3;
/// The default number of replicas per shard.
pub(super) const REPLICAS: u16 = 1;
/// The cluster bus of a node listens on the node's port plus this offset.
pub(super) const BUS_OFFSET: u16 = 10_000;
const HERE: &str = "127.0.0.1";

/// A group as it is to run.
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// Whether the nodes form a cluster, which has no sentinels.
    pub(super) is_cluster: bool,
    /// As sentinel clients ask for it.
    pub(super) name: String,
    /// Where the nodes listen, as `bind` writes it.
    pub(super) bind: Vec<String>,
    /// The address under which the nodes know each other, and clients are told of them.
    pub(super) host: String,
    /// Each node's port, and that of its sentinel (0 in a cluster).
    pub(super) ports: Vec<(u16, u16)>,
    /// What the servers and what the sentinels ask for; empty for nothing.
    pub(super) passwords: (String, String),
    /// The ACL user that the nodes log in as; empty for the default user.
    pub(super) user: String,
    /// Whether everything is encrypted.
    pub(super) is_encrypted: bool,
    /// Whether the passwords and the user are written to the files.
    pub(super) changes_passwords: bool,
    /// Whether the group has had fewer nodes.
    pub(super) adds_nodes: bool,
    /// Milliseconds, if they are to change.
    pub(super) down_after: Option<u64>,
    /// Milliseconds, if they are to change.
    pub(super) failover_timeout: Option<u64>,
}

impl Plan {
    /// The plan for the group of which `old` is there. `shared` are the settings that `--conf` gives.
    ///
    /// # Errors
    /// One line: options that do not fit each other, or the group.
    pub(super) fn new(
        options: &Options,
        old: &Found,
        shared: Option<&Settings>,
    ) -> Result<Plan, String> {
        if options.down_after == Some(0) || options.failover_timeout == Some(0) {
            return Err("--down-after and --failover-timeout take milliseconds above 0".to_owned());
        }
        let first = old.first();
        let shared_password = shared.map(|shared| shared.requirepass.string());
        let password = options
            .password
            .clone()
            .or_else(|| shared_password.filter(|password| !password.is_empty()));
        let bind = match &options.bind {
            Some(text) => text.split_whitespace().map(str::to_owned).collect(),
            None => first.map_or_else(|| vec![HERE.to_owned()], NodeFiles::bind),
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
            user: options.user.clone().or_else(|| first.map(NodeFiles::user)).unwrap_or_default(),
            name: name(options, first)?,
            host: told_address(&bind)?,
            bind,
            adds_nodes: old.count > 0 && ports.len() > usize::from(old.count),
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
        if is_protected && !plan.is_here_alone() && plan.passwords.0.is_empty() {
            return Err(format!(
                "others can reach {}: give the group a --password, or `protected-mode no` by --conf",
                plan.host
            ));
        }
        Ok(plan)
    }

    /// Whether only this machine can reach the group.
    pub(super) fn is_here_alone(&self) -> bool {
        self.host.parse().is_ok_and(|host: IpAddr| host.is_loopback())
    }

    /// How many sentinels must agree.
    pub(super) fn quorum(&self) -> u32 {
        u32::try_from(self.ports.len() / 2 + 1).unwrap_or(u32::MAX)
    }
}

/// From the addresses that the nodes had to those that they get.
#[derive(Debug)]
pub(super) struct Moves {
    old_host: Option<String>,
    host: String,
    servers: Vec<(u16, u16)>,
    sentinels: Vec<(u16, u16)>,
}

impl Moves {
    /// What `plan` changes for the nodes `old`.
    pub(super) fn new(plan: &Plan, old: &Found) -> Moves {
        let both = || (0..old.count).filter_map(|index| old.ports(index)).zip(&plan.ports);
        Moves {
            old_host: old.first().and_then(|first| first.host().ok()),
            host: plan.host.clone(),
            servers: both().map(|((old, _), (new, _))| (old, *new)).collect(),
            sentinels: both().map(|((_, old), (_, new))| (old, *new)).collect(),
        }
    }

    /// Whether nothing moves.
    pub(super) fn is_empty(&self) -> bool {
        self.old_host.iter().all(|host| *host == self.host)
            && self.servers.iter().chain(&self.sentinels).all(|(old, new)| old == new)
    }

    /// Where the server at `old` is from now on. One that is not of the group's own nodes stays.
    pub(super) fn server(&self, old: &HostPort) -> HostPort {
        self.of(&self.servers, old)
    }

    /// The same for a sentinel.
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

fn name(options: &Options, first: Option<&NodeFiles>) -> Result<String, String> {
    let word = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
    let old = first.and_then(NodeFiles::group_name);
    match &options.name {
        Some(name) if name.is_empty() || !name.bytes().all(word) => {
            Err("--name takes letters, digits, '.', '-' and '_'".to_owned())
        }
        Some(name) if old.as_ref().is_some_and(|old| old != name) => Err(format!(
            "the group in {} is called {}; choose another --dir for {name}",
            options.dir.display(),
            old.unwrap_or_default()
        )),
        name => Ok(old.or_else(|| name.clone()).unwrap_or_else(|| NAME.to_owned())),
    }
}

fn ports(options: &Options, old: &Found) -> Result<Vec<(u16, u16)>, String> {
    let nodes = options.nodes.unwrap_or(if old.count == 0 { NODES } else { old.count });
    if nodes == 0 || nodes > NODES_MAX {
        return Err(format!("--nodes must be between 1 and {NODES_MAX}"));
    }
    if nodes < old.count {
        return Err(format!("the group has {} nodes, and --nodes takes none away", old.count));
    }
    let (mut servers, mut sentinels) = (Vec::new(), Vec::new());
    for index in 0..nodes {
        let usual = || (PORT + index, SENTINEL_PORT + index);
        let (server, sentinel) = old.ports(index).unwrap_or_else(usual);
        let asked = |first: u16| if first == 0 { None } else { first.checked_add(index) };
        let port = |option: Option<u16>, old: u16| option.map_or((old > 0).then_some(old), asked);
        let both = port(options.port, server).zip(port(options.sentinel_port, sentinel));
        let (server, sentinel) = both.ok_or(
            "the ports of all nodes must lie between 1 and 65535: see --port and --sentinel-port",
        )?;
        servers.push(server);
        sentinels.push(sentinel);
    }
    if servers.iter().any(|port| sentinels.contains(port)) {
        return Err(
            "the servers' and the sentinels' ports overlap: see --port and --sentinel-port"
                .to_owned(),
        );
    }
    Ok(servers.into_iter().zip(sentinels).collect())
}

/// The number of nodes that `--shards` and `--replicas` specify.
fn cluster_size(options: &Options) -> u16 {
    let per_shard = options.replicas.unwrap_or(REPLICAS).saturating_add(1);
    options.shards.unwrap_or(SHARDS).saturating_mul(per_shard)
}

fn new_cluster_ports(options: &Options) -> Result<Vec<(u16, u16)>, String> {
    let (first, count) = (options.port.unwrap_or(CLUSTER_PORT), cluster_size(options));
    if !(1..=NODES_MAX).contains(&count) {
        return Err(format!("--shards and --replicas must come to 1 to {NODES_MAX} nodes"));
    }
    if first == 0 || first.checked_add(count + BUS_OFFSET).is_none() {
        return Err("the ports of all nodes must lie between 1 and 55535: see --port".to_owned());
    }
    Ok((first..first + count).map(|port| (port, 0)).collect())
}

/// The addresses and the size of a cluster are also in each node's `nodes.conf`, so options may only repeat them.
fn existing_cluster_ports(
    options: &Options,
    old: &Found,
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

/// The error for an `option` that would change an existing cluster.
pub(super) fn fixed_in_cluster(option: &str, options: &Options) -> String {
    format!(
        "cannot change {option} of the existing cluster in {}: use redoubt cli --cluster, or edit the nodes' \
         redoubt.conf",
        options.dir.display()
    )
}

/// The address of `bind` that others are told: the first one. For all addresses it is the first of this
/// machine that others can reach.
///
/// # Errors
/// One line: a name that cannot be looked up, or that the machine shows no such address.
pub(super) fn told_address(bind: &[String]) -> Result<String, String> {
    let first = bind.first().ok_or("--bind takes an address")?;
    let first = first.strip_prefix('-').unwrap_or(first);
    if matches!(first, "*" | "::*" | "0.0.0.0" | "::") {
        let own = crate::server::interfaces().unwrap_or_default();
        return reachable(first, &own).map(IpAddr::to_string).ok_or_else(|| {
            format!(
                "--bind {first}: under which address others reach this machine is not known; name that \
                 address instead"
            )
        });
    }
    let found = (first, 0)
        .to_socket_addrs()
        .map_err(|error| format!("--bind {first}: {}", base::reason(&error)))?;
    let found = found.map(|address| address.ip()).min_by_key(IpAddr::is_ipv6);
    found.map(|ip| ip.to_string()).ok_or_else(|| format!("--bind {first} is no address"))
}

/// The first of this machine's `own` addresses that others can reach where `all` listens on every one of its
/// protocol.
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
    fn who_listens_everywhere_is_told_by_an_address_that_others_reach() {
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
