//! Database permissions: the rules `alldbs`, `resetdbs` and `db=ID[,ID...]`.
//!
//! The default, `alldbs`, is never written, because Redis cannot load a line that contains it.
//!
//! Source: behavior observed with Valkey 9.1.0.

use crate::permissions::{AccessCheck, Denial};
use crate::rule::RuleError;
use std::collections::BTreeSet;

/// The prefix of a rule that lists databases.
const LIST_PREFIX: &[u8] = b"db=";

/// A database that a request accesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Database<'a> {
    /// The database that the connection has selected.
    Selected(u32),
    /// A database that the request names, with the argument that names it.
    Named(u32, &'a [u8]),
    /// Every database, with their number.
    All(u32),
}

/// The databases that a selector allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Databases {
    All,
    Only(BTreeSet<u32>),
}

impl Databases {
    /// Parses a database rule. Returns `None` if `rule` is of another kind.
    pub(crate) fn parse(rule: &[u8]) -> Option<Result<Databases, RuleError>> {
        if rule.eq_ignore_ascii_case(b"alldbs") {
            return Some(Ok(Databases::All));
        }
        if rule.eq_ignore_ascii_case(b"resetdbs") {
            return Some(Ok(Databases::Only(BTreeSet::new())));
        }
        let (prefix, list) = rule.split_at_checked(LIST_PREFIX.len())?;
        let ids = || list.split(|byte| *byte == b',').map(parse_id).collect::<Result<_, _>>();
        prefix.eq_ignore_ascii_case(LIST_PREFIX).then(|| ids().map(Databases::Only))
    }

    #[inline]
    pub(crate) fn is_all(&self) -> bool {
        matches!(self, Databases::All)
    }

    /// Checks every database that the request accesses.
    pub(crate) fn check<'a>(&self, request: impl AccessCheck<'a>) -> Result<(), Denial<'a>> {
        let Databases::Only(ids) = self else { return Ok(()) };
        request.databases().try_for_each(|database| match database {
            Database::Selected(id) | Database::Named(id, _) if ids.contains(&id) => Ok(()),
            Database::All(count) if (0..count).all(|id| ids.contains(&id)) => Ok(()),
            Database::Named(_, argument) => Err(Denial::Database(Some(argument))),
            Database::Selected(_) | Database::All(_) => Err(Denial::Database(None)),
        })
    }

    /// Returns the rule that recreates a restriction, or `None` if all databases are allowed.
    pub(crate) fn rule(&self) -> Option<String> {
        let Databases::Only(ids) = self else { return None };
        let ids: Vec<String> = ids.iter().map(u32::to_string).collect();
        Some(if ids.is_empty() { "resetdbs".to_owned() } else { format!("db={}", ids.join(",")) })
    }

    /// Returns the value of the `databases` field of ACL GETUSER.
    pub(crate) fn field(&self) -> String {
        match self {
            Databases::Only(ids) if ids.is_empty() => String::new(),
            _ => self.rule().unwrap_or_else(|| "alldbs".to_owned()),
        }
    }
}

fn parse_id(digits: &[u8]) -> Result<u32, RuleError> {
    let text = std::str::from_utf8(digits.trim_ascii_start()).map_err(|_| RuleError::Syntax)?;
    let id: i64 = text.parse().map_err(|_| RuleError::Syntax)?;
    let id = i32::try_from(id).ok().and_then(|id| u32::try_from(id).ok());
    id.ok_or(RuleError::DatabaseRange)
}
