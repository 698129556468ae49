//! The sentinel of a node: either Redoubt or the model of Redis Sentinel.

use crate::redis_sentinel::RedisSentinel;
use crate::setup::{GROUP, SENTINEL_PORT};
use base::random::Random;
use base::{HostPort, Millis, RunId};
use sentinel::{
    Action, ClientId, Config, LinkId, Options, Reply, ScriptEnd, ScriptId, Sentinel, ServerInfo,
};

/// A sentinel.
#[derive(Debug)]
pub(crate) enum Machine {
    Redoubt(Box<Sentinel>),
    Redis(Box<RedisSentinel>),
}

impl Machine {
    pub(crate) fn redoubt(
        config: Config,
        keeps_lease: bool,
        random: Random,
        now: Millis,
    ) -> Machine {
        let options = Options { config, port: SENTINEL_PORT, keeps_lease, ..Options::default() };
        Machine::Redoubt(Box::new(Sentinel::new(options, random, now)))
    }

    /// Returns the Redoubt state machine, if this is one.
    pub(crate) fn as_redoubt(&self) -> Option<&Sentinel> {
        match self {
            Machine::Redoubt(machine) => Some(machine),
            Machine::Redis(_) => None,
        }
    }

    pub(crate) fn id(&self) -> RunId {
        match self {
            Machine::Redoubt(machine) => machine.my_id(),
            Machine::Redis(redis) => redis.id(),
        }
    }

    /// Returns the primary that the sentinel reports, and its config epoch.
    pub(crate) fn primary(&self) -> Option<(HostPort, u64)> {
        match self {
            Machine::Redoubt(machine) => machine.primary_of(GROUP),
            Machine::Redis(redis) => Some(redis.primary()),
        }
    }

    pub(crate) fn config(&self) -> Config {
        match self {
            Machine::Redoubt(machine) => machine.config(),
            Machine::Redis(redis) => redis.config(),
        }
    }

    pub(crate) fn is_failing_over(&self) -> bool {
        match self {
            Machine::Redoubt(machine) => machine.failover_in_progress(GROUP),
            Machine::Redis(redis) => redis.is_failing_over(),
        }
    }

    pub(crate) fn poll_action(&mut self) -> Option<Action> {
        match self {
            Machine::Redoubt(machine) => machine.poll_action(),
            Machine::Redis(redis) => redis.poll_action(),
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Millis> {
        match self {
            Machine::Redoubt(machine) => machine.poll_timeout(),
            Machine::Redis(redis) => Some(redis.poll_timeout()),
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Millis) {
        match self {
            Machine::Redoubt(machine) => machine.handle_timeout(now),
            Machine::Redis(redis) => redis.handle_timeout(now),
        }
    }

    pub(crate) fn handle_connected(&mut self, now: Millis, link: LinkId, host: &str) {
        match self {
            Machine::Redoubt(machine) => machine.handle_connected(now, link, host),
            Machine::Redis(redis) => redis.handle_connected(now, link),
        }
    }

    /// Handles a closed connection. `refused` means that no process was listening.
    pub(crate) fn handle_closed(&mut self, now: Millis, link: LinkId, refused: bool) {
        match self {
            Machine::Redoubt(machine) if refused => machine.handle_refused(now, link),
            Machine::Redoubt(machine) => machine.handle_closed(now, link),
            Machine::Redis(redis) => redis.handle_closed(link),
        }
    }

    pub(crate) fn handle_reply(&mut self, now: Millis, link: LinkId, reply: &Reply) {
        match self {
            Machine::Redoubt(machine) => machine.handle_reply(now, link, reply),
            Machine::Redis(redis) => redis.handle_reply(now, link, reply),
        }
    }

    pub(crate) fn handle_command(&mut self, now: Millis, client: ClientId, args: &[Vec<u8>]) {
        match self {
            Machine::Redoubt(machine) => {
                machine.handle_command(now, client, args, &ServerInfo::default());
            }
            Machine::Redis(redis) => redis.handle_command(now, client, args),
        }
    }

    pub(crate) fn handle_persist_failed(&mut self, now: Millis) {
        if let Machine::Redoubt(machine) = self {
            machine.handle_persist_failed(now);
        }
    }

    /// Reports that a script has finished successfully.
    pub(crate) fn handle_script_done(&mut self, now: Millis, script: ScriptId) {
        if let Machine::Redoubt(machine) = self {
            machine.handle_script_ended(now, script, ScriptEnd { code: 0, signal: 0 });
        }
    }
}
