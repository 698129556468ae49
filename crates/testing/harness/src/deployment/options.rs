//! The configuration of a deployment, and the settings of its servers and sentinels that follow from it.

use super::addresses;
use crate::certificates;
use crate::failure::Outcome;
use crate::program::Program;
use crate::wire::Wire;
use std::path::PathBuf;

/// The `cluster-node-timeout` of all nodes.
pub const NODE_TIMEOUT_MS: u64 = 2_000;

/// What replaces a failed primary.
#[derive(Clone, Debug)]
pub enum Mode {
    /// One sentinel for each server: embedded with Redoubt, and a separate process with Redis.
    Sentinel,
    /// One separate sentinel for each of these programs.
    SeparateSentinels(Vec<Program>),
    /// The cluster bus.
    Cluster,
}

/// The configuration of a deployment. The default is a group of 3 servers with sentinels.
#[derive(Clone, Debug)]
pub struct Options {
    /// What replaces a failed primary.
    pub mode: Mode,
    /// The indexes of each shard's servers, starting with its initial primary. A group is one shard.
    pub shards: Vec<Vec<u16>>,
    /// The program of each server, if they differ.
    pub programs: Vec<Program>,
    /// The first of the servers' consecutive ports, if it is needed before the start.
    pub port: Option<u16>,
    /// A loopback address for each server and then for each separate sentinel, if a firewall has to partition them.
    pub hosts: Vec<String>,
    /// Additional settings of all servers.
    pub settings: Vec<String>,
    /// Additional settings of single servers, each with the server's index.
    pub overrides: Vec<(u16, String)>,
    /// Runs on the first server before the others start.
    pub prepare: fn(&mut Wire) -> Outcome,
    /// The sentinels' `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// The sentinels' `failover-timeout`.
    pub failover_timeout_ms: u64,
    /// The passwords of the servers and of the sentinels.
    pub passwords: Option<(String, String)>,
    /// The directory of [`certificates::certify`], if servers and embedded sentinels use only TLS.
    pub certificates: Option<PathBuf>,
    /// Whether `redoubt up` restarts nodes that exit.
    pub restart: bool,
    /// Whether the servers run in lossless mode.
    pub is_lossless: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            mode: Mode::Sentinel,
            shards: vec![vec![0, 1, 2]],
            programs: Vec::new(),
            port: None,
            hosts: Vec::new(),
            settings: Vec::new(),
            overrides: Vec::new(),
            prepare: |_| Ok(()),
            down_after_ms: 1000,
            failover_timeout_ms: 10_000,
            passwords: None,
            certificates: None,
            restart: true,
            is_lossless: false,
        }
    }
}

/// Returns the settings of a cluster node with the bus port `bus`.
pub fn cluster_settings(bus: u16) -> [String; 3] {
    [
        "cluster-enabled yes".to_owned(),
        format!("cluster-node-timeout {NODE_TIMEOUT_MS}"),
        format!("cluster-port {bus}"),
    ]
}

/// Returns the settings of the active-active region with the number `region`. Each of its `peers` is the number of
/// another region, and the ports at which its servers are reached.
pub fn active_active_settings(region: usize, peers: &[(usize, Vec<u16>)]) -> [String; 2] {
    let peers: Vec<_> = peers
        .iter()
        .map(|(other, ports)| format!("r{other}={}", addresses(ports.clone())))
        .collect();
    [format!("region-name r{region}"), format!("region-peers {}", peers.join(" "))]
}

impl Options {
    /// Returns the settings of a server. `first_port` is that of the first server, and `second_port` that of this
    /// server's sentinel or cluster bus.
    pub(super) fn server_settings(
        &self,
        index: u16,
        first_port: u16,
        second_port: u16,
    ) -> Vec<String> {
        let mut settings = self.bind(index);
        let host = self.hosts.get(usize::from(index));
        settings.extend(host.map(|host| format!("replica-announce-ip {host}")));
        settings.push("enable-debug-command yes".to_owned());
        settings.extend(self.is_lossless.then(|| "lossless yes".to_owned()));
        if let Some((password, _)) = &self.passwords {
            settings.extend([format!("requirepass {password}"), format!("masterauth {password}")]);
        }
        if let Some(path) = &self.certificates {
            settings.extend(certificates::settings(path, first_port + index));
            settings.extend(["port 0", "tls-replication yes", "tls-cluster yes"].map(String::from));
        }
        if matches!(self.mode, Mode::Cluster) {
            settings.extend(cluster_settings(second_port));
            settings.extend(host.map(|host| format!("cluster-announce-ip {host}")));
        } else if index > 0 {
            settings.push(format!("replicaof {} {first_port}", self.first_host()));
        }
        if matches!(self.mode, Mode::Sentinel) {
            settings.push(format!("sentinel-port {second_port}"));
            settings.extend(self.monitor(index, first_port, self.shards[0].len()));
        }
        let own =
            self.overrides.iter().filter(|(server, _)| *server == index).map(|(_, line)| line);
        settings.extend(self.settings.iter().chain(own).cloned());
        settings
    }

    /// Returns the settings of one of `count` separate sentinels. `index` is its position in `hosts`.
    pub(super) fn sentinel_settings(
        &self,
        index: u16,
        first_port: u16,
        count: usize,
    ) -> Vec<String> {
        let mut settings = [self.bind(index), self.monitor(index, first_port, count)].concat();
        settings
            .extend(self.passwords.iter().map(|(_, password)| format!("requirepass {password}")));
        settings
    }

    fn monitor(&self, index: u16, first_port: u16, sentinels: usize) -> Vec<String> {
        let first = self.first_host();
        let quorum = sentinels / 2 + 1;
        let mut settings = vec![
            format!("sentinel monitor mymaster {first} {first_port} {quorum}"),
            format!("sentinel down-after-milliseconds mymaster {}", self.down_after_ms),
            format!("sentinel failover-timeout mymaster {}", self.failover_timeout_ms),
        ];
        settings.extend(
            self.hosts.get(usize::from(index)).map(|host| format!("sentinel announce-ip {host}")),
        );
        settings.extend(
            self.passwords
                .iter()
                .map(|(password, _)| format!("sentinel auth-pass mymaster {password}")),
        );
        settings
    }

    /// Returns the settings for a node's own address. The test connects through 127.0.0.1, which is never partitioned.
    fn bind(&self, index: u16) -> Vec<String> {
        let lines =
            |host| vec![format!("bind {host} 127.0.0.1"), format!("bind-source-addr {host}")];
        self.hosts.get(usize::from(index)).map(lines).unwrap_or_default()
    }

    fn first_host(&self) -> &str {
        self.hosts.first().map_or("127.0.0.1", String::as_str)
    }
}
