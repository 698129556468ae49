//! Hints and completion at the prompt. The remaining arguments of a command are shown in gray after the cursor. TAB
//! cycles through matching command names and, after `help`, group names.

use crate::docs::Entry;
use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::{Hint, Hinter};
use rustyline::validate::Validator;
use rustyline::{Context, Helper};
use std::borrow::Cow;
use std::collections::BTreeSet;

#[derive(Debug)]
pub(crate) struct Hints {
    /// The known commands, sorted by name.
    pub(crate) commands: Vec<Entry>,
    pub(crate) are_shown: bool,
}

impl Hints {
    /// Returns the arguments missing from a line. Optional arguments remain visible until the command is sent.
    fn missing(&self, line: &str) -> Option<String> {
        let typed = resp::inline::split(line.as_bytes()).ok()?;
        let is_typed = |entry: &&Entry| {
            let name: Vec<&str> = entry.name.split(' ').collect();
            name.len() <= typed.len()
                && name
                    .iter()
                    .zip(&typed)
                    .all(|(name, word)| word.eq_ignore_ascii_case(name.as_bytes()))
        };
        let words = |entry: &&Entry| entry.name.split(' ').count();
        let entry = self.commands.iter().filter(is_typed).max_by_key(words)?;
        let mut rest = entry.syntax.as_str();
        for _ in words(&entry)..typed.len() {
            if rest.starts_with('[') {
                break;
            }
            rest = rest.split_once(' ').map_or("", |(_, rest)| rest);
        }
        let blank = if line.ends_with(' ') { "" } else { " " };
        (!rest.is_empty()).then(|| format!("{blank}{rest}"))
    }

    /// Returns the start offset of the text to complete, and the candidates.
    fn names(&self, line: &str) -> (usize, Vec<String>) {
        let is_help = line.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("help "));
        let start = if is_help { line.len() - line[5..].trim_start().len() } else { 0 };
        let groups: BTreeSet<String> =
            self.commands.iter().map(|entry| format!("@{}", entry.group)).collect();
        let groups = groups.into_iter().filter(|_| is_help);
        let names = groups.chain(self.commands.iter().map(|entry| entry.name.clone()));
        let typed = line[start..].to_ascii_lowercase();
        let fits = |name: &String| name.to_ascii_lowercase().starts_with(&typed);
        (start, names.filter(fits).collect())
    }
}

/// A hint that is only displayed and cannot be accepted into the line.
pub(crate) struct ArgumentHint(String);

impl Hint for ArgumentHint {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for Hints {
    type Hint = ArgumentHint;

    fn hint(&self, line: &str, position: usize, _: &Context<'_>) -> Option<ArgumentHint> {
        let is_wanted = self.are_shown && position == line.len();
        is_wanted.then(|| self.missing(line)).flatten().map(ArgumentHint)
    }
}

impl Completer for Hints {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.names(line.get(..position).unwrap_or(line)))
    }
}

impl Highlighter for Hints {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Owned(format!("\x1b[90m{hint}\x1b[0m"))
    }
}

impl Validator for Hints {}

impl Helper for Hints {}

#[cfg(test)]
mod tests {
    use super::*;

    fn hints() -> Hints {
        let entry = |(name, group, syntax): (&str, &str, &str)| Entry {
            name: name.into(),
            summary: String::new(),
            since: String::new(),
            group: group.into(),
            syntax: syntax.into(),
        };
        let commands = [
            ("CONFIG", "server", ""),
            ("CONFIG GET", "server", "parameter [parameter ...]"),
            ("GET", "string", "key"),
            ("GETDEL", "string", "key"),
            ("SET", "string", "key value [NX|XX] [GET]"),
        ];
        Hints { commands: commands.map(entry).into(), are_shown: true }
    }

    #[test]
    fn arguments_vanish_as_they_are_typed() {
        for (line, expected) in [
            ("", None),
            ("se", None),
            ("set", Some(" key value [NX|XX] [GET]")),
            ("SET ", Some("key value [NX|XX] [GET]")),
            ("set k", Some(" value [NX|XX] [GET]")),
            ("set k v ", Some("[NX|XX] [GET]")),
            ("set k v nx", Some(" [NX|XX] [GET]")),
            ("get k", None),
            ("get k more", None),
            ("config", None),
            ("config get ", Some("parameter [parameter ...]")),
            ("set \"a b", None),
            ("nosuch ", None),
        ] {
            assert_eq!(hints().missing(line).as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn tab_completes_names() {
        for (line, start, expected) in [
            ("ge", 0, &["GET", "GETDEL"][..]),
            ("config ", 0, &["CONFIG GET"]),
            ("nosuch", 0, &[]),
            ("help @s", 5, &["@server", "@string"]),
            ("HELP  se", 6, &["SET"]),
        ] {
            assert_eq!(
                hints().names(line),
                (start, expected.iter().map(ToString::to_string).collect())
            );
        }
    }
}
