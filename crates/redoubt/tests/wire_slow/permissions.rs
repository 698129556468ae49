//! Runs every command through every execution path as a restricted user. The outcome must be that of a direct request.
//!
//! Requests are generated from the command table. Each is sent by a user that may run no command, and by a user that
//! may run most commands on `app:*`: once with only such names, and once with a forbidden name in each position. The
//! node that finally runs a forwarded request grants these users everything, or does not have them, so only the
//! forwarded rules can deny it.

use crate::support::cluster::cluster_with;
use crate::support::endpoint::open_endpoint;
use crate::support::failover::pose_as_sentinel;
use crate::support::forward_rights::{forwarding_replica_of, link_up, login, replica_of};
use crate::support::server::{Client, Server, ask, request, wait_until};
use resp::value::Value;
use spec::{Arg, ArgKind, Channels, CommandSpec, Flag, Group};
use std::net::{TcpListener, TcpStream};

const USERS: [(&str, &str); 2] = [
    ("none", "~app:* &app:* -@all +multi +exec +eval"),
    ("app", "~app:* &app:* +@all -@admin -@dangerous +sort +sort_ro"),
];
/// The slot of the hash tag `{foo}`, which all keys have, belongs to the third node of a test cluster.
const OWNER: usize = 2;
const SCRIPT: &str = "return redis.pcall(unpack(ARGV))";

/// A generated request.
struct Case {
    /// An index into [`USERS`].
    user: usize,
    /// The command's name in ACL rules.
    name: String,
    spec: &'static CommandSpec,
    words: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wrapper {
    None,
    Multi,
    Script,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Denied,
    /// The command cannot be used in this way, whatever the user's permissions.
    Unavailable,
    Ran(Value),
}

/// Builds the arguments of a request.
struct Generator {
    words: Vec<String>,
    /// The positions of keys, key patterns and channels.
    names: Vec<usize>,
    has_channels: bool,
    port: u16,
}

impl Generator {
    fn add(&mut self, arg: &Arg) {
        self.words.extend(arg.token.map(str::to_owned));
        let word = match arg.kind {
            ArgKind::Word => return,
            ArgKind::OneOf(choices) => return self.add(&choices[0]),
            ArgKind::Block(args) => return self.add_all(args, None),
            _ if self.is_name(arg) => {
                self.names.push(self.words.len());
                String::new()
            }
            // This cursor selects a slot, like a key.
            _ if arg.name == "cursor" && self.words[0] == "clusterscan" => "0-{foo}-0".to_owned(),
            _ if ["host", "ip"].contains(&arg.name) => "127.0.0.1".to_owned(),
            _ if arg.name.ends_with("port") => self.port.to_string(),
            ArgKind::Double if arg.name == "timeout" => "0.001".to_owned(),
            _ => "1".to_owned(),
        };
        self.words.push(word);
    }

    /// Adds the required arguments, and the optional one at index `extra`.
    fn add_all(&mut self, args: &[Arg], extra: Option<usize>) {
        for (at, arg) in args.iter().enumerate() {
            if !arg.optional || extra == Some(at) || arg.name.ends_with("port") {
                self.add(arg);
            }
        }
    }

    fn is_name(&self, arg: &Arg) -> bool {
        matches!(arg.kind, ArgKind::Key | ArgKind::Pattern)
            || self.has_channels && arg.name.contains("channel")
    }
}

/// Returns all cases. Any address in the arguments is that of `listener`.
fn cases(listener: &TcpListener) -> Vec<Case> {
    let mut rows = Vec::new();
    for command in commands::all() {
        let name = command.spec.name;
        if command.subcommands.is_empty() || !command.spec.args.is_empty() {
            rows.push((name.to_owned(), &command.spec));
        }
        let subcommands = command.subcommands.iter();
        rows.extend(subcommands.map(|sub| (format!("{name}|{}", sub.spec.name), &sub.spec)));
    }
    let mut cases = Vec::new();
    for (name, spec) in rows {
        let generate = |extra| {
            let mut generator = Generator {
                words: name.split('|').map(str::to_owned).collect(),
                names: Vec::new(),
                has_channels: spec.channels != Channels::None,
                port: listener.local_addr().unwrap().port(),
            };
            generator.add_all(spec.args, extra);
            generator
        };
        let shortest = generate(None);
        let longer = (0..spec.args.len()).map(|at| generate(Some(at)));
        let longer: Vec<_> =
            longer.filter(|form| form.names.len() > shortest.names.len()).collect();
        for Generator { words, names, .. } in [shortest].into_iter().chain(longer) {
            let forbidden = names.iter().map(|at| (1, Some(*at)));
            for (user, forbidden) in [(0, None), (1, None)].into_iter().chain(forbidden) {
                let mut words = words.clone();
                for &at in &names {
                    let prefix = if forbidden == Some(at) { "secret" } else { "app" };
                    // SORT reads other keys only if its pattern has an asterisk.
                    words[at] = format!("{prefix}:{{foo}}:{}:{at}*", cases.len());
                }
                cases.push(Case { user, name: name.clone(), spec, words });
            }
        }
    }
    cases
}

impl Case {
    fn has(&self, flag: Flag) -> bool {
        self.spec.flag_set().has(flag)
    }

    /// Returns whether the command operates on keys and does not change the connection state.
    fn is_for_data(&self) -> bool {
        !self.spec.keys.is_empty() && self.name != "watch" && self.spec.group != Group::PubSub
    }

    /// Sends the request. Returns `None` if the connection closes.
    fn send(&self, client: &mut Client<TcpStream>, wrapper: Wrapper) -> Option<Value> {
        let mut call = |words: &[&str]| {
            std::io::Write::write_all(&mut client.stream, &request(words)).ok()?;
            client.try_reply().unwrap()
        };
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        match wrapper {
            Wrapper::None => call(&words),
            Wrapper::Script => call(&[&["eval", SCRIPT, "1", "app:{foo}"], &words[..]].concat()),
            Wrapper::Multi => {
                call(&["multi"])?;
                let queued = call(&words)?;
                if !queued.is_status("QUEUED") {
                    // Ends the aborted transaction.
                    return if queued.is_error() {
                        call(&["exec"]).and(Some(queued))
                    } else {
                        Some(queued)
                    };
                }
                match call(&["exec"])? {
                    Value::Array(mut replies) => replies.pop(),
                    error => Some(error),
                }
            }
        }
    }

    /// Returns whether the manual or the command's flags exclude it from this execution path.
    fn may_be_unavailable(&self, wrapper: Wrapper, is_forwarded: bool) -> bool {
        let is_local = ["watch", "clusterscan", "himport|set"].contains(&&*self.name)
            || self.has(Flag::RepliesByPush);
        match wrapper {
            Wrapper::None => is_forwarded && (is_local || self.has(Flag::Blocking)),
            Wrapper::Multi => self.has(Flag::NoMulti) || is_forwarded && is_local,
            Wrapper::Script => self.has(Flag::NoScript),
        }
    }
}

fn classify(reply: Value) -> Outcome {
    let text = reply.as_error().unwrap_or_default().into_owned();
    let has = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
    if has(&["NOPERM", "ACL failure in script", "insufficient ACL permissions"]) {
        Outcome::Denied
    } else if has(&["not allowed from script", "inside a transaction", "MOVED ", "READONLY "]) {
        Outcome::Unavailable
    } else {
        Outcome::Ran(reply)
    }
}

/// One connection per user to a port.
struct Clients(u16, [Option<Client<TcpStream>>; 2]);

impl Clients {
    fn run(&mut self, case: &Case, wrapper: Wrapper) -> Option<Outcome> {
        let entry = &mut self.1[case.user];
        let client = entry.get_or_insert_with(|| {
            let mut client = Client::connect("127.0.0.1", self.0);
            assert_eq!(ask(&mut client, &format!("auth {} pw", USERS[case.user].0)), "OK");
            client
        });
        let outcome = case.send(client, wrapper).map(classify);
        let is_unchanged = case.is_for_data() || wrapper == Wrapper::Script;
        if !outcome.as_ref().is_some_and(|outcome| is_unchanged || *outcome == Outcome::Denied) {
            *entry = None;
        }
        outcome
    }
}

fn define_users(server: &Server, instead: Option<&str>) {
    for (name, rules) in USERS {
        let line = format!("acl setuser {name} reset on >pw {}", instead.unwrap_or(rules));
        assert_eq!(ask(&mut server.connect(), &line), "OK");
    }
}

/// Checks that no forbidden key was written, and deletes all keys.
fn reset_data(server: &Server) {
    let mut admin = server.connect();
    assert_eq!(ask(&mut admin, "keys secret:*"), "Array([])");
    assert_eq!(ask(&mut admin, "flushall"), "OK");
}

/// Returns the outcomes of direct requests.
fn direct(server: &Server, cases: &[Case]) -> Vec<Outcome> {
    define_users(server, None);
    let mut clients = Clients(server.port, [None, None]);
    let outcomes: Vec<_> =
        cases.iter().map(|case| clients.run(case, Wrapper::None).unwrap()).collect();
    for (case, outcome) in cases.iter().zip(&outcomes) {
        let is_granted = case.has(Flag::NoAuth) || ["multi", "exec", "eval"].contains(&&*case.name);
        let has_secret = case.is_for_data()
            && !case.has(Flag::RunsScript)
            && !case.name.ends_with("scan")
            && case.words.iter().any(|word| word.starts_with("secret:"));
        if case.user == 0 && !is_granted || has_secret {
            assert_eq!(*outcome, Outcome::Denied, "{:?}", case.words);
        }
    }
    let ran = outcomes.iter().filter(|outcome| matches!(outcome, Outcome::Ran(_))).count();
    assert!(ran > 250, "only {ran} requests were allowed");
    reset_data(server);
    outcomes
}

/// Sends all cases in each wrapper through `run`, and compares the outcomes with the direct ones. `run` receives `None` after each
/// wrapper, and returns `None` for a case that it cannot send.
fn compare(
    cases: &[Case],
    expected: &[Outcome],
    is_forwarded: bool,
    mut run: impl FnMut(Option<(&Case, &Outcome)>, Wrapper) -> Option<Outcome>,
) {
    let mut differences = Vec::new();
    for wrapper in [Wrapper::None, Wrapper::Multi, Wrapper::Script] {
        for (case, expected) in cases.iter().zip(expected) {
            let Some(found) = run(Some((case, expected)), wrapper) else { continue };
            // Scripts convert replies, and replies without keys describe the node or the connection. XADD returns the time.
            let compares_replies =
                case.is_for_data() && wrapper != Wrapper::Script && case.name != "xadd";
            let is_equal = match (&found, expected) {
                (Outcome::Unavailable, _) => case.may_be_unavailable(wrapper, is_forwarded),
                (Outcome::Ran(_), Outcome::Ran(_)) if !compares_replies => true,
                _ => found == *expected,
            };
            if !is_equal {
                let user = USERS[case.user].0;
                let words = case.words.join(" ");
                differences
                    .push(format!("{user}, {wrapper:?}, {words}: {found:?}, not {expected:?}"));
            }
        }
        run(None, wrapper);
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Runs [`compare`] with clients of `front` and the data on `back`.
fn compare_at(front: &Server, back: &Server, cases: &[Case], expected: &[Outcome]) {
    let mut clients = Clients(front.port, [None, None]);
    compare(cases, expected, front.port != back.port, |case, wrapper| {
        let Some((case, _)) = case else {
            reset_data(back);
            return None;
        };
        Some(clients.run(case, wrapper).unwrap_or_else(|| panic!("{:?}: no reply", case.words)))
    });
}

#[test]
fn transactions_scripts_and_replicas_have_the_rights_of_a_direct_request() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let primary = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let cases = cases(&listener);
    let expected = direct(&primary, &cases);
    compare_at(&primary, &primary, &cases, &expected);

    let replica = forwarding_replica_of(&primary);
    define_users(&replica, None);
    define_users(&primary, Some("~* &* +@all"));
    compare_at(&replica, &primary, &cases, &expected);
}

#[test]
fn a_cluster_forwards_with_the_rights_of_a_direct_request() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let nodes = cluster_with(&["--cluster-forward", "yes"]);
    let front = &nodes[1].server;
    let owner = &nodes[OWNER].server;
    let cases = cases(&listener);
    let expected = direct(owner, &cases);
    assert_eq!(nodes[OWNER].ask("acl deluser none app"), "Integer(2)");
    define_users(front, None);
    compare_at(front, owner, &cases, &expected);
}

/// The other nodes do not have the users, and would allow everything.
#[test]
fn the_endpoint_forwards_and_merges_with_the_rights_of_a_direct_request() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let nodes = cluster_with(&[]);
    let single = Server::start(&[]);
    let mut cases = cases(&listener);
    // Every second request has each of its keys in another slot.
    for case in cases.iter_mut().step_by(2) {
        for (at, word) in case.words.iter_mut().enumerate() {
            *word = word.replace("{foo}", &format!("{{{at}}}"));
        }
    }
    let expected = direct(&single, &cases);
    define_users(&nodes[3].server, None);
    let mut clients = Clients(open_endpoint(&nodes[3].server), [None, None]);
    // These errors are reported before the permissions for a pattern of SORT are checked.
    let needs_hash_tag = |reply: &Value| {
        let text = reply.as_error().unwrap_or_default();
        text.contains("denied in Cluster mode") || text.contains("script was rolled back")
    };
    for wrapper in [Wrapper::None, Wrapper::Multi, Wrapper::Script] {
        for (case, expected) in cases.iter().zip(&expected) {
            let found =
                clients.run(case, wrapper).unwrap_or_else(|| panic!("{:?}: no reply", case.words));
            let is_equal = match found {
                Outcome::Unavailable => wrapper != Wrapper::None,
                Outcome::Ran(ref reply) if needs_hash_tag(reply) => true,
                _ => (found == Outcome::Denied) == (*expected == Outcome::Denied),
            };
            assert!(is_equal, "{wrapper:?}, {:?}: {found:?}, not {expected:?}", case.words);
        }
        nodes[..3].iter().for_each(|node| reset_data(&node.server));
    }
    // A command on copies does not reveal more than the user could read.
    nodes[3].ok("acl setuser none +sintercard");
    assert!(
        ask(&mut Client::connect("127.0.0.1", clients.0), "sintercard 2 app:a app:b")
            .starts_with("Integer")
    );
    let mut client = Client::connect("127.0.0.1", clients.0);
    ask(&mut client, "auth none pw");
    assert!(ask(&mut client, "sintercard 2 app:a app:b").starts_with("NOPERM"));
}

#[test]
fn a_switchover_forwards_with_the_rights_of_a_direct_request() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let first = Server::start(&["--repl-diskless-sync-delay", "0"]);
    let cases = cases(&listener);
    let expected = direct(&first, &cases);
    let second = replica_of(&first, &[]);
    let _sentinel = pose_as_sentinel(&first);
    define_users(&first, None);
    define_users(&second, Some("~* &* +@all"));
    switch_over(&first);
    let primary = &second;
    let mut clients = Clients(first.port, [None, None]);
    compare(&cases, &expected, true, |case, wrapper| {
        let Some((case, expected)) = case else {
            reset_data(primary);
            let offset = primary.info("master_repl_offset");
            first.wait_for_info_that("master_repl_offset", |own| own >= offset);
            return None;
        };
        // Such a client waits until Sentinel disconnects it.
        let blocks = case.has(Flag::Blocking) && case.has(Flag::Write) && wrapper == Wrapper::None;
        if blocks && *expected != Outcome::Denied {
            return None;
        }
        Some(clients.run(case, wrapper).unwrap_or(Outcome::Unavailable))
    });
}

fn switch_over(primary: &Server) {
    let mut admin = primary.connect();
    wait_until(|| ask(&mut admin, "failover") == "OK", || "FAILOVER is rejected".to_owned());
    let is_over =
        || ask(&mut admin, "info replication").contains("master_failover_state:no-failover");
    wait_until(is_over, || "the switchover does not end".to_owned());
    link_up(primary);
}

#[test]
fn no_internal_command_lifts_a_restriction() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let nodes = cluster_with(&[]);
    let owner = &nodes[OWNER];
    let cases = cases(&listener);
    let expected = direct(&owner.server, &cases);
    let source = nodes[1].ask("cluster myid");
    // PFSELFTEST only computes, for too long in a debug build.
    let is_internal =
        |case: &&Case| case.spec.internal && case.user == 0 && case.name != "pfselftest";
    for internal in cases.iter().filter(is_internal) {
        for (user, (name, _)) in USERS.into_iter().enumerate() {
            owner.ok(&format!("acl setuser {name} +{}", internal.name));
            let mut client = login(&owner.server, name);
            let slot = 6000 + user;
            let valid = match &*internal.name {
                "cluster|receiveslots" => {
                    Some(format!("cluster receiveslots {slot:040} {source} {slot} {slot}"))
                }
                "client|restrict" => Some("client restrict ~* &* +@all".to_owned()),
                "replconf" => Some("replconf capa psync2".to_owned()),
                _ => None,
            };
            let reply = ask(&mut client, valid.as_ref().unwrap_or(&internal.words.join(" ")));
            assert!(valid.is_none() || reply == "OK", "{valid:?}: {reply}");
            define_users(&owner.server, None);
            let denied = cases.iter().zip(&expected);
            let denied =
                denied.filter(|(case, direct)| case.user == user && **direct == Outcome::Denied);
            // A connection between voters is closed by any command.
            let wanted = (internal.name != "lossless|peer").then_some(Outcome::Denied);
            for (case, _) in denied {
                let found = case.send(&mut client, Wrapper::None).map(classify);
                assert_eq!(found, wanted, "{:?} after {}", case.words, internal.name);
            }
        }
    }
    reset_data(&owner.server);
}
