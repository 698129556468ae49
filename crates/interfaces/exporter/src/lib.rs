//! Prometheus metrics for Redis, Valkey and Redoubt servers.
//!
//! The exporter sends the same queries as `redis_exporter` ([`collect`]) and produces the same series ([`page`]), so
//! existing dashboards and rules work unchanged. `redoubt exporter` ([`run`]) scrapes any server; a server with
//! `metrics-port` scrapes itself with the same code.
//!
//! Invariants: a scrape scans keys only if configured to; every wait is bounded; input from servers and users is
//! escaped before it becomes part of a page; no page contains a password.

mod catalog;
mod clients;
mod cluster;
mod collect;
mod config;
mod connection;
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

pub use catalog::catalog;
pub use connection::{Connection, reason};
pub use info::Info;
pub use info::cross_region::CrossRegionLink;
pub use options::command;
pub use page::CONTENT_TYPE;

use base::output::print_output;
use log::Level;
use options::{Action, Options, Web};
use service::Service;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use std::ffi::OsString;
use std::net::TcpListener;
use std::sync::Arc;
use transport::Socket;
use transport::tls::{Acceptor, Authorities, ClientAuth, Pair, ProtocolConfig, ServerTlsOptions};
use web::Encrypt;

/// Runs the exporter and returns the exit code. `program` is the name in messages.
pub fn run(program: &str, arguments: &[OsString]) -> i32 {
    let options = match options::parse(program, arguments, &|name| std::env::var(name).ok()) {
        Ok(Action::Version) => {
            return print_output(&format!("{program} {}\n", base::version::full()));
        }
        Ok(Action::Serve(options)) => *options,
        Err(error) => return arguments::report(&error).into(),
    };
    let log = options.log;
    let path = options.web.path.clone();
    let started = start(options);
    let waited = started.and_then(|address| {
        log.emit(Level::Info, &format!("Providing metrics at {address}{path}"));
        let mut signals = Signals::new([SIGINT, SIGTERM]).map_err(|error| error.to_string())?;
        signals.forever().next();
        log.emit(Level::Info, "Received a signal, exiting");
        Ok(())
    });
    match waited {
        Ok(()) => 0,
        Err(text) => {
            log.emit(Level::Fatal, &text);
            1
        }
    }
}

/// Starts the HTTP server on its own thread, and returns its address.
fn start(options: Options) -> Result<String, String> {
    let encrypt = encryption(&options.web)?;
    let (listener, address) = listen(&options.web.address)?;
    let service = Service::new(options);
    let started = web::serve(listener, encrypt, move |request| service.answer(request));
    started.map(|()| address).map_err(|error| error.to_string())
}

/// Listens on `[HOST]:PORT`.
fn listen(address: &str) -> Result<(TcpListener, String), String> {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "9121"));
    let port =
        port.parse().map_err(|_| format!("Cannot listen on {address}: invalid port '{port}'"))?;
    let listener = web::listen(host.trim_matches(['[', ']']), port);
    let listener = listener
        .map_err(|error| format!("Cannot listen on {address}: {}", base::reason(&error)))?;
    let bound = listener.local_addr().map_or_else(|_| address.to_owned(), |at| at.to_string());
    Ok((listener, bound))
}

/// Returns the TLS acceptor for the HTTP server, if TLS is configured. The files are reloaded for each connection to
/// support certificate rotation.
fn encryption(web: &Web) -> Result<Option<Arc<Encrypt>>, String> {
    if web.certificate.is_empty() || web.key.is_empty() {
        return Ok(None);
    }
    let file = (!web.authorities.is_empty()).then(|| web.authorities.clone().into());
    let rules = ServerTlsOptions {
        pair: Pair {
            certificate: web.certificate.clone().into(),
            key: web.key.clone().into(),
            password: Vec::new(),
        },
        client_auth: if file.is_some() { ClientAuth::Required } else { ClientAuth::Disabled },
        authorities: Authorities { file, directory: None },
        protocol_config: ProtocolConfig {
            protocols: web.protocols.to_owned(),
            ..ProtocolConfig::default()
        },
        ..ServerTlsOptions::default()
    };
    Acceptor::new(&rules).map_err(|error| error.to_string())?;
    Ok(Some(Arc::new(move |socket: Socket| {
        let acceptor = Acceptor::new(&rules).map_err(std::io::Error::other)?;
        acceptor.accept(socket)
    })))
}
