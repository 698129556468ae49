//! The events to come, ordered by time and, within a millisecond, by the order in which they were
//! planned. This order is the whole schedule of a run.

use base::Millis;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The events to come.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    /// When, as which one it was planned, and where it lies: events are large, and stay in their place.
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
    /// Plans an event.
    pub(crate) fn plan(&mut self, at: Millis, event: E) {
        let place = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[place] = Some(event);
        self.planned += 1;
        self.order.push(Reverse((at, self.planned, place)));
    }

    /// Takes back the events that are `void`.
    pub(crate) fn cancel(&mut self, void: impl Fn(&E) -> bool) {
        let Queue { order, events, free, .. } = self;
        order.retain(|&Reverse((.., place))| {
            let is_void = events[place].take_if(|event| void(event)).is_some();
            free.extend(is_void.then_some(place));
            !is_void
        });
    }

    /// When the next event is due.
    pub(crate) fn next_at(&self) -> Option<Millis> {
        self.order.peek().map(|Reverse((at, ..))| *at)
    }

    /// The next event not later than `until`, with its time.
    pub(crate) fn next(&mut self, until: Millis) -> Option<(Millis, E)> {
        self.next_at().filter(|at| *at <= until)?;
        let Reverse((at, _, place)) = self.order.pop()?;
        self.free.push(place);
        Some((at, self.events[place].take()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_by_time_and_then_as_they_were_planned() {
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
