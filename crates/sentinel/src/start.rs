//! What a server that is its own sentinel asks before it serves: who is the primary, and does anybody
//! hold more?
//!
//! It asks all sentinels that it knows of its group. If they name another primary it follows that
//! one, whatever its file says. If they name this server, it first compares its data with what the
//! replicas hold: should one of them hold more (this server was killed and comes back before anyone
//! noticed), it stays away, deaf, until the sentinels have elected another. Stock serves at once and
//! its replicas are emptied. So does this server if somebody has restored a backup.
//! Should the sentinels take it for dead already, it waits for what they are about to do: what it took meanwhile would be
//! lost.
//!
//! The driver calls [`Start::next`] and does what the step says, until that is a verdict. Questions
//! are asked in rounds, one after the other, and only those on whose answers the round depends:
//! [`Start::conclude`] reads from the top what has been answered, and stops at what has not.

pub(crate) mod answers;
#[cfg(test)]
mod tests;

use crate::action::Reply;
use crate::failover::NO_REPLICA_RETRY_MS;
use answers::{Holding, Row, View, address_of, field, rows};
use base::{HostPort, Millis, Offset, RunId};
use std::collections::{BTreeMap, VecDeque};

/// How long a driver waits for a connection, and then for an answer.
pub const ANSWER_MAX: Millis = Millis(300);
/// How long peers that do not answer are waited for before they are taken to be gone.
const SILENCE_MAX: Millis = Millis(3_000);
/// Between two rounds of questions.
const ROUND_PAUSE: Millis = Millis(50);
/// So much of the time between two steps counts, of which a question takes twice [`ANSWER_MAX`] at most. When a clock jumps, or
/// the host was asleep, nobody had as long to answer or to elect somebody as it shows.
const STEP_MAX: Millis = Millis(700);
/// How much longer sentinels are given that are enough to elect somebody, and want to: time for two more tries. A replica that
/// they find unfit, since it has long been without its primary, they take once they have seen that this server holds less.
const ELECTION_MAX: Millis = Millis(3 * NO_REPLICA_RETRY_MS);
/// Between two lines in the log while a fuller peer keeps this server away.
const SAY_EVERY: Millis = Millis(5_000);

/// What a data set says of itself before it is loaded.
#[derive(Clone, Debug, Default)]
pub struct Head {
    /// The history it belongs to and its offset there.
    pub history: Option<(RunId, Offset)>,
    /// Whether it holds keys.
    pub has_keys: bool,
    /// Somebody has put it there, and wants it whatever others hold.
    pub is_restored: bool,
}

/// What a server is to start as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// What its configuration says.
    AsConfigured,
    /// The primary.
    Primary,
    /// A replica.
    Follow(HostPort),
}

/// Who is asked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// The sentinel beside this server.
    OwnSentinel,
    /// Another one.
    Sentinel(HostPort),
    /// Another server.
    Server(HostPort),
}

/// A command, and whom it is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    /// Who is asked.
    pub to: Peer,
    /// The command and its arguments.
    pub words: Vec<String>,
}

/// What the driver is to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask, and give the answer to [`Start::handle_answer`].
    Ask(Question),
    /// Find out whether this address is the server's own, and tell [`Start::handle_own`].
    LookUp(HostPort),
    /// Log a warning.
    Warn(String),
    /// Do nothing before this time.
    Wait(Millis),
    /// Start as this.
    Begin(Verdict),
}

/// What one round of questions says.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Round {
    /// What to start as, and what the log is to say of it.
    Settled(Verdict, Option<String>),
    /// This peer holds more, and may be promoted. The sentinels, whose configuration is of this
    /// epoch, are given so long to do it; and longer if enough of them take this server for dead.
    Fuller { peer: HostPort, epoch: u64, patience: Millis, is_missed: bool },
    /// Somebody does not answer.
    Silence,
    /// Sentinels may be electing another primary.
    Missed,
    /// Our own sentinel does not answer.
    Unasked,
}

/// Why a round's answers are not read to their end.
enum Stop {
    /// This must be done first.
    Missing(Step),
    /// It is clear already what they say.
    Over(Round),
}

/// A fuller peer keeps this server away.
#[derive(Debug)]
struct Away {
    /// Each that has, and since when: one that is heard of late can be elected only from then on.
    since: BTreeMap<HostPort, Millis>,
    epoch: u64,
    patience: Millis,
    /// Enough sentinels for an election have taken this server for dead.
    was_missed: bool,
    said: Millis,
}

/// The questions of one start, and what came of them.
#[derive(Debug)]
pub struct Start {
    head: Head,
    group: (RunId, u64),
    configured: Option<HostPort>,
    /// The answers of this round; `None` for those that did not come.
    answers: BTreeMap<Question, Option<Reply>>,
    /// The addresses that were looked up in this round, and whether they are our own.
    own: BTreeMap<HostPort, bool>,
    next_round: Millis,
    last_step: Millis,
    /// How long the rounds have gone on.
    waited: Millis,
    /// Since when somebody has not answered.
    silent_since: Option<Millis>,
    away: Option<Away>,
    warnings: VecDeque<String>,
    verdict: Option<Verdict>,
}

impl Start {
    /// The start of a server whose data says `head` of itself and belongs to the replica group `group`, with
    /// the newest epoch that the server has seen of that; its file says to follow `configured`.
    pub fn new(head: Head, group: (RunId, u64), configured: Option<HostPort>) -> Start {
        Start {
            head,
            group,
            configured,
            answers: BTreeMap::new(),
            own: BTreeMap::new(),
            next_round: Millis(0),
            last_step: Millis(0),
            waited: Millis(0),
            silent_since: None,
            away: None,
            warnings: VecDeque::new(),
            verdict: None,
        }
    }

    /// What to do now. The same again until that is done.
    pub fn next(&mut self, now: Millis) -> Step {
        self.waited = self.waited + now.since(self.last_step).min(STEP_MAX);
        self.last_step = now;
        if self.verdict.is_none() && now >= self.next_round {
            let round = match self.conclude() {
                Ok(round) | Err(Stop::Over(round)) => round,
                Err(Stop::Missing(step)) => return step,
            };
            self.answers.clear();
            self.own.clear();
            self.next_round = now + ROUND_PAUSE;
            self.verdict = self.decide(self.waited, round);
        }
        if let Some(text) = self.warnings.pop_front() {
            return Step::Warn(text);
        }
        self.verdict.clone().map_or(Step::Wait(self.next_round), Step::Begin)
    }

    /// What was answered, `None` if nothing was in [`ANSWER_MAX`].
    pub fn handle_answer(&mut self, question: Question, answer: Option<Reply>) {
        self.answers.insert(question, answer);
    }

    /// Whether an address is this server's own.
    pub fn handle_own(&mut self, address: HostPort, is_own: bool) {
        self.own.insert(address, is_own);
    }

    /// What this round's answers say.
    fn conclude(&self) -> Result<Round, Stop> {
        let groups = self.ask_rows(&["SENTINEL", "MASTERS"])?;
        let Some(group) = self.group_of(&groups)? else {
            let warning = (!groups.is_empty()).then(|| {
                format!(
                    "This server's sentinel watches {} groups, and none of them knows this server: \
                     the configuration decides",
                    groups.len()
                )
            });
            return Ok(Round::Settled(Verdict::AsConfigured, warning));
        };
        let name = field(group, "name").unwrap_or_default();
        // First, for a replica that was elected meanwhile is none any more, and would not be asked.
        let replicas = self.ask_rows(&["SENTINEL", "REPLICAS", name])?;
        let others = self.ask_rows(&["SENTINEL", "SENTINELS", name])?;
        let others: Vec<_> = others.iter().filter_map(address_of).map(Peer::Sentinel).collect();
        let (mut views, mut missing) = (Vec::new(), 0);
        let one_more_is_a_majority = others.len().div_ceil(2).max(1);
        for sentinel in [Peer::OwnSentinel].into_iter().chain(others) {
            // Our own one has heard nothing of this server yet.
            let is_other = sentinel != Peer::OwnSentinel;
            let answer = self.ask(sentinel, &["SENTINEL", "MASTER", name])?;
            let view = answer.and_then(answers::row).and_then(|row| View::read(&row));
            missing += usize::from(is_other && view.as_ref().is_some_and(|view| view.misses_it));
            views.extend(view);
        }
        let is_missed = missing >= one_more_is_a_majority && !self.head.is_restored;
        let Some(best) = views.into_iter().max_by_key(|view| (view.epoch, !view.may_be_old)) else {
            return Ok(Round::Unasked);
        };
        if !self.is_own(&best.primary)? {
            return Ok(Round::Settled(Verdict::Follow(best.primary), None));
        }
        if best.may_be_old {
            return Ok(Round::Missed);
        }
        let mut peers = Vec::new();
        for address in replicas.iter().filter_map(address_of) {
            if !self.is_own(&address)? {
                let answer = self.ask(Peer::Server(address.clone()), &["INFO"])?;
                peers.push((address, answer.and_then(Holding::read)));
            }
        }
        // One that has not had the data yet is not elected in its place.
        let can_replace = |held: &Holding| {
            held.priority != 0
                && (held.keys > 0 || !self.head.has_keys)
                && self.head.history.is_none_or(|(replid, _)| {
                    held.replids.contains(&replid)
                        || held.group.is_some_and(|(id, _)| id == self.group.0)
                })
        };
        let can_be_replaced = peers.iter().any(|(_, held)| held.as_ref().is_some_and(can_replace));
        match self.weigh(&best, &peers, is_missed) {
            Round::Settled(..) if is_missed && can_be_replaced => Ok(Round::Missed),
            round => Ok(round),
        }
    }

    /// The group that this server belongs to, of those that our sentinel watches: the only one, or the
    /// one whose primary it is, whose primary or replica it is configured to follow, or that knows it
    /// as a replica. In that order, because sentinels do not forget a replica that has left.
    fn group_of<'g>(&self, groups: &'g [Row]) -> Result<Option<&'g Row>, Stop> {
        if let [only] = groups {
            return Ok(Some(only));
        }
        for group in groups {
            if let Some(primary) = address_of(group)
                && self.is_own(&primary)?
            {
                return Ok(Some(group));
            }
        }
        let mut known = None;
        for group in groups {
            let name = field(group, "name").unwrap_or_default();
            let replicas = self.ask_rows(&["SENTINEL", "REPLICAS", name])?;
            for member in replicas.iter().chain([group]).filter_map(address_of) {
                if Some(&member) == self.configured.as_ref() {
                    return Ok(Some(group));
                }
                if known.is_none() && self.is_own(&member)? {
                    known = Some(group);
                }
            }
        }
        Ok(known)
    }

    /// Decides for a server that the sentinels name as primary, the best view of them being `named`.
    fn weigh(&self, named: &View, peers: &[(HostPort, Option<Holding>)], is_missed: bool) -> Round {
        let heard = || peers.iter().filter_map(|(peer, held)| Some((peer, held.as_ref()?)));
        let mut fuller = heard().filter(|(_, held)| self.is_less_than(held));
        if let Some((peer, _)) = fuller.clone().find(|(_, held)| held.priority != 0) {
            let (peer, epoch, patience) = (peer.clone(), named.epoch, named.patience);
            return Round::Fuller { peer, epoch, patience, is_missed };
        }
        if peers.iter().any(|(_, held)| held.is_none()) {
            return Round::Silence;
        }
        let warning = fuller.next().map(|(peer, _)| {
            format!(
                "{peer} holds more than this node's snapshot, but may not be promoted \
                 (replica-priority 0): serving without what it holds"
            )
        });
        Round::Settled(Verdict::Primary, warning)
    }

    /// Whether a peer holds more than our data.
    fn is_less_than(&self, held: &Holding) -> bool {
        // A history gets another name with each promotion, and only the last two are known; offsets go
        // on counting as long as the group is the same. Who has not seen our epoch may count what the
        // group has given up.
        let (group, epoch) = self.group;
        let is_kin = held.group.is_some_and(|(id, seen)| id == group && seen >= epoch);
        match self.head.history {
            // Whoever restores a backup knows that there was more.
            _ if self.head.is_restored => false,
            Some((replid, offset)) if is_kin || held.replids.contains(&replid) => {
                held.offset > offset.0
            }
            // Different histories cannot be compared by offset; a server with data does not yield to that.
            Some(_) => !self.head.has_keys && held.keys > 0,
            None => held.keys > 0,
        }
    }

    /// Takes what a round says that ended `now`, as [`Start::waited`] counts; `None` if there is to be another one.
    fn decide(&mut self, now: Millis, round: Round) -> Option<Verdict> {
        let unanswered = match round {
            Round::Settled(verdict, warning) => {
                self.warnings.extend(warning);
                return Some(verdict);
            }
            Round::Fuller { peer, epoch, patience, is_missed } => {
                self.silent_since = None;
                return self.stay_away(now, &peer, epoch, patience, is_missed);
            }
            Round::Silence | Round::Missed => Verdict::Primary,
            Round::Unasked => Verdict::AsConfigured,
        };
        // Whoever held more does so still, and may be elected where this server cannot hear of it.
        let patience =
            self.away.as_ref().map_or(SILENCE_MAX, |away| away.patience.max(SILENCE_MAX));
        if now.since(*self.silent_since.get_or_insert(now)) < patience {
            return None;
        }
        if unanswered == Verdict::AsConfigured {
            self.warnings.push_back(
                "This server's own sentinel does not say who the primary is: the configuration \
                 decides, and another primary may be there already"
                    .to_owned(),
            );
        }
        Some(unanswered)
    }

    fn stay_away(
        &mut self,
        now: Millis,
        peer: &HostPort,
        epoch: u64,
        patience: Millis,
        is_missed: bool,
    ) -> Option<Verdict> {
        let last = self.away.take();
        let said = last.as_ref().map(|away| away.said);
        let was_missed = is_missed || last.as_ref().is_some_and(|away| away.was_missed);
        let limit = if was_missed { patience + ELECTION_MAX } else { patience };
        // Another configuration is a sign that the sentinels are at work.
        let mut since =
            last.filter(|away| away.epoch == epoch).map_or_else(BTreeMap::new, |away| away.since);
        if now.since(*since.entry(peer.clone()).or_insert(now)) >= limit {
            self.warnings.push_back(format!(
                "{peer} holds more than this node's snapshot, but the sentinels have not elected \
                 another primary for {limit} ms: serving without what it holds"
            ));
            return Some(Verdict::Primary);
        }
        let is_due = said.is_none_or(|at| now.since(at) >= SAY_EVERY);
        if is_due {
            self.warnings.push_back(format!(
                "{peer} holds more than this node's snapshot; staying away until the sentinels \
                 have elected a primary"
            ));
        }
        let said = said.filter(|_| !is_due).unwrap_or(now);
        self.away = Some(Away { since, epoch, patience, was_missed, said });
        None
    }

    /// An answer of this round, `None` if there was none.
    fn ask(&self, to: Peer, words: &[&str]) -> Result<Option<&Reply>, Stop> {
        let question = Question { to, words: words.iter().map(|&word| word.to_owned()).collect() };
        match self.answers.get(&question) {
            Some(answer) => Ok(answer.as_ref()),
            None => Err(Stop::Missing(Step::Ask(question))),
        }
    }

    /// The rows that our own sentinel answers. If it gives none, that does not mean that there are none.
    fn ask_rows(&self, words: &[&str]) -> Result<Vec<Row>, Stop> {
        let answer = self.ask(Peer::OwnSentinel, words)?;
        answer.and_then(rows).ok_or(Stop::Over(Round::Unasked))
    }

    fn is_own(&self, address: &HostPort) -> Result<bool, Stop> {
        let known = self.own.get(address).copied();
        known.ok_or_else(|| Stop::Missing(Step::LookUp(address.clone())))
    }
}
