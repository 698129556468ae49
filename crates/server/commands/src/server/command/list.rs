//! COMMAND LIST [FILTERBY (MODULE name | ACLCAT category | PATTERN pattern)].

use super::catalog::Catalog;
use base::glob;
use engine::{Args, CommandEntry, CommandError, CommandResult};
use resp::reply::Writer;

/// The filter that selects the commands to list.
enum Filter<'a> {
    All,
    Module(&'a [u8]),
    Category(Vec<u8>),
    Pattern(&'a [u8]),
}

impl Filter<'_> {
    fn passes(&self, catalog: Catalog<'_>, command: &CommandEntry) -> bool {
        match self {
            Filter::All => true,
            Filter::Module(requested) => {
                let owner = catalog.owner_of(&command.full_name);
                owner.is_some_and(|name| name.as_bytes() == *requested)
            }
            Filter::Category(requested) => spec::categories(&command.command.spec)
                .iter()
                .any(|category| category.name().as_bytes() == requested),
            Filter::Pattern(pattern) => glob::matches(pattern, command.full_name.as_bytes(), true),
        }
    }
}

pub(super) fn list(
    catalog: Catalog<'_>,
    reply: &mut Writer<'_>,
    args: &mut Args<'_>,
) -> CommandResult {
    let filter = if args.left() == 0 {
        Filter::All
    } else if args.left() == 3 && args.take_token("filterby") {
        let kind = args.bytes()?;
        let value = args.bytes()?;
        match kind.to_ascii_lowercase().as_slice() {
            b"module" => Filter::Module(value),
            b"aclcat" => Filter::Category(value.to_ascii_lowercase()),
            b"pattern" => Filter::Pattern(value),
            _ => return Err(CommandError::Syntax),
        }
    } else {
        return Err(CommandError::Syntax);
    };
    let mut names = Vec::new();
    for command in catalog.table.commands() {
        let subcommands = command.subcommands.iter().copied();
        let passing =
            std::iter::once(*command).chain(subcommands).filter(|c| filter.passes(catalog, c));
        names.extend(passing.map(|command| catalog.name_of(command)));
    }
    reply.array(names.len());
    for name in &names {
        reply.bulk(name);
    }
    Ok(())
}
