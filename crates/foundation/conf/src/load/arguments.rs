//! The server's command line: `[FILE|-] [--name value ...] [-]`.
//!
//! Arguments are converted to configuration lines, which are read after the file. `--maxmemory 700mb` may be one
//! argument or two. Dragonfly's `--maxmemory=12gb` form works for every known setting. `--save` and `--sentinel` need
//! no value.

use crate::row::Row;
use crate::split::quote;
use crate::table;
use std::path::PathBuf;

/// The sources from which to load a configuration.
#[derive(Clone, Debug, Default)]
pub struct LoadRequest {
    /// The main file.
    pub path: Option<PathBuf>,
    /// Lines from standard input, which are read after the file.
    pub stdin: Option<String>,
    /// Command-line options, which are read last.
    pub arguments: Vec<String>,
    /// Whether to run as a standalone sentinel.
    pub sentinel_mode: bool,
    /// The settings that extensions add.
    pub extension_settings: &'static [Row],
}

impl LoadRequest {
    /// Parses the server's command line. The first argument is the configuration file unless it is an option. If the
    /// first or last argument is `-`, the returned flag is true, and the caller must read standard input into
    /// [`stdin`](LoadRequest::stdin).
    pub fn from_command_line(arguments: &[String]) -> (LoadRequest, bool) {
        let mut rest = arguments;
        let mut request = LoadRequest::default();
        let mut wants_stdin = false;
        if let [first, after @ ..] = rest
            && !first.starts_with("--")
        {
            rest = after;
            if first == "-" {
                wants_stdin = true;
            } else {
                request.path = Some(PathBuf::from(first));
            }
        }
        if let [before @ .., last] = rest
            && last == "-"
        {
            rest = before;
            wants_stdin = true;
        }
        request.arguments = rest.to_vec();
        (request, wants_stdin)
    }

    /// Returns whether `sentinel_mode` or an argument selects a standalone sentinel.
    pub(super) fn wants_sentinel(&self) -> bool {
        self.sentinel_mode
            || self.arguments.iter().any(|argument| argument.eq_ignore_ascii_case("--sentinel"))
    }

    /// Converts the arguments to configuration lines.
    pub(super) fn argument_lines(&self) -> Vec<Vec<u8>> {
        let mut lines: Vec<Vec<u8>> = Vec::new();
        let mut expects_value = false;
        for (at, argument) in self.arguments.iter().enumerate() {
            let Some(option) = argument.strip_prefix("--").filter(|_| !expects_value) else {
                expects_value = false;
                if lines.is_empty() {
                    lines.push(Vec::new());
                }
                if let Some(line) = lines.last_mut() {
                    line.extend(quote(argument.as_bytes()));
                    line.push(b' ');
                }
                continue;
            };
            if let Some((name, value)) = self.assignment(option) {
                lines.push([name.as_bytes(), b" ", &quote(value.as_bytes())].concat());
                continue;
            }
            let mut line = [option.as_bytes(), b" "].concat();
            expects_value = !option.trim_end().contains(' ');
            let has_no_value = self.arguments.get(at + 1).is_none_or(|next| next.starts_with("--"));
            if expects_value && has_no_value && option.trim_end().eq_ignore_ascii_case("save") {
                line.extend(b"\"\"");
                expects_value = false;
            } else if has_no_value && option.trim_end().eq_ignore_ascii_case("sentinel") {
                expects_value = false;
            }
            lines.push(line);
        }
        lines
    }

    /// Splits `name=value` if `name` is a known setting.
    fn assignment<'a>(&self, option: &'a str) -> Option<(&'a str, &'a str)> {
        let (name, value) = option.split_once('=')?;
        let is_known = table::row(name.as_bytes()).is_some()
            || self.extension_settings.iter().any(|row| row.is_named(name.as_bytes()));
        is_known.then_some((name, value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_become_lines() {
        let check = |arguments: &[&str], expected: &[&str]| {
            let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
            let request = LoadRequest { arguments, ..LoadRequest::default() };
            let lines: Vec<String> = request
                .argument_lines()
                .into_iter()
                .map(|line| String::from_utf8(line).unwrap().trim_end().to_owned())
                .collect();
            assert_eq!(lines, expected);
        };
        check(&["--port", "7777"], &["port \"7777\""]);
        check(&["--maxmemory 700mb"], &["maxmemory 700mb"]);
        check(&["--save", "100", "100"], &["save \"100\" \"100\""]);
        check(&["--save", "--loglevel", "verbose"], &["save \"\"", "loglevel \"verbose\""]);
        check(&["--save"], &["save \"\""]);
        check(&["--save", ""], &["save \"\""]);
        check(&["loglevel", "verbose"], &["\"loglevel\" \"verbose\""]);
        check(&["--sentinel", "--port", "1"], &["sentinel", "port \"1\""]);
        check(&["--sentinel"], &["sentinel"]);
        check(
            &["--shutdown-on-sigint", "nosave", "force", "now"],
            &["shutdown-on-sigint \"nosave\" \"force\" \"now\""],
        );
        check(&["--maxmemory=12gb"], &["maxmemory \"12gb\""]);
        check(&["--snapshot_cron=*/30 * * * *"], &["snapshot_cron \"*/30 * * * *\""]);
        check(&["--requirepass", "--secret"], &["requirepass \"--secret\""]);
    }

    #[test]
    fn the_first_argument_may_be_a_file() {
        let check = |arguments: &[&str], path: Option<&str>, stdin: bool, rest: &[&str]| {
            let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
            let (request, wants_stdin) = LoadRequest::from_command_line(&arguments);
            assert_eq!(request.path, path.map(PathBuf::from));
            assert_eq!(wants_stdin, stdin);
            assert_eq!(request.arguments, rest);
        };
        check(&[], None, false, &[]);
        check(&["r.conf"], Some("r.conf"), false, &[]);
        check(&["r.conf", "--port", "1", "-"], Some("r.conf"), true, &["--port", "1"]);
        check(&["-"], None, true, &[]);
        check(&["--port", "1"], None, false, &["--port", "1"]);
    }
}
