//! The server under test: its address, the setup commands of each connection, and how to connect to it.

use crate::options::Options;
use crate::report::Persistence;
use client::tls::Connector;
use client::{Address, Client, ClientError};
use resp::Value;
use rustix::io::ioctl_fionbio;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};
use transport::Socket;

/// The timeout for connecting and for configuration queries.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
enum Endpoint {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// A server under test.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// The address as specified, before name resolution.
    address: Address,
    endpoint: Endpoint,
    /// The TLS connector and server name, if TLS is enabled.
    tls: Option<(Connector, Option<String>)>,
    /// The user name and password.
    login: Option<(Option<String>, String)>,
    /// The commands that each connection sends first, and their number of replies.
    pub(crate) setup: (Vec<u8>, u64),
    /// The server's persistence settings.
    pub(crate) persistence: Persistence,
}

impl Target {
    /// Connects to the server at `address` and reads its persistence settings.
    ///
    /// # Errors
    /// Returns a message if the connection or authentication fails.
    pub(crate) fn find(options: &Options, address: Address) -> Result<Target, String> {
        let connector = options.secure.connector()?;
        let tls = connector.map(|connector| (connector, options.secure.name.clone()));
        let login = options.password.clone().map(|password| (options.user.clone(), password));
        let mut client = client(&address, tls.as_ref(), login.as_ref())?;
        let endpoint = match &address {
            Address::Unix(path) => Endpoint::Unix(path.clone()),
            Address::Tcp(_) => {
                let peer = client.peer();
                Endpoint::Tcp(peer.map_err(|error| unreachable(&address, &base::reason(&error)))?)
            }
        };
        let node_error = |text| format!("Node {address} replied with error:\n{text}");
        let save = setting(&mut client, "save").map_err(node_error)?;
        let append_only = setting(&mut client, "appendonly").map_err(node_error)?;
        let persistence = save.zip(append_only);
        Ok(Target { address, endpoint, tls, login, setup: setup(options), persistence })
    }

    /// Sends one command on a new connection and returns the reply.
    ///
    /// # Errors
    /// Returns a message if no reply is received.
    pub(crate) fn query(&self, args: &[&str]) -> Result<Value, String> {
        let mut client = client(&self.address, self.tls.as_ref(), self.login.as_ref())?;
        client.call(args).map_err(|error| format!("{self}: {error}"))
    }

    /// Opens a non-blocking connection, which may still be in progress on return.
    pub(crate) fn connect(&self) -> io::Result<Socket> {
        let socket = match &self.endpoint {
            Endpoint::Tcp(address) => Socket::begin(*address, &[], |_| ())?,
            Endpoint::Unix(path) => {
                let socket = Socket::connect(&Address::Unix(path.clone()), Some(TIMEOUT))?;
                ioctl_fionbio(&socket, true)?;
                socket
            }
        };
        match &self.tls {
            Some((connector, name)) => connector.connect(socket, name.as_deref()),
            None => Ok(socket),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(out)
    }
}

/// Opens an authenticated connection.
fn client(
    address: &Address,
    tls: Option<&(Connector, Option<String>)>,
    login: Option<&(Option<String>, String)>,
) -> Result<Client, String> {
    let over = tls.map(|(connector, name)| (connector, name.as_deref()));
    let connected = Client::connect_over(address, TIMEOUT, over);
    let mut client = connected.map_err(|error| match error {
        ClientError::Connect { source, .. } => unreachable(address, &base::reason(&source)),
        other => unreachable(address, &other.to_string()),
    })?;
    if let Some((user, password)) = login {
        client
            .auth(user.as_deref(), password)
            .map_err(|error| format!("Node {address} replied with error:\n{error}"))?;
    }
    Ok(client)
}

fn unreachable(address: &Address, reason: &str) -> String {
    format!("Could not connect to Redis at {address}: {reason}")
}

/// Returns the value of a setting, or `None` if the server does not provide it.
fn setting(client: &mut Client, name: &str) -> Result<Option<String>, String> {
    // A proxy such as twemproxy closes the connection.
    let Ok(reply) = client.call(&["CONFIG", "GET", name]) else { return Ok(None) };
    if let Some(text) = reply.as_error() {
        let must_log_in = text.starts_with("NOAUTH");
        return if must_log_in { Err(text.into_owned()) } else { Ok(None) };
    }
    let value = reply.as_array().and_then(|pair| pair.get(1)).and_then(Value::as_bytes);
    Ok(value.map(|value| String::from_utf8_lossy(value).into_owned()))
}

fn setup(options: &Options) -> (Vec<u8>, u64) {
    let mut bytes = Vec::new();
    let mut replies = 0;
    let mut push = |args: &[&str]| {
        resp::command_into(&mut bytes, args);
        replies += 1;
    };
    match (&options.user, &options.password) {
        (Some(user), Some(password)) => push(&["AUTH", user, password]),
        (None, Some(password)) => push(&["AUTH", password]),
        _ => {}
    }
    if options.tracks {
        push(&["CLIENT", "TRACKING", "on"]);
    }
    if options.db != 0 && !options.is_cluster {
        push(&["SELECT", &options.db.to_string()]);
    }
    if options.resp3 {
        push(&["HELLO", "3"]);
    }
    (bytes, replies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setup_commands_match_redis_benchmark_order() {
        let options = Options {
            password: Some("pw".into()),
            tracks: true,
            db: 3,
            resp3: true,
            ..Options::default()
        };
        let (bytes, replies) = setup(&options);
        let text = String::from_utf8(bytes).unwrap();
        let args: Vec<&str> = text.split("\r\n").filter(|w| !w.starts_with(['*', '$'])).collect();
        assert_eq!(args.join(" "), "AUTH pw CLIENT TRACKING on SELECT 3 HELLO 3 ");
        assert_eq!(replies, 4);
        assert_eq!(setup(&Options::default()), (Vec::new(), 0));
    }
}
