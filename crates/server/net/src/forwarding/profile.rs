//! Sets up a link so that it has the rights and the state of a client.
//!
//! ```text
//! AUTH masteruser masterauth   this node's login; it stays in effect if the next command fails
//! AUTH user password           the client's own login
//! CLIENT FORWARDER             the extensions for links between Redoubt nodes
//! HELLO 3, SELECT db, ...      if the client uses them
//! CLIENT RESTRICT rule...      the rules of the client's user on this node
//! ```
//!
//! Both logins are ordinary ones, so the link never has rights that its credentials do not grant. Redis, Valkey and older
//! Redoubt versions reject the internal commands; they receive only requests that do not need them.

use crate::peer::{Login, Peer};
use engine::connections::client::ClientFlag;
use engine::connections::tracking::flag;
use engine::forwarding::LinkKind;
use engine::users::login::Identity;
use engine::{Node, Session};
use keyspace::DbId;
use resp::reply::Protocol;

/// Everything that determines the state of a link. Clients with equal profiles can use the same one.
#[derive(PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent properties of a client")]
pub(super) struct Profile {
    pub(super) peer: Peer,
    is_tls: bool,
    db: DbId,
    pub(super) protocol: Protocol,
    /// False if the client's password arrived over TLS and would leave in plaintext.
    may_send_password: bool,
    identity: Identity,
    login: Option<Login>,
    is_for_endpoint: bool,
    no_touch: bool,
    /// The options of CLIENT TRACKING ON. A replica needs none, because its replication stream invalidates the keys.
    pub(super) tracking: Option<Vec<Vec<u8>>>,
}

/// The result of a handshake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Access {
    /// The other node accepted the client's own credentials.
    pub(super) is_client_login: bool,
    /// The other node enforces the client's rules.
    pub(super) is_restricted: bool,
    /// The other node accepted CLIENT FORWARDER.
    pub(super) is_forwarder: bool,
}

/// A command of the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    NodeLogin,
    ClientLogin,
    Forwarder,
    State,
    /// A command whose failure changes no reply.
    Hint,
    Restriction,
}

impl Profile {
    pub(super) fn new(node: &Node, session: &Session) -> Profile {
        let info = &session.info;
        let peer = if node.data().slots().is_on() { Peer::Cluster } else { Peer::Primary };
        let is_tls = peer.is_encrypted(node);
        // The link tracks all reads. An invalidation that OPTIN would have spared the client is harmless.
        let tracking = (peer == Peer::Cluster && info.tracks(flag::ON)).then(|| {
            let modes = [(flag::BCAST, "BCAST"), (flag::NOLOOP, "NOLOOP")].into_iter();
            let modes = modes.filter(|(flag, _)| info.tracks(*flag)).map(|(_, name)| name.into());
            let prefixes = session.prefixes.iter();
            modes.chain(prefixes.flat_map(|prefix| [b"PREFIX".to_vec(), prefix.to_vec()])).collect()
        });
        Profile {
            peer,
            is_tls,
            db: session.db,
            protocol: session.protocol,
            may_send_password: is_tls || !info.is_encrypted,
            identity: info.login.identity(),
            login: Login::of(node),
            is_for_endpoint: info.has(ClientFlag::AllShards),
            no_touch: session.no_touch,
            tracking,
        }
    }

    /// Appends the handshake of a link to `out`, and returns its steps for [`evaluate`]. `is_own` returns whether the link
    /// leads to this node.
    pub(super) fn write_handshake(
        &self,
        kind: LinkKind,
        is_own: impl Fn() -> bool,
        out: &mut Vec<u8>,
    ) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut send = |step: Step, arguments: &[&[u8]]| {
            resp::command_into(out, arguments);
            steps.push(step);
        };
        if let Some(login) = &self.login {
            send(Step::NodeLogin, &login.request());
        }
        // Without masteruser, masterauth is the password of `default`, unless that has changed since.
        let is_logged_in = |user: &[u8], password: &[u8]| {
            let login = self.login.as_ref().filter(|login| login.user.is_none());
            user == acl::DEFAULT
                && login.is_some_and(|login| password.is_empty() || password == login.password)
        };
        // The client's login is skipped if the node's login is the same, or if it would expose a password in plaintext.
        if let Some((user, password)) = self.identity.credentials()
            && !is_logged_in(user, password)
            && (self.may_send_password || password.is_empty())
        {
            send(Step::ClientLogin, &[b"AUTH", user, password]);
        }
        let mut forwarder: Vec<&[u8]> = vec![b"CLIENT", b"FORWARDER"];
        forwarder.extend(self.is_for_endpoint.then_some(&b"ENDPOINT"[..]));
        forwarder.extend((kind == LinkKind::Poll).then_some(&b"POLL"[..]));
        send(Step::Forwarder, &forwarder);
        if self.protocol == Protocol::Resp3 || kind == LinkKind::Mirror {
            send(Step::State, &[b"HELLO", b"3"]);
        }
        if self.db != DbId::ZERO {
            send(Step::State, &[b"SELECT", self.db.to_string().as_bytes()]);
        }
        if self.no_touch {
            send(Step::Hint, &[b"CLIENT", b"NO-TOUCH", b"ON"]);
        }
        // This node broadcasts its changes to the client itself.
        let is_duplicate =
            |options: &[Vec<u8>]| options.first().is_some_and(|mode| mode == b"BCAST") && is_own();
        if let Some(options) = self
            .tracking
            .as_ref()
            .filter(|options| kind == LinkKind::Private && !is_duplicate(options))
        {
            let mut arguments: Vec<&[u8]> = vec![b"CLIENT", b"TRACKING", b"ON"];
            arguments.extend(options.iter().map(Vec::as_slice));
            send(Step::State, &arguments);
        }
        for rules in self.identity.rule_lists() {
            let mut arguments: Vec<&[u8]> = vec![b"CLIENT", b"RESTRICT"];
            arguments.extend(rules.iter().map(Vec::as_slice));
            send(Step::Restriction, &arguments);
        }
        steps
    }
}

/// Interprets a handshake, given the error, if any, in the reply to each step.
///
/// # Errors
/// Returns the other node's error if the link cannot be used.
pub(super) fn evaluate<'a>(
    steps: &[Step],
    errors: &'a [Option<String>],
) -> Result<Access, &'a str> {
    let error = |wanted: Step| {
        let mut errors = steps.iter().zip(errors).filter(|(step, _)| **step == wanted);
        errors.find_map(|(_, error)| error.as_deref())
    };
    let has_succeeded = |step: Step| steps.contains(&step) && error(step).is_none();
    let is_client_login = has_succeeded(Step::ClientLogin);
    // A rejected login of this node does no harm if the client's login has replaced it, or if none is required.
    let login_error = error(Step::NodeLogin)
        .filter(|text| !is_client_login && !resp::is_no_password_error(text.as_bytes()));
    match login_error.or_else(|| error(Step::State)) {
        Some(text) => Err(text),
        None => Ok(Access {
            is_client_login,
            is_restricted: has_succeeded(Step::Restriction),
            is_forwarder: has_succeeded(Step::Forwarder),
        }),
    }
}
