//! The key permissions that commands on an index require.
//!
//! The statistics of an index reveal the values that its definition selects. A user therefore needs access to all keys with
//! its prefixes: read access to create it, and also write access to change or drop it. The prefixes of an index never change.
//! A query needs no such access, because it omits the keys that the user may not read.

use crate::arguments::{Arguments, Bytes};
use crate::catalog::Catalog;
use crate::catalog::change::verb;
use crate::error::{Error, Result};
use crate::index::Index;
use crate::schema::definition::Definition;
use engine::args::Request;
use engine::users::key_read::KeyPermissions;
use engine::{Context, Node};
use keyspace::DbId;

/// The text of Redis 8.8.
const READ_DENIED: &str = "NOPERM User does not have the required permissions to query the index";
const WRITE_DENIED: &str =
    "NOPERM Changing an index requires read and write access to all keys with its prefixes";
const INTERNAL_DENIED: &str =
    "NOPERM This internal command requires read and write access to all keys";

/// The key permissions of a request, or `None` if it has all permissions.
pub(crate) struct Permissions(Option<KeyPermissions>);

impl Permissions {
    pub(crate) fn of(cx: &Context<'_>, request: Request<'_>) -> Permissions {
        Permissions(cx.key_permissions(request).filter(|_| !cx.session.is_replaying))
    }

    pub(crate) fn is_restricted(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the permissions that a query must check for each key, or `None` if the user may read all documents.
    pub(crate) fn into_filter(self, node: &Node, index: &Index) -> Option<KeyPermissions> {
        self.0.filter(|own| {
            !index.definition().prefixes.iter().all(|prefix| own.covers_prefix(node, prefix, false))
        })
    }

    /// Authorizes reading all documents of an index.
    pub(crate) fn check_read(&self, node: &Node, definition: &Definition) -> Result<()> {
        self.check(node, &definition.prefixes, false, READ_DENIED)
    }

    /// Authorizes a command between nodes, which can read or replace any definition.
    pub(crate) fn check_internal(&self, node: &Node) -> Result<()> {
        self.check(node, &[Vec::new()], true, INTERNAL_DENIED)
    }

    /// Authorizes [`Catalog::apply`].
    pub(crate) fn check_change(
        &self,
        node: &Node,
        catalog: &Catalog,
        db: DbId,
        words: &[&[u8]],
    ) -> Result<()> {
        // `Catalog::apply` rejects a command without arguments.
        let (Some(_), [command, name, rest @ ..]) = (&self.0, words) else { return Ok(()) };
        if command.starts_with(b"_") {
            return self.check_internal(node);
        }
        let check_write = |one: &Definition| self.check(node, &one.prefixes, true, WRITE_DENIED);
        let changed = match verb(command).0.as_str() {
            // A dictionary belongs to no index.
            "DICTADD" | "DICTDEL" => [None, None],
            // This changes nothing, and programs that create their index at each start expect the usual error.
            "CREATE" if catalog.definitions.contains_key(&(db, name.to_vec())) => [None, None],
            "CREATE" => {
                let definition = Definition::parse(Arguments(&words[1..]))?;
                self.check_read(node, &definition)?;
                // A temporary index deletes its documents.
                if definition.temporary_s.is_some() {
                    check_write(&definition)?;
                }
                // The name of the new index would hide an alias of another index.
                [catalog.with_alias(db, name), None]
            }
            "ALIASADD" | "ALIASUPDATE" | "ALIASDEL" => {
                [catalog.with_alias(db, name), rest.first().and_then(|name| catalog.find(db, name))]
            }
            _ => [catalog.find(db, name), None],
        };
        changed.into_iter().flatten().try_for_each(|definition| check_write(definition))
    }

    fn check(&self, node: &Node, prefixes: &[Bytes], writes: bool, denial: &str) -> Result<()> {
        let Some(own) = &self.0 else { return Ok(()) };
        let denied = prefixes.iter().find(|prefix| !own.covers_prefix(node, prefix, writes));
        denied.map_or(Ok(()), |prefix| {
            own.log_denial(node, prefix);
            Err(Error::Reply(denial.into()))
        })
    }
}
