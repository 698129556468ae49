//! Finds a cut: a point in the queue of an index at which no command is halfway through its changes.
//!
//! A command holds the locks of its shards until it has made all its changes, unless it has exclusive access or is a
//! script that has reserved the shards. The queue records the shards that may have unfinished changes.

use super::Index;
use crate::clock::Thread;
use crate::error::{Error, Result};
use engine::Node;
use smallvec::SmallVec;
use std::time::Duration;

/// The number of shards that an event loop locks for a cut. A worker thread makes a wider one.
const CUT_SHARDS_MAX: usize = 16;
/// How often a worker thread follows new writes, before it pauses the writers.
const PASSES_MAX: usize = 32;
/// How often a query checks whether a script has finished.
const SCRIPT_POLL: Duration = Duration::from_millis(1);

impl Index {
    /// Makes a cut, and waits for that if the thread may.
    pub(super) fn await_cut(&self, node: &Node, thread: Thread) -> Result<u64> {
        loop {
            if let Some(cut) = self.cut(node, thread) {
                return Ok(cut);
            }
            if let Some(busy) = node.scripts().long_scripts().refusal() {
                return Err(busy.into());
            }
            if !matches!(thread, Thread::Worker | Thread::ShortWorker) {
                return Err(Error::Busy);
            }
            std::thread::park_timeout(SCRIPT_POLL);
        }
    }

    /// Makes a cut at the end of the queue. Fails if a script has unfinished changes there, or if the thread would have
    /// to wait although it must not.
    pub(super) fn cut(&self, node: &Node, thread: Thread) -> Option<u64> {
        let keyspace = node.data().keyspace();
        let queue = self.queue.lock();
        if queue.cut == queue.end || thread == Thread::Transaction {
            return Some(queue.end);
        }
        drop(queue);
        if matches!(thread, Thread::Worker | Thread::ShortWorker) {
            return self.cut_outside_batch(node);
        }
        let touched = self.touched_shards();
        let _locks: Vec<_> = match thread {
            Thread::EventLoop if touched.len() > CUT_SHARDS_MAX => return None,
            Thread::EventLoop => {
                touched.iter().map(|&shard| keyspace.try_lock(shard)).collect::<Option<_>>()?
            }
            _ => touched.iter().map(|&shard| keyspace.lock(shard)).collect(),
        };
        self.cut_if_idle(node, |shard| touched.binary_search(&shard).is_ok())
    }

    /// Waits for one touched shard at a time, until none is left. Pausing all threads instead would make every client wait
    /// for the slowest running command.
    fn cut_outside_batch(&self, node: &Node) -> Option<u64> {
        let keyspace = node.data().keyspace();
        let global_lock = &keyspace.global_lock;
        let mut readers = global_lock.readers();
        'passes: for pass in 0_usize.. {
            for shard in self.touched_shards() {
                let _lock = keyspace.lock(shard);
                let mut queue = self.queue.lock();
                // A thread with exclusive access has closed the global lock before its first change to the queue.
                if global_lock.is_closed() {
                    break 'passes;
                }
                if node.data().reservations().holds(shard) {
                    return None;
                }
                queue.touched.remove(shard.into());
            }
            let mut queue = self.queue.lock();
            if global_lock.is_closed() {
                break;
            }
            if queue.touched.is_clear() {
                return Some(queue.cut_here());
            }
            // The writes of several threads can overlap without a gap. They are paused unless a slow command is running.
            if global_lock.have_left(&mut readers) && pass >= PASSES_MAX {
                break;
            }
        }
        global_lock.pause(|| self.cut_if_idle(node, |_| true))
    }

    fn touched_shards(&self) -> SmallVec<[u16; CUT_SHARDS_MAX]> {
        self.queue.lock().touched.ones().map(|shard| shard as u16).collect()
    }

    /// Makes a cut if no command is running in any touched shard, and no script has reserved one.
    fn cut_if_idle(&self, node: &Node, is_idle: impl Fn(u16) -> bool) -> Option<u64> {
        let is_settled = |shard| is_idle(shard) && !node.data().reservations().holds(shard);
        let mut queue = self.queue.lock();
        queue.touched.ones().all(|shard| is_settled(shard as u16)).then(|| queue.cut_here())
    }
}
