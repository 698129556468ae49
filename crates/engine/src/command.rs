//! Commands and the table that finds them.
//!
//! A command is a row ([`spec::CommandSpec`]) and a function. The table computes once, at start, what
//! the pipeline wants to know of each: bits for the gates, the scope, the place of its statistics.

use crate::args::{Args, Request};
use crate::blocking::Waiting;
use crate::context::Context;
use crate::database_use::DatabaseUse;
use crate::error::CommandResult;
use crate::gates::{self, GateSet};
use crate::key_use::KeyUse;
use ahash::AHashMap;
use spec::{BeginSearch, CommandSpec, FindKeys, Flag, FlagSet, KeySpec};

/// What runs when a command is called.
pub type Handler = fn(&mut Context<'_>, &mut Args<'_>) -> CommandResult;

/// A command: its description and its function. A container (CLIENT, CONFIG) has subcommands, each a
/// command; its own function runs when no subcommand is named.
#[derive(Debug)]
pub struct Command {
    /// The row.
    pub spec: CommandSpec,
    /// The function.
    pub run: Handler,
    /// Subcommands, for a container.
    pub subcommands: &'static [&'static Command],
}

/// Which part of the keyspace a command locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Nothing.
    None,
    /// The shards of its keys.
    Keys,
    /// Everything, for an instant.
    All,
}

/// A command as the table holds it.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, each named")]
pub struct Registered {
    /// The row and function.
    pub command: &'static Command,
    /// Its place in the table, and that of its statistics.
    pub index: usize,
    /// Lower case, `container|name` for a subcommand.
    pub full_name: String,
    /// Its flags as bits.
    pub flags: FlagSet,
    /// Words, the name included; a minimum if negative.
    pub arity: i64,
    /// What it locks.
    pub scope: Scope,
    /// It may change data, though they need not mean anything else afterwards.
    pub may_change: bool,
    /// It has one key, always at the same place.
    pub is_one_key: bool,
    /// The word of its first key, 0 if that is not always the same one. Behind a word that counts keys there may be none.
    pub first_key: usize,
    /// The gates that may refuse it.
    pub gates: GateSet,
    /// What it does to which keys, for users who may not use all of them.
    pub key_uses: Vec<KeyUse>,
    /// The databases that it accesses, for users who may not use all of them.
    pub(crate) database_use: DatabaseUse,
    /// Words that name it: 1, or 2 for a subcommand.
    pub name_words: usize,
    /// Subcommands by lower-case name.
    pub subcommands: Vec<&'static Registered>,
}

impl Registered {
    /// Whether `words` words are enough and not too many.
    pub fn fits(&self, words: usize) -> bool {
        let words = i64::try_from(words).unwrap_or(i64::MAX);
        if self.arity >= 0 { words == self.arity } else { words >= -self.arity }
    }

    /// Whether nothing behind it is parsed before it has run.
    pub fn ends_window(&self) -> bool {
        self.flags.has(Flag::EndsWindow)
    }

    /// What it locks for `request`: its keys, if that is all its words let it reach.
    #[inline]
    pub fn scope_of(&self, request: Request<'_>) -> Scope {
        let spec = &self.command.spec;
        let keys = || spec.keys.iter().filter(|keys| keys.is_unknown());
        let reaches = |keys: &KeySpec| keys.may_reach(request.len(), |at| request.word(at));
        if self.scope == Scope::All && keys().next().is_some() && !keys().any(reaches) {
            return Scope::Keys;
        }
        self.scope
    }

    /// The keys of `request`, in order. `None` if the words do not fit the row.
    pub fn keys<'a>(
        &self,
        request: Request<'a>,
    ) -> impl Iterator<Item = (&'static spec::KeySpec, &'a [u8])> + use<'a> {
        request.keys(&self.command.spec)
    }
}

/// The longest name that is looked up.
const NAME_BYTES_MAX: usize = 32;

/// The longest name that fits a word.
const SHORT_BYTES_MAX: usize = size_of::<u64>();
/// Places for short names, several for each command.
const SHORT_PLACES: usize = 1024;
/// Places that are looked at for one name.
const SHORT_PROBES: usize = 8;

/// Commands by short names: a search looks at a few places from the name's own on.
#[derive(Clone, Debug)]
struct ShortNames(Box<[Option<(u64, &'static Registered)>]>);

impl ShortNames {
    fn new() -> ShortNames {
        ShortNames(vec![None; SHORT_PLACES].into())
    }

    /// A short name in lower case as one word; no name holds a zero.
    #[inline]
    fn word_of(name: &[u8]) -> Option<u64> {
        if name.len() > SHORT_BYTES_MAX || name.last().is_none_or(|&byte| byte == 0) {
            return None;
        }
        // In a register: a word that is read from bytes which were just copied waits for them.
        let lower = name.iter().rev().map(u8::to_ascii_lowercase);
        Some(lower.fold(0, |word, byte| word << u8::BITS | u64::from(byte)))
    }

    #[inline]
    fn places(word: u64) -> impl Iterator<Item = usize> {
        /// The highest bits of a product with it depend on all bits of the other factor.
        const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
        let first = word.wrapping_mul(SPREAD) >> (u64::BITS - SHORT_PLACES.ilog2());
        let first = usize::try_from(first).unwrap_or(0);
        (first..first + SHORT_PROBES).map(|at| at % SHORT_PLACES)
    }

    #[inline]
    fn find(&self, name: &[u8]) -> Option<&'static Registered> {
        let word = ShortNames::word_of(name)?;
        let mut found = ShortNames::places(word).map_while(|at| self.0[at]);
        found.find(|(other, _)| *other == word).map(|(_, command)| command)
    }

    /// Adds a command, unless its name is long or all places for it are taken.
    fn add(&mut self, name: &[u8], command: &'static Registered) {
        let Some(word) = ShortNames::word_of(name) else { return };
        let is_free = |at: &usize| self.0[*at].is_none_or(|(other, _)| other == word);
        if let Some(at) = ShortNames::places(word).find(is_free) {
            self.0[at] = Some((word, command));
        }
    }
}

/// All commands by name.
#[derive(Clone, Debug)]
pub struct CommandTable {
    short: ShortNames,
    by_name: AHashMap<Box<[u8]>, &'static Registered>,
    all: Vec<&'static Registered>,
    ordered: Vec<&'static Registered>,
}

impl CommandTable {
    /// See [`Waiting::is_executing`].
    pub fn is_executing(&self, waiting: &Waiting) -> bool {
        let command = self.at(waiting.command);
        waiting.is_executing(&command.full_name, command.flags.has(Flag::Blocking))
    }

    /// The table of `commands`, with some renamed (`rename-command`; an empty new name removes). The
    /// table lives as long as the process.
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
    ) -> &'static Registered {
        let spec = &command.spec;
        let flags = spec.flag_set();
        let full_name =
            container.map_or_else(|| spec.name.into(), |c| format!("{c}|{}", spec.name));
        let name_words = if container.is_some() { 2 } else { 1 };
        let subcommands: Vec<_> =
            command.subcommands.iter().map(|sub| self.register(sub, Some(spec.name))).collect();
        let runs_alone = subcommands.is_empty() || !spec.args.is_empty();
        let arity =
            if runs_alone { spec.arity(if container.is_some() { 2 } else { 1 }) } else { -2 };
        let scope = if flags.has(Flag::WholeKeyspace) {
            Scope::All
        } else if spec.keys.iter().all(KeySpec::is_no_key) {
            Scope::None
        } else {
            Scope::Keys
        };
        let only_reads = flags.has(Flag::ReadOnly) && !flags.has(Flag::MayReplicate);
        let may_change = flags.has(Flag::Write) || scope != Scope::None && !only_reads;
        let index = self.all.len();
        let registered: &'static Registered = Box::leak(Box::new(Registered {
            command,
            index,
            flags,
            arity,
            scope,
            may_change,
            is_one_key: spec.is_one_key(),
            first_key: first_key(spec),
            gates: gates::concerned(spec),
            key_uses: KeyUse::of(spec),
            database_use: DatabaseUse::of(&full_name, spec),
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

    /// The command of that name in any case.
    #[inline]
    pub fn find(&self, name: &[u8]) -> Option<&'static Registered> {
        self.short.find(name).or_else(|| self.find_any(name))
    }

    /// As [`CommandTable::find`], whatever the name's length.
    fn find_any(&self, name: &[u8]) -> Option<&'static Registered> {
        let mut lower = [0; NAME_BYTES_MAX];
        let lower = lower.get_mut(..name.len())?;
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        self.by_name.get(&*lower).copied()
    }

    /// The command that `request` names, its subcommand if it is a container that has it.
    #[inline]
    pub fn resolve(&self, request: Request<'_>) -> Option<&'static Registered> {
        let found = self.find(request.word(0))?;
        if found.subcommands.is_empty() || request.len() < 2 {
            return Some(found);
        }
        let name = request.word(1);
        let sub = found
            .subcommands
            .iter()
            .find(|sub| sub.command.spec.name.as_bytes().eq_ignore_ascii_case(name));
        Some(sub.copied().unwrap_or(found))
    }

    /// The command of that full name: `get`, or `config|set` for a subcommand.
    pub fn find_full(&self, name: &[u8]) -> Option<&'static Registered> {
        let mut words = name.splitn(2, |&byte| byte == b'|');
        let found = self.find(words.next()?)?;
        let Some(name) = words.next() else { return Some(found) };
        let is_named =
            |sub: &&&Registered| sub.command.spec.name.as_bytes().eq_ignore_ascii_case(name);
        found.subcommands.iter().find(is_named).copied()
    }

    /// Commands without subcommands, in the order of the rows.
    pub fn commands(&self) -> &[&'static Registered] {
        &self.ordered
    }

    /// The command at place `index` of [`CommandTable::all`].
    #[inline]
    pub(crate) fn at(&self, index: usize) -> &'static Registered {
        self.all[index]
    }

    /// Commands and subcommands, by the place of their statistics.
    pub fn all(&self) -> &[&'static Registered] {
        &self.all
    }
}

/// Where the first key of a command stands.
fn first_key(spec: &CommandSpec) -> usize {
    match spec.keys.first().map(|keys| (keys.begin, keys.find)) {
        Some((BeginSearch::Index(at), FindKeys::Count { first, .. })) => at + first,
        Some((BeginSearch::Index(at), _)) => at,
        _ => 0,
    }
}
