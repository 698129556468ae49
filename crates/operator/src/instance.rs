//! `redoubt-operator instance`: the agent in each pod, whose child is the server.
//!
//! It writes the server's configuration from what the operator has mounted, starts it, and answers for it. Who is
//! the primary is the sentinels' affair: the agent only tells the cluster, by labels and a lease. So a group fails
//! over with no operator and with no API server.
//!
//! A thread for each duty, all of which know each other by the [`board::Board`] alone:
//!
//! ```text
//! supervise   the server's process, and what it starts as (`boot` decides for one without data)
//! watch       what the server and its sentinel say
//! fence       a primary that is cut off lets writes wait
//! live        files that change under a running server: settings, users, passwords
//! label       the pods' labels and the lease
//! forwarding  clients that the Service still routes to a former primary
//! dns         whether the pod's name resolves to its address yet
//! upstream    another group that this one follows, or has followed
//! cluster     nodes of a cluster that have all got new addresses
//! pages       what probes and the operator ask
//! ```

mod board;
mod boot;
mod cluster;
mod dns;
mod fence;
mod files;
mod forwarding;
mod label;
mod lease;
mod left;
mod live;
mod options;
mod others;
mod pages;
mod passwords;
mod paths;
mod probes;
mod reach;
mod restore;
mod seen;
mod sentinels;
mod settings;
mod supervise;
mod upstream;
mod users;
mod watch;
mod written;

use board::Board;
use lease::Kubernetes;
use options::Options;
use paths::Paths;
pub use restore::main as restore;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;

/// What all threads know from the beginning.
struct Agent {
    options: Options,
    paths: Paths,
    board: Board,
    /// `None` outside of Kubernetes.
    kubernetes: Option<Kubernetes>,
}

/// Runs the agent; gives the exit code, which is that of the server.
pub fn main(words: &[OsString]) -> ExitCode {
    let options = match options::parse(words) {
        Ok(Some(options)) => options,
        Ok(None) => {
            let said = io::stdout().write_all(options::HELP.as_bytes());
            return if said.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
        }
        Err(text) => {
            tell(&format!("{text}; see redoubt-operator instance --help"));
            return ExitCode::from(2);
        }
    };
    match run(options) {
        Ok(code) => code,
        Err(text) => {
            tell(&text);
            ExitCode::FAILURE
        }
    }
}

fn run(options: Options) -> Result<ExitCode, String> {
    let stop = supervise::Stop::watch()?;
    let paths = Paths::new(&options.root).of_pod(&options.pod);
    let kubernetes = Kubernetes::find(&paths, &options)?;
    let listener = pages::listen(&options)?;
    let agent = Arc::new(Agent { options, paths, board: Board::default(), kubernetes });
    let duty = |name: &str, duty: fn(&Agent)| {
        let agent = Arc::clone(&agent);
        let body = move || duty(&agent);
        let thread = thread::Builder::new().name(name.to_owned()).spawn(body);
        thread.map(|_| ()).map_err(|error| format!("cannot start a thread: {error}"))
    };
    duty("watch", watch::run)?;
    duty("fence", fence::run)?;
    duty("live", live::run)?;
    duty("label", label::run)?;
    duty("forwarding", forwarding::run)?;
    duty("dns", dns::run)?;
    duty("upstream", upstream::run)?;
    duty("cluster", cluster::run)?;
    let answering = Arc::clone(&agent);
    web::serve(listener, None, move |request| {
        // Other agents, including those of earlier releases, read a response until the connection closes.
        probes::answer(&request.path, &answering.board.report()).with_header("Connection", "close")
    })
    .map_err(|error| error.to_string())?;
    Ok(supervise::run(&agent, &stop))
}

/// Says something in the pod's log, between the lines of the server.
fn tell(text: &str) {
    // Nobody can be told that standard error is closed.
    let _ = writeln!(io::stderr(), "redoubt-operator: {text}");
}
