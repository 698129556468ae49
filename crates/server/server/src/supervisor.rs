//! Notifies the service manager that started this process.
//!
//! systemd passes a socket in `NOTIFY_SOCKET`, either a path or `@` and an abstract name, and receives datagrams of
//! `NAME=value` lines. upstart considers a process ready when it stops itself, and then resumes it. Under either
//! manager the process stays in the foreground, regardless of `daemonize`.
//!
//! Startup or shutdown may take longer than the unit allows, so [`TimeoutExtension`] repeatedly extends the timeout. `STOPPING=1`
//! is sent only when the exit is certain. systemd kills a service that keeps running after sending it, and the server
//! keeps running if its final save fails.
//!
//! Source: `sd_notify(3)`; upstart cookbook, "expect stop"; Redis documentation, "redis.conf".

use base::thread::{self, OnPanic};
use conf::Supervised;
use rustix::net::SendFlags;
use std::ffi::OsString;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Interval between timeout extensions.
const EXTEND_EVERY: Duration = Duration::from_secs(10);
/// The length of each extension, in microseconds.
const EXTEND_BY_US: u64 = 60_000_000;
/// The timeout for sending a required notification.
const SEND_MAX: Duration = Duration::from_secs(5);

/// The name reported if the process is not supervised.
const UNSUPERVISED: &str = "no";

/// The service manager of this process.
#[derive(Clone, Debug, Default)]
pub enum Supervisor {
    /// No service manager expects notifications.
    #[default]
    Unsupervised,
    /// The manager that `supervised` specifies was not found. Contains the warning to log.
    Missing(&'static str),
    /// upstart.
    Upstart,
    /// systemd, with its notification socket.
    Systemd(Arc<UnixDatagram>),
}

impl Supervisor {
    /// Detects the manager that `supervised` specifies, using the environment.
    pub fn find(supervised: Supervised, variable: impl Fn(&str) -> Option<OsString>) -> Supervisor {
        let upstart = variable("UPSTART_JOB");
        let systemd = variable("NOTIFY_SOCKET");
        let supervised = match supervised {
            Supervised::Auto if upstart.is_some() => Supervised::Upstart,
            Supervised::Auto if systemd.is_some() => Supervised::Systemd,
            other => other,
        };
        match (supervised, upstart, systemd) {
            (Supervised::Upstart, Some(_), _) => Supervisor::Upstart,
            (Supervised::Upstart, None, _) => Supervisor::Missing(
                "Cannot notify upstart: UPSTART_JOB is not set. Check the supervised setting",
            ),
            (Supervised::Systemd, _, Some(name)) => match connect(name.as_bytes()) {
                Ok(socket) => Supervisor::Systemd(Arc::new(socket)),
                Err(_) => Supervisor::Missing(
                    "Cannot notify systemd: the socket in NOTIFY_SOCKET is unreachable",
                ),
            },
            (Supervised::Systemd, _, None) => Supervisor::Missing(
                "Cannot notify systemd: NOTIFY_SOCKET is not set. Use Type=notify in the unit, or \
                 set supervised to no",
            ),
            _ => Supervisor::Unsupervised,
        }
    }

    /// Returns whether the process is supervised, and must therefore stay in the foreground.
    pub fn is_there(&self) -> bool {
        self.name() != UNSUPERVISED
    }

    /// Returns the manager's name, as reported by INFO.
    pub fn name(&self) -> &'static str {
        match self {
            Supervisor::Unsupervised | Supervisor::Missing(_) => UNSUPERVISED,
            Supervisor::Upstart => "upstart",
            Supervisor::Systemd(_) => "systemd",
        }
    }

    /// Logs a warning if the manager is missing. Under upstart, stops this process until upstart resumes it.
    pub fn announce(&self) {
        match self {
            Supervisor::Missing(text) => tracing::warn!("{text}"),
            Supervisor::Upstart => {
                tracing::info!("Reporting readiness to upstart with SIGSTOP");
                if let Err(error) = signal_hook::low_level::raise(signal_hook::consts::SIGSTOP) {
                    tracing::warn!("Cannot signal readiness to upstart: {error}");
                }
            }
            Supervisor::Unsupervised | Supervisor::Systemd(_) => {}
        }
    }

    /// Reports that the service is ready.
    pub fn ready(&self, status: &str) {
        self.notify(&format!("READY=1\nSTATUS={status}\n"));
    }

    /// Reports that the service is certain to exit.
    pub fn stopping(&self) {
        self.notify("STOPPING=1\n");
    }

    /// Sets the status text shown to users. Delivery is not guaranteed.
    pub fn status(&self, status: &str) {
        if let Supervisor::Systemd(socket) = self {
            let text = format!("STATUS={status}\n");
            let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
            let _ = rustix::net::send(socket, text.as_bytes(), flags);
        }
    }

    /// Shows `status` and extends the manager's timeout until the result is dropped.
    pub fn busy(&self, status: &'static str) -> TimeoutExtension {
        if !matches!(self, Supervisor::Systemd(_)) {
            return TimeoutExtension(None);
        }
        let (sender, ended) = channel();
        let supervisor = self.clone();
        let text = format!("EXTEND_TIMEOUT_USEC={EXTEND_BY_US}\nSTATUS={status}\n");
        let body = move || {
            supervisor.notify(&text);
            while ended.recv_timeout(EXTEND_EVERY) == Err(RecvTimeoutError::Timeout) {
                supervisor.notify(&text);
            }
        };
        // Without the thread, the unit's own timeout applies.
        let thread = thread::spawn("supervisor", OnPanic::ExitThread, body).ok();
        TimeoutExtension(thread.map(|thread| (sender, thread)))
    }

    fn notify(&self, text: &str) {
        if let Supervisor::Systemd(socket) = self
            && let Err(error) = socket.send(text.as_bytes())
        {
            tracing::warn!("systemd supervision error: sd_notify: {}", base::reason(&error));
        }
    }
}

/// A guard that extends the manager's timeout while it exists.
#[derive(Debug)]
pub struct TimeoutExtension(Option<(Sender<()>, JoinHandle<()>)>);

impl Drop for TimeoutExtension {
    fn drop(&mut self) {
        if let Some((ended, thread)) = self.0.take() {
            drop(ended);
            // Wait for the thread, so that a stale status cannot follow the next notification.
            let _ = thread.join();
        }
    }
}

fn connect(name: &[u8]) -> io::Result<UnixDatagram> {
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_MAX))?;
    match name.strip_prefix(b"@") {
        Some(name) => socket.connect_addr(&SocketAddr::from_abstract_name(name)?)?,
        None => socket.connect(std::ffi::OsStr::from_bytes(name))?,
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(supervised: Supervised, variables: &[(&str, &str)]) -> Supervisor {
        Supervisor::find(supervised, |name| {
            let known = variables.iter().find(|(known, _)| *known == name);
            known.map(|(_, value)| value.into())
        })
    }

    fn received(socket: &UnixDatagram) -> String {
        let mut bytes = [0; 1024];
        let len = socket.recv(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes[..len]).into_owned()
    }

    #[test]
    fn the_manager_is_detected_from_the_environment() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let _manager = UnixDatagram::bind(&path).unwrap();
        let systemd = ("NOTIFY_SOCKET", path.to_str().unwrap());
        let upstart = ("UPSTART_JOB", "redis");
        for (supervised, variables, expected) in [
            (Supervised::No, &[systemd, upstart][..], "Unsupervised"),
            (Supervised::Auto, &[], "Unsupervised"),
            (Supervised::Auto, &[systemd, upstart], "Upstart"),
            (Supervised::Auto, &[systemd], "Systemd"),
            (Supervised::Systemd, &[systemd, upstart], "Systemd"),
            (Supervised::Systemd, &[upstart], "Missing"),
            (Supervised::Systemd, &[("NOTIFY_SOCKET", "/nowhere/at/all")], "Missing"),
            (Supervised::Upstart, &[systemd], "Missing"),
            (Supervised::Upstart, &[upstart], "Upstart"),
        ] {
            let found = found(supervised, variables);
            let text = format!("{found:?}");
            assert!(text.starts_with(expected), "{supervised:?} {variables:?}: {text}");
            assert_eq!(found.is_there(), matches!(expected, "Upstart" | "Systemd"));
        }
    }

    #[test]
    fn systemd_receives_notifications_in_order() {
        let name = format!("redoubt-supervisor-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let manager = UnixDatagram::bind_addr(&address).unwrap();
        manager.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let supervisor = found(Supervised::Auto, &[("NOTIFY_SOCKET", &format!("@{name}"))]);
        let busy = supervisor.busy("Loading");
        assert_eq!(received(&manager), "EXTEND_TIMEOUT_USEC=60000000\nSTATUS=Loading\n");
        drop(busy);
        supervisor.ready("Serving");
        supervisor.status("Serving well");
        supervisor.stopping();
        for expected in ["READY=1\nSTATUS=Serving\n", "STATUS=Serving well\n", "STOPPING=1\n"] {
            assert_eq!(received(&manager), expected);
        }
    }
}
