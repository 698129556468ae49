//! The `kubectl redoubt` plugin, which inspects and manages groups.
//!
//! The plugin stores requests as annotations on the group's custom resource ([`crate::annotations`]). The operator executes
//! them, so they complete even if the plugin or the operator exits.

mod handle;
mod options;
mod status;
mod steps;
mod table;

pub use options::command;

use handle::GroupHandle;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use options::{GroupLocator, Subcommand};
use status::Status;
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

/// Runs the plugin with the arguments that follow the executable name.
pub fn run(args: &[OsString]) -> ExitCode {
    let (subcommand, locator) = match options::parse(args) {
        Ok(parsed) => parsed,
        Err(error) => return arguments::report(&error).into(),
    };
    let result = perform(&subcommand, &locator).and_then(|text| {
        let written = io::stdout().write_all(text.as_bytes());
        written.map_err(|error| format!("cannot write to standard output: {error}"))
    });
    let Err(text) = result else { return ExitCode::SUCCESS };
    // A failure to write to standard error cannot be reported.
    let _ = io::stderr().write_all(format!("error: {text}\n").as_bytes());
    ExitCode::FAILURE
}

fn perform(subcommand: &Subcommand, locator: &GroupLocator) -> Result<String, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    runtime.block_on(async {
        let found = GroupHandle::find(locator).await?;
        match subcommand {
            Subcommand::Promote(pod) => steps::promote(&found, pod).await,
            Subcommand::Restart => steps::restart(&found).await,
            Subcommand::Fence { pod, is_off } => steps::fence(&found, pod, *is_off).await,
            Subcommand::Status => status(&found).await,
        }
    })
}

async fn status(found: &GroupHandle) -> Result<String, String> {
    let members = found.members().await?;
    let lease = found.lease(&members).await?;
    let conditions = found.object.data["status"]["conditions"].as_array();
    let status = Status {
        name: &found.object.name_any(),
        namespace: &found.namespace,
        kind: &found.kind.kind,
        members: &members,
        fenced: &handle::fenced(&found.object),
        lease: lease.as_ref(),
        conditions: conditions.map_or(&[], Vec::as_slice),
        now: Timestamp::now(),
    };
    Ok(status.text())
}
