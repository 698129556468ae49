//! The command-line conventions of Redoubt's own tools, on top of `clap`.
//!
//! Each tool defines a [`Command`], from which its parser, help, man page and shell completions are derived. The
//! Redis-compatible tools have their own parsers, because `clap` cannot express their syntax.
//!
//! Invariants: the last occurrence of an option wins; the argument after an option is its value, even if it starts
//! with a hyphen; help goes to standard output; a usage error goes to standard error, without the credentials of URIs,
//! and has exit code 2.

mod login;

pub use login::{AddressError, LoginArgs};

use base::output::{print_error, print_output};
use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command, Error};
use std::ffi::OsString;
use std::fmt::Display;
use std::path::PathBuf;

/// The exit code for an invalid command line.
pub const USAGE_ERROR: u8 = 2;

/// Parses `args`, the arguments after `program`, and converts the matches with `interpret`.
///
/// # Errors
/// Returns a usage error, or the text of `--help` or `--version`. Pass it to [`report`].
pub fn parse<T>(
    command: Command,
    program: &str,
    args: &[OsString],
    interpret: impl FnOnce(&ArgMatches) -> Result<T, Error>,
) -> Result<T, Error> {
    let mut command = invoked_as(command, program).no_binary_name(true);
    let matches = command.try_get_matches_from_mut(args)?;
    interpret(&matches).map_err(|error| error.format(&mut command))
}

/// Prints an error of [`parse`] and returns the exit code.
pub fn report(error: &Error) -> u8 {
    if error.use_stderr() {
        print_error(&mask_credentials(&error.to_string()));
        USAGE_ERROR
    } else {
        u8::from(print_output(&error.to_string()) != 0)
    }
}

/// Returns a usage error for a rule that the [`Command`] does not express.
pub fn invalid(message: impl Display) -> Error {
    Error::raw(ErrorKind::ValueValidation, message)
}

/// Returns the message of a usage error, without the usage summary that follows it.
pub fn message(error: &Error) -> String {
    error.to_string().split("\n\n").next().unwrap_or_default().to_owned()
}

/// Returns a parser for paths. Unlike the default of `clap`, it accepts an empty value.
pub fn path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// Returns the text of `--help`.
pub fn help(command: Command, program: &str) -> String {
    invoked_as(command, program).render_help().to_string()
}

/// Returns the help of `root` and of its subcommands, except for `omitted`, as sections of the reference.
pub fn markdown(root: &Command, omitted: &[&str]) -> String {
    let section = |level: &str, command: &Command, program: &str| {
        format!("\n{level} {program}\n\n```text\n{}```\n", help(command.clone(), program))
    };
    let mut text = section("##", root, root.get_name());
    for command in root.get_subcommands().filter(|command| !omitted.contains(&command.get_name())) {
        text += &section("###", command, &format!("{} {}", root.get_name(), command.get_name()));
    }
    text
}

/// Applies the conventions to `command` and its subcommands. If a command has a version, `-v`, `-V` and
/// `--version` print it.
pub fn with_conventions(command: Command) -> Command {
    let command = command
        .disable_version_flag(true)
        .disable_help_subcommand(true)
        .args_override_self(true)
        .mut_subcommands(with_conventions)
        .mut_args(|arg| {
            let has_value = !arg.is_positional() && arg.get_action().takes_values();
            if has_value { arg.allow_hyphen_values(true) } else { arg }
        });
    if command.get_version().is_none() {
        return command;
    }
    let command = command.version(base::version::full());
    let version = Arg::new("version").long("version").short('V').short_alias('v');
    let version = version.action(ArgAction::Version).help("Print the version");
    // The default display order lists the option last, next to `--help`.
    command.next_help_heading(None).next_display_order(None).arg(version)
}

fn invoked_as(command: Command, program: &str) -> Command {
    let display_name = command.get_display_name().unwrap_or(program).to_owned();
    // With a separate long description, `clap` would omit it from `-h` and use a much longer layout for `--help`.
    let about = command.get_long_about().or(command.get_about()).cloned().unwrap_or_default();
    let command = with_conventions(command).about(about).long_about(None);
    command.bin_name(program).display_name(display_name)
}

/// Replaces the user and password in `scheme://USER:PASSWORD@host`.
fn mask_credentials(text: &str) -> String {
    let mask = |line: &str| {
        let (scheme, rest) = line.split_once("://")?;
        let (_, location) = rest.rsplit_once('@')?;
        Some(format!("{scheme}://***@{location}"))
    };
    text.split_inclusive('\n').map(|line| mask(line).unwrap_or_else(|| line.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{CommandFactory, FromArgMatches, Parser};
    use std::os::unix::ffi::OsStringExt;

    #[derive(Debug, Parser)]
    #[command(version, about = "Summary", long_about = "Description")]
    struct Tool {
        #[arg(long)]
        name: Option<String>,
        #[arg(long, value_parser = path())]
        file: Option<PathBuf>,
        #[arg(long)]
        json: bool,
    }

    fn read<T: Clone + Into<OsString>>(args: &[T]) -> Result<Tool, Error> {
        let args: Vec<OsString> = args.iter().cloned().map(Into::into).collect();
        parse(Tool::command(), "my tool", &args, Tool::from_arg_matches)
    }

    #[test]
    fn the_last_occurrence_wins() {
        let tool = read(&["--name", "a", "--json", "--name=b", "--json"]).unwrap();
        assert_eq!((tool.name.as_deref(), tool.json), (Some("b"), true));
    }

    #[test]
    fn any_argument_can_be_a_value() {
        for value in ["-x", "--json", "--help", "--", "-", ""] {
            let tool = read(&["--name", value, "--file", value]).unwrap();
            assert_eq!((tool.name.as_deref(), tool.file), (Some(value), Some(value.into())));
        }
        let path = OsString::from_vec(vec![b'a', 0xff]);
        assert_eq!(read(&["--file".into(), path.clone()]).unwrap().file, Some(path.into()));
    }

    #[test]
    fn help_and_version_go_to_standard_output() {
        let version = format!("my tool {}\n", env!("CARGO_PKG_VERSION"));
        let help = help(Tool::command(), "my tool");
        assert!(help.starts_with("Description\n\nUsage: my tool "), "{help}");
        for (option, expected) in [
            ("-h", &help),
            ("--help", &help),
            ("-v", &version),
            ("-V", &version),
            ("--version", &version),
        ] {
            let error = read(&[option]).unwrap_err();
            assert_eq!((&error.to_string(), error.use_stderr()), (expected, false), "{option}");
        }
    }

    #[test]
    fn errors_omit_passwords() {
        for argument in ["redis://user:se@cret@host", "--pasword=secret"] {
            let text = mask_credentials(&read(&[argument]).unwrap_err().to_string());
            assert!(text.contains("unexpected argument") && !text.contains("cret"), "{text}");
        }
    }
}
