//! Recognizes the requests that change the node's role. They stop scripts, and keep all clients waiting for a slow command.

use super::worker::Worker;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::session::Session;
use base::HostPort;
use spec::Flag;

impl Worker<'_> {
    /// Returns whether `request`, or a queued command that it runs, may change the node's role.
    pub(super) fn changes_role(
        &self,
        session: &Session,
        command: &'static CommandEntry,
        request: Request<'_>,
    ) -> bool {
        self.node.commands_of(session, command, request).any(|(command, request)| {
            command.flags.has(Flag::ChangesRole) && !self.retains_role(command, request)
        })
    }

    /// Returns whether `request` asks for the current state, as operators and failover scripts do periodically.
    fn retains_role(&self, command: &CommandEntry, request: Request<'_>) -> bool {
        let role = self.node.role();
        match (command.command.spec.name, request.len()) {
            ("replicaof" | "slaveof", 3) => {
                let port = values::string::parse_i64(request.argument(2));
                let port = port.and_then(|port| u16::try_from(port).ok());
                let host = String::from_utf8_lossy(request.argument(1));
                // Without a port, the request is `NO ONE` or invalid.
                role.local() == port.map(|port| HostPort::new(host, port)).into()
            }
            ("failover", 2) => !role.is_voter() && !role.pause().is_failing_over(),
            _ => false,
        }
    }
}
