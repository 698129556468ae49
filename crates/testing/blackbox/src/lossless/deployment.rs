//! The servers under test: one group with embedded sentinels, or a cluster of three shards.
//!
//! Each server has its own loopback address, which its peers and the clients use, so that a firewall can partition
//! them. The task itself connects through 127.0.0.1, which is never partitioned.

use harness::deployment::{Deployment, Mode, Options, check_digests};
use harness::failure::{Failure, Outcome, ensure};
use harness::program::Program;
use harness::shards::SHARDS;
use harness::topology::Topology;
use harness::wait::{self, retry};
use harness::wire::{ValueExt, Wire};
use rustix::process::Signal;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

/// The timeout for an election, a membership change or a full recovery.
pub const RECOVERY_MS: u64 = 90_000;
/// The reply timeout of a query that is repeated until it succeeds.
const POLL_REPLY_MS: u64 = 1_000;

/// The configuration of a deployment.
#[derive(Clone, Copy)]
pub struct Layout {
    /// Whether the servers run in lossless mode. Otherwise they only have `appendfsync always`.
    pub is_lossless: bool,
    /// Whether the servers form a cluster.
    pub is_cluster: bool,
    /// The number of servers in the group, or in each shard.
    pub voters: usize,
    /// The `lossless-lease`, unless it is the default.
    pub lease_ms: Option<u64>,
}

/// The addresses of a deployment. Servers are numbered shard by shard, and a group is one shard.
#[derive(Clone, Copy)]
pub struct Servers {
    /// The configuration.
    pub layout: Layout,
    /// The first of the servers' consecutive ports.
    first_port: u16,
}

/// Running servers.
pub struct Testbed {
    servers: Servers,
    deployment: Deployment,
}

impl fmt::Display for Layout {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = if self.is_lossless { "lossless" } else { "asynchronous" };
        let topology = if self.is_cluster { "cluster" } else { "group" };
        write!(formatter, "{mode}-{topology}-of-{}", self.voters)?;
        self.lease_ms.map_or(Ok(()), |lease_ms| write!(formatter, "-lease-{lease_ms}"))
    }
}

impl Servers {
    /// Returns the number of shards.
    pub fn shards(self) -> usize {
        if self.layout.is_cluster { SHARDS } else { 1 }
    }

    /// Returns all servers.
    pub fn all(self) -> Range<usize> {
        0..self.shards() * self.layout.voters
    }

    /// Returns the servers of a shard.
    pub fn members(self, shard: usize) -> Range<usize> {
        shard * self.layout.voters..(shard + 1) * self.layout.voters
    }

    /// Returns the address for clients and peers.
    pub fn address(self, server: usize) -> SocketAddrV4 {
        let number = u8::try_from(server).unwrap_or(u8::MAX - 1);
        SocketAddrV4::new(Ipv4Addr::new(127, 0, 1, number + 1), self.first_port + u16::from(number))
    }

    /// Sends one command over a new connection, which no partition affects.
    pub fn query(self, server: usize, arguments: &[&str]) -> Outcome<resp::Value> {
        Wire::open(self.address(server).port(), POLL_REPLY_MS, None)?.ok(arguments)
    }

    /// Returns whether a server reports that it is a primary and, in lossless mode, that it can commit.
    pub fn is_primary(self, server: usize) -> bool {
        let lines: &[&str] = if self.layout.is_lossless {
            &["lossless_state:primary", "lossless_has_quorum:1"]
        } else {
            &["role:master"]
        };
        let info =
            self.query(server, &["INFO", "replication", "lossless"]).map(|reply| reply.text());
        info.is_ok_and(|info| lines.iter().all(|line| info.lines().any(|found| found == *line)))
    }

    /// Waits until one of `candidates` is a primary, and returns it.
    pub fn primary_among(self, candidates: &[usize]) -> Outcome<usize> {
        wait::until(&format!("a primary among the servers {candidates:?}"), RECOVERY_MS, || {
            candidates.iter().copied().find(|server| self.is_primary(*server))
        })
    }

    /// Waits until all servers of a shard are in sync with one primary, and returns it.
    pub fn healthy(self, shard: usize) -> Outcome<usize> {
        let ports = self.members(shard).map(|server| self.address(server).port());
        let shard = Topology { is_lossless: self.layout.is_lossless, ..Topology::group(ports) };
        Ok(usize::from(shard.agree()? - self.first_port))
    }
}

impl Testbed {
    /// Starts the servers in `directory`, and waits until they are healthy.
    pub fn start(program: &Program, layout: Layout, directory: &Path) -> Outcome<Testbed> {
        let servers = Servers { layout, first_port: 0 };
        // Faults must also interrupt rewrites of the append-only file.
        let mut settings = vec![
            "auto-aof-rewrite-min-size 512kb",
            "protected-mode no",
            "io-threads 2",
            "io-threads-always-active yes",
        ];
        settings.extend(layout.is_cluster.then_some("cluster-allow-replica-migration no"));
        if !layout.is_lossless {
            settings.extend(["appendonly yes", "appendfsync always"]);
        }
        let lease = layout.lease_ms.map(|ms| format!("lossless-lease {ms}"));
        let indexes = |shard| servers.members(shard).flat_map(u16::try_from).collect();
        let options = Options {
            mode: if layout.is_cluster { Mode::Cluster } else { Mode::Sentinel },
            shards: (0..servers.shards()).map(indexes).collect(),
            hosts: servers.all().map(|server| servers.address(server).ip().to_string()).collect(),
            settings: settings.into_iter().map(str::to_owned).chain(lease).collect(),
            failover_timeout_ms: 3_000,
            is_lossless: layout.is_lossless,
            ..Options::default()
        };
        let deployment = Deployment::start(program, directory, &options)?;
        Ok(Testbed { servers: Servers { layout, first_port: deployment.port }, deployment })
    }

    /// Returns the addresses.
    pub fn servers(&self) -> Servers {
        self.servers
    }

    /// Kills servers with SIGKILL, all at once.
    pub fn kill(&mut self, victims: &[usize]) {
        self.signal(victims, Signal::KILL);
        for &server in victims {
            self.deployment.nodes[server].kill();
        }
    }

    /// Starts killed servers, without waiting for them.
    pub fn restart(&mut self, victims: &[usize]) -> Outcome {
        victims.iter().try_for_each(|server| self.deployment.nodes[*server].launch_only())
    }

    /// Sends a signal to servers.
    pub fn signal(&mut self, victims: &[usize], signal: Signal) {
        for &server in victims {
            self.deployment.nodes[server].signal(signal);
        }
    }

    /// Shuts a server down, and starts it with `program`.
    pub fn upgrade(&mut self, server: usize, program: &Program) -> Outcome {
        self.signal(&[server], Signal::TERM);
        let node = &mut self.deployment.nodes[server];
        node.process().map(|process| process.wait(RECOVERY_MS)).transpose()?;
        node.kill();
        node.set_program(program);
        node.launch_only()
    }

    /// Returns the last incremental file of a server, and its size.
    pub fn log_size(&self, server: usize) -> Outcome<(PathBuf, u64)> {
        let directory = self.deployment.nodes[server].directory.join("appendonlydir");
        retry("the size of a log", || {
            let manifest = fs::read_to_string(directory.join("appendonly.aof.manifest"))?;
            let name = manifest.lines().last().and_then(|line| line.split(' ').nth(1));
            let path = directory.join(name.unwrap_or_default());
            Ok((path.clone(), fs::metadata(path)?.len()))
        })
    }

    /// Cuts the log of a stopped server back to an earlier result of [`Testbed::log_size`], or as close to it as a rewrite allows.
    pub fn shorten_log(&self, server: usize, earlier: &Path, size: u64) -> Outcome {
        let (path, _) = self.log_size(server)?;
        let size = if path == earlier { size } else { 0 };
        Ok(fs::File::options().write(true).open(path)?.set_len(size)?)
    }

    /// Replaces a server by one with an empty disk at the same address, and adds that to its shard.
    pub fn replace(&mut self, server: usize) -> Outcome {
        let servers = self.servers;
        let shard = server / servers.layout.voters;
        let others: Vec<usize> = servers.members(shard).filter(|other| *other != server).collect();
        let old_id = servers.layout.is_cluster.then(|| self.id(server)).transpose()?;
        self.kill(&[server]);
        for entry in fs::read_dir(&self.deployment.nodes[server].directory)? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else if path != self.deployment.nodes[server].log() {
                fs::remove_file(path)?;
            }
        }
        if !servers.layout.is_lossless {
            // Without a vote file to miss, an empty server could keep the primary role.
            servers.primary_among(&others)?;
        }
        self.deployment.nodes[server] = self.deployment.new_server(u16::try_from(server)?)?;
        if let Some(old_id) = old_id {
            self.rejoin_cluster(server, servers.primary_among(&others)?, &old_id)?;
        }
        let address = servers.address(server).to_string();
        retry(&format!("server {server} to be added"), || {
            let primary = servers.address(servers.primary_among(&others)?);
            let host = primary.ip().to_string();
            let port = primary.port().to_string();
            if servers.layout.is_lossless {
                Wire::open(primary.port(), RECOVERY_MS, None)?
                    .ok(&["LOSSLESS", "ADD", &address])?;
            } else if !servers.layout.is_cluster {
                servers.query(server, &["REPLICAOF", &host, &port])?;
            }
            Ok(())
        })
    }

    /// Checks that no server has exited by itself or has logged a panic.
    pub fn check_processes(&mut self) -> Outcome {
        for (server, node) in self.deployment.nodes.iter_mut().enumerate() {
            if let Some(status) = node.process().and_then(harness::process::Process::ended) {
                return Err(Failure::new(format!("server {server} exited with {status}")));
            }
            let log = fs::read_to_string(node.log())?;
            ensure(!log.contains("panicked"), || format!("server {server} logged a panic"))?;
        }
        Ok(())
    }

    /// Waits until the servers of each shard have the same data.
    pub fn converge(&mut self) -> Outcome {
        let servers = self.servers;
        for shard in 0..servers.shards() {
            servers.healthy(shard)?;
            retry(&format!("shard {shard} to converge"), || {
                check_digests(&self.deployment.nodes[servers.members(shard)])
            })?;
        }
        self.check_processes()
    }

    fn rejoin_cluster(&self, server: usize, primary: usize, old_id: &str) -> Outcome {
        for other in self.servers.all().filter(|other| *other != server) {
            retry(&format!("server {other} to forget {old_id}"), || {
                let forgot = self.deployment.nodes[other].query(&["CLUSTER", "FORGET", old_id]);
                let is_listed =
                    self.deployment.nodes[other].query(&["CLUSTER", "NODES"])?.contains(old_id);
                if is_listed { forgot.map(drop) } else { Ok(()) }
            })?;
        }
        let [primary, replica] = [primary, server].map(|index| self.servers.address(index).port());
        let pair = Topology::cluster([primary, replica]);
        pair.meet()?;
        pair.replicate(replica, primary)
    }

    fn id(&self, server: usize) -> Outcome<String> {
        self.deployment.nodes[server].query(&["CLUSTER", "MYID"])
    }
}
