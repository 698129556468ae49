//! Listening sockets: the TCP addresses of `bind` and the unix socket.
//!
//! They are bound first and listen later: a server that may not serve yet holds its addresses, and
//! whoever connects is refused. Once they listen they stay. A change opens what is new, all or nothing,
//! and afterwards closes what is not wanted. Linux lets one socket listen on every address and another
//! on one of them only if both share the port, so they do for the moment at which the second is opened;
//! whoever connects to that address meets the narrower one. What `*` has come to cover stays open, so that
//! no connection on its way there is lost.

use crate::addresses::{Word, covers, is_foreign, is_missing};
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

/// Why no socket could be opened.
#[derive(Debug)]
pub struct BindError {
    /// The address or path.
    pub address: String,
    /// Whether it is the path of a unix socket.
    pub is_unix: bool,
    /// What the system said.
    pub source: io::Error,
}

impl std::fmt::Display for BindError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (address, reason) = (&self.address, base::reason(&self.source));
        if self.is_unix {
            write!(f, "Failed opening Unix socket {address}: {reason}")
        } else {
            write!(f, "Could not create server listening socket {address}: {reason}")
        }
    }
}

impl std::error::Error for BindError {}

/// Where a socket listens.
#[derive(Debug)]
enum Place {
    Tcp(SocketAddr),
    /// The file is removed when the listener is dropped, if it is still this one.
    Unix(PathBuf, Option<FileId>),
}

/// The device and the number of a file.
type FileId = (u64, u64);

fn file_id(path: &Path) -> Option<FileId> {
    fs::symlink_metadata(path).ok().map(|file| (file.dev(), file.ino()))
}

/// A socket to listen with.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    place: Place,
    is_encrypted: bool,
}

impl Listener {
    /// Whether it is a unix socket.
    pub(crate) fn is_unix(&self) -> bool {
        matches!(self.place, Place::Unix(..))
    }

    /// Whether those who connect are to speak TLS.
    pub fn is_encrypted(&self) -> bool {
        self.is_encrypted
    }

    /// Its address and port, unless it is a unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        match self.place {
            Place::Tcp(address) => Some(address),
            Place::Unix(..) => None,
        }
    }

    /// The path of a unix socket.
    pub fn path(&self) -> Option<&Path> {
        match &self.place {
            Place::Tcp(_) => None,
            Place::Unix(path, _) => Some(path),
        }
    }

    fn listen(&self, backlog: i32) -> Result<(), BindError> {
        self.socket.listen(backlog).map_err(|source| self.error(source))
    }

    fn error(&self, source: io::Error) -> BindError {
        let address = match &self.place {
            Place::Tcp(address) => address.to_string(),
            Place::Unix(path, _) => path.display().to_string(),
        };
        BindError { address, is_unix: self.is_unix(), source }
    }

    /// Lets another socket of ours listen on the same port, or no longer.
    fn share_port(&self, shares: bool) {
        if !self.is_unix() {
            // If it cannot be, the other one's address is taken.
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
        // The kernel may hold the socket for a driver's sake a little longer; nobody is to connect to it, and its
        // address is free.
        let _ = shutdown(&self.socket, Shutdown::Both);
        if let Place::Unix(path, file) = &self.place
            && file_id(path) == *file
        {
            // It may be gone already; then there is nothing to remove.
            let _ = fs::remove_file(path);
        }
    }
}

/// What a server listens on.
#[derive(Clone, Debug, Default)]
pub struct Listeners {
    pub(crate) open: Vec<Arc<Listener>>,
    /// Those that a change has left out. They hold their addresses until the loop has let them go.
    leaving: Vec<Weak<Listener>>,
}

impl Listeners {
    /// Opens what `bind`, `port`, `tls-port` and `unixsocket` ask for. Nobody can connect before
    /// [`Listeners::listen`].
    ///
    /// # Errors
    /// The first address that cannot be had.
    pub fn bind(settings: &Settings) -> Result<Listeners, BindError> {
        let mut opened = open_configured(settings, &[])?.listeners;
        opened.extend(open_unix(settings)?);
        let open = opened.into_iter().map(Arc::new).collect();
        Ok(Listeners { open, leaving: Vec::new() })
    }

    /// Whether there is nothing to listen on.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Lets connections come; they wait until a loop takes them.
    ///
    /// # Errors
    /// The address that somebody else has taken since.
    pub fn listen(&self, settings: &Settings) -> Result<(), BindError> {
        self.open.iter().try_for_each(|listener| listener.listen(backlog(settings)))
    }

    /// What the settings ask for now: those of these that go on, and new ones that listen already.
    ///
    /// # Errors
    /// The first address that cannot be had; nothing has changed then.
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
        let Opened { wanted, listeners } = opened?;
        for listener in &listeners {
            listener.share_port(false);
        }
        let goes_on = |listener: &Arc<Listener>| match listener.address() {
            Some(address) => wanted.iter().any(|&(wide, is_encrypted)| {
                is_encrypted == listener.is_encrypted && covers(wide, address)
            }),
            None => true,
        };
        let (mut open, leaving): (Vec<_>, Vec<_>) = held.into_iter().partition(goes_on);
        open.extend(listeners.into_iter().map(Arc::new));
        Ok(Listeners { open, leaving: leaving.iter().map(Arc::downgrade).collect() })
    }
}

/// Listens on every address that the words of a `bind` name, for a program that has no settings. With
/// port 0 the first one chooses for all. Who connects is to speak TLS if `is_encrypted`.
///
/// # Errors
/// The first address that cannot be had.
pub fn listen(
    bind: &[String],
    port: u16,
    is_encrypted: bool,
    backlog: i32,
) -> Result<Vec<Listener>, BindError> {
    let words: Vec<Vec<u8>> = bind.iter().map(|word| word.clone().into_bytes()).collect();
    let Opened { listeners, .. } = open(&words, (port, is_encrypted), &[])?;
    listeners.iter().try_for_each(|listener| listener.listen(backlog))?;
    Ok(listeners)
}

/// Listens on the unix socket that the settings name, if they do, for a program that opens the rest by [`listen`].
///
/// # Errors
/// It cannot be had.
pub fn listen_unix(settings: &Settings) -> Result<Option<Listener>, BindError> {
    let listener = open_unix(settings)?;
    listener.iter().try_for_each(|listener| listener.listen(backlog(settings)))?;
    Ok(listener)
}

fn backlog(settings: &Settings) -> i32 {
    i32::try_from(settings.tcp_backlog.get()).unwrap_or(i32::MAX)
}

/// What has come of the words of a `bind`.
#[derive(Debug, Default)]
struct Opened {
    /// All addresses that they name, and whether TLS is spoken there.
    wanted: Vec<(SocketAddr, bool)>,
    /// New ones for those that were not held.
    listeners: Vec<Listener>,
}

fn open_configured(settings: &Settings, held: &[Arc<Listener>]) -> Result<Opened, BindError> {
    let mut all = Opened::default();
    for (port, is_encrypted) in [(&settings.port, false), (&settings.tls_port, true)] {
        if let Ok(port @ 1..) = u16::try_from(port.get()) {
            let opened = open(&settings.bind.get(), (port, is_encrypted), held)?;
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
            let place = Place::Unix(path.into(), file);
            Ok(Some(Listener { socket, place, is_encrypted: false }))
        }
        Err(source) => Err(BindError { address: path, is_unix: true, source }),
    }
}

/// Binds sockets to all addresses that `words` name and that are not among `held`.
///
/// As in stock, a protocol that this machine does not speak is passed over, and so is an address that
/// it does not have if the word says that it may be missing. A name is served if one of its addresses is.
fn open(
    words: &[Vec<u8>],
    (port, is_encrypted): (u16, bool),
    held: &[Arc<Listener>],
) -> Result<Opened, BindError> {
    let mut named = Vec::new();
    for word in words {
        let word = Word::new(word);
        match word.addresses(port) {
            Ok(addresses) => named.push((word, addresses)),
            Err(source) => {
                let address = word.name.clone();
                word.pass_over(BindError { address, is_unix: false, source })?;
            }
        }
    }
    let wanted = named.iter().flat_map(|(_, addresses)| addresses.clone());
    let wanted = wanted.map(|address| (address, is_encrypted)).collect();
    let mut opened = Opened { wanted, listeners: Vec::new() };
    for (word, addresses) in named {
        let (mut is_served, mut missing) = (false, None);
        for address in addresses {
            match opened.open(address, is_encrypted, held) {
                Ok(()) => is_served = true,
                Err(error) if is_missing(&error.source) => missing = Some(error),
                Err(error) => return Err(error),
            }
        }
        if let Some(error) = missing.filter(|_| !is_served) {
            word.pass_over(error)?;
        }
    }
    Ok(opened)
}

impl Word {
    /// Goes on without it, if that may be.
    fn pass_over(&self, error: BindError) -> Result<(), BindError> {
        if !self.is_optional && !is_foreign(&error.source) {
            return Err(error);
        }
        tracing::warn!("Warning: {error}");
        Ok(())
    }
}

impl Opened {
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
        // Another program's socket shares nothing, so that this does not take its port.
        let shares = held
            .iter()
            .filter_map(|listener| listener.address())
            .any(|other| covers(other, address) || covers(address, other));
        let bound = bind_tcp(address, shares).and_then(|socket| {
            let address = socket.local_addr()?.as_socket().unwrap_or(address);
            Ok(Listener { socket, place: Place::Tcp(address), is_encrypted })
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

/// Binds to `path`, where a server that was killed may have left its socket. One that somebody listens on
/// stays, and is an error.
fn bind_unix(path: &Path, mode: u32) -> io::Result<Socket> {
    let is_socket = fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket());
    if is_socket && !is_served(path)? {
        fs::remove_file(path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    if mode != 0 {
        // Before listening: nobody can connect meanwhile.
        fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Whether anybody listens on the unix socket at `path`. Does not wait.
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

    /// Settings that ask for `bind` on a port that is free on every address.
    fn settings(bind: &str) -> Settings {
        let settings = Settings::default();
        settings.port.set(i64::from(ports::free(1).expect("a port")));
        set(&settings, bind);
        settings
    }

    fn set(settings: &Settings, bind: &str) {
        let words: Vec<Vec<u8>> = bind.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        settings.bind.set(words.into());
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
    fn an_address_is_held_before_anybody_can_connect() {
        let settings = settings("127.0.0.1");
        let bound = Listeners::bind(&settings).expect("free");
        assert!(!connects(&settings, "127.0.0.1"));
        bound.listen(&settings).expect("held");
        assert!(connects(&settings, "127.0.0.1"));
        let taken = Listeners::bind(&settings).expect_err("taken");
        assert_eq!(taken.source.kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn words_that_name_an_address_twice_or_cover_it_are_one() {
        for (bind, expected) in [
            ("127.0.0.1 127.0.0.1", &["127.0.0.1"][..]),
            ("127.0.0.1 * 127.0.0.2", &["0.0.0.0"]),
            // Of TEST-NET-1, which no machine has.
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
    fn a_change_may_follow_before_the_loop_has_heard_of_the_last_one() {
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
    fn a_change_that_cannot_be_leaves_everything() {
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
    fn a_unix_socket_is_taken_from_nobody() {
        let dir = std::env::temp_dir().join(format!("redoubt-listener-{}", std::process::id()));
        fs::create_dir_all(&dir).expect("a folder");
        let path = dir.join("socket");
        let settings = Settings::default();
        settings.port.set(0);
        settings.unixsocket.set(path.as_os_str().as_encoded_bytes().into());
        let bind = || Listeners::bind(&settings);
        let served = || std::os::unix::net::UnixStream::connect(&path).is_ok();
        // Left behind: nobody listens there.
        drop(std::os::unix::net::UnixListener::bind(&path).expect("free"));
        let first = bind().expect("a socket that was left behind");
        first.listen(&settings).expect("bound");
        assert!(served());
        let taken = bind().expect_err("somebody listens there");
        assert_eq!(taken.source.kind(), io::ErrorKind::AddrInUse);
        assert!(served());
        // Somebody else's by now: it outlives the first one.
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
