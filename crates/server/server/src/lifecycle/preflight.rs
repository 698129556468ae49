//! The steps of a server's start that only read. `--check-config` runs them too, also next to a running server, so none of
//! them binds a port or locks a file.

use super::error::StartError;
use super::{PreparedConfig, at_rest, sentinel_mode, tier, users};
use crate::sentinel;
use crate::tls::Tls;
use encryption::EncryptedDisk;
use engine::connections::accounts::Accounts;
use engine::role::fence::Fence;
use std::sync::Arc;

/// What the files that a configuration names contain.
pub(super) struct Preflight {
    pub(super) tls: Arc<Tls>,
    pub(super) encrypted: EncryptedDisk,
    pub(super) accounts: Arc<Accounts>,
    pub(super) fence: Arc<Fence>,
    /// The options of the embedded sentinel, if there is one.
    pub(super) sentinel: Option<sentinel::Options>,
}

impl Preflight {
    /// Checks that the settings are consistent, and loads the certificates, keys and users.
    pub(super) fn run(ready: &PreparedConfig) -> Result<Preflight, StartError> {
        let settings = &ready.settings;
        configure_regions(ready)?;
        let tls = Tls::start(settings)?;
        let encrypted = at_rest::disk(settings)?;
        require_listener(settings)?;
        let accounts = users::load(settings, ready.loaded.users.clone(), ready.registry)?;
        let fence = Arc::default();
        let sentinel = sentinel_mode::configure_embedded(ready, &tls, &fence, &accounts)?;
        sentinel.as_ref().map(sentinel::check).transpose()?;
        tier::check(settings)?;
        Ok(Preflight { tls, encrypted, accounts, fence, sentinel })
    }
}

/// With `active-replica`, turns the `replicaof` lines into regions. Then checks the modes and the regions.
fn configure_regions(ready: &PreparedConfig) -> Result<(), StartError> {
    let settings = &ready.settings;
    base::clock::pass(base::Millis(settings.debug_clock_offset.count()));
    if settings.replicaof_names_a_region() {
        for address in &ready.loaded.primaries {
            settings.set_active_replica_peer(Some(address)).map_err(StartError::RegionPeer)?;
        }
        settings.replicaof.set(None);
    }
    conf::Mode::check(|mode| settings.enables(mode))?;
    settings.check_regions().map_err(StartError::RegionSettings)
}

fn require_listener(settings: &conf::Settings) -> Result<(), StartError> {
    let ports =
        [&settings.port, &settings.tls_port, &settings.endpoint_port, &settings.endpoint_tls_port];
    if ports.iter().all(|port| port.get() == 0) && settings.unixsocket.get().is_empty() {
        return Err(StartError::NoListeners);
    }
    Ok(())
}
