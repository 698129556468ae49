//! Files that servers and sentinels write: ACL files, redis.conf and sentinel.conf.
//!
//! In each case one program writes the file, the other starts from it and rewrites it, and the first starts again.
//! Redoubt and the peer each go first once.

use super::CaseContext;
use harness::failure::{During, Outcome, ensure};
use harness::node::{Node, START_MS};
use harness::process::Process;
use harness::program::Program;
use harness::setup::peers::Peer;
use harness::wait;
use harness::wire::{ValueExt, Wire};
use std::fs;
use std::path::Path;
use std::process::Command;

const USERS: [&str; 5] = [
    "app on >pw ~app:* %R~shared:* &news.* +@all -@dangerous -module|load",
    "reader on >pw >other ~* resetchannels +@read -keys +select|0 +config|get",
    "split on >pw +ping (~a* +get) (%W~b* &c +set +publish)",
    "odd on >pw ~\\[x\\]* ~#h +get",
    "disabled off >pw ~* +@all",
];

const USERS_OF_VALKEY: [&str; 3] = [
    "tenant on >pw ~* +@all db=1,2",
    "mixed on >pw ~* +@all db=1 (~a* +get db=0)",
    "none on >pw ~* &* +@all resetdbs",
];

/// Requests whose ACL DRYRUN result must be the same for every user.
const REQUESTS: &str = "get app:1,get shared:1,set shared:1 v,get a,set b v,get b,get [x]1,get #h,keys *,flushall,\
    flushdb,dbsize,select 0,select 1,select 3,swapdb 1 2,swapdb 0 1,publish news.1 m,publish c m,config get port,\
    config set port 1,ping,eval x 0,watch a,function flush,script flush";

const SETTINGS: [(&str, &str); 9] = [
    ("maxmemory", "104857600"),
    ("maxmemory-policy", "allkeys-lfu"),
    ("save", "900 1 300 10"),
    ("notify-keyspace-events", "xE"),
    ("masterauth", "a \"b\" #c"),
    ("timeout", "300"),
    ("hash-max-listpack-entries", "64"),
    ("latency-tracking-info-percentiles", "50 99.9"),
    ("acllog-max-len", "7"),
];

/// Users survive ACL SAVE and a start of the other program.
pub fn acl_files(context: &CaseContext) -> Outcome {
    in_both_directions(context, |programs, directory| {
        let file = directory.join("users.acl");
        fs::write(&file, "")?;
        servers(context, programs, directory, &format!("aclfile {}", file.display()))
    })
}

/// Users and settings survive CONFIG REWRITE and a start of the other program.
pub fn server_configuration(context: &CaseContext) -> Outcome {
    in_both_directions(context, |programs, directory| servers(context, programs, directory, ""))
}

/// Identity, groups, settings and users of a sentinel survive a start of the other program.
pub fn sentinel_configuration(context: &CaseContext) -> Outcome {
    let password = ["requirepass secret".to_owned()];
    let server = Node::server(
        &context.redis,
        &context.directory.join("server"),
        ports::free(1)?,
        &password,
    )?;
    let monitor = format!("SENTINEL MONITOR g 127.0.0.1 {} 2", server.port);
    let changes = [
        monitor.as_str(),
        "SENTINEL SET g auth-pass secret down-after-milliseconds 61234 failover-timeout 4321 parallel-syncs 3",
        "SENTINEL CONFIG SET announce-port 1234",
        "SENTINEL CONFIG SET sentinel-pass peers",
    ];
    in_both_directions(context, |programs, directory| {
        let path = directory.join("sentinel.conf");
        let port = ports::free(1)?;
        let user = "user viewer on >pw +ping +sentinel|masters";
        fs::write(
            &path,
            format!("port {port}\nbind 127.0.0.1\ndir {}\n{user}\n", directory.display()),
        )?;
        let mut expected = None;
        for (turn, program) in programs.into_iter().enumerate() {
            let (_process, mut wire) = start(program.sentinel(&path), directory, turn, port)?;
            for change in changes.iter().filter(|_| turn == 0) {
                wire.ok(&words(change))?;
            }
            same_as_first(&mut expected, sentinel_state(&mut wire, port)?, turn)?;
            wire.ok(&["SENTINEL", "FLUSHCONFIG"])?;
        }
        Ok(())
    })
}

fn in_both_directions(
    context: &CaseContext,
    run: impl Fn([&Program; 3], &Path) -> Outcome,
) -> Outcome {
    let redoubt = &context.redoubt;
    let peer = &context.redis;
    for (name, programs) in
        [("peer-first", [peer, redoubt, peer]), ("redoubt-first", [redoubt, peer, redoubt])]
    {
        let directory = context.directory.join(name);
        fs::create_dir_all(&directory)?;
        run(programs, &directory).during(|| format!("see {}", directory.display()))?;
    }
    Ok(())
}

/// Runs the programs in turn on one configuration file that contains the line `acl_file`, which may be empty.
fn servers(
    context: &CaseContext,
    programs: [&Program; 3],
    directory: &Path,
    acl_file: &str,
) -> Outcome {
    let path = directory.join("redis.conf");
    let port = ports::free(1)?;
    let head = format!("port {port}\nbind 127.0.0.1\ndir {}\n", directory.display());
    fs::write(&path, format!("{head}{acl_file}\n"))?;
    let mut users: Vec<String> = USERS.map(str::to_owned).into();
    if context.peer == Peer::Valkey9 {
        users.extend(USERS_OF_VALKEY.map(str::to_owned));
    }
    users.push(user_with_every_name(context, directory)?);
    let mut expected = None;
    let mut rules = None;
    for (turn, program) in programs.into_iter().enumerate() {
        let (_process, mut wire) = start(program.server(&path), directory, turn, port)?;
        if turn == 0 {
            for user in &users {
                wire.ok(&[vec!["ACL", "SETUSER"], words(user)].concat())?;
            }
            for (name, value) in SETTINGS {
                wire.ok(&["CONFIG", "SET", name, value])?;
            }
        }
        same_as_first(&mut expected, server_state(&mut wire, port, &users)?, turn)?;
        // Only the same program describes a user with the same text, and Redis 7.0 saves an equivalent text of its own.
        if turn != 1 && context.peer != Peer::Redis7 {
            same_as_first(&mut rules, command_rules(&mut wire, &users)?, turn)?;
        }
        wire.ok(&["CONFIG", "REWRITE"])?;
        if !acl_file.is_empty() {
            wire.ok(&["ACL", "SAVE"])?;
        }
    }
    Ok(())
}

/// Returns a user whose rules name every category, and every command of the peer that Redoubt does not implement.
fn user_with_every_name(context: &CaseContext, directory: &Path) -> Outcome<String> {
    let names = |program, role: &str| {
        let node = Node::server(program, &directory.join(role), ports::free(1)?, &[])?;
        let mut wire = node.wire()?;
        let categories = texts(&mut wire, &["ACL", "CAT"])?;
        let commands = texts(&mut wire, &["COMMAND", "LIST"])?;
        Outcome::Ok((categories, commands))
    };
    let (categories, commands) = names(&context.redis, "peer")?;
    let (_, implemented) = names(&context.redoubt, "redoubt")?;
    let missing = commands.iter().filter(|name| !implemented.contains(name));
    let rules: Vec<String> = (categories.iter().map(|name| format!("-@{name}")))
        .chain(missing.map(|name| format!("+{name}")))
        .collect();
    Ok(format!("names on >pw +@all {}", rules.join(" ")))
}

fn server_state(wire: &mut Wire, port: u16, users: &[String]) -> Outcome<Vec<String>> {
    let mut state = texts(wire, &["ACL", "USERS"])?;
    for (name, _) in SETTINGS {
        state.push(texts(wire, &["CONFIG", "GET", name])?.join(" "));
    }
    for user in users.iter().map(|user| words(user)[0]) {
        for password in ["pw", "other", "wrong"] {
            let reply = Wire::open(port, START_MS, None)?.call(&["AUTH", user, password])?;
            state.push(format!("{user} AUTH {password}: {}", reply.is_status("OK")));
        }
        for request in REQUESTS.split(',') {
            let reply = wire.ok(&[vec!["ACL", "DRYRUN", user], words(request)].concat())?;
            state.push(format!("{user} {request}: {}", reply.is_status("OK")));
        }
    }
    Ok(state)
}

/// Returns the command rules of each user, sorted.
fn command_rules(wire: &mut Wire, users: &[String]) -> Outcome<Vec<String>> {
    let rules = |user: &String| {
        let text = wire.ok(&["ACL", "GETUSER", words(user)[0]])?.field("commands");
        let mut rules = words(&text);
        rules.sort_unstable();
        Ok(rules.join(" "))
    };
    users.iter().map(rules).collect()
}

fn sentinel_state(wire: &mut Wire, port: u16) -> Outcome<Vec<String>> {
    // The sentinel receives the server's run ID only if it still has the password.
    let group = wait::until("the server's INFO", START_MS, || {
        let group = wire.ok(&["SENTINEL", "MASTER", "g"]).ok()?;
        (!group.field("runid").is_empty()).then_some(group)
    })?;
    let fields =
        "ip port runid quorum down-after-milliseconds failover-timeout parallel-syncs config-epoch";
    let mut state: Vec<String> =
        fields.split(' ').map(|name| format!("{name} {}", group.field(name))).collect();
    state.push(wire.ok(&["SENTINEL", "MYID"])?.text());
    for name in ["announce-port", "sentinel-pass"] {
        state.push(texts(wire, &["SENTINEL", "CONFIG", "GET", name])?.join(" "));
    }
    let mut viewer = Wire::open(port, START_MS, None)?;
    for request in ["AUTH viewer pw", "SENTINEL MASTERS", "SENTINEL MYID"] {
        state.push(format!("{request}: {}", viewer.ok(&words(request)).is_ok()));
    }
    Ok(state)
}

fn start(command: Command, directory: &Path, turn: usize, port: u16) -> Outcome<(Process, Wire)> {
    let log = directory.join(format!("turn-{turn}.log"));
    let process = Process::start(command, &log)?;
    let wire = wait::until("a start", START_MS, || {
        let mut wire = Wire::open(port, START_MS, None).ok()?;
        wire.ok(&["PING"]).ok().map(|_| wire)
    });
    Ok((process, wire.during(|| fs::read_to_string(&log).unwrap_or_default())?))
}

fn same_as_first(first: &mut Option<Vec<String>>, state: Vec<String>, turn: usize) -> Outcome {
    let Some(first) = first else {
        *first = Some(state);
        return Ok(());
    };
    ensure(*first == state, || {
        let changed: Vec<_> = first.iter().zip(&state).filter(|(old, new)| old != new).collect();
        format!("start {turn} differs from the first start: {changed:?}")
    })
}

fn texts(wire: &mut Wire, request: &[&str]) -> Outcome<Vec<String>> {
    Ok(wire.ok(request)?.items().iter().map(ValueExt::text).collect())
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}
