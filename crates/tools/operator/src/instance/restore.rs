//! `redoubt-operator restore`: restores a backup to the volume of a new group's first server before that server starts.
//! It can be interrupted and restarted at any time, and never modifies existing data.

use super::paths::Paths;
use super::previous_run::is_empty;
use super::supervise::server_program;
use base::output::print_error;
use clap::error::ErrorKind;
use clap::{CommandFactory, FromArgMatches, Parser};
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::Path;
use std::process::{Command, ExitCode};

const DESCRIPTION: &str = "\
Restore a backup from STORE to /data/FILE, like `redoubt backup restore STORE OPTIONS`. Does nothing if the
backup has already been restored for GROUP.";
/// The marker file with the ID of the group whose data was restored to this volume.
const MARK: &str = "redoubt.restored";
/// The working directory of a restore.
const WORK: &str = "redoubt.restoring";

#[derive(Parser)]
#[command(name = "restore", long_about = DESCRIPTION)]
#[command(about = "Restore a backup to the volume of a new group, before its first server starts")]
#[command(override_usage = "redoubt-operator restore <GROUP> <FILE> <STORE> [OPTIONS]")]
struct CommandLine {
    /// ID of the new group
    #[arg(allow_hyphen_values = true)]
    group: OsString,
    /// Name of the snapshot file
    #[arg(allow_hyphen_values = true)]
    file: OsString,
}

/// Returns the definition of the command line.
pub fn command() -> clap::Command {
    CommandLine::command()
}

/// Returns the first two arguments, parsed, and the rest, which is passed to `redoubt backup restore` unchanged.
fn parse(args: &[OsString]) -> Result<(CommandLine, &[OsString]), clap::Error> {
    let (own, store) = args.split_at(args.len().min(2));
    let program = "redoubt-operator restore";
    Ok((arguments::parse(command(), program, own, CommandLine::from_arg_matches)?, store))
}

/// Runs the `restore` subcommand.
pub fn main(args: &[OsString]) -> ExitCode {
    let (CommandLine { group, file }, store) = match parse(args) {
        Ok(parsed) => parsed,
        // Unlike the other commands, this one was released with its help on standard error.
        Err(help) if help.kind() == ErrorKind::DisplayHelp => {
            print_error(&help.to_string());
            return ExitCode::SUCCESS;
        }
        Err(error) => return arguments::report(&error).into(),
    };
    logline::start("agent").unwrap_or_else(|text| super::log(&text));
    let data = Paths::new(Path::new("/")).data();
    let restore = |target: &Path| {
        let mut command = Command::new(server_program());
        let ended = command.args(["backup", "restore"]).args(store).arg(target).status();
        ended.is_ok_and(|status| status.success())
    };
    match begin_with(&data, &group.to_string_lossy(), Path::new(&file), restore) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            super::log(&why);
            ExitCode::FAILURE
        }
    }
}

/// Calls `restore` to write a snapshot, unless the backup has already been restored.
fn begin_with(
    data: &Path,
    group: &str,
    file: &Path,
    restore: impl FnOnce(&Path) -> bool,
) -> Result<(), String> {
    let mark = data.join(MARK);
    let work = data.join(WORK);
    if !is_empty(data) {
        let is_own = fs::read_to_string(&mark).is_ok_and(|known| known == group);
        let reason = "the volume already contains data; remove `restore` to use that data, or delete the PVCs to restore the backup";
        return if is_own { Ok(()) } else { Err(reason.to_owned()) };
    }
    // Remove the files of an interrupted attempt.
    let _ = fs::remove_dir_all(&work);
    let failed = |error: io::Error| format!("{}: {}", data.display(), base::reason(&error));
    fs::create_dir_all(&work).map_err(failed)?;
    let restored = work.join("dump.rdb");
    if !restore(&restored) {
        return Err("the backup cannot be restored".to_owned());
    }
    // The marker takes effect only once the data file exists.
    fs::write(&mark, group).map_err(failed)?;
    fs::rename(&restored, data.join(file)).map_err(failed)?;
    fs::remove_dir_all(&work).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_store_and_its_options_are_passed_through() {
        let args = ["id", "-dump.rdb", "--", "--help", "--to", "7"].map(OsString::from);
        let (line, store) = parse(&args).unwrap();
        assert_eq!((&line.group, &line.file, store), (&args[0], &args[1], &args[2..]));
        assert!(parse(&args[..1]).is_err());
    }

    #[test]
    fn backup_is_restored_once_and_only_to_an_empty_volume() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path();
        let file = Path::new("dump.rdb");
        let put = |text: &'static str| move |target: &Path| fs::write(target, text).is_ok();
        let failing = |target: &Path| fs::write(target, "half").is_err();
        assert!(begin_with(data, "a", file, failing).unwrap_err().contains("cannot be restored"));
        begin_with(data, "a", file, put("first")).unwrap();
        // The pod's node has restarted.
        begin_with(data, "a", file, put("second")).unwrap();
        assert_eq!(fs::read_to_string(data.join(file)).unwrap(), "first");
        let refused = begin_with(data, "b", file, put("third")).unwrap_err();
        assert!(refused.contains("already contains data"), "{refused}");
        // The restored data was deleted, but the marker remains.
        fs::remove_file(data.join(file)).unwrap();
        begin_with(data, "a", file, put("fourth")).unwrap();
        assert_eq!(fs::read_to_string(data.join(file)).unwrap(), "fourth");
    }
}
