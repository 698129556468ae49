//! SUBSCRIBE, PSUBSCRIBE, UNSUBSCRIBE and PUNSUBSCRIBE.

use super::{Request, Verdict};
use crate::sentinel::client::{SUBSCRIPTIONS_MAX, Session, UNAUTHENTICATED_BYTES_MAX};
use std::collections::BTreeSet;

/// Selects the channel or pattern subscriptions of a session.
type Kind = fn(&mut Session) -> &mut BTreeSet<Vec<u8>>;

const CHANNELS: Kind = |session| &mut session.channels;
const PATTERNS: Kind = |session| &mut session.patterns;

pub(super) fn subscribe(request: &mut Request<'_>) -> Verdict {
    add(request, CHANNELS)
}

pub(super) fn psubscribe(request: &mut Request<'_>) -> Verdict {
    add(request, PATTERNS)
}

pub(super) fn unsubscribe(request: &mut Request<'_>) -> Verdict {
    remove(request, CHANNELS)
}

pub(super) fn punsubscribe(request: &mut Request<'_>) -> Verdict {
    remove(request, PATTERNS)
}

fn add(request: &mut Request<'_>, kind: Kind) -> Verdict {
    let args = request.args;
    let session = &*request.session;
    let names = session.channels.iter().chain(&session.patterns).chain(args);
    let is_too_large = !request.accounts.is_authenticated(session)
        && names.map(Vec::len).sum::<usize>() > UNAUTHENTICATED_BYTES_MAX;
    if is_too_large || session.subscriptions() + args.len() > SUBSCRIPTIONS_MAX {
        request.out.error("ERR too many subscriptions");
        return Verdict::Done;
    }
    for name in args {
        kind(request.session).insert(name.clone());
        confirm(request, Some(name));
    }
    Verdict::Done
}

fn remove(request: &mut Request<'_>, kind: Kind) -> Verdict {
    let all = kind(request.session);
    let leaving: Vec<Vec<u8>> = match request.args {
        [] => all.iter().cloned().collect(),
        names => names.to_vec(),
    };
    for name in &leaving {
        kind(request.session).remove(name);
        confirm(request, Some(name));
    }
    if leaving.is_empty() {
        confirm(request, None);
    }
    Verdict::Done
}

fn confirm(request: &mut Request<'_>, name: Option<&Vec<u8>>) {
    let Request { session, out, name: command, .. } = request;
    out.push(3);
    out.bulk(command);
    match name {
        Some(name) => out.bulk(name),
        None => out.null(),
    }
    out.integer(i64::try_from(session.subscriptions()).unwrap_or(i64::MAX));
}
