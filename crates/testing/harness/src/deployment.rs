//! Starts and controls the processes of a group or a cluster, of Redoubt, of Redis or of both.
//!
//! A server and the sentinel with the same index form one node and receive the same signals, so that both products face
//! the same faults.

mod link;
mod options;
mod supervisor;

pub use link::Link;
pub use options::{Mode, NODE_TIMEOUT_MS, Options, active_active_settings, cluster_settings};
pub use supervisor::pid_of;

use crate::certificates;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::node::{Node, REPLY_MS, START_MS};
use crate::process::{self, Process};
use crate::program::{Kind, Program};
use crate::topology::Topology;
use crate::wait::retry;
use crate::wire::{ValueExt, Wire};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The default number of servers, and of sentinels.
pub const NODES: u16 = 3;

/// A running group or cluster.
pub struct Deployment {
    /// The first of the servers' consecutive ports.
    pub port: u16,
    /// The first of the consecutive ports of the sentinels or the cluster bus.
    pub sentinel_port: u16,
    /// The ports of the members.
    pub topology: Topology,
    /// The servers, unless `redoubt up` runs them.
    pub nodes: Vec<Node>,
    /// The sentinels that are separate processes.
    pub sentinel_nodes: Vec<Node>,
    /// `redoubt up`, followed by the nodes that were restarted in its place.
    supervised: Vec<Process>,
    program: Program,
    options: Options,
    directory: PathBuf,
}

impl Deployment {
    /// Starts the processes in `directory`, and waits until all agree on the topology.
    ///
    /// # Errors
    /// Returns an error if a process fails to start or the nodes do not agree in time.
    pub fn start(program: &Program, directory: &Path, options: &Options) -> Outcome<Deployment> {
        let deployment = Deployment::launch(program, directory, options)?;
        deployment.topology.form().during(|| deployment.log_hint())?;
        Ok(deployment)
    }

    /// Starts a group of 3 as a user would: Redoubt with `redoubt up`, and Redis as separate processes.
    ///
    /// # Errors
    /// See [`Deployment::start`].
    pub fn up(program: &Program, directory: &Path, options: &Options) -> Outcome<Deployment> {
        if program.kind == Kind::Redis {
            return Deployment::start(program, directory, options);
        }
        let mut group = Deployment::new(program, directory, options)?;
        group.supervised.push(supervisor::start(
            program,
            directory,
            group.port,
            group.sentinel_port,
            options,
        )?);
        group.ready()?;
        Ok(group)
    }

    /// Starts a group of separate servers and sentinels of the given programs.
    ///
    /// # Errors
    /// See [`Deployment::start`].
    pub fn of_parts(
        servers: [&Program; NODES as usize],
        sentinels: [&Program; NODES as usize],
        directory: &Path,
        options: &Options,
    ) -> Outcome<Deployment> {
        let programs = servers.map(Program::clone).to_vec();
        let mode = Mode::SeparateSentinels(sentinels.map(Program::clone).to_vec());
        Deployment::start(servers[0], directory, &Options { mode, programs, ..options.clone() })
    }

    /// Only starts the processes, for a test that acts before [`Topology::form`] would return.
    ///
    /// # Errors
    /// Returns an error if a process fails to start.
    pub fn launch(program: &Program, directory: &Path, options: &Options) -> Outcome<Deployment> {
        let mut deployment = Deployment::new(program, directory, options)?;
        let count = u16::try_from(options.shards.concat().len())?;
        for index in 0..count {
            deployment.nodes.push(deployment.new_server(index)?);
            if index == 0 {
                (options.prepare)(&mut deployment.server(0)?)?;
            }
        }
        let Mode::SeparateSentinels(programs) = &deployment.options.mode else {
            return Ok(deployment);
        };
        for (program, index) in programs.iter().zip(0..) {
            // All replicas must be in a sentinel's first INFO from the primary, because the next one comes 10 s later.
            retry("the replicas to connect", || {
                let connected: u16 =
                    deployment.nodes[0].info("replication", "connected_slaves").parse()?;
                ensure(connected + 1 >= count, || format!("{connected} are connected"))
            })?;
            let settings =
                options.sentinel_settings(count + index, deployment.port, programs.len());
            let directory = directory.join(format!("node-{index}"));
            let port = deployment.sentinel_port + index;
            deployment.sentinel_nodes.push(Node::sentinel(program, &directory, port, &settings)?);
        }
        Ok(deployment)
    }

    fn new(program: &Program, directory: &Path, options: &Options) -> Outcome<Deployment> {
        fs::create_dir_all(directory)?;
        let mut options = options.clone();
        let count = options.shards.concat().len();
        if program.kind == Kind::Redis && matches!(options.mode, Mode::Sentinel) {
            options.mode = Mode::SeparateSentinels(vec![program.clone(); count]);
        }
        let sentinels = match &options.mode {
            Mode::Sentinel => count,
            Mode::SeparateSentinels(programs) => programs.len(),
            Mode::Cluster => 0,
        };
        let len = u16::try_from(count.max(sentinels))?;
        let port = options.port.map_or_else(|| ports::free(len), Ok)?;
        let sentinel_port = ports::free(len)?;
        let ports = |shard: &Vec<u16>| shard.iter().map(|index| port + index).collect();
        let tls = options.certificates.as_deref();
        let topology = Topology {
            shards: options.shards.iter().map(ports).collect(),
            sentinels: (sentinel_port..).take(sentinels).collect(),
            is_cluster: matches!(options.mode, Mode::Cluster),
            is_lossless: options.is_lossless,
            passwords: options.passwords.clone(),
            tls: tls.map(|path| certificates::connector(path, "redis")).transpose()?,
        };
        Ok(Deployment {
            port,
            sentinel_port,
            topology,
            nodes: Vec::new(),
            sentinel_nodes: Vec::new(),
            supervised: Vec::new(),
            program: program.clone(),
            options,
            directory: directory.to_path_buf(),
        })
    }

    /// Starts the server `index` with its initial configuration.
    ///
    /// # Errors
    /// Returns an error if the server fails to start.
    pub fn new_server(&self, index: u16) -> Outcome<Node> {
        let program = self.options.programs.get(usize::from(index)).unwrap_or(&self.program);
        let settings = self.options.server_settings(index, self.port, self.sentinel_port + index);
        Node::server(
            program,
            &self.directory.join(format!("node-{index}")),
            self.port + index,
            &settings,
        )
    }

    /// Returns the `host:port` of every sentinel, separated by commas.
    pub fn sentinels(&self) -> String {
        addresses(self.topology.sentinels.iter().copied())
    }

    /// Returns the passwords of the servers and of the sentinels.
    pub fn passwords(&self) -> (Option<&str>, Option<&str>) {
        match &self.options.passwords {
            None => (None, None),
            Some((server, sentinel)) => (Some(server), Some(sentinel)),
        }
    }

    /// Connects to the server of `node`.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn server(&self, node: u16) -> Outcome<Wire> {
        self.topology.connect(self.port + node, REPLY_MS)
    }

    /// Connects to the sentinel of `node`.
    ///
    /// # Errors
    /// Returns an error if the connection fails.
    pub fn sentinel(&self, node: u16) -> Outcome<Wire> {
        self.topology.connect(self.sentinel_port + node, REPLY_MS)
    }

    /// Makes the sentinels poll INFO more often than the default 10 s, during which the group would appear unhealthy.
    /// The setting does not survive a restart.
    ///
    /// # Errors
    /// Returns an error if a sentinel rejects the command.
    pub fn watch_closely(&self) -> Outcome {
        (0..NODES).try_for_each(|node| {
            self.sentinel(node)?.ok(&["SENTINEL", "DEBUG", "info-period", "300"]).map(drop)
        })
    }

    /// Waits until all nodes agree, and returns the index of the primary.
    ///
    /// # Errors
    /// Returns an error on timeout.
    pub fn ready(&self) -> Outcome<u16> {
        Ok(self.topology.agree().during(|| self.log_hint())? - self.port)
    }

    /// Returns the port of the only server of `shard` that reports itself as the primary.
    ///
    /// # Errors
    /// Returns an error if the shard has no primary, or several.
    pub fn primary(&self, shard: usize) -> Outcome<u16> {
        let is_primary = |port: &u16| {
            let role = self.topology.query(*port, &["ROLE"]);
            role.is_ok_and(|role| role.items().first().is_some_and(|name| name.text() == "master"))
        };
        let ports: Vec<_> =
            self.topology.shards[shard].iter().copied().filter(is_primary).collect();
        match ports[..] {
            [port] => Ok(port),
            _ => Err(Failure::new(format!("shard {shard} has the primaries {ports:?}"))),
        }
    }

    /// Returns the port of each shard's primary.
    ///
    /// # Errors
    /// See [`Deployment::primary`].
    pub fn primaries(&self) -> Outcome<Vec<u16>> {
        (0..self.topology.shards.len()).map(|shard| self.primary(shard)).collect()
    }

    /// Returns a number in the INFO of the server at `port`.
    ///
    /// # Errors
    /// Returns an error if the server does not reply, or does not report the number.
    pub fn statistic(&self, port: u16, section: &str, name: &str) -> Outcome<u64> {
        let text = self.topology.connect(port, START_MS)?.info(section, name)?;
        ensure(!text.is_empty(), || format!("port {port} does not report {name}"))?;
        Ok(text.parse()?)
    }

    /// Returns the server at `port`.
    pub fn node_at(&mut self, port: u16) -> &mut Node {
        &mut self.nodes[usize::from(port - self.port)]
    }

    /// Kills the primary at `port`, waits until its shard has a new one, and starts the server again.
    ///
    /// # Errors
    /// Returns an error if no replica is promoted in time, or the server fails to start.
    pub fn crash_primary(&mut self, port: u16) -> Outcome {
        let shard = self.topology.shards.iter().position(|shard| shard.contains(&port));
        let shard = shard.ok_or_else(|| Failure::new(format!("no server has port {port}")))?;
        self.node_at(port).kill();
        retry("a new primary", || self.primary(shard))?;
        self.node_at(port).start()
    }

    /// Waits until the second node's sentinel reports a promoted server other than the first, and returns its port.
    ///
    /// # Errors
    /// Returns an error if no replica is promoted in time.
    pub fn successor(&self) -> Outcome<u16> {
        retry("another primary", || {
            let address =
                self.sentinel(1)?.ok(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster"])?;
            let port: u16 =
                address.items().get(1).map(ValueExt::text).unwrap_or_default().parse()?;
            ensure(port != self.port, || "the sentinel reports the first server".to_owned())?;
            let role = self.server(port - self.port)?.info("replication", "role")?;
            ensure(role == "master", || format!("port {port} is not promoted")).map(|()| port)
        })
    }

    /// Sends a signal such as SIGSTOP or SIGCONT to the processes of a node that `redoubt up` does not run.
    pub fn signal(&mut self, node: u16, signal: Signal) {
        self.members(node).for_each(|member| member.signal(signal));
    }

    /// Kills the server and the sentinel of a node with SIGKILL.
    ///
    /// # Errors
    /// Returns an error if the node is not running.
    pub fn kill(&mut self, node: u16) -> Outcome {
        if !self.supervised.is_empty() {
            let id = pid_of(&self.directory, self.port + node)?;
            return ensure(process::signal_process(id, Signal::KILL), || {
                format!("no process {id}")
            });
        }
        self.signal(node, Signal::KILL);
        self.members(node).for_each(Node::kill);
        Ok(())
    }

    /// Starts a killed node unless `redoubt up` does, without waiting for it.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started.
    pub fn restart(&mut self, node: u16) -> Outcome {
        if !self.supervised.is_empty() && !self.options.restart {
            self.supervised.push(supervisor::start_node(
                &self.program,
                &self.directory,
                self.port + node,
            )?);
        }
        self.members(node).try_for_each(Node::launch_only)
    }

    /// Restarts a killed node, waits until all nodes agree, and returns the index of the primary.
    ///
    /// # Errors
    /// Returns an error on timeout.
    pub fn heal(&mut self, node: u16) -> Outcome<u16> {
        self.restart(node)?;
        retry("all sentinels", || self.watch_closely())?;
        self.ready()
    }

    fn members(&mut self, node: u16) -> impl Iterator<Item = &mut Node> {
        let index = usize::from(node);
        self.nodes.get_mut(index).into_iter().chain(self.sentinel_nodes.get_mut(index))
    }

    fn log_hint(&self) -> String {
        format!("see the logs in {}", self.directory.display())
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        if self.supervised.first_mut().is_some_and(|up| up.terminate().is_err()) {
            (0..NODES).for_each(|node| drop(self.kill(node)));
        }
    }
}

/// Returns the `host:port` of each of `ports` on loopback, separated by commas.
pub fn addresses(ports: impl IntoIterator<Item = u16>) -> String {
    ports.into_iter().map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
}

/// Checks that `servers` have the same data.
///
/// # Errors
/// Returns an error if a server does not reply, or the digests differ.
pub fn check_digests<'a>(servers: impl IntoIterator<Item = &'a Node>) -> Outcome {
    let digests = servers.into_iter().map(|server| server.query(&["DEBUG", "DIGEST"]));
    let digests = digests.collect::<Outcome<BTreeSet<_>>>()?;
    ensure(digests.len() == 1, || format!("the digests are {digests:?}"))
}
