//! `redoubt operator`, `instance` and `kubectl`. The Kubernetes code is in a separate binary, `redoubt-operator`, so
//! that the server stays small and builds quickly.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

const PROGRAM: &str = "redoubt-operator";

/// Executes that binary, which is next to this one or in `PATH`. Returns an error message if that fails.
pub(crate) fn become_operator(arguments: &[OsString]) -> String {
    // `operator` is the binary's default command; only the other two are passed as an argument.
    let arguments = arguments.strip_prefix(&[OsString::from("operator")]).unwrap_or(arguments);
    let sibling = std::env::current_exe().ok().map(|path| path.with_file_name(PROGRAM));
    let programs = sibling.into_iter().chain([PathBuf::from(PROGRAM)]);
    for program in programs {
        let error = Command::new(&program).args(arguments).exec();
        if error.kind() != ErrorKind::NotFound {
            return format!("redoubt: {}: {error}\n", program.display());
        }
    }
    format!(
        "redoubt: cannot find {PROGRAM} next to redoubt or in PATH; the container images include it, and \
         'cargo build --release -p operator' builds it\n"
    )
}
