//! DEBUG subcommands that inject faults into the cluster bus for tests.

use super::{ErrorText, Request, ok};
use crate::machine::Cluster;
use crate::wire::{KINDS, Message};
use resp::Value;

type Done = Result<Value, ErrorText>;

impl Cluster {
    /// `DROP-CLUSTER-PACKET-FILTER type`: drops incoming messages of that type, or clears the filter.
    pub(super) fn set_packet_filter(&mut self, request: &Request<'_>) -> Value {
        let kind = std::str::from_utf8(request.arg(0)).ok().and_then(|arg| arg.parse().ok());
        self.faults.dropped_type = kind.filter(|&kind: &u16| usize::from(kind) < KINDS.len());
        ok()
    }

    /// `CLOSE-CLUSTER-LINK-ON-PACKET-DROP 0|1`.
    pub(super) fn set_close_on_drop(&mut self, request: &Request<'_>) -> Value {
        self.faults.closes = request.is(0, "1");
        ok()
    }

    /// `CLUSTERLINK KILL TO|FROM|ALL id`: closes the connection to a node, from it, or both.
    pub(super) fn kill_links(&mut self, request: &Request<'_>) -> Done {
        let node = self.named(request.arg(2))?;
        let outbound = node.outbound;
        let inbound = node.inbound;
        let links = match request.arg(1).to_ascii_lowercase().as_slice() {
            _ if !request.is(0, "kill") => return Err("syntax error".to_owned()),
            b"to" => [outbound, None],
            b"from" => [inbound, None],
            b"all" => [outbound, inbound],
            _ => return Err("syntax error".to_owned()),
        };
        links.into_iter().flatten().for_each(|link| self.close(link));
        Ok(ok())
    }

    /// Returns `Some` if the packet filter drops `message`, with `true` if its connection must be closed too.
    pub(crate) fn should_drop(&self, message: &Message) -> Option<bool> {
        (self.faults.dropped_type == Some(message.kind())).then_some(self.faults.closes)
    }
}
