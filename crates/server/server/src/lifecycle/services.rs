//! The services that the server process provides to the engine, such as shutdown, file locks and listeners.

use super::oom::OomScore;
use super::shutdown::ShutdownRequests;
use crate::debugger::DebugSessions;
use crate::migrate::Migrator;
use crate::supervisor::Supervisor;
use crate::title::Title;
use crate::tls::Tls;
use conf::{ServerAction, Settings};
use engine::data::migration::Migration;
use engine::process::placement::Slices;
use engine::role::LocalRole;
use engine::services::{
    DataFiles, DataLock, DirectoryInUse, ProcessService, SettingRefused, ShutdownRequest,
};
use engine::{Node, Session};
use net::LoopHandle;
use persist::file_locks::FileLocks;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};
use transport::Socket;

/// A message to the main thread.
#[derive(Debug)]
pub(crate) enum ControlMessage {
    /// A shutdown request with its sequence number.
    Stop(u64, ShutdownRequest),
}

/// The services of a server.
pub(crate) struct ServerServices {
    pub(crate) node: Weak<Node>,
    pub(crate) orders: Sender<ControlMessage>,
    pub(crate) stops: Arc<ShutdownRequests>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) migrator: Migrator,
    pub(crate) debug_sessions: DebugSessions,
    pub(crate) oom: OomScore,
    pub(crate) title: Arc<Title>,
    pub(crate) supervisor: Supervisor,
    pub(crate) file_locks: FileLocks,
    pub(crate) tls: Arc<Tls>,
    pub(crate) first_loop: Option<Arc<LoopHandle>>,
    pub(crate) loop_count: usize,
}

impl ProcessService for ServerServices {
    fn role_changed(&self, role: &LocalRole) {
        let is_replica = *role != LocalRole::Primary;
        crate::logging::set_role(if is_replica { b'S' } else { b'M' });
        self.oom.set_role(&self.settings, is_replica);
        self.supervisor.status(&super::start::status_as(role));
    }

    fn debug_script(&self, session: Box<Session>, socket: Socket, unread: Vec<u8>) {
        self.debug_sessions.debug(session, socket, unread);
    }

    fn migrate(&self, migration: Box<Migration>) -> Result<(), Box<Migration>> {
        self.migrator.begin(migration)
    }

    fn shut_down(&self, request: ShutdownRequest) {
        if let Some(node) = self.node.upgrade()
            && node.data().is_loading()
        {
            tracing::warn!("User requested shutdown during loading, exiting now.");
            super::signals::leave(&node, 0);
        }
        // The send fails only if the main thread is gone and the process is exiting anyway.
        let number = self.stops.ask(request.force);
        let _ = self.orders.send(ControlMessage::Stop(number, request));
    }

    fn is_shutting_down(&self) -> bool {
        self.stops.are_pending()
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

    fn lock_files(&self, files: DataFiles) -> Result<Option<DataLock>, DirectoryInUse> {
        let file_lock = self.file_locks.hold(&self.settings, files)?;
        Ok(file_lock.map(|file_lock| -> DataLock { file_lock }))
    }

    fn apply_setting(&self, action: ServerAction) -> Result<(), SettingRefused> {
        let settings = &self.settings;
        match action {
            ServerAction::Directory => {
                super::enter_directory(settings).map_err(SettingRefused::Directory)?;
            }
            ServerAction::Files => self.file_locks.update(settings)?,
            ServerAction::Clients => {
                let limit = crate::descriptors::of_server(settings, self.loop_count).clients;
                if limit < settings.maxclients.count() {
                    return Err(SettingRefused::Clients(limit));
                }
            }
            ServerAction::OomScore => self.oom.apply(settings).map_err(|error| {
                tracing::warn!("Unable to write the OOM score: {error}");
                SettingRefused::OomScore
            })?,
            ServerAction::Purging => super::process_settings::purge_in_background(settings),
            ServerAction::Certificates => self.tls.reload().map_err(|error| {
                tracing::warn!("{error}");
                SettingRefused::Certificates
            })?,
            ServerAction::Port => self.update_listeners(SettingRefused::Port)?,
            ServerAction::Addresses => self.update_listeners(SettingRefused::Addresses)?,
            ServerAction::Title => self.title.show(settings),
        }
        Ok(())
    }
}

impl ServerServices {
    /// Reopens the listeners according to the settings. Returns `refusal` as the error on failure.
    fn update_listeners(&self, refusal: SettingRefused) -> Result<(), SettingRefused> {
        let Some(first) = &self.first_loop else { return Ok(()) };
        first.update_listeners(&self.settings).map_err(|error| {
            tracing::warn!("{error}");
            refusal
        })
    }
}
