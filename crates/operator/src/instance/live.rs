//! Applies what changes under a running server: settings, users, the sentinels' settings and the password.
//!
//! What the server has is compared with what is mounted, once a second. A setting goes out by CONFIG SET; one that was
//! taken away gets its usual value back. What needs a restart, or is refused, is reported in the server's words.

use super::Agent;
use super::board::Started;
use super::files::{self, Mounted};
use super::passwords::{Credentials, Others, Passwords, Step};
use super::reach::{Reach, refusal};
use super::sentinels::Sentinels;
use super::settings::{Sound, Values};
use super::{others, users, written};
use base::Millis;
use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;
use wireclient::Client;

/// Between two looks at the files.
const PERIOD: Duration = Duration::from_secs(1);
/// How long a server may take to answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// What a server says of a setting that it reads at its start only.
const AT_START_ONLY: &str = "immutable";

/// What the running server has.
#[derive(Debug, Default)]
struct Live {
    number: u64,
    /// What was mounted when everything was last applied.
    mounted: Option<Mounted>,
    values: Values,
    sentinel: BTreeMap<String, String>,
    /// What it asks for, and what it shows; `None` if that is not known.
    asked: Option<String>,
    shown: Option<Credentials>,
    users: String,
    is_witness: bool,
    /// When the password has last come a step further.
    stepped: Millis,
    refused_users: Option<String>,
}

/// Applies changes for as long as the process lives.
pub(super) fn run(agent: &Agent) {
    let mut live = Live::default();
    let mut complaint = String::new();
    loop {
        thread::sleep(PERIOD);
        let Some(started) = agent.board.running() else { continue };
        if live.number != started.number {
            live = Live::of(&started);
        }
        if !agent.board.seen().answers {
            continue;
        }
        let text = live.follow(agent, &started).err().unwrap_or_default();
        if text != complaint && !text.is_empty() {
            super::tell(&format!("cannot apply what has changed: {text}"));
        }
        complaint = text;
    }
}

impl Live {
    /// What a server has that was just started.
    fn of(started: &Started) -> Live {
        let live = Live {
            number: started.number,
            stepped: base::clock::monotonic(),
            is_witness: started.is_witness,
            ..Live::default()
        };
        if started.is_witness {
            // Its file may be an old one.
            return Live {
                users: users::for_witness(&started.mounted, &started.passwords),
                ..live
            };
        }
        Live {
            values: started.values.clone(),
            sentinel: sentinel_values(&started.mounted),
            asked: Some(started.passwords.asked.clone()),
            shown: Some(started.passwords.peer_login(&started.mounted.facts)),
            users: users::for_server(&started.mounted, &started.passwords),
            ..live
        }
    }

    /// Makes the server as it is wanted now.
    fn follow(&mut self, agent: &Agent, started: &Started) -> Result<(), String> {
        let mounted = Mounted::read(&agent.paths)?;
        if users::copy_saved(&agent.paths, &mounted)? {
            return Ok(());
        }
        let passwords = agent.board.passwords();
        let is_same = self.mounted.as_ref() == Some(&mounted);
        if is_same && passwords.are_settled() {
            return Ok(());
        }
        let passwords =
            passwords.changed(&mounted.password).with_internal(mounted.internal_password.as_ref());
        agent.board.set_passwords(passwords.clone());
        let reach = Reach::new(&mounted, &passwords, &agent.paths);
        let host = agent.options.server_host();
        let mut server = if started.is_witness {
            None
        } else {
            Some(reach.server(&host, PATIENCE).ok_or("the server does not answer")?)
        };
        // Those of a group that follows another watch nobody.
        let mut sentinel = if mounted.facts.is_sharded || mounted.facts.follows.is_some() {
            None
        } else {
            Some(reach.sentinel(&host, PATIENCE).ok_or("the sentinel does not answer")?)
        };
        if let Some(server) = server.as_mut().or(sentinel.as_mut()) {
            self.load_users(agent, &mounted, &passwords, server)?;
        }
        let passwords = self.turn_password(agent, &mounted, &reach, passwords);
        self.apply_passwords(&mounted, &passwords, server.as_mut(), sentinel.as_mut())?;
        if let Some(server) = server.as_mut().or(sentinel.as_mut()) {
            self.load_users(agent, &mounted, &passwords, server)?;
        }
        agent.board.set_passwords(passwords);
        if is_same {
            return Ok(());
        }
        let sound =
            Sound::read(&mounted).within_limit(agent.options.memory_limit, Some(&self.values));
        let mut refused = sound.refused;
        let mut needs_restart = at_start_only(&started.mounted, &mounted, self.is_witness);
        if let Some(server) = &mut server {
            self.set_values(sound.values, server, &mut needs_restart, &mut refused)?;
        }
        if let Some(sentinel) = &mut sentinel {
            self.set_sentinel(&mounted, sentinel, &mut refused)?;
        }
        refused.extend(self.refused_users.clone());
        agent.board.complain(needs_restart.into_iter().collect(), refused);
        self.mounted = Some(mounted);
        Ok(())
    }

    /// Has the server read who may come in.
    fn load_users(
        &mut self,
        agent: &Agent,
        mounted: &Mounted,
        passwords: &Passwords,
        server: &mut Client,
    ) -> Result<(), String> {
        let users = if self.is_witness {
            users::for_witness(mounted, passwords)
        } else {
            users::for_server(mounted, passwords)
        };
        if users == self.users {
            return Ok(());
        }
        let write = |text: &str| files::write(&agent.paths.acl_file(), text);
        write(&users)?;
        self.refused_users = match ask(server, &["ACL", "LOAD"])? {
            Ok(()) => None,
            Err(reason) => {
                write(&self.users)?;
                Some(format!("users: {reason}"))
            }
        };
        if self.refused_users.is_none() {
            self.users = users;
        }
        Ok(())
    }

    /// Brings a new password a step further, if the other servers are ready for that.
    fn turn_password(
        &mut self,
        agent: &Agent,
        mounted: &Mounted,
        reach: &Reach,
        passwords: Passwords,
    ) -> Passwords {
        if passwords.are_settled() {
            return passwords;
        }
        let others = mounted.facts.servers.iter().filter(|peer| peer.name != agent.options.pod);
        let agree = others.map(|peer| {
            if passwords.are_to_turn() {
                let report = others::report(&peer.host)?;
                return Some(report.wants_password == Some(!passwords.wanted.is_empty()));
            }
            reach.takes(&peer.host, &passwords.wanted, PATIENCE)
        });
        let others = agree.fold(Others::Agree, |all, agrees| match (all, agrees) {
            (Others::Refuse, _) | (_, Some(false)) => Others::Refuse,
            (Others::Silent, _) | (_, None) => Others::Silent,
            _ => Others::Agree,
        });
        let now = base::clock::monotonic();
        let step = passwords.next(others, now.since(self.stepped), agent.options.old_password);
        let Some(step) = step else { return passwords };
        self.stepped = now;
        let wanted = passwords.wanted.clone();
        match step {
            Step::Show => {
                super::tell(if wanted.is_empty() {
                    "no server asks for the old password any more"
                } else {
                    "all servers take the new password: using it"
                });
                Passwords { shown: wanted, ..passwords }
            }
            Step::Forget => {
                super::tell("the old password is not taken any more");
                Passwords { asked: wanted, ..passwords }
            }
            Step::Turn => {
                let now = if wanted.is_empty() { "no password" } else { "a password" };
                super::tell(&format!("clients are asked for {now} from now on"));
                Passwords { asked: wanted, ..passwords }
            }
        }
    }

    /// Has the server and its sentinel log in, and ask, as `passwords` says.
    fn apply_passwords(
        &mut self,
        mounted: &Mounted,
        passwords: &Passwords,
        mut server: Option<&mut Client>,
        sentinel: Option<&mut Client>,
    ) -> Result<(), String> {
        let login = passwords.peer_login(&mounted.facts);
        let is_shown = self.shown.as_ref() == Some(&login);
        let is_asked = self.asked.as_ref() == Some(&passwords.asked);
        if let Some(server) = &mut server {
            // Another group's is set by who looks for that.
            if !is_shown && mounted.facts.follows.is_none() {
                ask(
                    server,
                    &["CONFIG", "SET", "masteruser", login.user, "masterauth", &login.password],
                )??;
            }
            if !is_asked {
                ask(server, &["CONFIG", "SET", "requirepass", &passwords.asked])??;
                // That has changed a user, whom the file describes.
                self.users.clear();
            }
            if !is_shown || !is_asked {
                // A restart goes on from there.
                ask(server, &["CONFIG", "REWRITE"])??;
            }
        }
        if let Some(sentinel) = sentinel
            && !is_shown
        {
            let name = mounted.facts.name.as_str();
            ask(
                sentinel,
                &["SENTINEL", "SET", name, "auth-user", login.user, "auth-pass", &login.password],
            )??;
        }
        self.shown = Some(login);
        self.asked = Some(passwords.asked.clone());
        Ok(())
    }

    fn set_values(
        &mut self,
        wanted: Values,
        server: &mut Client,
        needs_restart: &mut BTreeSet<String>,
        refused: &mut Vec<String>,
    ) -> Result<(), String> {
        for (name, value) in wanted {
            if self.values.get(name) == Some(&value) {
                continue;
            }
            match ask(server, &["CONFIG", "SET", name, &value])? {
                Ok(()) => {
                    self.values.insert(name, value);
                }
                Err(reason) if reason.contains(AT_START_ONLY) => {
                    needs_restart.insert(name.to_owned());
                }
                Err(reason) => refused.push(format!("{name}: {reason}")),
            }
        }
        Ok(())
    }

    fn set_sentinel(
        &mut self,
        mounted: &Mounted,
        sentinel: &mut Client,
        refused: &mut Vec<String>,
    ) -> Result<(), String> {
        refused.extend(Sentinels::read(&mounted.facts).refused);
        for (name, value) in sentinel_values(mounted) {
            // Nothing is what a sentinel has that was never told of a script; it may refuse to be told.
            let known = self.sentinel.get(&name).map(String::as_str).unwrap_or_default();
            if known == value {
                continue;
            }
            let mut words = vec!["SENTINEL", "SET", &mounted.facts.name, &name];
            words.extend(value.split(' '));
            match ask(sentinel, &words)? {
                Ok(()) => {
                    self.sentinel.insert(name, value);
                }
                Err(reason) => refused.push(format!("sentinel {name}: {reason}")),
            }
        }
        Ok(())
    }
}

/// What a sentinel of the group is to have.
fn sentinel_values(mounted: &Mounted) -> BTreeMap<String, String> {
    let mut values = Sentinels::read(&mounted.facts).values();
    values.insert("quorum".to_owned(), mounted.facts.quorum.max(1).to_string());
    values
}

/// Asks, and tells what the server refuses apart from what happens to the connection.
fn ask(client: &mut Client, words: &[&str]) -> Result<Result<(), String>, String> {
    let answer = client.call(words).map_err(|error| error.to_string())?;
    Ok(refusal(&answer))
}

/// What has changed since the start that no command changes.
fn at_start_only(started: &Mounted, now: &Mounted, is_witness: bool) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (name, is_same) in [
        ("port", started.facts.port == now.facts.port),
        ("tls", started.facts.tls == now.facts.tls),
        ("sentinel monitor", started.facts.name == now.facts.name),
    ] {
        if !is_same {
            names.insert(name.to_owned());
        }
    }
    let lines = |mounted: &Mounted| -> BTreeSet<String> {
        let lines = mounted.settings.lines().map(str::trim).filter(|line| !line.is_empty());
        let lines = lines.filter(|line| !line.starts_with('#'));
        // Those are no settings that have a value.
        let is_other = |line: &&str| {
            let name = line.split_whitespace().next().unwrap_or_default();
            is_witness && written::applies_to_witness(line)
                || ["rename-command", "loadmodule", "include"]
                    .iter()
                    .any(|one| one.eq_ignore_ascii_case(name))
        };
        lines.filter(is_other).map(str::to_owned).collect()
    };
    let (before, after) = (lines(started), lines(now));
    let changed = before.symmetric_difference(&after);
    names.extend(changed.filter_map(|line| line.split_whitespace().next()).map(str::to_lowercase));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_no_command_changes_needs_a_restart() {
        let mounted = |settings: &str, port| {
            let mut mounted = Mounted { settings: settings.to_owned(), ..Mounted::default() };
            mounted.facts.port = port;
            mounted
        };
        let before = mounted("maxmemory 1\nrename-command KEYS \"\"\n", 1);
        let changed = |settings, port| {
            let names = at_start_only(&before, &mounted(settings, port), false);
            names.into_iter().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(changed("rename-command KEYS \"\"\nhz 5\n# include x", 1), "");
        assert_eq!(changed("Rename-Command KEYS x", 2), "port rename-command");
    }
}
