//! Three servers with their sentinels, which can be stopped and killed one by one.
//!
//! Redoubt's servers are their own sentinels, as with `redoubt up`; stock's sentinels are programs beside them, which meet
//! the same fate.

use crate::failure::{During, Outcome};
use crate::node::Node;
use crate::program::{Kind, Program};
use crate::wait;
use crate::wire::{Reading, Wire};
use rustix::process::Signal;
use std::path::{Path, PathBuf};

/// How many nodes there are.
const NODES: u16 = 3;
/// How long the group may take to know itself.
const READY_MS: u64 = 45_000;
/// How long an election may take.
const MOVE_MS: u64 = 30_000;

/// How the group is set.
pub struct Options {
    /// Milliseconds without an answer until a node counts as down.
    pub down_after_ms: u64,
    /// More settings of each server.
    pub settings: [&'static [&'static str]; NODES as usize],
    /// What is done at the first server before the others come.
    pub prepare: fn(&mut Wire) -> Outcome,
}

impl Default for Options {
    fn default() -> Options {
        Options { down_after_ms: 1_000, settings: [&[], &[], &[]], prepare: |_| Ok(()) }
    }
}

/// The group. The first server is the primary at its start.
pub struct Trio {
    /// The first server's port; the others follow.
    pub port: u16,
    /// The first sentinel's port; the others follow.
    pub sentinel_port: u16,
    servers: Vec<Node>,
    sentinels: Vec<Node>,
}

impl Trio {
    /// Starts a group in `folder`, and waits until its sentinels know all of it.
    ///
    /// # Errors
    /// When it does not come about.
    pub fn start(program: &Program, folder: &Path, options: &Options) -> Outcome<Trio> {
        let (port, sentinel_port) = (ports::free(NODES)?, ports::free(NODES)?);
        let watch = [
            format!("sentinel monitor mymaster 127.0.0.1 {port} 2"),
            format!("sentinel down-after-milliseconds mymaster {}", options.down_after_ms),
        ];
        let mut trio = Trio { port, sentinel_port, servers: Vec::new(), sentinels: Vec::new() };
        for (at, more) in (0..NODES).zip(options.settings) {
            let folder = folder.join(format!("node-{at}"));
            let mut settings: Vec<String> = more.iter().map(ToString::to_string).collect();
            if at > 0 {
                settings.push(format!("replicaof 127.0.0.1 {port}"));
            }
            if program.kind == Kind::Redoubt {
                settings.push(format!("sentinel-port {}", sentinel_port + at));
                settings.extend_from_slice(&watch);
            }
            trio.servers.push(Node::server(program, &folder, port + at, &settings)?);
            if at == 0 {
                (options.prepare)(&mut trio.wire(0)?)?;
            }
        }
        if program.kind == Kind::Stock {
            // Their first look at a primary is to find its replicas: the next one comes after ten seconds.
            wait::until("both replicas", READY_MS, || {
                let known = trio.servers[0].info("replication", "connected_slaves");
                (known == "2").then_some(())
            })?;
            for at in 0..NODES {
                let folder = folder.join(format!("sentinel-{at}"));
                trio.sentinels.push(Node::sentinel(program, &folder, sentinel_port + at, &watch)?);
            }
        }
        for at in 0..NODES {
            let in_order = || trio.knows_all(at).then_some(());
            wait::until("a sentinel that knows the group", READY_MS, in_order)
                .during(|| format!("see {}", folder.display()))?;
        }
        Ok(trio)
    }

    /// A connection to server `at`.
    ///
    /// # Errors
    /// When it does not listen.
    pub fn wire(&self, at: u16) -> Outcome<Wire> {
        Wire::open(self.port + at, 5_000, None)
    }

    /// The logs of the sentinels.
    pub fn logs(&self) -> Vec<PathBuf> {
        let sentinels = if self.sentinels.is_empty() { &self.servers } else { &self.sentinels };
        sentinels.iter().map(Node::log).collect()
    }

    fn knows_all(&self, at: u16) -> bool {
        let asked = || -> Outcome<bool> {
            let mut wire = Wire::open(self.sentinel_port + at, 1_000, None)?;
            let group = wire.ok(&["SENTINEL", "MASTER", "mymaster"])?;
            let fields = ["num-slaves", "num-other-sentinels", "flags"];
            Ok(fields.map(|name| group.field(name)) == ["2", "2", "master"])
        };
        asked().unwrap_or(false)
    }

    /// Stops a node (`STOP`), or lets it go on.
    pub fn signal(&mut self, at: u16, signal: Signal) {
        let at = usize::from(at);
        for node in [self.servers.get_mut(at), self.sentinels.get_mut(at)].into_iter().flatten() {
            node.process().into_iter().for_each(|process| process.signal(signal));
        }
    }

    /// Kills a node with -9.
    pub fn kill(&mut self, at: u16) {
        let at = usize::from(at);
        for node in [self.servers.get_mut(at), self.sentinels.get_mut(at)].into_iter().flatten() {
            node.kill();
        }
    }

    /// Starts a killed node again.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn restart(&mut self, at: u16) -> Outcome {
        let at = usize::from(at);
        for node in [self.servers.get_mut(at), self.sentinels.get_mut(at)].into_iter().flatten() {
            node.launch_only()?;
        }
        Ok(())
    }

    /// The port of another primary than the first server, once the second node's sentinel names one that is.
    ///
    /// # Errors
    /// When nobody is elected.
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

    /// How many keys each server holds, once there is one primary that the others follow and all hold as many.
    ///
    /// # Errors
    /// When that does not come about.
    pub fn keys(&self) -> Outcome<usize> {
        let look = |at: u16| -> Outcome<(usize, String)> {
            let mut wire = Wire::open(self.port + at, 1_000, None)?;
            let keys = wire.ok(&["DBSIZE"])?.text().parse()?;
            Ok((keys, wire.info("replication", "master_link_status")?))
        };
        wait::until("three servers that hold the same", READY_MS, || {
            let all = (0..NODES).map(look).collect::<Outcome<Vec<_>>>().ok()?;
            // A primary has no link.
            let primaries = all.iter().filter(|(_, link)| link.is_empty()).count();
            let keys = all[0].0;
            let is_settled =
                primaries == 1 && all.iter().all(|one| one.0 == keys && one.1 != "down");
            is_settled.then_some(keys)
        })
    }
}
