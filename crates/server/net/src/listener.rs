//! Listening sockets: the TCP addresses of `bind` and the Unix socket.
//!
//! Sockets are bound first and start listening later, so a server that is not ready holds its addresses but refuses
//! connections. Once a socket listens, it is not reopened. A configuration change opens all new sockets or none, and
//! then closes those that are no longer needed.
//!
//! Linux allows a wildcard listener and a listener on a specific address only if both share the port, so port sharing
//! is enabled while the second one is opened. Connections to that address go to the more specific listener. A listener
//! that is now covered by `*` stays open, so that none of its pending connections is lost.

use crate::addresses::{BindEntry, covers, is_missing, is_unsupported_protocol};
use conf::Settings;
use rustix::net::{Shutdown, shutdown};
use socket2::{Domain, SockAddr, Socket, Type};
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

/// An error from opening a listening socket.
#[derive(Debug)]
pub struct BindError {
    /// The address or path.
    pub address: String,
    /// Whether the address is the path of a Unix socket.
    pub is_unix: bool,
    /// The underlying I/O error.
    pub source: io::Error,
}

impl std::fmt::Display for BindError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let address = &self.address;
        let reason = base::reason(&self.source);
        if self.is_unix {
            write!(f, "Failed opening Unix socket {address}: {reason}")
        } else {
            write!(f, "Could not create server listening socket {address}: {reason}")
        }
    }
}

impl std::error::Error for BindError {}

/// The address of a listener.
#[derive(Debug)]
enum Endpoint {
    Tcp(SocketAddr),
    /// A Unix socket. The file is removed when the listener is dropped, unless it has been replaced.
    Unix(PathBuf, Option<FileId>),
}

/// The device and inode number of a file.
type FileId = (u64, u64);

fn file_id(path: &Path) -> Option<FileId> {
    fs::symlink_metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

/// A listening socket.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    endpoint: Endpoint,
    is_encrypted: bool,
}

impl Listener {
    /// Returns whether this is a Unix socket.
    pub(crate) fn is_unix(&self) -> bool {
        matches!(self.endpoint, Endpoint::Unix(..))
    }

    /// Returns whether clients must use TLS.
    pub fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// Returns the address and port, or `None` for a Unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        match self.endpoint {
            Endpoint::Tcp(address) => Some(address),
            Endpoint::Unix(..) => None,
        }
    }

    /// Returns the path of a Unix socket.
    pub fn path(&self) -> Option<&Path> {
        match &self.endpoint {
            Endpoint::Tcp(_) => None,
            Endpoint::Unix(path, _) => Some(path),
        }
    }

    fn listen(&self, backlog: i32) -> Result<(), BindError> {
        self.socket.listen(backlog).map_err(|source| self.error(source))
    }

    fn error(&self, source: io::Error) -> BindError {
        let address = match &self.endpoint {
            Endpoint::Tcp(address) => address.to_string(),
            Endpoint::Unix(path, _) => path.display().to_string(),
        };
        BindError { address, is_unix: self.is_unix(), source }
    }

    /// Sets whether another socket of this process can listen on the same port.
    fn share_port(&self, shares: bool) {
        if !self.is_unix() {
            // If this fails, binding the other socket reports that the address is in use.
            let _ = self.socket.set_reuse_port(shares);
        }
    }
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        // The kernel may keep the socket open a little longer for a driver. Shut it down to refuse connections and free
        // its address.
        let _ = shutdown(&self.socket, Shutdown::Both);
        if let Endpoint::Unix(path, file) = &self.endpoint
            && file_id(path) == *file
        {
            // The file may already have been removed.
            let _ = fs::remove_file(path);
        }
    }
}

/// The listening sockets of a server.
#[derive(Clone, Debug, Default)]
pub struct Listeners {
    pub(crate) open: Vec<Arc<Listener>>,
    /// Listeners removed by a change. They hold their addresses until the event loop drops them.
    leaving: Vec<Weak<Listener>>,
}

impl Listeners {
    /// Binds the sockets specified by `bind`, `port`, `tls-port` and `unixsocket`. Clients cannot connect until
    /// [`Listeners::listen`] is called.
    ///
    /// # Errors
    /// Returns the first address that cannot be bound.
    pub fn bind(settings: &Settings) -> Result<Listeners, BindError> {
        let mut opened = open_configured(settings, &[])?.listeners;
        opened.extend(open_unix(settings)?);
        let open = opened.into_iter().map(Arc::new).collect();
        Ok(Listeners { open, leaving: Vec::new() })
    }

    /// Returns whether there are no listeners.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Starts listening. Connections are queued until an event loop accepts them.
    ///
    /// # Errors
    /// Returns an address that another process has started to use since it was bound.
    pub fn listen(&self, settings: &Settings) -> Result<(), BindError> {
        self.open.iter().try_for_each(|listener| listener.listen(backlog(settings)))
    }

    /// Returns the listeners for the current settings: the existing ones that are still needed, and new ones that are
    /// already listening.
    ///
    /// # Errors
    /// Returns the first address that cannot be bound, and leaves the listeners unchanged.
    pub(crate) fn changed(&self, settings: &Settings) -> Result<Listeners, BindError> {
        let leaving = self.leaving.iter().filter_map(Weak::upgrade);
        let held: Vec<Arc<Listener>> = self.open.iter().cloned().chain(leaving).collect();
        for listener in &held {
            listener.share_port(true);
        }
        let opened = open_configured(settings, &held).and_then(|opened| {
            let listen = |listener: &Listener| listener.listen(backlog(settings));
            opened.listeners.iter().try_for_each(listen).map(|()| opened)
        });
        for listener in &held {
            listener.share_port(false);
        }
        let BindOutcome { wanted, listeners } = opened?;
        for listener in &listeners {
            listener.share_port(false);
        }
        let is_retained = |listener: &Arc<Listener>| match listener.address() {
            Some(address) => wanted.iter().any(|&(wide, is_encrypted)| {
                is_encrypted == listener.is_encrypted && covers(wide, address)
            }),
            None => true,
        };
        let (mut open, leaving): (Vec<_>, Vec<_>) = held.into_iter().partition(is_retained);
        open.extend(listeners.into_iter().map(Arc::new));
        Ok(Listeners { open, leaving: leaving.iter().map(Arc::downgrade).collect() })
    }
}

/// Listens on every address in `bind`, for a caller that has no settings table. With port 0, all sockets use the port
/// assigned to the first. Clients must use TLS if `is_encrypted` is set.
///
/// # Errors
/// Returns the first address that cannot be bound.
pub fn listen(
    bind: &[String],
    port: u16,
    is_encrypted: bool,
    backlog: i32,
) -> Result<Vec<Listener>, BindError> {
    let entries: Vec<Vec<u8>> = bind.iter().map(|entry| entry.clone().into_bytes()).collect();
    let BindOutcome { listeners, .. } = open(&entries, port, is_encrypted, &[])?;
    listeners.iter().try_for_each(|listener| listener.listen(backlog))?;
    Ok(listeners)
}

/// Listens on the configured Unix socket, if any, for a caller that opens its TCP sockets with [`listen`].
///
/// # Errors
/// Returns an error if the socket cannot be bound.
pub fn listen_unix(settings: &Settings) -> Result<Option<Listener>, BindError> {
    let listener = open_unix(settings)?;
    listener.iter().try_for_each(|listener| listener.listen(backlog(settings)))?;
    Ok(listener)
}

fn backlog(settings: &Settings) -> i32 {
    i32::try_from(settings.tcp_backlog.get()).unwrap_or(i32::MAX)
}

/// The result of binding the entries of `bind`.
#[derive(Debug, Default)]
struct BindOutcome {
    /// All resolved addresses, each with whether it uses TLS.
    wanted: Vec<(SocketAddr, bool)>,
    /// New listeners for the addresses that were not bound yet.
    listeners: Vec<Listener>,
}

fn open_configured(settings: &Settings, held: &[Arc<Listener>]) -> Result<BindOutcome, BindError> {
    let mut all = BindOutcome::default();
    for (port, is_encrypted) in [
        (&settings.port, false),
        (&settings.tls_port, true),
        (&settings.endpoint_port, false),
        (&settings.endpoint_tls_port, true),
    ] {
        if let Ok(port @ 1..) = u16::try_from(port.get()) {
            if let Some((address, _)) =
                all.wanted.iter().find(|(address, _)| address.port() == port)
            {
                let source = io::ErrorKind::AddrInUse.into();
                return Err(BindError { address: address.to_string(), is_unix: false, source });
            }
            let opened = open(&settings.bind.get(), port, is_encrypted, held)?;
            all.wanted.extend(opened.wanted);
            all.listeners.extend(opened.listeners);
        }
    }
    Ok(all)
}

fn open_unix(settings: &Settings) -> Result<Option<Listener>, BindError> {
    let path = settings.unixsocket.string();
    if path.is_empty() {
        return Ok(None);
    }
    let mode = u32::try_from(settings.unixsocketperm.get()).unwrap_or(0);
    match bind_unix(Path::new(&path), mode) {
        Ok(socket) => {
            let file = file_id(Path::new(&path));
            let endpoint = Endpoint::Unix(path.into(), file);
            Ok(Some(Listener { socket, endpoint, is_encrypted: false }))
        }
        Err(source) => Err(BindError { address: path, is_unix: true, source }),
    }
}

/// Binds sockets to all addresses in `entries` that are not in `held`.
///
/// As in Redis, an unsupported protocol is skipped, and so is an unavailable address whose entry is optional. A host
/// name succeeds if at least one of its addresses can be bound.
fn open(
    entries: &[Vec<u8>],
    port: u16,
    is_encrypted: bool,
    held: &[Arc<Listener>],
) -> Result<BindOutcome, BindError> {
    let mut named = Vec::new();
    for entry in entries {
        let entry = BindEntry::new(entry);
        match entry.addresses(port) {
            Ok(addresses) => named.push((entry, addresses)),
            Err(source) => {
                let address = entry.name.clone();
                entry.skip_if_optional(BindError { address, is_unix: false, source })?;
            }
        }
    }
    let wanted = named.iter().flat_map(|(_, addresses)| addresses.clone());
    let wanted = wanted.map(|address| (address, is_encrypted)).collect();
    let mut opened = BindOutcome { wanted, listeners: Vec::new() };
    for (entry, addresses) in named {
        let mut is_served = false;
        let mut missing = None;
        for address in addresses {
            match opened.open(address, is_encrypted, held) {
                Ok(()) => is_served = true,
                Err(error) if is_missing(&error.source) => missing = Some(error),
                Err(error) => return Err(error),
            }
        }
        if let Some(error) = missing.filter(|_| !is_served) {
            entry.skip_if_optional(error)?;
        }
    }
    Ok(opened)
}

impl BindEntry {
    /// Logs and ignores `error` if the entry may be skipped, and returns it otherwise.
    fn skip_if_optional(&self, error: BindError) -> Result<(), BindError> {
        if !self.is_optional && !is_unsupported_protocol(&error.source) {
            return Err(error);
        }
        tracing::warn!("Warning: {error}");
        Ok(())
    }
}

impl BindOutcome {
    fn open(
        &mut self,
        address: SocketAddr,
        is_encrypted: bool,
        held: &[Arc<Listener>],
    ) -> Result<(), BindError> {
        let is_there = |listener: &Listener| {
            listener.address() == Some(address) && listener.is_encrypted == is_encrypted
        };
        let is_covered =
            self.wanted.iter().any(|&(wide, _)| wide != address && covers(wide, address));
        if is_covered
            || held.iter().any(|listener| is_there(listener))
            || self.listeners.iter().any(is_there)
        {
            return Ok(());
        }
        let mut address = address;
        if address.port() == 0
            && let Some(first) = self.listeners.first().and_then(Listener::address)
        {
            address.set_port(first.port());
        }
        // The sockets of other processes do not enable port sharing, so this cannot take over their port.
        let shares = held
            .iter()
            .filter_map(|listener| listener.address())
            .any(|other| covers(other, address) || covers(address, other));
        let bound = bind_tcp(address, shares).and_then(|socket| {
            let address = socket.local_addr()?.as_socket().unwrap_or(address);
            Ok(Listener { socket, endpoint: Endpoint::Tcp(address), is_encrypted })
        });
        let address = address.to_string();
        let bound = bound.map_err(|source| BindError { address, is_unix: false, source })?;
        self.listeners.push(bound);
        Ok(())
    }
}

fn bind_tcp(address: SocketAddr, shares: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    if shares {
        socket.set_reuse_port(true)?;
    }
    socket.bind(&address.into())?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Binds to `path`, removing a stale socket left by a killed server. A socket that is still in use is left in place and
/// causes an error.
fn bind_unix(path: &Path, mode: u32) -> io::Result<Socket> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    if is_socket && !is_served(path)? {
        fs::remove_file(path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    if mode != 0 {
        // Set the permissions before listening, so that no client can connect in between.
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Returns whether a process is listening on the Unix socket at `path`. Does not block.
fn is_served(path: &Path) -> io::Result<bool> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    let refused = socket.connect(&SockAddr::unix(path)?).err();
    Ok(refused.is_none_or(|error| error.kind() != io::ErrorKind::ConnectionRefused))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    /// Returns settings with the given `bind` and a port that is free on every address.
    fn settings(bind: &str) -> Settings {
        let settings = Settings::default();
        settings.port.set(i64::from(ports::free(1).expect("a port")));
        set(&settings, bind);
        settings
    }

    fn set(settings: &Settings, bind: &str) {
        let entries: Vec<Vec<u8>> =
            bind.split(' ').map(|entry| entry.as_bytes().to_vec()).collect();
        settings.bind.set(entries.into());
    }

    fn addresses(listeners: &Listeners) -> Vec<String> {
        let ip = |listener: &Arc<Listener>| Some(listener.address()?.ip().to_string());
        listeners.open.iter().filter_map(ip).collect()
    }

    fn connects(settings: &Settings, ip: &str) -> bool {
        let port = u16::try_from(settings.port.get()).expect("a port");
        TcpStream::connect((ip, port)).is_ok()
    }

    #[test]
    fn address_is_bound_before_clients_can_connect() {
        let settings = settings("127.0.0.1");
        let bound = Listeners::bind(&settings).expect("free");
        assert!(!connects(&settings, "127.0.0.1"));
        bound.listen(&settings).expect("held");
        assert!(connects(&settings, "127.0.0.1"));
        let taken = Listeners::bind(&settings).expect_err("taken");
        assert_eq!(taken.source.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn duplicate_and_covered_addresses_are_merged() {
        for (bind, expected) in [
            ("127.0.0.1 127.0.0.1", &["127.0.0.1"][..]),
            ("127.0.0.1 * 127.0.0.2", &["0.0.0.0"]),
            // An address in TEST-NET-1, which no host has.
            ("127.0.0.1 -192.0.2.1", &["127.0.0.1"]),
            ("-nobody.invalid 127.0.0.2", &["127.0.0.2"]),
        ] {
            let bound = Listeners::bind(&settings(bind)).expect(bind);
            assert_eq!(addresses(&bound), expected, "{bind}");
        }
        for bind in ["192.0.2.1", "127.0.0.1 nobody.invalid"] {
            assert!(Listeners::bind(&settings(bind)).is_err(), "{bind}");
        }
    }

    #[test]
    fn a_change_goes_from_one_address_to_all_and_back() {
        let settings = settings("127.0.0.1");
        let first = Listeners::bind(&settings).expect("free");
        first.listen(&settings).expect("held");
        set(&settings, "*");
        let all = first.changed(&settings).expect("all");
        drop(first);
        assert_eq!(addresses(&all), ["127.0.0.1", "0.0.0.0"]);
        assert!(connects(&settings, "127.0.0.1") && connects(&settings, "127.0.0.2"));
        set(&settings, "127.0.0.2");
        let other = all.changed(&settings).expect("one");
        drop(all);
        assert_eq!(addresses(&other), ["127.0.0.2"]);
        assert!(!connects(&settings, "127.0.0.1") && connects(&settings, "127.0.0.2"));
        let taken = Listeners::bind(&settings).expect_err("the port is not shared");
        assert_eq!(taken.source.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn change_can_follow_one_that_is_not_applied_yet() {
        let settings = settings("127.0.0.1");
        let first = Listeners::bind(&settings).expect("free");
        first.listen(&settings).expect("held");
        let mut last = first;
        let mut of_the_loop = Vec::new();
        for (bind, expected) in [
            ("*", &["127.0.0.1", "0.0.0.0"][..]),
            ("127.0.0.1", &["127.0.0.1"]),
            ("127.0.0.1 127.0.0.2", &["127.0.0.1", "127.0.0.2"]),
            ("127.0.0.3", &["127.0.0.3"]),
            ("127.0.0.1", &["127.0.0.1"]),
        ] {
            set(&settings, bind);
            let next = last.changed(&settings).expect(bind);
            assert_eq!(addresses(&next), expected, "{bind}");
            of_the_loop.extend(std::mem::replace(&mut last, next).open);
        }
        drop(of_the_loop);
        assert!(connects(&settings, "127.0.0.1") && !connects(&settings, "127.0.0.3"));
    }

    #[test]
    fn failed_change_leaves_the_listeners_unchanged() {
        let settings = settings("127.0.0.1");
        let first = Listeners::bind(&settings).expect("free");
        first.listen(&settings).expect("held");
        let port = u16::try_from(settings.port.get()).expect("a port");
        let other = TcpListener::bind(("127.0.0.3", port)).expect("free");
        for bind in ["*", "127.0.0.2 127.0.0.3", "127.0.0.2 192.0.2.1"] {
            set(&settings, bind);
            assert!(first.changed(&settings).is_err(), "{bind}");
            assert!(connects(&settings, "127.0.0.1") && !connects(&settings, "127.0.0.2"));
        }
        drop(other);
        set(&settings, "*");
        assert!(first.changed(&settings).is_ok());
    }

    #[test]
    fn unix_socket_in_use_is_not_replaced() {
        let dir = std::env::temp_dir().join(format!("redoubt-listener-{}", std::process::id()));
        fs::create_dir_all(&dir).expect("a directory");
        let path = dir.join("socket");
        let settings = Settings::default();
        settings.port.set(0);
        settings.unixsocket.set(path.as_os_str().as_encoded_bytes().into());
        let bind = || Listeners::bind(&settings);
        let served = || std::os::unix::net::UnixStream::connect(&path).is_ok();
        // A stale socket without a listener.
        drop(std::os::unix::net::UnixListener::bind(&path).expect("free"));
        let first = bind().expect("a stale socket is replaced");
        first.listen(&settings).expect("bound");
        assert!(served());
        let taken = bind().expect_err("the socket is in use");
        assert_eq!(taken.source.kind(), io::ErrorKind::AddrInUse);
        assert!(served());
        // The path now belongs to another listener, so dropping the first must not remove it.
        fs::remove_file(&path).expect("there");
        let second = bind().expect("free");
        second.listen(&settings).expect("bound");
        drop(first);
        assert!(served());
        drop(second);
        assert!(!path.exists());
        fs::write(&path, "notes").expect("free");
        assert_eq!(bind().expect_err("a file").source.kind(), io::ErrorKind::AddrInUse);
        fs::remove_dir_all(&dir).expect("there");
    }
}
