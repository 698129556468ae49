//! `redoubt-operator`, which `redoubt operator`, `redoubt instance` and `redoubt kubectl` run.

use clap::{Arg, Command};
use operator::{controller, instance, kinds, kubectl, render, tar};
use std::env;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::ExitCode;

const PROGRAM: &str = "redoubt-operator";

const RENDER: &str = "\
Print the objects that the operator generates from manifests, without a cluster.

Pass related objects together, along with the config maps that they reference. Unsupported fields are listed on
standard error. The exit code is 1 if a manifest is rejected.";

/// Returns the definition of all commands. Each command parses its own arguments.
fn definition() -> Command {
    Command::new(PROGRAM)
        .version(env!("CARGO_PKG_VERSION"))
        .about("The Kubernetes operator for Redoubt.")
        .after_help("Run `redoubt-operator COMMAND --help` for details.")
        .subcommand_required(true)
        .subcommands([
            controller::command(),
            instance::command(),
            instance::restore_command(),
            crds_command(),
            render_command(),
            kubectl::command(),
        ])
}

fn crds_command() -> Command {
    Command::new("crds").about("Print the CRDs, for `kubectl apply --server-side -f -`")
}

fn render_command() -> Command {
    let files = Arg::new("FILE").num_args(1..).help("Manifests [default: standard input]");
    Command::new("render")
        .about("Print the objects generated from manifests, and list unsupported fields")
        .long_about(RENDER)
        .arg(files)
}

fn main() -> ExitCode {
    base::version::set_commit(env!("REDOUBT_COMMIT"));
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
    let name = command.to_str().unwrap_or_default();
    // `crds` and `render` have no other options: `crds` ignores its arguments, and those of `render` are all files.
    let is_help = args.iter().any(|arg| arg == "--help" || arg == "-h");
    let help = |command| print_text(&arguments::help(command, &format!("{PROGRAM} {name}")));
    match name {
        "crds" if is_help => help(crds_command()),
        "crds" => print_text(&kinds::definitions::stream()),
        "run" => controller::main(&args),
        "restore" => instance::restore(&args),
        "instance" => instance::main(&args),
        "render" if is_help => help(render_command()),
        "render" => render::run(&args),
        "kubectl" => kubectl::run(&args),
        // Used by `cargo xtask gen`.
        "internal-metrics" => print_text(&controller::metric_catalog()),
        "internal-command-line" => print_text(&arguments::markdown(&definition(), &[])),
        "-h" | "--help" | "help" => print_text(&arguments::help(definition(), PROGRAM)),
        "-V" | "--version" => print_text(&format!("{PROGRAM} {}\n", base::version::full())),
        unknown => {
            let help = arguments::help(definition(), PROGRAM);
            // A failure to write to standard error cannot be reported.
            let _ = write!(io::stderr(), "{PROGRAM}: unknown command '{unknown}'\n\n{help}");
            ExitCode::from(arguments::USAGE_ERROR)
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
