//! ACL files, which have one `user name rules...` line per user.
//!
//! Loading is atomic: if any line is invalid, the entire file is rejected, and the error lists every invalid line with
//! its rule. Lines that start with `#` are comments, as in Redis 8.8; ACL SAVE does not retain them. Error messages
//! omit the value of a password rule.

use crate::rule::{RuleError, SetError, has_blanks, merged};
use crate::user::User;
use crate::users::{RuleContext, Users};
use base::disk::Disk;
use base::text::BrokenEncoding;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Appended to the list of errors.
const NOTHING_CHANGED: &str =
    "WARNING: ACL errors detected, no change to the previously active ACL rules was performed";

/// The reason why users cannot be loaded. Each message is a single line.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// A `user` line of the configuration is invalid.
    #[error(transparent)]
    Configuration(#[from] SetError),
    /// The file cannot be read.
    #[error("Error loading ACLs, opening file '{}': {}", .0.display(), base::reason(.1))]
    Unreadable(PathBuf, io::Error),
    /// The file is not text.
    #[error("{}: {}", .0.display(), .1)]
    Encoding(PathBuf, BrokenEncoding),
    /// Lines are invalid. Each message starts with its position.
    #[error("{}{NOTHING_CHANGED}", .0.concat())]
    Lines(Vec<String>),
}

/// Adds the users in the file at `path` to `users`, replacing users with the same names.
///
/// # Errors
/// Returns all errors in the file.
pub fn read(
    disk: &dyn Disk,
    path: &Path,
    mut users: Users,
    context: &RuleContext<'_>,
) -> Result<Users, FileError> {
    let shown = path.display();
    let opened = |error| FileError::Unreadable(path.to_owned(), error);
    let mut bytes = Vec::new();
    disk.read(path).and_then(|mut file| file.read_to_end(&mut bytes)).map_err(opened)?;
    let text =
        base::text::plain(&bytes).map_err(|error| FileError::Encoding(path.to_owned(), error))?;
    let (mut errors, mut names) = (Vec::new(), Vec::<&[u8]>::new());
    for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
        let words: Vec<&[u8]> =
            line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
        let at = format!("{shown}:{number}");
        match words[..] {
            [] | [[b'#', ..], ..] => {}
            [b"user", name, ..] if has_blanks(name) => {
                let name = String::from_utf8_lossy(name);
                errors.push(format!("'{at}: username '{name}' contains invalid characters. "));
            }
            [b"user", name, ..] if names.contains(&name) => {
                let name = String::from_utf8_lossy(name);
                errors.push(format!(
                    "{at}: WARNING: Duplicate user '{name}' found on line {number}. "
                ));
            }
            [b"user", name, ref rules @ ..] => {
                names.push(name);
                match user(name, rules, context, &at) {
                    Ok(user) => users.put(Arc::new(user)),
                    Err(of_line) => errors.extend(of_line),
                }
            }
            _ => {
                let text = "should start with user keyword followed by the username. ";
                errors.push(format!("{at} {text}"));
            }
        }
    }
    if errors.is_empty() { Ok(users) } else { Err(FileError::Lines(errors)) }
}

/// Parses the user defined on one line, or returns the errors on that line.
fn user(
    name: &[u8],
    rules: &[&[u8]],
    context: &RuleContext<'_>,
    at: &str,
) -> Result<User, Vec<String>> {
    let rules = merged(rules).map_err(|error| match error {
        SetError::Parenthesis(_) => {
            vec![format!("{at}: Unmatched parenthesis in selector definition. ")]
        }
        error => vec![format!("{at}: {error}. ")],
    })?;
    let (mut user, mut errors, mut is_reported) = (User::new(name, context), Vec::new(), false);
    for rule in rules {
        let Err(error) = user.apply(&rule, context) else { continue };
        // Errors after the first may be caused by it, so only unknown names are still reported.
        if error == RuleError::Unknown || !std::mem::replace(&mut is_reported, true) {
            let rule = redacted(&rule);
            errors.push(format!("{at}: Error in applying operation '{rule}': {error}. "));
        }
    }
    if errors.is_empty() { Ok(user) } else { Err(errors) }
}

/// Formats a rule for an error message, without any password or hash in it.
fn redacted(rule: &[u8]) -> String {
    let word = |word: &[u8]| {
        let signs = word.iter().take_while(|byte| **byte == b'(').count() + 1;
        match word.split_at_checked(signs) {
            Some((head @ [.., b'>' | b'<' | b'#' | b'!'], _)) => [head, b"..."].concat(),
            _ => word.to_vec(),
        }
    };
    let words: Vec<Vec<u8>> = rule.split(|byte| *byte == b' ').map(word).collect();
    String::from_utf8_lossy(&words.join(&b' ')).into_owned()
}
