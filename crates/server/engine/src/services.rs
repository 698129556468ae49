//! The services that the engine requires from the surrounding server. Each is set once, when its provider starts, and
//! is absent in tests and staging nodes that do not need it.

mod cluster;
mod lossless;
mod peering;
mod process;
mod replication;
mod standby;

pub use self::cluster::{ClusterService, OwnerError};
pub use self::peering::{PeerStatus, PeeringRequest, PeeringService, PeeringStatus};
pub use self::standby::StandbyService;
pub use lossless::{LosslessRequest, LosslessService};
pub use process::{
    DataFiles, DataLock, DirectoryInUse, ProcessService, SettingRefused, ShutdownRequest,
};
pub use replication::{ReplicationService, SaveIdentityError};

use crate::changes::ChangeListener;
use crate::process::placement::Slices;
use keyspace::Exclusive;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The services of one node.
#[derive(Default)]
pub struct Services {
    replication: OnceLock<Arc<dyn ReplicationService>>,
    cluster: OnceLock<Arc<dyn ClusterService>>,
    process: OnceLock<Box<dyn ProcessService>>,
    standby: OnceLock<Box<dyn StandbyService>>,
    peering: OnceLock<Arc<dyn PeeringService>>,
    change_listener: OnceLock<Arc<dyn ChangeListener>>,
    lossless: OnceLock<Box<dyn LosslessService>>,
}

impl fmt::Debug for Services {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Services").finish_non_exhaustive()
    }
}

impl Services {
    /// Returns the replication driver, once the data is loaded.
    #[inline]
    pub fn replication(&self) -> Option<&dyn ReplicationService> {
        self.replication.get().map(Arc::as_ref)
    }

    /// Returns the cluster driver, once the data is loaded in cluster mode.
    pub fn cluster(&self) -> Option<&dyn ClusterService> {
        self.cluster.get().map(Arc::as_ref)
    }

    /// Returns the services of the process.
    pub fn process(&self) -> Option<&dyn ProcessService> {
        self.process.get().map(Box::as_ref)
    }

    /// Returns the driver of active-passive replication.
    pub fn standby(&self) -> Option<&dyn StandbyService> {
        self.standby.get().map(Box::as_ref)
    }

    /// Sets the driver of active-passive replication.
    pub fn set_standby(&self, service: Box<dyn StandbyService>) {
        let _first_wins = self.standby.set(service);
    }

    /// Returns the listener for the changes of keys, if a mode has one.
    pub fn change_listener(&self) -> Option<&dyn ChangeListener> {
        self.change_listener.get().map(Arc::as_ref)
    }

    /// Sets the listener for the changes of keys. It becomes active with [`crate::Node::start_recording`].
    pub fn set_change_listener(&self, listener: Arc<dyn ChangeListener>) {
        let _first_wins = self.change_listener.set(listener);
    }

    /// Returns the driver of active-active replication, if that is enabled.
    pub fn peering(&self) -> Option<&dyn PeeringService> {
        self.peering.get().map(Arc::as_ref)
    }

    /// Sets the driver of active-active replication.
    pub fn set_peering(&self, service: Arc<dyn PeeringService>) {
        let _first_wins = self.peering.set(service);
    }

    /// Returns the driver of lossless mode, once the data is loaded.
    pub fn lossless(&self) -> Option<&dyn LosslessService> {
        self.lossless.get().map(Box::as_ref)
    }

    /// Sets the driver of lossless mode.
    pub fn set_lossless(&self, service: Box<dyn LosslessService>) {
        let _first_wins = self.lossless.set(service);
    }

    /// Sets the replication driver.
    pub fn set_replication(&self, service: Arc<dyn ReplicationService>) {
        let _first_wins = self.replication.set(service);
    }

    /// Sets the cluster driver.
    pub fn set_cluster(&self, service: Arc<dyn ClusterService>) {
        let _first_wins = self.cluster.set(service);
    }

    /// Sets the services of the process.
    pub fn set_process(&self, service: Box<dyn ProcessService>) {
        let _first_wins = self.process.set(service);
    }

    /// Makes the drivers reload their copies of the settings. The caller may hold the exclusive keyspace lock.
    pub fn settings_changed(&self, exclusive: Option<&Exclusive<'_>>) {
        if let Some(replication) = self.replication() {
            replication.settings_changed();
        }
        if let Some(cluster) = self.cluster() {
            cluster.settings_changed(exclusive);
        }
    }

    /// Locks `files` against other servers until the guard is dropped. Returns `None` if no lock is needed.
    ///
    /// # Errors
    /// Returns an error if another server has locked them.
    pub fn lock_files(&self, files: DataFiles) -> Result<Option<DataLock>, DirectoryInUse> {
        self.process().map_or(Ok(None), |process| process.lock_files(files))
    }

    /// Requests the given scheduler time slices for the calling thread, if the server supports that.
    pub fn take_slices(&self, slices: Slices) {
        if let Some(process) = self.process() {
            process.take_slices(slices);
        }
    }
}
