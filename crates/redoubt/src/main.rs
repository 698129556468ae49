//! The `redoubt` multi-call binary.
//!
//! When invoked as `redis-server`, `redis-sentinel`, `redis-cli` or `redis-benchmark` (or their `valkey-` equivalents),
//! it behaves like that program. When invoked as `redoubt`, the first argument selects the command.

mod companion;
mod usage;

use admin::{doctor, drill, plan, up};
use base::output::{print_error, print_output};
use persist::check;
use server::title;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// The allocator of all threads. A server starts its background threads if `jemalloc-bg-thread` is enabled.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The extensions that the server is built with.
static EXTENSIONS: &[&server::Extension] = &[];

const USAGE: &str = "\
Usage: redoubt COMMAND [arguments]

  up           Run a local highly available group: three nodes, each with an embedded sentinel
  server       Run a server: redoubt server [/path/to/redis.conf] [--option value ...] [-]
  sentinel     Run a standalone sentinel: redoubt sentinel /path/to/sentinel.conf [--option value ...]
  cli          Command-line client: redoubt cli [options] [command ...]
  benchmark    Measure throughput and latency: redoubt benchmark [options] [command ...]
  drill        Inject failures into a live group and measure their impact: redoubt drill [options] [host:port]
  doctor       Diagnose a replication group or cluster and suggest fixes: redoubt doctor [host:port ...]
  plan         Estimate the host size for a group: redoubt plan [options] [host:port | snapshot]
  backup       Continuous backup and point-in-time restore: redoubt backup run|list|verify|restore DIR
  exporter     Export Prometheus metrics for any Redis server: redoubt exporter [options]
  operator     Run the Kubernetes operator: redoubt operator run
  check-rdb    Verify an RDB file: redoubt check-rdb FILE
  check-aof    Verify or repair an append-only file: redoubt check-aof [--fix] FILE

  --version    Print the version
  --help       Print this help

Run 'redoubt COMMAND --help' for the options of a command. When invoked as redis-server, redis-sentinel, redis-cli,
redis-benchmark, redis-check-rdb or redis-check-aof, this binary behaves like that program.
";

/// The command to run.
#[derive(Debug, PartialEq, Eq)]
enum Role {
    Server,
    Sentinel,
    Cli,
    Benchmark,
    CheckRdb,
    CheckAof,
    Up,
    Drill,
    Doctor,
    Plan,
    Backup,
    Exporter,
    Operator,
    Docs,
    Version,
    Usage,
    Unknown(String),
}

fn role_of(name: &str, first: Option<&str>) -> (Role, usize) {
    let by_name = match name.strip_prefix("redis-").or_else(|| name.strip_prefix("valkey-")) {
        Some("server") => Some(Role::Server),
        Some("sentinel") => Some(Role::Sentinel),
        Some("cli") => Some(Role::Cli),
        Some("benchmark") => Some(Role::Benchmark),
        Some("check-rdb") => Some(Role::CheckRdb),
        Some("check-aof") => Some(Role::CheckAof),
        _ if name == "redis_exporter" => Some(Role::Exporter),
        _ => None,
    };
    if let Some(role) = by_name {
        return (role, 1);
    }
    let role = match first {
        Some("server") => Role::Server,
        Some("sentinel") => Role::Sentinel,
        Some("cli") => Role::Cli,
        Some("benchmark") => Role::Benchmark,
        Some("check-rdb") => Role::CheckRdb,
        Some("check-aof") => Role::CheckAof,
        Some("up") => Role::Up,
        Some("drill") => Role::Drill,
        Some("doctor") => Role::Doctor,
        Some("plan") => Role::Plan,
        Some("backup") => Role::Backup,
        Some("exporter") => Role::Exporter,
        Some("operator" | "instance" | "kubectl") => Role::Operator,
        Some("internal-docs") => Role::Docs,
        Some("--version" | "-v") => Role::Version,
        None | Some("--help" | "-h" | "help") => Role::Usage,
        Some(other) => Role::Unknown(other.to_owned()),
    };
    (role, 2)
}

fn main() -> ExitCode {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    let program = arguments.first().map_or("redoubt".into(), |word| word.to_string_lossy());
    let called_as = program.clone().into_owned();
    let name = Path::new(&*program)
        .file_name()
        .map_or_else(|| "redoubt".to_owned(), |name| name.to_string_lossy().into_owned());
    let first = arguments.get(1).map(|word| word.to_string_lossy().into_owned());
    let (role, skip) = role_of(&name, first.as_deref());
    if matches!(role, Role::Server | Role::Sentinel) {
        title::reserve_space(&mut arguments);
    } else {
        title::hide_passwords();
    }
    let rest: Vec<OsString> = arguments.iter().skip(skip).cloned().collect();
    let texts: Vec<String> = rest.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    // The command as the user types it: `redoubt cli` or `redis-cli`.
    let name = match &first {
        Some(first) if skip == 2 => format!("{name} {first}"),
        _ => name,
    };
    let option = texts.first().map(String::as_str);
    if let Some(text) = usage::help_text(&role, &name, option) {
        return ExitCode::from(u8::from(print_output(&text) != 0));
    }
    if let Some(text) = usage::unknown_option(&role, &name, option) {
        print_error(&text);
        return ExitCode::FAILURE;
    }
    let code = match role {
        Role::Server => server::main(&called_as, &texts, false, EXTENSIONS),
        Role::Sentinel => server::main(&called_as, &texts, true, EXTENSIONS),
        Role::Cli => cli::run(&name, &rest),
        Role::Benchmark => benchmark::run(&name, &rest),
        Role::CheckRdb => {
            check::check_rdb(&name, &texts, &mut std::io::stdout(), &check::Bar::on_terminal())
        }
        Role::CheckAof => {
            let (mut answers, bar) = (std::io::stdin().lock(), check::Bar::on_terminal());
            check::check_aof(&name, &texts, &mut answers, &mut std::io::stdout(), &bar)
        }
        Role::Up => up::main(&rest),
        Role::Drill => drill::run(&name, &rest),
        Role::Doctor => doctor::run(&name, &rest),
        Role::Plan => plan::run(&name, &rest),
        Role::Backup => backup::run(&name, &rest),
        Role::Exporter => exporter::run(&name, &rest),
        Role::Operator => print_error(&companion::become_operator(&arguments[1..])),
        Role::Docs => print_docs(texts.first().map(String::as_str)),
        Role::Version => print_output(&format!("redoubt {}\n", env!("CARGO_PKG_VERSION"))),
        Role::Usage => print_output(USAGE),
        Role::Unknown(word) => {
            print_error(&format!("redoubt: unknown command '{word}'\n\n{USAGE}"))
        }
    };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Prints a document for `cargo xtask gen`.
fn print_docs(name: Option<&str>) -> i32 {
    let name = name.unwrap_or_default();
    let text = match name {
        "settings" => Some(conf::markdown()),
        "ignored-settings" => Some(conf::ignored_markdown()),
        "redoubt.conf" => Some(conf::sample()),
        "commands" => Some(commands::markdown()),
        "info" => Some(commands::server::info_markdown()),
        "sentinel" => Some(sentinel::markdown()),
        "server-metrics" => Some(exporter::catalog()),
        "backup-metrics" => Some(backup::metric_catalog()),
        _ => name.strip_prefix("commands/").and_then(commands::group_markdown),
    };
    match text {
        Some(text) => print_output(&text),
        None => print_error(&format!("redoubt internal-docs: unknown document '{name}'\n")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_name_or_first_argument_selects_the_command() {
        for (name, first, role, skip) in [
            ("redis-server", Some("a.conf"), Role::Server, 1),
            ("valkey-sentinel", None, Role::Sentinel, 1),
            ("redis-cli", Some("ping"), Role::Cli, 1),
            ("valkey-benchmark", Some("-q"), Role::Benchmark, 1),
            ("redis-check-aof", Some("x"), Role::CheckAof, 1),
            ("redis_exporter", Some("--debug"), Role::Exporter, 1),
            ("redoubt", Some("check-rdb"), Role::CheckRdb, 2),
            ("redoubt", Some("server"), Role::Server, 2),
            ("redoubt", Some("kubectl"), Role::Operator, 2),
            ("redoubt", None, Role::Usage, 2),
            ("redoubt", Some("x"), Role::Unknown("x".into()), 2),
        ] {
            assert_eq!(role_of(name, first), (role, skip), "{name} {first:?}");
        }
    }
}
