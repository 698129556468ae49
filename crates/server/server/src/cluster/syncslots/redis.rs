//! The handshake of Redis 8.4 and later in both roles, and imports from Redis. The target opens two connections, and
//! authenticates each with the cluster's internal secret. All other messages are subcommands of `CLUSTER SYNCSLOTS`:
//!
//! | Connection | Target | Source |
//! |---|---|---|
//! | Main | `CONF NODE-ID id` | `+OK` |
//! | Main | `SYNC name first last ...` | `+RDBCHANNELSYNCSLOTS` |
//! | Snapshot | `RDBCHANNEL name` | `+SLOTSSNAPSHOT`, the keys as commands, `SNAPSHOT-EOF` |
//! | Main | `ACK wait-stream-eof offset`, repeatedly | Later writes; `STREAM-EOF` once clients are paused |
//!
//! The target then claims the slots on the cluster bus.
//!
//! In Redis, the secret grants every right. Redoubt sends it only to the node that announced it, and a connection
//! that presents it can run nothing but this handshake.
//!
//! Source: behavior observed with Redis 8.8.

use super::import::Import;
use super::{Channel, signal_of};
use crate::cluster::error::MigrationError;
use crate::cluster::mover::ranges;
use crate::cluster::shared::Shared;
use ::cluster::{InternalSecret, MigrationProtocol, MigrationTask};
use base::RunId;
use engine::Session;
use engine::pipeline::Worker;
use net::peer::Login;
use std::sync::Arc;

/// The state in which a target has applied the snapshot, and reports its offset in the main connection.
pub(in crate::cluster) const STREAMING: &str = "wait-stream-eof";

/// The purpose of a target's connection, with the name of its migration.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::cluster) enum Role {
    Main(RunId),
    Snapshot(RunId),
}

/// Serves a connection that has presented the secret, until it belongs to an export.
pub(super) fn accept(shared: &Shared, mut channel: Channel) {
    match handshake(shared, &mut channel) {
        Ok(role) => shared.redis_channels.lock().push((role, channel)),
        Err(why) => channel.refuse(&why),
    }
}

/// Closes the connections that no export will take.
pub(in crate::cluster) fn close_unused(shared: &Shared) {
    let mut channels = std::mem::take(&mut *shared.redis_channels.lock());
    channels.retain(|(Role::Main(name) | Role::Snapshot(name), _)| {
        shared.machine.lock().is_starting(*name)
    });
    shared.redis_channels.lock().append(&mut channels);
}

/// Reads requests up to SYNC or RDBCHANNEL. The export replies to these.
fn handshake(shared: &Shared, channel: &mut Channel) -> Result<Role, MigrationError> {
    let mut target = String::new();
    loop {
        let Some(command) = channel.next_command()? else {
            channel.fill()?;
            continue;
        };
        let request = command.request();
        let arguments = request.arguments().into_iter().skip(3);
        let arguments: Vec<String> =
            arguments.map(|argument| String::from_utf8_lossy(argument).into_owned()).collect();
        let name = |text: &str| RunId::parse(text.as_bytes()).ok_or(MigrationError::InvalidTask);
        match (signal_of(request).as_deref(), arguments.as_slice()) {
            (Some("conf"), options) => {
                for option in options.chunks(2) {
                    match option {
                        [key, id] if key.eq_ignore_ascii_case("node-id") => target.clone_from(id),
                        [key, _] if key.eq_ignore_ascii_case("capa") => {}
                        _ => return Err(MigrationError::UnknownOption),
                    }
                }
                channel.reply("OK")?;
            }
            (Some("sync"), [task, slots @ ..]) => {
                let head = ["sendslots".to_owned(), task.clone(), target];
                shared.request(&[&head, slots].concat(), channel.info.id)?;
                return Ok(Role::Main(name(task)?));
            }
            (Some("rdbchannel"), [task]) => return Ok(Role::Snapshot(name(task)?)),
            _ => return Err(MigrationError::NotMigration),
        }
    }
}

/// Opens an internal connection to the other node of a migration.
pub(in crate::cluster) fn connect(shared: &Shared, name: RunId) -> Result<Channel, MigrationError> {
    // Both are read under one lock, so that the secret is sent only to the node that announced it.
    let machine = shared.machine.lock();
    let at = machine.other_end(name);
    let protocol = machine.migration_protocol(name);
    drop(machine);
    let MigrationProtocol::Redis(secret) = protocol else {
        return Err(MigrationError::NoSecret);
    };
    let login =
        Login { user: Some(InternalSecret::USER.to_vec()), password: secret.expose().to_vec() };
    Channel::connect(&shared.node, at, Some(login))
}

/// Sends a request, and returns the first line of its reply for which `find` returns a value.
fn query<T>(
    channel: &mut Channel,
    request: &[&str],
    mut find: impl FnMut(&str) -> Option<T>,
) -> Result<Option<T>, MigrationError> {
    channel.send(request)?;
    // Its reply marks the end of the first one.
    channel.send(&["PING"])?;
    let mut found = None;
    loop {
        match channel.line()?.as_str() {
            "+PONG" => return Ok(found),
            line => found = found.or_else(|| find(line)),
        }
    }
}

/// Returns the number of commands from a primary or a slot source that failed on a Redis node.
pub(in crate::cluster) fn failed_commands(control: &mut Channel) -> Result<u64, MigrationError> {
    let count = |line: &str| line.strip_prefix("unexpected_error_replies:")?.parse().ok();
    let count = query(control, &["INFO", "stats"], count)?;
    count.ok_or(MigrationError::NoErrorCount)
}

/// Imports the slots of `task`. Returns an error if the import cannot start.
pub(super) fn import(
    shared: &Shared,
    worker: &mut Worker<'_>,
    task: &MigrationTask,
) -> Result<(), MigrationError> {
    let mut main = connect(shared, task.name)?;
    let session = Session::new(Arc::clone(&main.info));
    let arguments: Vec<String> =
        [task.source.to_string()].into_iter().chain(ranges(task)).collect();
    let import = Import::start(shared, worker, session, task.name, &arguments)?;
    import.run(|import| receive(import, &mut main, || connect(shared, task.name)));
    Ok(())
}

fn receive(
    import: &mut Import<'_, '_>,
    main: &mut Channel,
    connect: impl Fn() -> Result<Channel, MigrationError>,
) -> Result<(), MigrationError> {
    let name = import.task.name.to_string();
    let id = import.task.target.to_string();
    main.call(&["CLUSTER", "SYNCSLOTS", "CONF", "NODE-ID", &id], "OK")?;
    let sync = ["CLUSTER", "SYNCSLOTS", "SYNC", &name].map(str::to_owned);
    let sync: Vec<String> = sync.into_iter().chain(ranges(&import.task)).collect();
    main.call(&sync, "RDBCHANNELSYNCSLOTS")?;
    let mut snapshot = connect()?;
    snapshot.call(&["CLUSTER", "SYNCSLOTS", "RDBCHANNEL", &name], "SLOTSSNAPSHOT")?;
    import.apply_until(&mut snapshot, "snapshot-eof", None)?;
    drop(snapshot);
    import.end_snapshot()?;
    import.apply_until(main, "stream-eof", Some(acknowledge))?;
    import.claim(|| {
        let is_paused = |line: &str| (line == "stream-eof").then_some(());
        query(&mut connect()?, &["CLUSTER", "MIGRATION", "STATUS", "ID", &name], is_paused)?
            .ok_or(MigrationError::PauseEnded)
    })
}

fn acknowledge(main: &mut Channel) -> Result<(), MigrationError> {
    main.signal(&["ACK", STREAMING, &main.received_bytes.to_string()])
}
