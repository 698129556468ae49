//! The positions of a connection's forwarded writes, which WAIT and WAITAOF wait for.

use base::lock::{Mutex, Rank};
use base::{HostPort, Offset, RunId};

/// The error of WAIT and WAITAOF if no primary can be shown to have a write of the connection.
pub const LOST_WRITE: &str = "ERR Cannot confirm a write of this connection: a failover may have lost it, \
                              or the node that ran it is not a current Redoubt release";

/// The number of marks per connection. A further one replaces the oldest, which then counts as lost.
const MARKS_MAX: usize = 1_024;

/// A position in the replication log of a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WritePosition {
    /// The replication ID.
    pub history: RunId,
    /// The end of the write.
    pub offset: Offset,
}

/// The last write of a connection in one history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteMark {
    /// The node that ran the write, unless it was this one.
    pub node: Option<HostPort>,
    /// The slot of the write, whose owner is the successor of that node after a failover.
    pub slot: u16,
    /// The position, or `None` if the node has not reported it.
    pub position: Option<WritePosition>,
}

/// The marks of a connection: one per history.
#[derive(Debug)]
pub struct WriteMarks(Mutex<Vec<WriteMark>>);

impl Default for WriteMarks {
    fn default() -> WriteMarks {
        WriteMarks(Mutex::new(Rank::Leaf, Vec::new()))
    }
}

impl WriteMarks {
    /// Records a write. `node` is called only for the first one in its history.
    pub fn record(
        &self,
        slot: u16,
        position: Option<WritePosition>,
        node: impl FnOnce() -> Option<HostPort>,
    ) {
        let history = |position: Option<WritePosition>| position.map(|position| position.history);
        let mut marks = self.0.lock();
        if let Some(mark) =
            marks.iter_mut().find(|mark| history(mark.position) == history(position))
        {
            let offset =
                |position: &Option<WritePosition>| position.map(|position| position.offset);
            (mark.slot, mark.position) =
                (slot, std::cmp::max_by_key(mark.position, position, offset));
            return;
        }
        if marks.len() >= MARKS_MAX {
            // The first mark now stands for both dropped positions, so that WAIT reports them as lost.
            marks.remove(1);
            marks[0].position = None;
        }
        marks.push(WriteMark { node: node(), slot, position });
    }

    pub(crate) fn add(&self, mark: WriteMark) {
        self.record(mark.slot, mark.position, || mark.node);
    }

    pub(crate) fn all(&self) -> Vec<WriteMark> {
        self.0.lock().clone()
    }

    pub(crate) fn take(&self) -> Vec<WriteMark> {
        std::mem::take(&mut *self.0.lock())
    }

    /// Returns whether the connection has no forwarded writes.
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}
