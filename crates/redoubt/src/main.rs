//! The `redoubt` multi-call binary.
//!
//! When invoked as `redis-server`, `redis-sentinel`, `redis-cli` or `redis-benchmark` (or their `valkey-` equivalents),
//! it behaves like that program. When invoked as `redoubt`, the first argument selects the command. Each command parses
//! its own arguments.

mod companion;
mod definition;
mod documents;
mod usage;

use admin::{active_passive, doctor, drill, plan, up};
use base::output::{print_error, print_output};
use persist::check;
use server::title;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// The allocator of all threads. A server starts its background threads if `jemalloc-bg-thread` is enabled.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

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
    Region,
    Migrate,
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
        Some("region") => Role::Region,
        Some("migrate") => Role::Migrate,
        Some("backup") => Role::Backup,
        Some("exporter") => Role::Exporter,
        Some("operator" | "instance" | "kubectl") => Role::Operator,
        Some("internal-docs") => Role::Docs,
        Some("--version" | "-v" | "-V") => Role::Version,
        None | Some("--help" | "-h" | "help") => Role::Usage,
        Some(other) => Role::Unknown(other.to_owned()),
    };
    (role, 2)
}

fn main() -> ExitCode {
    base::version::set_commit(env!("REDOUBT_COMMIT"));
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
        Role::Server => {
            server::main(&called_as, &texts, false, bundle::EXTENSIONS, Some(doctor::diagnose))
        }
        Role::Sentinel => server::main(&called_as, &texts, true, bundle::EXTENSIONS, None),
        Role::Cli => cli::run(&name, &rest),
        Role::Benchmark => benchmark::run(&name, &rest),
        Role::CheckRdb => {
            let modules = bundle::registry().module_policy();
            let bar = check::Bar::on_terminal();
            check::check_rdb(&name, &texts, modules, &mut std::io::stdout(), &bar)
        }
        Role::CheckAof => {
            let mut answers = std::io::stdin().lock();
            let bar = check::Bar::on_terminal();
            check::check_aof(&name, &texts, &mut answers, &mut std::io::stdout(), &bar)
        }
        Role::Up => up::main(&rest),
        Role::Drill => drill::run(&name, &rest),
        Role::Doctor => doctor::run(&name, &rest),
        Role::Plan => plan::run(&name, &rest),
        Role::Region => active_passive::run(&name, &rest),
        Role::Migrate => migrate::run(&name, &rest),
        Role::Backup => backup::run(&name, &rest),
        Role::Exporter => exporter::run(&name, &rest),
        Role::Operator => print_error(&companion::become_operator(&arguments[1..])),
        Role::Docs => documents::print(&texts),
        Role::Version => print_output(&format!("redoubt {}\n", base::version::full())),
        Role::Usage => print_output(&definition::overview()),
        Role::Unknown(word) => {
            print_error(&format!("redoubt: unknown command '{word}'\n\n{}", definition::overview()))
        }
    };
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_command_can_be_run() {
        for command in definition::root().get_subcommands() {
            let (role, _) = role_of("redoubt", Some(command.get_name()));
            assert!(!matches!(role, Role::Unknown(_)), "{role:?}");
        }
    }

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
