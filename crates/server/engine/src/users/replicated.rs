//! Users that are part of the dataset (`acl-replication`).
//!
//! Each user that was changed at run time has a record with its complete definition and a version. Records are written
//! to the replication stream as `ACL MERGE` and to snapshots as auxiliary fields. Of two records for one user, the higher
//! version wins, so merging is idempotent and the order does not matter; [`super::exchange`] relies on that.
//!
//! A record overrides the node's own definition of that user, from the configuration or the ACL file. That definition
//! applies again if a full sync removes the record. All changes require exclusive access to the keyspace.
//!
//! Roles have records too, under the names that [`super::definitions`] gives them.

use super::definitions::{define_all, is_role, rules_of};
use crate::connections::blocking::Waiter;
use crate::role::barrier::Hold;
use acl::{RuleContext, User, Users};
use base::lock::{Mutex, Rank};
use std::collections::BTreeMap;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, OnceLock};

/// The name of the RDB field that holds one record.
pub(crate) const FIELD: &[u8] = b"redoubt-user";
/// The highest version that is accepted. Leaves room for increments.
const VERSION_MAX: u64 = 1 << 62;

/// The definition of a user. The order of the fields decides which record wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Record {
    /// The Unix time of the change in milliseconds, or more if the previous version requires it.
    version: u64,
    /// The rules as in ACL LIST, or nothing if the user was deleted.
    rules: Vec<u8>,
}

/// Records by user name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Records(BTreeMap<Vec<u8>, Record>);

impl Records {
    /// Parses the name, version and rules of each record. Returns `None` if they are malformed.
    pub fn parse(arguments: &[&[u8]]) -> Option<Records> {
        let (triples, []) = arguments.as_chunks() else { return None };
        let record = |[name, version, rules]: &[&[u8]; 3]| {
            let version = str::from_utf8(version)
                .ok()?
                .parse()
                .ok()
                .filter(|&version| version <= VERSION_MAX)?;
            Some((name.to_vec(), Record { version, rules: rules.to_vec() }))
        };
        triples.iter().map(record).collect::<Option<_>>().map(Records)
    }

    /// Returns the name, version and rules of each record.
    pub fn triples(&self) -> impl Iterator<Item = [Vec<u8>; 3]> {
        self.0.iter().map(|(name, one)| {
            [name.clone(), one.version.to_string().into_bytes(), one.rules.clone()]
        })
    }

    /// Returns the `ACL MERGE` command that applies the records.
    pub fn command(&self) -> Vec<Vec<u8>> {
        [b"ACL".to_vec(), b"MERGE".to_vec()].into_iter().chain(self.triples().flatten()).collect()
    }

    /// Adds the record in the value of an RDB field. Ignores a malformed one, as a load does with other fields.
    pub(crate) fn add_field(&mut self, value: &[u8]) {
        let parts: Vec<&[u8]> = value.splitn(3, |&byte| byte == b' ').collect();
        self.0.extend(Records::parse(&parts).unwrap_or_default().0);
    }

    /// Returns whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the user `name` has a record.
    pub fn contains(&self, name: &[u8]) -> bool {
        self.0.contains_key(name)
    }

    /// Returns whether the records can change the permissions of the user `name`, directly or through a role.
    pub(super) fn may_affect(&self, name: &[u8]) -> bool {
        // The names of roles sort first, except for the empty user name.
        self.contains(name) || self.0.keys().take(2).any(|name| is_role(name))
    }

    /// Returns the name and rules of each record.
    fn definitions(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.iter().map(|(name, record)| (&name[..], &record.rules[..]))
    }

    /// Returns whether the user `name` was changed before the Unix time `time`.
    pub(super) fn was_changed_before(&self, name: &[u8], time: base::Millis) -> bool {
        self.0.get(name).is_some_and(|record| record.version < time.0)
    }

    /// Returns whether `other` has a different record for the user `name`, or only one of the two has a record.
    pub(super) fn differs_from(&self, other: &Records, name: &[u8]) -> bool {
        self.0.get(name) != other.0.get(name)
    }

    /// Returns the winning record of each user.
    pub(super) fn merged_with(&self, other: &Records) -> Records {
        Records(self.0.clone().into_iter().chain(other.newer_than(self).0).collect())
    }

    /// Returns the records that win over those in `other`.
    pub fn newer_than(&self, other: &Records) -> Records {
        let newer = self.0.iter().filter(|(name, record)| Some(*record) > other.0.get(*name));
        Records(newer.map(|(name, record)| (name.clone(), record.clone())).collect())
    }

    /// Returns a hash of the records. It may differ between releases, which only causes redundant exchanges.
    pub fn digest(&self) -> Vec<u8> {
        use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self).to_string().into_bytes()
    }

    /// Returns records that give the users in `names` their definitions in `users`, and win over these records.
    pub fn successors(&self, names: &[&[u8]], users: &Users) -> Records {
        let record = |name: &&[u8]| {
            let next = self.0.get(*name).map_or(0, |record| record.version + 1);
            let version = base::clock::unix().0.max(next).min(VERSION_MAX);
            (name.to_vec(), Record { version, rules: rules_of(users, name) })
        };
        Records(names.iter().map(record).collect())
    }
}

#[derive(Debug, Default)]
struct State {
    records: Arc<Records>,
    /// The node's own rules for each user that has a record.
    overridden: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// A change of a user on a lossless voter.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) name: Vec<u8>,
    /// The definition before the change.
    pub(super) previous: Option<Arc<User>>,
    /// The commit of the change.
    pub(super) hold: Hold,
}

/// The client of a change, and the encoded reply that it receives once all shards have the change.
pub type PendingReply = (Arc<Waiter>, Vec<u8>);

/// The records of a node.
#[derive(Debug)]
pub struct ReplicatedUsers {
    state: Mutex<State>,
    /// On a voter, the recent changes, oldest first. Some may be committed by now.
    pub(super) uncommitted: Mutex<Vec<Change>>,
    /// The queue of the thread that sends changes to the other shards of a cluster.
    pub(super) exchange: OnceLock<SyncSender<Box<Option<PendingReply>>>>,
}

impl Default for ReplicatedUsers {
    fn default() -> ReplicatedUsers {
        ReplicatedUsers {
            state: Mutex::new(Rank::Leaf, State::default()),
            uncommitted: Mutex::new(Rank::Leaf, Vec::new()),
            exchange: OnceLock::new(),
        }
    }
}

impl ReplicatedUsers {
    /// Returns the current records.
    pub fn records(&self) -> Arc<Records> {
        Arc::clone(&self.state.lock().records)
    }

    /// Returns the users with a record that `configured` defines differently than the previous configuration did.
    pub fn reconfigured(&self, configured: &Users) -> Vec<Vec<u8>> {
        let overridden = self.state.lock().overridden.clone().into_iter();
        overridden
            .filter(|(name, rules)| *rules != rules_of(configured, name))
            .map(|(name, _)| name)
            .collect()
    }

    /// Removes from `users` those that exist only as records, and not in the node's configuration.
    pub fn retain_configured(&self, users: &mut Users, context: &RuleContext<'_>) {
        let overridden = self.state.lock().overridden.clone();
        let absent = overridden.iter().filter(|(_, own)| own.is_empty());
        define_all(users, absent.map(|(name, own)| (&name[..], &own[..])), context);
    }

    /// Makes `configured` the node's own definitions, after the file that has them was loaded or written.
    pub fn set_configured(&self, configured: &Users) {
        let records = self.records();
        let overridden =
            records.0.keys().map(|name| (name.clone(), rules_of(configured, name))).collect();
        self.state.lock().overridden = overridden;
    }

    /// Stores `changes`, and applies them to `users`.
    pub(super) fn apply(&self, changes: &Records, users: &mut Users, context: &RuleContext<'_>) {
        for (name, record) in &changes.0 {
            let own = rules_of(users, name);
            let mut state = self.state.lock();
            state.overridden.entry(name.clone()).or_insert(own);
            Arc::make_mut(&mut state.records).0.insert(name.clone(), record.clone());
        }
        define_all(users, changes.definitions(), context);
    }

    /// Removes all records, and restores the node's own definitions in `users`. Returns the records.
    pub(super) fn clear(&self, users: &mut Users, context: &RuleContext<'_>) -> Arc<Records> {
        let State { records, overridden } = std::mem::take(&mut *self.state.lock());
        define_all(users, overridden.iter().map(|(name, own)| (&name[..], &own[..])), context);
        records
    }

    /// Returns the users that the node's configuration defines differently than their records.
    pub(super) fn conflicts(&self) -> Vec<Vec<u8>> {
        let state = self.state.lock();
        let pairs = state.overridden.iter().zip(state.records.0.values());
        pairs
            .filter(|((_, own), record)| !own.is_empty() && **own != record.rules)
            .map(|((name, _), _)| name.clone())
            .collect()
    }

    /// Applies the records to `users`.
    pub fn overlay(&self, users: &mut Users, context: &RuleContext<'_>) {
        define_all(users, self.records().definitions(), context);
    }
}
