//! The databases that a command accesses, for users whose rules allow only some (`db=`).
//!
//! Source: behavior observed with Valkey 9.1.0. That version checks neither the source database of MOVE and COPY nor
//! a second DB option of COPY, so a user can reach a forbidden database. Redoubt checks both.

use crate::args::Request;
use acl::Database;
use spec::{Category, CommandSpec, Flag};

/// Which databases a command accesses. Computed once, when the command table is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseUse {
    /// No database.
    None,
    /// The selected database.
    Selected,
    /// The database that the argument names, which becomes the selected one (SELECT).
    Select,
    /// The two databases that the arguments name (SWAPDB).
    Swap,
    /// The selected database and the one that follows the key (MOVE).
    Move,
    /// The selected database and those that follow a DB option (COPY).
    Copy,
    /// Every database.
    All,
}

impl DatabaseUse {
    /// Classifies the command with the given full name, such as `cluster|migrateslots`.
    pub(crate) fn of(full_name: &str, spec: &CommandSpec) -> DatabaseUse {
        let is_data = |category: &Category| {
            matches!(category, Category::Keyspace | Category::Read | Category::Write)
        };
        let uses_data = spec::categories(spec).iter().any(is_data)
            || spec.keys.iter().any(|keys| !keys.is_no_key())
            || spec.flag_set().has(Flag::RunsScript);
        match full_name {
            "select" => DatabaseUse::Select,
            "swapdb" => DatabaseUse::Swap,
            "move" => DatabaseUse::Move,
            "copy" => DatabaseUse::Copy,
            "flushall"
            | "cluster|migrateslots"
            | "cluster|cancelslotmigrations"
            | "cluster|sendslots"
            | "cluster|receiveslots"
            | "cluster|grantslots"
            | "cluster|syncslots"
            | "cluster|takeslots" => DatabaseUse::All,
            // A new command that names a database is denied to restricted users until it is listed above.
            _ if spec.flag_set().has(Flag::NamesDatabase) => DatabaseUse::All,
            _ if uses_data => DatabaseUse::Selected,
            _ => DatabaseUse::None,
        }
    }

    /// Returns the databases that `request` accesses while the database `selected` of `count` is selected.
    pub(crate) fn databases(
        self,
        request: Request<'_>,
        selected: u32,
        count: u32,
    ) -> impl Iterator<Item = Database<'_>> {
        let (implied, positions) = match self {
            DatabaseUse::None => (None, 0..0),
            DatabaseUse::Selected => (Some(Database::Selected(selected)), 0..0),
            DatabaseUse::Select => (None, 1..2),
            DatabaseUse::Swap => (None, 1..3),
            DatabaseUse::Move => (Some(Database::Selected(selected)), 2..3),
            DatabaseUse::Copy => (Some(Database::Selected(selected)), 4..request.len()),
            DatabaseUse::All => (Some(Database::All(count)), 0..0),
        };
        // The other arguments of COPY are the tokens DB and REPLACE, which are not numbers.
        let named = positions.filter_map(move |at| {
            // The command itself rejects an index that is out of range.
            let id = named_at(request, at).filter(|id| *id < count)?;
            Some(Database::Named(id, request.argument(at)))
        });
        implied.into_iter().chain(named)
    }

    /// Returns the database that `request` selects, if it is a SELECT.
    pub(crate) fn selects(self, request: Request<'_>) -> Option<u32> {
        if self == DatabaseUse::Select { named_at(request, 1) } else { None }
    }
}

/// Parses a database index. The command itself rejects an argument for which this returns `None`.
fn named_at(request: Request<'_>, at: usize) -> Option<u32> {
    u32::try_from(values::string::parse_i64(request.argument(at))?).ok()
}
