//! Completes a forwarded request ([`crate::connections::forward`]): returns the session and the reply to the client's event loop.

use super::script_thread;
use crate::connections::accounts::refusal;
use crate::connections::forward::{Failure, Fallback, Forward, Reply};
use crate::connections::mailbox::Answer;
use crate::connections::transaction;
use crate::node::Node;
use crate::outcome::Outcome;
use crate::scripts::long_scripts::ScriptJob;
use acl::Context;
use base::Offset;

impl Node {
    /// Completes a forwarded request, given the replies to its parts in their order. Called once for every request, even if the
    /// client has disconnected. The next round of a fan-out is sent as a new request.
    pub fn complete_forward(&self, mut forward: Forward, result: Result<Vec<Reply>, Failure>) {
        let selected = result.as_ref().ok().and_then(|replies| forward.selected(replies));
        let combine = |replies| forward.join.combine(self, replies, &forward.waiting);
        let Some(result) = result.map(combine).transpose() else {
            self.replan_fan_out(&mut forward);
            return self.send_forward(Box::new(forward));
        };
        let Forward { waiting, mut session, fallback, .. } = forward;
        let reply = match (result, fallback) {
            (Ok(reply), _) => Some(reply),
            (Err(Failure::Refused), Fallback::Redirect(text)) => Some(Reply::error(&text).bytes),
            (Err(Failure::Connection(text)), Fallback::Redirect(_)) => {
                Some(Reply::error(&format!("IOERR {text}")).bytes)
            }
            (Err(Failure::Refused), Fallback::RunLocally) => {
                session.runs_locally = true;
                let job = ScriptJob { waiting: waiting.clone(), session };
                let Err(job) =
                    self.scripts().long_scripts().send(job, || script_thread::start(self))
                else {
                    return;
                };
                session = job.session;
                None
            }
            // As with a lost connection to the primary itself, the client library reconnects.
            (Err(_), Fallback::RunLocally | Fallback::Disconnect) => None,
        };
        transaction::take_queue(&mut session);
        if let Some(db) = selected.and_then(|number| self.db_layout().client(number)) {
            session.select(db);
        }
        if waiting.claim() {
            let outcome = if reply.is_some() { Outcome::Done } else { Outcome::Close };
            let answer = Answer::Ran(session, outcome, reply.unwrap_or_default());
            self.connections().loops().answer(waiting, answer, Offset(0));
        } else {
            self.end_session(&mut session);
        }
    }

    /// Returns whether a failed request should stay open: if it were disconnected now, Sentinel would send its client
    /// back to this node.
    pub fn delays_disconnect(&self, forward: &Forward) -> bool {
        forward.is_for_switchover()
            && !forward.waiting.client.is_leaving()
            && self.role().pause().is_forwarding(base::clock::monotonic())
    }

    /// Returns the error for a blocking request that the client's user is no longer allowed to run.
    pub fn revocation(&self, forward: &Forward) -> Option<Reply> {
        let waiting = &forward.waiting;
        let command = self.table().at(waiting.command);
        let acl_request = command.acl_request(waiting.request.request(), self, waiting.db);
        let denial = waiting.client.login.query(|user| user.check(acl_request)).err()?;
        self.connections().accounts().note_denial(
            &waiting.client,
            acl_request,
            denial,
            Context::TopLevel,
        );
        Some(Reply::error(&refusal(denial, &command.full_name).wire()))
    }
}
