//! The message in which servers without a `region-name` exchange their peers. Requests and replies have the same form.
//!
//! It is sent with `REGION SYNC`, and starts with a zero byte. A greeting never does, because its name is not empty.

use activeactive::codec::Codec;
use activeactive::codec_of_fields;
use base::HostPort;
use conf::RegionPeer;
use std::collections::VecDeque;

const PREFIX: &[u8] = &[0];

/// A server that an announcement refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The `host:port` at which the sender connects to the server.
    pub(super) address: String,
    /// The server's latest run ID, if the sender has received one.
    pub(super) run_id: Option<String>,
}

codec_of_fields!(Entry { address, run_id });

/// The state of one server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::driver) struct Announcement {
    pub(super) run_id: String,
    /// `replica-announce-ip`, or an empty string for the source address of the connection.
    pub(super) host: String,
    pub(super) port: u16,
    /// The servers in its `replicaof` lines. Empty if it does not take part in discovery.
    pub(super) listed: VecDeque<Entry>,
    /// The other members of its group.
    pub(super) learned: VecDeque<Entry>,
}

codec_of_fields!(Announcement { run_id, host, port, listed, learned });

impl Announcement {
    /// Returns `None` if `bytes` are not a valid announcement.
    pub(in crate::driver) fn parse(bytes: &[u8]) -> Option<Announcement> {
        Announcement::decode(bytes.strip_prefix(PREFIX)?).ok()
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        [PREFIX, &self.encode()].concat()
    }

    /// Returns the address of the sender, whose connection comes from the `ip:port` in `source`.
    pub(super) fn address(&self, source: &str) -> Option<HostPort> {
        let host =
            if self.host.is_empty() { parse_address(source)?.host } else { self.host.clone() };
        parse_address(&HostPort::new(host, self.port).to_string())
    }
}

/// Parses and validates `host:port`.
pub(super) fn parse_address(text: &str) -> Option<HostPort> {
    RegionPeer::parse(text.as_bytes())?.addresses.pop()
}
