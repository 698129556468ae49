//! Updates the `sentinel ...` lines of a file to match the sentinel's current state. Changes are minimal, because the
//! user may manage the file with a tool that detects modifications.
//!
//! A line that is still correct is unchanged, regardless of its spelling and even if it sets a default. An outdated
//! line is replaced in place and keeps its comment. State that has no line is appended, unless it is the default. A
//! line is removed only if its subject no longer exists, such as a removed replica or a group that is no longer
//! monitored.
//!
//! If lines conflict, the last one applies, as at startup. Included files are never written, so an outdated line in one
//! is overridden at the end of the main file.

use super::{Lines, file};
use crate::load::{ForeignLine, Origin, sentinel_lines};
use crate::plain::show::bare;
use crate::split;
use std::io;
use std::path::Path;

/// Global sentinel options.
const GLOBAL_OPTIONS: [&str; 9] = [
    "myid",
    "current-epoch",
    "deny-scripts-reconfig",
    "resolve-hostnames",
    "announce-hostnames",
    "announce-ip",
    "announce-port",
    "sentinel-user",
    "sentinel-pass",
];

/// Per-group options, whose first argument is the group name.
const GROUP_OPTIONS: [&str; 15] = [
    "monitor",
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "auth-pass",
    "auth-user",
    "notification-script",
    "client-reconfig-script",
    "master-reboot-down-after-period",
    "fast-failover",
    "rename-command",
    "config-epoch",
    "leader-epoch",
    KNOWN_REPLICA,
    KNOWN_SENTINEL,
];

/// Options that have one line per member.
const KNOWN_REPLICA: &str = "known-replica";
const KNOWN_SENTINEL: &str = "known-sentinel";

/// Options whose values are compared ignoring case and leading zeros.
const PLAIN_VALUES: [&str; 11] = [
    "monitor",
    "current-epoch",
    "deny-scripts-reconfig",
    "resolve-hostnames",
    "announce-hostnames",
    "announce-port",
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "master-reboot-down-after-period",
    "fast-failover",
];

/// The state of a sentinel, as lines such as `sentinel monitor m 1.2.3.4 6379 2`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentinelState {
    /// The lines that the file must contain.
    pub lines: Vec<String>,
    /// Lines that set default values and may be omitted. An empty value means that the option is unset.
    pub usual: Vec<String>,
}

/// Joins `words` into a line, quoting them where necessary.
pub fn line<W: AsRef<[u8]>>(words: &[W]) -> String {
    let words = words.iter().map(|word| bare(word.as_ref()));
    let line = words.collect::<Vec<_>>().join(&b' ');
    // The result of quoting is pure ASCII.
    String::from_utf8_lossy(&line).into_owned()
}

/// Updates the `sentinel ...` lines of the file at `path` to match `state`, and preserves the rest of the file. The
/// file is durable when this returns.
///
/// # Errors
/// Returns any I/O error. The file is then unchanged.
pub fn sentinel_file(path: &Path, state: &SentinelState) -> io::Result<()> {
    let old = file::read(path)?;
    let mut lines = Lines::read(&old);
    merge(&mut lines, &existing(path), state);
    let new = lines.into_text();
    if new == old { file::sync(path) } else { file::replace(path, &new) }
}

/// An existing line, parsed as at startup.
struct ExistingLine {
    subject: Subject,
    words: Vec<Vec<u8>>,
    /// The index of the line in the main file, or `None` if it is in an included file.
    index: Option<usize>,
}

/// The item that a line configures. Two lines with the same subject conflict or are duplicates.
#[derive(Clone, PartialEq, Eq)]
struct Subject {
    option: String,
    rest: Vec<Vec<u8>>,
}

impl Subject {
    /// Returns the subject of the arguments after `sentinel`, or `None` if the option is unknown.
    fn of(words: &[Vec<u8>]) -> Option<Subject> {
        let (option, arguments) = words.split_first()?;
        let mut option = String::from_utf8_lossy(option).to_ascii_lowercase();
        if option == "known-slave" {
            KNOWN_REPLICA.clone_into(&mut option);
        }
        let count = match option.as_str() {
            KNOWN_REPLICA | KNOWN_SENTINEL => arguments.len(),
            "rename-command" => 2,
            name if GROUP_OPTIONS.contains(&name) => 1,
            name if GLOBAL_OPTIONS.contains(&name) => 0,
            _ => return None,
        };
        let mut rest = arguments.get(..count)?.to_vec();
        if option == "rename-command" {
            rest.iter_mut().skip(1).for_each(|command| command.make_ascii_uppercase());
        }
        Some(Subject { option, rest })
    }

    fn is_listed(&self) -> bool {
        matches!(self.option.as_str(), KNOWN_REPLICA | KNOWN_SENTINEL)
    }

    /// Returns whether one line can replace the other, because both list members of the same kind in the same group.
    fn is_same_list(&self, other: &Subject) -> bool {
        self.is_listed() && self.option == other.option && self.rest.first() == other.rest.first()
    }
}

fn existing(path: &Path) -> Vec<ExistingLine> {
    let main_file = Origin::File(path.to_path_buf());
    let read = |line: ForeignLine| {
        let index = (line.origin == main_file).then(|| line.line_number.saturating_sub(1));
        Some(ExistingLine { subject: Subject::of(&line.arguments)?, words: line.arguments, index })
    };
    sentinel_lines(path).into_iter().filter_map(read).collect()
}

fn merge(lines: &mut Lines, existing: &[ExistingLine], state: &SentinelState) {
    let must = state.lines.iter().map(|text| (text, true));
    let all = must.chain(state.usual.iter().map(|text| (text, false)));
    let mut retained: Vec<Subject> = Vec::new();
    let mut missing: Vec<(Subject, &String)> = Vec::new();
    for (text, must) in all {
        let words = split::words(text.as_bytes()).unwrap_or_default().0;
        let Some(subject) = words.get(1..).and_then(Subject::of) else { continue };
        let last = existing.iter().rfind(|line| line.subject == subject);
        let is_none = !must && words.last().is_some_and(Vec::is_empty);
        match last {
            None if must => missing.push((subject, text)),
            Some(line) if is_equivalent(&line.words, &words[1..]) => retained.push(subject),
            Some(ExistingLine { index: Some(index), .. }) if !is_none => {
                if let Some(line) = lines.lines.get_mut(*index) {
                    line.replace(text.as_bytes());
                }
                retained.push(subject);
            }
            // A line whose subject is not in `retained` is removed.
            None | Some(ExistingLine { index: Some(_), .. }) => {}
            Some(_) => {
                lines.add(text.as_bytes().to_vec());
                // A file must not define a group twice.
                if subject.option != "monitor" {
                    retained.push(subject);
                }
            }
        }
    }
    let mut free: Vec<(&Subject, usize)> = existing
        .iter()
        .filter(|line| !retained.contains(&line.subject))
        .filter_map(|line| Some((&line.subject, line.index?)))
        .collect();
    for (subject, text) in missing {
        let index = free.iter().position(|(other, _)| subject.is_same_list(other));
        let index = index.map(|found| free.remove(found).1);
        match index.and_then(|index| lines.lines.get_mut(index)) {
            Some(line) => line.replace(text.as_bytes()),
            None => lines.add(text.as_bytes().to_vec()),
        }
    }
    for (_, index) in free {
        if let Some(line) = lines.lines.get_mut(index) {
            line.text = None;
        }
    }
}

/// Returns whether two lines with the same subject, given without `sentinel`, have the same value.
fn is_equivalent(one: &[Vec<u8>], other: &[Vec<u8>]) -> bool {
    let option = one.first().map(|option| String::from_utf8_lossy(option).to_ascii_lowercase());
    let is_plain = option.is_some_and(|option| PLAIN_VALUES.contains(&option.as_str()));
    let number = |word: &[u8]| std::str::from_utf8(word).ok()?.parse::<u64>().ok();
    let same = |(one, other): (&Vec<u8>, &Vec<u8>)| {
        let alike = one.eq_ignore_ascii_case(other)
            || number(one).is_some_and(|value| number(other) == Some(value));
        one == other || (is_plain && alike)
    };
    // The subjects are equal, so skip the option and the arguments that identify the subject.
    let known = Subject::of(one).map_or(1, |subject| 1 + subject.rest.len());
    one.len() == other.len() && one.iter().zip(other).skip(known).all(same)
}
