//! Metrics of Redis, Valkey and Redoubt servers, for Prometheus.
//!
//! A server is asked what `redis_exporter` asks it ([`collect`]), and the answers become the same series ([`page`]),
//! so that dashboards and rules made for that work unchanged. `redoubt exporter` ([`run`]) asks any server; a server
//! with `metrics-port` asks itself, by the same code.
//!
//! Invariants: a scrape never scans the keys unless it is told to; every wait is bounded; what servers and users say
//! is escaped where it becomes part of a page, and passwords are no part of any.

mod asker;
mod clients;
mod cluster;
mod collect;
mod config;
mod fields;
mod help;
mod info;
mod keys;
pub mod live;
mod log;
mod logs;
mod modules;
mod options;
mod page;
mod process;
mod script;
mod sentinel;
mod service;
mod target;

pub use asker::{Asker, reason};
pub use page::CONTENT_TYPE;

use log::Level;
use options::{Asked, Options, Web};
use service::Service;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::ffi::OsString;
use std::io::Write;
use std::net::TcpListener;
use std::sync::Arc;
use transport::Socket;
use transport::tls::{Acceptor, Authorities, Pair, ServerRules, Speech, Strangers};
use web::Encrypt;

/// Exit code for a command line that cannot be used.
const UNUSABLE_STATUS: i32 = 2;

/// Runs the program, called as `program`; gives the exit code.
pub fn run(program: &str, words: &[OsString]) -> i32 {
    let options = match options::parse(words, &|name| std::env::var(name).ok()) {
        Ok(Asked::Help) => return say(&options::help(program)),
        Ok(Asked::Version) => return say(&format!("{program} {}\n", env!("CARGO_PKG_VERSION"))),
        Ok(Asked::Serve(options)) => *options,
        Err(text) => {
            // Nobody can be told that standard error is closed.
            let _ = writeln!(std::io::stderr(), "{text}\nsee {program} --help");
            return UNUSABLE_STATUS;
        }
    };
    let (log, path) = (options.log, options.web.path.clone());
    let started = start(options);
    let waited = started.and_then(|address| {
        log.say(Level::Info, &format!("Providing metrics at {address}{path}"));
        let mut signals = Signals::new([SIGINT, SIGTERM]).map_err(|error| error.to_string())?;
        signals.forever().next();
        log.say(Level::Info, "Received a signal, exiting");
        Ok(())
    });
    match waited {
        Ok(()) => 0,
        Err(text) => {
            log.say(Level::Fatal, &text);
            1
        }
    }
}

/// Serves pages on a thread of its own; gives where.
fn start(options: Options) -> Result<String, String> {
    let encrypt = encryption(&options.web)?;
    let (listener, address) = listen(&options.web.address)?;
    let service = Service::new(options);
    let started = web::serve(listener, encrypt, move |request| service.answer(request));
    started.map(|()| address).map_err(|error| error.to_string())
}

/// Listens where `[HOST]:PORT` says.
fn listen(address: &str) -> Result<(TcpListener, String), String> {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "9121"));
    let port = port.parse().map_err(|_| format!("listen {address}: there is no port '{port}'"))?;
    let listener = web::listen(host.trim_matches(['[', ']']), port);
    let listener =
        listener.map_err(|error| format!("listen {address}: {}", base::reason(&error)))?;
    let bound = listener.local_addr().map_or_else(|_| address.to_owned(), |at| at.to_string());
    Ok((listener, bound))
}

/// What encrypts the pages, if anything does. Files are read anew for each connection, since certificates are
/// renewed.
fn encryption(web: &Web) -> Result<Option<Arc<Encrypt>>, String> {
    if web.certificate.is_empty() || web.key.is_empty() {
        return Ok(None);
    }
    let file = (!web.authorities.is_empty()).then(|| web.authorities.clone().into());
    let rules = ServerRules {
        pair: Pair {
            certificate: web.certificate.clone().into(),
            key: web.key.clone().into(),
            password: Vec::new(),
        },
        strangers: if file.is_some() { Strangers::Refused } else { Strangers::Unasked },
        authorities: Authorities { file, directory: None },
        speech: Speech { protocols: web.protocols.to_owned(), ..Speech::default() },
        ..ServerRules::default()
    };
    Acceptor::new(&rules).map_err(|error| error.to_string())?;
    Ok(Some(Arc::new(move |socket: Socket| {
        let acceptor = Acceptor::new(&rules).map_err(std::io::Error::other)?;
        acceptor.accept(socket)
    })))
}

fn say(text: &str) -> i32 {
    i32::from(std::io::stdout().write_all(text.as_bytes()).is_err())
}
