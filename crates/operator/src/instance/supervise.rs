//! The server's process: started, started again when it dies, and stopped.
//!
//! As PID 1 the agent also buries whatever the server and its scripts leave behind.

use super::Agent;
use super::board::Started;
use super::boot::{self, Decision, Newcomer};
use super::files::{Mounted, write};
use super::left::{self, Left};
use super::passwords::Passwords;
use super::reach::Reach;
use super::settings::Sound;
use super::written::{Stand, Writer};
use super::{others, tell, upstream, users};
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

/// Between two looks at signals and processes.
const PERIOD: Duration = Duration::from_millis(20);
/// Between two questions of a pod that does not know what it is to be.
const ASK_AGAIN: Millis = Millis(500);
/// The first wait before a server that has died is started again; doubled each time it dies young.
const BACKOFF_FIRST: Millis = Millis(500);
/// The longest.
const BACKOFF_MAX: Millis = Millis(30_000);
/// A server that has lived so long starts with the first wait again.
const LIVED: Millis = Millis(60_000);
/// How long the others have to elect another primary by themselves when this pod has lost its data.
const RESIGN_AFTER: Millis = Millis(3_000);
/// How long a replica waits for the previous primary after the whole group has stopped. Exceeds the usual DNS cache time of 30 s.
const PRIMARY_WAIT_MAX: Millis = Millis(60_000);

/// That the agent is to end.
#[derive(Clone, Debug)]
pub(super) struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Takes note of SIGTERM and SIGINT from now on.
    ///
    /// # Errors
    /// One line.
    pub(super) fn watch() -> Result<Stop, String> {
        let asked = Arc::new(AtomicBool::new(false));
        for signal in [SIGTERM, SIGINT] {
            signal_hook::flag::register(signal, Arc::clone(&asked))
                .map_err(|error| format!("cannot watch signals: {error}"))?;
        }
        Ok(Stop(asked))
    }

    /// Whether it was asked for since the last question.
    fn take(&self) -> bool {
        self.0.swap(false, Ordering::AcqRel)
    }
}

/// The process, and when there is to be another one.
struct Keeper<'a> {
    agent: &'a Agent,
    server: Option<Pid>,
    started: Millis,
    number: u64,
    backoff: Millis,
    next: Millis,
    /// When one looks again whether the user wants it to stand still, and whether the server was told.
    look: Millis,
    is_told: bool,
    /// Since when the others have named this pod, which has no data.
    named_since: Option<Millis>,
    /// When this replica started to wait for the previous primary.
    waiting_since: Option<Millis>,
    /// The last thing that was said about waiting.
    told: String,
}

/// Keeps a server until the agent is told to stop; gives the server's exit code.
pub(super) fn run(agent: &Agent, stop: &Stop) -> ExitCode {
    let mut keeper = Keeper {
        agent,
        server: None,
        started: Millis(0),
        number: 0,
        backoff: BACKOFF_FIRST,
        next: Millis(0),
        look: Millis(0),
        is_told: false,
        named_since: None,
        waiting_since: None,
        told: String::new(),
    };
    let mut is_ending = false;
    loop {
        if stop.take() {
            is_ending = true;
            if let Some(server) = keeper.server {
                // A server whose last save has failed stays, until it is told again.
                let _ = kill_process(server, Signal::TERM);
            }
        }
        let ended = keeper.bury();
        if is_ending && keeper.server.is_none() {
            return ended.map_or(ExitCode::SUCCESS, exit_code);
        }
        if !is_ending {
            keeper.mind(ended);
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

impl Keeper<'_> {
    /// Buries children that have ended; gives how the server did, if it is among them.
    fn bury(&mut self) -> Option<WaitStatus> {
        let mut ended = None;
        while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG) {
            if Some(child) == self.server {
                (self.server, ended) = (None, Some(status));
            }
        }
        ended
    }

    /// Starts a server if there is none and it is time.
    fn mind(&mut self, ended: Option<WaitStatus>) {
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
            tell(&format!(
                "the server has ended ({how}); starting it again in {} ms",
                self.backoff
            ));
            self.next = now + self.backoff;
            self.backoff = Millis(self.backoff.0 * 2).min(BACKOFF_MAX);
            self.agent.board.rest();
        }
        if let Some(server) = self.server {
            self.stop_if_fenced(server, now);
            return;
        }
        if now < self.next {
            return;
        }
        match self.start() {
            Ok(()) => self.told.clear(),
            Err(reason) => {
                self.next = base::clock::monotonic() + ASK_AGAIN;
                let is_empty = left::is_empty(&self.agent.paths.data());
                self.agent.board.wait(is_empty, &reason);
                if self.told != reason {
                    tell(&format!("waiting: {reason}"));
                    self.told = reason;
                }
            }
        }
    }

    /// A server that the user wants to stand still ends as it does by SIGTERM: it hands its role over, and saves.
    fn stop_if_fenced(&mut self, server: Pid, now: Millis) {
        if self.is_told || now < self.look {
            return;
        }
        self.look = now + ASK_AGAIN;
        if Mounted::read(&self.agent.paths).is_ok_and(|mounted| self.is_fenced(&mounted)) {
            tell("the server is fenced: stopping it");
            self.is_told = kill_process(server, Signal::TERM).is_ok();
        }
    }

    fn is_fenced(&self, mounted: &Mounted) -> bool {
        mounted.facts.fenced.contains(&self.agent.options.pod)
    }

    /// Writes the server's files and starts it.
    fn start(&mut self) -> Result<(), String> {
        let Agent { options, paths, board, .. } = self.agent;
        users::copy_saved(paths, &Mounted::read(paths)?)?;
        let mounted = Mounted::read(paths)?;
        if self.is_fenced(&mounted) {
            return Err("the server is fenced".to_owned());
        }
        let data = paths.data();
        fs::create_dir_all(&data)
            .map_err(|error| format!("cannot make {}: {}", data.display(), base::reason(&error)))?;
        let (peer, is_witness) = mounted
            .member(&options.pod)
            .ok_or_else(|| format!("the group does not know of {} yet", options.pod))?;
        let host = peer.host.clone();
        let is_empty = left::is_empty(&data);
        left::update_host_names(paths, &mounted.facts)?;
        let left = Left::read(paths, &mounted.facts.name);
        let passwords = initial_passwords(self.agent, &mounted, left.as_ref());
        let was_primary =
            !mounted.facts.is_sharded && left.as_ref().is_some_and(|left| left.follows.is_none());
        let stand =
            Stand { was_primary, ..self.stand(&mounted, left, &passwords, &host, is_witness)? };
        let sound = Sound::read(&mounted).within_limit(options.memory_limit, None);
        let writer = Writer {
            mounted: &mounted,
            options,
            paths,
            passwords: &passwords,
            host: &host,
            stand: &stand,
        };
        let (mode, conf) = if is_witness {
            // Its own file, in which it remembers what it has learned.
            let conf = paths.witness_conf();
            if !conf.exists() {
                write(&conf, &writer.witness(&sound))?;
            }
            write(&paths.acl_file(), &users::for_witness(&mounted, &passwords))?;
            ("sentinel", conf)
        } else {
            write(&paths.acl_file(), &users::for_server(&mounted, &passwords))?;
            write(&paths.server_conf(), &writer.server(&sound))?;
            ("server", paths.server_conf())
        };
        self.server = Some(spawn(mode, &conf, &data)?);
        (self.is_told, self.waiting_since) = (false, None);
        self.started = base::clock::monotonic();
        self.number += 1;
        let (values, number) = (sound.values, self.number);
        let mounted = Arc::new(mounted);
        board.start(Started {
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

    /// What a pod starts as.
    fn stand(
        &mut self,
        mounted: &Mounted,
        left: Option<Left>,
        passwords: &Passwords,
        host: &str,
        is_witness: bool,
    ) -> Result<Stand, String> {
        let (facts, paths) = (&mounted.facts, &self.agent.paths);
        if let Some(upstream) = &facts.follows {
            return upstream::stand(self.agent, mounted, upstream, left);
        }
        if facts.is_sharded || is_witness && paths.witness_conf().exists() {
            return Ok(Stand::default());
        }
        match left {
            // Whoever was the primary, and has saved nothing, must not empty its replicas.
            Some(left) if !left::is_empty(&paths.data()) && !left.is_of_another() => {
                if let Some(primary) = &left.follows {
                    self.await_primary(mounted, passwords, primary)?;
                }
                Ok(Stand { watches: left.watches, follows: left.follows, ..Stand::default() })
            }
            _ => self.stand_of_newcomer(mounted, passwords, host, is_witness),
        }
    }

    /// Returns the reason while this replica should wait for `primary`; see [`boot::awaits_primary`].
    fn await_primary(
        &mut self,
        mounted: &Mounted,
        passwords: &Passwords,
        primary: &HostPort,
    ) -> Result<(), String> {
        let (servers, own) = (&mounted.facts.servers, &self.agent.options.pod);
        let now = base::clock::monotonic();
        let is_late = now.since(*self.waiting_since.get_or_insert(now)) >= PRIMARY_WAIT_MAX;
        let is_primary = |peer: &&Peer| peer.host.eq_ignore_ascii_case(&primary.host);
        let Some(peer) = servers.iter().find(is_primary).filter(|_| !is_late) else {
            return Ok(());
        };
        let reach = Reach::new(mounted, passwords, &self.agent.paths);
        let others = servers.iter().filter(|peer| peer.name != *own);
        if boot::awaits_primary(&peer.name, &others::ask(others, &mounted.facts.name, &reach)) {
            let name = &peer.name;
            return Err(format!("the previous primary {name} may have the newest data"));
        }
        Ok(())
    }

    /// What a pod without data starts as.
    fn stand_of_newcomer(
        &mut self,
        mounted: &Mounted,
        passwords: &Passwords,
        host: &str,
        is_witness: bool,
    ) -> Result<Stand, String> {
        let Agent { options, paths, .. } = self.agent;
        let reach = Reach::new(mounted, passwords, paths);
        let own = Newcomer {
            name: &options.pod,
            address: reach.server_at(host),
            is_empty: left::is_empty(&paths.data()),
            is_witness,
        };
        let members = mounted.facts.servers.iter().chain(&mounted.facts.witnesses);
        let members = members.filter(|peer| peer.name != own.name);
        let said = others::ask(members, &mounted.facts.name, &reach);
        let decision = boot::decide(&own, &mounted.facts, others::past(self.agent, mounted), &said);
        let now = base::clock::monotonic();
        if decision != Decision::Resign {
            self.named_since = None;
        }
        match decision {
            Decision::Lead(epoch) => {
                tell("starting as the first primary");
                Ok(Stand { watches: Some(own.address), epoch: Some(epoch), ..Stand::default() })
            }
            Decision::Follow(primary) => {
                tell(&format!("following {primary}"));
                let follows = (!is_witness).then(|| primary.clone());
                Ok(Stand { watches: Some(primary), follows, ..Stand::default() })
            }
            Decision::Resign => {
                if now.since(*self.named_since.get_or_insert(now)) >= RESIGN_AFTER {
                    self.named_since = Some(now);
                    others::resign(mounted, &reach, &own);
                }
                Err("the others take this pod for the primary, but it has lost its data".to_owned())
            }
            Decision::Wait(reason) => Err(reason.to_owned()),
        }
    }
}

/// The passwords that a server starts with.
fn initial_passwords(agent: &Agent, mounted: &Mounted, left: Option<&Left>) -> Passwords {
    let passwords = match left {
        // Its `masterauth` was the password of another group.
        Some(left) if left.is_of_another() => {
            Passwords::new(&left.asked, &left.asked, &mounted.password)
        }
        Some(left) => Passwords::new(&left.asked, &left.shown, &mounted.password),
        None => {
            let reach = Reach::new(mounted, &Passwords::default(), &agent.paths);
            let others = match &mounted.former_password {
                Some(former) => former,
                // The group has had no password, and requires one as soon as all pods have it.
                None if others::is_open(mounted, &reach, &agent.options.pod) => "",
                None => &mounted.password,
            };
            Passwords::new(others, others, &mounted.password)
        }
    };
    passwords.with_internal(mounted.internal_password.as_ref())
}

/// The program that lies beside this one, or else the first one in PATH.
pub(super) fn server_program() -> PathBuf {
    let beside = env::current_exe().ok().map(|program| program.with_file_name("redoubt"));
    beside.filter(|program| program.exists()).unwrap_or_else(|| PathBuf::from("redoubt"))
}

fn spawn(mode: &str, conf: &Path, data: &Path) -> Result<Pid, String> {
    let program = server_program();
    let child = Command::new(&program)
        .args([mode.as_ref(), conf.as_os_str()])
        .current_dir(data)
        // A group of its own, so that Ctrl-C reaches the agent alone.
        .process_group(0)
        .spawn();
    let child = child.map_err(|error| format!("cannot start {}: {error}", program.display()))?;
    // It is buried with all others, not by its handle.
    Ok(Pid::from_child(&child))
}
