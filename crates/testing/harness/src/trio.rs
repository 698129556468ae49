//! Three servers with their sentinels, which can be suspended and killed individually.
//!
//! Redoubt servers have embedded sentinels, as with `redoubt up`. Redis sentinels are separate processes that receive
//! the same signals as their servers.

use crate::failure::{During, Outcome};
use crate::node::Node;
use crate::program::{Kind, Program};
use crate::wait;
use crate::wire::{ValueExt, Wire};
use rustix::process::Signal;
use std::path::{Path, PathBuf};

/// The number of nodes.
const NODES: u16 = 3;
/// The timeout for the members of the group to discover each other.
const READY_MS: u64 = 45_000;
/// The timeout for a failover.
const MOVE_MS: u64 = 30_000;

/// The configuration of the group.
pub struct Options {
    /// The sentinels' `down-after-milliseconds`.
    pub down_after_ms: u64,
    /// Additional settings for each server.
    pub settings: [&'static [&'static str]; NODES as usize],
    /// Runs on the first server before the others start.
    pub prepare: fn(&mut Wire) -> Outcome,
}

impl Default for Options {
    fn default() -> Options {
        Options { down_after_ms: 1_000, settings: [&[], &[], &[]], prepare: |_| Ok(()) }
    }
}

/// A running group. The first server is the initial primary.
pub struct Trio {
    /// The first of the servers' consecutive ports.
    pub port: u16,
    /// The first of the sentinels' consecutive ports.
    pub sentinel_port: u16,
    servers: Vec<Node>,
    sentinels: Vec<Node>,
}

impl Trio {
    /// Starts a group in `directory` and waits until its sentinels have discovered all members.
    ///
    /// # Errors
    /// Returns an error if the group does not become ready in time.
    pub fn start(program: &Program, directory: &Path, options: &Options) -> Outcome<Trio> {
        let (port, sentinel_port) = (ports::free(NODES)?, ports::free(NODES)?);
        let watch = [
            format!("sentinel monitor mymaster 127.0.0.1 {port} 2"),
            format!("sentinel down-after-milliseconds mymaster {}", options.down_after_ms),
        ];
        let mut trio = Trio { port, sentinel_port, servers: Vec::new(), sentinels: Vec::new() };
        for (at, more) in (0..NODES).zip(options.settings) {
            let directory = directory.join(format!("node-{at}"));
            let mut settings: Vec<String> = more.iter().map(ToString::to_string).collect();
            if at > 0 {
                settings.push(format!("replicaof 127.0.0.1 {port}"));
            }
            if program.kind == Kind::Redoubt {
                settings.push(format!("sentinel-port {}", sentinel_port + at));
                settings.extend_from_slice(&watch);
            }
            trio.servers.push(Node::server(program, &directory, port + at, &settings)?);
            if at == 0 {
                (options.prepare)(&mut trio.wire(0)?)?;
            }
        }
        if program.kind == Kind::Redis {
            // Both replicas must be in a sentinel's first INFO from the primary, because the next one comes 10 s later.
            wait::until("both replicas", READY_MS, || {
                let known = trio.servers[0].info("replication", "connected_slaves");
                (known == "2").then_some(())
            })?;
            for at in 0..NODES {
                let directory = directory.join(format!("sentinel-{at}"));
                trio.sentinels.push(Node::sentinel(
                    program,
                    &directory,
                    sentinel_port + at,
                    &watch,
                )?);
            }
        }
        for at in 0..NODES {
            let in_order = || trio.knows_all(at).then_some(());
            wait::until("a sentinel to discover the group", READY_MS, in_order)
                .during(|| format!("see {}", directory.display()))?;
        }
        Ok(trio)
    }

    /// Connects to server `at`.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn wire(&self, at: u16) -> Outcome<Wire> {
        Wire::open(self.port + at, 5_000, None)
    }

    /// Returns the log files of the sentinels.
    pub fn logs(&self) -> Vec<PathBuf> {
        let sentinels = if self.sentinels.is_empty() { &self.servers } else { &self.sentinels };
        sentinels.iter().map(Node::log).collect()
    }

    fn knows_all(&self, at: u16) -> bool {
        let queried = || -> Outcome<bool> {
            let mut wire = Wire::open(self.sentinel_port + at, 1_000, None)?;
            let group = wire.ok(&["SENTINEL", "MASTER", "mymaster"])?;
            let fields = ["num-slaves", "num-other-sentinels", "flags"];
            Ok(fields.map(|name| group.field(name)) == ["2", "2", "master"])
        };
        queried().unwrap_or(false)
    }

    /// Sends a signal such as SIGSTOP or SIGCONT to the processes of a node.
    pub fn signal(&mut self, at: u16, signal: Signal) {
        let at = usize::from(at);
        for node in [self.servers.get_mut(at), self.sentinels.get_mut(at)].into_iter().flatten() {
            node.process().into_iter().for_each(|process| process.signal(signal));
        }
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, at: u16) {
        let at = usize::from(at);
        for node in [self.servers.get_mut(at), self.sentinels.get_mut(at)].into_iter().flatten() {
            node.kill();
        }
    }

    /// Restarts a killed node.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started.
    pub fn restart(&mut self, at: u16) -> Outcome {
        let at = usize::from(at);
        for node in [self.servers.get_mut(at), self.sentinels.get_mut(at)].into_iter().flatten() {
            node.launch_only()?;
        }
        Ok(())
    }

    /// Waits until the second node's sentinel reports a promoted server other than the first, and returns its port.
    ///
    /// # Errors
    /// Returns an error if no replica is promoted in time.
    pub fn successor(&self) -> Outcome<u16> {
        wait::until("another primary", MOVE_MS, || {
            let mut wire = Wire::open(self.sentinel_port + 1, 1_000, None).ok()?;
            let address = wire.ok(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"]).ok()?;
            let port: u16 = address.items().get(1)?.text().parse().ok()?;
            let mut wire = Wire::open(port, 1_000, None).ok()?;
            let role = wire.info("replication", "role").ok()?;
            (port != self.port && role == "master").then_some(port)
        })
    }

    /// Waits until there is one primary, all links are up and all servers have the same number of keys. Returns that
    /// number.
    ///
    /// # Errors
    /// Returns an error on timeout.
    pub fn keys(&self) -> Outcome<usize> {
        let probe = |at: u16| -> Outcome<(usize, String)> {
            let mut wire = Wire::open(self.port + at, 1_000, None)?;
            let keys = wire.ok(&["DBSIZE"])?.text().parse()?;
            Ok((keys, wire.info("replication", "master_link_status")?))
        };
        wait::until("three servers with the same key count", READY_MS, || {
            let all = (0..NODES).map(probe).collect::<Outcome<Vec<_>>>().ok()?;
            // A primary has no `master_link_status`.
            let primaries = all.iter().filter(|(_, link)| link.is_empty()).count();
            let keys = all[0].0;
            let is_settled =
                primaries == 1 && all.iter().all(|one| one.0 == keys && one.1 != "down");
            is_settled.then_some(keys)
        })
    }
}
