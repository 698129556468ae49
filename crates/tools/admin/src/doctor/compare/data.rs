//! Compares a sample of the keys, and the numbers of keys, while clients write.
//!
//! A key is read on the primary, and then on the replica once that has caught up. A mismatch is only a suspicion, because
//! a write may have come in between. It is confirmed by reading both again under WATCH: if the primary has not modified
//! the key meanwhile, and the replica has applied every earlier write, the two must be equal. Keys that are about to
//! expire are exempt, because each server hides them by its own clock.

use super::definitions;
use super::pair::{CONFIRM_PAUSE, Pair, Position};
use super::probe::{self, Probe, Reading};
use super::session::{Request, Session, request};
use crate::doctor::checks::{Outcome, Problem};
use client::info;
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::thread;

/// The number of keys that are read in one round trip.
const BATCH_KEYS: usize = 100;
/// The number of differing keys at which the comparison stops.
const DIFFERENCES_MAX: usize = 3;
/// The maximum number of suspicions that are examined, each of which takes several round trips.
const SUSPECTS_MAX: usize = 50;
/// A key that expires within this time is not reported. It covers the clock skew and the duration of the check.
const EXPIRY_MARGIN_MS: i64 = 60_000;
/// The number of bytes of a key that a report shows.
const SHOWN_BYTES_MAX: usize = 100;

/// The numbers of all keys and of the keys without an expiry, by database.
type KeyCounts = BTreeMap<u64, (u64, u64)>;

/// The results for the keys so far.
#[derive(Default)]
struct Tally {
    equal: usize,
    /// The keys that were being modified, were about to expire, or could not be read.
    undecided: usize,
    suspects: usize,
    differences: Vec<String>,
    /// The last error reply to a probe.
    error: Option<String>,
}

/// The result for one key.
enum Verdict {
    Equal,
    Undecided,
    Different(&'static str),
}

/// Compares up to `count` keys of the primary, and as many of the replica.
pub(super) fn compare(pair: &mut Pair, count: usize) -> Result<Outcome, String> {
    pair.catch_up()?;
    prepare(&mut pair.primary)?;
    prepare(&mut pair.replica)?;
    let counts = [key_counts(&mut pair.primary)?, key_counts(&mut pair.replica)?];
    let databases: BTreeSet<u64> = counts.iter().flat_map(BTreeMap::keys).copied().collect();
    let mut tally = Tally { differences: definitions::differences(pair)?, ..Tally::default() };
    for &database in &databases {
        let mut keys = BTreeSet::new();
        for (session, counts) in [&mut pair.primary, &mut pair.replica].into_iter().zip(&counts) {
            // The databases are visited in ascending order, starting with the default one.
            if database > 0 {
                session.call(&["SELECT", &database.to_string()])?;
            }
            let size = counts.get(&database).map_or(0, |(all, _)| *all);
            keys.extend(sample(session, size, count.div_ceil(databases.len()))?);
        }
        for batch in Vec::from_iter(keys).chunks(BATCH_KEYS) {
            compare_batch(pair, database, batch, &mut tally)?;
        }
    }
    let count_differences = compare_counts(pair)?;
    Ok(tally.outcome(count_differences))
}

impl Tally {
    fn outcome(mut self, count_differences: Option<Vec<String>>) -> Outcome {
        let counts = match count_differences {
            Some(lines) => {
                self.differences.extend(lines);
                "key counts equal"
            }
            None => "key counts not comparable",
        };
        let Tally { equal, undecided, .. } = self;
        if !self.differences.is_empty() {
            return Outcome::Failed(Problem::Data(self.differences));
        }
        match self.error {
            _ if undecided == 0 => {
                Outcome::Passed(format!("sampled keys: {equal} equal; {counts}"))
            }
            Some(error) if equal == 0 => Outcome::Skipped(error),
            None if equal == 0 => {
                Outcome::Skipped("all sampled keys were changing or about to expire".to_owned())
            }
            _ => Outcome::Passed(format!(
                "sampled keys: {equal} equal, {undecided} changing or unreadable; {counts}"
            )),
        }
    }
}

/// Lets the session read from a replica, without affecting which keys are evicted.
fn prepare(session: &mut Session) -> Result<(), String> {
    // Redis 7.0 does not have this command, and the comparison works without it.
    let _ = session.call(&["CLIENT", "NO-TOUCH", "ON"]);
    if session.is_cluster_node() || !session.field("lossless_state").is_empty() {
        session.call(&["READONLY"])?;
    }
    Ok(())
}

/// Returns up to `count` random keys of the selected database, which has `size` keys; or all of a small database.
fn sample(session: &mut Session, size: u64, count: usize) -> Result<Vec<Vec<u8>>, String> {
    let mut keys = Vec::new();
    if size > count as u64 {
        let random: Request = vec![b"RANDOMKEY".to_vec()];
        for reply in session.pipeline(&[vec![random; count]])?.into_iter().flatten() {
            if let Some(error) = reply.as_error() {
                return Err(session.rejection(&error));
            }
            keys.extend(reply.as_bytes().map(<[u8]>::to_vec));
        }
        return Ok(keys);
    }
    let mut cursor = "0".to_owned();
    loop {
        let reply = session.call(&["SCAN", &cursor, "COUNT", "1000"])?;
        let Some([next, page]) = reply.as_array() else {
            return Err(format!("{} returned an invalid reply to SCAN", session.at));
        };
        let page = page.as_array().unwrap_or_default().iter();
        keys.extend(page.filter_map(Value::as_bytes).map(<[u8]>::to_vec));
        cursor = next.as_text().unwrap_or_default().into_owned();
        if cursor == "0" || keys.len() >= count {
            keys.truncate(count);
            return Ok(keys);
        }
    }
}

fn compare_batch(
    pair: &mut Pair,
    database: u64,
    keys: &[Vec<u8>],
    tally: &mut Tally,
) -> Result<(), String> {
    if tally.differences.len() >= DIFFERENCES_MAX {
        return Ok(());
    }
    let probes = probe::plan(&mut pair.primary, keys)?;
    for (probe, readings) in probes.iter().zip(read_both(pair, &probes)?) {
        let verdict = match readings {
            Ok(readings) => judge(pair, &readings),
            Err(error) => {
                tally.error = Some(error);
                Verdict::Undecided
            }
        };
        let can_confirm =
            tally.suspects < SUSPECTS_MAX && tally.differences.len() < DIFFERENCES_MAX;
        let verdict = match verdict {
            Verdict::Different(_) if can_confirm => {
                tally.suspects += 1;
                confirm(pair, probe)?
            }
            Verdict::Different(_) => Verdict::Undecided,
            decided => decided,
        };
        match verdict {
            Verdict::Equal => tally.equal += 1,
            Verdict::Undecided => tally.undecided += 1,
            Verdict::Different(how) => {
                let key = probe.key.get(..SHOWN_BYTES_MAX).unwrap_or(&probe.key).escape_ascii();
                tally.differences.push(format!("key \"{key}\" in database {database} {how}"));
            }
        }
    }
    Ok(())
}

/// A key on the primary and on the replica, or the reason why it cannot be read.
type Readings = Result<[Reading; 2], String>;

/// Reads the keys on the primary, and then on the replica once it has caught up.
fn read_both(pair: &mut Pair, probes: &[Probe]) -> Result<Vec<Readings>, String> {
    let on_primary = pair.primary.pipeline(probes)?;
    pair.catch_up()?;
    let on_replica = pair.replica.pipeline(probes)?;
    let replies = probes.iter().zip(on_primary.into_iter().zip(on_replica));
    let readings = replies.map(|(probe, (on_primary, on_replica))| {
        Ok([
            probe.reading(on_primary).map_err(|error| pair.primary.rejection(&error))?,
            probe.reading(on_replica).map_err(|error| pair.replica.rejection(&error))?,
        ])
    });
    Ok(readings.collect())
}

fn judge(pair: &Pair, [primary, replica]: &[Reading; 2]) -> Verdict {
    let Some(how) = primary.difference(replica) else { return Verdict::Equal };
    let server_ms =
        |session: &Session| session.field("server_time_usec").parse().unwrap_or(0_i64) / 1000;
    let horizon_ms = server_ms(&pair.primary).max(server_ms(&pair.replica)) + EXPIRY_MARGIN_MS;
    let mut expiries = primary.expiry_ms.into_iter().chain(replica.expiry_ms);
    if expiries.any(|expiry_ms| expiry_ms < horizon_ms) {
        Verdict::Undecided
    } else {
        Verdict::Different(how)
    }
}

/// Compares a key twice while the primary watches it for modifications.
fn confirm(pair: &mut Pair, probe: &Probe) -> Result<Verdict, String> {
    let before = Position::of(&mut pair.primary)?;
    let watch = pair.primary.pipeline(&[[request("WATCH", &probe.key, &[])]])?;
    let is_watched = watch.iter().flatten().all(|reply| !reply.is_error());
    let mut observe = || {
        Ok::<_, String>(read_both(pair, std::slice::from_ref(probe))?.pop().and_then(Result::ok))
    };
    let first = observe()?;
    let is_equal =
        first.as_ref().is_some_and(|[primary, replica]| primary.difference(replica).is_none());
    let is_repeated = !is_equal && {
        thread::sleep(CONFIRM_PAUSE);
        observe()? == first
    };
    // Without the permission for transactions, only an idle primary proves that the key is unmodified.
    let is_unmodified = if is_watched && pair.primary.call(&["MULTI"]).is_ok() {
        !pair.primary.call(&["EXEC"])?.is_null()
    } else {
        Position::of(&mut pair.primary)? == before
    };
    // This fails if the replica has lost its link or changed its history since it was read.
    pair.catch_up()?;
    Ok(match first {
        Some(readings) if is_equal || (is_repeated && is_unmodified) => judge(pair, &readings),
        _ => Verdict::Undecided,
    })
}

/// Returns a line for each database whose number of keys differs, or `None` if writes prevent the comparison.
fn compare_counts(pair: &mut Pair) -> Result<Option<Vec<String>>, String> {
    // After a slot migration, a passive shard retains the keys until another shard has them.
    if pair.is_cross_region && pair.primary.is_cluster_node() {
        return Ok(None);
    }
    let first = count_differences(pair)?;
    if first.as_ref().is_none_or(Vec::is_empty) {
        return Ok(first);
    }
    thread::sleep(CONFIRM_PAUSE);
    Ok(count_differences(pair)?.filter(|again| first.as_ref() == Some(again)))
}

/// Compares the keys without an expiry, because servers drop expired keys at different times when they load data.
fn count_differences(pair: &mut Pair) -> Result<Option<Vec<String>>, String> {
    let before = Position::of(&mut pair.primary)?;
    pair.catch_up()?;
    let counts = [key_counts(&mut pair.primary)?, key_counts(&mut pair.replica)?];
    if Position::of(&mut pair.primary)? != before {
        return Ok(None);
    }
    let databases: BTreeSet<&u64> = counts.iter().flat_map(BTreeMap::keys).collect();
    let lines = databases.into_iter().filter_map(|database| {
        let [primary, replica] =
            counts.each_ref().map(|counts| counts.get(database).map_or(0, |(_, lasting)| *lasting));
        (primary != replica).then(|| {
            format!(
                "database {database} has {primary} keys without an expiry on the primary, and {replica} on the replica"
            )
        })
    });
    Ok(Some(lines.collect()))
}

fn key_counts(session: &mut Session) -> Result<KeyCounts, String> {
    let text = session.text(&["INFO", "keyspace"])?;
    let database = |(number, row): (&str, _)| {
        let count = |name| info::column(row, name)?.parse::<u64>().ok();
        let all = count("keys")?;
        Some((number.parse().ok()?, (all, all.saturating_sub(count("expires")?))))
    };
    Ok(info::rows(&text, "db").filter_map(database).collect())
}
