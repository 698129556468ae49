//! The process that runs a node.

pub mod placement;

use base::{Millis, RunId};
use std::path::PathBuf;
use std::sync::Arc;
use transport::tls::SharedTlsConfig;

/// The properties of the process, which are set at startup.
#[derive(Debug)]
pub struct Process {
    /// The ID of this run.
    pub run_id: RunId,
    /// The monotonic startup time.
    pub started: Millis,
    /// The configuration file that the settings were read from.
    pub config_path: Option<PathBuf>,
    /// The TLS certificates and configuration.
    pub tls: Arc<SharedTlsConfig>,
}
