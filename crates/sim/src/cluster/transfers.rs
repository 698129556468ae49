//! Slots that change hands as a whole while nodes die: the driver of `cluster::transfers` in the world, and where keys are.
//!
//! Of a few slots it is known which node has their keys, and which has keys that came with them and may have come in vain. A
//! replica has what its primary has. In the end the owner of each has them, and no other primary; but a replica that was cut
//! off from its primary before takes its place without what had come there since.

use super::machine::Machine;
use super::mutation::Mutation;
use super::world::{World, host_at};
use crate::setup::between;
use base::Millis;
use cluster::{Arrivals, Cluster, Errand, KeyCounts, Phase, SlotSet};

/// The client by which a source speaks to its target.
const LINK: u64 = 1;

/// The keys that a node has, by their slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys {
    pub(super) found: SlotSet,
    pub(super) staged: SlotSet,
}

impl Keys {
    /// The slots of which it has keys.
    fn all(&self) -> SlotSet {
        self.found.or(&self.staged)
    }

    /// Does what was to be done. A replica's keys are its primary's matter.
    fn tend(&mut self, chore: &Chore, machine: &mut Cluster, is_primary: bool) {
        let Keys { found, staged } = self;
        match chore {
            Chore::Delete(lost) if is_primary => {
                *found = found.without(&lost.without(&machine.own_slots()));
            }
            Chore::Delete(_) => {}
            Chore::Arrived(Arrivals { settle, drop }) => {
                if is_primary {
                    *staged = staged.without(drop);
                    *found = found.or(&staged.and(settle));
                    *staged = staged.without(settle);
                }
                if !drop.is_empty() {
                    machine.handle_dropped();
                }
                machine.handle_settled(settle);
            }
        }
    }
}

impl KeyCounts for Keys {
    fn count(&self, _: u16) -> usize {
        0
    }

    fn count_all(&self, slot: u16) -> usize {
        usize::from(self.found.contains(slot) || self.staged.contains(slot))
    }

    fn is_empty(&self) -> bool {
        true
    }
}

/// What a server has to do about keys. It does one after the other, and each takes a while.
#[derive(Debug)]
pub(super) enum Chore {
    Delete(SlotSet),
    Arrived(Arrivals),
}

/// So long a server may need until it has done one.
const CHORE_MS_MAX: u64 = 400;

/// What a source does.
#[derive(Debug)]
pub(super) struct Mover {
    errand: Errand,
    source: usize,
    /// The process that has begun it: another one knows nothing of it.
    life: u64,
    target: usize,
    target_life: u64,
    /// What it does next, and when.
    next: Next,
    at: Millis,
    above: u64,
}

impl Mover {
    /// The first and the last of the slots.
    fn range(&self) -> (u16, u16) {
        self.errand.slots.ranges().first().copied().unwrap_or_default()
    }

    /// What tells the target that they are granted.
    fn request(&self) -> String {
        let (first, last) = self.range();
        format!("takeslots {} {} {first} {last}", self.errand.name, self.above)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Begin,
    Copy,
    Hold,
    Grant,
    Take,
    /// The answer has not come.
    AskAgain,
}

impl World {
    /// The machine of a node that runs, if it is one of ours.
    fn ours(&mut self, host: usize) -> Option<&mut Cluster> {
        self.hosts[host].machine.as_mut()?.ours()
    }

    /// A primary begins to hand some slots to another.
    pub(super) fn begin_transfer(&mut self) {
        let primaries: Vec<usize> = (0..self.hosts.len())
            .filter(|&host| {
                let machine = self.hosts[host].machine.as_ref();
                machine.is_some_and(|machine| machine.followed().is_none())
            })
            .collect();
        let mut any =
            |bound: usize| usize::try_from(self.random.below(bound.max(1) as u64)).unwrap_or(0);
        let (from, to) = (any(primaries.len()), any(primaries.len()));
        let (Some(&source), Some(&target)) = (primaries.get(from), primaries.get(to)) else {
            return;
        };
        let own = self.hosts[source].machine.as_ref().map(Machine::own_slots);
        let own = own.unwrap_or_default();
        let Some((first, last)) = own.ranges().first().copied() else { return };
        let last = last.min(first + 20);
        if let Some(id) = self.id(target).filter(|_| source != target) {
            self.command(source, &format!("migrateslots slotsrange {first} {last} node {id}"));
        }
    }

    /// Lets all sources go on.
    pub(super) fn move_slots(&mut self) {
        for source in 0..self.hosts.len() {
            if self.hosts[source].is_frozen {
                continue;
            }
            self.learn(source);
            let Some(errand) = self.ours(source).and_then(Cluster::next_errand) else { continue };
            let (life, at) = (self.hosts[source].lives, self.now);
            let (next, above) =
                errand.granted_above.map_or((Next::Begin, 0), |above| (Next::AskAgain, above));
            self.movers.push(Mover {
                errand,
                source,
                life,
                target: source,
                target_life: 0,
                next,
                at,
                above,
            });
        }
        for mut mover in std::mem::take(&mut self.movers) {
            let is_alive = self.hosts[mover.source].machine.is_some()
                && self.hosts[mover.source].lives == mover.life;
            if !is_alive {
                self.end_import(&mover);
                continue;
            }
            let is_due = self.now >= mover.at && !self.hosts[mover.source].is_frozen;
            if !is_due || self.step(&mut mover) {
                mover.at = mover.at.max(self.now);
                self.movers.push(mover);
            }
        }
    }

    /// The connection of a source ends, and its target sees it, if it is the same process.
    fn end_import(&mut self, mover: &Mover) {
        if self.hosts[mover.target].lives == mover.target_life
            && let Some(machine) = self.ours(mover.target)
        {
            machine.handle_import_ended(mover.errand.name);
            self.perform(mover.target);
        }
    }

    /// One step of a source; false if it is over.
    fn step(&mut self, mover: &mut Mover) -> bool {
        let (name, source, now) = (mover.errand.name, mover.source, self.now);
        self.learn(source);
        mover.at = now + Millis(between(&mut self.random, 0, 400));
        let phase = match mover.next {
            Next::Begin => Phase::Connecting,
            Next::Copy => Phase::Copying,
            Next::Hold | Next::Grant => Phase::Holding,
            Next::Take | Next::AskAgain => Phase::Granted,
        };
        let Some(machine) = self.ours(source) else { return false };
        if mover.next == Next::AskAgain && machine.is_taken_over(name) {
            return self.end(mover, Ok(()));
        }
        if let Err(why) = machine.carry_on(name, phase) {
            return self.end(mover, Err(why));
        }
        let needs_link = !matches!(mover.next, Next::Begin | Next::AskAgain);
        if needs_link && !self.is_linked(mover) {
            if mover.next != Next::Take {
                return self.end(mover, Err("lost".to_owned()));
            }
            self.end_import(mover);
            mover.next = Next::AskAgain;
            return true;
        }
        match mover.next {
            Next::Begin => return self.begin(mover),
            Next::Copy => {
                let found = self.hosts[source].keys.found.and(&mover.errand.slots);
                let staged = &mut self.hosts[mover.target].keys.staged;
                *staged = staged.or(&found);
                mover.next = Next::Hold;
            }
            Next::Hold => mover.next = Next::Grant,
            Next::Grant => return self.grant(mover),
            Next::Take => {
                let answer = self.told(mover.target, LINK + mover.life, &mover.request());
                // The answer may be lost.
                if !self.random.one_in(4) {
                    return self.hear_answer(mover, &answer);
                }
                self.end_import(mover);
                if self.mutation == Some(Mutation::Impatient) {
                    return self.end(mover, Err("no answer".to_owned()));
                }
                mover.next = Next::AskAgain;
            }
            Next::AskAgain => {
                if let Some(target) = self.target_of(mover) {
                    let answer = self.told(target, 0, &mover.request());
                    return self.hear_answer(mover, &answer);
                }
            }
        }
        self.perform(source);
        true
    }

    fn begin(&mut self, mover: &mut Mover) -> bool {
        let Some(target) = self.target_of(mover) else {
            return self.end(mover, Err("unreachable".to_owned()));
        };
        (mover.target, mover.target_life) = (target, self.hosts[target].lives);
        let (Errand { name, source, .. }, (first, last)) = (&mover.errand, mover.range());
        let line = format!("receiveslots {name} {source} {first} {last}");
        let answer = self.told(target, LINK + mover.life, &line);
        if answer.starts_with("TRYAGAIN") {
            return true;
        }
        if answer != "OK" {
            return self.end(mover, Err(answer));
        }
        mover.next = Next::Copy;
        self.perform(mover.source);
        true
    }

    fn grant(&mut self, mover: &mut Mover) -> bool {
        let Some(machine) = self.ours(mover.source) else { return false };
        match machine.grant(mover.errand.name) {
            Ok(above) => mover.above = above,
            Err(why) => return self.end(mover, Err(why)),
        }
        self.perform(mover.source);
        if self.hosts[mover.source].disk_fails {
            return self.end(mover, Err("not saved".to_owned()));
        }
        self.tell_replicas(mover);
        if let Some((_, served)) = self.checks.replaced.get_mut(&mover.target) {
            *served = served.without(&mover.errand.slots);
        }
        mover.next = Next::Take;
        true
    }

    /// Where the target is, if it can be reached.
    fn target_of(&mut self, mover: &Mover) -> Option<usize> {
        let at = self.ours(mover.source)?.other_end(mover.errand.name)?;
        host_at(at.port).filter(|&target| self.reaches(mover.source, target))
    }

    /// The target's replicas that keep up learn of the grant.
    fn tell_replicas(&mut self, mover: &Mover) {
        for host in 0..self.hosts.len() {
            if self.followed_by(host) == Some(mover.target)
                && let Some(machine) = self.ours(host)
            {
                machine.note_grant(mover.errand.slots.clone(), mover.above);
            }
        }
        self.replicate_keys();
    }

    fn hear_answer(&mut self, mover: &mut Mover, answer: &str) -> bool {
        if answer == "OK" {
            return self.end(mover, Ok(()));
        }
        if answer.starts_with("NOTTAKEN") {
            return self.end(mover, Err(answer.to_owned()));
        }
        mover.next = Next::AskAgain;
        true
    }

    fn end(&mut self, mover: &Mover, how: Result<(), String>) -> bool {
        let (now, name) = (self.now, mover.errand.name);
        self.trace.note(now, format_args!("{} hands over {name}: {how:?}", mover.source));
        if let Some(machine) = self.ours(mover.source) {
            match how {
                Ok(()) => machine.handle_taken(now, name),
                Err(why) => machine.handle_given_up(now, name, &why),
            }
        }
        self.perform(mover.source);
        self.end_import(mover);
        false
    }

    /// Whether the connection of a transfer is still there.
    fn is_linked(&self, mover: &Mover) -> bool {
        self.hosts[mover.target].lives == mover.target_life
            && self.reaches(mover.source, mover.target)
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        let there = &self.hosts[to];
        there.machine.is_some() && !there.is_frozen && !self.network.is_cut(from, to)
    }

    /// Servers delete, bring and copy keys.
    pub(super) fn tend_keys(&mut self) {
        for host in 0..self.hosts.len() {
            let now = self.now;
            let place = &mut self.hosts[host];
            let Some(machine) = place.machine.as_mut().and_then(Machine::ours) else { continue };
            if place.is_frozen {
                continue;
            }
            let followed = machine.followed().and_then(|primary| host_at(primary.port));
            let is_primary = machine.followed().is_none();
            if is_primary && !std::mem::replace(&mut place.was_primary, true) {
                machine.handle_promoted(now, &place.keys.found, &place.keys.staged);
            }
            place.was_primary = is_primary;
            let former = std::mem::replace(&mut place.follows, followed);
            let (lost, arrivals) = (machine.take_lost(), machine.take_arrivals());
            let chores = [
                (!lost.is_empty()).then_some(Chore::Delete(lost)),
                (arrivals != Arrivals::default()).then_some(Chore::Arrived(arrivals)),
            ];
            for chore in chores.into_iter().flatten() {
                let begins = place.chores.back().map_or(now, |(earlier, _)| now.max(*earlier));
                let ends = begins + Millis(between(&mut self.random, 0, CHORE_MS_MAX));
                place.chores.push_back((ends, chore));
            }
            while let Some((_, chore)) = place.chores.pop_front_if(|(ends, _)| *ends <= now) {
                place.keys.tend(&chore, machine, is_primary);
            }
            self.perform(host);
            if let Some(former) = former.filter(|_| is_primary) {
                let missed = self.hosts[former].keys.all().without(&self.hosts[host].keys.all());
                self.missed = self.missed.or(&missed);
                self.checks.replaced.insert(former, (host, SlotSet::default()));
            }
        }
        self.replicate_keys();
    }

    /// Whether a server has yet to do something about its keys.
    pub(super) fn has_chores(&self) -> bool {
        let holds = |machine: &Machine| !machine.held_slots().is_empty();
        self.hosts.iter().any(|host| !host.chores.is_empty() || host.machine.iter().any(holds))
    }

    fn replicate_keys(&mut self) {
        for host in 0..self.hosts.len() {
            if let Some(primary) = self.followed_by(host) {
                self.hosts[host].keys = self.hosts[primary].keys.clone();
            }
        }
    }

    /// Whether each slot's owner has its keys, and no other primary. Once all agree.
    pub(super) fn check_keys(&mut self) {
        let mut complaints = Vec::new();
        for (at, host) in self.hosts.iter().enumerate() {
            let Some(machine) = &host.machine else { continue };
            if machine.followed().is_some() {
                continue;
            }
            let (own, keys) = (machine.own_slots(), &host.keys);
            let lacking = own.without(&keys.found).without(&self.missed);
            let too_many = keys.found.without(&own);
            if !lacking.is_empty() || !too_many.is_empty() || !keys.staged.is_empty() {
                complaints.push(format!(
                    "{at} lacks the keys of {lacking:?}, and has those of {too_many:?} and {:?}",
                    keys.staged
                ));
            }
        }
        for what in complaints {
            self.violate(what);
        }
    }
}
