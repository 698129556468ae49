//! The steps of a server's start that only read. `--check-config` runs them too, also next to a running server, so none of
//! them binds a port or locks a file.

use super::error::StartError;
use super::{PreparedConfig, at_rest, sentinel_mode, tier, users};
use crate::tls::Tls;
use crate::{cluster, sentinel};
use encryption::EncryptedDisk;
use engine::role::fence::Fence;
use engine::users::accounts::Accounts;
use std::path::Path;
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

/// Predicts the failures of the steps that lock files, create them or bind ports. A start performs those steps instead.
pub(super) fn predict(settings: &conf::Settings) -> Result<(), StartError> {
    let bus_port = settings.cluster_enabled.get().then(|| cluster::check(settings)).transpose()?;
    let ports = [
        ("port", settings.port.get()),
        ("tls-port", settings.tls_port.get()),
        ("endpoint-port", settings.endpoint_port.get()),
        ("endpoint-tls-port", settings.endpoint_tls_port.get()),
        ("sentinel-port", settings.sentinel_port.get()),
        ("cluster-port", bus_port.map_or(0, i64::from)),
    ];
    for (index, &(second, port)) in ports.iter().enumerate() {
        if let Some(&(first, _)) = ports[..index].iter().find(|(_, own)| port != 0 && *own == port)
        {
            return Err(StartError::SamePort { first, second, port });
        }
    }
    let socket = settings.unixsocket.string();
    let directory = Path::new(&socket).parent().filter(|path| !path.as_os_str().is_empty());
    // A service manager creates these directories for each start.
    let is_transient = |path: &Path| path.starts_with("/run") || path.starts_with("/var/run");
    if let Some(path) = directory.filter(|path| !path.is_dir() && !is_transient(path)) {
        return Err(StartError::NoDirectory { setting: "unixsocket", path: path.to_owned() });
    }
    let name = settings.appenddirname.string();
    if settings.appendonly.get() && Path::new(&name).is_file() {
        return Err(StartError::NoDirectory { setting: "appenddirname", path: name.into() });
    }
    Ok(())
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
    settings.check_regions().map_err(StartError::ActiveActiveSettings)
}

fn require_listener(settings: &conf::Settings) -> Result<(), StartError> {
    let ports =
        [&settings.port, &settings.tls_port, &settings.endpoint_port, &settings.endpoint_tls_port];
    if ports.iter().all(|port| port.get() == 0) && settings.unixsocket.get().is_empty() {
        return Err(StartError::NoListeners);
    }
    Ok(())
}
