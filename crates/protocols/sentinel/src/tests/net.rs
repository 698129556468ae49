//! A simulated network for the scenario tests: minimal mock servers, real sentinel state machines, 1 ms of latency per
//! message, and fault injection.

use crate::{
    Action, ClientId, Config, Line, LinkId, Options, Reply, ScriptEnd, Sentinel, ServerInfo,
    SwitchoverStatus,
};
use base::random::Random;
use base::{HostPort, Millis, RunId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// The default latency of a message.
const LATENCY_MS: u64 = 1;
pub const SENTINEL_PORT: u16 = 26_000;

/// A mock server.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each can be the case with any other")]
pub struct Server {
    pub alive: bool,
    pub paused: bool,
    /// The server is loading its data and serves only INFO.
    pub loads: bool,
    pub run_id: RunId,
    pub uptime_seconds: u64,
    /// The port of the server's primary, or `None` for a primary.
    pub follows: Option<u16>,
    pub offset: u64,
    pub keys: u64,
    pub priority: u64,
    /// The time from which the link to the primary is reported as up.
    pub synced_at: Millis,
    /// The link to the primary has not been up since the server started.
    pub never_linked: bool,
    /// Its primary does not list it.
    pub refuses_sync: bool,
    /// The reported downtime of the link in seconds, if it has been up before.
    pub link_down_for: u64,
    /// The replication ID.
    pub replid: RunId,
    /// The secondary replication ID, and the first offset that is not shared with it.
    pub second: Option<(RunId, u64)>,
    /// The group ID and epoch, which a Redoubt server reports.
    pub identity: Option<(RunId, u64)>,
    /// How long a synchronisation with a new primary takes.
    pub sync_ms: u64,
    /// The server supports FAILOVER.
    pub supports_switchover: bool,
    /// The hostname that the server announces. Its primary also lists it under its IP address, which it used before.
    pub announces: Option<&'static str>,
    /// The lines of INFO that describe the disk.
    pub disk: &'static str,
    subscribers: Vec<(usize, LinkId)>,
}

/// A sentinel with its disk and its recorded events.
pub struct Node {
    pub machine: Sentinel,
    pub alive: bool,
    pub paused: bool,
    pub disk: Vec<Line>,
    pub disk_fails: bool,
    pub events: Vec<(Millis, String)>,
    /// The scripts that the sentinel called, with their arguments.
    pub scripts: Vec<String>,
    links: BTreeMap<LinkId, HostPort>,
}

enum Delivery {
    Connected(usize, LinkId),
    Closed(usize, LinkId),
    Refused(usize, LinkId),
    Reply(usize, LinkId, Reply),
    ToServer(u16, usize, LinkId, Vec<Vec<u8>>),
    ToSentinel(usize, usize, LinkId, Vec<Vec<u8>>),
}

pub struct Net {
    pub now: Millis,
    pub nodes: Vec<Node>,
    pub servers: BTreeMap<u16, Server>,
    pub random: Random,
    pub latency_ms: u64,
    /// The partitioned pairs: two sentinels, or a sentinel and a server port + 1000.
    pub cut: BTreeSet<(usize, usize)>,
    /// The hostnames of the only simulated host.
    pub names: BTreeSet<&'static str>,
    /// The peak number of replicas that synced concurrently.
    pub syncing_max: usize,
    /// The port of each server that received CLIENT KILL, and whether all sentinels reported another primary by then.
    pub kills: Vec<(u16, bool)>,
    /// The password that sentinels require for hello messages and votes.
    pub password: Option<Vec<u8>>,
    /// The links between sentinels on which the password was sent.
    pub authenticated: BTreeSet<(usize, LinkId)>,
    /// The number of AUTH commands that sentinels have received.
    pub auth_requests: usize,
    queue: BTreeMap<(Millis, u64), Delivery>,
    /// The requests that each frozen server has not read yet.
    frozen: BTreeMap<u16, Vec<Delivery>>,
    callers: BTreeMap<u64, (usize, LinkId)>,
    sequence: u64,
}

impl Net {
    /// Creates `sentinels` sentinels that monitor a primary on port 1 with replicas on ports 2, 3, ...
    pub fn new(seed: u64, sentinels: usize, replicas: u16, extra: &str) -> Net {
        let mut random = Random::from_seed(seed);
        let mut servers = BTreeMap::new();
        let replid = RunId::generate(&mut random);
        for port in 1..=replicas + 1 {
            servers.insert(port, server(&mut random, replid, (port != 1).then_some(1)));
        }
        let mut net = Net {
            now: Millis(1_000),
            nodes: Vec::new(),
            servers,
            random,
            latency_ms: LATENCY_MS,
            cut: BTreeSet::new(),
            names: BTreeSet::from(["localhost", "vm"]),
            syncing_max: 0,
            kills: Vec::new(),
            password: None,
            authenticated: BTreeSet::new(),
            auth_requests: 0,
            queue: BTreeMap::new(),
            frozen: BTreeMap::new(),
            callers: BTreeMap::new(),
            sequence: 0,
        };
        let text = format!("{}\n{extra}", first_text(sentinels));
        for _ in 0..sentinels {
            net.add_sentinel(&lines(&text));
        }
        net
    }

    pub fn add_sentinel(&mut self, lines: &[Line]) {
        let machine = self.machine(lines, self.nodes.len());
        self.nodes.push(Node {
            machine,
            alive: true,
            paused: false,
            disk: Vec::new(),
            disk_fails: false,
            events: Vec::new(),
            scripts: Vec::new(),
            links: BTreeMap::new(),
        });
        self.perform(self.nodes.len() - 1);
    }

    fn machine(&mut self, lines: &[Line], index: usize) -> Sentinel {
        let port = SENTINEL_PORT + u16::try_from(index).unwrap();
        let config = Config::parse(lines).unwrap();
        let options = Options { config, port, ..Options::default() };
        Sentinel::new(options, Random::from_seed(self.random.next_u64()), self.now)
    }

    /// Kills a server: connections to it break at once.
    pub fn kill(&mut self, port: u16) {
        let server = self.servers.get_mut(&port).unwrap();
        server.alive = false;
        server.subscribers.clear();
        self.break_links(port);
    }

    /// Starts a killed server again with another run id.
    pub fn restart(&mut self, port: u16) {
        let run_id = RunId::generate(&mut self.random);
        let server = self.servers.get_mut(&port).unwrap();
        server.alive = true;
        server.run_id = run_id;
    }

    pub fn kill_sentinel(&mut self, index: usize) {
        self.nodes[index].alive = false;
        self.break_links(SENTINEL_PORT + u16::try_from(index).unwrap());
    }

    /// Starts a killed sentinel from its disk.
    pub fn restart_sentinel(&mut self, index: usize) {
        let disk = self.nodes[index].disk.clone();
        self.nodes[index].machine = self.machine(&disk, index);
        self.nodes[index].links.clear();
        self.nodes[index].alive = true;
        self.perform(index);
    }

    /// Restarts a sentinel with only `lines` as its state, as after a disk replacement.
    pub fn replace_sentinel(&mut self, index: usize, lines: &[Line]) {
        self.kill_sentinel(index);
        self.nodes[index].disk = lines.to_vec();
        self.restart_sentinel(index);
    }

    /// Closes every connection to a port from the other end.
    pub fn break_links(&mut self, port: u16) {
        for index in 0..self.nodes.len() {
            let links = &self.nodes[index].links;
            let broken: Vec<LinkId> =
                links.iter().filter(|(_, at)| at.port == port).map(|(&link, _)| link).collect();
            for link in broken {
                self.deliver(Delivery::Closed(index, link));
            }
        }
    }

    /// Stops a server. Unlike a paused one, it serves its requests after [`Net::thaw`].
    pub fn freeze(&mut self, port: u16) {
        self.frozen.insert(port, Vec::new());
    }

    pub fn thaw(&mut self, port: u16) {
        for request in self.frozen.remove(&port).unwrap() {
            self.arrive(request);
        }
    }

    /// Sends a client command to a sentinel.
    pub fn order(&mut self, index: usize, line: &str) {
        let words: Vec<_> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let state = ServerInfo::default();
        self.nodes[index].machine.handle_command(self.now, ClientId(0), &words, &state);
        self.perform(index);
    }

    /// Notifies an embedded sentinel that its server is about to shut down.
    pub fn switch_over(&mut self, index: usize, server: RunId) -> SwitchoverStatus {
        let status = self.nodes[index].machine.switch_over(server, self.now);
        self.perform(index);
        status
    }

    /// Simulates a user's FAILOVER on the server on port 1, and notifies its embedded sentinel.
    pub fn switched_over(&mut self, index: usize, failover_target: u16) {
        self.servers.get_mut(&failover_target).unwrap().follows = None;
        let server = self.servers.get_mut(&1).unwrap();
        server.follows = Some(failover_target);
        let run_id = server.run_id;
        let failover_target = HostPort::new("127.0.0.1", failover_target);
        self.nodes[index].machine.handle_switchover(run_id, failover_target, self.now);
        self.perform(index);
    }

    /// Advances the time by `span` milliseconds.
    pub fn run(&mut self, span: u64) {
        self.run_until(span, |_| false);
    }

    /// Advances the time until `done` holds, by at most `span` milliseconds. Returns whether `done` was reached.
    pub fn run_until(&mut self, span: u64, done: impl Fn(&Net) -> bool) -> bool {
        let end = self.now + Millis(span);
        while !done(self) {
            let timers = self.nodes.iter().filter(|node| node.alive && !node.paused);
            let timers = timers.filter_map(|node| node.machine.poll_timeout());
            let queued = self.queue.keys().next().map(|key| key.0);
            let Some(next) = timers.chain(queued).min().filter(|&next| next <= end) else {
                self.now = end;
                return done(self);
            };
            let next = next.max(self.now);
            self.now = next;
            while let Some(entry) = self.queue.first_entry().filter(|e| e.key().0 <= next) {
                let delivery = entry.remove();
                self.arrive(delivery);
            }
            for index in 0..self.nodes.len() {
                let node = &mut self.nodes[index];
                let due = node.machine.poll_timeout().is_some_and(|at| at <= next);
                if node.alive && !node.paused && due {
                    node.machine.handle_timeout(next);
                    self.perform(index);
                }
            }
        }
        true
    }

    fn deliver(&mut self, delivery: Delivery) {
        self.sequence += 1;
        self.queue.insert((self.now + Millis(self.latency_ms), self.sequence), delivery);
    }

    fn reaches(&self, index: usize, port: u16) -> bool {
        let other = port.checked_sub(SENTINEL_PORT).map_or(usize::from(port) + 1000, usize::from);
        !self.cut.contains(&(index, other)) && !self.cut.contains(&(other, index))
    }

    fn perform(&mut self, index: usize) {
        while let Some(action) = self.nodes[index].machine.poll_action() {
            match action {
                Action::Persist(_) if self.nodes[index].disk_fails => {
                    self.nodes[index].machine.handle_persist_failed(self.now);
                }
                Action::Persist(state) => self.nodes[index].disk = state.lines,
                Action::Connect { link, address } => self.connect(index, link, address),
                Action::Resolve(host) => {
                    let is_known = self.names.contains(host.to_lowercase().as_str());
                    let number = is_known.then(|| [127, 0, 0, 1].into());
                    self.nodes[index].machine.handle_resolved(self.now, &host, number);
                }
                Action::Send { link, command } => self.send(index, link, command),
                Action::Disconnect(link) => {
                    self.nodes[index].links.remove(&link);
                }
                Action::Reply { client, reply, .. } => {
                    if let Some((caller, link)) = self.callers.remove(&client.0) {
                        self.deliver(Delivery::Reply(caller, link, reply));
                    }
                }
                Action::Announce(event) => {
                    let text = format!("{} {}", event.name, event.text);
                    self.nodes[index].events.push((self.now, text));
                }
                Action::Log(..) | Action::KillScript(_) => {}
                Action::RunScript(script, words) => {
                    let words = words.iter().map(|word| String::from_utf8_lossy(word).into_owned());
                    self.nodes[index].scripts.push(words.collect::<Vec<_>>().join(" "));
                    let end = ScriptEnd { code: 0, signal: 0 };
                    self.nodes[index].machine.handle_script_ended(self.now, script, end);
                }
                Action::Crash => self.kill_sentinel(index),
            }
        }
    }

    fn connect(&mut self, index: usize, link: LinkId, address: HostPort) {
        let port = address.port;
        let listens = match port.checked_sub(SENTINEL_PORT) {
            Some(other) => self.nodes.get(usize::from(other)).is_some_and(|node| node.alive),
            None => self.servers.get(&port).is_some_and(|server| server.alive),
        };
        if listens && self.reaches(index, port) {
            self.nodes[index].links.insert(link, address);
            self.deliver(Delivery::Connected(index, link));
        } else if !listens {
            self.deliver(Delivery::Refused(index, link));
        }
    }

    fn send(&mut self, index: usize, link: LinkId, command: Vec<Vec<u8>>) {
        let Some(address) = self.nodes[index].links.get(&link) else { return };
        let port = address.port;
        match port.checked_sub(SENTINEL_PORT) {
            Some(other) => {
                self.deliver(Delivery::ToSentinel(usize::from(other), index, link, command));
            }
            None => self.deliver(Delivery::ToServer(port, index, link, command)),
        }
    }

    fn arrive(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Connected(index, link) => {
                if self.nodes[index].alive {
                    self.nodes[index].machine.handle_connected(self.now, link, "127.0.0.1");
                    self.perform(index);
                }
            }
            Delivery::Closed(index, link) => {
                self.nodes[index].links.remove(&link);
                if self.nodes[index].alive {
                    self.nodes[index].machine.handle_closed(self.now, link);
                    self.perform(index);
                }
            }
            Delivery::Refused(index, link) => {
                if self.nodes[index].alive {
                    self.nodes[index].machine.handle_refused(self.now, link);
                    self.perform(index);
                }
            }
            Delivery::Reply(index, link, reply) => {
                let Some(at) = self.nodes[index].links.get(&link) else { return };
                if self.nodes[index].alive && self.reaches(index, at.port) {
                    self.nodes[index].machine.handle_reply(self.now, link, &reply);
                    self.perform(index);
                }
            }
            Delivery::ToServer(port, ..) if self.frozen.contains_key(&port) => {
                self.frozen.entry(port).or_default().push(delivery);
            }
            Delivery::ToServer(port, index, link, command) => {
                if self.reaches(index, port) {
                    self.serve(port, index, link, &command);
                }
            }
            Delivery::ToSentinel(index, caller, link, command) => {
                let port = SENTINEL_PORT + u16::try_from(index).unwrap();
                if !self.nodes[index].alive || !self.reaches(caller, port) {
                    return;
                }
                self.serve_sentinel(index, caller, link, &command);
            }
        }
    }

    fn serve_sentinel(&mut self, index: usize, caller: usize, link: LinkId, command: &[Vec<u8>]) {
        let is_trusted = self.password.is_none() || self.authenticated.contains(&(caller, link));
        if command[0] == b"AUTH" {
            self.auth_requests += 1;
            if command.last() == self.password.as_ref() {
                self.authenticated.insert((caller, link));
                return self.deliver(Delivery::Reply(caller, link, Reply::ok()));
            }
        } else if command[0] == b"PUBLISH" && !is_trusted {
            let refusal = Reply::Error("NOAUTH Authentication required.".to_owned());
            return self.deliver(Delivery::Reply(caller, link, refusal));
        }
        self.sequence += 1;
        self.callers.insert(self.sequence, (caller, link));
        let client = ClientId(self.sequence);
        let machine = &mut self.nodes[index].machine;
        match command.last_chunk() {
            Some(args) if !is_trusted && command[1] == b"is-master-down-by-addr" => {
                machine.handle_unverified_vote(client, args);
            }
            _ => machine.handle_command(self.now, client, command, &ServerInfo::default()),
        }
        self.perform(index);
    }

    fn serve(&mut self, port: u16, index: usize, link: LinkId, command: &[Vec<u8>]) {
        let info = self.info(port);
        let now = self.now;
        if command.get(1).is_some_and(|word| word == b"KILL") {
            let is_known = self.moved_from(port);
            self.kills.push((port, is_known));
        }
        let target = command.get(3).and_then(|word| std::str::from_utf8(word).ok()?.parse().ok());
        let is_target_syncing = target
            .and_then(|target| self.servers.get(&target))
            .is_some_and(|target| target.synced_at > self.now);
        let server = self.servers.get_mut(&port).unwrap();
        if !server.alive || server.paused {
            return;
        }
        let reply = match command[0].as_slice() {
            b"FAILOVER" if server.supports_switchover && is_target_syncing => {
                Reply::Error("ERR FAILOVER target HOST and PORT is not a replica.".to_owned())
            }
            name if server.loads && name != b"INFO" => {
                Reply::Error("LOADING Redis is loading the dataset in memory".to_owned())
            }
            b"PING" if server.follows.is_none() && server.disk.contains("failing") => {
                Reply::Error("MISCONF Errors writing to the AOF file".to_owned())
            }
            b"PING" => Reply::Status("PONG".to_owned()),
            b"INFO" => Reply::bulk(info),
            b"SUBSCRIBE" => {
                server.subscribers.push((index, link));
                return;
            }
            b"PUBLISH" => {
                let message = Reply::Array(vec![
                    Reply::bulk("message"),
                    Reply::bulk(&command[1]),
                    Reply::bulk(&command[2]),
                ]);
                for (node, link) in server.subscribers.clone() {
                    self.deliver(Delivery::Reply(node, link, message.clone()));
                }
                Reply::Integer(1)
            }
            b"SLAVEOF" => {
                let port: Option<u16> = std::str::from_utf8(&command[2]).unwrap().parse().ok();
                if server.follows != port {
                    server.follows = port;
                    server.synced_at = now + Millis(server.sync_ms);
                }
                let synced = |s: &&Server| s.follows.is_some() && s.alive && s.synced_at > now;
                self.syncing_max =
                    self.syncing_max.max(self.servers.values().filter(synced).count());
                Reply::Status("QUEUED".to_owned())
            }
            b"FAILOVER" if server.supports_switchover && server.follows.is_some() => {
                Reply::Error("ERR FAILOVER is not valid when server is a replica.".to_owned())
            }
            b"FAILOVER" if server.supports_switchover => {
                let failover_target = std::str::from_utf8(&command[3]).unwrap().parse().unwrap();
                server.follows = Some(failover_target);
                let offset = server.offset;
                let failover_target = self.servers.get_mut(&failover_target).unwrap();
                (failover_target.follows, failover_target.offset) = (None, offset);
                Reply::ok()
            }
            b"FAILOVER" => Reply::Error("ERR unknown command 'FAILOVER'".to_owned()),
            _ => Reply::ok(),
        };
        self.deliver(Delivery::Reply(index, link, reply));
    }

    fn info(&self, port: u16) -> String {
        let server = &self.servers[&port];
        let mut text =
            format!("run_id:{}\r\nslave_priority:{}\r\n", server.run_id, server.priority);
        text += server.disk;
        let _ = write!(text, "loading:{}\r\n", u8::from(server.loads));
        if let Some(primary) = server.follows {
            let leader = self.servers.get(&primary);
            let up = leader.is_some_and(|s| s.alive && s.follows.is_none())
                && self.now >= server.synced_at
                && !server.never_linked;
            let status = if up { "up" } else { "down" };
            let _ = write!(
                text,
                "role:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:{primary}\r\n\
                 master_link_status:{status}\r\nslave_repl_offset:{}\r\n",
                server.offset
            );
            if !up {
                let since = server.link_down_for.to_string();
                let since = if server.never_linked { "-1" } else { &since };
                let _ = write!(text, "master_link_down_since_seconds:{since}\r\n");
            }
        } else {
            text += "role:master\r\n";
            let replicas = self.servers.iter().filter(|(_, s)| s.follows == Some(port) && s.alive);
            let replicas = replicas.filter(|(_, replica)| !replica.refuses_sync);
            for (index, (replica, _)) in replicas.enumerate() {
                let _ = write!(text, "slave{index}:ip=127.0.0.1,port={replica},state=online\r\n");
            }
            let named = self.servers.iter().filter_map(|(port, s)| Some((port, s.announces?)));
            for (index, (replica, name)) in named.enumerate() {
                let _ = write!(text, "slave9{index}:ip={name},port={replica},state=online\r\n");
            }
        }
        let _ = write!(
            text,
            "master_replid:{}\r\nmaster_repl_offset:{}\r\ndb0:keys={},expires=0\r\n",
            server.replid, server.offset, server.keys
        );
        let _ = write!(text, "uptime_in_seconds:{}\r\n", server.uptime_seconds);
        if let Some((group, epoch)) = server.identity {
            let _ = write!(text, "redoubt_group_id:{group}\r\nredoubt_epoch:{epoch}\r\n");
        }
        if let Some((replid, offset)) = server.second {
            let _ = write!(text, "master_replid2:{replid}\r\nsecond_repl_offset:{offset}\r\n");
        }
        text
    }

    /// Returns the port of the primary that a sentinel reports to clients.
    pub fn primary_seen_by(&self, index: usize) -> u16 {
        self.nodes[index].machine.primary_of("g").unwrap().0.port
    }

    /// Returns whether all live sentinels report the same primary, and it is not `old`.
    pub fn moved_from(&self, old: u16) -> bool {
        let living = (0..self.nodes.len()).filter(|&index| self.nodes[index].alive);
        let seen: BTreeSet<u16> = living.map(|index| self.primary_seen_by(index)).collect();
        seen.len() == 1 && !seen.contains(&old)
    }

    /// Counts the events that start with `text`, across all sentinels.
    pub fn count(&self, text: &str) -> usize {
        let events = self.nodes.iter().flat_map(|node| &node.events);
        events.filter(|(_, event)| event.starts_with(text)).count()
    }

    pub fn has(&self, index: usize, text: &str) -> bool {
        self.nodes[index].events.iter().any(|(_, event)| event == text)
    }
}

fn server(random: &mut Random, replid: RunId, follows: Option<u16>) -> Server {
    Server {
        alive: true,
        paused: false,
        loads: false,
        run_id: RunId::generate(random),
        uptime_seconds: 0,
        follows,
        offset: 100,
        keys: 10,
        priority: 100,
        synced_at: Millis(0),
        never_linked: false,
        refuses_sync: false,
        link_down_for: 1,
        replid,
        second: None,
        identity: None,
        sync_ms: 0,
        supports_switchover: true,
        disk: "",
        announces: None,
        subscribers: Vec::new(),
    }
}

/// Returns the initial configuration for a group with this many sentinels.
pub fn first_text(sentinels: usize) -> String {
    let quorum = sentinels / 2 + 1;
    format!(
        "sentinel monitor g 127.0.0.1 1 {quorum}\nsentinel down-after-milliseconds g 1000\n\
         sentinel failover-timeout g 10000"
    )
}

/// Splits configuration text into tokenized lines.
pub fn lines(text: &str) -> Vec<Line> {
    let line = |line: &str| line.split_whitespace().map(|w| w.as_bytes().to_vec()).collect();
    text.lines().filter(|line| !line.trim().is_empty()).map(line).collect()
}
