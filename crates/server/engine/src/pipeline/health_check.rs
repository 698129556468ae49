//! Replies to health checks while a slow command keeps an event loop out of the global keyspace lock.

use super::PreparedRequest;
use super::refusal::admissible;
use super::worker::Worker;
use crate::args::Request;
use crate::connections::session::{ReplyMode, Session};
use crate::context::Outcome;
use crate::error::CommandError;
use crate::gates::{self, Admission, Verdict};
use base::Millis;
use keyspace::LockSet;
use spec::Flag;

/// How long the periodic requests of a sentinel may delay the PING that follows them.
const SENTINEL_WAIT_MAX: Millis = Millis(300);

impl Worker<'_> {
    /// Like [`Worker::execute`], after [`Worker::try_enter`] has failed. Only PING runs, because it changes nothing.
    #[cold]
    pub fn execute_health_check(
        &mut self,
        session: &mut Session,
        prepared: &PreparedRequest,
        request: Request<'_>,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let node = self.node;
        // Queuing a command and withholding its reply are steps of `execute`, which this path does not have.
        let is_plain = session.queue.is_none() && session.reply_mode == ReplyMode::On;
        let Some(command) = admissible(prepared, request).ok().filter(|_| is_plain) else {
            return Outcome::Parked;
        };
        if command.flags.has(Flag::ReportsHealth) {
            return match gates::check(Admission { node, session, command, request }, 0, None) {
                Verdict::Pass => {
                    let mut locks = LockSet::none(node.data().keyspace());
                    self.call(session, &mut locks, None, out).run_and_finish(command, request, None)
                }
                Verdict::Wait => Outcome::Parked,
                Verdict::Refuse(error) => self.refuse(session, Some(command), &error, out),
            };
        }
        // A sentinel ignores these errors, and repeats its request.
        // Its PING waits behind the request on the same connection, and without a reply it would start a failover.
        if matches!(command.full_name.as_str(), "info" | "publish")
            && session.info.is_sentinel()
            && !node.role().is_local_replica()
            && node.unresponsive_for(base::clock::monotonic()) > SENTINEL_WAIT_MAX
        {
            let error = CommandError::text("TRYAGAIN A slow command has locked the keyspace");
            return self.refuse(session, Some(command), &error, out);
        }
        Outcome::Parked
    }
}
