//! The open cursors of a node. A cursor returns the result that its query had when it started.
//!
//! In a cluster, the cursor of a client has one on each shard. A client's ID is odd, and that on the shards is the even
//! number before it.

use crate::aggregate::stream::Stream;
use crate::arguments::{Arguments, Bytes};
use crate::clock::{Clock, Thread};
use crate::error::{Code, Error, Result};
use crate::index::Index;
use crate::page::Page;
use crate::settings;
use crate::value::Value;
use ahash::AHashMap;
use base::Millis;
use base::lock::{Mutex, Rank};
use conf::Settings;
use engine::Node;
use engine::budget::Uncounted;
use engine::users::login::{Identity, Login};
use std::sync::{Arc, Weak};

/// The number of rows per read, unless COUNT is given.
const COUNT_DEFAULT: usize = 1_000;
/// Cursors may use 1 in this many bytes of `maxmemory`. No keys are evicted for them, so that is in addition to it.
const MEMORY_RATIO: usize = 4;

/// Where the rows come from that a cursor has not computed yet.
pub(crate) enum Rest {
    Nothing,
    Local(Box<Stream>),
    /// The cursors of this number of shards.
    Shards(usize),
    /// The cursor was closed while it was idle, for this reason.
    Failed(Error),
}

pub(crate) struct Cursor {
    pub(crate) id: u64,
    /// The rows that are ready.
    pub(crate) page: Page,
    pub(crate) rest: Rest,
    pub(crate) options: CursorOptions,
    /// The number of reads between the client's cursor and those of the shards, which reveals a lost reply.
    pub(crate) exchanges: u64,
    expires_at: Millis,
    page_bytes: usize,
    /// Exempts the rows and the intermediate results from eviction.
    uncounted: Option<Uncounted>,
}

/// The options of WITHCURSOR.
#[derive(Clone)]
pub(crate) struct CursorOptions {
    index: Weak<Index>,
    pub(crate) count: usize,
    idle: Millis,
    open_max: usize,
    /// The limit for the memory of all cursors.
    bytes_max: usize,
    user: Bytes,
    /// The rules under which the rows are selected.
    pub(crate) identity: Identity,
}

impl CursorOptions {
    pub(crate) fn parse(
        arguments: &mut Arguments<'_>,
        index: &Arc<Index>,
        settings: &Settings,
        login: &Login,
    ) -> Result<CursorOptions> {
        let memory = usize::try_from(settings.maxmemory.get()).ok().filter(|&bytes| bytes > 0);
        let bytes_max = memory.map_or(usize::MAX, |bytes| bytes / MEMORY_RATIO);
        let idle_max = settings::number(settings, settings::CURSOR_IDLE) as u64;
        let open_max = settings::number(settings, settings::CURSORS);
        let mut options = CursorOptions {
            index: Arc::downgrade(index),
            count: COUNT_DEFAULT,
            idle: Millis(idle_max),
            open_max,
            bytes_max,
            user: login.name(),
            identity: login.identity(),
        };
        loop {
            if arguments.take("COUNT") {
                options.count = arguments.within("COUNT", 1, usize::MAX)?;
            } else if arguments.take("MAXIDLE") {
                options.idle = Millis(arguments.within("MAXIDLE", 1, u64::MAX)?.min(idle_max));
            } else {
                return Ok(options);
            }
        }
    }
}

/// Returns a new ID for the cursor of a client. JavaScript represents integers exactly up to 53 bits.
pub(crate) fn new_id() -> u64 {
    base::random::system_u64() >> 11 | 1
}

/// Returns the ID that the shards use for the client's cursor `id`.
pub(crate) fn shard_id(id: u64) -> u64 {
    id & !1
}

pub(crate) fn is_shard_id(id: u64) -> bool {
    id == shard_id(id)
}

fn dropped() -> Error {
    Code::Dropped.error("The index was dropped while the cursor was idle")
}

impl Cursor {
    /// Returns a cursor whose first rows are those of `page`.
    pub(crate) fn new(id: u64, page: Page, rest: Rest, options: &CursorOptions) -> Cursor {
        let page_bytes = page.measure(&Clock::unlimited(Thread::Batch)).unwrap_or(0);
        Cursor {
            id,
            page,
            rest,
            options: options.clone(),
            exchanges: 0,
            expires_at: Millis(0),
            page_bytes,
            uncounted: None,
        }
    }

    pub(crate) fn index(&self) -> Result<Arc<Index>> {
        self.options.index.upgrade().ok_or_else(dropped)
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.page.rows.is_empty()
            || match &self.rest {
                Rest::Nothing => false,
                Rest::Local(stream) => stream.is_open(),
                Rest::Shards(open) => *open > 0,
                Rest::Failed(_) => true,
            }
    }

    pub(crate) fn extend(&mut self, rows: impl IntoIterator<Item = Value>) {
        let clock = Clock::unlimited(Thread::Batch);
        for row in rows {
            self.page_bytes += row.measure(&clock).unwrap_or(0);
            self.page.rows.push_back(row);
        }
    }

    /// Removes the first `count` rows that are ready.
    pub(crate) fn split_off(&mut self, count: usize) -> Page {
        let page = self.page.split_off(count);
        self.page_bytes -= page.measure(&Clock::unlimited(Thread::Batch)).unwrap_or(0);
        page
    }

    fn stream(&self) -> Option<&Stream> {
        if let Rest::Local(stream) = &self.rest { Some(stream) } else { None }
    }

    fn heap_bytes(&self) -> usize {
        self.page_bytes + self.stream().map_or(0, Stream::heap_bytes)
    }

    fn retained_bytes(&self) -> usize {
        self.stream().map_or(0, Stream::retained_bytes)
    }

    fn is_of_client(&self) -> bool {
        !is_shard_id(self.id)
    }
}

/// A cursor is dropped without this lock, because that takes the lock of its index.
pub(crate) struct Cursors(Mutex<AHashMap<u64, Cursor>>);

impl Default for Cursors {
    fn default() -> Cursors {
        Cursors(Mutex::new(Rank::Leaf, AHashMap::new()))
    }
}

impl Cursors {
    /// Registers all of the `new` cursors of one query, or none.
    pub(crate) fn open<const N: usize>(&self, node: &Node, new: [Cursor; N]) -> Result<()> {
        self.remove_idle();
        let Some(first) = new.first() else { return Ok(()) };
        let open_max = first.options.open_max;
        if first.is_of_client() && self.count(Some(&*first.index()?)) + N > open_max {
            return Code::Limit.fail(format_args!(
                "INDEX_CURSOR_LIMIT of {open_max} has been reached for an index"
            ));
        }
        self.store(node, new)
    }

    /// Stores cursors until their next read.
    pub(crate) fn store<const N: usize>(&self, node: &Node, mut new: [Cursor; N]) -> Result<()> {
        for cursor in &mut new {
            cursor.expires_at = base::clock::monotonic() + cursor.options.idle;
            cursor.uncounted = Some(Uncounted::new(node, cursor.heap_bytes()));
        }
        let mut all = self.0.lock();
        let bytes_max = new.first().map_or(usize::MAX, |first| first.options.bytes_max);
        if bytes_max < usize::MAX
            && all.values().chain(&new).map(Cursor::heap_bytes).sum::<usize>() > bytes_max
        {
            return Code::Limit.fail("Cursors would use more than a quarter of maxmemory. Delete other cursors, or sort or group fewer rows");
        }
        // A query that is repeated on a shard replaces its cursor.
        let _replaced = new.map(|cursor| all.insert(cursor.id, cursor));
        drop(all);
        Ok(())
    }

    /// Removes a cursor, which exists only for the user that opened it.
    pub(crate) fn take(&self, id: u64, user: &[u8]) -> Option<Cursor> {
        let mut all = self.0.lock();
        all.get(&id).filter(|cursor| cursor.options.user == user)?;
        let cursor = all.remove(&id);
        drop(all);
        cursor.filter(|cursor| cursor.expires_at > base::clock::monotonic())
    }

    /// Removes the cursors that have been idle for too long, and returns their number.
    pub(crate) fn remove_idle(&self) -> usize {
        let now = base::clock::monotonic();
        let removed: Vec<_> = self.0.lock().extract_if(|_, one| one.expires_at <= now).collect();
        removed.len()
    }

    /// Releases the snapshots of dropped indexes, and the largest one if all retain too much of what writes have replaced.
    pub(crate) fn release_snapshots(&self) {
        let mut released = Vec::new();
        let mut all = self.0.lock();
        let bytes: usize = all.values().map(|one| one.heap_bytes() + one.retained_bytes()).sum();
        let is_over = |one: &&mut Cursor| bytes > one.options.bytes_max && one.retained_bytes() > 0;
        if let Some(largest) =
            all.values_mut().filter(is_over).max_by_key(|one| one.retained_bytes())
        {
            let text = "The cursor was closed, because the documents that have changed since its query take more than a quarter of maxmemory. Read it sooner, or export smaller ranges";
            released
                .push(std::mem::replace(&mut largest.rest, Rest::Failed(Code::Limit.error(text))));
        }
        for cursor in all
            .values_mut()
            .filter(|one| one.stream().is_some() && one.options.index.strong_count() == 0)
        {
            released.push(std::mem::replace(&mut cursor.rest, Rest::Failed(dropped())));
        }
    }

    /// Returns the number of the clients' cursors of an index, or of all.
    pub(crate) fn count(&self, index: Option<&Index>) -> usize {
        let is_of_index = |one: &&Cursor| {
            index.is_none_or(|index| std::ptr::eq(one.options.index.as_ptr(), index))
        };
        self.0.lock().values().filter(|one| one.is_of_client()).filter(is_of_index).count()
    }
}
