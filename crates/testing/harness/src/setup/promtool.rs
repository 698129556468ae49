//! Unpacks `promtool`, which validates and tests Prometheus rules, from Debian's package. No service is started.

use super::{once, redis};
use crate::failure::{During, Failure, Outcome};
use crate::workspace;
use std::path::PathBuf;

/// Returns the path of `promtool`, fetching it if necessary.
///
/// # Errors
/// Returns an error if the package cannot be fetched.
pub fn find() -> Outcome<PathBuf> {
    let directory = workspace::target().join("prometheus");
    let program = directory.join("usr/bin/promtool");
    if !program.exists() {
        let fetch = || redis::unpack(&["prometheus"], &directory);
        once("promtool", || fetch().during(|| "promtool".to_owned()).map_err(Failure::missing))?;
    }
    Ok(program)
}
