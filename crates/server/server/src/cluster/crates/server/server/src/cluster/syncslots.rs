//! `CLUSTER SYNCSLOTS`, the protocols of atomic slot migration in Valkey 9 and Redis 8.4: the connections that their nodes
//! open to this node.
//!
//! Both send the keys and the concurrent writes as commands without replies. The messages below are subcommands.
//!
//! ```text
//! Valkey: the source connects                     Redis: the target connects twice, with the internal secret
//!
//! source                          target          target                               source
//!   ESTABLISH SOURCE id NAME name                   CONF NODE-ID id            main ->   +OK
//!     SLOTSRANGE first last ... ->  +OK             SYNC name first last ...   main ->   +RDBCHANNELSYNCSLOTS
//!   keys, SNAPSHOT-EOF          ->                  RDBCHANNEL name        snapshot ->   +SLOTSSNAPSHOT
//!                               <-  REQUEST-PAUSE                          snapshot <-   keys, SNAPSHOT-EOF
//!   writes, PAUSED              ->                                             main <-   writes
//!                               <-  REQUEST-FAILOVER  ACK state offset         main ->
//!   FAILOVER-GRANTED            ->                                             main <-   STREAM-EOF
//!   ACK, every second          <->
//! ```
//!
//! The target then claims the slots on the bus. A connection that has sent the internal secret never returns to an event
//! loop, so it can run no other command. A connection that has sent ESTABLISH retains its user and ACL rules.
//!
//! Sources: `cluster_migrateslots.c` of Valkey and `cluster_asm.c` of Redis; behavior observed with Valkey 9.1 and Redis 8.8.

mod import;

pub(super) use import::from_redis;

use super::{Counts, Shared, mover};
use base::lock::{Mutex, Rank};
use base::{NodeId, RunId};
use client::{Client, ClientError};
use engine::Session;
use engine::services::SlotChannel;
use resp::Value;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;
use transport::Socket;

/// The maximum number of connections from Redis and Valkey nodes. Each has a thread.
const CHANNELS_MAX: usize = 16;
/// The maximum number of concurrent imports from Redis and Valkey nodes. Each needs a worker slot.
pub(crate) const IMPORTS_MAX: usize = 4;
/// The time that a Redis node may take for a step of its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for a message before the state of the migration is checked again.
pub(super) const READ_INTERVAL: Duration = Duration::from_millis(50);

/// The connections of migrations with Redis and Valkey nodes.
pub(super) struct Channels {
    threads: AtomicUsize,
    imports: AtomicUsize,
    /// The exports to Redis nodes that wait for their snapshot channel.
    awaited: Mutex<HashMap<RunId, SyncSender<Client>>>,
}

impl Default for Channels {
    fn default() -> Channels {
        let awaited = Mutex::new(Rank::Leaf, HashMap::new());
        Channels { threads: AtomicUsize::new(0), imports: AtomicUsize::new(0), awaited }
    }
}

/// One unit of a limited resource.
struct Permit<'a>(&'a AtomicUsize);

impl<'a> Permit<'a> {
    fn acquire(count: &'a AtomicUsize, limit: usize) -> Option<Permit<'a>> {
        let permit = Permit(count);
        (count.fetch_add(1, Ordering::AcqRel) < limit).then_some(permit)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Serves a connection that has left its event loop on a new thread.
pub(super) fn adopt(shared: &Arc<Shared>, session: Session, channel: SlotChannel, socket: Socket) {
    let (of_thread, id) = (Arc::clone(shared), session.info.id);
    let body = move || {
        let shared = &*of_thread;
        let permit = Permit::acquire(&shared.channels.threads, CHANNELS_MAX);
        let served = blocking_client(shared, socket).and_then(|mut client| match channel {
            _ if permit.is_none() => refuse(&mut client, "ERR Too many slot migrations"),
            SlotChannel::Valkey(request) => {
                import::from_valkey(shared, session, request.request(), client)
            }
            SlotChannel::Redis => serve_redis(shared, client),
        });
        if let Err(error) = served {
            tracing::warn!("Failed to start a slot migration with client id={id}: {error}");
        }
        shared.node.connections().clients.remove(id);
    };
    if let Err(error) = thread::Builder::new().name("syncslots".into()).spawn(body) {
        tracing::warn!("Cannot start a thread for a slot migration: {error}");
        shared.node.connections().clients.remove(id);
    }
}

fn blocking_client(shared: &Shared, socket: Socket) -> Result<Client, ClientError> {
    rustix::io::ioctl_fionbio(&socket, false).map_err(|errno| ClientError::Io(errno.into()))?;
    let mut client = Client::over(socket);
    client.set_timeout(Some(shared.peer_timeout()))?;
    client.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    Ok(client)
}

/// Sends an error reply, and returns it as the reason for closing the connection.
fn refuse(client: &mut Client, error: &str) -> Result<(), ClientError> {
    client.send_raw(format!("-{error}\r\n").as_bytes())?;
    Err(ClientError::Refused(error.to_owned()))
}

/// Returns the arguments of a command.
fn arguments(command: &Value) -> Option<Vec<&[u8]>> {
    command.as_array()?.iter().map(Value::as_bytes).collect()
}

/// Returns the subcommand of `CLUSTER SYNCSLOTS` in upper case and its arguments, or `None` for another command.
pub(super) fn message(command: &Value) -> Option<(Vec<u8>, Vec<&[u8]>)> {
    let is = |word: &Value, name: &[u8]| word.as_bytes().is_some_and(|word| word.eq_ignore_ascii_case(name));
    let [cluster, syncslots, name, rest @ ..] = command.as_array()? else { return None };
    if !is(cluster, b"cluster") || !is(syncslots, b"syncslots") {
        return None;
    }
    let rest = rest.iter().map(Value::as_bytes).collect::<Option<_>>()?;
    Some((name.as_bytes()?.to_ascii_uppercase(), rest))
}

/// Sends `CLUSTER SYNCSLOTS` with `words` at once.
pub(super) fn send_message(client: &mut Client, words: &[&str]) -> Result<(), ClientError> {
    client.send(&[&["CLUSTER", "SYNCSLOTS"], words].concat())?;
    client.flush()
}

/// Returns the length of a command in RESP, which is the unit of the offsets in Redis's ACK.
pub(super) fn encoded_len<A: AsRef<[u8]>>(arguments: &[A]) -> u64 {
    let header = |count: usize| 4 + u64::from(count.checked_ilog10().unwrap_or(0));
    let bulk = |argument: &A| header(argument.as_ref().len()) + argument.as_ref().len() as u64 + 2;
    header(arguments.len()) + arguments.iter().map(bulk).sum::<u64>()
}

/// Serves a connection of a Redis node, which becomes the main or the snapshot channel of an export.
fn serve_redis(shared: &Shared, mut client: Client) -> Result<(), ClientError> {
    let mut target = None;
    loop {
        let command = client.receive()?;
        let (name, arguments) = message(&command).unwrap_or_default();
        match (name.as_slice(), arguments.as_slice(), target) {
            (b"CONF", options, _) => {
                let mut options = options.chunks_exact(2);
                let id = options.find(|pair| pair[0].eq_ignore_ascii_case(b"node-id"));
                target = id.and_then(|pair| NodeId::parse(pair[1])).or(target);
                client.send_raw(b"+OK\r\n")?;
            }
            (b"SYNC", [name, ranges @ ..], Some(target)) if let Some(name) = RunId::parse(name) => {
                let mut machine = shared.machine.lock();
                let now = shared.learn(&mut machine);
                let task = machine.accept_export(now, target, (name, ranges), &Counts(&shared.node));
                drop(machine);
                match task.map_err(|reply| reply.as_error().unwrap_or_default().into_owned()) {
                    Ok(task) => {
                        mover::export(shared, task, Some(client));
                        return Ok(());
                    }
                    Err(error) if error.starts_with("NOTREADY") => {
                        client.send_raw(format!("-{error}\r\n").as_bytes())?;
                    }
                    Err(error) => return refuse(&mut client, &error),
                }
            }
            (b"RDBCHANNEL", [name], _) if let Some(name) = RunId::parse(name) => {
                let Some(export) = shared.channels.awaited.lock().remove(&name) else {
                    return refuse(&mut client, "ERR No slot migration task in progress");
                };
                return export.send(client).map_err(|_| ClientError::Closed);
            }
            _ => {
                let error = "ERR The internal secret permits only the CLUSTER SYNCSLOTS handshake";
                return refuse(&mut client, error);
            }
        }
    }
}

/// Confirms the export `name` on its `main` channel, and returns the snapshot channel that the Redis node then opens.
pub(super) fn snapshot_channel(
    shared: &Shared,
    name: RunId,
    main: &mut Client,
) -> Result<Client, ClientError> {
    let (sender, receiver) = sync_channel(1);
    shared.channels.awaited.lock().insert(name, sender);
    let opened = main.send_raw(b"+RDBCHANNELSYNCSLOTS\r\n").and_then(|()| {
        receiver.recv_timeout(HANDSHAKE_TIMEOUT).map_err(|_| ClientError::TimedOut)
    });
    shared.channels.awaited.lock().remove(&name);
    let mut snapshot = opened?;
    snapshot.send_raw(b"+SLOTSSNAPSHOT\r\n")?;
    Ok(snapshot)
}

#[cfg(test)]
mod tests {
    #[test]
    fn encoded_len_is_that_of_the_encoding() {
        for (count, len) in [(1, 0), (9, 9), (10, 10), (2, 100_000)] {
            let (arguments, mut encoded) = (vec![vec![b'x'; len]; count], Vec::new());
            resp::command_into(&mut encoded, &arguments);
            assert_eq!(super::encoded_len(&arguments), encoded.len() as u64);
        }
    }
}
