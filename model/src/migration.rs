//! The model of slot migrations between two lossless shards, with the production ledger (`cluster::Ledger`).
//!
//! A shard is a log whose uncommitted records can be lost in a failover, which also ends its connections. The steps
//! follow `server::cluster::mover::lossless` and `LOSSLESS ACQUIRE`. Questions and answers can be late, repeated or lost.

use base::RunId;
use cluster::{Import, Ledger, SlotSet};
use stateright::{Model, Property};
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

pub const ONE_OWNER: &str = "a slot has at most one owner";
const HAS_WRITES: &str = "a shard retains each slot, and its owner has all acknowledged writes";

/// The number of slots. The first shard starts with all of them.
const SLOTS: usize = 2;

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// The source queries the target before its release is committed.
    QueryBeforeCommit,
    /// The target refuses an import, but can still acquire it.
    RefusalNotFinal,
    /// The target forgets all earlier imports of a source.
    ForgetOpenImports,
}

/// The maximum numbers of events in a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Bounds {
    pub migrations: u8,
    pub failovers: u8,
    pub writes: u8,
}

/// The state of a shard after an entry of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Record {
    ledger: Ledger,
    /// The ledger as text, for hashing.
    text: String,
    /// The number of writes to each slot that the shard has, staged or not.
    writes: [u8; SLOTS],
}

impl Hash for Record {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (&self.text, self.writes).hash(hasher);
    }
}

/// The name and the slot of a migration.
type Migration = (RunId, usize);

/// `LOSSLESS ACQUIRE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Question {
    source: usize,
    tenure: u8,
    name: RunId,
    sequence: u64,
    concluded_below: u64,
    /// The question is on the connection that has carried the keys.
    is_first: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Shard {
    /// The last committed record, followed by those that are not committed.
    log: Vec<Arc<Record>>,
    tenure: u8,
    /// The migration whose keys this primary has copied, and whose slot it has not released yet.
    holding: Option<Migration>,
    /// The migrations whose first connection this primary has opened.
    connected: BTreeSet<RunId>,
    /// The migrations whose keys have arrived at this primary.
    arrived: BTreeSet<Migration>,
    /// The answers that wait for the commit.
    held: BTreeSet<(Question, bool)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    shards: [Shard; 2],
    questions: BTreeSet<Question>,
    /// The answers, which are true if the target has acquired the slot.
    answers: BTreeSet<(Question, bool)>,
    acknowledged: [u8; SLOTS],
    remaining: Bounds,
}

/// A step. Its first number is the index of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Write(usize, usize),
    Commit(usize),
    /// The new primary has this many records.
    FailOver(usize, usize),
    Copy(usize, usize),
    Release(usize),
    /// The source queries the target about the export with this index.
    Query(usize, usize),
    Answer(Question),
    Conclude(Question, bool),
}

#[derive(Debug)]
pub struct MigrationModel {
    pub bounds: Bounds,
    pub mutation: Option<Mutation>,
}

fn id(number: usize) -> RunId {
    RunId::parse(format!("{number:040}").as_bytes()).expect("an ID has 40 digits")
}

fn only(slot: usize) -> SlotSet {
    [slot as u16].into_iter().collect()
}

impl Record {
    fn new(ledger: Ledger, writes: [u8; SLOTS]) -> Arc<Record> {
        Arc::new(Record { text: ledger.to_string(), ledger, writes })
    }

    fn owns(&self, slot: usize) -> bool {
        self.ledger.owned.contains(slot as u16)
    }

    fn retains(&self, slot: usize) -> bool {
        self.owns(slot) || self.ledger.exports.iter().any(|one| one.slots.contains(slot as u16))
    }
}

impl Shard {
    fn last(&self) -> Arc<Record> {
        Arc::clone(&self.log[self.log.len() - 1])
    }

    fn append(&mut self, ledger: Ledger) {
        self.log.push(Record::new(ledger, self.last().writes));
    }

    fn set_writes(&mut self, slot: usize, count: u8) {
        let mut record = Arc::unwrap_or_clone(self.last());
        record.writes[slot] = count;
        self.log.push(Arc::new(record));
    }
}

impl Model for MigrationModel {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let shard = |index, slots: u16| Shard {
            log: vec![Record::new(Ledger::new(id(index), (0..slots).collect()), [0; SLOTS])],
            tenure: 0,
            holding: None,
            connected: BTreeSet::new(),
            arrived: BTreeSet::new(),
            held: BTreeSet::new(),
        };
        let (questions, answers, acknowledged) = Default::default();
        let shards = [shard(0, SLOTS as u16), shard(1, 0)];
        vec![State { shards, questions, answers, acknowledged, remaining: self.bounds }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let Bounds { migrations, failovers, writes } = state.remaining;
        for (index, shard) in state.shards.iter().enumerate() {
            let last = shard.last();
            let is_committed = shard.log.len() == 1;
            for slot in (0..SLOTS).filter(|&slot| last.owns(slot)) {
                let is_held = shard.holding.is_some_and(|(_, held)| held == slot);
                steps.extend((writes > 0 && !is_held).then_some(Step::Write(index, slot)));
                let may_copy = migrations > 0 && shard.holding.is_none();
                steps.extend(may_copy.then_some(Step::Copy(index, slot)));
            }
            steps.extend((!is_committed).then_some(Step::Commit(index)));
            steps.extend(shard.holding.map(|_| Step::Release(index)));
            if failovers > 0 {
                steps.extend((1..=shard.log.len()).map(|len| Step::FailOver(index, len)));
            }
            if is_committed || self.mutation == Some(Mutation::QueryBeforeCommit) {
                steps.extend((0..last.ledger.exports.len()).map(|at| Step::Query(index, at)));
            }
        }
        steps.extend(state.questions.iter().copied().map(Step::Answer));
        steps
            .extend(state.answers.iter().map(|&(question, is_so)| Step::Conclude(question, is_so)));
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::Write(index, slot) => {
                state.remaining.writes -= 1;
                let shard = &mut state.shards[index];
                shard.set_writes(slot, shard.last().writes[slot] + 1);
            }
            Step::Commit(index) => state.commit(index),
            Step::FailOver(index, len) => {
                state.remaining.failovers -= 1;
                let shard = &mut state.shards[index];
                shard.log.truncate(len);
                shard.tenure += 1;
                (shard.holding, shard.connected, shard.arrived, shard.held) = Default::default();
            }
            Step::Copy(index, slot) => state.copy(index, slot)?,
            Step::Release(index) => {
                let shard = &mut state.shards[index];
                let (name, slot) = shard.holding.take()?;
                let target = id(1 - index);
                shard.append(shard.last().ledger.released(name, target, target, &only(slot))?);
            }
            Step::Query(source, at) => {
                let shard = &mut state.shards[source];
                let ledger = &shard.last().ledger;
                let tenure = shard.tenure;
                let name = ledger.exports[at].name;
                let sequence = ledger.exports[at].sequence;
                let concluded_below = ledger.concluded_below();
                let is_first = shard.connected.remove(&name);
                let question =
                    Question { source, tenure, name, sequence, concluded_below, is_first };
                state.questions.insert(question);
            }
            Step::Answer(question) => self.answer(&mut state, question),
            Step::Conclude(Question { source, name, .. }, is_acquired) => {
                let shard = &mut state.shards[source];
                shard.append(shard.last().ledger.concluded(name, is_acquired));
            }
        }
        state.release_answers();
        Some(state)
    }

    fn properties(&self) -> Vec<Property<MigrationModel>> {
        vec![
            Property::always(ONE_OWNER, |_, state: &State| {
                (0..SLOTS).all(|slot| !state.shards.iter().all(|shard| shard.log[0].owns(slot)))
            }),
            Property::always(HAS_WRITES, |_, state: &State| {
                let records = || state.shards.iter().map(|shard| &shard.log[0]);
                (0..SLOTS).all(|slot| {
                    let mut owners = records().filter(|record| record.owns(slot));
                    records().any(|record| record.retains(slot))
                        && owners.all(|record| record.writes[slot] == state.acknowledged[slot])
                })
            }),
            Property::sometimes("a slot moves with its writes", |_, state: &State| {
                let source = &state.shards[0].log[0];
                let target = &state.shards[1].log[0];
                target.owns(0) && target.writes[0] > 0 && !source.retains(0)
            }),
        ]
    }
}

impl MigrationModel {
    fn answer(&self, state: &mut State, question: Question) {
        let Question { source, name, sequence, mut concluded_below, is_first, .. } = question;
        let target = &mut state.shards[1 - source];
        let arrived = target.arrived.iter().copied().find(|migration| migration.0 == name);
        if let Some((_, slot)) = arrived.filter(|_| is_first) {
            if self.mutation == Some(Mutation::ForgetOpenImports) {
                concluded_below = sequence;
            }
            let import = Import { name, sequence, source: id(source) };
            target.append(target.last().ledger.acquired(import, concluded_below, &only(slot)));
        }
        if is_first || self.mutation != Some(Mutation::RefusalNotFinal) {
            target.arrived.retain(|migration| migration.0 != name);
        }
        target.held.insert((question, target.last().ledger.has_imported(name)));
    }
}

impl State {
    fn commit(&mut self, index: usize) {
        let log = &mut self.shards[index].log;
        log.remove(0);
        for slot in (0..SLOTS).filter(|&slot| log[0].owns(slot)) {
            self.acknowledged[slot] = self.acknowledged[slot].max(log[0].writes[slot]);
        }
    }

    /// Copies the keys of a slot, unless the target must retain keys of it or is already importing it.
    fn copy(&mut self, index: usize, slot: usize) -> Option<()> {
        let migration = (id(10 + usize::from(self.remaining.migrations)), slot);
        self.remaining.migrations -= 1;
        let source = &mut self.shards[index];
        source.holding = Some(migration);
        source.connected.insert(migration.0);
        let count = source.last().writes[slot];
        let target = &mut self.shards[1 - index];
        let last = target.last();
        let is_importing = target.arrived.iter().any(|other| other.1 == slot);
        if last.owns(slot) || last.retains(slot) && last.writes[slot] > 0 || is_importing {
            return None;
        }
        target.arrived.insert(migration);
        if last.writes[slot] != count {
            target.set_writes(slot, count);
        }
        Some(())
    }

    /// Sends the answers of shards whose logs are committed, and drops those that no source waits for.
    fn release_answers(&mut self) {
        for shard in self.shards.iter_mut().filter(|shard| shard.log.len() == 1) {
            self.answers.append(&mut shard.held);
        }
        self.answers.retain(|(question, _)| {
            let source = &self.shards[question.source];
            source.tenure == question.tenure && source.last().ledger.export(question.name).is_some()
        });
    }
}
