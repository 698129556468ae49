//! Admission checks ("gates"): conditions that can reject or delay a command before it runs, in a fixed order.
//!
//! Each command has a bit set of the checks that apply to it, and the node has a bit set of the checks that are active.
//! One AND of the two admits almost every command, so an inactive check costs nothing. An active check can inspect the
//! session and the request ([`Admission`]). A check consists of a bit, a line in [`concerned`] and a row in [`ORDER`], which
//! follows the order in which Redis reports errors.

mod catch_up;
pub(crate) mod endpoint;
mod lossless;
pub(crate) mod publishers;
mod users;

pub(crate) use lossless::needs_primary;

use crate::args::{OwnedRequest, Request};
use crate::command::{CommandEntry, Scope};
use crate::connections::client::{Class, ClientFlag};
use crate::connections::session::Session;
use crate::data::slots::{self, Slots};
use crate::error::CommandError;
use crate::node::Node;
use crate::role::pause::Extent;
use crate::users::accounts;
use acl::Context;
use base::HELLO_CHANNEL;
use keyspace::Slot;
use spec::{CommandSpec, EndpointRoute, Flag, KeyFlag};

/// A bit set of admission checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GateSet(pub u32);

/// Memory usage exceeds `maxmemory` and no key can be evicted. Each thread evaluates this itself.
pub const MEMORY: u32 = 1;
/// The last save failed and `stop-writes-on-bgsave-error` is enabled.
pub const DISK: u32 = 1 << 1;
/// Fewer good replicas than `min-replicas-to-write`.
pub const FEW_REPLICAS: u32 = 1 << 2;
/// This node is a read-only replica.
pub const READ_ONLY: u32 = 1 << 3;
/// This node is a replica whose link is down and that may not serve stale data.
pub const STALE: u32 = 1 << 4;
/// The data set is being loaded.
pub const LOADING: u32 = 1 << 5;
/// Writes are paused (`CLIENT PAUSE WRITE`, shutdown).
pub const PAUSED_WRITES: u32 = 1 << 6;
/// All commands are paused (`CLIENT PAUSE ALL`).
pub const PAUSED: u32 = 1 << 7;

/// `maxmemory` is set or the process uses much of its limit, so eviction runs before each command. Does not affect replies.
pub const LIMITED: u32 = 1 << 8;

/// Total client memory is limited. Does not affect replies.
pub const CLIENTS: u32 = 1 << 9;

/// The append-only file cannot be written.
pub const FILE: u32 = 1 << 10;

/// Writes must wait because the append-only file lags too far behind the log, or a snapshot has queued too much. Each
/// thread evaluates this itself.
pub const FULL: u32 = 1 << 11;

/// The dataset of this primary may be inconsistent.
pub const FAILED: u32 = 1 << 12;

/// The primary has failed and no replica could take over, so Sentinel must promote one.
pub const RESIGNED: u32 = 1 << 13;

/// A script has run for too long, and all clients receive `BUSY`.
pub const BUSY: u32 = 1 << 14;

/// This primary may have been replaced. Replicated commands wait, and after a process pause all key accesses do.
pub const FENCED: u32 = 1 << 15;

/// Commands emit no effects, on a replica or a staging node. Does not affect replies.
pub const MUTE: u32 = 1 << 16;

/// This is a cluster node, which serves some slots and redirects clients for the others.
pub const SLOTS: u32 = 1 << 17;

/// This is a replica that redirects some clients, or forwards their writes, to its primary.
pub const REDIRECT: u32 = 1 << 18;

/// This primary is in import mode, so keys neither expire nor get evicted. Does not affect replies.
pub const IMPORT_MODE: u32 = 1 << 19;

/// This is a lossless primary, so replies with data wait until that is committed.
pub const COMMIT: u32 = 1 << 20;

/// This node is in lossless mode, and has no primary that can commit.
pub const NO_PRIMARY: u32 = 1 << 21;

/// This is a lossless replica, which serves reads only to clients that accept stale data.
pub const REPLICA_READS: u32 = 1 << 22;

/// A lossless primary is handing its role over, and all commands that access data wait.
pub const SWITCHING: u32 = 1 << 23;

/// This primary has a change listener, so its writes are recorded. Does not affect replies.
pub const RECORDING: u32 = 1 << 24;

/// Some connections may be those of an endpoint, or forward for one.
pub const ENDPOINT: u32 = 1 << 25;

/// The subscribers of the previous primary are reconnecting, so messages for them wait.
pub const RESUBSCRIBING: u32 = 1 << 26;

/// The voters of this lossless primary cannot apply or store some writes.
pub const VOTER_LIMITS: u32 = 1 << 27;

/// The process has reached its ceiling, and nothing will free memory. Each thread evaluates this itself.
pub const EXHAUSTED: u32 = 1 << 30;

/// This node may not have all writes that other primaries have confirmed, or is merging their data.
pub const CATCHING_UP: u32 = 1 << 28;

/// The replicated users have not arrived yet.
pub const USERS: u32 = 1 << 29;

/// This primary is being filled by an import, which would overwrite the writes of other clients.
pub const IMPORT_EXCLUSIVE: u32 = 1 << 31;

/// The checks that apply to every write command.
pub(crate) const WRITES: u32 = FEW_REPLICAS | READ_ONLY | FAILED | DISK | FILE | IMPORT_EXCLUSIVE;

/// Returns `gates` if `is_active`, and otherwise none.
pub(crate) fn when(is_active: bool, gates: u32) -> u32 {
    if is_active { gates } else { 0 }
}

/// The input of an admission check: a command that has not taken any locks yet.
#[derive(Clone, Copy, Debug)]
pub struct Admission<'a> {
    /// The node.
    pub node: &'a Node,
    /// The client's session.
    pub session: &'a Session,
    /// The command.
    pub command: &'a CommandEntry,
    /// The arguments, including keys and channels.
    pub request: Request<'a>,
}

/// Evaluates an active check for a command that it applies to.
type CheckFn = fn(&Admission<'_>) -> Result<(), CommandError>;

/// The checks in evaluation order.
const ORDER: [(u32, CheckFn); 16] = [
    (SLOTS, Slots::evaluate),
    (NO_PRIMARY, lossless::require_primary),
    (REDIRECT, redirect_to_primary),
    (FAILED | RESIGNED, |_| Err(CommandError::Failed)),
    (MEMORY, |_| Err(CommandError::OutOfMemory)),
    (
        EXHAUSTED,
        |case| if sets_past_expiry(case) { Ok(()) } else { Err(CommandError::OutOfMemory) },
    ),
    (DISK, |_| Err(CommandError::Misconf)),
    (FILE, |case| Err(case.node.persistence().append_only().refusal())),
    (VOTER_LIMITS, lossless::check_limits),
    (FEW_REPLICAS, |_| Err(CommandError::NoReplicas)),
    (READ_ONLY, |_| Err(CommandError::ReadOnly)),
    (STALE, |_| Err(CommandError::MasterDown)),
    (LOADING, |_| Err(CommandError::Loading)),
    (IMPORT_EXCLUSIVE, require_import_source),
    (REPLICA_READS, lossless::refuse_stale_read),
    // The script's own commands are admitted.
    (BUSY, |case| match case.node.scripts().long_scripts().refusal() {
        Some(busy) if case.session.script_us.is_none() => Err(busy),
        _ => Ok(()),
    }),
];

/// Redirects a replica's clients to the primary if they have sent `CLIENT CAPA REDIRECT`, instead of returning
/// `READONLY` errors or stale data. After the `READONLY` command, only writes are redirected.
fn redirect_to_primary(case: &Admission<'_>) -> Result<(), CommandError> {
    let Admission { node, session, command, .. } = *case;
    // The commands of a running transaction were checked together with its `EXEC`.
    if session.executing || !session.info.has(ClientFlag::AcceptsRedirect) {
        return Ok(());
    }
    let reads_here = session.info.has(ClientFlag::ReadsReplicas);
    let is_for_primary = |command: &CommandEntry| {
        command.flags.has(Flag::Write) || !reads_here && command.flags.has(Flag::ReadOnly)
    };
    let is_redirected = runs_any(node, session, command, is_for_primary);
    match node.role().local_primary() {
        Some(primary) if is_redirected => Err(CommandError::ToPrimary(primary)),
        _ => Ok(()),
    }
}

/// Refuses writes to keys with an error that clients retry, unless they come from the import or move a slot.
fn require_import_source(case: &Admission<'_>) -> Result<(), CommandError> {
    let Admission { session, command, .. } = case;
    let moves_keys = command.flags.has(Flag::SendsKeys) || command.flags.has(Flag::Asking);
    let is_admitted = session.info.has(ClientFlag::ImportSource)
        || command.command.spec.keys.is_empty()
        || moves_keys;
    if is_admitted { Ok(()) } else { Err(CommandError::Importing) }
}

/// Returns whether the request is `EXPIRE` or a related command with a time that has passed, so that it only deletes.
fn sets_past_expiry(case: &Admission<'_>) -> bool {
    let now_ms = base::clock::unix().0.cast_signed();
    let latest = match case.command.command.spec.args.get(1).map(|argument| argument.name) {
        Some("seconds" | "milliseconds") => 0,
        Some("unix-time-seconds") => now_ms / 1_000,
        Some("unix-time-milliseconds") => now_ms,
        _ => return false,
    };
    resp::number::parse_i64(case.request.argument(2)).is_some_and(|time| time <= latest)
}

/// Returns the checks that apply to a command.
pub fn concerned(spec: &CommandSpec) -> GateSet {
    let flags = spec.flag_set();
    let write = flags.has(Flag::Write);
    let mut gates = PAUSED | USERS;
    if flags.has(Flag::DenyOom) {
        gates |= MEMORY;
    }
    if write {
        gates |= VOTER_LIMITS | WRITES;
    }
    let replicates = flags.has(Flag::MayReplicate) || flags.has(Flag::RunsQueued);
    if replicates || KEY_ACCESS_FLAGS.iter().any(|flag| flags.has(*flag)) {
        gates |= FENCED | COMMIT | NO_PRIMARY | REPLICA_READS | SWITCHING | CATCHING_UP;
    }
    if !spec.keys.is_empty() || flags.has(Flag::RunsQueued) {
        gates |= SLOTS | REDIRECT;
    }
    if replicates {
        gates |= RESUBSCRIBING;
    }
    let reads_unnamed_keys = flags.has(Flag::ReadOnly) && spec.keys.is_empty();
    if flags.has(Flag::MayReplicate) || reads_unnamed_keys {
        // A replica must decide whether to forward these, although none of its other checks may apply.
        gates |= MUTE;
    }
    // Such a write names no keys, but must wait while any slot is changing owner (`is_held`).
    if write && flags.has(Flag::WholeKeyspace) {
        gates |= SLOTS;
    }
    let needs_data =
        flags.has(Flag::MayReplicate) || KEY_ACCESS_FLAGS.iter().any(|flag| flags.has(*flag));
    // A request without keys has no slot by which it could be routed. That includes a write whose key count is
    // malformed.
    let may_lack_keys = spec.keys.is_empty() || write && flags.has(Flag::MovableKeys);
    if endpoint::route_of(spec) != EndpointRoute::Local || needs_data && may_lack_keys {
        gates |= ENDPOINT;
    }
    // PING fails with these errors, so that sentinels and clients notice a primary that cannot accept writes.
    if flags.has(Flag::ReportsHealth) {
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
    GateSet(gates | when(write && may_allocate(spec), EXHAUSTED))
}

/// Returns whether a write can add data. That is assumed unless its row shows that it only deletes.
fn may_allocate(spec: &CommandSpec) -> bool {
    let flags = spec.flag_set();
    let deletes = spec.keys.iter().all(|key| key.flags.contains(&KeyFlag::Delete));
    flags.has(Flag::DenyOom)
        || flags.has(Flag::AddsData)
        || !(deletes || flags.has(Flag::FreesMemory))
}

impl CommandEntry {
    /// Returns whether the command is a write that can add data.
    #[inline]
    pub(crate) fn may_allocate(&self) -> bool {
        self.gates.0 & EXHAUSTED != 0
    }
}

/// The result of the admission checks.
#[derive(Debug)]
pub enum Verdict {
    /// Run the command.
    Pass,
    /// Retry the command later.
    Wait,
    /// Reject the command.
    Refuse(CommandError),
}

/// Evaluates the active checks that apply to the command. `own` holds the checks that are active only for the calling
/// thread. `only` is the single slot of all the command's keys, if known. Costs one branch if no check applies.
#[allow(clippy::inline_always, reason = "it runs for every request")]
#[inline(always)]
pub fn check(case: Admission<'_>, own: u32, only: Option<Slot>) -> Verdict {
    let active = (case.node.active_gates() | own) & case.command.gates.0;
    // The shortcuts are for no active check, a cluster node and a lossless primary. Each is equivalent to
    // `check_each` for a session without a transaction, subscriptions or MONITOR.
    if active == 0 && case.session.is_in_default_state() {
        let login = &case.session.info.login;
        if login.is_free() {
            return Verdict::Pass;
        }
        if login.is_authenticated() {
            return check_permissions(&case, Context::TopLevel)
                .map_or_else(Verdict::Refuse, |()| Verdict::Pass);
        }
    }
    if active == SLOTS && case.session.is_plain() && case.node.data().slots().is_plain(&case, only)
    {
        return Verdict::Pass;
    }
    if active & !SLOTS == COMMIT
        && case.session.is_plain()
        && (active == COMMIT || case.node.data().slots().is_plain(&case, only))
    {
        lossless::hold_replies(&case);
        return Verdict::Pass;
    }
    check_each(case, active)
}

/// Checks ACL permissions. The commands of a transaction or script are checked individually as they run.
#[inline(never)]
fn check_permissions(case: &Admission<'_>, context: Context) -> Result<(), CommandError> {
    let Admission { node, session, command, request } = case;
    if session.info.login.is_free() || session.executing {
        return Ok(());
    }
    let permitted = node.connections().accounts().permit(
        session,
        command.acl_request(*request, node, session.next_db()),
        context,
    );
    permitted.map_err(|denial| accounts::refusal(denial, &command.full_name, &session.info))
}

#[cold]
fn check_each(case: Admission<'_>, mut active: u32) -> Verdict {
    let Admission { node, session, command, .. } = case;
    let login = &session.info.login;
    if !login.is_authenticated() && !command.flags.has(Flag::NoAuth) {
        return Verdict::Refuse(CommandError::NoAuth);
    }
    // Before the permissions, which may belong to a configured user that a replicated one overrides.
    if active & USERS != 0
        && let Err(error) = users::check(&case)
    {
        return Verdict::Refuse(error);
    }
    if session.queue.is_some() && command.flags.has(Flag::NoMulti) {
        return Verdict::Refuse(CommandError::NotInTransaction);
    }
    let context = if session.queue.is_some() { Context::Multi } else { Context::TopLevel };
    if let Err(error) = check_permissions(&case, context) {
        return Verdict::Refuse(error);
    }
    if session.monitors && (accesses_keys(command) || command.flags.has(Flag::MayReplicate)) {
        return Verdict::Refuse(CommandError::text("ERR Replica can't interact with the keyspace"));
    }
    // The next checks return `Wait` for a request that is forwarded (`forward_or_park`). They follow the ACL check,
    // which forwarding relies on, and precede `ORDER`, which would reject the request on this node.
    if let Some(verdict) = endpoint::check(&case) {
        return verdict;
    }
    if session.runs_watched_remotely(command) {
        return Verdict::Wait;
    }
    let queued = session.queue.is_some() && !command.flags.has(Flag::RunsQueued);
    if queued && node.forwards_writes(session) {
        // EXEC is forwarded.
        active &= !(READ_ONLY | REPLICA_READS);
    } else if node.is_for_primary(&case) {
        return Verdict::Wait;
    }
    // Before `ORDER`, which rejects the command for the lack of a primary.
    if active & NO_PRIMARY != 0 && lossless::awaits_election(&case, active) {
        return Verdict::Wait;
    }
    if let Err(error) = evaluate(&ORDER, &case, active) {
        return Verdict::Refuse(error);
    }
    let subscribes = session.is_subscriber_only() && !session.executing;
    if subscribes && !command.flags.has(Flag::ForSubscribers) {
        return Verdict::Refuse(CommandError::Subscribed(command.full_name.clone()));
    }
    // A running transaction or script cannot be parked, and a command that is only queued waits with its `EXEC`.
    let may_wait = !session.executing && !queued;
    if active & SLOTS != 0 && may_wait && is_held(&case) {
        return Verdict::Wait;
    }
    if active & CATCHING_UP != 0
        && let Some(verdict) = catch_up::check_catch_up(&case)
    {
        return verdict;
    }
    if may_wait && is_delayed(&case, active) {
        return Verdict::Wait;
    }
    // Last, so that only a command that runs holds the replies. `QUEUED` reveals no data.
    if active & COMMIT != 0 && !queued {
        lossless::hold_replies(&case);
    }
    Verdict::Pass
}

/// Returns whether a command that passes all other checks must wait for a temporary condition to end.
fn is_delayed(case: &Admission<'_>, active: u32) -> bool {
    // The bit of a fence, a pause or a resubscription may outlast its cause, and does not delay every command that it
    // applies to, so each has a second test.
    active & FENCED != 0 && is_fenced(case)
        || active & (FULL | SWITCHING) != 0
        || active & (PAUSED | PAUSED_WRITES) != 0 && is_held_back(case)
        || active & RESUBSCRIBING != 0 && publishers::awaits_subscribers(case)
        // On a replica, a client must be able to read the writes that were forwarded for it.
        || case.node.awaits_own_write(case.session, case.command)
}

/// Evaluates the checks of a write for a running command that is one only with certain settings.
///
/// Such a command, like `ACL SETUSER` with `acl-replication`, has not waited for a fence or a pause of writes. Inside
/// `EXEC` it cannot be parked, so both refuse it. Otherwise it waits for a pause, as all writes do. The fence still
/// refuses it, although safety does not require that: a parked command would run these checks again.
pub fn check_as_write(case: &Admission<'_>) -> Verdict {
    let node = case.node;
    let active = case.node.active_gates();
    let is_fenced =
        active & FENCED != 0 && node.role().fence().extent(base::clock::monotonic()).is_some();
    let read_only = if node.role().is_replica() { READ_ONLY } else { 0 };
    if let Err(error) = evaluate(&ORDER, case, active & (WRITES | LOADING) | read_only) {
        Verdict::Refuse(error)
    } else if is_fenced || active & PAUSED_WRITES != 0 && case.session.executing {
        Verdict::Refuse(CommandError::text("TRYAGAIN Writes are paused on this node"))
    } else if active & PAUSED_WRITES != 0 {
        Verdict::Wait
    } else {
        if active & COMMIT != 0 {
            lossless::hold_replies(case);
        }
        Verdict::Pass
    }
}

/// Checks that the client may run a command other than the running one.
///
/// # Errors
/// Returns the `NOPERM` error.
pub fn check_permissions_of(case: &Admission<'_>) -> Result<(), CommandError> {
    let Admission { node, session, command, request } = case;
    if session.info.login.is_free() {
        return Ok(());
    }
    let permitted = session
        .info
        .login
        .query(|user| user.check(command.acl_request(*request, node, session.db)));
    permitted.map_err(|denial| accounts::refusal(denial, &command.full_name, &session.info))
}

/// Every command that accesses keys has one of these flags.
const KEY_ACCESS_FLAGS: [Flag; 3] = [Flag::Write, Flag::ReadOnly, Flag::RunsScript];

pub(crate) fn accesses_keys(command: &CommandEntry) -> bool {
    KEY_ACCESS_FLAGS.iter().any(|flag| command.flags.has(*flag))
}

/// Returns whether `is_so` holds for the command, or for a command that it runs as `EXEC`.
pub(crate) fn runs_any(
    node: &Node,
    session: &Session,
    command: &CommandEntry,
    is_so: impl Fn(&CommandEntry) -> bool,
) -> bool {
    let queue = session.queue.iter().filter(|_| command.flags.has(Flag::RunsQueued));
    let mut queued = queue.flat_map(|queue| &queue.requests).map(OwnedRequest::request);
    is_so(command) || queued.any(|request| node.table().resolve(request).is_some_and(&is_so))
}

/// Returns whether the fence blocks the command, or one that `EXEC` would run. Sentinel hello messages are exempt,
/// because sentinels need them to communicate.
fn is_fenced(case: &Admission<'_>) -> bool {
    let Some(extent) = case.node.role().fence().extent(base::clock::monotonic()) else {
        return false;
    };
    let needs = |command: &CommandEntry, request: Request<'_>| {
        let is_hello = !accesses_keys(command) && request.argument(1) == HELLO_CHANNEL.as_bytes();
        // Without a lease, only writes wait. After a process pause, reads wait too, because they may be stale.
        may_write(case.node, command, request) && !is_hello
            || extent == Extent::All && accesses_keys(command)
    };
    // Of the commands of a session with a queue, only `EXEC` gets here (`may_wait` in `check_each`).
    let queued = case.session.queue.iter().flat_map(|queue| &queue.requests);
    let mut queued = queued.map(OwnedRequest::request);
    needs(case.command, case.request)
        || queued.any(|request| {
            case.node.table().resolve(request).is_some_and(|command| needs(command, request))
        })
}

/// Returns whether the command affects slots whose ownership is being transferred.
fn is_held(case: &Admission<'_>) -> bool {
    let slots = case.node.data().slots();
    let command = case.command;
    let concerns_all = command.scope == Scope::All && command.flags.has(Flag::Write);
    slots.hold_any(slots::all_named(case).map(|(name, _)| name))
        || concerns_all && slots.hold_some()
}

/// Returns whether a pause delays this session's command.
fn is_held_back(case: &Admission<'_>) -> bool {
    let Admission { node, session, command, request } = *case;
    let Some(extent) = node.role().pause().current(base::clock::monotonic()) else { return false };
    // Replication continues during a pause, because a switchover or a shutdown waits for it.
    if matches!(session.info.class(), Class::Replica | Class::Primary) {
        return false;
    }
    let writes = |command: &CommandEntry, request: Request<'_>| may_write(node, command, request);
    let queued = session.queue.iter().filter(|_| command.flags.has(Flag::RunsQueued));
    let mut queued = queued.flat_map(|queue| &queue.requests).map(OwnedRequest::request);
    extent == Extent::All
        || writes(command, request)
        || queued.any(|request| {
            node.table().resolve(request).is_some_and(|command| writes(command, request))
        })
}

/// Returns whether the request may add to the replication log.
fn may_write(node: &Node, command: &CommandEntry, request: Request<'_>) -> bool {
    (command.flags.has(Flag::Write) || command.flags.has(Flag::MayReplicate))
        && !runs_read_only_script(node, command, request)
}

/// Returns whether the request runs a script or function that declares `no-writes`.
fn runs_read_only_script(node: &Node, command: &CommandEntry, request: Request<'_>) -> bool {
    if !command.flags.has(Flag::RunsScript) {
        return false;
    }
    let word = request.argument(1);
    let flags = if command.flags.has(Flag::CallsFunction) {
        node.scripts().functions().flags(word)
    } else if command.flags.has(Flag::IncludesScript) {
        scripting::declared(word)
    } else {
        node.scripts().cache().text(word).and_then(|text| scripting::declared(&text))
    };
    flags.is_some_and(|flags| flags.no_writes)
}

/// Evaluates the checks in `active`, whether or not they apply to the command's specification.
pub(crate) fn check_active(case: &Admission<'_>, active: u32) -> Result<(), CommandError> {
    evaluate(&ORDER, case, active)
}

/// Evaluates, in order, the entries of `gates` that are set in `active`.
fn evaluate(
    gates: &[(u32, CheckFn)],
    case: &Admission<'_>,
    active: u32,
) -> Result<(), CommandError> {
    gates.iter().filter(|(gate, _)| active & gate != 0).try_for_each(|(_, evaluate)| evaluate(case))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::connections::client::Origin;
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

    /// Mimics a cluster redirection.
    fn has_moved(case: &Admission<'_>) -> Result<(), CommandError> {
        let mut slots = case.command.keys(case.request).map(|(_, key)| Slot::of(key));
        let moved = slots.find(|slot| *slot != Slot::of(b"here"));
        moved.map_or(Ok(()), |Slot(slot)| Err(CommandError::text(format!("MOVED {slot}"))))
    }

    #[test]
    fn active_check_sees_the_keys_of_a_command() {
        const MOVED: u32 = 1 << 31;
        const GATES: [(u32, CheckFn); 2] =
            [(MOVED, has_moved), (LOADING, |_| Err(CommandError::Loading))];
        let node = Node::new(Arc::default(), &[&READ], 1);
        let session = Session::new(node.connections().connect(Origin::default()));
        let moved = || Err(CommandError::text("MOVED 12182"));
        for (line, active, expected) in [
            ("read {here}1 {here}2", MOVED, Ok(())),
            ("read {here}1 foo", MOVED, moved()),
            ("read {here}1 foo", MOVED | LOADING, moved()),
            ("read {here}1", MOVED | LOADING, Err(CommandError::Loading)),
            ("read foo", 0, Ok(())),
        ] {
            let owned = OwnedRequest::from_arguments(line.split(' ').map(str::as_bytes));
            let request = owned.request();
            let command = node.table().resolve(request).expect("a command");
            let case = Admission { node: &node, session: &session, command, request };
            assert_eq!(evaluate(&GATES, &case, active), expected, "{line}");
        }
    }
}
