//! Changes the placement rules of this node, on a thread that scans the keys while commands continue.

use super::shared::Shared;
use super::unsaved;
use ::cluster::{Routes, RulesRefusal};
use base::thread::{self, OnPanic};
use base::{Millis, Offset, clock};
use engine::CommandError;
use engine::connections::blocking::Waiter;
use engine::connections::mailbox::Answer;
use engine::data::slots::{MovingKeys, quoted};
use placement::Rules;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The interval at which the thread tries to get exclusive access.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
/// The interval at which a node tries to take the rules of another one. It is below the shortest timeout of a handshake.
const INHERIT_INTERVAL: Millis = Millis(200);
/// The interval after rules that this release cannot parse.
const INVALID_INTERVAL: Millis = Millis(60_000);

/// The reason for a change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Check,
    Set,
    /// The rules are those of this node's primary, or of the cluster that it joins.
    Inherit,
}

#[derive(Debug, thiserror::Error)]
enum ChangeError {
    #[error(transparent)]
    Refused(#[from] RulesRefusal),
    #[error("the key '{}' would move to another slot. Delete the keys that the rules affect, or choose other rules", quoted(.0))]
    Moves(Vec<u8>),
    #[error("another change is in progress. Try again")]
    Busy,
    #[error("its thread cannot be started: {0}")]
    Thread(std::io::Error),
}

/// Starts the check or change that a client has requested, and replies when it has ended.
pub(super) fn request(shared: &Arc<Shared>, waiting: Arc<Waiter>, rules: Rules, only_checks: bool) {
    let reply = move |shared: &Shared, result: Result<(), ChangeError>| {
        let result = result
            .map_err(|error| format!("ERR Cannot change the placement rules: {error}"))
            .and_then(|()| shared.save().map_err(|error| unsaved(&error)));
        let reply =
            result.map_or_else(|text| CommandError::Text(text).reply(), |()| b"+OK\r\n".to_vec());
        if waiting.claim() {
            let loops = shared.node.connections().loops();
            loops.answer(Arc::clone(&waiting), Answer::Served(reply), Offset(0));
        }
    };
    let purpose = if only_checks { Purpose::Check } else { Purpose::Set };
    if let Err(error) = start(shared, rules, purpose, reply.clone()) {
        reply(shared, Err(error));
    }
}

/// The bus thread's part: starts the changes that no client requests.
#[derive(Debug, Default)]
pub(super) struct Inheritance {
    next_attempt: Millis,
}

impl Inheritance {
    pub(super) fn poll(&mut self, shared: &Arc<Shared>, now: Millis) {
        if now < self.next_attempt || shared.is_changing_rules.load(Ordering::Acquire) {
            return;
        }
        let Some(text) = shared.machine.lock().inherited_rules().map(str::to_owned) else { return };
        self.next_attempt = now + INHERIT_INTERVAL;
        let warn = |error: &dyn std::error::Error| {
            tracing::warn!("Cannot take the placement rules of the cluster: {error}");
        };
        let started = Rules::parse(&text).map(|rules| {
            start(shared, rules, Purpose::Inherit, move |_, result| {
                result.unwrap_or_else(|error| warn(&error));
            })
        });
        match started {
            Ok(result) => result.unwrap_or_else(|error| warn(&error)),
            Err(error) => {
                warn(&error);
                self.next_attempt = now + INVALID_INTERVAL;
            }
        }
    }
}

/// Starts the thread for one change, which passes the result to `finish`.
fn start(
    shared: &Arc<Shared>,
    rules: Rules,
    purpose: Purpose,
    finish: impl FnOnce(&Shared, Result<(), ChangeError>) + Send + 'static,
) -> Result<(), ChangeError> {
    if shared.is_changing_rules.swap(true, Ordering::AcqRel) {
        return Err(ChangeError::Busy);
    }
    let of_thread = Arc::clone(shared);
    let body = move || {
        let result = of_thread.change_rules(&rules, purpose);
        of_thread.is_changing_rules.store(false, Ordering::Release);
        finish(&of_thread, result);
    };
    thread::spawn("placement", OnPanic::ExitProcess, body).map(drop).map_err(|error| {
        shared.is_changing_rules.store(false, Ordering::Release);
        ChangeError::Thread(error)
    })
}

impl Shared {
    fn change_rules(&self, rules: &Rules, purpose: Purpose) -> Result<(), ChangeError> {
        if !self.may_switch(rules, purpose)? {
            return Ok(());
        }
        let keys = MovingKeys::search(&self.node, rules);
        let check_keys = || match keys.found() {
            Some(key) if self.machine.lock().is_primary() => Err(ChangeError::Moves(key)),
            _ => Ok(()),
        };
        if purpose == Purpose::Inherit && check_keys().is_err() {
            self.machine.lock().decline_rules();
        }
        check_keys()?;
        if purpose == Purpose::Check {
            return Ok(());
        }
        let exclusive = loop {
            match self.node.exclusive_when_quick() {
                Some(exclusive) => break exclusive,
                None => std::thread::sleep(RETRY_INTERVAL),
            }
        };
        check_keys()?;
        if self.may_switch(rules, purpose)? {
            keys.install(&exclusive);
            self.machine.lock().switch_rules(clock::monotonic(), rules.clone());
            self.node.change_routes(&exclusive, self.routes_with_current_rules());
            self.wake.wake();
        }
        Ok(())
    }

    /// Returns the server's routing table with the rules of the state machine, whose other changes may not be saved yet.
    fn routes_with_current_rules(&self) -> Routes {
        let Routes { rules, previous_rules, .. } = self.machine.lock().desired_role().routes;
        Routes { rules, previous_rules, ..Routes::clone(&self.node.data().slots().routes()) }
    }

    /// Returns whether the node still has to switch to `rules`.
    fn may_switch(&self, rules: &Rules, purpose: Purpose) -> Result<bool, RulesRefusal> {
        let machine = self.machine.lock();
        if purpose == Purpose::Inherit {
            return Ok(machine.inherited_rules() == Some(rules.as_str()));
        }
        machine.check_rules(rules, self.node.services().peering().is_some())?;
        Ok(machine.rules() != rules)
    }
}
