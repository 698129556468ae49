//! Gates: what may refuse a command before it runs, in one order.
//!
//! Each command's row says which gates concern it; the node keeps a word of those that are shut at
//! present. One AND of the two lets almost every command pass: a gate that is open costs nothing, and a
//! shut one may look at who wants what ([`Case`]). A gate is a bit, a line in [`concerned`] and a row in
//! [`ORDER`], which is the order in which stock tells a client what is wrong.

use crate::accounts;
use crate::args::{OwnedRequest, Request};
use crate::client::Class;
use crate::command::{Registered, Scope};
use crate::error::CommandError;
use crate::node::Node;
use crate::pause::Extent;
use crate::session::Session;
use crate::slots::{self, Slots};
use acl::Context;
use base::HELLO_CHANNEL;
use keyspace::Slot;
use spec::{CommandSpec, Flag};
use std::sync::atomic::Ordering;

/// A set of gates, as bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GateSet(pub u32);

/// Memory is above `maxmemory` and nothing may be evicted. Found by each thread for itself.
pub const MEMORY: u32 = 1;
/// The last save failed and `stop-writes-on-bgsave-error` holds.
pub const DISK: u32 = 1 << 1;
/// Fewer good replicas than `min-replicas-to-write`.
pub const FEW_REPLICAS: u32 = 1 << 2;
/// This is a read-only replica.
pub const READ_ONLY: u32 = 1 << 3;
/// This is a replica whose link is down and that may not serve stale data.
pub const STALE: u32 = 1 << 4;
/// The data set is being loaded.
pub const LOADING: u32 = 1 << 5;
/// Writes are paused (CLIENT PAUSE WRITE, a stop).
pub const PAUSED_WRITES: u32 = 1 << 6;
/// Everything is paused (CLIENT PAUSE ALL).
pub const PAUSED: u32 = 1 << 7;

/// There is a limit of memory: room is made before each command. Concerns no command's answer.
pub const LIMITED: u32 = 1 << 8;

/// There is a limit of what clients hold together. Concerns no command's answer.
pub const CLIENTS: u32 = 1 << 9;

/// The append-only file cannot be written.
pub const FILE: u32 = 1 << 10;

/// The append-only file lacks so much of the log, or a snapshot has so much queued, that nothing may be
/// added. Found by each thread for itself.
pub const FULL: u32 = 1 << 11;

/// The data of this primary may be half changed.
pub const FAILED: u32 = 1 << 12;

/// So they may, and no replica could take over: sentinels are to elect one.
pub const RESIGNED: u32 = 1 << 13;

/// A program has run for too long, and everybody is to be told.
pub const BUSY: u32 = 1 << 14;

/// This primary has slept, and may have been replaced. What looks at keys waits, and what replicas are told.
pub const UNSURE: u32 = 1 << 15;

/// Commands emit no effects: a replica, or data that are built aside. Concerns no command's answer.
pub const MUTE: u32 = 1 << 16;

/// This is a node of a cluster, which serves some slots and sends clients elsewhere for the others.
pub const SLOTS: u32 = 1 << 17;

/// This is a replica, and there are clients that want to be sent to its primary, or whose writes are sent there.
pub const REDIRECT: u32 = 1 << 18;

/// Those that concern whatever writes keys.
pub(crate) const WRITES: u32 = FEW_REPLICAS | READ_ONLY | FAILED | DISK | FILE;

/// What gates decide on: a command that is to run, before any of its locks is taken.
#[derive(Clone, Copy, Debug)]
pub struct Case<'a> {
    /// Where.
    pub node: &'a Node,
    /// For whom.
    pub session: &'a Session,
    /// Which command.
    pub command: &'a Registered,
    /// Its words, with its keys and channels.
    pub request: Request<'a>,
}

/// What a shut gate says to a command that it concerns.
type Judge = fn(&Case<'_>) -> Result<(), CommandError>;

/// The gates in the order in which they are asked.
const ORDER: [(u32, Judge); 11] = [
    (SLOTS, Slots::judge),
    (REDIRECT, send_on),
    (FAILED | RESIGNED, |_| Err(CommandError::Failed)),
    (MEMORY, |_| Err(CommandError::OutOfMemory)),
    (DISK, |_| Err(CommandError::Misconf)),
    (FILE, |case| Err(case.node.append_only.refusal())),
    (FEW_REPLICAS, |_| Err(CommandError::NoReplicas)),
    (READ_ONLY, |_| Err(CommandError::ReadOnly)),
    (STALE, |_| Err(CommandError::MasterDown)),
    (LOADING, |_| Err(CommandError::Loading)),
    // The program itself goes on.
    (BUSY, |case| match case.node.long_programs.refusal() {
        Some(busy) if case.session.script_us.is_none() => Err(busy),
        _ => Ok(()),
    }),
];

/// Sends clients of a replica to its primary that have asked for it (CLIENT CAPA REDIRECT), instead of READONLY and of old
/// data. With READONLY they want that for writes alone.
fn send_on(case: &Case<'_>) -> Result<(), CommandError> {
    let Case { node, session, command, .. } = *case;
    if session.executing || !session.info.follows_primary.load(Ordering::Relaxed) {
        return Ok(());
    }
    let reads_here = session.info.reads_replicas.load(Ordering::Relaxed);
    let is_for_primary = |command: &Registered| {
        command.flags.has(Flag::Write) || !reads_here && command.flags.has(Flag::ReadOnly)
    };
    let queued = session.queue.iter().filter(|_| command.flags.has(Flag::RunsQueued));
    let mut queued = queued.flat_map(|queue| &queue.requests).map(OwnedRequest::request);
    let is_sent = is_for_primary(command)
        || queued.any(|request| node.table.resolve(request).is_some_and(is_for_primary));
    match &node.replication.state().primary {
        Some(primary) if is_sent => Err(CommandError::ToPrimary(primary.clone())),
        _ => Ok(()),
    }
}

/// The gates that concern a command of this row.
pub fn concerned(spec: &CommandSpec) -> GateSet {
    let flags = spec.flag_set();
    let write = flags.has(Flag::Write);
    let mut gates = PAUSED;
    if flags.has(Flag::DenyOom) {
        gates |= MEMORY;
    }
    if write {
        gates |= WRITES;
    }
    let tells = flags.has(Flag::MayReplicate) || flags.has(Flag::RunsQueued);
    if tells || LOOKS_AT_KEYS.iter().any(|flag| flags.has(*flag)) {
        gates |= UNSURE;
    }
    if !spec.keys.is_empty() || flags.has(Flag::RunsQueued) {
        gates |= SLOTS | REDIRECT;
    }
    if flags.has(Flag::RunsScript) && flags.has(Flag::MayReplicate) {
        // A replica must decide whether to forward a script before the script writes.
        gates |= MUTE;
    }
    if write && flags.has(Flag::WholeKeyspace) {
        gates |= SLOTS;
    }
    if flags.has(Flag::TellsOfHealth) {
        gates |= DISK | FILE | RESIGNED;
    }
    if write || flags.has(Flag::MayReplicate) || flags.has(Flag::RunsQueued) {
        gates |= PAUSED_WRITES | FULL;
    }
    if !flags.has(Flag::Stale) {
        gates |= STALE;
    }
    if !flags.has(Flag::Loading) {
        gates |= LOADING;
    }
    if !flags.has(Flag::AllowBusy) {
        gates |= BUSY;
    }
    GateSet(gates)
}

/// What the gates say.
#[derive(Debug)]
pub enum Verdict {
    /// Run it.
    Pass,
    /// Do not run it now; try again later.
    Wait,
    /// Refuse it.
    Refuse(CommandError),
}

/// Asks the gates that are shut and concern the command; `own` are those that the calling thread has
/// shut for itself, and `only` is the slot of all that the command names, if the caller knows it. One branch when none
/// does.
#[inline]
pub fn ask(case: Case<'_>, own: u32, only: Option<Slot>) -> Verdict {
    let shut = (case.node.shut_gates() | own) & case.command.gates.0;
    if shut == 0 && case.session.is_at_rest() {
        let login = &case.session.info.login;
        if login.is_free() {
            return Verdict::Pass;
        }
        if login.is_let_in() {
            return ask_user(&case, Context::TopLevel)
                .map_or_else(Verdict::Refuse, |()| Verdict::Pass);
        }
    }
    if shut == SLOTS && case.session.is_plain() && case.node.slots.is_plain(&case, only) {
        return Verdict::Pass;
    }
    ask_each(case, shut, own)
}

/// Whether the user may do it. The commands of a transaction or script are asked about one by one as they run.
#[inline(never)]
fn ask_user(case: &Case<'_>, context: Context) -> Result<(), CommandError> {
    let Case { node, session, command, request } = case;
    if session.info.login.is_free() || session.executing {
        return Ok(());
    }
    let permitted =
        node.accounts.permit(session, command.wanted(*request, node, session.next_db()), context);
    permitted.map_err(|denial| accounts::refusal(denial, &command.full_name))
}

#[cold]
fn ask_each(case: Case<'_>, mut shut: u32, own: u32) -> Verdict {
    let Case { node, session, command, .. } = case;
    if session.queue.is_some() && !command.flags.has(Flag::EndsMulti) {
        // What is queued takes memory, whatever it is.
        shut |= own & MEMORY;
    }
    let login = &session.info.login;
    if !login.is_let_in() && !command.flags.has(Flag::NoAuth) {
        return Verdict::Refuse(CommandError::NoAuth);
    }
    if session.queue.is_some() && command.flags.has(Flag::NoMulti) {
        return Verdict::Refuse(CommandError::NotInTransaction);
    }
    let context = if session.queue.is_some() { Context::Multi } else { Context::TopLevel };
    if let Err(error) = ask_user(&case, context) {
        return Verdict::Refuse(error);
    }
    if session.monitors && (looks_at_keys(command) || command.flags.has(Flag::MayReplicate)) {
        return Verdict::Refuse(CommandError::text("ERR Replica can't interact with the keyspace"));
    }
    if node.shut_gates() & READ_ONLY != 0 && node.forwards_writes(session) {
        if session.queue.is_some() && !command.flags.has(Flag::RunsQueued) {
            // EXEC is forwarded.
            shut &= !READ_ONLY;
        } else if node.is_for_primary(session, command) {
            return Verdict::Wait;
        }
    }
    if let Err(error) = judge(&ORDER, &case, shut) {
        return Verdict::Refuse(error);
    }
    let subscribes = session.is_subscriber_only() && !session.executing;
    if subscribes && !command.flags.has(Flag::ForSubscribers) {
        return Verdict::Refuse(CommandError::Subscribed(command.full_name.clone()));
    }
    let paused = shut & (PAUSED | PAUSED_WRITES) != 0;
    let queued = session.queue.is_some() && !command.flags.has(Flag::RunsQueued);
    if shut & SLOTS != 0 && !session.executing && !queued && is_held(&case) {
        return Verdict::Wait;
    }
    if shut & UNSURE != 0 && !session.executing && !queued && needs_to_be_sure(&case) {
        return Verdict::Wait;
    }
    if shut & FULL != 0 && !session.executing && !queued {
        return Verdict::Wait;
    }
    if paused && !session.executing && !queued && is_held_back(&case) {
        return Verdict::Wait;
    }
    Verdict::Pass
}

/// One of these flags has whatever looks at keys.
const LOOKS_AT_KEYS: [Flag; 3] = [Flag::Write, Flag::ReadOnly, Flag::RunsScript];

fn looks_at_keys(command: &Registered) -> bool {
    LOOKS_AT_KEYS.iter().any(|flag| command.flags.has(*flag))
}

/// Whether a command looks at keys or tells replicas of something, or one of those that EXEC runs. By one that does not
/// sentinels hear each other.
fn needs_to_be_sure(case: &Case<'_>) -> bool {
    let needs = |command: &Registered, request: Request<'_>| {
        let tells =
            command.flags.has(Flag::MayReplicate) && request.word(1) != HELLO_CHANNEL.as_bytes();
        tells || looks_at_keys(command)
    };
    let queued = case.session.queue.iter().flat_map(|queue| &queue.requests);
    let mut queued = queued.map(OwnedRequest::request);
    needs(case.command, case.request)
        || queued.any(|request| {
            case.node.table.resolve(request).is_some_and(|command| needs(command, request))
        })
}

/// Whether a command concerns slots that change hands right now.
fn is_held(case: &Case<'_>) -> bool {
    let (slots, command) = (&case.node.slots, case.command);
    let concerns_all = command.scope == Scope::All && command.flags.has(Flag::Write);
    slots.hold_any(slots::all_named(case).map(|(name, _)| name))
        || concerns_all && slots.hold_some()
}

/// Whether a pause holds this command of this session back.
fn is_held_back(case: &Case<'_>) -> bool {
    let Case { node, session, command, request } = *case;
    let Some(extent) = node.pause.current(base::clock::monotonic()) else { return false };
    if matches!(session.info.class(), Class::Replica | Class::Primary) {
        return false;
    }
    let writes = |command: &Registered, request: Request<'_>| {
        (command.flags.has(Flag::Write) || command.flags.has(Flag::MayReplicate))
            && !runs_what_only_reads(node, command, request)
    };
    let queued = session.queue.iter().filter(|_| command.flags.has(Flag::RunsQueued));
    let mut queued = queued.flat_map(|queue| &queue.requests).map(OwnedRequest::request);
    extent == Extent::All
        || writes(command, request)
        || queued.any(|request| {
            node.table.resolve(request).is_some_and(|command| writes(command, request))
        })
}

/// Whether a request runs a program that says of itself that it writes nothing.
fn runs_what_only_reads(node: &Node, command: &Registered, request: Request<'_>) -> bool {
    if !command.flags.has(Flag::RunsScript) {
        return false;
    }
    let word = request.word(1);
    let flags = if command.flags.has(Flag::CallsFunction) {
        node.functions.flags(word)
    } else if command.flags.has(Flag::BringsScript) {
        scripting::declared(word)
    } else {
        node.scripts.text(word).and_then(|text| scripting::declared(&text))
    };
    flags.is_some_and(|flags| flags.no_writes)
}

/// Asks the gates of `shut`, whatever the row of the command says.
pub(crate) fn judge_shut(case: &Case<'_>, shut: u32) -> Result<(), CommandError> {
    judge(&ORDER, case, shut)
}

/// Asks those of `gates` that are `shut`, one after the other.
fn judge(gates: &[(u32, Judge)], case: &Case<'_>, shut: u32) -> Result<(), CommandError> {
    gates.iter().filter(|(gate, _)| shut & gate != 0).try_for_each(|(_, judge)| judge(case))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Origin;
    use crate::command::Command;
    use spec::{Arg, KeySpec};
    use std::sync::Arc;

    static READ: Command = Command {
        spec: CommandSpec {
            name: "read",
            keys: &[KeySpec::range(1, -1, 1, &[])],
            args: &[Arg::key("key").multiple()],
            ..CommandSpec::EMPTY
        },
        run: |_, _| Ok(()),
        subcommands: &[],
    };

    /// As clients of a cluster are sent to another node.
    fn has_moved(case: &Case<'_>) -> Result<(), CommandError> {
        let mut slots = case.command.keys(case.request).map(|(_, key)| Slot::of(key));
        let moved = slots.find(|slot| *slot != Slot::of(b"here"));
        moved.map_or(Ok(()), |Slot(slot)| Err(CommandError::text(format!("MOVED {slot}"))))
    }

    #[test]
    fn a_shut_gate_sees_which_keys_a_command_wants() {
        const MOVED: u32 = 1 << 31;
        const GATES: [(u32, Judge); 2] =
            [(MOVED, has_moved), (LOADING, |_| Err(CommandError::Loading))];
        let node = Node::new(Arc::default(), None, &[&READ], &[], 1, None);
        let session = Session::new(node.connect(Origin::default()));
        let moved = || Err(CommandError::text("MOVED 12182"));
        for (line, shut, expected) in [
            ("read {here}1 {here}2", MOVED, Ok(())),
            ("read {here}1 foo", MOVED, moved()),
            ("read {here}1 foo", MOVED | LOADING, moved()),
            ("read {here}1", MOVED | LOADING, Err(CommandError::Loading)),
            ("read foo", 0, Ok(())),
        ] {
            let owned = OwnedRequest::from_words(line.split(' ').map(str::as_bytes));
            let request = owned.request();
            let command = node.table.resolve(request).expect("a command");
            let case = Case { node: &node, session: &session, command, request };
            assert_eq!(judge(&GATES, &case, shut), expected, "{line}");
        }
    }
}
