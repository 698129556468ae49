//! The event loop's own write to the AOF. A [spare thread](super::spare) continues the event loop if the write stalls.

use super::LoopState;
use super::spare::Operation;
use persist::append_only::InlineWrite;
use std::ops::ControlFlow;

impl LoopState<'_> {
    /// Appends the new part of the log to the AOF, unless that is left to the AOF thread. Breaks if a spare thread has
    /// taken over in the meantime.
    #[inline(never)]
    pub(super) fn append_log(&mut self) -> ControlFlow<()> {
        let end = self.node.role().log().end();
        // An inline write pays off only if the log has grown and replies may be waiting for it. It is made only while a
        // spare thread could take over; otherwise the AOF thread writes.
        if std::mem::replace(&mut self.seen_log_end, end) != end
            && !self.dirty.is_empty()
            // A send in progress would wait for the disk, which can stall indefinitely.
            && !self.driver.has_sends()
            && let Some(write) = InlineWrite::begin(self.node, self.now)
            && let Ok(ticket) = self.begin_operation(Operation::AofWrite)
        {
            write.run();
            if let Some(stall) = self.end_operation(ticket) {
                self.end_stall(stall, None);
                return ControlFlow::Break(());
            }
        }
        ControlFlow::Continue(())
    }
}
