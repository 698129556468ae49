//! Session cleanup.

use crate::node::Node;
use crate::session::Session;
use crate::transaction;

impl Node {
    /// Cleans up a session whose connection leaves the event loops, so that it receives no more notifications.
    pub fn end_session(&self, session: &mut Session) {
        self.pubsub.forget(session);
        self.monitors.remove(session);
        self.tracking.end(&self.observers, session);
        transaction::unwatch(self, session);
        self.end_import(session);
    }

    /// Ends the slot import of a session, if it has one.
    pub fn end_import(&self, session: &mut Session) {
        let Some(name) = session.imports.take() else { return };
        session.is_replaying = false;
        if let Some(services) = self.services() {
            services.import_ended(name);
        }
    }
}
