//! The services that the server process provides to the engine, such as role changes, replication and shutdown.

use super::oom::OomScore;
use super::shutdown::ShutdownRequests;
use crate::cluster;
use crate::debugger::DebugSessions;
use crate::forwarder::Forwarder;
use crate::migrate::Migrator;
use crate::supervisor::Supervisor;
use crate::title::Title;
use crate::tls::Tls;
use ::cluster::wire::Publication;
use ::cluster::{Client, SlotSet};
use base::{HostPort, RunId};
use conf::{ServerAction, Settings};
use engine::blocking::Waiter;
use engine::forward::Forward;
use engine::migration::Migration;
use engine::placement::Slices;
use engine::services::{Data, DataLock, ShutdownRequest};
use engine::session::ReplicaHandshake;
use engine::{Node, Services, Session};
use keyspace::Exclusive;
use net::LoopHandle;
use persist::file_locks::FileLocks;
use resp::Value;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use transport::Socket;

/// A message to the main thread.
#[derive(Debug)]
pub(crate) enum ControlMessage {
    /// A shutdown request with its sequence number.
    Stop(u64, ShutdownRequest),
    /// A thread has failed. The text contains its name and the cause.
    ThreadFailed(String),
}

/// The services of a server.
pub(crate) struct ServerServices {
    pub(crate) node: Weak<Node>,
    pub(crate) orders: Sender<ControlMessage>,
    pub(crate) replication: Arc<OnceLock<replication::Handle>>,
    pub(crate) cluster: Arc<OnceLock<cluster::Handle>>,
    pub(crate) stops: Arc<ShutdownRequests>,
    pub(crate) listening: Arc<Settings>,
    pub(crate) migrator: Migrator,
    pub(crate) debug_sessions: DebugSessions,
    pub(crate) forwarder: Forwarder,
    pub(crate) oom: OomScore,
    pub(crate) title: Arc<Title>,
    pub(crate) supervisor: Supervisor,
    pub(crate) file_locks: FileLocks,
    pub(crate) tls: Arc<Tls>,
    pub(crate) first_loop: Option<Arc<LoopHandle>>,
}

impl Services for ServerServices {
    fn follow(&self, primary: Option<HostPort>) {
        crate::logging::set_role(if primary.is_some() { b'S' } else { b'M' });
        self.oom.set_role(&self.listening, primary.is_some());
        self.supervisor.status(&super::start::status_as(primary.as_ref()));
        if let Some(replication) = self.replication.get() {
            replication.follow(primary);
        }
    }

    fn save_identity(&self, identity: psync::Identity) -> Result<(), String> {
        self.replication.get().map_or(Ok(()), |replication| replication.save_identity(identity))
    }

    fn hand_over(&self) {
        if let Some(replication) = self.replication.get() {
            replication.hand_over();
        }
    }

    fn adopt_replica(&self, client: u64, facts: ReplicaHandshake, socket: Socket, unread: Vec<u8>) {
        if let Some(replication) = self.replication.get() {
            replication.adopt_replica(client, facts, socket, unread);
        }
    }

    fn debug_script(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>) {
        self.debug_sessions.debug(session, socket, unread);
    }

    fn kill_link(&self, client: u64) {
        if let Some(replication) = self.replication.get() {
            replication.kill_link(client);
        }
    }

    fn cluster(
        &self,
        arguments: &[&[u8]],
        asker: &Client,
        exclusive: Option<&Exclusive<'_>>,
    ) -> Option<::cluster::CommandOutput> {
        Some(self.cluster.get()?.answer(arguments, asker, exclusive))
    }

    fn answer_when_saved(&self, waiting: Arc<Waiter>, reply: Value) {
        if let Some(cluster) = self.cluster.get() {
            cluster.answer_when_saved(waiting, reply);
        }
    }

    fn save_cluster(&self, exclusive: &Exclusive<'_>) -> Result<(), String> {
        self.cluster.get().map_or(Ok(()), |cluster| cluster.finish(exclusive))
    }

    fn sleep(&self, how_long: Duration) {
        if let Some(replication) = self.replication.get() {
            replication.pause(how_long);
        }
        match self.cluster.get() {
            Some(cluster) => cluster.sleep(how_long),
            None => std::thread::sleep(how_long),
        }
    }

    fn publish(&self, publication: Publication) {
        if let Some(cluster) = self.cluster.get() {
            cluster.publish(publication);
        }
    }

    fn forward(&self, forward: Box<Forward>) -> Result<(), Box<Forward>> {
        self.forwarder.send(forward)
    }

    fn granted_to_primary(&self, slots: SlotSet, above: u64) {
        if let Some(cluster) = self.cluster.get() {
            cluster.granted_to_primary(slots, above);
        }
    }

    fn import_ended(&self, name: RunId) {
        if let Some(cluster) = self.cluster.get() {
            cluster.import_ended(name);
        }
    }

    fn cluster_links(&self) -> (usize, usize) {
        self.cluster.get().map_or((0, 0), cluster::Handle::links)
    }

    fn migrate(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        self.migrator.begin(migration)
    }

    fn thread_failed(&self, name: &str) {
        let _ = self.orders.send(ControlMessage::ThreadFailed(format!("{name} panicked")));
    }

    fn shut_down(&self, request: ShutdownRequest) {
        if let Some(node) = self.node.upgrade()
            && node.loading.load(Ordering::Acquire)
        {
            tracing::warn!("User requested shutdown during loading, exiting now.");
            super::signals::leave(&node, 0);
        }
        // The send fails only if the main thread is gone and the process is exiting anyway.
        let number = self.stops.ask(request.force);
        let _ = self.orders.send(ControlMessage::Stop(number, request));
    }

    fn abort_shutdown(&self) -> bool {
        let aborts = self.stops.abort();
        if aborts {
            tracing::warn!("Shutdown manually aborted.");
        }
        aborts
    }

    fn supervised_by(&self) -> &'static str {
        self.supervisor.name()
    }

    fn take_slices(&self, slices: Slices) {
        net::take_slices(slices);
    }

    fn hold(&self, data: Data) -> Result<Option<DataLock>, String> {
        let file_lock = self.file_locks.hold(&self.listening, data)?;
        Ok(file_lock.map(|file_lock| -> DataLock { file_lock }))
    }

    fn act(&self, action: ServerAction) -> Result<(), String> {
        let settings = &self.listening;
        match action {
            ServerAction::Directory => {
                super::enter_directory(settings).map_err(|error| base::reason(&error))
            }
            ServerAction::Files => self.file_locks.update(settings),
            ServerAction::Clients => {
                let most = crate::descriptors::of_server(settings).clients;
                if most >= settings.maxclients.count() {
                    return Ok(());
                }
                Err(format!(
                    "The operating system is not able to handle the specified number of clients, try \
                     with {most}"
                ))
            }
            ServerAction::OomScore => self.oom.apply(settings).map_err(|error| {
                tracing::warn!("Unable to write the OOM score: {error}");
                "Failed to set current oom_score_adj. Check server logs.".to_owned()
            }),
            ServerAction::Purging => {
                super::start::purge_in_background(settings);
                Ok(())
            }
            ServerAction::Certificates => self.tls.reload().map_err(|text| {
                tracing::warn!("{text}");
                "Unable to update TLS configuration. Check server logs.".to_owned()
            }),
            ServerAction::Port => {
                self.update_listeners("Unable to listen on this port. Check server logs.")
            }
            ServerAction::Addresses => {
                self.update_listeners("Failed to bind to specified addresses.")
            }
            ServerAction::Title => {
                self.title.show(settings);
                Ok(())
            }
        }
    }

    fn settings_changed(&self, exclusive: Option<&Exclusive<'_>>) {
        if let Some(replication) = self.replication.get() {
            replication.settings_changed();
        }
        if let Some(cluster) = self.cluster.get() {
            cluster.settings_changed(exclusive);
        }
    }
}

impl ServerServices {
    /// Reopens the listeners according to the settings. Returns `refusal` as the error on failure.
    fn update_listeners(&self, refusal: &str) -> Result<(), String> {
        let Some(first) = &self.first_loop else { return Ok(()) };
        first.update_listeners(&self.listening).map_err(|error| {
            tracing::warn!("{error}");
            refusal.to_owned()
        })
    }
}
