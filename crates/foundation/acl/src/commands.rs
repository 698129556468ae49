//! The command table as seen by ACL rules, and bitmaps of commands.

use spec::{Category, CommandSpec};
use std::collections::HashMap;

/// The name, categories and subcommands of each command. A command is identified by its index in the table.
#[derive(Clone, Debug, Default)]
pub struct Commands {
    all: Vec<CommandInfo>,
    indices: HashMap<String, usize>,
    extension_categories: Vec<Category>,
}

#[derive(Clone, Debug)]
struct CommandInfo {
    name: String,
    categories: Vec<Category>,
    subcommands: Vec<usize>,
    variants: Vec<usize>,
}

impl Commands {
    /// Builds the index from a command table, in table order. Each row has its full name, such as `get` or
    /// `config|set`.
    pub fn new<'a>(rows: impl IntoIterator<Item = (&'a str, &'a CommandSpec)>) -> Commands {
        let mut commands = Commands::default();
        let mut variants = Vec::new();
        for (name, spec) in rows {
            let categories = spec::categories(spec);
            for category in categories.iter().filter(|one| matches!(one, Category::Extension(_))) {
                if !commands.extension_categories.contains(category) {
                    commands.extension_categories.push(*category);
                }
            }
            variants.extend(spec.variant_of.map(|original| (original, commands.all.len())));
            commands.indices.insert(name.to_owned(), commands.all.len());
            commands.all.push(CommandInfo {
                name: name.to_owned(),
                categories,
                subcommands: Vec::new(),
                variants: Vec::new(),
            });
        }
        for at in 0..commands.all.len() {
            let container = commands.container(at).and_then(|name| commands.indices.get(name));
            if let Some(info) = container.copied().and_then(|index| commands.all.get_mut(index)) {
                info.subcommands.push(at);
            }
        }
        for (original, at) in variants {
            if let Some(info) =
                commands.indices.get(original).and_then(|index| commands.all.get_mut(*index))
            {
                info.variants.push(at);
            }
        }
        commands
    }

    /// Returns the number of commands.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns the index of the command with the given full name, ignoring case.
    pub fn find(&self, name: &[u8]) -> Option<usize> {
        let name = std::str::from_utf8(name).ok()?.to_ascii_lowercase();
        self.indices.get(&name).copied()
    }

    /// Returns the full name of the command at index `at`.
    pub fn name(&self, at: usize) -> &str {
        self.all.get(at).map_or("", |info| &info.name)
    }

    /// Returns the name of the container command if the command at index `at` is a subcommand.
    fn container(&self, at: usize) -> Option<&str> {
        self.name(at).split_once('|').map(|(container, _)| container)
    }

    pub(crate) fn subcommands(&self, at: usize) -> &[usize] {
        self.all.get(at).map_or(&[], |info| &info.subcommands)
    }

    pub(crate) fn variants(&self, at: usize) -> &[usize] {
        self.all.get(at).map_or(&[], |info| &info.variants)
    }

    /// Returns the indices of the commands in a category.
    pub(crate) fn of_category(&self, category: Category) -> impl Iterator<Item = usize> + '_ {
        let belongs = move |info: &CommandInfo| info.categories.contains(&category);
        (0..).zip(&self.all).filter(move |(_, info)| belongs(info)).map(|(at, _)| at)
    }

    /// Iterates over the built-in categories, and then those of the extensions.
    pub fn categories(&self) -> impl Iterator<Item = Category> + '_ {
        Category::ALL.into_iter().chain(self.extension_categories.iter().copied())
    }

    /// Looks up a category by name, ignoring case.
    pub fn category(&self, name: &[u8]) -> Option<Category> {
        self.categories().find(|category| category.name().as_bytes().eq_ignore_ascii_case(name))
    }
}

/// A set of commands, with one bit per table index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandSet(Box<[u64]>);

impl CommandSet {
    pub(crate) fn new(commands: &Commands, holds: bool) -> CommandSet {
        let words = commands.count().div_ceil(64);
        CommandSet(vec![if holds { u64::MAX } else { 0 }; words].into())
    }

    /// Returns whether the set contains the command at index `at`.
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

    /// Returns whether the set contains every command.
    pub(crate) fn is_full(&self, commands: &Commands) -> bool {
        (0..commands.count()).all(|at| self.has(at))
    }
}
