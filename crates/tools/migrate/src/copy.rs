//! The process of `copy` and `rollback`: it runs sessions until one has been cut over, and serves requests in between.

use crate::control::{Listener, Request, Sink};
use crate::cutover;
use crate::definitions;
use crate::deployment::Deployment;
use crate::error::{Error, Result};
use crate::event::{Event, Format};
use crate::options::{CopyOptions, CutoverOptions};
use crate::servers::Servers;
use crate::session::{Interrupt, POLL_PERIOD, Session};
use crate::state::{Idle, State, Store};
use crate::tally::Tally;
use crate::worker::{Order, Report};
use crate::{fence, guards, import};
use base::{Millis, clock};
use std::thread;
use std::time::Duration;

/// The time between two sessions.
const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// The copy fails after this many sessions without a complete scan.
const ATTEMPTS_MAX: usize = 300;

/// What decides when a copy is verified and cut over.
pub(crate) enum Trigger {
    /// The requests of other commands.
    Requests(Listener),
    /// Both follow the scan immediately.
    Automatic(CutoverOptions),
}

pub(crate) struct Copier<'a> {
    pub(crate) origin: &'a Deployment,
    pub(crate) destination: &'a Deployment,
    pub(crate) options: CopyOptions,
    pub(crate) trigger: Trigger,
    pub(crate) store: &'a Store,
    pub(crate) state: State,
    pub(crate) format: Format,
    pub(crate) interrupt: Interrupt,
    /// The clients of `verify` that wait for a result. They keep waiting through a gap.
    pub(crate) verifiers: Vec<Sink>,
    /// The reasons of the gaps since the last complete scan.
    pub(crate) gaps: Vec<String>,
}

impl Copier<'_> {
    /// Copies until the cutover is complete.
    pub(crate) fn run(&mut self) -> Result<()> {
        let mut last_start = None;
        loop {
            let result = self.start_session(last_start).and_then(|session| {
                last_start = Some(clock::monotonic());
                self.run_session(session)
            });
            let reason = match result {
                Ok(()) => return Ok(()),
                Err(Error::Gap(reason)) if self.gaps.len() < ATTEMPTS_MAX => reason,
                Err(error) => {
                    self.notify_verifiers(&error.event());
                    return Err(error);
                }
            };
            if self.gaps.last() != Some(&reason) {
                self.announce(&Event::Rescan { reason: reason.clone() });
            }
            self.accept_early(&format!("the copy is not in sync: {reason}"));
            self.gaps.push(reason);
            thread::sleep(RETRY_PERIOD);
            self.interrupt.check()?;
        }
    }

    /// Returns whether the destination serves the clients.
    pub(crate) fn is_cut_over(&self) -> bool {
        self.state.serving == self.destination.side
    }

    /// Runs `session`, and records its writes so that the next one can recognize those of other clients.
    fn run_session(&mut self, mut session: Session) -> Result<()> {
        // If this process is killed, the number of its writes is unknown.
        self.state.expected_writes.clear();
        self.store.save(&self.state)?;
        let result = self.serve(&mut session);
        if !self.is_cut_over() {
            self.state.expected_writes = session.into_expected_writes();
            self.store.save(&self.state)?;
        }
        result
    }

    /// Starts a session. `last_start` is the time at which the previous one started.
    fn start_session(&mut self, last_start: Option<Millis>) -> Result<Session> {
        let connect = |side: &Deployment| Servers::connect(side, self.state.nodes(side.side));
        let mut origin = connect(self.origin)?;
        let mut destination = connect(self.destination)?;
        let uptimes = origin.field("server", "uptime_in_seconds")?;
        let uptime = uptimes.iter().filter_map(|seconds| seconds.parse::<u64>().ok()).min();
        let elapsed = last_start.map(|start| clock::monotonic().since(start).0.div_ceil(1_000));
        if uptime.zip(elapsed).is_some_and(|(uptime, elapsed)| uptime <= elapsed) {
            guards::protect_last_copy(&mut origin, &mut destination)?;
        }
        // Both must precede the lifting of the fence.
        let mut replicas = destination.replicas()?;
        destination.nodes(&mut replicas).try_for_each(import::exclude_writers)?;
        let tallies = Tally::start(&mut destination, &self.state.expected_writes)?;
        self.state.expected_writes = tallies.iter().map(|tally| tally.expected()).collect();
        self.state.idle = Idle::Overwritten(destination.field("server", "run_id")?);
        for servers in [&origin, &destination] {
            self.state.add_nodes(servers.side, &servers.known);
        }
        self.store.save(&self.state)?;
        // The destination has a fence after a cutover, and the origin after one that was interrupted.
        for servers in [&mut origin, &mut destination] {
            let mut replicas = servers.replicas()?;
            servers.nodes(&mut replicas).try_for_each(fence::lift)?;
        }
        // An index with SKIPINITIALSCAN covers only later keys, and a later rewrite of the configuration would save import mode.
        for finding in self.copy_definitions(&mut origin, &mut destination)? {
            self.format.print(&finding);
        }
        Session::start(origin, destination, tallies, self.options, self.interrupt.clone())
    }

    /// Scans, and then serves requests until one has cut over.
    fn serve(&mut self, session: &mut Session) -> Result<()> {
        self.scan(session)?;
        self.gaps.clear();
        loop {
            let request = match &self.trigger {
                Trigger::Requests(_) if !self.verifiers.is_empty() => {
                    self.verify(session)?;
                    continue;
                }
                Trigger::Requests(listener) => listener.accept(),
                Trigger::Automatic(options) => return self.finish(session, *options),
            };
            match request {
                Some((Request::Verify, sink)) => self.verifiers.push(sink),
                Some((Request::Cutover(options), sink)) => {
                    match self.cut_over(session, options, &sink) {
                        Ok(event) => {
                            let result = self.complete(session, &event);
                            sink.send(&result.as_ref().map_or_else(Error::event, |()| event));
                            return result;
                        }
                        Err(error) => {
                            sink.send(&self.not_cut_over(&error.to_string()));
                            if !matches!(error, Error::Refused(_)) {
                                return Err(error);
                            }
                        }
                    }
                }
                None => thread::sleep(POLL_PERIOD),
            }
            session.check()?;
            session.report_lag(&[&Sink::Output(self.format)]);
        }
    }

    /// Lets the clients write to the destination of a recorded cutover, and then prints its `event`.
    fn complete(&self, session: &mut Session, event: &Event) -> Result<()> {
        import::admit_writers(&mut session.destination).map_err(|error| {
            Error::Fatal(format!(
                "the cutover is recorded, but the {} may still reject writes: {error}. Repeat the command",
                self.destination.side
            ))
        })?;
        self.format.print(event);
        Ok(())
    }

    fn scan(&mut self, session: &mut Session) -> Result<()> {
        let [from, to] =
            [&session.origin, &session.destination].map(|side| side.layout.primaries().join(", "));
        self.announce(&Event::Copying { from, to, method: session.method });
        // A deletion must not overtake the copy that another worker makes of the same key.
        self.carry_out(session, Order::Prune)?;
        let report = self.carry_out(session, Order::Copy)?;
        if matches!(self.trigger, Trigger::Requests(_)) {
            Sink::Output(self.format).send_all(&report.rejected.named);
        }
        self.announce(&Event::InSync { keys: session.scanned_keys() });
        Ok(())
    }

    /// Waits for one step of the scan.
    fn carry_out(&mut self, session: &mut Session, order: Order) -> Result<Report> {
        let output = Sink::Output(self.format);
        let mut task = session.order(order);
        loop {
            if let Some(report) = session.poll(&mut task)? {
                return Ok(report);
            }
            self.accept_early(
                "the copy is still scanning; run `redoubt migrate verify`, which waits for it",
            );
            let sinks: Vec<&Sink> = self.verifiers.iter().chain([&output]).collect();
            session.report_progress(&mut task, "Copying", &sinks)?;
        }
    }

    /// Accepts requests before a session is in sync. A cutover fails for `reason`.
    fn accept_early(&mut self, reason: &str) {
        let Trigger::Requests(listener) = &self.trigger else { return };
        while let Some((request, sink)) = listener.accept() {
            match request {
                Request::Verify => self.verifiers.push(sink),
                Request::Cutover(_) => drop(sink.send(&self.not_cut_over(reason))),
            }
        }
    }

    fn not_cut_over(&self, reason: &str) -> Event {
        let message =
            format!("cannot cut over: {reason}. The {} still serves the clients", self.origin.side);
        Event::Error { message }
    }

    /// Verifies the copy, and reports the result to the verifiers. Returns whether another attempt may pass.
    fn verify(&mut self, session: &mut Session) -> Result<bool> {
        session.is_verified = false;
        let mut events = self.copy_definitions(&mut session.origin, &mut session.destination)?;
        let mut task = session.order(Order::Verify);
        let report = loop {
            if let Some(report) = session.poll(&mut task)? {
                break report;
            }
            let sinks: Vec<&Sink> = self.verifiers.iter().collect();
            session.report_progress(&mut task, "Verifying", &sinks)?;
            session.report_lag(&sinks);
        };
        session.confirm()?;
        if report.evicted > session.evictions()? {
            return Err(Error::Gap(format!(
                "the {} lacks {} keys, which is more than it has evicted",
                self.destination.side, report.evicted
            )));
        }
        events.extend((report.evicted > 0).then(|| Event::Warning {
            message: format!(
                "the {} has evicted {} of the keys",
                self.destination.side, report.evicted
            ),
        }));
        let problems = events.iter().filter(|event| event.is_problem()).count() as u64;
        let unsupported =
            if self.options.skip_unsupported { 0 } else { problems + report.rejected.count };
        let differences = report.differing.count + unsupported;
        session.is_verified = differences == 0;
        events.extend(report.differing.named.into_iter().chain(report.rejected.named));
        events.push(Event::Verified { keys: session.scanned_keys(), differences });
        for sink in self.verifiers.drain(..) {
            sink.send_all(&events);
        }
        Ok(unsupported == 0)
    }

    /// Verifies and cuts over without requests.
    fn finish(&mut self, session: &mut Session, options: CutoverOptions) -> Result<()> {
        // The first verification repairs the keys that differ.
        for _ in 0..2 {
            self.verifiers = vec![Sink::Output(self.format)];
            let result = self.verify(session);
            self.verifiers.clear();
            if !result? || session.is_verified {
                break;
            }
        }
        if !session.is_verified {
            return Err(Error::Fatal(format!(
                "the {} cannot hold what is named above. Remove or convert it on the {}, or use --skip-unsupported",
                self.destination.side, self.origin.side
            )));
        }
        let event = self.cut_over(session, options, &Sink::Output(self.format))?;
        self.complete(session, &event)
    }

    fn cut_over(
        &mut self,
        session: &mut Session,
        options: CutoverOptions,
        sink: &Sink,
    ) -> Result<Event> {
        if !session.is_verified {
            return Err(Error::Refused(
                "verification has not passed since the last scan; run `redoubt migrate verify`"
                    .to_owned(),
            ));
        }
        let message =
            format!("Waiting for the {} and its replicas to catch up", self.destination.side);
        sink.send(&Event::Note { message });
        let copied = definitions::read(&mut session.origin)?;
        let findings = self.copy_definitions(&mut session.origin, &mut session.destination)?;
        sink.send_all(&findings);
        let skips_unsupported = self.options.skip_unsupported;
        if !skips_unsupported && findings.iter().any(Event::is_problem) {
            return Err(Error::Refused("a definition cannot be copied".to_owned()));
        }
        let cutover = cutover::Cutover {
            session,
            options,
            skips_unsupported,
            copied,
            store: self.store,
            state: &mut self.state,
            sink,
            skipped_keys: 0,
        };
        cutover.run()
    }

    fn copy_definitions(
        &mut self,
        origin: &mut Servers,
        destination: &mut Servers,
    ) -> Result<Vec<Event>> {
        let findings = definitions::copy(origin, destination, &mut self.state)?;
        self.store.save(&self.state)?;
        Ok(findings)
    }

    fn announce(&self, event: &Event) {
        self.format.print(event);
        self.notify_verifiers(event);
    }

    fn notify_verifiers(&self, event: &Event) {
        for sink in &self.verifiers {
            sink.send(event);
        }
    }
}
