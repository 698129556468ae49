//! AUTH, HELLO and RESET: authentication and protocol negotiation.

use super::client::{NAME_TEXT, is_name};
use super::{Request, Verdict, printable};
use crate::sentinel::facts::REDIS_VERSION;
use resp::Protocol;

/// The error reply to AUTH or HELLO.
#[derive(Debug, thiserror::Error)]
enum HandshakeError {
    #[error("WRONGPASS invalid username-password pair or user is disabled.")]
    WrongPassword,
    #[error(
        "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
         configuration is correct?"
    )]
    NoPassword,
    #[error("ERR syntax error")]
    Syntax,
    #[error("NOPROTO unsupported protocol version")]
    UnknownProtocol,
    #[error("ERR Protocol version is not an integer or out of range")]
    InvalidProtocol,
    #[error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH \
         <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the \
         same time"
    )]
    Unauthenticated,
    #[error("{NAME_TEXT}")]
    Name,
    #[error("ERR Syntax error in HELLO option '{0}'")]
    Option(String),
}

/// Authenticates the session as `user` if the password is correct.
fn log_in(request: &mut Request<'_>, user: &[u8], given: &[u8]) -> Result<(), HandshakeError> {
    let Request { session, accounts, name, .. } = request;
    if !accounts.log_in(session, name, user, given) {
        return Err(HandshakeError::WrongPassword);
    }
    Ok(())
}

pub(super) fn auth(request: &mut Request<'_>) -> Verdict {
    let result = match request.args {
        [_] if request.accounts.needs_no_password() => Err(HandshakeError::NoPassword),
        [given] => log_in(request, acl::DEFAULT, given),
        [user, given] => log_in(request, user, given),
        _ => Err(HandshakeError::Syntax),
    };
    match result {
        Ok(()) => request.out.ok(),
        Err(error) => request.out.error(error.to_string()),
    }
    Verdict::Done
}

pub(super) fn hello(request: &mut Request<'_>) -> Verdict {
    match agreed(request) {
        Ok((protocol, name)) => reply_to_hello(request, protocol, name),
        Err(error) => request.out.error(error.to_string()),
    }
    Verdict::Done
}

/// Parses HELLO and authenticates. Returns the requested protocol, and the client name if one is given.
fn agreed(request: &mut Request<'_>) -> Result<(Protocol, Option<Vec<u8>>), HandshakeError> {
    let args = request.args;
    let protocol = match args.first().map(Vec::as_slice) {
        None => request.session.protocol,
        Some(b"2") => Protocol::Resp2,
        Some(b"3") => Protocol::Resp3,
        Some(text) if resp::number::parse_i64(text).is_some() => {
            return Err(HandshakeError::UnknownProtocol);
        }
        Some(_) => {
            return Err(HandshakeError::InvalidProtocol);
        }
    };
    let mut rest = args.get(1..).unwrap_or_default();
    let mut credentials = None;
    let mut name = None;
    while let Some(option) = rest.first() {
        match (option.to_ascii_lowercase().as_slice(), &rest[1..]) {
            (b"auth", [user, given, tail @ ..]) => {
                credentials = Some((user.as_slice(), given.as_slice()));
                rest = tail;
            }
            (b"setname", [given, tail @ ..]) => {
                if !is_name(given) {
                    return Err(HandshakeError::Name);
                }
                name = Some(given.clone());
                rest = tail;
            }
            _ => return Err(HandshakeError::Option(printable(option))),
        }
    }
    if let Some((user, given)) = credentials {
        log_in(request, user, given)?;
    }
    if request.accounts.is_locked_out(request.session) {
        return Err(HandshakeError::Unauthenticated);
    }
    Ok((protocol, name))
}

fn reply_to_hello(request: &mut Request<'_>, protocol: Protocol, name: Option<Vec<u8>>) {
    let Request { session, out, .. } = request;
    session.protocol = protocol;
    session.name = name.unwrap_or_else(|| std::mem::take(&mut session.name));
    out.set_protocol(protocol);
    out.map(6);
    for (key, value) in [("server", "redis"), ("version", REDIS_VERSION)] {
        out.bulk(key);
        out.bulk(value);
    }
    out.bulk("proto");
    out.integer(if protocol == Protocol::Resp3 { 3 } else { 2 });
    out.bulk("id");
    out.integer(i64::try_from(session.id).unwrap_or(i64::MAX));
    out.bulk("mode");
    out.bulk("sentinel");
    out.bulk("modules");
    out.array(0);
}

pub(super) fn reset(request: &mut Request<'_>) -> Verdict {
    let Request { session, out, accounts, .. } = request;
    session.channels.clear();
    session.patterns.clear();
    session.name.clear();
    (session.tracking, session.reply_mode) = Default::default();
    session.protocol = Protocol::Resp2;
    accounts.admit(session);
    out.set_protocol(Protocol::Resp2);
    out.simple("RESET");
    Verdict::Done
}
