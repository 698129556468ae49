//! Decides how many event loops serve clients, and how connections are distributed over them. Performs no I/O.
//!
//! Fewer event loops have larger batches, fewer sends to replicas and less contention, so the server starts with one. When
//! the active ones are saturated, their number doubles. CPU usage alone does not show whether that helps: the limit may be
//! the clients, a contended key or the host. An *expansion* therefore lasts only while the throughput exceeds what the
//! smaller number achieved, and while the load would not fit into that number.

use base::Millis;

/// The interval between two decisions.
pub(crate) const PERIOD: Millis = Millis(200);
/// The CPU usage from which an event loop is saturated.
const SATURATED_PERCENT: u64 = 85;
/// The CPU usage that an event loop handles with ease.
const COMFORTABLE_PERCENT: u64 = 70;
/// The difference in CPU usage from which connections move between two active event loops.
const IMBALANCE_PERCENT: u64 = 20;
/// The throughput that justifies an expansion, relative to the throughput before it.
const GAIN_PERCENT: u64 = 105;
/// The number of useless periods that a new expansion survives.
const CREDIT_INITIAL: u32 = 1;
/// The number of useless periods that any expansion survives. Each useful period adds 1.
const CREDIT_MAX: u32 = 5;
/// The delay after a useless expansion. It doubles with each further one.
const RETRY_MIN: Millis = Millis(1_000);
const RETRY_MAX: Millis = Millis(8_000);

/// The work of an event loop in an interval.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) elapsed_us: u64,
    pub(crate) cpu_us: u64,
    pub(crate) commands: u64,
}

/// An instruction to pass busy connections to another event loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Order {
    pub(crate) target: usize,
    percent: usize,
}

/// An increase of the number of active event loops.
#[derive(Debug)]
struct Expansion {
    /// The number before it.
    from: usize,
    /// The commands per second that saturated that number.
    rate: u64,
    credit: u32,
    /// Whether the credit has ever reached [`CREDIT_MAX`].
    is_proven: bool,
}

/// The balancing state of a server.
#[derive(Debug)]
pub(crate) struct Balancer {
    active: usize,
    active_max: usize,
    /// The usage of each event loop since the last decision.
    usages: Vec<Usage>,
    orders: Vec<Option<Order>>,
    /// The expansions in effect, oldest first.
    expansions: Vec<Expansion>,
    decide_at: Millis,
    /// Whether connections are moving in this period, so that it is not representative.
    is_settling: bool,
    expand_at: Millis,
    retry: Millis,
}

impl Usage {
    /// Returns the difference between two totals. The command counter can be reset.
    pub(crate) fn since(self, before: Usage) -> Usage {
        Usage {
            elapsed_us: self.elapsed_us.saturating_sub(before.elapsed_us),
            cpu_us: self.cpu_us.saturating_sub(before.cpu_us),
            commands: self.commands.checked_sub(before.commands).unwrap_or(self.commands),
        }
    }

    fn percent(&self) -> u64 {
        self.cpu_us * 100 / self.elapsed_us.max(1)
    }

    fn rate(&self) -> u64 {
        self.commands * 1_000_000 / self.elapsed_us.max(1)
    }
}

impl Order {
    /// Returns how many of `busy` connections move. At least one stays.
    pub(crate) fn share_of(self, busy: usize) -> usize {
        ((busy * self.percent + 50) / 100).min(busy.saturating_sub(1))
    }
}

impl Balancer {
    /// Creates the state for `loops` event loops, of which at most `cpus` can run at once.
    pub(crate) fn new(loops: usize, cpus: usize) -> Balancer {
        Balancer {
            active: 1,
            active_max: loops.min(cpus),
            usages: vec![Usage::default(); loops],
            orders: vec![None; loops],
            expansions: Vec::new(),
            decide_at: Millis(0),
            is_settling: false,
            expand_at: Millis(0),
            retry: RETRY_MIN,
        }
    }

    /// Returns the number of active event loops.
    pub(crate) fn active(&self) -> usize {
        self.active
    }

    /// Adds the `usage` of event loop `index` since its last report, and returns its pending order.
    pub(crate) fn report(&mut self, now: Millis, index: usize, usage: Usage) -> Option<Order> {
        let total = &mut self.usages[index];
        total.elapsed_us += usage.elapsed_us;
        total.cpu_us += usage.cpu_us;
        total.commands += usage.commands;
        // An event loop does not report during a long command.
        if now >= self.decide_at
            && self.usages[..self.active].iter().all(|usage| usage.elapsed_us > 0)
        {
            self.decide_at = now + PERIOD;
            if !std::mem::take(&mut self.is_settling) {
                let before = self.active;
                self.resize(now);
                self.plan_moves();
                self.is_settling = self.active != before || self.orders.iter().any(Option::is_some);
            }
            self.usages.fill(Usage::default());
        }
        self.orders[index].take()
    }

    fn resize(&mut self, now: Millis) {
        let percent: u64 = self.usages[..self.active].iter().map(Usage::percent).sum();
        let rate: u64 = self.usages.iter().map(Usage::rate).sum();
        if let Some(last) = self.expansions.last_mut() {
            let fits = percent <= COMFORTABLE_PERCENT * last.from as u64;
            // The last expansion was useless in this period if fewer event loops could carry the load, or if it has not
            // raised the throughput.
            if fits || rate * 100 < last.rate * GAIN_PERCENT {
                return self.count_useless_period(now);
            }
            last.credit = (last.credit + 1).min(CREDIT_MAX);
            if last.credit == CREDIT_MAX && !std::mem::replace(&mut last.is_proven, true) {
                self.retry = RETRY_MIN;
            }
        }
        let is_saturated = percent >= SATURATED_PERCENT * self.active as u64;
        if is_saturated && self.active < self.active_max && now >= self.expand_at {
            self.expansions.push(Expansion {
                from: self.active,
                rate,
                credit: CREDIT_INITIAL,
                is_proven: false,
            });
            self.active = (2 * self.active).min(self.active_max);
        }
    }

    /// Reduces the credit of the last expansion, or reverts it if it has none.
    fn count_useless_period(&mut self, now: Millis) {
        let Some(last) = self.expansions.pop() else { return };
        if let Some(credit) = last.credit.checked_sub(1) {
            return self.expansions.push(Expansion { credit, ..last });
        }
        self.active = last.from;
        if !last.is_proven {
            self.expand_at = now + self.retry;
            self.retry = (self.retry + self.retry).min(RETRY_MAX);
        }
    }

    /// Pairs the busiest active event loops with the least busy, and evens out each pair.
    fn plan_moves(&mut self) {
        let mut loads: Vec<(u64, usize)> =
            self.usages.iter().map(Usage::percent).zip(0..self.active).collect();
        loads.sort_unstable();
        self.orders.fill(None);
        for (&(high, source), &(low, target)) in loads.iter().rev().zip(&loads) {
            if high > COMFORTABLE_PERCENT && high >= low + IMBALANCE_PERCENT {
                let percent = usize::try_from(50 * (high - low) / high).unwrap_or(0);
                self.orders[source] = Some(Order { target, percent });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(percent: u64, commands: u64) -> Usage {
        Usage { elapsed_us: 100_000, cpu_us: percent * 1000, commands }
    }

    /// Simulates 60 s. `load` maps the number of active event loops to the CPU usage of each and their total throughput.
    /// Returns the number that was active for more than 80% of the time.
    fn settle(balancer: &mut Balancer, load: impl Fn(u64) -> (u64, u64)) -> Option<usize> {
        let start = balancer.decide_at;
        let mut ticks = [0; 9];
        for tick in 0..600 {
            let active = balancer.active();
            let (percent, rate) = load(active as u64);
            for index in 0..8 {
                let usage =
                    if index < active { usage(percent, rate / active as u64) } else { usage(0, 0) };
                balancer.report(start + Millis(100 * tick), index, usage);
            }
            ticks[active] += 1;
        }
        ticks.iter().position(|&count| count > 480)
    }

    #[test]
    fn the_number_of_event_loops_follows_the_load() {
        let balancer = &mut Balancer::new(8, 8);
        assert_eq!(settle(balancer, |loops| (60 / loops, 600)), Some(1));
        assert_eq!(settle(balancer, |loops| (100, 1000 * loops)), Some(8));
        assert_eq!(
            settle(balancer, |loops| ((300 / loops).min(100), 1000 * loops.min(3))),
            Some(4)
        );
        assert_eq!(settle(balancer, |loops| (60 / loops, 9000)), Some(1), "cheaper commands");
    }

    #[test]
    fn a_contended_key_is_served_by_one_event_loop() {
        let balancer = &mut Balancer::new(8, 8);
        assert_eq!(settle(balancer, |loops| (100, 1000 * loops)), Some(8));
        assert_eq!(settle(balancer, |_| (100, 1000)), Some(1));
    }

    #[test]
    fn at_most_5_percent_of_the_peak_throughput_is_given_up() {
        assert_eq!(settle(&mut Balancer::new(8, 2), |loops| (100, 940 + 60 * loops)), Some(2));
    }

    #[test]
    fn no_more_event_loops_are_active_than_there_are_cpus() {
        assert_eq!(settle(&mut Balancer::new(8, 3), |loops| (100, 1000 * loops)), Some(3));
    }

    #[test]
    fn a_new_event_loop_gets_half_of_the_busy_connections() {
        let order = Balancer::new(2, 2).report(PERIOD, 0, usage(100, 1000)).unwrap();
        assert_eq!(
            (order.target, [0, 1, 2, 50].map(|busy| order.share_of(busy))),
            (1, [0, 0, 1, 25])
        );
    }
}
