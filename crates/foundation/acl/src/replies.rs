//! Replies of the ACL subcommands, shared by the server and the sentinel.

use crate::log::Entry;
use crate::selector::SelectorFields;
use crate::user::User;
use crate::users::Users;
use base::Millis;
use resp::reply::Writer;
use std::fmt::Write;

/// Default length of a generated password, in bits.
const BITS_DEFAULT: u64 = 256;
/// Maximum length of a generated password, in bits.
const BITS_MAX: u64 = 4096;

/// Writes the reply to ACL GETUSER, which is null if the user does not exist. Only a user with roles has the field
/// `roles`, so that other replies are the same as in Redis.
pub fn user(reply: &mut Writer<'_>, user: Option<&User>) {
    let Some(user) = user else { return reply.null() };
    let flags = user.flags();
    let passwords = user.passwords();
    let selectors = user.selector_rules();
    let roles = user.role_names();
    reply.map(3 + usize::from(roles.len() > 0) + selectors.first().map_or(0, Vec::len));
    reply.bulk("flags");
    reply.set(flags.len());
    for flag in flags {
        reply.bulk(flag);
    }
    reply.bulk("passwords");
    reply.array(passwords.len());
    for hash in passwords {
        reply.bulk(hash);
    }
    selector_fields(reply, &selectors);
    if roles.len() > 0 {
        reply.bulk("roles");
        reply.array(roles.len());
        roles.for_each(|name| reply.bulk(name));
    }
}

/// Writes the reply to ACL GETROLE, which is null if the role does not exist.
pub fn role(reply: &mut Writer<'_>, users: &Users, name: &[u8]) {
    let Some(role) = users.role(name) else { return reply.null() };
    let selectors = role.selector_rules();
    reply.map(2 + selectors.first().map_or(0, Vec::len));
    selector_fields(reply, &selectors);
    reply.bulk("users");
    reply.array(users.with_role(name).count());
    users.with_role(name).for_each(|user| reply.bulk(user.name()));
}

/// Writes the fields of the root selector, and the field `selectors`.
fn selector_fields(reply: &mut Writer<'_>, selectors: &[SelectorFields]) {
    for (at, rules) in selectors.iter().enumerate() {
        // The root selector's fields come first; the other selectors follow in a list.
        if at > 0 {
            reply.map(rules.len());
        }
        for (name, text) in rules {
            reply.bulk(name);
            reply.bulk(text);
        }
        if at == 0 {
            reply.bulk("selectors");
            reply.array(selectors.len() - 1);
        }
    }
}

/// Writes the reply to ACL LIST.
pub fn lines(reply: &mut Writer<'_>, users: &Users) {
    reply.array(users.roles().len() + users.iter().len());
    users.lines().for_each(|line| reply.bulk(line));
}

/// Writes the reply to ACL ROLES.
pub fn role_names(reply: &mut Writer<'_>, users: &Users) {
    reply.array(users.roles().len());
    users.roles().for_each(|role| reply.bulk(role.name()));
}

/// Writes the reply to ACL USERS.
pub fn names(reply: &mut Writer<'_>, users: &Users) {
    reply.array(users.iter().len());
    users.iter().for_each(|user| reply.bulk(user.name()));
}

/// Writes the reply to ACL LOG. `now` is the current Unix time.
pub fn entries<'a>(
    reply: &mut Writer<'_>,
    entries: impl ExactSizeIterator<Item = &'a Entry>,
    now: Millis,
) {
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    reply.array(entries.len());
    for entry in entries {
        reply.map(10);
        reply.bulk("count");
        reply.integer(number(entry.count));
        for (name, text) in [
            ("reason", entry.refusal.name().as_bytes()),
            ("context", entry.context.name().as_bytes()),
            ("object", &entry.object),
            ("username", &entry.user),
        ] {
            reply.bulk(name);
            reply.bulk(text);
        }
        reply.bulk("age-seconds");
        let age = std::time::Duration::from_millis(now.0.saturating_sub(entry.updated.0));
        reply.double(age.as_secs_f64());
        reply.bulk("client-info");
        reply.bulk(&entry.client);
        for (name, value) in [
            ("entry-id", entry.id),
            ("timestamp-created", entry.created.0),
            ("timestamp-last-updated", entry.updated.0),
        ] {
            reply.bulk(name);
            reply.integer(number(value));
        }
    }
}

/// An invalid argument of ACL GENPASS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BitsError {
    /// The argument is not an integer.
    #[error("value is not an integer or out of range")]
    NotAnInteger,
    /// The number is out of range.
    #[error(
        "ACL GENPASS argument must be the number of bits for the output password, a positive number up to \
         {BITS_MAX}"
    )]
    OutOfRange,
}

/// Generates a hexadecimal password of `bits` bits (default: 256) for ACL GENPASS.
///
/// # Errors
/// Returns an error if `bits` is not an integer or is out of range.
pub fn password(bits: Option<&[u8]>) -> Result<String, BitsError> {
    let requested = match bits {
        None => Some(BITS_DEFAULT),
        Some(word) => {
            let number = std::str::from_utf8(word).ok().and_then(|text| text.parse::<i64>().ok());
            let number = number.ok_or(BitsError::NotAnInteger)?;
            u64::try_from(number).ok().filter(|bits| (1..=BITS_MAX).contains(bits))
        }
    };
    let bits = requested.ok_or(BitsError::OutOfRange)?;
    let digits = usize::try_from(bits.div_ceil(4)).unwrap_or(usize::MAX);
    let mut password = String::with_capacity(digits + 16);
    while password.len() < digits {
        // Writing to a string cannot fail.
        let _ = write!(password, "{:016x}", base::random::system_u64());
    }
    password.truncate(digits);
    Ok(password)
}
