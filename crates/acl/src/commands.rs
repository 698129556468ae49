//! The commands as rules name them, and sets of them as bits.

use spec::{Category, CommandSpec};
use std::collections::HashMap;

/// What rules want to know of each command. A command is known by its place in the table.
#[derive(Clone, Debug, Default)]
pub struct Commands {
    all: Vec<Facts>,
    places: HashMap<String, usize>,
}

#[derive(Clone, Debug)]
struct Facts {
    name: String,
    /// Bits by [`Category`].
    categories: u32,
    subcommands: Vec<usize>,
}

impl Commands {
    /// The commands of a table in its order, each with its full name: `get`, or `config|set`.
    pub fn new<'a>(rows: impl IntoIterator<Item = (&'a str, &'a CommandSpec)>) -> Commands {
        let mut commands = Commands::default();
        for (name, spec) in rows {
            let categories =
                spec::categories(spec).into_iter().fold(0, |bits, one| bits | bit(one));
            commands.places.insert(name.to_owned(), commands.all.len());
            commands.all.push(Facts { name: name.to_owned(), categories, subcommands: Vec::new() });
        }
        for at in 0..commands.all.len() {
            let container = commands.container(at).and_then(|name| commands.places.get(name));
            if let Some(facts) = container.copied().and_then(|place| commands.all.get_mut(place)) {
                facts.subcommands.push(at);
            }
        }
        commands
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// The place of the command with that full name, in any case.
    pub fn find(&self, name: &[u8]) -> Option<usize> {
        let name = std::str::from_utf8(name).ok()?.to_ascii_lowercase();
        self.places.get(&name).copied()
    }

    /// The full name of the command at a place.
    pub fn name(&self, at: usize) -> &str {
        self.all.get(at).map_or("", |facts| &facts.name)
    }

    /// The name of the command that the one at a place is a subcommand of.
    fn container(&self, at: usize) -> Option<&str> {
        self.name(at).split_once('|').map(|(container, _)| container)
    }

    pub(crate) fn subcommands(&self, at: usize) -> &[usize] {
        self.all.get(at).map_or(&[], |facts| &facts.subcommands)
    }

    /// The places of the commands of a category.
    pub(crate) fn of_category(&self, category: Category) -> impl Iterator<Item = usize> + '_ {
        let belongs = move |facts: &Facts| facts.categories & bit(category) != 0;
        (0..).zip(&self.all).filter(move |(_, facts)| belongs(facts)).map(|(at, _)| at)
    }
}

fn bit(category: Category) -> u32 {
    1 << category as u32
}

/// The category of that name, in any case.
pub(crate) fn category(name: &[u8]) -> Option<Category> {
    let is_named = |category: &&Category| category.name().as_bytes().eq_ignore_ascii_case(name);
    Category::ALL.iter().find(is_named).copied()
}

/// A set of commands: a bit for each place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandSet(Box<[u64]>);

impl CommandSet {
    pub(crate) fn new(commands: &Commands, holds: bool) -> CommandSet {
        let words = commands.count().div_ceil(64);
        CommandSet(vec![if holds { u64::MAX } else { 0 }; words].into())
    }

    /// Whether the command at a place is in it.
    #[inline]
    pub(crate) fn has(&self, at: usize) -> bool {
        self.0.get(at / 64).is_some_and(|word| word >> (at % 64) & 1 != 0)
    }

    pub(crate) fn set(&mut self, at: usize, holds: bool) {
        if let Some(word) = self.0.get_mut(at / 64) {
            let bit = 1 << (at % 64);
            *word = if holds { *word | bit } else { *word & !bit };
        }
    }

    /// Whether every command is in it.
    pub(crate) fn is_full(&self, commands: &Commands) -> bool {
        (0..commands.count()).all(|at| self.has(at))
    }
}
