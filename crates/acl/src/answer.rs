//! What the subcommands of ACL answer. A server and a sentinel say the same.

use crate::log::Entry;
use crate::user::User;
use crate::users::Users;
use base::Millis;
use resp::reply::Writer;
use std::fmt::Write;

/// Bits of a password if no number is asked for.
const BITS_DEFAULT: u64 = 256;
/// Bits of the longest one.
const BITS_MAX: u64 = 4096;

/// GETUSER: null if there is no such user.
pub fn user(reply: &mut Writer<'_>, user: Option<&User>) {
    let Some(user) = user else { return reply.null() };
    let (flags, passwords, selectors) = (user.flags(), user.passwords(), user.selector_rules());
    reply.map(3 + selectors.first().map_or(0, Vec::len));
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
    for (at, rules) in selectors.iter().enumerate() {
        // The first are the user's own, the others stand in a list behind them.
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

/// LIST.
pub fn lines(reply: &mut Writer<'_>, users: &Users) {
    reply.array(users.iter().len());
    users.iter().for_each(|user| reply.bulk(user.line()));
}

/// USERS.
pub fn names(reply: &mut Writer<'_>, users: &Users) {
    reply.array(users.iter().len());
    users.iter().for_each(|user| reply.bulk(user.name()));
}

/// LOG, at the Unix time `now`.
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

/// GENPASS: hexadecimal digits for so many bits, 256 if none are asked for.
///
/// # Errors
/// The text for a number that is none, or out of bounds.
pub fn password(bits: Option<&[u8]>) -> Result<String, String> {
    let asked = match bits {
        None => Some(BITS_DEFAULT),
        Some(word) => {
            let number = std::str::from_utf8(word).ok().and_then(|text| text.parse::<i64>().ok());
            let number = number.ok_or("value is not an integer or out of range")?;
            u64::try_from(number).ok().filter(|bits| (1..=BITS_MAX).contains(bits))
        }
    };
    let bits = asked.ok_or_else(|| {
        format!(
            "ACL GENPASS argument must be the number of bits for the output password, a positive number \
             up to {BITS_MAX}"
        )
    })?;
    let digits = usize::try_from(bits.div_ceil(4)).unwrap_or(usize::MAX);
    let mut password = String::with_capacity(digits + 16);
    while password.len() < digits {
        // Writing to a string cannot fail.
        let _ = write!(password, "{:016x}", base::random::system_u64());
    }
    password.truncate(digits);
    Ok(password)
}
