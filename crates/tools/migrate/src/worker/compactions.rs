//! Copies the compaction rules of time series, once the writes have stopped.
//!
//! DUMP omits rules, and a write to a series modifies its compactions without naming them. The series and its compactions
//! are therefore copied by value, and the rules are created again. A new rule aggregates only later samples, so the samples of
//! its open bucket are removed first, and added after it.

use super::Worker;
use crate::connection::{entry, text};
use crate::error::Result;
use crate::record::Key;
use resp::Value;

#[derive(Debug)]
struct Rule {
    compaction: Key,
    /// The arguments of TS.CREATERULE after the keys.
    arguments: [String; 4],
    /// The start of the open bucket.
    start: i64,
}

/// Returns the rules in the TS.INFO of a series in the database `db`, ordered by the start of their open buckets.
fn rules(db: u32, info: &Value) -> Vec<Rule> {
    let last = entry(info, "lastTimestamp").and_then(Value::as_integer).unwrap_or(0);
    let rule = |rule: &Value| {
        let [name, duration, aggregator, rest @ ..] = rule.as_array()? else { return None };
        let duration = duration.as_integer()?;
        let alignment = rest.first().and_then(Value::as_integer).unwrap_or(0);
        Some(Rule {
            compaction: Key { db, name: name.as_bytes()?.to_vec() },
            arguments: [
                "AGGREGATION".to_owned(),
                text(aggregator),
                duration.to_string(),
                alignment.to_string(),
            ],
            start: last - last.checked_sub(alignment)?.checked_rem_euclid(duration)?,
        })
    };
    let mut rules: Vec<Rule> = entry(info, "rules")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(rule)
        .collect();
    rules.sort_by_key(|rule| rule.start);
    rules
}

impl Worker {
    pub(super) fn copy_compactions(&mut self) -> Result<()> {
        let mut series: Vec<Key> = self.series.iter().cloned().collect();
        series.sort_unstable_by_key(|key| key.db);
        self.in_batches(&series, &mut |worker, keys| {
            let origin = &mut worker.origin.connection;
            keys.first().map_or(Ok(()), |key| origin.select(key.db))?;
            keys.iter().try_for_each(|key| origin.send(&[b"TS.INFO", &key.name[..]]))?;
            let replies: Vec<_> =
                keys.iter().map(|_| origin.try_receive("TS.INFO")).collect::<Result<_>>()?;
            for (key, reply) in keys.iter().zip(replies) {
                match reply {
                    Ok(info) => worker.copy_rules(key, &rules(key.db, &info))?,
                    // The key is no longer a series.
                    Err(reason) if reason.contains("TSDB") || reason.starts_with("WRONGTYPE") => {}
                    Err(reason) => drop(worker.rejected.insert(key.clone(), reason)),
                }
            }
            Ok(())
        })
    }

    fn copy_rules(&mut self, series: &Key, rules: &[Rule]) -> Result<()> {
        let Some(first) = rules.first() else { return Ok(()) };
        let compactions = rules.iter().map(|rule| rule.compaction.clone());
        let keys: Vec<Key> = [series.clone()].into_iter().chain(compactions).collect();
        self.copy(&keys)?;
        let start = first.start.max(0).to_string();
        let samples = self.origin.connection.call(&[
            b"TS.RANGE",
            &series.name[..],
            start.as_bytes(),
            b"+",
        ])?;
        if self.destination.are_together(&keys) {
            for request in requests(series, rules, samples.as_array().unwrap_or_default()) {
                self.destination.replay(&request, vec![series.clone()])?;
            }
            self.settle()?;
            if !self.stale.contains(series) {
                return Ok(());
            }
        }
        let reason = "its compaction rules cannot be created; in a cluster, their keys need the same hash tag";
        self.rejected.insert(series.clone(), reason.to_owned());
        Ok(())
    }
}

/// Returns the commands that create `rules`, each before the first of `samples` that is in its open bucket.
fn requests(series: &Key, rules: &[Rule], samples: &[Value]) -> Vec<Vec<Vec<u8>>> {
    let request =
        |name: &str, more: Vec<Vec<u8>>| [vec![name.into(), series.name.clone()], more].concat();
    let samples: Vec<(i64, String)> = samples
        .iter()
        .filter_map(|sample| {
            Some((sample.as_array()?.first()?.as_integer()?, text(sample.as_array()?.get(1)?)))
        })
        .collect();
    let deletion = samples
        .first()
        .map(|(time, _)| request("TS.DEL", vec![time.to_string().into(), "+".into()]));
    let creations = rules.iter().map(|rule| {
        let arguments = rule.arguments.iter().map(|argument| argument.clone().into_bytes());
        (
            rule.start,
            request(
                "TS.CREATERULE",
                [rule.compaction.name.clone()].into_iter().chain(arguments).collect(),
            ),
        )
    });
    let additions = samples.into_iter().map(|(time, value)| {
        (time, request("TS.ADD", vec![time.to_string().into(), value.into()]))
    });
    // The sort is stable, so a rule precedes a sample with the same time.
    let mut timed: Vec<_> = creations.chain(additions).collect();
    timed.sort_by_key(|(time, _)| *time);
    deletion.into_iter().chain(timed.into_iter().map(|(_, request)| request)).collect()
}
