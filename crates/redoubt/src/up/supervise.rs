//! Starting, watching, restarting and stopping the nodes.

use super::crew::Crew;
use super::group::Group;
use super::observe::{self, NodeView, Observer};
use super::process::Process;
use super::rejections::Rejections;
use super::screen::Screen;
use super::story::{self, Story};
use super::{table, welcome};
use crate::supervisor;
use base::Millis;
use conf::Supervised;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Between two looks at the group.
const LOOK_MS: u64 = 100;
/// Between two questions to the servers while all is well, which is what their sentinels say.
const REST: Millis = Millis(10_000);
/// A group that is not whole by then says what is missing.
const READY_MAX: Millis = Millis(30_000);

/// Something that is true once a signal asks for the end.
pub(super) fn stop_signal() -> Result<Arc<AtomicBool>, String> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, Arc::clone(&stop))
            .map_err(|error| format!("cannot watch signals: {error}"))?;
    }
    Ok(stop)
}

/// Runs the group until a signal ends it. `left_behind` are the nodes that run already.
///
/// # Errors
/// One line if a node cannot be started at all, or the nodes deny access; all have been stopped then.
pub(super) fn run(
    group: &Group,
    left_behind: Vec<Option<Process>>,
    restarts: bool,
) -> Result<(), String> {
    let stop = stop_signal()?;
    // It tells systemd of the group whenever it is there; its nodes have nobody but this process to tell.
    let manager = supervisor::Supervisor::find(Supervised::Systemd, |name| std::env::var_os(name));
    let mut supervisor = Supervisor {
        group,
        manager: &manager,
        busy: None,
        crew: Crew::new(&group.nodes, restarts),
        observers: group.nodes.iter().map(|_| Observer::default()).collect(),
        views: vec![NodeView::default(); group.nodes.len()],
        asked: Millis(0),
        story: Story::new(group.nodes.len()),
        rejections: Rejections::new(group.nodes.len()),
        screen: Screen::default(),
    };
    supervisor.screen.tell(&group.notes);
    supervisor.busy = Some(manager.busy("Starting the nodes"));
    let result = supervisor.crew.start(left_behind, &mut supervisor.screen);
    let result = result.and_then(|()| supervisor.watch(&stop));
    supervisor.busy = None;
    manager.stopping();
    supervisor.busy = Some(manager.busy("Stopping the nodes"));
    supervisor.stop_all();
    result
}

struct Supervisor<'a> {
    group: &'a Group,
    /// The service manager that has started this process, if any.
    manager: &'a supervisor::Supervisor,
    /// Keeps it patient until the group is ready, and while it stops.
    busy: Option<supervisor::Busy>,
    crew: Crew<'a>,
    observers: Vec<Observer>,
    views: Vec<NodeView>,
    /// When the servers were last asked.
    asked: Millis,
    story: Story,
    rejections: Rejections,
    screen: Screen,
}

impl Supervisor<'_> {
    fn watch(&mut self, stop: &AtomicBool) -> Result<(), String> {
        let began = base::clock::monotonic();
        let mut told_late = false;
        while !stop.load(Ordering::Acquire) {
            let now = base::clock::monotonic();
            for index in self.crew.reap(now, &mut self.screen) {
                self.story.node_ended(now, index);
            }
            self.look();
            if self.busy.is_some() {
                observe::check_access(&self.views)?;
            }
            self.report(base::clock::monotonic());
            // Who waits for the service need not wait for a replica that cannot start.
            if self.busy.is_some() && self.story.primary.is_some() {
                self.busy = None;
                self.manager.ready(&format!("The group {} serves", self.group.name));
            }
            if self.story.becomes_ready(self.group, &self.views) {
                self.tell_ready();
                told_late = true;
            } else if !told_late && now.since(began) > READY_MAX {
                told_late = true;
                let missing = story::what_is_missing(self.group, &self.views).unwrap_or_default();
                self.screen.tell(&[format!(
                    "the group is not whole yet: {missing}; see redoubt.log in the nodes' folders"
                )]);
            }
            if self.screen.is_live() {
                let rows = table::rows(self.group, &self.views, &self.crew.ids(), &self.story);
                self.screen.draw(&rows);
            }
            thread::sleep(Duration::from_millis(LOOK_MS));
        }
        Ok(())
    }

    /// Prints what has changed, and after a failover how to reach the new primary.
    fn report(&mut self, now: Millis) {
        let before = self.story.last_failover;
        self.screen.tell(&self.story.update(self.group, now, &self.views));
        if let Some(failover) = self.story.last_failover.filter(|&last| Some(last) != before) {
            welcome::show_cli(self.group, failover.to, &mut self.screen);
        }
        self.screen.tell(&self.rejections.update(now, &self.views));
    }

    /// Asks the sentinels, and the servers if anything has happened or it is time.
    fn look(&mut self) {
        let before = self.views.clone();
        let nodes = self.group.nodes.iter().zip(&mut self.observers).zip(&mut self.views);
        nodes.for_each(|((node, observer), view)| observer.ask_sentinel(self.group, node, view));
        let now = base::clock::monotonic();
        let is_calm = self.views == before
            && self.story.is_calm(self.group, &self.views)
            && !self.rejections.is_pending();
        if !is_calm || now.since(self.asked) >= REST {
            self.asked = now;
            let nodes = self.group.nodes.iter().zip(&mut self.observers).zip(&mut self.views);
            nodes.for_each(|((node, observer), view)| observer.ask_server(node, view));
        }
    }

    /// Says that clients can come, with the lines to paste into a program.
    fn tell_ready(&mut self) {
        if let Some(primary) = self.story.primary {
            welcome::show_group(self.group, primary, &mut self.screen);
        }
    }

    /// Stops the primary last, so that it finds nobody to hand its role to and keeps it.
    fn stop_all(&mut self) {
        self.crew.stop_all(self.story.primary, &mut self.screen);
    }
}
