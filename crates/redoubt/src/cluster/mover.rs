//! Hands slots over to another node. What may be done when, `cluster::transfers` says; this thread does it, and waits for
//! the other node as long as it takes.
//!
//! Each slot is copied portion by portion, while clients go on. What is written is read from the log, and passed on if it
//! concerns keys that have been copied before ([`copied`]). When hardly anything is left, clients of the slots wait for as
//! long as it takes to send the rest and to hear that the target has taken over.

mod copied;
mod tail;
mod target;

use super::Shared;
use super::pace::Pace;
use ::cluster::{Errand, Phase};
use base::{Millis, Offset, RunId, clock};
use copied::Copied;
use engine::args::Request;
use engine::slots::Parcels;
use keyspace::Slot;
use rdb::Encoder;
use spec::Flag;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;
use tail::Tail;
use target::{Reply, Target};

/// Between two looks at something that takes a while.
const LOOK: Duration = Duration::from_millis(5);
/// Between two questions to a target that has not answered.
const AGAIN: Duration = Duration::from_millis(200);
/// For so long the target may delete what it has of these slots from earlier times.
const CLEARED_IN: Millis = Millis(60_000);
/// Portions between two looks at the log.
const PORTIONS: usize = 16;
/// Bytes of the log that may be left when clients begin to wait: so few at first, and at most so many.
const REST_BYTES_MIN: u64 = 64 << 10;
const REST_BYTES_MAX: u64 = 16 << 20;
/// For so long replicas of the target may lag behind while clients go on, and while they wait.
const REPLICAS_LATE: Duration = Duration::from_secs(10);
const REPLICAS_LATE_HELD: Duration = Duration::from_secs(1);

/// The thread's body.
pub(super) fn carry_out(shared: &Shared, errand: Errand) {
    let name = errand.name;
    if errand.target == shared.machine.lock().id() {
        if let Err(why) = ask_for(shared, &errand) {
            shared.machine.lock().refuse_import(name, &why);
        }
        return shared.wake.wake();
    }
    let moved = catch_unwind(AssertUnwindSafe(|| hand_over(shared, errand)));
    match moved.unwrap_or_else(|_| Err("the thread panicked".to_owned())) {
        Ok(()) => {
            shared.machine.lock().handle_taken(clock::monotonic(), name);
            shared.saved_and_done();
        }
        // The next start finds out what has become of it.
        Err(_) if shared.stopping.load(Ordering::Acquire) => {}
        Err(why) => shared.give_up(name, &why),
    }
    shared.wake.wake();
}

impl Shared {
    /// A transfer has come to nothing.
    pub(super) fn give_up(&self, name: RunId, why: &str) {
        self.machine.lock().handle_given_up(clock::monotonic(), name, why);
        self.saved_and_done();
    }

    fn saved_and_done(&self) {
        // The machine knows if it fails, and promises others nothing then.
        let _ = self.save();
        self.do_duty();
    }
}

fn hand_over(shared: &Shared, errand: Errand) -> Result<(), String> {
    if let Some(above) = errand.granted_above {
        return await_decision(shared, &errand, above, Err("It was not asked yet".to_owned()));
    }
    let mut target = Target::connect(shared, errand.name)?;
    begin(shared, &errand, &mut target)?;
    let tail = Tail::new(&shared.node.log);
    let encoder = Encoder::new(shared.node.settings.rdbcompression.get());
    let mut mover =
        Mover { shared, errand, target, tail, copied: Copied::default(), encoder, held: None };
    mover.copy()?;
    mover.follow()?;
    mover.hold()?;
    mover.grant()
}

/// Asks the source for the slots.
fn ask_for(shared: &Shared, errand: &Errand) -> Result<(), String> {
    let words = ["CLUSTER", "SENDSLOTS", &errand.name.to_string(), &errand.target.to_string()];
    let words: Vec<String> = words.map(str::to_owned).into_iter().chain(ranges(errand)).collect();
    match Target::connect(shared, errand.name)?.call(&words)? {
        Reply::Done => Ok(()),
        Reply::Refused(text) => Err(format!("Source node refused: {text}")),
    }
}

/// Says which slots are to come, as soon as the target has nothing of them any more.
fn begin(shared: &Shared, errand: &Errand, target: &mut Target) -> Result<(), String> {
    let until = clock::monotonic() + CLEARED_IN;
    let (name, source) = (errand.name.to_string(), errand.source.to_string());
    let mut words = vec!["CLUSTER".to_owned(), "RECEIVESLOTS".to_owned(), name, source];
    words.extend(ranges(errand));
    loop {
        shared.machine.lock().carry_on(errand.name, Phase::Connecting)?;
        match target.call(&words)? {
            Reply::Done => return Ok(()),
            Reply::Refused(text) if text.starts_with("TRYAGAIN") && clock::monotonic() < until => {
                thread::sleep(AGAIN);
            }
            Reply::Refused(text) => return Err(format!("Target node refused: {text}")),
        }
    }
}

/// Asks the target of granted slots until it says what it has decided; `answer` is its last.
fn await_decision(
    shared: &Shared,
    errand: &Errand,
    above: u64,
    mut answer: Result<Reply, String>,
) -> Result<(), String> {
    let (name, take) = (errand.name, of_grant("TAKESLOTS", errand, above));
    loop {
        match answer {
            Ok(Reply::Done) => return Ok(()),
            Ok(Reply::Refused(text)) if text.starts_with("NOTTAKEN") => {
                return Err(format!("Target node refused: {text}"));
            }
            Ok(Reply::Refused(text)) | Err(text) => {
                tracing::debug!("Slot migration {name}: the target does not say yet: {text}");
            }
        }
        thread::sleep(AGAIN);
        let mut machine = shared.machine.lock();
        if machine.is_taken_over(name) {
            return Ok(());
        }
        machine.carry_on(name, Phase::Granted)?;
        drop(machine);
        if shared.stopping.load(Ordering::Acquire) {
            return Err("The server stops".to_owned());
        }
        answer = Target::connect(shared, name).and_then(|mut other| other.call(&take));
    }
}

/// The request `verb` about slots that are granted above that epoch.
fn of_grant(verb: &str, errand: &Errand, above: u64) -> Vec<String> {
    let head = ["CLUSTER", verb, &errand.name.to_string(), &above.to_string()].map(str::to_owned);
    head.into_iter().chain(ranges(errand)).collect()
}

/// The slots as words: the first and last of each range.
fn ranges(errand: &Errand) -> impl Iterator<Item = String> {
    let ranges = errand.slots.ranges().into_iter();
    ranges.flat_map(|(first, last)| [first.to_string(), last.to_string()])
}

struct Mover<'s> {
    shared: &'s Shared,
    errand: Errand,
    target: Target,
    tail: Tail,
    copied: Copied,
    encoder: Encoder,
    /// Since when clients wait.
    held: Option<Millis>,
}

impl Mover<'_> {
    /// Copies all keys.
    fn copy(&mut self) -> Result<(), String> {
        self.carry_on(Phase::Copying)?;
        let (slots, mut portions) = (self.errand.slots.clone(), 0);
        let mut pace = Pace::begin();
        for slot in slots.iter().map(Slot) {
            let mut after = None;
            while after != Some(u64::MAX) {
                let portion = self.shared.node.pack_some(slot, after, &mut self.encoder);
                let Some(Parcels { keys, through, at }) = portion else {
                    self.carry_on(Phase::Copying)?;
                    thread::sleep(LOOK);
                    continue;
                };
                self.copied.note(slot.0, through, at);
                for parcel in &keys {
                    self.target.restore(parcel)?;
                }
                self.target.let_catch_up()?;
                pace.after(keys.len());
                after = Some(through);
                portions += 1;
                if portions % PORTIONS == 0 {
                    self.carry_on(Phase::Copying)?;
                    self.pass_on()?;
                }
            }
        }
        Ok(())
    }

    /// Passes on what is written until hardly anything is left.
    fn follow(&mut self) -> Result<(), String> {
        let mut rest_bytes = REST_BYTES_MIN;
        loop {
            self.carry_on(Phase::Following)?;
            self.pass_on()?;
            self.target.settle()?;
            self.target.wait_for_replicas(REPLICAS_LATE)?;
            if self.tail.lag() <= rest_bytes {
                return Ok(());
            }
            // So much may be written that it never becomes less.
            rest_bytes = REST_BYTES_MAX.min(2 * rest_bytes);
        }
    }

    /// Lets clients of the slots wait, until the target has everything.
    fn hold(&mut self) -> Result<(), String> {
        // The lock comes first: a running script must finish before the slots that it may access are held.
        let alone = self.shared.node.keyspace.gate.exclusive();
        self.carry_on(Phase::Holding)?;
        self.shared.take_up_duty(&alone);
        drop(alone);
        self.held = Some(clock::monotonic());
        // MIGRATE, which somebody has begun before, ends by deleting here what it has sent.
        while self.shared.node.taken.any_moves() {
            self.carry_on(Phase::Holding)?;
            thread::sleep(LOOK);
        }
        let end = self.shared.node.log.end();
        while self.tail.position() < end {
            self.pass_on()?;
        }
        self.target.settle()?;
        self.target.wait_for_replicas(REPLICAS_LATE_HELD)
    }

    /// Gives the slots away. From here on the target decides.
    fn grant(mut self) -> Result<(), String> {
        self.carry_on(Phase::Holding)?;
        let above = self.shared.machine.lock().grant(self.errand.name)?;
        self.shared.save().map_err(|why| format!("The state cannot be saved: {why}"))?;
        let mut answer = self.target.call(&of_grant("GRANTSLOTS", &self.errand, above));
        if matches!(answer, Ok(Reply::Done)) {
            if let Err(why) = self.target.wait_for_replicas(REPLICAS_LATE_HELD) {
                // A replica that is promoted without the grant discards the slots' keys, so the target must not take them.
                // It refuses them for good when TAKESLOTS arrives on another connection.
                drop(self.target);
                let decision = await_decision(self.shared, &self.errand, above, Err(why.clone()));
                return decision.map_err(|_| why);
            }
            answer = self.target.call(&of_grant("TAKESLOTS", &self.errand, above));
        }
        await_decision(self.shared, &self.errand, above, answer)
    }

    /// Looks whether the transfer is still wanted, and can be.
    fn carry_on(&self, phase: Phase) -> Result<(), String> {
        if self.shared.stopping.load(Ordering::Acquire) {
            return Err("The server stops".to_owned());
        }
        let longest = self.shared.node.settings.cluster_slot_migration_write_pause_timeout.get();
        let longest = Millis(longest.unsigned_abs());
        if self.held.is_some_and(|since| clock::monotonic().since(since) > longest) {
            return Err("Clients would have to wait for too long".to_owned());
        }
        self.shared.machine.lock().carry_on(self.errand.name, phase)
    }

    /// Passes on what is in the log by now.
    fn pass_on(&mut self) -> Result<(), String> {
        let end = self.shared.node.log.end();
        while self.tail.position() < end {
            let Mover { shared, errand, target, tail, copied, encoder, .. } = self;
            let mut relay = Relay { shared, errand, target, copied, encoder };
            if tail.read(|at, db, request| relay.pass(at, db, request))? == 0 {
                break;
            }
            if self.held.is_some() {
                self.carry_on(Phase::Holding)?;
            }
        }
        Ok(())
    }
}

/// What becomes of a command of the log.
struct Relay<'a, 's> {
    shared: &'s Shared,
    errand: &'a Errand,
    target: &'a mut Target,
    copied: &'a mut Copied,
    encoder: &'a mut Encoder,
}

impl Relay<'_, '_> {
    fn pass(&mut self, at: Offset, db: u32, request: Request<'_>) -> Result<(), String> {
        let node = &self.shared.node;
        let Some(command) = node.table.resolve(request) else { return Ok(()) };
        let all = command.keys(request).map(|(_, key)| key);
        let keys: Vec<&[u8]> = all
            .filter(|key| !node.is_stage(db) && self.errand.slots.contains(Slot::of(key).0))
            .collect();
        if keys.is_empty() {
            let flushes = ["flushall", "flushdb"].contains(&command.full_name.as_str());
            return if flushes { Err("Data was flushed".to_owned()) } else { Ok(()) };
        }
        let lacking: Vec<&[u8]> =
            keys.iter().copied().filter(|key| self.copied.lacks(key, at)).collect();
        // A database that a command names has another number at the target.
        if lacking.len() == keys.len() && !command.flags.has(Flag::NamesDatabase) {
            return self.target.send(db, &request.words());
        }
        // Of the others the target has a later state, from which the same would not come out.
        lacking.into_iter().try_for_each(|key| self.copy_anew(key))
    }

    fn copy_anew(&mut self, key: &[u8]) -> Result<(), String> {
        let (parcels, at) = loop {
            if let Some(packed) = self.shared.node.pack_one(key, self.encoder) {
                break packed;
            }
            thread::sleep(LOOK);
        };
        self.copied.note_one(key, at);
        self.target.replace(key, &parcels)
    }
}
