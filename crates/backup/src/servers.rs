//! Servers that run, and take what is restored: the primary of a group, or those of a cluster, whatever its number of
//! shards. Replicas follow.
//!
//! Each key is written as any client would write it, so clients see the data come, and servers may be stock's. What was
//! written stays if something fails, and is written again the next time.

use crate::maps::Take;
use crate::trial::{Key, Trial};
use base::{HostPort, Millis, clock};
use keyspace::{SLOT_COUNT, Slot};
use std::thread;
use std::time::Duration;
use wireclient::slots::has_moved;
use wireclient::{Client, ClientError, Group, Way, member};

/// How long a server may take to answer.
const PATIENCE: Duration = Duration::from_mins(1);
/// How long a slot may take to change hands.
const MOVE_MS_MAX: u64 = 60_000;
/// Between two looks whether it has.
const LOOK: Duration = Duration::from_millis(200);

/// They.
pub(crate) struct Servers {
    way: Way,
    from: HostPort,
    primaries: Vec<Primary>,
    /// The place of each slot's primary among them; none outside of clusters.
    owners: Vec<usize>,
    db: u32,
}

struct Primary {
    address: HostPort,
    client: Client,
}

impl Primary {
    /// Says `words`, which must be taken.
    fn tell(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let answer = self.client.call(words).map_err(|error| self.lost(&error))?;
        answer.as_error().map_or(Ok(()), |text| Err(self.refused(words[0], &text)))
    }

    fn lost(&self, error: &ClientError) -> String {
        format!("{}: {error}", self.address)
    }

    fn refused(&self, what: &[u8], text: &str) -> String {
        format!("{} refuses {}: {text}", self.address, what.escape_ascii())
    }
}

impl Servers {
    /// Those of the group or cluster that `from` belongs to, which may be a sentinel.
    ///
    /// # Errors
    /// One line about who cannot be reached, or is lacking.
    pub(crate) fn find(way: Way, from: HostPort) -> Result<Servers, String> {
        let (addresses, owners) = match way.ask(&from, &["CLUSTER", "NODES"]) {
            Ok(told) => served(&told.as_text().unwrap_or_default(), &from)?,
            // It is in no cluster, or a sentinel.
            Err(_) => (vec![Group::find(&way, &from, None)?.primary], Vec::new()),
        };
        let connect = |address: HostPort| {
            let client = way.connect(&address, PATIENCE);
            let client = client.map_err(|error| format!("{address}: {error}"))?;
            Ok(Primary { address, client })
        };
        let primaries = addresses.into_iter().map(connect).collect::<Result<_, String>>()?;
        Ok(Servers { way, from, primaries, owners, db: 0 })
    }

    /// Their addresses.
    pub(crate) fn names(&self) -> String {
        let names = self.primaries.iter().map(|primary| primary.address.to_string());
        names.collect::<Vec<_>>().join(", ")
    }

    fn tell(&mut self, words: &[&[u8]]) -> Result<(), String> {
        self.primaries.iter_mut().try_for_each(|primary| primary.tell(words))
    }

    /// Removes all data and functions.
    ///
    /// # Errors
    /// One line about who does not.
    pub(crate) fn empty(&mut self) -> Result<(), String> {
        self.tell(&[b"FLUSHALL", b"ASYNC"])?;
        self.tell(&[b"FUNCTION", b"FLUSH"])
    }

    /// Writes what `trial` holds, in place of keys and libraries with the same names. Gives the number of keys.
    ///
    /// Of a cluster's shard it is `part`. Keys that come with slots stand in the databases from `first_stage` on there, until
    /// the slots have come, too.
    ///
    /// # Errors
    /// One line about who does not take what.
    pub(crate) fn fill(
        &mut self,
        trial: &mut Trial,
        part: Option<&Take>,
        first_stage: u32,
    ) -> Result<usize, String> {
        let only_absent = part.is_some_and(|part| part.only_absent);
        if !only_absent {
            let functions = trial.functions()?;
            self.tell(&[b"FUNCTION", b"RESTORE", &functions, b"REPLACE"])?;
        }
        let mut count = 0;
        trial.scan(|trial, db, mut keys| {
            let db = db.checked_sub(first_stage).filter(|_| part.is_some()).unwrap_or(db);
            if db != self.db {
                self.select(db)?;
            }
            keys.retain(|key| part.is_none_or(|part| part.slots.contains(Slot::of(key).0)));
            count += self.write_all(trial, keys, only_absent)?;
            Ok(())
        })?;
        Ok(count)
    }

    fn select(&mut self, db: u32) -> Result<(), String> {
        self.db = db;
        self.tell(&[b"SELECT", db.to_string().as_bytes()])
    }

    /// Writes `keys`; those whose slot changes hands as soon as it has. Gives how many were taken.
    fn write_all(
        &mut self,
        trial: &mut Trial,
        keys: Vec<Key>,
        only_absent: bool,
    ) -> Result<usize, String> {
        let began = clock::monotonic();
        let (mut count, mut left) = self.write(trial, keys, only_absent)?;
        while !left.is_empty() {
            if clock::monotonic().since(began) > Millis(MOVE_MS_MAX) {
                return Err("the cluster's slots do not come to rest".to_owned());
            }
            thread::sleep(LOOK);
            let db = self.db;
            *self = Servers::find(self.way.clone(), self.from.clone())?;
            self.select(db)?;
            let more;
            (more, left) = self.write(trial, left, only_absent)?;
            count += more;
        }
        Ok(count)
    }

    /// Writes `keys`. Gives how many were taken, and those whose slot changes hands.
    fn write(
        &mut self,
        trial: &mut Trial,
        keys: Vec<Key>,
        only_absent: bool,
    ) -> Result<(usize, Vec<Key>), String> {
        let mut sent = vec![Vec::new(); self.primaries.len()];
        trial.dump(keys, |key, payload, until| {
            let owner = self.owners.get(usize::from(Slot::of(&key).0)).copied().unwrap_or(0);
            let primary = &mut self.primaries[owner];
            let until = until.to_string();
            let words: [&[u8]; 6] =
                [b"RESTORE", &key, until.as_bytes(), payload, b"ABSTTL", b"REPLACE"];
            let words = words.get(..if only_absent { 5 } else { 6 }).unwrap_or_default();
            primary.client.send(words).map_err(|error| primary.lost(&error))?;
            sent[owner].push(key);
            Ok(())
        })?;
        let (mut count, mut moving) = (0, Vec::new());
        for (primary, keys) in self.primaries.iter_mut().zip(sent) {
            for key in keys {
                let answer = primary.client.receive().map_err(|error| primary.lost(&error))?;
                match answer.as_error() {
                    None => count += 1,
                    Some(text) if only_absent && text.starts_with("BUSYKEY") => {}
                    Some(text) if has_moved(text.as_bytes()) => {
                        moving.push(key);
                    }
                    Some(text) => return Err(primary.refused(&key, &text)),
                }
            }
        }
        Ok((count, moving))
    }
}

/// Who has slots, by what CLUSTER NODES says at `from`, and the place of each slot's owner among them.
fn served(told: &str, from: &HostPort) -> Result<(Vec<HostPort>, Vec<usize>), String> {
    let members =
        member::read(told).ok_or_else(|| format!("{from} does not describe its cluster"))?;
    let (mut addresses, mut owners) = (Vec::new(), vec![None; usize::from(SLOT_COUNT)]);
    for member in members.iter().filter(|member| !member.slots.is_empty()) {
        for slot in member.slots.iter() {
            if let Some(owner) = owners.get_mut(usize::from(slot)) {
                *owner = Some(addresses.len());
            }
        }
        // A node that nobody has met does not know its own.
        let host = if member.host.is_empty() { &from.host } else { &member.host };
        addresses.push(HostPort::new(host.as_str(), member.port));
    }
    match owners.iter().position(Option::is_none) {
        Some(slot) => Err(format!("nobody in the cluster serves slot {slot}")),
        None => Ok((addresses, owners.into_iter().flatten().collect())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_slot_of_a_cluster_has_its_primary() {
        let line =
            |at: &str, slots| format!("{} {at} master - 0 0 1 connected {slots}\n", "a".repeat(40));
        let whole =
            line(":7@8", "0-5000 5002-16383") + &line("b:9@10", "5001") + &line("c:1@2", "");
        let from = HostPort::new("::1", 7);
        let (addresses, owners) = served(&whole, &from).unwrap();
        assert_eq!(addresses, [HostPort::new("::1", 7), HostPort::new("b", 9)]);
        assert_eq!((owners.len(), owners[5000], owners[5001]), (16384, 0, 1));
        let error = served(&line("a:7@8", "0-5000 5002-16383"), &from).unwrap_err();
        assert!(error.ends_with("slot 5001"), "{error}");
    }
}
