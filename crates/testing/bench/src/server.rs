//! A benchmark server: pinned to a CPU, suspended between its measurements, with CPU time accounting.

use super::generator::{Generator, Load};
use base::CpuList;
use harness::certificates;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use transport::tls::Connector;

/// The unit of CPU times in `/proc/PID/stat`.
const TICK_US: u64 = 10_000;

/// The configuration of a benchmark server.
#[derive(Clone, Debug)]
pub struct ServerConfig<'a> {
    /// The label in tables.
    pub label: String,
    /// The program to run.
    pub program: &'a Program,
    /// The CPU to pin all threads to, or `None` for all CPUs.
    pub cpu: Option<usize>,
    /// Settings in addition to the test defaults, including the number of event loops.
    pub settings: Vec<String>,
    /// Whether load generators connect over TLS.
    pub is_encrypted: bool,
}

impl<'a> ServerConfig<'a> {
    /// Configures one event loop on `cpu`, without an append-only file.
    pub fn new(label: impl Into<String>, program: &'a Program, cpu: usize) -> ServerConfig<'a> {
        let settings = vec!["io-threads 1".to_owned(), "appendonly no".to_owned()];
        ServerConfig { cpu: Some(cpu), ..ServerConfig::unpinned(label, program, settings) }
    }

    /// Configures a server that runs on all CPUs with its default threads.
    pub fn unpinned(
        label: impl Into<String>,
        program: &'a Program,
        settings: Vec<String>,
    ) -> ServerConfig<'a> {
        ServerConfig { label: label.into(), program, cpu: None, settings, is_encrypted: false }
    }
}

/// A running server.
pub struct Server {
    /// The label in tables.
    pub label: String,
    node: Node,
    /// The TLS port and connector for load generators, if TLS is enabled.
    encrypted: Option<(u16, Connector)>,
    /// The last known CPU time of each thread, by its directory in `/proc`. A thread that exits stays in
    /// the map, so that a total never decreases.
    threads: BTreeMap<PathBuf, u64>,
}

/// Pins the calling thread, and the threads and processes that it starts later, to one CPU.
///
/// # Errors
/// Returns an error if the CPU does not exist.
pub fn pin(cpu: usize) -> Outcome {
    bind(&cpu.to_string())
}

/// Allows the calling thread, and the threads and processes that it starts later, to run on any CPU.
///
/// # Errors
/// Returns an error if the kernel rejects the affinity mask.
pub fn unpin() -> Outcome {
    bind("0-1023")
}

fn bind(list: &str) -> Outcome {
    let cpus = CpuList::parse(list.as_bytes());
    let cpus = cpus.ok_or_else(|| Failure::new(format!("invalid CPU list: {list}")))?;
    cpus.bind_thread().during(|| format!("cannot pin to CPU {list}; two CPUs are required"))
}

/// Raises the open file limit of this process and its children to the hard limit.
///
/// # Errors
/// Returns an error if the kernel rejects the limit.
pub fn raise_file_limit() -> Outcome {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .during(|| "raise the open file limit".to_owned())
}

fn place(cpu: Option<usize>) -> Outcome {
    cpu.map_or_else(unpin, pin)
}

impl Server {
    /// Starts a server in `directory`.
    ///
    /// # Errors
    /// Returns an error if the server fails to start.
    pub fn start(start: ServerConfig<'_>, directory: &Path) -> Outcome<Server> {
        place(start.cpu)?;
        let mut settings = start.settings;
        let mut encrypted = None;
        if start.is_encrypted {
            let port = ports::free(1)?;
            fs::create_dir_all(directory)?;
            certificates::certify(directory)?;
            settings.extend(certificates::settings(directory, port));
            encrypted = Some((port, certificates::unverified_connector(directory, "redis")?));
        }
        let node = Node::server(start.program, directory, ports::free(1)?, &settings)?;
        Ok(Server { label: start.label, node, encrypted, threads: BTreeMap::new() })
    }

    /// Returns the server's port.
    pub fn port(&self) -> u16 {
        self.node.port
    }

    /// Returns a load generator that is connected to the server.
    ///
    /// # Errors
    /// Returns an error if a connection fails.
    pub fn generator(&self, load: &Load) -> Outcome<Generator> {
        match &self.encrypted {
            Some((port, connector)) => Generator::connect(*port, Some(connector), load),
            None => Generator::connect(self.node.port, None, load),
        }
    }

    /// Returns the TLS port and connector, if TLS is enabled.
    pub fn encrypted(&self) -> Option<&(u16, Connector)> {
        self.encrypted.as_ref()
    }

    /// Returns the server's node.
    pub fn node(&mut self) -> &mut Node {
        &mut self.node
    }

    /// Suspends the server until [`Server::resume`].
    pub fn pause(&mut self) {
        self.signal(Signal::STOP);
    }

    /// Resumes the server.
    pub fn resume(&mut self) {
        self.signal(Signal::CONT);
    }

    /// Shuts down the server gracefully.
    ///
    /// # Errors
    /// Returns an error if the process does not exit in time.
    pub fn end(mut self) -> Outcome {
        self.resume();
        if let Some(process) = self.node.process() {
            process.terminate()?;
        }
        Ok(())
    }

    fn signal(&mut self, signal: Signal) {
        if let Some(process) = self.node.process() {
            process.signal(signal);
        }
    }

    /// Returns the total CPU time of the server's threads in nanoseconds.
    ///
    /// # Errors
    /// Returns an error if the kernel has no scheduler statistics or the server has exited.
    pub fn cpu_ns(&mut self) -> Outcome<u64> {
        let id = self.node.process().map(|process| process.id());
        let id = id.ok_or_else(|| Failure::new("the server has exited"))?;
        let tasks = format!("/proc/{id}/task");
        self.threads.retain(|task, _| task.starts_with(&tasks));
        for task in fs::read_dir(&tasks)? {
            let task = task?.path();
            // The thread may have exited since the directory was read.
            let Ok(text) = fs::read_to_string(task.join("schedstat")) else { continue };
            let ran = text.split_whitespace().next().unwrap_or_default();
            self.threads.insert(task, ran.parse().during(|| "schedstat".to_owned())?);
        }
        ensure(!self.threads.is_empty(), || format!("{tasks} has no scheduler statistics"))?;
        Ok(self.threads.values().sum())
    }

    /// Returns the server's CPU time in microseconds. Unlike [`Server::cpu_ns`], it includes short-lived threads and
    /// child processes, but its resolution is 10 ms.
    ///
    /// # Errors
    /// Returns an error if the server has exited.
    pub fn process_cpu_us(&mut self) -> Outcome<u64> {
        let process = self.node.process().ok_or_else(|| Failure::new("the server has exited"))?;
        process_cpu_us(process.id())
    }
}

/// Returns the CPU time of the process `id` and its exited children in microseconds, with a resolution of 10 ms.
///
/// # Errors
/// Returns an error if the process has exited.
pub fn process_cpu_us(id: u32) -> Outcome<u64> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat"))?;
    // The user and system times, and those of its exited children, start at the 12th field after the name.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    Ok(fields.skip(11).take(4).map(str::parse::<u64>).sum::<Result<u64, _>>()? * TICK_US)
}
