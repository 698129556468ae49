//! A client that writes continuously, and repeats a command that a read-only side has rejected.
//!
//! Each command is one write of the [`Writer`], so the client can move to another server in the middle of a round.

use super::super::families::{Family, TAGS};
use super::super::writer::{Router, expand};
use super::LIMIT_MS;
use harness::failure::Outcome;
use harness::writer::{Attempt, Pace, Writer};

/// The pause after each command, which limits the amount of data.
const PACE: Pace = Pace::every(1);

pub struct Traffic {
    round: Round,
    port: u16,
    /// The number of commands that earlier writers have completed.
    completed: u64,
    writer: Option<Writer>,
}

/// The commands of one round of writes, each with its hash tag.
#[derive(Clone)]
struct Round(Vec<(&'static str, &'static str)>);

impl Round {
    fn len(&self) -> u64 {
        self.0.len() as u64
    }

    /// Sends the command at `position` in the sequence of all rounds.
    fn send(&self, router: &mut Router, position: u64) -> Outcome {
        let (line, tag) = self.0[usize::try_from(position % self.len())?];
        router.send(&[expand(line, tag, position / self.len() + 1)]).map(drop)
    }
}

impl Traffic {
    pub fn start(port: u16, families: &[&Family]) -> Traffic {
        let lines = || families.iter().flat_map(|family| family.write);
        let commands = TAGS.into_iter().flat_map(|tag| lines().map(move |line| (*line, tag)));
        let round = Round(commands.collect());
        let mut traffic = Traffic { round, port, completed: 0, writer: None };
        traffic.resume();
        traffic
    }

    /// Runs `change` while no command is in flight, and then writes to the port that it returns.
    pub fn hold(&mut self, change: impl FnOnce() -> Outcome<u16>) -> Outcome {
        self.suspend()?;
        self.port = change()?;
        self.resume();
        self.await_writes()
    }

    /// Waits for a complete round of writes.
    pub fn await_writes(&self) -> Outcome {
        let commands = 2 * self.round.len();
        self.writer.iter().try_for_each(|writer| writer.await_writes(commands, LIMIT_MS))
    }

    /// Completes the current round, because the reference repeats only complete ones. Returns the number of rounds.
    pub fn finish(mut self) -> Outcome<u64> {
        self.suspend()?;
        let rounds = self.completed.div_ceil(self.round.len());
        let mut router = Router::new(self.port);
        for position in self.completed..rounds * self.round.len() {
            self.round.send(&mut router, position)?;
        }
        Ok(rounds)
    }

    fn resume(&mut self) {
        let round = self.round.clone();
        let first = self.completed;
        let mut router = Router::new(self.port);
        self.writer = Some(Writer::start(PACE, move |acknowledged| {
            match round.send(&mut router, first + acknowledged) {
                Err(failure) if failure.to_string().contains("NOREPLICAS") => {
                    Ok(Attempt::Failed(failure.to_string()))
                }
                result => result.map(|()| Attempt::Acknowledged),
            }
        }));
    }

    fn suspend(&mut self) -> Outcome {
        if let Some(writer) = self.writer.take() {
            self.completed += writer.stop()?.acknowledged();
        }
        Ok(())
    }
}
