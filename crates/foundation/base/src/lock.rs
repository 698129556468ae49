//! Ranked locks. A thread must acquire locks in ascending order of rank, which is checked in debug builds.
//!
//! [`Rank`] lists all ranks. A thread may hold several locks of [`Rank::Shard`], which the lock set acquires in
//! ascending shard order, but never two locks of any other rank.

use parking_lot::{MutexGuard as RawGuard, RawMutex, RawRwLock, lock_api};
use std::ops::{Deref, DerefMut};

/// The order in which locks are acquired, from first to last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Rank {
    /// Serializes threads that request exclusive access to the keyspace.
    GlobalLock,
    /// Held while a thread has exclusive access to the keyspace.
    ClosedGlobalLock,
    /// The contents of a search index.
    IndexContents,
    /// The cluster configuration file, while it is written.
    ClusterFile,
    /// This node's view of the cluster.
    Cluster,
    /// The cached key counts of the shards.
    Census,
    /// The right to append to the files of tiered storage.
    TierWriter,
    /// Keyspace shards. Several can be held at once, in ascending order.
    Shard,
    /// A large collection whose key was removed while a snapshot scan is still saving it.
    Detached,
    /// The encoder of a snapshot scan.
    SnapshotScan,
    /// The spool file of a snapshot scan.
    SpoolFile,
    /// The encoded output of a snapshot scan, in memory and in the spool file.
    Spool,
    /// The part of a tier file that has not been written yet.
    TierBuffer,
    /// A temporary file that is accessed by offset.
    BlockFile,
    /// The connections of this node's replicas.
    Replicas,
    /// Role, primary address and replica list of the node.
    Replication,
    /// A file that holds an older part of the replication stream.
    BacklogFile,
    /// The list of files that hold the older part of the replication stream.
    DiskBacklog,
    /// The replication log.
    Log,
    /// Clients that are blocked on keys.
    Waiters,
    /// Keys tracked for client-side caching.
    Tracking,
    /// Pub/Sub channels and patterns.
    PubSub,
    /// The registry of connections.
    Clients,
    /// The ACL users.
    Users,
    /// The assignment of a client to an event loop.
    ClientRoute,
    /// The mailbox of an event loop.
    Mailbox,
    /// The certificate files, while they are read.
    Certificates,
    /// Values of settings.
    Settings,
    /// Counters, the slow log and other records. No other code is called while these locks are held.
    Leaf,
    /// The installed placement rules, which any code may need for the slot of a key.
    Placement,
}

/// A mutual exclusion lock with a rank.
#[derive(Debug)]
pub struct Mutex<T: ?Sized> {
    rank: Rank,
    inner: lock_api::Mutex<RawMutex, T>,
}

/// An RAII guard that gives access to the value protected by a [`Mutex`].
#[derive(Debug)]
pub struct MutexGuard<'a, T: ?Sized> {
    inner: RawGuard<'a, T>,
    _held: held::Held,
}

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(rank: Rank, value: T) -> Mutex<T> {
        Mutex { rank, inner: lock_api::Mutex::new(value) }
    }

    /// Consumes the mutex and returns the protected value.
    pub fn into_inner(self) -> T {
        self.inner.into_inner()
    }
}

impl<T: ?Sized> Mutex<T> {
    /// Acquires the lock, blocking until it is available.
    ///
    /// # Panics
    /// In debug builds, panics if this thread holds a lock of the same or a higher rank.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        let held = held::Held::enter(self.rank);
        MutexGuard { inner: self.inner.lock(), _held: held }
    }

    /// Acquires the lock if it is available.
    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        let inner = self.inner.try_lock()?;
        Some(MutexGuard { inner, _held: held::Held::enter(self.rank) })
    }

    /// Acquires the lock if it becomes available within `timeout`.
    pub fn try_lock_for(&self, timeout: std::time::Duration) -> Option<MutexGuard<'_, T>> {
        let held = held::Held::enter(self.rank);
        Some(MutexGuard { inner: self.inner.try_lock_for(timeout)?, _held: held })
    }

    /// Returns the protected value without locking, because the mutable borrow is exclusive.
    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut()
    }
}

impl<T: ?Sized> Deref for MutexGuard<'_, T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T: ?Sized> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

/// A reader-writer lock with a rank. A waiting writer keeps new readers out.
#[derive(Debug)]
pub struct RwLock<T> {
    rank: Rank,
    inner: lock_api::RwLock<RawRwLock, T>,
}

/// An RAII guard that gives shared access to the value protected by a [`RwLock`].
#[derive(Debug)]
pub struct ReadGuard<'a, T> {
    inner: lock_api::RwLockReadGuard<'a, RawRwLock, T>,
    _held: held::Held,
}

/// An RAII guard that gives exclusive access to the value protected by a [`RwLock`].
#[derive(Debug)]
pub struct WriteGuard<'a, T> {
    inner: lock_api::RwLockWriteGuard<'a, RawRwLock, T>,
    _held: held::Held,
}

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(rank: Rank, value: T) -> RwLock<T> {
        RwLock { rank, inner: lock_api::RwLock::new(value) }
    }

    /// Acquires shared access, blocking until it is available.
    pub fn read(&self) -> ReadGuard<'_, T> {
        let held = held::Held::enter(self.rank);
        ReadGuard { inner: self.inner.read(), _held: held }
    }

    /// Acquires shared access if it is available.
    pub fn try_read(&self) -> Option<ReadGuard<'_, T>> {
        Some(ReadGuard { inner: self.inner.try_read()?, _held: held::Held::enter(self.rank) })
    }

    /// Acquires exclusive access, blocking until it is available.
    pub fn write(&self) -> WriteGuard<'_, T> {
        let held = held::Held::enter(self.rank);
        WriteGuard { inner: self.inner.write(), _held: held }
    }

    /// Acquires exclusive access if it is available.
    pub fn try_write(&self) -> Option<WriteGuard<'_, T>> {
        Some(WriteGuard { inner: self.inner.try_write()?, _held: held::Held::enter(self.rank) })
    }
}

impl<T> Deref for ReadGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> Deref for WriteGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.inner
    }
}

impl<T> DerefMut for WriteGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.inner
    }
}

#[cfg(debug_assertions)]
mod held {
    use super::Rank;
    use std::cell::RefCell;

    thread_local! {
        static HELD: RefCell<Vec<Rank>> = const { RefCell::new(Vec::new()) };
    }

    #[derive(Debug)]
    pub(super) struct Held(Rank);

    impl Held {
        pub(super) fn enter(rank: Rank) -> Held {
            HELD.with_borrow_mut(|held| {
                if let Some(&top) = held.iter().max() {
                    assert!(
                        rank > top || (rank == Rank::Shard && top == Rank::Shard),
                        "lock of rank {rank:?} taken while {top:?} is held"
                    );
                }
                held.push(rank);
            });
            Held(rank)
        }
    }

    impl Drop for Held {
        fn drop(&mut self) {
            HELD.with_borrow_mut(|held| {
                if let Some(at) = held.iter().rposition(|&rank| rank == self.0) {
                    held.remove(at);
                }
            });
        }
    }
}

#[cfg(not(debug_assertions))]
mod held {
    use super::Rank;

    #[derive(Debug)]
    pub(super) struct Held;

    impl Held {
        #[inline]
        pub(super) fn enter(_: Rank) -> Held {
            Held
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "while Log is held")]
    fn locking_a_lower_rank_panics() {
        let log = Mutex::new(Rank::Log, ());
        let shard = Mutex::new(Rank::Shard, ());
        let _log = log.lock();
        let _shard = shard.lock();
    }

    #[test]
    fn several_shards_may_be_held() {
        let a = Mutex::new(Rank::Shard, 1);
        let b = Mutex::new(Rank::Shard, 2);
        let log = Mutex::new(Rank::Log, 3);
        let a = a.lock();
        let b = b.lock();
        let log = log.lock();
        assert_eq!(*a + *b + *log, 6);
    }
}
