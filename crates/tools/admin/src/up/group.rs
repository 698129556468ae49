//! Prepares the directory of a group or cluster.
//!
//!     DIR/clients.txt    connection examples
//!     DIR/up.lock        locked while a supervisor runs
//!     DIR/tls/           certificates, if TLS is enabled
//!     DIR/shared.conf    settings shared by all nodes
//!     DIR/node-i/        redoubt.conf, redoubt.log, redoubt.pid, sentinel-PORT.conf or nodes.conf, and the data

use super::Options;
use super::certificates::Certificates;
use super::existing::ExistingNodes;
use super::files::{self, NodeFiles, cannot, enter};
use super::observe::Endpoint;
use super::plan::{AddressChanges, BUS_OFFSET, Plan, announced_address};
use super::process::Process;
use super::requirements;
use super::shared::{self, SharedConfig};
use client::Address;
use client::tls::Connector;
use rustix::process::{Resource, getrlimit};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

/// The default offset of a cluster node's endpoint port from its server port.
const ENDPOINT_OFFSET: u16 = 500;
/// The distance between the port ranges that are probed to suggest a free one.
const PORT_RANGE_STEP: u16 = 1000;

/// A group or cluster that can be started.
#[derive(Debug)]
pub(super) struct Group {
    /// The group name that Sentinel clients use.
    pub(super) name: String,
    /// The absolute path of the group directory.
    pub(super) dir: PathBuf,
    pub(super) nodes: Vec<Node>,
    /// Notices to print at startup.
    pub(super) notes: Vec<String>,
    /// The certificates, if TLS is enabled.
    pub(super) certificates: Option<Certificates>,
    /// The lock on the directory, which is held until the group is dropped.
    _lock: File,
}

/// A node of a group or cluster.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) directory: PathBuf,
    pub(super) server: Address,
    /// The address of the node's sentinel. A cluster node has none.
    pub(super) sentinel: Option<Address>,
    /// The passwords of the server and of the sentinel; empty if not set.
    pub(super) passwords: (String, String),
    /// The ACL user for the server; empty for the default user.
    pub(super) user: String,
    /// The TLS connector for clients, if TLS is enabled.
    pub(super) tls: Option<Connector>,
    /// The port for clients without cluster support; 0 if disabled.
    pub(super) endpoint_port: u16,
    /// The port of the metrics endpoint and the live page; 0 if disabled.
    pub(super) metrics_port: u16,
}

impl Node {
    /// Creates a node from its configuration files.
    ///
    /// # Errors
    /// Returns an error if the node's bind address cannot be resolved.
    pub(super) fn of(files: &NodeFiles, tls: Option<&Connector>) -> Result<Node, String> {
        let host = announced_address(&files.bind())?;
        let sentinel = Some(files.sentinel_port()).filter(|port| *port > 0);
        Ok(Node {
            directory: files.directory().to_owned(),
            server: Address::tcp(&host, files.port()),
            sentinel: sentinel.map(|port| Address::tcp(&host, port)),
            passwords: files.passwords(),
            user: files.user(),
            tls: tls.cloned(),
            endpoint_port: files.endpoint_port(),
            metrics_port: u16::try_from(files.settings().metrics_port.get()).unwrap_or(0),
        })
    }

    pub(super) fn server_endpoint(&self) -> Endpoint<'_> {
        Endpoint {
            address: &self.server,
            user: &self.user,
            password: &self.passwords.0,
            tls: self.tls.as_ref(),
        }
    }

    pub(super) fn sentinel_endpoint(&self) -> Option<Endpoint<'_>> {
        let address = self.sentinel.as_ref()?;
        Some(Endpoint { address, user: "", password: &self.passwords.1, tls: self.tls.as_ref() })
    }
}

/// Creates or reuses the directory, checks the ports and updates the configuration. Also returns, for each node, the
/// process that a killed `up` has left running.
///
/// # Errors
/// Returns a one-line error if the group cannot be prepared. No process has been started in that case.
pub(super) fn prepare(options: &Options) -> Result<(Group, Vec<Option<Process>>), String> {
    let cannot = |what: &str, error: &io::Error| {
        format!("{}; choose another directory with --dir", cannot(what, &options.dir, error))
    };
    fs::create_dir_all(&options.dir).map_err(|error| cannot("create", &error))?;
    let dir = options.dir.canonicalize().map_err(|error| cannot("use", &error))?;
    let lock = lock(&dir, |error| cannot("write to", &error))?;
    let shared = options.conf.as_deref().map(|path| SharedConfig::read(path, &dir)).transpose()?;
    let old = ExistingNodes::load(&dir)?;
    enter(&dir)?;
    let mut plan = Plan::new(options, &old, shared.as_ref().map(|shared| &shared.settings))?;
    if plan.is_cluster && old.count == 0 {
        plan.endpoint_port = plan.endpoint_port.or_else(|| default_endpoint_port(&plan));
    }
    let moves = AddressChanges::new(&plan, &old);
    requirements::check(options, &plan, &old, &moves)?;
    let certificates = Certificates::of(&dir);
    // Nodes that are still running are queried with the existing certificates.
    let was_encrypted = old.first().is_some_and(NodeFiles::is_encrypted);
    let tls = was_encrypted.then(|| certificates.connector()).transpose()?;
    let is_same = shared.as_ref().is_none_or(|shared| shared.is_in(&dir));
    let mut running = left_behind(&plan, &moves, &old, is_same, tls.as_ref())?;
    let members = members(&plan, &old);
    for index in members.iter().map(|&index| usize::from(index)) {
        if running[index].is_none() {
            check_ports_free(&plan, index, old.count == 0)?;
        }
    }
    if plan.is_encrypted {
        certificates.generate(&plan)?;
    }
    let tls = plan.is_encrypted.then(|| certificates.connector()).transpose()?;
    let is_portable = old.count == 0
        || plan.is_cluster
        || shared.is_some()
        || old.iter().any(|(_, files)| files.is_portable() || files.is_moved());
    if is_portable {
        shared::write(&dir, shared.as_ref())?;
    }
    let known = old.first().map(|first| first.group(&plan.name)).transpose()?.flatten();
    let mut nodes = Vec::new();
    let mut left_behind = Vec::new();
    for member in members {
        let directory = dir.join(format!("node-{member}"));
        let index = usize::from(member);
        let process = running[index].take();
        match old.get(member) {
            Some(files) if process.is_none() => {
                files.apply_plan(&plan, index, &moves, is_portable, shared.as_ref())?;
            }
            Some(_) => {}
            None => files::create(
                &directory,
                &plan,
                index,
                known.as_ref(),
                old.first(),
                shared.as_ref(),
            )?,
        }
        let files =
            NodeFiles::load(&directory)?.ok_or_else(|| format!("node-{member} was removed"))?;
        nodes.push(Node::of(&files, tls.as_ref())?);
        left_behind.push(process);
    }
    enter(&dir)?;
    let certificates = plan.is_encrypted.then_some(certificates);
    let note = shared.zip(options.conf.as_ref());
    let note = note.and_then(|(shared, path)| shared.note(path, options.password.is_some()));
    let notes = note.into_iter().chain(check_host(&mut nodes, &left_behind)).collect();
    Ok((Group { name: plan.name, dir, nodes, notes, certificates, _lock: lock }, left_behind))
}

/// Returns the indexes of the nodes to run. A node that was removed from a cluster is not created again: it would not be a
/// member. A voter is replaced.
fn members(plan: &Plan, old: &ExistingNodes) -> Vec<u16> {
    let is_member = |index: &u16| {
        !old.is_cluster() || old.get(*index).is_some() || old.lost_voters.contains(index)
    };
    (0..).take(plan.ports.len()).filter(is_member).collect()
}

/// Returns the process of `old` that is still running, if any, for each node of `plan`. `is_same` is true if the shared
/// configuration is unchanged.
///
/// # Errors
/// Returns an error if the plan would change a running node.
fn left_behind(
    plan: &Plan,
    moves: &AddressChanges,
    old: &ExistingNodes,
    is_same: bool,
    tls: Option<&Connector>,
) -> Result<Vec<Option<Process>>, String> {
    let is_same = is_same && old.first().is_none_or(|first| first.bind() == plan.bind);
    let mut found = Vec::new();
    found.resize_with(plan.ports.len(), || None);
    for (index, files) in old.iter() {
        let process =
            Process::left_behind(files.directory(), Node::of(files, tls)?.server_endpoint())?;
        if process.is_some() && !(is_same && files.matches_plan(plan, moves)?) {
            return Err(
                "cannot change the group: its nodes are still running because `up` was killed; \
                 run `up` with only --dir to adopt them, and stop it first"
                    .to_owned(),
            );
        }
        found[usize::from(index)] = process;
    }
    Ok(found)
}

/// Locks the directory for this supervisor.
///
/// # Errors
/// Returns an error if another supervisor is running or the lock file cannot be written.
fn lock(dir: &Path, cannot: impl Fn(io::Error) -> String) -> Result<File, String> {
    let path = dir.join("up.lock");
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(&cannot)?;
    if !persist::file_locks::lock(&file) {
        let mut holder = String::new();
        // The PID is only a hint; the message is still useful without it.
        let _ = file.read_to_string(&mut holder);
        return Err(format!(
            "the group in {} is already running (process {})",
            dir.display(),
            holder.trim()
        ));
    }
    file.set_len(0).map_err(&cannot)?;
    writeln!(file, "{}", std::process::id()).map_err(cannot)?;
    Ok(file)
}

/// Returns whether a supervisor is running the group in `dir`.
pub(super) fn is_running(dir: &Path) -> bool {
    let file = File::open(dir.join("up.lock"));
    file.is_ok_and(|file| !persist::file_locks::lock(&file))
}

/// Returns the first endpoint port of a new cluster, unless the default ones are in use.
fn default_endpoint_port(plan: &Plan) -> Option<u16> {
    let is_free = |port: u16| plan.bind.iter().all(|address| listen(address, port).is_ok());
    let mut ports = plan
        .ports
        .iter()
        .map(|(port, _)| port.checked_add(ENDPOINT_OFFSET).filter(|port| is_free(*port)));
    ports.next()?.filter(|_| ports.all(|port| port.is_some()))
}

/// Checks that node `index` can listen on its ports. The error names the option that selects other ports or another
/// address, and suggests free ports.
fn check_ports_free(plan: &Plan, index: usize, is_new: bool) -> Result<(), String> {
    let listen = |port: u16| plan.bind.iter().try_for_each(|address| listen(address, port));
    let (port, sentinel_port) = plan.ports[index];
    let mut ports = vec![(port, 0, "--port")];
    if !plan.is_cluster {
        ports.push((sentinel_port, 0, "--sentinel-port"));
    } else if is_new {
        // An existing node may have its own `cluster-port`.
        ports.push((port, BUS_OFFSET, "--port"));
    }
    if let Some(port) = plan.endpoint_port(index) {
        let is_own =
            |&(own, _): &(u16, u16)| port == own || port.checked_sub(BUS_OFFSET) == Some(own);
        if plan.ports.iter().any(is_own) {
            return Err(format!(
                "port {port} belongs to a node; choose other ports with --endpoint-port"
            ));
        }
        ports.push((port, 0, "--endpoint-port"));
    }
    for (port, offset, option) in ports {
        let Err(error) = listen(port + offset) else { continue };
        let reason = base::reason(&error);
        if error.kind() == io::ErrorKind::AddrNotAvailable {
            let bind = plan.bind.join(" ");
            return Err(format!(
                "cannot listen on {bind}: {reason}; choose an address of this host with --bind"
            ));
        }
        let first = port.saturating_sub(u16::try_from(index).unwrap_or(0));
        let port = port + offset;
        if plan.is_cluster && !is_new {
            return Err(format!(
                "cannot listen on port {port}: {reason}; stop the process that uses it"
            ));
        }
        let example = find_free_ports(&plan.ports, first, |port| listen(port).is_ok());
        let example = example.map_or_else(String::new, |port| format!(", such as {option} {port}"));
        return Err(format!(
            "cannot listen on port {port}: {reason}; choose other ports with {option}{example}"
        ));
    }
    Ok(())
}

/// Returns the start of a port range to use instead of the one at `first`. The range has one port per node, and its
/// ports are free and not already assigned to the group.
fn find_free_ports(ports: &[(u16, u16)], first: u16, is_free: impl Fn(u16) -> bool) -> Option<u16> {
    let is_assigned = |port| ports.iter().any(|&(one, other)| port == one || port == other);
    let is_usable = |port| !is_assigned(port) && is_free(port);
    let count = u16::try_from(ports.len()).ok()?;
    let mut firsts = (1..10).filter_map(|step| first.checked_add(step * PORT_RANGE_STEP));
    firsts.find(|&first| first.checked_add(count).is_some_and(|end| (first..end).all(is_usable)))
}

/// Returns warnings about the host that do not prevent a start. A console whose port is taken is not announced.
fn check_host(nodes: &mut [Node], running: &[Option<Process>]) -> Vec<String> {
    /// Below this limit, the nodes may have no descriptors left for their connections to each other.
    const OPEN_FILES_MIN: u64 = 256;
    let mut warnings = Vec::new();
    if let Some(limit @ ..OPEN_FILES_MIN) = getrlimit(Resource::Nofile).maximum {
        warnings.push(format!(
            "the limit of {limit} open files may keep the nodes from accepting connections; raise it with `ulimit -n`"
        ));
    }
    for (node, process) in nodes.iter_mut().zip(running) {
        if let (Address::Tcp(server), port @ 1.., None) = (&node.server, node.metrics_port, process)
            && let Err(error) = listen(&server.host, port)
        {
            warnings.push(format!(
                "cannot serve the console and the metrics of {server} on port {port}: {error}; choose other ports with --port"
            ));
            node.metrics_port = 0;
        }
    }
    warnings
}

/// Briefly listens on one address of the `bind` setting to test that it is available.
fn listen(address: &str, port: u16) -> io::Result<()> {
    let host = address.strip_prefix('-').unwrap_or(address);
    let host = match host {
        "*" => "0.0.0.0",
        "::*" => "::",
        host => host,
    };
    match TcpListener::bind((host, port)) {
        // A leading `-` marks an optional address.
        Err(error) if host != address && error.kind() != io::ErrorKind::AddrInUse => Ok(()),
        other => other.map(drop),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    #[test]
    fn a_console_whose_port_is_taken_is_not_announced() {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = other.local_addr().unwrap().port();
        let mut nodes = group(6379, 1).nodes;
        nodes[0].metrics_port = port;
        let warnings = check_host(&mut nodes, &[None]);
        assert!(warnings.iter().any(|text| text.contains(&format!("port {port}"))), "{warnings:?}");
        assert_eq!(nodes[0].metrics_port, 0);
    }

    /// Returns a group on the loopback interface that is not running.
    pub(crate) fn group(port: u16, nodes: u16) -> Group {
        let node = |index: u16| Node {
            directory: PathBuf::new(),
            server: Address::tcp("127.0.0.1", port + index),
            sentinel: Some(Address::tcp("127.0.0.1", port + nodes + index)),
            endpoint_port: 0,
            metrics_port: 0,
            passwords: Default::default(),
            user: String::new(),
            tls: None,
        };
        let lock = tempfile::tempfile().unwrap();
        Group {
            name: "mymaster".into(),
            dir: PathBuf::new(),
            nodes: (0..nodes).map(node).collect(),
            notes: Vec::new(),
            certificates: None,
            _lock: lock,
        }
    }

    #[test]
    fn suggested_ports_are_free_and_not_assigned_to_the_group() {
        let ports = [(6379, 7378), (6380, 7379), (6381, 7380)];
        assert_eq!(find_free_ports(&ports, 6379, |_| true), Some(8379));
        assert_eq!(find_free_ports(&ports, 6379, |port| port != 8381), Some(9379));
        assert_eq!(find_free_ports(&ports, 7378, |_| true), Some(8378));
        assert_eq!(find_free_ports(&ports, 64_600, |_| true), None);
    }
}
