//! A client of the sentinel: its connection and session state.

use super::connection::Connection;
use super::tracking::Tracking;
use base::glob;
use engine::connections::session::ReplyMode;
use engine::connections::tracking::flag;
use resp::{Arguments, Parser, Protocol, Writer};
use std::collections::BTreeSet;

/// Maximum size of a request, in bytes.
pub(super) const QUERY_BYTES_MAX: usize = 1024 * 1024;
/// A client with more unsent bytes than this is disconnected.
pub(super) const OUTPUT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The limit on unsent replies, on a request and on subscribed names for an unauthenticated client, in bytes.
pub(super) const UNAUTHENTICATED_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of channel and pattern subscriptions per client.
pub(super) const SUBSCRIPTIONS_MAX: usize = 10_000;

/// A connected client.
#[derive(Debug)]
pub(super) struct Client {
    pub(super) connection: Connection,
    pub(super) parser: Parser,
    pub(super) arguments: Arguments,
    pub(super) session: Session,
}

/// The state of a client connection.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) id: u64,
    pub(super) address: String,
    pub(super) local: String,
    pub(super) is_unix: bool,
    pub(super) name: Vec<u8>,
    pub(super) library: Vec<u8>,
    pub(super) library_version: Vec<u8>,
    pub(super) protocol: Protocol,
    /// The client has authenticated, or no password was required when it connected.
    pub(super) authenticated: bool,
    /// The name of the client's user.
    pub(super) user: Vec<u8>,
    /// The user of the embedding server that the client has authenticated as.
    pub(super) server_user: Option<super::server_users::ServerLogin>,
    pub(super) channels: BTreeSet<Vec<u8>>,
    pub(super) patterns: BTreeSet<Vec<u8>>,
    pub(super) tracking: Tracking,
    pub(super) reply_mode: ReplyMode,
    pub(super) created_ms: u64,
    pub(super) active_ms: u64,
    pub(super) last_command: String,
    /// The connection is closed once its output has been sent.
    pub(super) closing: bool,
}

impl Session {
    /// Returns the user name that ACL WHOAMI and CLIENT LIST report.
    pub(super) fn user_name(&self) -> &[u8] {
        self.server_user.as_ref().map_or(&self.user, |login| &login.name)
    }

    pub(super) fn is_subscribed(&self) -> bool {
        !self.channels.is_empty() || !self.patterns.is_empty()
    }

    /// Returns whether CLIENT REPLY suppresses the reply to the current request.
    pub(super) fn is_muted(&self) -> bool {
        self.reply_mode != ReplyMode::On
    }

    /// Records the start of a request.
    pub(super) fn begin_request(&mut self, now_ms: u64, command: &str) {
        self.active_ms = now_ms;
        command.clone_into(&mut self.last_command);
        self.reply_mode = match self.reply_mode {
            ReplyMode::SkipNext => ReplyMode::SkipThis,
            ReplyMode::SkipThis => ReplyMode::On,
            mode => mode,
        };
        if !command.starts_with("client|") {
            self.tracking.flags &= !flag::CACHING;
        }
    }

    pub(super) fn subscriptions(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// Formats the client's line of CLIENT LIST.
    pub(super) fn line(&self, now_ms: u64) -> String {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let flags = [
            ('P', self.is_subscribed()),
            ('t', self.tracking.is_on()),
            ('B', self.tracking.flags & flag::BCAST != 0),
            ('U', self.is_unix),
        ];
        let flags: String =
            flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect();
        let flags = if flags.is_empty() { "N" } else { &flags };
        let redirect = self.tracking.mode().redirect_id();
        let protocol = if self.protocol == Protocol::Resp3 { 3 } else { 2 };
        format!(
            "id={} addr={} laddr={} fd=-1 name={} age={} idle={} flags={flags} db=0 sub={} psub={} \
             ssub=0 multi=-1 events=r cmd={} user={} redir={redirect} resp={protocol} lib-name={} \
             lib-ver={}\n",
            self.id,
            self.address,
            self.local,
            text(&self.name),
            now_ms.saturating_sub(self.created_ms) / 1000,
            now_ms.saturating_sub(self.active_ms) / 1000,
            self.channels.len(),
            self.patterns.len(),
            self.last_command,
            text(self.user_name()),
            text(&self.library),
            text(&self.library_version),
        )
    }
}

impl Client {
    /// Writes the reply to the current request, unless it is suppressed.
    pub(super) fn reply(&mut self, write: impl FnOnce(&mut Writer<'_>)) {
        if !self.session.is_muted() {
            write(&mut Writer::new(self.connection.link.output(), self.session.protocol));
        }
    }

    /// Sends an event to the client if it is subscribed to the channel.
    pub(super) fn publish(&mut self, channel: &str, message: &str) {
        let session = &self.session;
        let matching: Vec<Vec<u8>> = session
            .patterns
            .iter()
            .filter(|pattern| glob::matches(pattern, channel.as_bytes(), false))
            .cloned()
            .collect();
        let exact = session.channels.contains(channel.as_bytes());
        let protocol = session.protocol;
        let mut writer = Writer::new(self.connection.link.output(), protocol);
        if exact {
            writer.push(3);
            writer.bulk("message");
            writer.bulk(channel);
            writer.bulk(message);
        }
        for pattern in matching {
            writer.push(4);
            writer.bulk("pmessage");
            writer.bulk(pattern);
            writer.bulk(channel);
            writer.bulk(message);
        }
    }
}
