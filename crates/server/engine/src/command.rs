//! Commands and the command table.
//!
//! A command is a specification ([`spec::CommandSpec`]) and a handler. At startup, the table precomputes what the
//! pipeline needs for each command: its admission check bits, its lock scope and its statistics index.

use crate::args::{Args, Request};
use crate::connections::blocking::Waiter;
use crate::context::Context;
use crate::error::CommandResult;
use crate::gates::{self, GateSet};
use crate::key_use::KeyUse;
use ahash::AHashMap;
use spec::{
    BeginSearch, Category, CommandSpec, DatabaseUse, EndpointRoute, FindKeys, Flag, FlagSet,
    Forwarding, Group, KeyFlag, KeySpec, ValueUse,
};

/// The function that executes a command.
pub type Handler = fn(&mut Context<'_>, &mut Args<'_>) -> CommandResult;

/// A command specification and its handler. A container (`CLIENT`, `CONFIG`) has subcommands, which are commands too;
/// its own handler runs when no subcommand is given.
#[derive(Debug)]
pub struct Command {
    /// The specification.
    pub spec: CommandSpec,
    /// The handler.
    pub run: Handler,
    /// Subcommands, for a container.
    pub subcommands: &'static [&'static Command],
}

/// Which part of the keyspace a command locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// No locks.
    None,
    /// The shards of the command's keys.
    Keys,
    /// The entire keyspace, briefly.
    All,
}

/// An entry in the command table.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
pub struct CommandEntry {
    /// The specification and handler.
    pub command: &'static Command,
    /// The index in the command table and in the statistics.
    pub index: usize,
    /// The lowercase name, or `container|name` for a subcommand.
    pub full_name: String,
    /// The command flags as a bit set.
    pub flags: FlagSet,
    /// The number of arguments, including the name. A negative value is a minimum.
    pub arity: i64,
    /// The lock scope.
    pub scope: Scope,
    /// The command may modify stored data, even if the logical value stays the same.
    pub may_change: bool,
    /// The request size above which the command may run or wait for long. It is 0 if that depends on the data.
    pub quick_bytes_max: usize,
    /// The command adds to a type of value on which clients can block.
    pub is_push: bool,
    /// The command has exactly one key, at a fixed position.
    pub is_one_key: bool,
    /// The position of the first key, or 0 if it varies. If it follows a key count, the key may be absent.
    pub first_key: usize,
    /// The admission checks that apply to the command.
    pub gates: GateSet,
    /// How the command accesses its keys, for ACL key permissions.
    pub key_uses: Vec<KeyUse>,
    /// The command reads or writes data, for ACL database permissions.
    pub(crate) uses_data: bool,
    /// The command concerns the connection or the node that received it, and so must not run on another node.
    pub(crate) is_local: bool,
    /// The command can be forwarded while earlier requests of its connection have no reply.
    pub(crate) is_pipelined: bool,
    /// Where the command runs for a client of the endpoint. Never [`EndpointRoute::ByFlags`].
    pub endpoint: EndpointRoute,
    /// The number of arguments that form the name: 1, or 2 for a subcommand.
    pub name_words: usize,
    /// Subcommands by lower-case name.
    pub subcommands: Vec<&'static CommandEntry>,
}

impl CommandEntry {
    /// Returns whether `words` arguments satisfy the arity.
    pub fn fits(&self, words: usize) -> bool {
        let words = i64::try_from(words).unwrap_or(i64::MAX);
        if self.arity >= 0 { words == self.arity } else { words >= -self.arity }
    }

    /// Returns whether the command must run before later requests of its connection are parsed.
    pub fn ends_batch(&self) -> bool {
        self.flags.has(Flag::EndsBatch)
    }

    /// Returns the lock scope for `request`. It is narrowed to the keys if the arguments cannot reach other keys.
    #[inline]
    pub fn scope_of(&self, request: Request<'_>) -> Scope {
        let spec = &self.command.spec;
        let keys = || spec.keys.iter().filter(|keys| keys.is_unknown());
        let reaches = |keys: &KeySpec| keys.may_miss_keys(request.len(), |at| request.argument(at));
        if self.scope == Scope::All && keys().next().is_some() && !keys().any(reaches) {
            return Scope::Keys;
        }
        self.scope
    }

    /// Returns the keys of `request` in order, or no keys if the arguments do not match the specification.
    pub fn keys<'a>(
        &self,
        request: Request<'a>,
    ) -> impl Iterator<Item = (&'static spec::KeySpec, &'a [u8])> + use<'a> {
        request.keys(&self.command.spec)
    }

    /// Returns whether other primaries can repeat the command to modify a string or an undivided value in place.
    pub fn edits_value(&self) -> bool {
        use spec::Group::{Array, Bitmap, Extension, HyperLogLog, String};
        match self.command.spec.group {
            // An extension can log a read that reorganizes a value.
            Extension(_) => self.scope != Scope::All,
            Array | Bitmap | HyperLogLog | String => self.flags.has(Flag::Write),
            _ => false,
        }
    }

    /// Returns the key that `request` [edits](CommandEntry::edits_value), if it names no other key apart from a linked one.
    pub fn edited_key<'r>(&self, request: Request<'r>) -> Option<&'r [u8]> {
        let mut keys = self.keys(request).map(|(_, key)| key);
        let first = keys.next().filter(|_| self.edits_value())?;
        (keys.next().is_none() || self.flags.has(Flag::FollowsLinks)).then_some(first)
    }

    /// Returns whether `request` accesses the values of the keys that `keys` describes.
    pub(crate) fn accesses_values(&self, keys: &KeySpec, request: Request<'_>) -> bool {
        let has = |flag| keys.flags.contains(&flag);
        match self.command.spec.values {
            ValueUse::ByKeySpec => {
                has(KeyFlag::Access) || !has(KeyFlag::Overwrite) && !has(KeyFlag::Remove)
            }
            ValueUse::Never => false,
            ValueUse::WithOption(first, tokens) => (first..request.len()).any(|at| {
                tokens
                    .iter()
                    .any(|token| request.argument(at).eq_ignore_ascii_case(token.as_bytes()))
            }),
        }
    }

    /// Returns whether the arguments can name a database other than the selected one.
    pub fn names_database(&self) -> bool {
        self.command.spec.databases.named_from().is_some()
    }

    /// Returns the position and value of each argument that names a database. The handler rejects invalid ones.
    pub fn named_databases<'a>(
        &self,
        request: Request<'a>,
    ) -> impl Iterator<Item = (usize, u32)> + use<'a> {
        let first = self.command.spec.databases.named_from().unwrap_or(request.len());
        (first..request.len()).filter_map(move |at| {
            Some((at, u32::try_from(values::string::parse_i64(request.argument(at))?).ok()?))
        })
    }

    /// Returns the database that `request` selects, if any.
    pub(crate) fn selected_database(&self, request: Request<'_>) -> Option<u32> {
        if self.command.spec.databases != DatabaseUse::Selects {
            return None;
        }
        self.named_databases(request).next().map(|(_, db)| db)
    }
}

fn is_local(spec: &CommandSpec, name_words: usize) -> bool {
    let flags = spec.flag_set();
    if spec.forwarding != Forwarding::ByGroup {
        return spec.forwarding == Forwarding::Never;
    }
    let concerns_connection = match spec.group {
        Group::Connection => true,
        // ASKING, READONLY and READWRITE.
        Group::Cluster => name_words == 1,
        _ => flags.has(Flag::RepliesByPush),
    };
    concerns_connection || flags.has(Flag::Admin) && !flags.has(Flag::Write)
}

fn quick_bytes_max(spec: &CommandSpec, scope: Scope) -> usize {
    /// A command that takes constant time for each argument is quick up to this request size.
    const QUICK_BYTES_MAX: usize = 256 << 10;
    let has = |flag| spec.flag_set().has(flag);
    let reaches_any_shard = scope == Scope::All || has(Flag::EntersShards) || has(Flag::RunsQueued);
    // DEBUG SLEEP is the usual way to simulate a hang.
    if spec.health_check || spec.name == "debug" || !(reaches_any_shard || uses_data(spec)) {
        usize::MAX
    } else if !reaches_any_shard && (has(Flag::Fast) || has(Flag::Quick)) {
        QUICK_BYTES_MAX
    } else {
        0
    }
}

fn uses_data(spec: &CommandSpec) -> bool {
    let is_data = |category: &Category| {
        matches!(category, Category::Keyspace | Category::Read | Category::Write)
    };
    spec::categories(spec).iter().any(is_data)
        || spec.keys.iter().any(|keys| !keys.is_no_key())
        || spec.flag_set().has(Flag::RunsScript)
}

/// The maximum length of a command name that is looked up by its hash.
const NAME_BYTES_MAX: usize = 32;

/// The maximum length of a name that fits in a `u64`.
const SHORT_BYTES_MAX: usize = size_of::<u64>();
/// The number of buckets for short names, several per command.
const SHORT_BUCKETS: usize = 1024;
/// The maximum number of buckets probed for one name.
const SHORT_PROBES: usize = 8;

/// A hash table of commands with short names, with bounded linear probing.
#[derive(Clone, Debug)]
struct ShortNames(Box<[Option<(u64, &'static CommandEntry)>]>);

impl ShortNames {
    fn new() -> ShortNames {
        ShortNames(vec![None; SHORT_BUCKETS].into())
    }

    /// Packs a lowercased short name into a `u64`. No name contains a zero byte.
    #[inline]
    fn word_of(name: &[u8]) -> Option<u64> {
        if name.len() > SHORT_BYTES_MAX || name.last().is_none_or(|&byte| byte == 0) {
            return None;
        }
        // Build the value in a register: loading it from bytes that were just stored would stall.
        let lower = name.iter().rev().map(u8::to_ascii_lowercase);
        Some(lower.fold(0, |word, byte| word << u8::BITS | u64::from(byte)))
    }

    #[inline]
    fn buckets(word: u64) -> impl Iterator<Item = usize> {
        /// Multiplier for Fibonacci hashing: the top bits of the product depend on all input bits.
        const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
        let first = word.wrapping_mul(SPREAD) >> (u64::BITS - SHORT_BUCKETS.ilog2());
        let first = usize::try_from(first).unwrap_or(0);
        (first..first + SHORT_PROBES).map(|at| at % SHORT_BUCKETS)
    }

    #[allow(clippy::inline_always, reason = "it runs for every request")]
    #[inline(always)]
    fn find(&self, name: &[u8]) -> Option<&'static CommandEntry> {
        let word = ShortNames::word_of(name)?;
        let mut found = ShortNames::buckets(word).map_while(|at| self.0[at]);
        found.find(|(other, _)| *other == word).map(|(_, command)| command)
    }

    /// Adds a command, unless its name is too long or all of its buckets are occupied.
    fn add(&mut self, name: &[u8], command: &'static CommandEntry) {
        let Some(word) = ShortNames::word_of(name) else { return };
        let is_free = |at: &usize| self.0[*at].is_none_or(|(other, _)| other == word);
        if let Some(at) = ShortNames::buckets(word).find(is_free) {
            self.0[at] = Some((word, command));
        }
    }
}

/// All commands by name.
#[derive(Clone, Debug)]
pub struct CommandTable {
    short: ShortNames,
    by_name: AHashMap<Box<[u8]>, &'static CommandEntry>,
    all: Vec<&'static CommandEntry>,
    ordered: Vec<&'static CommandEntry>,
}

impl CommandTable {
    /// See [`Waiter::is_executing`].
    pub fn is_executing(&self, waiting: &Waiter) -> bool {
        waiting.is_executing(self.at(waiting.command).flags)
    }

    /// Builds the table of `commands` and applies `rename-command`; an empty new name removes the command. The table
    /// lives until the process exits.
    pub fn new(commands: &[&'static Command], renamed: &[(Vec<u8>, Vec<u8>)]) -> CommandTable {
        let mut table = CommandTable {
            short: ShortNames::new(),
            by_name: AHashMap::new(),
            all: Vec::new(),
            ordered: Vec::new(),
        };
        for command in commands {
            let registered = table.register(command, None);
            table.ordered.push(registered);
            let name = command.spec.name.as_bytes();
            let new = renamed.iter().find(|(old, _)| old.eq_ignore_ascii_case(name));
            let name = new.map_or(name, |(_, new)| new);
            if !name.is_empty() {
                table.short.add(name, registered);
                table.by_name.insert(name.to_ascii_lowercase().into(), registered);
            }
        }
        table
    }

    fn register(
        &mut self,
        command: &'static Command,
        container: Option<&str>,
    ) -> &'static CommandEntry {
        let spec = &command.spec;
        let flags = spec.flag_set();
        let full_name =
            container.map_or_else(|| spec.name.into(), |c| format!("{c}|{}", spec.name));
        let name_words = if container.is_some() { 2 } else { 1 };
        let subcommands: Vec<_> =
            command.subcommands.iter().map(|sub| self.register(sub, Some(spec.name))).collect();
        let runs_without_subcommand = subcommands.is_empty() || !spec.args.is_empty();
        let arity = if runs_without_subcommand {
            spec.arity(if container.is_some() { 2 } else { 1 })
        } else {
            -2
        };
        let scope = if flags.has(Flag::WholeKeyspace) {
            Scope::All
        } else if spec.keys.iter().all(KeySpec::is_no_key) {
            Scope::None
        } else {
            Scope::Keys
        };
        let only_reads = flags.has(Flag::ReadOnly) && !flags.has(Flag::MayReplicate);
        // Scripts and reads that reorganize a value, such as PFCOUNT, change stored data without the write flag.
        let may_change = flags.has(Flag::Write) || scope != Scope::None && !only_reads;
        let is_local = is_local(spec, name_words);
        let endpoint = gates::endpoint::route_of(spec);
        let is_pipelined = !(is_local || flags.has(Flag::Blocking))
            && endpoint == EndpointRoute::Local
            && spec.forwarding != Forwarding::Watch
            && spec.keys.iter().any(|keys| !keys.is_no_key());
        let index = self.all.len();
        let registered: &'static CommandEntry = Box::leak(Box::new(CommandEntry {
            command,
            index,
            flags,
            arity,
            scope,
            may_change,
            quick_bytes_max: quick_bytes_max(spec, scope),
            is_one_key: spec.is_one_key(),
            first_key: first_key(spec),
            gates: gates::concerned(spec),
            key_uses: KeyUse::of(spec),
            uses_data: uses_data(spec),
            is_local,
            is_pipelined,
            is_push: flags.has(Flag::DenyOom)
                && matches!(spec.group, Group::List | Group::SortedSet | Group::Stream),
            endpoint,
            full_name,
            name_words,
            subcommands,
        }));
        self.all.push(registered);
        registered
    }

    /// Returns the commands as ACL rules name them, with the same indexes.
    pub fn acl_commands(&self) -> acl::Commands {
        acl::Commands::new(self.all.iter().map(|one| (&*one.full_name, &one.command.spec)))
    }

    /// Looks up a command by name, ignoring case.
    #[allow(clippy::inline_always, reason = "it runs for every request")]
    #[inline(always)]
    pub fn find(&self, name: &[u8]) -> Option<&'static CommandEntry> {
        self.short.find(name).or_else(|| self.find_any(name))
    }

    /// Like [`CommandTable::find`], for names of any length.
    fn find_any(&self, name: &[u8]) -> Option<&'static CommandEntry> {
        let mut lower = [0; NAME_BYTES_MAX];
        let Some(lower) = lower.get_mut(..name.len()) else {
            // Only `rename-command` creates such names.
            let found = self.by_name.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
            return found.map(|(_, command)| *command);
        };
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        self.by_name.get(&*lower).copied()
    }

    /// Returns the command that `request` names, or its subcommand if that exists.
    #[allow(clippy::inline_always, reason = "it runs for every request")]
    #[inline(always)]
    pub fn resolve(&self, request: Request<'_>) -> Option<&'static CommandEntry> {
        let found = self.find(request.argument(0))?;
        if found.subcommands.is_empty() || request.len() < 2 {
            return Some(found);
        }
        let name = request.argument(1);
        let sub = found
            .subcommands
            .iter()
            .find(|sub| sub.command.spec.name.as_bytes().eq_ignore_ascii_case(name));
        Some(sub.copied().unwrap_or(found))
    }

    /// Looks up a command by full name, such as `get` or `config|set`.
    pub fn find_full(&self, name: &[u8]) -> Option<&'static CommandEntry> {
        let mut words = name.splitn(2, |&byte| byte == b'|');
        let found = self.find(words.next()?)?;
        let Some(name) = words.next() else { return Some(found) };
        let is_named =
            |sub: &&&CommandEntry| sub.command.spec.name.as_bytes().eq_ignore_ascii_case(name);
        found.subcommands.iter().find(is_named).copied()
    }

    /// Describes the effect of `rename-command` on the write commands, which the replication stream can contain.
    pub fn renamed_writes(&self) -> String {
        let writes = self.ordered.iter().filter(|command| command.flags.has(Flag::Write));
        let renamed = writes.filter(|command| {
            self.find(command.full_name.as_bytes()).is_none_or(|found| found.index != command.index)
        });
        let describe = |command: &&CommandEntry| {
            let entry = self.by_name.iter().find(|(_, named)| named.index == command.index);
            let name = entry.map_or(&[][..], |(name, _)| name);
            format!("{} {}", command.full_name, name.escape_ascii())
        };
        let mut lines: Vec<String> = renamed.map(describe).collect();
        lines.sort();
        lines.join("\n")
    }

    /// Returns the top-level commands in definition order.
    pub fn commands(&self) -> &[&'static CommandEntry] {
        &self.ordered
    }

    /// Returns the command at `index` in [`CommandTable::all`].
    #[inline]
    pub(crate) fn at(&self, index: usize) -> &'static CommandEntry {
        self.all[index]
    }

    /// Returns all commands and subcommands, ordered by statistics index.
    pub fn all(&self) -> &[&'static CommandEntry] {
        &self.all
    }
}

/// Returns the position of a command's first key, or 0 if it varies.
fn first_key(spec: &CommandSpec) -> usize {
    match spec.keys.first().map(|keys| (keys.begin, keys.find)) {
        Some((BeginSearch::Index(at), FindKeys::Count { first, .. })) => at + first,
        Some((BeginSearch::Index(at), _)) => at,
        _ => 0,
    }
}
