//! The group or cluster on disk, made ready to run.
//!
//!     DIR/clients.txt    connection examples
//!     DIR/up.lock        locked while a supervisor runs
//!     DIR/tls/           certificates, if everything is encrypted
//!     DIR/shared.conf    the settings of all nodes
//!     DIR/node-i/        redoubt.conf, redoubt.log, redoubt.pid, sentinel-PORT.conf or nodes.conf, and the data

use super::Options;
use super::files::{self, NodeFiles, cannot, enter};
use super::found::Found;
use super::observe::Door;
use super::papers::Papers;
use super::plan::{BUS_OFFSET, Moves, Plan, told_address};
use super::process::Process;
use super::shared::{self, Shared};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use wireclient::Address;
use wireclient::tls::Connector;

/// Ranges of ports that are tried for one that is free lie so far apart.
const PORTS_APART: u16 = 1000;

/// A group or cluster that can be started.
#[derive(Debug)]
pub(super) struct Group {
    /// As sentinel clients ask for it.
    pub(super) name: String,
    /// The absolute path of its directory.
    pub(super) dir: PathBuf,
    pub(super) nodes: Vec<Node>,
    /// What the user should hear about.
    pub(super) notes: Vec<String>,
    /// Its certificates, if everything is encrypted.
    pub(super) papers: Option<Papers>,
    /// Locked until it is dropped.
    _lock: File,
}

/// A node of it.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) folder: PathBuf,
    pub(super) server: Address,
    /// Where its sentinel answers; a node of a cluster has none.
    pub(super) sentinel: Option<Address>,
    /// Of the server and of the sentinel; empty for none.
    pub(super) passwords: (String, String),
    /// The ACL user for the server; empty for the default user.
    pub(super) user: String,
    /// What clients connect with, if everything is encrypted.
    pub(super) tls: Option<Connector>,
    /// Where its pages are; 0 for nowhere.
    pub(super) metrics_port: u16,
}

impl Node {
    /// A node as its files describe it.
    ///
    /// # Errors
    /// One line about where it listens.
    pub(super) fn of(files: &NodeFiles, tls: Option<&Connector>) -> Result<Node, String> {
        let host = told_address(&files.bind())?;
        let sentinel = Some(files.sentinel_port()).filter(|port| *port > 0);
        Ok(Node {
            folder: files.folder().to_owned(),
            server: Address::tcp(&host, files.port()),
            sentinel: sentinel.map(|port| Address::tcp(&host, port)),
            passwords: files.passwords(),
            user: files.user(),
            tls: tls.cloned(),
            metrics_port: u16::try_from(files.settings().metrics_port.get()).unwrap_or(0),
        })
    }

    pub(super) fn server_door(&self) -> Door<'_> {
        Door {
            address: &self.server,
            user: &self.user,
            password: &self.passwords.0,
            tls: self.tls.as_ref(),
        }
    }

    pub(super) fn sentinel_door(&self) -> Option<Door<'_>> {
        let address = self.sentinel.as_ref()?;
        Some(Door { address, user: "", password: &self.passwords.1, tls: self.tls.as_ref() })
    }
}

/// Makes or takes over the directory, checks the ports, brings the configuration up to date. Also gives
/// what an `up` that was killed has left running, for each node.
///
/// # Errors
/// One line that says what is in the way; nothing is running then that did not run before.
pub(super) fn prepare(options: &Options) -> Result<(Group, Vec<Option<Process>>), String> {
    let cannot = |what: &str, error: &io::Error| {
        format!("{}; choose another folder with --dir", cannot(what, &options.dir, error))
    };
    fs::create_dir_all(&options.dir).map_err(|error| cannot("make", &error))?;
    let dir = options.dir.canonicalize().map_err(|error| cannot("use", &error))?;
    let lock = lock(&dir, |error| cannot("write to", &error))?;
    let shared = options.conf.as_deref().map(|path| Shared::read(path, &dir)).transpose()?;
    let old = Found::load(&dir)?;
    enter(&dir)?;
    let plan = Plan::new(options, &old, shared.as_ref().map(|shared| &shared.settings))?;
    let moves = Moves::new(&plan, &old);
    let papers = Papers::of(&dir);
    // Nodes that still run are asked with the certificates that there are.
    let was_encrypted = old.first().is_some_and(NodeFiles::is_encrypted);
    let tls = was_encrypted.then(|| papers.connector()).transpose()?;
    let is_same = shared.as_ref().is_none_or(|shared| shared.is_in(&dir));
    let mut running = left_behind(&plan, &moves, &old, is_same, tls.as_ref())?;
    // A node that was removed from a cluster is not created again: it would not be a member.
    let is_member = |index: &u16| !old.is_cluster() || old.get(*index).is_some();
    let members: Vec<u16> = (0..).take(plan.ports.len()).filter(is_member).collect();
    for index in members.iter().map(|&index| usize::from(index)) {
        if running[index].is_none() {
            ports_must_be_free(&plan, index, old.count == 0)?;
        }
    }
    if plan.is_encrypted {
        papers.make(&plan)?;
    }
    let tls = plan.is_encrypted.then(|| papers.connector()).transpose()?;
    let is_portable = old.count == 0
        || plan.is_cluster
        || shared.is_some()
        || old.iter().any(|(_, files)| files.is_portable() || files.is_moved());
    if is_portable {
        shared::write(&dir, shared.as_ref())?;
    }
    let known = old.first().map(|first| first.group(&plan.name)).transpose()?.flatten();
    let (mut nodes, mut left_behind) = (Vec::new(), Vec::new());
    for member in members {
        let (folder, index) = (dir.join(format!("node-{member}")), usize::from(member));
        let process = running[index].take();
        match old.get(member) {
            Some(files) if process.is_none() => {
                files.settle(&plan, index, &moves, is_portable, shared.as_ref())?;
            }
            Some(_) => {}
            None => files::create(&folder, &plan, index, known.as_ref(), shared.as_ref())?,
        }
        let files =
            NodeFiles::load(&folder)?.ok_or_else(|| format!("node-{member} was removed"))?;
        nodes.push(Node::of(&files, tls.as_ref())?);
        left_behind.push(process);
    }
    enter(&dir)?;
    let papers = plan.is_encrypted.then_some(papers);
    let note = shared.zip(options.conf.as_ref());
    let note = note.and_then(|(shared, path)| shared.note(path, options.password.is_some()));
    let notes = note.into_iter().collect();
    Ok((Group { name: plan.name, dir, nodes, notes, papers, _lock: lock }, left_behind))
}

/// What still runs of the nodes `old`, for each node of `plan`. `is_same` says that what all share stays.
///
/// # Errors
/// One line if the plan changes anything of a node that runs.
fn left_behind(
    plan: &Plan,
    moves: &Moves,
    old: &Found,
    is_same: bool,
    tls: Option<&Connector>,
) -> Result<Vec<Option<Process>>, String> {
    let is_same = is_same && old.first().is_none_or(|first| first.bind() == plan.bind);
    let mut found = Vec::new();
    found.resize_with(plan.ports.len(), || None);
    for (index, files) in old.iter() {
        let process = Process::left_behind(files.folder(), Node::of(files, tls)?.server_door())?;
        if process.is_some() && !(is_same && files.are_settled(plan, moves)?) {
            return Err(
                "the nodes of this group still run, since its `up` was killed: take them over \
                        with --dir alone, and stop them before you change the group"
                    .to_owned(),
            );
        }
        found[usize::from(index)] = process;
    }
    Ok(found)
}

/// Locks the folder for this supervisor.
///
/// # Errors
/// One line; another one runs.
fn lock(dir: &Path, cannot: impl Fn(io::Error) -> String) -> Result<File, String> {
    let path = dir.join("up.lock");
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(&cannot)?;
    if !crate::claims::lock(&file) {
        let mut holder = String::new();
        // The number is only there to help; without it the message still says what is wrong.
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

/// Whether a supervisor runs the group in `dir`.
pub(super) fn is_run(dir: &Path) -> bool {
    let file = File::open(dir.join("up.lock"));
    file.is_ok_and(|file| !crate::claims::lock(&file))
}

/// Sees to it that node `index` can listen. The message names the option that chooses other ports or
/// another address, and ports that would do.
fn ports_must_be_free(plan: &Plan, index: usize, is_new: bool) -> Result<(), String> {
    let listen = |port: u16| plan.bind.iter().try_for_each(|address| listen(address, port));
    let (port, sentinel_port) = plan.ports[index];
    let mut ports = vec![(port, 0, "--port")];
    if !plan.is_cluster {
        ports.push((sentinel_port, 0, "--sentinel-port"));
    } else if is_new {
        // An existing node may have its own `cluster-port`.
        ports.push((port, BUS_OFFSET, "--port"));
    }
    for (port, offset, option) in ports {
        let Err(error) = listen(port + offset) else { continue };
        let reason = base::reason(&error);
        if error.kind() == io::ErrorKind::AddrNotAvailable {
            let bind = plan.bind.join(" ");
            return Err(format!(
                "cannot listen on {bind}: {reason}; choose an address of this machine with --bind"
            ));
        }
        let first = port.saturating_sub(u16::try_from(index).unwrap_or(0));
        let port = port + offset;
        if plan.is_cluster && !is_new {
            return Err(format!(
                "cannot listen on port {port}: {reason}; stop the process that uses it"
            ));
        }
        let example = others(&plan.ports, first, |port| listen(port).is_ok());
        let example = example.map_or_else(String::new, |port| format!(", such as {option} {port}"));
        return Err(format!(
            "cannot listen on port {port}: {reason}; choose others with {option}{example}"
        ));
    }
    Ok(())
}

/// The first of as many ports as there are nodes, in place of those from `first` on: free, and none that the
/// group has already.
fn others(ports: &[(u16, u16)], first: u16, is_free: impl Fn(u16) -> bool) -> Option<u16> {
    let is_ours = |port| ports.iter().any(|&(one, other)| port == one || port == other);
    let would_do = |port| !is_ours(port) && is_free(port);
    let count = u16::try_from(ports.len()).ok()?;
    let mut firsts = (1..10).filter_map(|step| first.checked_add(step * PORTS_APART));
    firsts.find(|&first| first.checked_add(count).is_some_and(|end| (first..end).all(would_do)))
}

/// Listens on an address of `bind` for an instant.
fn listen(address: &str, port: u16) -> io::Result<()> {
    let host = address.strip_prefix('-').unwrap_or(address);
    let host = match host {
        "*" => "0.0.0.0",
        "::*" => "::",
        host => host,
    };
    match TcpListener::bind((host, port)) {
        // A `-` stands before an address that may be missing.
        Err(error) if host != address && error.kind() != io::ErrorKind::AddrInUse => Ok(()),
        other => other.map(drop),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A group on loopback that nobody runs.
    pub(crate) fn group(port: u16, nodes: u16) -> Group {
        let node = |index: u16| Node {
            folder: PathBuf::new(),
            server: Address::tcp("127.0.0.1", port + index),
            sentinel: Some(Address::tcp("127.0.0.1", port + nodes + index)),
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
            papers: None,
            _lock: lock,
        }
    }

    #[test]
    fn other_ports_are_free_and_not_the_groups_own() {
        let ports = [(6379, 7378), (6380, 7379), (6381, 7380)];
        assert_eq!(others(&ports, 6379, |_| true), Some(8379));
        assert_eq!(others(&ports, 6379, |port| port != 8381), Some(9379));
        assert_eq!(others(&ports, 7378, |_| true), Some(8378));
        assert_eq!(others(&ports, 64_600, |_| true), None);
    }
}
