//! `redoubt-operator`, which `redoubt operator`, `redoubt instance` and `redoubt kubectl` run.

use operator::{controller, instance, kinds, kubectl, render, tar};
use std::env;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;

const HELP: &str = "\
The Kubernetes operator for Redoubt.

Usage: redoubt-operator COMMAND

  run          Run the operator
  instance     Run the agent and the server of a pod, as its first process
  restore      Restore a backup to the volume of a new group, before its first server starts
  crds         Print the CRDs, for `kubectl apply --server-side -f -`
  render       Print the objects generated from the manifests in [FILE...], and list unsupported fields
  kubectl      Inspect and manage groups, like the `kubectl redoubt` plugin

Run `redoubt-operator COMMAND --help` for details.
";

const CRDS_HELP: &str = "\
Print the CRDs, for `kubectl apply --server-side -f -`.

Usage: redoubt-operator crds
";

const RENDER_HELP: &str = "\
Print the objects that the operator generates from manifests, without a cluster.

Usage: redoubt-operator render [FILE...]

Reads standard input if no file is given. Pass related objects together, along with the config maps that they
reference. Unsupported fields are listed on standard error. The exit code is 1 if a manifest is rejected.
";

fn main() -> ExitCode {
    let mut args = env::args_os();
    let program = args.next().unwrap_or_default();
    let mut args: Vec<OsString> = args.collect();
    // The image contains links with these names to this binary.
    match Path::new(&program).file_stem().and_then(|name| name.to_str()) {
        Some("kubectl-redoubt") => return kubectl::run(&args),
        Some("tar") => return tar::run(&args),
        _ => {}
    }
    let command = if args.is_empty() { "--help".into() } else { args.remove(0) };
    let is_help = args.iter().any(|word| word == "--help" || word == "-h");
    match command.to_str().unwrap_or_default() {
        "crds" if is_help => print_text(CRDS_HELP),
        "crds" => print_text(&kinds::definitions::stream()),
        "run" => controller::main(&args),
        "restore" => instance::restore(&args),
        "instance" => instance::main(&args),
        "render" if is_help => print_text(RENDER_HELP),
        "render" => render::run(&args),
        "kubectl" => kubectl::run(&args),
        // Used by `cargo xtask gen`.
        "internal-metrics" => print_text(&controller::metric_catalog()),
        "-h" | "--help" | "help" => print_text(HELP),
        "-V" | "--version" => {
            print_text(concat!("redoubt-operator ", env!("CARGO_PKG_VERSION"), "\n"))
        }
        unknown => {
            // A failure to write to standard error cannot be reported.
            let _ =
                writeln!(io::stderr(), "redoubt-operator: unknown command '{unknown}'\n\n{HELP}");
            ExitCode::from(2)
        }
    }
}

/// Prints `text`. A reader that closes the pipe early, such as `head`, is not an error.
fn print_text(text: &str) -> ExitCode {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => ExitCode::FAILURE,
        _ => ExitCode::SUCCESS,
    }
}
