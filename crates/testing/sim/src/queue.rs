//! The event queue, ordered by time and, within a millisecond, by insertion order. This order fully determines the
//! schedule of a run.

use base::Millis;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A queue of future events.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    /// The time, sequence number and index of each event. Events are large, so they are stored outside the heap.
    order: BinaryHeap<Reverse<(Millis, u64, usize)>>,
    events: Vec<Option<E>>,
    free: Vec<usize>,
    planned: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Queue<E> {
        Queue { order: BinaryHeap::new(), events: Vec::new(), free: Vec::new(), planned: 0 }
    }
}

impl<E> Queue<E> {
    /// Schedules an event.
    pub(crate) fn plan(&mut self, at: Millis, event: E) {
        let index = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[index] = Some(event);
        self.planned += 1;
        self.order.push(Reverse((at, self.planned, index)));
    }

    /// Cancels the events for which `void` returns true.
    pub(crate) fn cancel(&mut self, void: impl Fn(&E) -> bool) {
        let Queue { order, events, free, .. } = self;
        order.retain(|&Reverse((.., index))| {
            let is_void = events[index].take_if(|event| void(event)).is_some();
            free.extend(is_void.then_some(index));
            !is_void
        });
    }

    /// Returns when the next event is due.
    pub(crate) fn next_at(&self) -> Option<Millis> {
        self.order.peek().map(|Reverse((at, ..))| *at)
    }

    /// Removes and returns the next event and its time, unless it is later than `until`.
    pub(crate) fn next(&mut self, until: Millis) -> Option<(Millis, E)> {
        self.next_at().filter(|at| *at <= until)?;
        let Reverse((at, _, index)) = self.order.pop()?;
        self.free.push(index);
        Some((at, self.events[index].take()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_insertion() {
        let mut queue = Queue::default();
        for (at, event) in [(2, 'c'), (1, 'a'), (1, 'b'), (3, 'e')] {
            queue.plan(Millis(at), event);
        }
        assert_eq!(queue.next(Millis(2)), Some((Millis(1), 'a')));
        queue.plan(Millis(2), 'd');
        let due = std::iter::from_fn(|| queue.next(Millis(2))).map(|(_, event)| event);
        assert_eq!(due.collect::<String>(), "bcd");
        assert_eq!(queue.next_at(), Some(Millis(3)));
    }
}
