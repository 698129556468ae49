//! `redoubt-operator`, which `redoubt operator`, `redoubt instance` and `redoubt kubectl` run.

use operator::{controller, instance, kinds, kubectl, render, tar};
use std::env;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;

const HELP: &str = "\
Redoubt in Kubernetes.

Usage: redoubt-operator COMMAND

  run          keeps groups as their manifests want them
  instance     runs the server of a pod, as its first process
  restore      puts a backup into the volume of a new group, before its first server starts
  crds         prints the kinds of manifests that are served: | kubectl apply --server-side -f -
  render       prints the objects that manifests become, and what of them is not served: [FILE...]
  kubectl      shows and steers groups, as the plugin `kubectl redoubt`

`redoubt-operator COMMAND --help` says more.
";

fn main() -> ExitCode {
    let mut words = env::args_os();
    let program = words.next().unwrap_or_default();
    let mut words: Vec<OsString> = words.collect();
    // The image links these names to this program.
    match Path::new(&program).file_stem().and_then(|name| name.to_str()) {
        Some("kubectl-redoubt") => return kubectl::run(&words),
        Some("tar") => return tar::run(&words),
        _ => {}
    }
    let command = if words.is_empty() { "--help".into() } else { words.remove(0) };
    match command.to_str().unwrap_or_default() {
        "crds" => say(&kinds::definitions::stream()),
        "run" => controller::main(&words),
        "restore" => instance::restore(&words),
        "instance" => instance::main(&words),
        "render" => render::run(&words),
        "kubectl" => kubectl::run(&words),
        "-h" | "--help" | "help" => say(HELP),
        "-V" | "--version" => say(concat!("redoubt-operator ", env!("CARGO_PKG_VERSION"), "\n")),
        unknown => {
            // Nobody can be told that standard error is closed.
            let _ =
                writeln!(io::stderr(), "redoubt-operator: unknown command '{unknown}'\n\n{HELP}");
            ExitCode::from(2)
        }
    }
}

/// A reader that has seen enough, such as `head`, is no failure.
fn say(text: &str) -> ExitCode {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => ExitCode::FAILURE,
        _ => ExitCode::SUCCESS,
    }
}
