//! ACL files, which have one `user name rules...` line per user, and one `role name rules...` line per role. Roles are
//! read first, so the order of the lines does not matter.
//!
//! Loading is atomic: if any line is invalid, the entire file is rejected, and the error lists every invalid line with
//! its rule. Lines that start with `#` are comments, as in Redis 8.8; ACL SAVE does not retain them. Error messages
//! omit the value of a password rule.

use crate::rule::{RuleError, SetError, has_blanks, merged};
use crate::user::User;
use crate::users::{Roles, RuleContext, Users};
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

/// Adds the roles and users in the file at `path` to `users`, replacing those with the same names.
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
    let lines = || {
        (1..).zip(text.split(|byte| *byte == b'\n')).map(|(number, line)| {
            let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
            (number, format!("{shown}:{number}"), words.collect::<Vec<&[u8]>>())
        })
    };
    let mut errors = Vec::new();
    let mut names = Vec::<&[u8]>::new();
    for (_, at, words) in lines() {
        if let [b"role", ref definition @ ..] = words[..]
            && let Err(reason) = role(&mut users, definition, &mut names, context)
        {
            errors.push(format!("{at}: {reason}. "));
        }
    }
    names.clear();
    for (number, at, words) in lines() {
        match words[..] {
            [] | [[b'#', ..] | b"role", ..] => {}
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
                match user(name, rules, &users.roles, context, &at) {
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

/// Defines the role whose name and rules are in `definition`, and adds it to `names`. Returns the reason on failure.
fn role<'t>(
    users: &mut Users,
    definition: &[&'t [u8]],
    names: &mut Vec<&'t [u8]>,
    context: &RuleContext<'_>,
) -> Result<(), String> {
    let (name, rules) = definition.split_first().ok_or("A role line requires a role name")?;
    let shown = String::from_utf8_lossy(name);
    if names.contains(name) {
        return Err(format!("Duplicate role '{shown}'"));
    }
    names.push(name);
    // The role exists even if a rule is invalid, so that the lines of its users are not reported as well.
    let defined = users.replace_role::<&[u8]>(name, &[], context);
    defined.and_then(|()| users.set_role(name, rules, context)).map_err(|error| match error {
        SetError::RoleRule(rule, error) => {
            format!("Error in applying operation '{}': {error}", redacted(&rule))
        }
        SetError::Parenthesis(_) => "Unmatched parenthesis in selector definition".to_owned(),
        error => format!("invalid role name '{shown}': {error}"),
    })
}

/// Parses the user defined on one line, or returns the errors on that line.
fn user(
    name: &[u8],
    rules: &[&[u8]],
    roles: &Roles,
    context: &RuleContext<'_>,
    at: &str,
) -> Result<User, Vec<String>> {
    let rules = merged(rules).map_err(|error| match error {
        SetError::Parenthesis(_) => {
            vec![format!("{at}: Unmatched parenthesis in selector definition. ")]
        }
        error => vec![format!("{at}: {error}. ")],
    })?;
    let mut user = User::new(name, context);
    let mut errors = Vec::new();
    let mut is_reported = false;
    for rule in rules {
        let Err(error) = user.apply(&rule, roles, context) else { continue };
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
