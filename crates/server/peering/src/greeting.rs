//! The request and the reply of `REGION SYNC`, and the checks that detect a misconfiguration.

use activeactive::codec::{Codec, Malformed};
use activeactive::codec_of_fields;
use activeactive::journal::CLOCK_DIFFERENCE_US_MAX;
use activeactive::message::{Offer, Plan};
use conf::RegionPeer;
use keyspace::Slot;
use std::collections::VecDeque;

/// The request. From protocol version 3 on, it follows the sender's [credentials](activeactive::site::Credentials).
#[derive(Clone, Debug)]
pub(crate) struct Greeting {
    /// The sender's region. Without `region-name`, this is its run ID.
    pub(crate) name: String,
    /// The region that the sender expects at this address, or `None` if its regions have no names.
    pub(crate) target: Option<String>,
    pub(crate) databases: u32,
    pub(crate) wall_us: u64,
    /// The writers of the nodes with which the sender already has a session.
    pub(crate) connected: VecDeque<u32>,
    pub(crate) offer: Offer,
    pub(crate) rules: RulesText,
}

codec_of_fields!(Greeting { name, target, databases, wall_us, connected, offer, rules });

/// Placement rules at the end of a message. Without rules nothing is encoded, so a release that does not support them accepts
/// exactly the messages of regions that have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RulesText(String);

impl RulesText {
    /// Returns the rules of this node.
    pub(crate) fn installed() -> RulesText {
        RulesText(Slot::installed_rules().to_string())
    }
}

impl Codec for RulesText {
    fn put(&self, out: &mut Vec<u8>) {
        if !self.0.is_empty() {
            self.0.put(out);
        }
    }

    fn take(input: &mut &[u8]) -> Result<RulesText, Malformed> {
        if input.is_empty() { Ok(RulesText::default()) } else { String::take(input).map(RulesText) }
    }
}

/// The reply.
#[derive(Clone, Debug, Default)]
pub(crate) struct Welcome {
    /// The receiver's region.
    pub(crate) name: String,
    /// The receiver's writer, or `None` if it is not a primary.
    pub(crate) writer: Option<u32>,
    /// What to send, or `None` if the session is refused.
    pub(crate) plan: Option<Plan>,
    /// The cause of a refusal.
    pub(crate) refusal: String,
    /// The refusal is normal for this address, for example because it belongs to a replica.
    pub(crate) is_expected: bool,
    /// The addresses of the region's primaries that serve the sender's slots.
    pub(crate) primaries: VecDeque<String>,
}

codec_of_fields!(Welcome { name, writer, plan, refusal, is_expected, primaries });

/// This node, as other regions see it.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) is_named: bool,
    pub(crate) databases: u32,
}

impl Greeting {
    /// Returns the misconfiguration that prevents a session with this sender, if there is one. The text is shown on the
    /// sender.
    pub(crate) fn misconfiguration(
        &self,
        own: &Identity,
        peers: &[RegionPeer],
        now_us: u64,
    ) -> Option<String> {
        let name = &own.name;
        let difference_us = self.wall_us.abs_diff(now_us);
        Some(if self.target.is_some() != own.is_named {
            "only one of the two servers has a region-name; set it on both or on neither".to_owned()
        } else if self.name == *name && own.is_named {
            format!(
                "duplicate region name: the peer is also named '{name}'; give each region its own region-name, \
                 and list only other regions in region-peers"
            )
        } else if self.name == *name {
            "the address belongs to this server itself, and will be ignored".to_owned()
        } else if self.target.as_ref().is_some_and(|target| target != name) {
            format!("the address belongs to region '{name}'; correct region-peers")
        } else if own.is_named && !peers.iter().any(|peer| peer.name.as_ref() == Some(&self.name)) {
            format!(
                "region '{name}' does not list '{}' in its region-peers; add it there",
                self.name
            )
        } else if self.databases != own.databases {
            let theirs = own.databases;
            let ours = self.databases;
            format!(
                "the peer has {theirs} databases and this server has {ours}; configure the same number"
            )
        } else if self.rules != RulesText::installed() {
            "the regions have different placement rules; create all of them with the same"
                .to_owned()
        } else if difference_us > CLOCK_DIFFERENCE_US_MAX {
            let direction = if self.wall_us > now_us { "ahead of" } else { "behind" };
            let seconds = difference_us / 1_000_000;
            format!(
                "this server's clock is {seconds} s {direction} the peer's; synchronize the clocks"
            )
        } else {
            return None;
        })
    }
}
