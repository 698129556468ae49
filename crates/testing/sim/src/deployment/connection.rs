//! A RESP connection from a task to a node.

use super::setup::PORT;
use super::world::World;
use crate::kernel::HostId;
use crate::kernel::network::{SocketId, address_of, host_of};
use nix::errno::Errno;
use resp::Value;
use std::net::SocketAddrV4;
use std::time::Duration;

/// The default time for which a task waits for a reply.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A connection. After a failed call it must be dropped.
pub(super) struct Connection<'a> {
    pub(super) node: HostId,
    pub(super) port: u16,
    /// The time for which a call waits for its replies.
    pub(super) timeout: Duration,
    world: &'a World<'a>,
    host: HostId,
    socket: SocketId,
}

impl World<'_> {
    /// Starts to connect from a host to a port of a node.
    pub(super) fn connect(&self, host: HostId, node: HostId, port: u16) -> Connection<'_> {
        let network = &mut self.kernel().network;
        let socket = network.open(host);
        network
            .connect(socket, SocketAddrV4::new(address_of(node), port))
            .expect("the node exists");
        Connection { node, port, timeout: TIMEOUT, world: self, host, socket }
    }

    /// Sends one command as the administrator. Returns the text of the reply, which is empty if there is none.
    pub(super) async fn query(&self, node: HostId, command: &str) -> String {
        self.connect(self.setup.admin(), node, PORT).text(command).await
    }

    /// Like [`World::query`], for a command that belongs in the trace.
    pub(super) async fn order(&self, node: HostId, command: &str) -> String {
        let reply = self.query(node, command).await;
        self.note(format_args!("administrator to node {node}: {command} -> {reply}"));
        reply
    }
}

impl Connection<'_> {
    /// Sends commands whose words are separated by spaces, and returns all of their replies or none.
    pub(super) async fn call(&mut self, commands: &[impl AsRef<str>]) -> Option<Vec<Value>> {
        let mut output = Vec::new();
        let mut input = Vec::new();
        let mut replies = Vec::new();
        for command in commands {
            resp::command_into(&mut output, &command.as_ref().split(' ').collect::<Vec<_>>());
        }
        let exchange =
            self.world.wait(Some(self.host), self.world.now() + self.timeout, |kernel| {
                if !output.is_empty() {
                    // A failure also ends the input.
                    output.drain(
                        ..kernel.network.send(self.socket, &output, |bytes| bytes).unwrap_or(0),
                    );
                }
                while replies.len() < commands.len() {
                    match kernel.network.receive(self.socket, usize::MAX) {
                        Err(Errno::EAGAIN) => return None,
                        Ok(bytes) if !bytes.is_empty() => input.extend(bytes),
                        _ => return Some(false),
                    }
                    while let Ok(Some((reply, len))) = resp::decode(&input) {
                        input.drain(..len);
                        replies.push(reply);
                    }
                }
                Some(true)
            });
        exchange.await?.then_some(replies)
    }

    /// Returns the bytes that arrive next, none after the timeout, or `None` once the connection is closed.
    pub(super) async fn receive(&mut self) -> Option<Vec<u8>> {
        let deadline = self.world.now() + self.timeout;
        let arrival = self.world.wait(Some(self.host), deadline, |kernel| {
            match kernel.network.receive(self.socket, usize::MAX) {
                Err(Errno::EAGAIN) => None,
                result => Some(result.ok().filter(|bytes| !bytes.is_empty())),
            }
        });
        arrival.await.unwrap_or(Some(Vec::new()))
    }

    /// Sends one command. Returns the text of the reply, which is empty if there is none.
    pub(super) async fn text(&mut self, command: &str) -> String {
        self.call(&[command]).await.map_or_else(String::new, |replies| text(&replies))
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.world.kernel().network.close(self.socket);
    }
}

/// Joins the strings, errors and numbers in replies with spaces.
pub(super) fn text(replies: &[Value]) -> String {
    let parts = replies.iter().map(|reply| match reply {
        Value::Array(items) => text(items),
        Value::Integer(number) => number.to_string(),
        Value::Error(line) => format!("-{}", String::from_utf8_lossy(line)),
        other => other.as_text().unwrap_or_default().into_owned(),
    });
    parts.collect::<Vec<_>>().join(" ")
}

/// Returns the node whose IP address is in a reply.
pub(super) fn node_in(reply: &str) -> Option<HostId> {
    reply.split([' ', ':']).find_map(|word| word.parse().ok()).map(host_of)
}

/// Returns a field of an INFO reply, or an empty string.
pub(super) fn field<'a>(info: &'a str, name: &str) -> &'a str {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap_or_default()
}
