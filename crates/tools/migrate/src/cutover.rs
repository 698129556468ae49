//! Ends the writes on the origin, copies the last changes, and records that the destination serves the clients.
//!
//! The last changes are copied during a pause, which ends by itself if this process dies and causes no errors if the cutover
//! fails. Only the fence is relied on for safety, so the feeds are drained once more after it.

use crate::connection::{Connection, text};
use crate::control::Sink;
use crate::definitions::{self, Definitions};
use crate::deployment::Side;
use crate::error::{Error, Result};
use crate::event::{Event, Method};
use crate::fence::Reach;
use crate::options::CutoverOptions;
use crate::servers::{Replicas, Writes};
use crate::session::Session;
use crate::state::{Idle, State, Store};
use crate::worker::{Order, Stage};
use crate::{effect, fence, import};
use base::{Millis, clock};
use std::time::Duration;

/// The interval between two counts of the origin's writes.
const COUNT_PERIOD: Duration = Duration::from_millis(100);
/// The interval between two reports that writes continue. They also detect a client that has exited.
const REMINDER_PERIOD: Millis = Millis(5_000);

pub(crate) struct Cutover<'a> {
    pub(crate) session: &'a mut Session,
    pub(crate) options: CutoverOptions,
    pub(crate) skips_unsupported: bool,
    /// The definitions of the origin that the destination has.
    pub(crate) copied: Definitions,
    pub(crate) store: &'a Store,
    pub(crate) state: &'a mut State,
    pub(crate) sink: &'a Sink,
    /// The number of keys that the destination has rejected, as of the last drain.
    pub(crate) skipped_keys: u64,
}

impl Cutover<'_> {
    /// Returns the event that reports the success. After an error, the origin accepts writes.
    pub(crate) fn run(mut self) -> Result<Event> {
        let serving = self.session.destination.side;
        // A rollback compares with these.
        let mut baseline = Definitions::new();
        if serving == Side::Target {
            baseline = definitions::read(&mut self.session.destination)?;
        }
        let mut replicas = self.session.destination.replicas()?;
        replicas.reachable.iter_mut().try_for_each(import::end)?;
        for address in &replicas.unreachable {
            self.warn(format!("replica {address} of the {serving} is unreachable; when it has returned, repeat this command and run `redoubt doctor`"));
        }
        if replicas.reachable.is_empty()
            && self.session.destination.total("persistence", "aof_enabled")? == 0
        {
            self.warn(format!("the {serving} has neither replicas nor an AOF; run BGSAVE there, or a crash loses the copy"));
        }
        // The second drain leaves only the changes made during the first, which may be long.
        self.drain(Stage::Writable, None)?;
        self.drain(Stage::Writable, None)?;
        let mut replicas = self.session.origin.replicas()?;
        let pause_ms = match fence::reach(&mut self.session.origin)? {
            Reach::Nothing => {
                let writes = self.await_stopped_writers(&mut replicas)?;
                self.require_client()?;
                self.commit(&mut replicas, &baseline, writes)?;
                None
            }
            Reach::Commands => {
                self.await_stopped_writers(&mut replicas)?;
                Some(self.stop_writers(&mut replicas, &baseline)?.0)
            }
            Reach::Everything => Some(self.stop_writers(&mut replicas, &baseline)?.0),
        };
        let primaries = self.session.destination.layout.primaries();
        Ok(Event::CutOver {
            serving: serving.to_string(),
            primaries,
            pause_ms,
            skipped_keys: self.skipped_keys,
        })
    }

    /// Cuts over from an origin that permits a fence. Returns the time during which neither side accepted writes.
    fn stop_writers(&mut self, replicas: &mut Replicas, baseline: &Definitions) -> Result<Millis> {
        self.require_client()?;
        let started = clock::monotonic();
        let result =
            self.pause_and_fence(replicas, baseline, started + Millis(self.options.timeout));
        let side = self.session.origin.side;
        let mut warnings = Vec::new();
        for node in self.session.origin.nodes(replicas) {
            let address = node.address.clone();
            if result.is_err()
                && let Err(error) = fence::lift(node)
            {
                warnings.push(format!(
                    "{address} may reject writes until the copy reconnects: {error}"
                ));
            }
            // The pause also ends by itself.
            let _ = node.try_call(&["CLIENT", "UNPAUSE"]);
            if result.is_ok()
                && let Some(reason) =
                    node.rewrite_config().unwrap_or_else(|error| Some(error.to_string()))
            {
                warnings.push(format!(
                    "{address} of the {side} will accept writes again after a restart: {reason}"
                ));
            }
        }
        let unfenced = replicas.unreachable.iter().filter(|_| result.is_ok());
        warnings.extend(unfenced.map(|address| {
            format!("replica {address} of the {side} is unreachable, and will accept writes if it is promoted")
        }));
        for message in warnings {
            self.warn(message);
        }
        result?;
        let pause = clock::monotonic().since(started);
        // The cutover is complete even if this fails.
        let _ = self.release_blocked_clients();
        Ok(pause)
    }

    /// Unblocks the clients of the fenced origin. It counts their commands only now, although they have written nothing.
    fn release_blocked_clients(&mut self) -> Result<()> {
        for primary in &mut self.session.origin.primaries {
            // The user may lack the permission on one node.
            let _ = unblock_clients(primary);
        }
        self.state.idle = Idle::Retired(self.session.origin.writes()?);
        self.store.save(self.state)
    }

    fn warn(&self, message: String) {
        self.sink.send(&Event::Warning { message });
    }

    fn pause_and_fence(
        &mut self,
        replicas: &mut Replicas,
        baseline: &Definitions,
        deadline: Millis,
    ) -> Result<()> {
        let timeout = self.options.timeout.to_string();
        for primary in &mut self.session.origin.primaries {
            // Servers before Redis 6.2 cannot pause only the writes.
            let _ = primary.try_call(&["CLIENT", "PAUSE", &timeout, "WRITE"])?;
        }
        self.drain(Stage::Paused, Some(deadline))?;
        self.session.origin.nodes(replicas).try_for_each(fence::set)?;
        // Comparing all keys takes as long as a verification.
        let is_followed = self.session.method != Method::Comparison;
        self.drain(Stage::Final, is_followed.then_some(deadline))?;
        let writes = self.session.origin.writes()?;
        self.commit(replicas, baseline, writes)
    }

    /// Waits until the origin has run no write command for the quiet period and during a final drain. Returns its writes.
    fn await_stopped_writers(&mut self, replicas: &mut Replicas) -> Result<Writes> {
        let side = self.session.origin.side;
        let quiet_seconds = self.options.quiet_period;
        self.sink.send(&Event::StopWriters { side: side.to_string(), quiet_seconds });
        let mut activity = self.session.activity()?;
        let mut calls = self.session.origin.calls()?;
        let mut last_write = clock::monotonic();
        let mut next_reminder = last_write + REMINDER_PERIOD;
        loop {
            std::thread::sleep(COUNT_PERIOD);
            self.session.check()?;
            // This also keeps the replicas from closing idle connections (`timeout`).
            replicas.confirm_roles()?;
            let now = clock::monotonic();
            let is_quiet = now.since(last_write) >= Millis(quiet_seconds * 1_000);
            if is_quiet {
                self.drain(Stage::Final, None)?;
            }
            let current = self.session.activity()?;
            if current == activity && is_quiet {
                return Ok(activity.0);
            }
            if current == activity {
                continue;
            }
            activity = current;
            last_write = now;
            if now >= next_reminder {
                next_reminder = now + REMINDER_PERIOD;
                let earlier = std::mem::replace(&mut calls, self.session.origin.calls()?);
                let is_active = |name: &&String| calls.get(*name) != earlier.get(*name);
                let names = calls.keys().filter(is_active).map(String::as_str);
                let names: Vec<_> = names.filter(|name| effect::is_write(name)).collect();
                let names = names.join(", ");
                let colon = if names.is_empty() { "" } else { ": " };
                self.note(format!("The {side} is still receiving write commands{colon}{names}"))?;
            }
        }
    }

    /// Fails if the user has interrupted `cutover`.
    fn require_client(&self) -> Result<()> {
        self.note("Copying the last changes".to_owned())
    }

    fn note(&self, message: String) -> Result<()> {
        if self.sink.send(&Event::Note { message }) {
            return Ok(());
        }
        Err(Error::Refused("the command was interrupted".to_owned()))
    }

    fn drain(&mut self, stage: Stage, deadline: Option<Millis>) -> Result<()> {
        let mut task = self.session.order(Order::Drain(stage));
        let report = loop {
            if let Some(report) = self.session.poll(&mut task)? {
                break report;
            }
            if deadline.is_some_and(|deadline| clock::monotonic() >= deadline) {
                return Err(Error::Refused(format!(
                    "the last changes were not copied within {} ms; try again with fewer writes or a longer --timeout",
                    self.options.timeout
                )));
            }
        };
        self.skipped_keys = report.rejected.count;
        if report.rejected.count == 0 || self.skips_unsupported {
            return Ok(());
        }
        self.sink.send_all(&report.rejected.named);
        Err(Error::Refused("the keys above cannot be copied".to_owned()))
    }

    /// Confirms that the drained copy is complete, and records the cutover with the origin's `writes`.
    fn commit(
        &mut self,
        replicas: &mut Replicas,
        baseline: &Definitions,
        writes: Writes,
    ) -> Result<()> {
        self.session.confirm()?;
        replicas.confirm_roles()?;
        if definitions::read(&mut self.session.origin)? != self.copied {
            return Err(Error::Refused(
                "a user, setting, function or index has just changed; try again".to_owned(),
            ));
        }
        self.session.stop()?;
        self.session.require_no_other_writer()?;
        let mut next = self.state.switched(self.session.destination.side, Idle::Retired(writes));
        next.definitions = definitions::digests(baseline);
        self.store.save(&next)?;
        *self.state = next;
        Ok(())
    }
}

/// Sends an error to the clients that wait for an element, which can no longer arrive, so that they try again.
fn unblock_clients(primary: &mut Connection) -> Result<()> {
    let clients = text(&primary.call(&["CLIENT", "LIST", "TYPE", "normal"])?);
    for line in clients.lines() {
        let field = |name| line.split(' ').find_map(|field| field.strip_prefix(name));
        if let Some(id) =
            field("id=").filter(|_| field("flags=").is_some_and(|flags| flags.contains('b')))
        {
            primary.call(&["CLIENT", "UNBLOCK", id, "ERROR"])?;
        }
    }
    Ok(())
}
