//! Supervises the server process: starts it, restarts it when it exits, and stops it.
//!
//! As PID 1, the agent also reaps the orphaned processes of the server and its scripts.

use super::Agent;
use super::boot::{self, Decision, JoiningPod};
use super::config_file::{StartupRole, Writer};
use super::connector::Connector;
use super::files::{MountedFiles, write};
use super::last_valid::{LastValid, retain_password};
use super::passwords::Passwords;
use super::previous_run::{self, PreviousRun};
use super::retired::RetiredPasswords;
use super::settings::ValidSettings;
use super::shared::ServerStart;
use super::shutdown::Shutdown;
use super::{copied_volume, log, peers, upstream, users};
use crate::facts::Peer;
use base::{HostPort, Millis};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, wait};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::env;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// The interval for polling signals and child processes.
const PERIOD: Duration = Duration::from_millis(20);
/// The retry interval of a pod whose role is not known yet.
const RETRY_INTERVAL: Millis = Millis(500);
/// The initial delay before a server is restarted. It doubles each time the server exits soon after starting.
const BACKOFF_FIRST: Millis = Millis(500);
/// The maximum restart delay.
const BACKOFF_MAX: Millis = Millis(30_000);
/// The uptime after which the restart delay is reset.
const LIVED: Millis = Millis(60_000);
/// How long a pod that has lost its data waits for the other sentinels to fail over before it forces a failover.
const RESIGN_AFTER: Millis = Millis(3_000);
/// How long a replica waits for the previous primary after the whole group has stopped. Exceeds the usual DNS cache time of 30 s.
const PRIMARY_WAIT_MAX: Millis = Millis(60_000);

/// A flag that requests the agent to shut down.
#[derive(Clone, Debug)]
pub(super) struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Registers handlers for SIGTERM and SIGINT.
    ///
    /// # Errors
    /// Returns a message if a handler cannot be registered.
    pub(super) fn watch() -> Result<Stop, String> {
        let requested = Arc::new(AtomicBool::new(false));
        for signal in [SIGTERM, SIGINT] {
            signal_hook::flag::register(signal, Arc::clone(&requested))
                .map_err(|error| format!("cannot register signal handlers: {error}"))?;
        }
        Ok(Stop(requested))
    }

    /// Returns whether a shutdown was requested since the last call.
    fn take(&self) -> bool {
        self.0.swap(false, Ordering::AcqRel)
    }
}

/// The server process and its restart state.
struct Supervisor<'a> {
    agent: &'a Agent,
    server: Option<Pid>,
    started: Millis,
    number: u64,
    backoff: Millis,
    next: Millis,
    /// When to check next whether the pod is fenced and, below, whether the server has been signalled.
    next_fence_check: Millis,
    is_signalled: bool,
    /// Since when the other pods have reported this pod, which has no data, as the primary.
    named_since: Option<Millis>,
    /// When this replica started to wait for the previous primary.
    waiting_since: Option<Millis>,
    /// The last logged reason for waiting.
    last_reason: String,
}

/// Keeps a server running until the agent receives a stop signal. Returns the server's exit code.
pub(super) fn run(agent: &Agent, stop: &Stop) -> ExitCode {
    let mut supervisor = Supervisor {
        agent,
        server: None,
        started: Millis(0),
        number: 0,
        backoff: BACKOFF_FIRST,
        next: Millis(0),
        next_fence_check: Millis(0),
        is_signalled: false,
        named_since: None,
        waiting_since: None,
        last_reason: String::new(),
    };
    let mut is_ending = false;
    let mut requested = None;
    loop {
        let now = base::clock::monotonic();
        if stop.take() {
            (is_ending, requested) = (true, requested.or(Some(Shutdown::new(now))));
        }
        let is_due = |shutdown: &mut Shutdown| shutdown.advance(agent, now);
        if let Some((_, server)) = requested.take_if(is_due).zip(supervisor.server) {
            // A server whose final save fails keeps running until it is signalled again.
            let _ = kill_process(server, Signal::TERM);
        }
        let ended = supervisor.reap();
        if is_ending && supervisor.server.is_none() {
            return ended.map_or(ExitCode::SUCCESS, exit_code);
        }
        if !is_ending {
            supervisor.update(ended);
        }
        thread::sleep(PERIOD);
    }
}

fn exit_code(status: WaitStatus) -> ExitCode {
    const SIGNALLED: i32 = 128;
    let code =
        status.exit_status().or(status.terminating_signal().map(|signal| SIGNALLED + signal));
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

impl Supervisor<'_> {
    /// Reaps exited children. Returns the server's exit status if it is among them.
    fn reap(&mut self) -> Option<WaitStatus> {
        let mut ended = None;
        while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG) {
            if Some(child) == self.server {
                (self.server, ended) = (None, Some(status));
            }
        }
        ended
    }

    /// Starts a server if none is running and the restart delay has elapsed.
    fn update(&mut self, ended: Option<WaitStatus>) {
        let now = base::clock::monotonic();
        if let Some(status) = ended {
            if now.since(self.started) >= LIVED {
                self.backoff = BACKOFF_FIRST;
            }
            let how = match (status.exit_status(), status.terminating_signal()) {
                (Some(code), _) => format!("status {code}"),
                (_, Some(signal)) => format!("signal {signal}"),
                _ => "no status".to_owned(),
            };
            log(&format!("the server exited ({how}); restarting it in {} ms", self.backoff));
            self.next = now + self.backoff;
            self.backoff = Millis(self.backoff.0 * 2).min(BACKOFF_MAX);
            self.agent.shared.rest();
        }
        if let Some(server) = self.server {
            self.stop_if_fenced(server, now);
            return;
        }
        if now < self.next {
            return;
        }
        match self.start() {
            Ok(()) => self.last_reason.clear(),
            Err(reason) => {
                self.next = base::clock::monotonic() + RETRY_INTERVAL;
                let is_empty = previous_run::is_empty(&self.agent.paths.data());
                self.agent.shared.wait(is_empty, self.waiting_since.is_some(), &reason);
                if self.last_reason != reason {
                    log(&format!("waiting: {reason}"));
                    self.last_reason = reason;
                }
            }
        }
    }

    /// Stops a fenced server with SIGTERM, which makes it perform a switchover and save its data.
    fn stop_if_fenced(&mut self, server: Pid, now: Millis) {
        if self.is_signalled || now < self.next_fence_check {
            return;
        }
        self.next_fence_check = now + RETRY_INTERVAL;
        if MountedFiles::read(&self.agent.paths).is_ok_and(|mounted| self.is_fenced(&mounted)) {
            log("the server is fenced; stopping it");
            self.is_signalled = kill_process(server, Signal::TERM).is_ok();
        }
    }

    fn is_fenced(&self, mounted: &MountedFiles) -> bool {
        mounted.facts.fenced.contains(&self.agent.options.pod)
    }

    /// Writes the server's files and starts it.
    fn start(&mut self) -> Result<(), String> {
        let Agent { options, paths, shared, .. } = self.agent;
        users::copy_saved(paths, &MountedFiles::read(paths)?)?;
        let mut mounted = MountedFiles::read(paths)?;
        if self.is_fenced(&mounted) {
            return Err("the server is fenced".to_owned());
        }
        let data = paths.data();
        fs::create_dir_all(&data).map_err(|error| {
            format!("cannot create directory {}: {}", data.display(), base::reason(&error))
        })?;
        retain_password(paths, &mut mounted, shared.passwords().desired)?;
        shared.set_refused_files(&LastValid::default().substitute(paths, &mut mounted)?);
        let (peer, is_witness) = mounted.member(&options.pod).ok_or_else(|| {
            format!("the group configuration does not list pod {} yet", options.pod)
        })?;
        let host = peer.host.clone();
        let is_empty = previous_run::is_empty(&data);
        copied_volume::check_namespace(&host, options.namespace.as_deref())?;
        copied_volume::detach(paths, &host)?;
        previous_run::update_host_names(paths, &mounted.facts)?;
        let left = PreviousRun::read(paths, &mounted.facts.name);
        let passwords = initial_passwords(self.agent, &mounted, left.as_ref());
        let was_primary =
            !mounted.facts.is_sharded && left.as_ref().is_some_and(|left| left.follows.is_none());
        let startup_role = StartupRole {
            was_primary,
            ..self.startup_role(&mounted, left, &passwords, &host, is_witness)?
        };
        let valid = ValidSettings::read(&mounted).within_limit(options.memory_limit, None);
        let writer = Writer {
            mounted: &mounted,
            options,
            paths,
            passwords: &passwords,
            host: &host,
            startup_role: &startup_role,
        };
        let (mode, conf) = if is_witness {
            // A witness stores its state in this file, so an existing file is not overwritten.
            let conf = paths.witness_conf();
            if !conf.exists() {
                write(&conf, &writer.witness(&valid))?;
            }
            write(&paths.acl_file(), &users::for_witness(&mounted, &passwords))?;
            ("sentinel", conf)
        } else {
            write(&paths.acl_file(), &users::for_server(&mounted, &passwords))?;
            write(&paths.server_conf(), &writer.server(&valid))?;
            ("server", paths.server_conf())
        };
        self.server = Some(spawn(mode, &conf, &data)?);
        (self.is_signalled, self.waiting_since) = (false, None);
        self.started = base::clock::monotonic();
        self.number += 1;
        let values = valid.values;
        let number = self.number;
        let mounted = Arc::new(mounted);
        shared.start(ServerStart {
            mounted,
            passwords,
            host,
            is_witness,
            is_empty,
            was_primary,
            values,
            number,
        });
        Ok(())
    }

    /// Determines the role that the pod starts in.
    fn startup_role(
        &mut self,
        mounted: &MountedFiles,
        left: Option<PreviousRun>,
        passwords: &Passwords,
        host: &str,
        is_witness: bool,
    ) -> Result<StartupRole, String> {
        let facts = &mounted.facts;
        let paths = &self.agent.paths;
        if let Some(upstream) = &facts.follows {
            return upstream::startup_role(self.agent, mounted, upstream, left);
        }
        if facts.is_sharded || is_witness && paths.witness_conf().exists() {
            return Ok(StartupRole::default());
        }
        match left {
            // A former primary without saved data must not wipe its replicas.
            Some(left) if !previous_run::is_empty(&paths.data()) && !left.has_upstream() => {
                // Voters elect a server that has all acknowledged writes, in whatever order they start.
                if let Some(primary) =
                    left.follows.as_ref().filter(|_| !previous_run::is_voter(paths))
                {
                    self.await_primary(mounted, passwords, primary)?;
                }
                Ok(StartupRole {
                    watches: left.watches,
                    follows: left.follows,
                    ..StartupRole::default()
                })
            }
            _ => self.initial_role(mounted, passwords, host, is_witness),
        }
    }

    /// Returns the reason while this replica should wait for `primary`; see [`boot::awaits_primary`].
    fn await_primary(
        &mut self,
        mounted: &MountedFiles,
        passwords: &Passwords,
        primary: &HostPort,
    ) -> Result<(), String> {
        let servers = &mounted.facts.servers;
        let own = &self.agent.options.pod;
        let now = base::clock::monotonic();
        let is_late = now.since(*self.waiting_since.get_or_insert(now)) >= PRIMARY_WAIT_MAX;
        let is_primary = |peer: &&Peer| peer.host.eq_ignore_ascii_case(&primary.host);
        let Some(peer) = servers.iter().find(is_primary).filter(|_| !is_late) else {
            return Ok(());
        };
        let connector = Connector::new(mounted, passwords, &self.agent.paths);
        let others = servers.iter().filter(|peer| peer.name != *own);
        if boot::awaits_primary(&peer.name, &peers::query(others, &mounted.facts.name, &connector))
        {
            let name = &peer.name;
            return Err(format!("the previous primary {name} may have the newest data"));
        }
        Ok(())
    }

    /// Determines the role that a pod without data starts in.
    fn initial_role(
        &mut self,
        mounted: &MountedFiles,
        passwords: &Passwords,
        host: &str,
        is_witness: bool,
    ) -> Result<StartupRole, String> {
        let Agent { options, paths, .. } = self.agent;
        let connector = Connector::new(mounted, passwords, paths);
        let own = JoiningPod {
            name: &options.pod,
            address: connector.server_at(host),
            is_empty: previous_run::is_empty(&paths.data()),
            is_witness,
        };
        let members = mounted.facts.servers.iter().chain(&mounted.facts.witnesses);
        let members = members.filter(|peer| peer.name != own.name);
        let replies = peers::query(members, &mounted.facts.name, &connector);
        let decision =
            boot::decide(&own, &mounted.facts, peers::history(self.agent, mounted), &replies);
        let now = base::clock::monotonic();
        if decision != Decision::RequestFailover {
            self.named_since = None;
        }
        match decision {
            Decision::StartAsPrimary(epoch) => {
                log("starting as the first primary");
                Ok(StartupRole {
                    watches: Some(own.address),
                    epoch: Some(epoch),
                    ..StartupRole::default()
                })
            }
            Decision::Replicate(primary) => {
                log(&format!("joining the group; its primary is {primary}"));
                let follows = (!is_witness).then(|| primary.clone());
                Ok(StartupRole { watches: Some(primary), follows, ..StartupRole::default() })
            }
            Decision::RequestFailover => {
                if !mounted.facts.is_lossless
                    && now.since(*self.named_since.get_or_insert(now)) >= RESIGN_AFTER
                {
                    self.named_since = Some(now);
                    peers::request_failover(mounted, &connector, &own);
                }
                Err("the other pods report this pod as the primary, but it has lost its data"
                    .to_owned())
            }
            Decision::Wait(reason) => Err(reason.to_owned()),
        }
    }
}

/// Returns the passwords that a server starts with.
fn initial_passwords(
    agent: &Agent,
    mounted: &MountedFiles,
    left: Option<&PreviousRun>,
) -> Passwords {
    let passwords = match left {
        // Its `masterauth` was the password of another group.
        Some(left) if left.has_upstream() => {
            Passwords::new(&left.required, &left.required, &mounted.password)
        }
        Some(left) => Passwords::new(&left.required, &left.presented, &mounted.password),
        None => {
            let connector = Connector::new(mounted, &Passwords::default(), &agent.paths);
            let others = match &mounted.former_password {
                Some(former) => former,
                // The group has had no password, and requires one as soon as all pods have it.
                None if peers::is_open(mounted, &connector, &agent.options.pod) => "",
                None => &mounted.password,
            };
            Passwords::new(others, others, &mounted.password)
        }
    };
    Passwords { retired: RetiredPasswords::read(&agent.paths), ..passwords }
        .with_internal(mounted.internal_password.as_ref())
}

/// Returns the `redoubt` binary next to this executable, or else the one in `PATH`.
pub(super) fn server_program() -> PathBuf {
    let sibling = env::current_exe().ok().map(|program| program.with_file_name("redoubt"));
    sibling.filter(|program| program.exists()).unwrap_or_else(|| PathBuf::from("redoubt"))
}

fn spawn(mode: &str, conf: &Path, data: &Path) -> Result<Pid, String> {
    let program = server_program();
    let child = Command::new(&program)
        .args([mode.as_ref(), conf.as_os_str()])
        .current_dir(data)
        // Use a separate process group so that Ctrl-C reaches only the agent.
        .process_group(0)
        .spawn();
    let child = child.map_err(|error| format!("cannot start {}: {error}", program.display()))?;
    // The server is reaped with all other children, not through its handle.
    Ok(Pid::from_child(&child))
}
