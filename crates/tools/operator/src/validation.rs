//! Checks whether a server can start with an ACL file or a set of certificates, using the server's own parsers.

use crate::facts::TLS_FILES;
use acl::{Commands, FileError, RuleContext, Users};
use base::disk::memory::MemoryDisk;
use engine::command::CommandTable;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::LazyLock;
use transport::Socket;
use transport::tls::{
    Acceptor, Authorities, ClientAuth, ClientTlsOptions, Connector, Pair, ServerTlsOptions,
};

/// More reads than a handshake needs on each side.
const HANDSHAKE_READS: usize = 16;

/// Checks the text of an ACL file.
///
/// # Errors
/// Returns the invalid rules, without their passwords.
pub(crate) fn users(text: &str) -> Result<(), String> {
    static COMMANDS: LazyLock<Commands> = LazyLock::new(|| {
        CommandTable::new(&commands::with_extensions(bundle::registry()), &[]).acl_commands()
    });
    let context = RuleContext { commands: &COMMANDS, all_channels: false };
    let disk = MemoryDisk::default();
    let path = Path::new("users.acl");
    disk.put(path, text.as_bytes());
    match acl::read(&disk, path, Users::new(&context, b""), &context) {
        Ok(_) => Ok(()),
        Err(FileError::Lines(lines)) => Err(lines.concat().trim_end_matches(['.', ' ']).to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

/// Checks that replacing the ACL file `old` with `new` does not open a group without a password by omission. Unless the file
/// defines `default`, that user has all permissions.
///
/// # Errors
/// Returns the cause.
pub(crate) fn restrictions(old: &str, new: &str) -> Result<(), String> {
    let is_empty = |text: &str| {
        text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'))
    };
    let has_default = |text: &str| {
        text.lines().any(|line| {
            let words = line.trim_start_matches('\u{feff}').split_whitespace();
            words.take(2).eq(["user", "default"])
        })
    };
    if is_empty(new) && !is_empty(old) {
        return Err("the ACL file is empty, which would let all clients connect".to_owned());
    }
    if has_default(old) && !has_default(new) {
        return Err("the user default is no longer defined, which would let all clients connect; define it explicitly".to_owned());
    }
    Ok(())
}

/// Checks that the [`TLS_FILES`] in `directory` load, and that a replica with them would trust a primary with them.
///
/// # Errors
/// Returns the cause.
pub(crate) fn certificates(directory: &Path) -> Result<(), String> {
    let [certificate, key, ca] = TLS_FILES.map(|file| directory.join(file));
    let authorities = Authorities { file: Some(ca), directory: None };
    let server = ServerTlsOptions {
        pair: Pair { certificate, key, password: Vec::new() },
        authorities: authorities.clone(),
        client_auth: ClientAuth::Disabled,
        ..ServerTlsOptions::default()
    };
    let client = ClientTlsOptions { authorities: Some(authorities), ..ClientTlsOptions::default() };
    let acceptor = Acceptor::new(&server).map_err(|error| error.to_string())?;
    let connector = Connector::new(&client).map_err(|error| error.to_string())?;
    handshake(&acceptor, &connector)
        .map_err(|error| format!("cannot verify tls.crt with ca.crt: {error}"))
}

fn handshake(acceptor: &Acceptor, connector: &Connector) -> io::Result<()> {
    let socket = |stream: UnixStream| {
        stream.set_nonblocking(true).map(|()| Socket::from(OwnedFd::from(stream)))
    };
    let (server, client) = UnixStream::pair()?;
    let server = acceptor.accept(socket(server)?)?;
    let client = connector.connect(socket(client)?, None)?;
    let mut input = Vec::with_capacity(16 * 1024);
    for _ in 0..HANDSHAKE_READS {
        client.read(&mut input)?;
        if !client.is_handshaking() {
            return Ok(());
        }
        server.read(&mut input)?;
    }
    Err(io::Error::other("the handshake did not complete"))
}
