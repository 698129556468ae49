//! The most recent events of the embedded sentinel or of the cluster since this process started, and failover statistics.

use super::cluster_events::{ClusterNode, ClusterView};
use crate::page::Page;
use base::Millis;
use base::lock::{Mutex, Rank};
use client::{Client, ClientError};
use serde_json::json;
use std::collections::{BTreeMap, VecDeque};
use std::thread;
use std::time::Duration;

/// The number of events to retain.
const EVENTS_MAX: usize = 100;
/// The delay between two attempts to connect to the sentinel.
const PAUSE: Duration = Duration::from_secs(1);
/// The interval between two views of the cluster.
const CLUSTER_PERIOD: Duration = Duration::from_millis(500);

/// The events, oldest first.
#[derive(Debug)]
pub struct Timeline(Mutex<Events>);

#[derive(Debug, Default)]
struct Events {
    last: VecDeque<Event>,
    groups: BTreeMap<String, Group>,
}

#[derive(Debug)]
struct Event {
    at: Millis,
    name: String,
    text: String,
    is_of_cluster: bool,
}

impl Events {
    fn push(&mut self, event: Event) {
        if self.last.len() >= EVENTS_MAX {
            self.last.pop_front();
        }
        self.last.push_back(event);
    }
}

/// The failovers of one group.
#[derive(Debug, Default)]
struct Group {
    count: u32,
    /// The time at which the primary was marked down, if it is down.
    down_since: Option<Millis>,
    last: Millis,
    last_took: Millis,
}

impl Default for Timeline {
    fn default() -> Timeline {
        Timeline(Mutex::new(Rank::Leaf, Events::default()))
    }
}

impl Timeline {
    /// Subscribes to a sentinel's events until the process exits. `connect` returns a connection with a read timeout.
    pub fn follow(&self, connect: &dyn Fn() -> Result<Client, String>) {
        loop {
            if let Ok(mut client) = connect()
                && client.send(&["PSUBSCRIBE", "*"]).is_ok()
            {
                self.receive_events(&mut client);
            }
            thread::sleep(PAUSE);
        }
    }

    /// Records the changes in the cluster that `nodes` describes, until the process exits.
    pub fn watch_cluster(&self, nodes: &dyn Fn() -> Vec<ClusterNode>) {
        let mut view = ClusterView::default();
        loop {
            for (name, text) in view.update(nodes()) {
                let at = base::clock::unix();
                let name = name.to_owned();
                self.0.lock().push(Event { at, name, text, is_of_cluster: true });
            }
            thread::sleep(CLUSTER_PERIOD);
        }
    }

    fn receive_events(&self, client: &mut Client) {
        loop {
            match client.receive_next() {
                Ok(message) => {
                    let Some([_, _, name, text]) = message.as_array() else { continue };
                    if let Some((name, text)) = name.as_text().zip(text.as_text()) {
                        self.record(&name, &text, base::clock::unix());
                    }
                }
                Err(ClientError::TimedOut) => {}
                Err(_) => return,
            }
        }
    }

    /// Records the event `name` with the message `text`.
    fn record(&self, name: &str, text: &str, now: Millis) {
        let mut events = self.0.lock();
        let words: Vec<&str> = text.split(' ').collect();
        match (name, &words[..]) {
            ("+sdown", ["master", group, ..]) => {
                let group = events.groups.entry((*group).to_owned()).or_default();
                group.down_since.get_or_insert(now);
            }
            ("-sdown", ["master", group, ..]) => {
                events.groups.entry((*group).to_owned()).or_default().down_since = None;
            }
            ("+switch-master", [group, ..]) => {
                let group = events.groups.entry((*group).to_owned()).or_default();
                group.count = group.count.saturating_add(1);
                group.last = now;
                // A switchover has no preceding `+sdown` event.
                let since = group.down_since.take();
                group.last_took = since.map_or(Millis(0), |since| now.since(since));
            }
            _ => {}
        }
        let name = name.to_owned();
        let text = text.to_owned();
        events.push(Event { at: now, name, text, is_of_cluster: false });
    }

    /// Adds the number of failovers, and the time and duration of the last one. `groups` without a failover get a zero
    /// counter, so that their first failover shows as an increase.
    pub(super) fn collect<'a>(&self, page: &mut Page, groups: impl Iterator<Item = &'a str>) {
        let seconds = |ms: Millis| Duration::from_millis(ms.0).as_secs_f64();
        for name in groups {
            page.counter("sentinel_failovers_total", 0.0, &[("master_name", name)]);
        }
        for (name, group) in &self.0.lock().groups {
            let labels = [("master_name", name.as_str())];
            page.counter("sentinel_failovers_total", f64::from(group.count), &labels);
            if group.count > 0 {
                let at = seconds(group.last);
                page.gauge("sentinel_last_failover_timestamp_seconds", at, &labels);
                let took = seconds(group.last_took);
                page.gauge("sentinel_last_failover_duration_seconds", took, &labels);
            }
        }
    }

    /// Returns the events for the console.
    pub(super) fn json(&self, shows_cluster: bool) -> serde_json::Value {
        let events = self.0.lock();
        let event =
            |event: &Event| json!({ "at": event.at.0, "name": event.name, "text": event.text });
        events
            .last
            .iter()
            .filter(|event| shows_cluster || !event.is_of_cluster)
            .map(event)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_is_counted_and_timed() {
        let timeline = Timeline::default();
        for (at, name, text) in [
            (1_000, "+sdown", "slave 127.0.0.1:2 127.0.0.1 2 @ m 127.0.0.1 1"),
            (2_000, "+sdown", "master m 127.0.0.1 1"),
            (2_500, "+switch-master", "m 127.0.0.1 1 127.0.0.1 2"),
        ] {
            timeline.record(name, text, Millis(at));
        }
        let mut page = Page::new("redis");
        timeline.collect(&mut page, ["m", "n"].into_iter());
        let page = page.to_string();
        for line in [
            "redis_sentinel_failovers_total{master_name=\"m\"} 1",
            "redis_sentinel_failovers_total{master_name=\"n\"} 0",
            "redis_sentinel_last_failover_timestamp_seconds{master_name=\"m\"} 2.5",
            "redis_sentinel_last_failover_duration_seconds{master_name=\"m\"} 0.5",
        ] {
            assert!(page.contains(line), "{line} is not in\n{page}");
        }
        assert_eq!(timeline.json(false).as_array().unwrap().len(), 3);
    }

    #[test]
    fn oldest_events_are_dropped() {
        let timeline = Timeline::default();
        (0..EVENTS_MAX + 5).for_each(|_| timeline.record("+tilt", "#tilt mode entered", Millis(1)));
        assert_eq!(timeline.json(false).as_array().unwrap().len(), EVENTS_MAX);
    }
}
