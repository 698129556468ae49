//! What `cluster-forward` makes of a command whose client would be sent to another node.

use super::worker::Worker;
use crate::args::Request;
use crate::blocking::Wait;
use crate::command::Registered;
use crate::context::Outcome;
use crate::error::CommandError;
use crate::forward::{Forward, Join, Part};
use crate::gates::Case;
use crate::session::{Blocked, Session};
use crate::slots::{all_named, crosses_databases};
use crate::{tracking, transaction};
use cluster::Redirect;
use keyspace::Slot;
use resp::reply::Writer;
use spec::Flag;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What stays where it was asked for: it concerns the connection, or sends keys by itself.
const STAYS: [Flag; 4] = [Flag::SendsKeys, Flag::AnswersByPush, Flag::Asking, Flag::Admin];

impl Worker<'_> {
    /// Passes a command on to whoever serves its keys, instead of telling its client where that is. `None` if the client is
    /// to be told.
    #[cold]
    pub(super) fn pass_on(
        &mut self,
        session: &mut Session,
        command: &'static Registered,
        request: Request<'_>,
        error: &CommandError,
        out: &mut Vec<u8>,
    ) -> Option<Outcome> {
        let CommandError::Redirect(redirect) = error else { return None };
        let stays =
            STAYS.iter().any(|flag| command.flags.has(*flag)) || command.full_name == "watch";
        // Nobody would tell a client that caches a key elsewhere when it changes, nor one that watches it.
        let is_bound = session.watched.is_some() || session.info.tracks(tracking::flag::ON);
        // What a script may do is asked where it runs, and there the login of this node stands for that of its client.
        let runs_script = command.flags.has(Flag::RunsScript)
            || session.queue.as_ref().is_some_and(|queue| queue.runs_script);
        let is_limited = runs_script && !session.info.login.is_free();
        let may_leave = !stays && !is_bound && !is_limited && !session.served;
        if !self.node.settings.cluster_forward.get() || !may_leave {
            return None;
        }
        let runs_queued = command.flags.has(Flag::RunsQueued);
        if runs_queued && session.queue.as_ref().is_some_and(|queue| queue.broken) {
            return Some(self.exec(session, command, request, out));
        }
        // A SELECT would stay with the connection to the other node, which many clients share.
        if runs_queued && crosses_databases(&Case { node: self.node, session, command, request }) {
            return None;
        }
        let is_elsewhere = !matches!(
            redirect,
            Redirect::CrossSlot | Redirect::NotServed | Redirect::Down | Redirect::OnlyReads
        );
        if session.queue.is_some() && !runs_queued {
            if !is_elsewhere {
                return None;
            }
            transaction::enqueue(session, command, request).ok()?;
            Writer::new(out, session.protocol).simple("QUEUED");
            return Some(Outcome::Done);
        }
        let (parts, join) = if is_elsewhere {
            (vec![self.whole(session, command, request)?], Join::Only)
        } else if *redirect == Redirect::CrossSlot && runs_queued {
            let text = self.crossing(session, command, request);
            return Some(self.refuse(session, Some(command), &CommandError::Text(text), out));
        } else if *redirect == Redirect::CrossSlot {
            split(command, request)?
        } else {
            return None;
        };
        let services = self.node.services()?;
        let waiting = session.wait(command.index, request, Wait::for_itself());
        services.forward(Forward { waiting: Arc::clone(&waiting), parts, join }).ok()?;
        if runs_queued {
            transaction::take_queue(session);
        }
        session.blocked = Some(Blocked::Keys(waiting));
        Some(Outcome::Blocked)
    }

    /// A command as it came, or a transaction with all that it has queued.
    fn whole(&self, session: &Session, command: &Registered, request: Request<'_>) -> Option<Part> {
        let case = Case { node: self.node, session, command, request };
        let Slot(slot) = all_named(&case).next().map(|(name, _)| Slot::of(name))?;
        let (mut bytes, mut skipped) = (Vec::new(), 0);
        if let Some(queue) = &session.queue {
            resp::command_into(&mut bytes, &[b"MULTI"]);
            for queued in &queue.requests {
                resp::command_into(&mut bytes, &self.with_text(queued.request()));
            }
            skipped = 1 + queue.requests.len();
        }
        resp::command_into(&mut bytes, &self.with_text(request));
        let blocks = skipped == 0 && command.flags.has(Flag::Blocking);
        Some(Part { slot, request: bytes, skipped, blocks })
    }

    /// The words of a request. A script that is known here by its digest may not be there: its text goes along.
    fn with_text<'a>(&self, request: Request<'a>) -> Vec<Cow<'a, [u8]>> {
        let mut words: Vec<_> = request.words().into_iter().map(Cow::Borrowed).collect();
        let is = |name: &[u8]| request.word(0).eq_ignore_ascii_case(name);
        let brings: Option<&[u8]> = if is(b"evalsha") {
            Some(b"EVAL")
        } else if is(b"evalsha_ro") {
            Some(b"EVAL_RO")
        } else {
            None
        };
        if let Some(name) = brings
            && let Some(text) = self.node.scripts.text(request.word(1))
        {
            words[0] = name.into();
            words[1] = text.into_vec().into();
        }
        words
    }

    /// Why a transaction does not run whose keys are in several slots.
    fn crossing(&self, session: &Session, command: &Registered, request: Request<'_>) -> String {
        let case = Case { node: self.node, session, command, request };
        let mut names = all_named(&case).map(|(name, _)| name);
        let first = names.next().unwrap_or_default();
        let other = names.find(|name| Slot::of(name) != Slot::of(first)).unwrap_or_default();
        format!(
            "CROSSSLOT A transaction has the keys of one slot: '{}' and '{}' are in two. Give them one hash tag",
            first.escape_ascii(),
            other.escape_ascii()
        )
    }
}

/// Takes a command apart whose keys have nothing to do with each other.
fn split(command: &Registered, request: Request<'_>) -> Option<(Vec<Part>, Join)> {
    let width = match command.full_name.as_str() {
        "mget" | "del" | "unlink" | "exists" | "touch" => 1,
        "mset" => 2,
        _ => return None,
    };
    if !(request.len() - 1).is_multiple_of(width) {
        return None;
    }
    let mut slots: BTreeMap<Slot, (Vec<&[u8]>, Vec<usize>)> = BTreeMap::new();
    for (place, at) in (1..request.len()).step_by(width).enumerate() {
        let slot = slots.entry(Slot::of(request.word(at)));
        let (words, places) = slot.or_insert_with(|| (vec![request.word(0)], Vec::new()));
        words.extend((at..at + width).map(|at| request.word(at)));
        places.push(place);
    }
    let (mut parts, mut all_places) = (Vec::new(), Vec::new());
    for (Slot(slot), (words, places)) in slots {
        let mut bytes = Vec::new();
        resp::command_into(&mut bytes, &words);
        parts.push(Part { slot, request: bytes, skipped: 0, blocks: false });
        all_places.push(places);
    }
    let join = match command.full_name.as_str() {
        "mget" => Join::Places(all_places),
        "mset" => Join::Agreed,
        _ => Join::Sum,
    };
    Some((parts, join))
}
