//! The conditions under which a copy would destroy data that exists nowhere else.

use crate::deployment::Side;
use crate::error::{Error, Result};
use crate::fence;
use crate::servers::{Servers, Writes};
use crate::state::{Idle, State};

/// Fails if the destination may have its own data. `--replace` skips this.
pub(crate) fn protect_destination(
    origin: &mut Servers,
    destination: &mut Servers,
    state: Option<&State>,
) -> Result<()> {
    let to = destination.side;
    let keys = destination.keys()?;
    let reason = match state.map(|state| &state.idle) {
        None => retirement(origin)?.or((keys > 0).then(|| format!("the {to} has {keys} keys"))),
        Some(Idle::Abandoned) => {
            Some(format!("the {to} has the writes that the last rollback discarded"))
        }
        Some(Idle::Retired(writes)) => late_writes(writes, destination)?,
        Some(Idle::Overwritten(ids)) => {
            let is_same = destination.field("server", "run_id")?.iter().any(|id| ids.contains(id));
            (keys > 0 && !is_same).then(|| format!("the {to} has {keys} keys, and has been restarted or replaced since the last copy"))
        }
    };
    refuse(reason, to)?;
    protect_last_copy(origin, destination)
}

/// Fails if the origin has apparently lost the keys of a shard, as in a restart without persistence.
pub(crate) fn protect_last_copy(origin: &mut Servers, destination: &mut Servers) -> Result<()> {
    let keys = origin.keys()?;
    let copied = destination.keys()?;
    // Evictions explain a difference, and a restart would have reset their count.
    let explained = keys + origin.total("stats", "evicted_keys")?;
    let half_a_shard = copied / (2 * origin.primaries.len() as u64);
    let (from, to) = (origin.side, destination.side);
    let reason = format!(
        "the {from} has only {keys} keys and may have lost its data in a restart or a flush, while the {to} has {copied}"
    );
    refuse((explained + half_a_shard < copied).then_some(reason), to)
}

fn refuse(reason: Option<String>, destination: Side) -> Result<()> {
    reason.map_or(Ok(()), |reason| {
        Err(Error::Fatal(format!("{reason}. To overwrite the {destination}, use --replace")))
    })
}

/// Describes the fence of `origin`, if a cutover has left one.
pub(crate) fn retirement(origin: &mut Servers) -> Result<Option<String>> {
    Ok((fence::is_set(origin.first())? == Some(true)).then(|| {
        format!(
            "the {} has been retired by a cutover, so the other side may have newer writes; use the --dir of that migration",
            origin.side
        )
    }))
}

/// Describes the writes that `retired` has run since it had run `before`, unless there are none.
pub(crate) fn late_writes(before: &Writes, retired: &mut Servers) -> Result<Option<String>> {
    if !retired.counts_writes()? {
        return Err(Error::Refused(format!(
            "cannot count the writes of the {} since the cutover, because it has no INFO commandstats. A rollback to it \
             requires --replace",
            retired.side
        )));
    }
    let current = retired.writes()?;
    if current.keys().any(|id| !before.contains_key(id)) && retirement(retired)?.is_none() {
        let side = retired.side;
        return Ok(Some(format!(
            "the {side} accepts writes, and has restarted or failed over since the cutover"
        )));
    }
    let late = |(id, count): (_, &u64)| Some(current.get(id)?.saturating_sub(*count));
    let late: u64 = before.iter().filter_map(late).sum();
    Ok((late > 0)
        .then(|| format!("the {} has run {late} write commands since the cutover", retired.side)))
}
