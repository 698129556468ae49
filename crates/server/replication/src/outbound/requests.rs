//! Handles requests from replicas, and from connections in the replication handshake.

use super::Outbound;
use super::link::ReplicaLink;
use super::takeover::is_takeover_request;
use crate::checksums;
use base::Millis;
use engine::Node;
use engine::args::OwnedRequest;
use engine::connections::session::ReplicaHandshake;
use psync::Window;
use psync::primary::{PsyncOutcome, ReplconfReply, ReplicaId};
use std::io;
use transport::Socket;

/// Returns the name of the command in `arguments`, as used in statistics.
fn name_of(node: &Node, arguments: &[&[u8]]) -> String {
    let request = OwnedRequest::from_arguments(arguments.iter().copied());
    let known = node.table().resolve(request.request()).map(|command| command.full_name.clone());
    known.unwrap_or_else(|| "unknown".to_owned())
}

impl Outbound<'_> {
    /// Takes over a connection that has requested replication.
    pub(super) fn adopt(
        &mut self,
        now: Millis,
        client: u64,
        facts: &ReplicaHandshake,
        socket: Socket,
        unread: Vec<u8>,
        refused: Option<&str>,
    ) {
        let Some(info) = self.node.connections().clients().get(client) else { return };
        let link = ReplicaLink::new(self.node, info, socket, unread);
        let id = ReplicaId(client);
        let end = self.node.role().log().end();
        let ip = link.ip.clone();
        self.shared.replicas.insert(client, link);
        for (option, value) in &facts.options {
            // An invalid option was already rejected when it was received.
            let _ = self.machine.handle_replconf(now, id, &ip, &[option, value], end);
        }
        if let Some(text) = refused {
            return self.refuse(now, id, text);
        }
        let mut arguments = &facts.request[..];
        if is_takeover_request(arguments) {
            arguments = &arguments[..3];
        }
        self.handle_request(now, id, &ip, arguments);
    }

    /// Reads from a replica, or from a connection that has not completed PSYNC or SYNC yet.
    pub(super) fn read(&mut self, now: Millis, client: u64) {
        let mut links = self.links();
        let Some(link) = links.by_client.get_mut(&client) else { return };
        let machine = &mut self.machine;
        let node = self.node;
        let end = self.node.role().log().end();
        let id = ReplicaId(client);
        let ip = link.ip.clone();
        let mut requests = Vec::new();
        let mut unexpected = None;
        let result = link.read(now, |arguments| {
            if !machine.is_replica(id) {
                requests.push(arguments.iter().map(|word| word.to_vec()).collect::<Vec<_>>());
            } else if let Some((name, arguments)) = arguments.split_first()
                && name.eq_ignore_ascii_case(b"replconf")
            {
                // A streaming replica receives no replies, only the stream.
                let _ = machine.handle_replconf(now, id, &ip, arguments, end);
            } else if !arguments.is_empty() {
                unexpected.get_or_insert_with(|| name_of(node, arguments));
            }
        });
        let address = link.info.address.clone();
        drop(links);
        self.changed = true;
        for arguments in requests {
            self.handle_request(now, id, &ip, &arguments);
        }
        let result = match unexpected {
            Some(name) => {
                // A reply would corrupt the replication stream.
                tracing::warn!(
                    "Disconnecting replica id={client} addr={address}: a reply to its command \
                     '{name}' would corrupt the replication stream"
                );
                Err(io::ErrorKind::InvalidInput.into())
            }
            None => result,
        };
        if let Err(error) = result {
            tracing::debug!("Connection to replica {address} closed: {error}");
            self.machine.handle_closed(now, id);
            self.close(client);
        }
    }

    /// Handles a request from a connection that is not a replica yet.
    fn handle_request(&mut self, now: Millis, id: ReplicaId, ip: &str, request: &[Vec<u8>]) {
        let arguments: Vec<&[u8]> = request.iter().map(Vec::as_slice).collect();
        let Some((name, arguments)) = arguments.split_first() else { return };
        let end = self.node.role().log().end();
        let answer = match name.to_ascii_lowercase().as_slice() {
            b"psync" => {
                if checksums::differ(self.node.role().log(), self.machine.checksums_of(id)) {
                    self.machine.note_divergence(id);
                }
                if let Some(deferred) = self.search_aof(now, id, arguments) {
                    self.deferred.insert(id.0, deferred);
                    return;
                }
                let window = self.window();
                self.machine.handle_psync(now, id, ip, arguments, window)
            }
            b"sync" => self.machine.handle_sync(now, id, ip),
            b"replconf" => match self.machine.handle_replconf(now, id, ip, arguments, end) {
                ReplconfReply::Status(text) => return self.answer(id, '+', &text),
                ReplconfReply::Error(text) => return self.answer(id, '-', &text),
                ReplconfReply::Nothing | ReplconfReply::GetAck => return,
            },
            _ => {
                PsyncOutcome::Error("ERR only PSYNC, SYNC and REPLCONF are served here".to_owned())
            }
        };
        if let PsyncOutcome::Error(text) = answer {
            self.refuse(now, id, &text);
        }
    }

    /// Returns the range of the stream that is retained in memory and on disk.
    pub(super) fn window(&self) -> Option<Window> {
        let held = self.node.role().log().backlog()?;
        let on_disk = self.shared.disk_backlog.first().unwrap_or(held.first);
        Some(Window { first: held.first.min(on_disk), end: held.end })
    }

    fn answer(&mut self, id: ReplicaId, sort: char, text: &str) {
        if let Some(link) = self.links().by_client.get_mut(&id.0) {
            link.queue(format!("{sort}{text}\r\n").as_bytes());
        }
    }

    /// Sends an error and closes the connection.
    pub(super) fn refuse(&mut self, now: Millis, id: ReplicaId, text: &str) {
        self.machine.handle_closed(now, id);
        self.answer(id, '-', text);
        if let Some(link) = self.links().by_client.get_mut(&id.0) {
            link.closing = true;
        }
    }
}
