//! `redoubt-operator instance`: the agent in each pod, which runs the server as a child process.
//!
//! The agent generates the server's configuration from the mounted files, starts the server and reports its status. The
//! sentinels choose the primary; the agent only publishes the result to Kubernetes through labels and a lease. A group
//! can therefore fail over without the operator and without the API server.
//!
//! Each task has its own thread. The threads communicate only through [`shared::SharedState`]:
//!
//! ```text
//! supervise   runs the server and chooses its initial role (`boot` decides for a pod without data)
//! watch       polls the server and its sentinel
//! reload      applies changed settings, users and passwords to the running server
//! label       updates the pod labels and the lease
//! notify      tells the operator when the health of the server changes
//! forwarding  serves clients that the Service still routes to a former primary
//! bridge      accepts both plaintext and TLS while the group turns TLS on or off
//! dns         checks whether the pod's name resolves to its address yet
//! upstream    starts and stops replication from another group
//! region      makes the server passive or promotes it, and sets the password for other regions
//! cluster     reconnects cluster nodes after all their addresses have changed
//! listener    serves the probes and the operator's requests
//! ```

mod boot;
mod bridge;
mod cluster;
mod config_file;
mod connector;
mod control;
mod copied_volume;
mod cross_region;
mod dns;
mod files;
mod forwarding;
mod isolation;
mod label;
mod last_valid;
mod lease;
mod listener;
mod lost_pods;
mod notify;
mod observation;
mod oom;
mod options;
mod passwords;
mod paths;
mod peers;
mod previous_run;
mod probes;
mod reload;
mod restore;
mod retired;
mod sentinels;
mod settings;
mod shared;
mod shutdown;
mod supervise;
mod upstream;
mod users;
mod voters;
mod watch;

use base::thread::{self, OnPanic};
use lease::Kubernetes;
use options::Options;
pub use options::command;
use paths::Paths;
pub use restore::{command as restore_command, main as restore};
use shared::SharedState;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;

/// The context shared by all threads.
struct Agent {
    options: Options,
    paths: Paths,
    shared: SharedState,
    control: control::IdleConnection,
    /// `None` outside of Kubernetes.
    kubernetes: Option<Kubernetes>,
}

/// Runs the agent and returns the exit code of the server.
pub fn main(args: &[OsString]) -> ExitCode {
    let options = match options::parse(args) {
        Ok(options) => options,
        Err(error) => return arguments::report(&error).into(),
    };
    match run(options) {
        Ok(code) => code,
        Err(text) => {
            log(&text);
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options) -> Result<ExitCode, String> {
    logline::start("agent")?;
    let stop = supervise::Stop::watch()?;
    let paths = Paths::new(&options.root).of_pod(&options.pod);
    let kubernetes = Kubernetes::find(&paths, &options)?;
    let listener = listener::listen(&options)?;
    let control = control::IdleConnection::default();
    let agent =
        Arc::new(Agent { options, paths, shared: SharedState::default(), control, kubernetes });
    let duty = |name: &str, duty: fn(&Agent)| {
        let agent = Arc::clone(&agent);
        let body = move || duty(&agent);
        let thread = thread::spawn(name, OnPanic::ExitProcess, body);
        thread.map(|_| ()).map_err(|error| format!("cannot start a thread: {error}"))
    };
    duty("watch", watch::run)?;
    duty("live", reload::run)?;
    duty("label", label::run)?;
    duty("notify", notify::run)?;
    duty("forwarding", forwarding::run)?;
    duty("bridge", bridge::run)?;
    duty("dns", dns::run)?;
    duty("upstream", upstream::run)?;
    duty("region", cross_region::run)?;
    duty("cluster", cluster::run)?;
    let answering = Arc::clone(&agent);
    web::serve(listener, None, move |request| {
        let (process, report) = answering.shared.report();
        // Other agents, including those of earlier releases, read a response until the connection closes.
        probes::respond(&request.path, process, &report).with_header("Connection", "close")
    })
    .map_err(|error| error.to_string())?;
    Ok(supervise::run(&agent, &stop))
}

/// Writes a line to the pod's log, which the agent shares with the server.
fn log(text: &str) {
    if logline::write("notice", text) {
        return;
    }
    // A failure to write to standard error cannot be reported.
    let _ = writeln!(io::stderr(), "redoubt-operator: {text}");
}
