//! The filters of CLIENT KILL and CLIENT LIST.

use crate::sentinel::client::Session;
use engine::{Args, CommandError};
use std::collections::BTreeSet;

/// The value of the TYPE filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientType {
    Normal,
    PubSub,
    /// A primary or a replica, which a sentinel never has as a client.
    Replication,
}

/// The clients that a command selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::sentinel) struct Target {
    /// Empty for any ID.
    ids: BTreeSet<i64>,
    address: Option<Vec<u8>>,
    local: Option<Vec<u8>>,
    pub(super) user: Option<Vec<u8>>,
    kind: Option<ClientType>,
    age_s_min: u64,
    pub(in crate::sentinel) spares_caller: bool,
    /// The old syntax of CLIENT KILL, which returns +OK or an error instead of a count.
    pub(in crate::sentinel) is_old: bool,
}

impl Target {
    /// Returns whether the filter matches a client.
    pub(in crate::sentinel) fn matches(&self, session: &Session, now_ms: u64) -> bool {
        let kind = if session.is_subscribed() { ClientType::PubSub } else { ClientType::Normal };
        (self.ids.is_empty() || self.ids.contains(&session.id.cast_signed()))
            && self.address.as_ref().is_none_or(|address| session.address.as_bytes() == address)
            && self.local.as_ref().is_none_or(|local| session.local.as_bytes() == local)
            && self.user.as_ref().is_none_or(|user| session.user_name() == user)
            && self.kind.is_none_or(|selected| selected == kind)
            && now_ms.saturating_sub(session.created_ms) / 1000 >= self.age_s_min
    }

    /// Parses the arguments of CLIENT LIST.
    pub(super) fn of_list(args: &mut Args<'_>) -> Result<Target, CommandError> {
        let mut target = Target::default();
        if args.left() == 2 && args.take_token("type") {
            target.kind = Some(client_type(args.bytes()?)?);
        } else if args.left() > 1 && args.take_token("id") {
            while args.left() > 0 {
                target.ids.insert(
                    args.integer().map_err(|_| CommandError::text("ERR Invalid client ID"))?,
                );
            }
        }
        args.end().map(|()| target)
    }

    /// Parses the arguments of CLIENT KILL.
    pub(super) fn of_kill(args: &mut Args<'_>) -> Result<Target, CommandError> {
        if args.left() == 1 {
            return Ok(Target {
                address: args.next().map(Vec::from),
                is_old: true,
                ..Target::default()
            });
        }
        let mut target = Target { spares_caller: true, ..Target::default() };
        while args.left() > 1 {
            match args.bytes()?.to_ascii_lowercase().as_slice() {
                b"id" => target.ids = [positive(args.integer().unwrap_or(0), "client-id")?].into(),
                b"maxage" => {
                    let age = args.integer().map_err(|_| {
                        CommandError::text("ERR maxage is not an integer or out of range")
                    })?;
                    target.age_s_min = positive(age, "maxage")?.unsigned_abs();
                }
                b"addr" => target.address = args.next().map(Vec::from),
                b"laddr" => target.local = args.next().map(Vec::from),
                b"user" => target.user = args.next().map(Vec::from),
                b"type" => target.kind = Some(client_type(args.bytes()?)?),
                b"skipme" if args.take_token("yes") => target.spares_caller = true,
                b"skipme" if args.take_token("no") => target.spares_caller = false,
                _ => return Err(CommandError::Syntax),
            }
        }
        args.end().map(|()| target)
    }
}

fn positive(number: i64, name: &str) -> Result<i64, CommandError> {
    if number > 0 {
        Ok(number)
    } else {
        Err(CommandError::Text(format!("ERR {name} should be greater than 0")))
    }
}

fn client_type(name: &[u8]) -> Result<ClientType, CommandError> {
    match name.to_ascii_lowercase().as_slice() {
        b"normal" => Ok(ClientType::Normal),
        b"pubsub" => Ok(ClientType::PubSub),
        b"master" | b"primary" | b"replica" | b"slave" => Ok(ClientType::Replication),
        _ => Err(CommandError::Text(format!(
            "ERR Unknown client type '{}'",
            String::from_utf8_lossy(name)
        ))),
    }
}
