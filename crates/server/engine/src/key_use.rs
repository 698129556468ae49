//! How a command accesses its keys, precomputed with the command table. Most key positions need only arithmetic.

use crate::args::Request;
use acl::Access;
use spec::{BeginSearch, Channels, CommandSpec, KeyFlag, KeySpec, Positions};

/// One key specification and the access that it requires.
#[derive(Clone, Copy, Debug)]
pub struct KeyUse {
    spec: &'static KeySpec,
    access: Access,
    /// The access required by requests that match the specification's exception.
    otherwise: Access,
    /// The position of the key if the command has a single key at a fixed position and no channels; otherwise 0.
    sole_at: usize,
}

impl KeyUse {
    /// Returns the key uses of a command.
    pub(crate) fn of(row: &'static CommandSpec) -> Vec<KeyUse> {
        let specs = row.keys.iter().filter(|spec| !spec.is_no_key());
        let key_use = |spec: &'static KeySpec| {
            let unless = spec.unless.map_or(spec.flags, |unless| unless.flags);
            KeyUse {
                spec,
                access: access(spec.flags),
                otherwise: access(unless),
                sole_at: sole_at(row).unwrap_or(0),
            }
        };
        specs.map(key_use).collect()
    }

    /// Returns the command's only key, if its position is fixed.
    #[inline]
    pub(crate) fn sole_key<'a>(&self, request: Request<'a>) -> Option<(&'a [u8], Access)> {
        let is_there = (1..request.len()).contains(&self.sole_at);
        is_there.then(|| (request.argument(self.sole_at), self.access_of(request)))
    }

    /// Returns the key positions and the required access, or `None` if the arguments do not match the specification.
    #[inline]
    pub(crate) fn find(&self, request: Request<'_>) -> Option<(Positions, Access)> {
        let found = self.spec.positions(request.len(), |at| request.argument(at))?;
        Some((found, self.access_of(request)))
    }

    /// Returns the access that `request` requires for these keys.
    #[inline]
    fn access_of(&self, request: Request<'_>) -> Access {
        let is_exception = self.spec.is_exception(request.len(), |at| request.argument(at));
        if is_exception { self.otherwise } else { self.access }
    }
}

/// Returns the key position of a command that has a single key at a fixed position and no channels.
fn sole_at(row: &CommandSpec) -> Option<usize> {
    match row.keys {
        [KeySpec { begin: BeginSearch::Index(at), .. }]
            if row.is_one_key() && row.channels == Channels::None =>
        {
            Some(*at)
        }
        _ => None,
    }
}

fn access(flags: &[KeyFlag]) -> Access {
    let changes =
        |flag: &KeyFlag| matches!(flag, KeyFlag::Update | KeyFlag::Insert | KeyFlag::Delete);
    Access { reads: flags.contains(&KeyFlag::Access), writes: flags.iter().any(changes) }
}
