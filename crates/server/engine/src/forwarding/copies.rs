//! A read-only command with keys in several slots, such as SUNION.
//!
//! The values are fetched with DUMP, and restored on a staging node, where the command's own handler runs. Each value is
//! that of one instant, but the instants differ.

use super::operation::{Operation, Round, StagingNode, Step};
use super::part::{Destination, LinkKind, Part, Reply, Route, take_error};
use crate::args::OwnedRequest;
use crate::budget::reply_later;
use crate::connections::session::Session;
use crate::error::CommandError;
use crate::gates::{self, Admission};
use crate::pipeline::{Worker, prepare};
use keyspace::{DbId, Slot};
use resp::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) struct OnCopies {
    keys: BTreeSet<Vec<u8>>,
}

impl OnCopies {
    /// # Errors
    /// Returns the error for a user who may not run DUMP on the keys, and so may not receive their contents.
    pub(crate) fn new(case: &Admission<'_>) -> Result<OnCopies, CommandError> {
        let keys: BTreeSet<Vec<u8>> =
            case.command.keys(case.request).map(|(_, key)| key.to_vec()).collect();
        for key in &keys {
            let dump = OwnedRequest::from_arguments([&b"dump"[..], key]);
            if let Some(command) = case.node.table().resolve(dump.request()) {
                gates::check_permissions_of(&Admission {
                    command,
                    request: dump.request(),
                    ..*case
                })?;
            }
        }
        Ok(OnCopies { keys })
    }
}

impl Operation for OnCopies {
    fn parts(&mut self, _round: &Round<'_>) -> Vec<Part> {
        let part = |key: &Vec<u8>| Part {
            route: Route::new(Destination::Slot(Slot::of(key).0), LinkKind::Shared),
            request: resp::command(&[b"DUMP", &key[..]]),
        };
        self.keys.iter().map(part).collect()
    }

    fn combine(&mut self, round: &Round<'_>, mut replies: Vec<Reply>) -> Step {
        if let Some(error) = take_error(&mut replies) {
            return Step::Done(error);
        }
        let StagingNode { node: staging, stats } =
            round.staging.get_or_init(|| StagingNode::new(round.node));
        let Some(mut worker) = Worker::with_stats(staging, || Arc::clone(stats)) else {
            return Step::Done(Reply(CommandError::Internal.reply()));
        };
        let mut session = Session::internal(staging);
        // As in a transaction, the slots are not checked.
        (session.protocol, session.executing) = (round.waiting.protocol, true);
        let mut run = |request: &OwnedRequest| {
            let request = request.request();
            let mut reply = Vec::new();
            worker.enter();
            worker.execute(&mut session, &prepare(staging.table(), request), request, &mut reply);
            worker.leave();
            Reply(reply)
        };
        let failure = self.keys.iter().zip(replies).find_map(|(key, reply)| {
            let Value::Bulk(payload) = reply.value() else { return None };
            let restore = OwnedRequest::from_arguments([&b"restore"[..], key, b"0", &payload]);
            Some(run(&restore)).filter(Reply::is_error)
        });
        let reply = failure.unwrap_or_else(|| run(&round.waiting.request));
        staging.data().keyspace().each_shard(|_, shard| drop(shard.clear(DbId::ZERO)));
        Step::Done(Reply(reply_later(round.node, round.waiting, |_, out| {
            out.raw(&reply.0);
            Ok(())
        })))
    }

    fn needs_staging_node(&self) -> bool {
        true
    }
}
