//! Tests configuration files: an invalid file aborts startup with its name and line, and the guide's files load
//! unchanged.

use super::CaseContext;
use harness::certificates::certify;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::{Node, START_MS};
use harness::process::Process;
use harness::program::{Kind, Program};
use harness::wire::{ValueExt, Wire};
use harness::{wait, workspace};
use resp::Value;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

/// Invalid files, with the number of the invalid line.
const BAD: [(&str, u32); 6] = [
    ("port 0\nnonsense yes\n", 2),
    ("# a comment\n\nport none\n", 3),
    ("appendonly perhaps\n", 1),
    ("maxmemory 12 parsecs of it\n", 1),
    ("save 900\n", 1),
    ("port 0\nrequirepass \"unbalanced\n", 2),
];

/// Checks that each invalid file causes exit code 1 and a FATAL CONFIG FILE ERROR with the line number. Redoubt must
/// also name the file.
pub fn bad(context: &CaseContext) -> Outcome {
    for (number, (text, line)) in BAD.iter().enumerate() {
        let path = context.directory.join(format!("bad-{number}.conf"));
        fs::write(&path, text)?;
        let output = context.redoubt.server(&path).current_dir(&context.directory).output()?;
        let printed = String::from_utf8_lossy(&output.stderr).into_owned()
            + &String::from_utf8_lossy(&output.stdout);
        let wrong = |what: &str| format!("{text:?}: {what}; output: {printed}");
        ensure(output.status.code() == Some(1), || wrong("exit is not 1"))?;
        ensure(printed.contains("FATAL CONFIG FILE ERROR"), || {
            wrong("no FATAL CONFIG FILE ERROR")
        })?;
        ensure(printed.contains(&format!("line {line}")), || wrong("the line is not named"))?;
        let names_file =
            context.redoubt.kind == Kind::Redis || printed.contains(&format!("bad-{number}.conf"));
        ensure(names_file, || wrong("the file is not named"))?;
    }
    Ok(())
}

/// Checks that the guide's files start a server or a sentinel. Only addresses, ports and directories are replaced.
/// Redis rejects the guide's trailing comments, so this runs only with Redoubt.
pub fn guide(context: &CaseContext) -> Outcome {
    if context.redoubt.kind == Kind::Redis {
        return Ok(());
    }
    let directory = workspace::root().join("tests/interop/guide");
    let mut names: Vec<_> = fs::read_dir(&directory)?.flatten().map(|entry| entry.path()).collect();
    names.sort();
    ensure(!names.is_empty(), || "no files of the guide".to_owned())?;
    for path in names {
        let name = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
        let name = name.unwrap_or_default();
        let text = fs::read_to_string(&path)?;
        loads(context, &name, &text).during(|| format!("{name}.conf"))?;
    }
    Ok(())
}

fn loads(context: &CaseContext, name: &str, text: &str) -> Outcome {
    let data = context.directory.join(name);
    fs::create_dir_all(&data)?;
    certify(&data)?;
    fs::write(data.join("users.acl"), "user reports on >word ~reports:* +@read\n")?;
    let port = ports::free(1)?;
    let other = ports::free(1)?;
    let mut lines: Vec<String> = text.lines().map(|line| local(line, port, other, &data)).collect();
    let has = |lines: &[String], directive: &str| {
        lines.iter().any(|line| line.split_whitespace().next() == Some(directive))
    };
    if !has(&lines, "port") {
        lines.push(format!("port {port}"));
    }
    if !has(&lines, "dir") {
        lines.push(format!("dir {}", data.display()));
    }
    let path = context.directory.join(format!("{name}.conf"));
    fs::write(&path, lines.join("\n") + "\n")?;
    let is_sentinel = text.contains("sentinel monitor");
    let command =
        if is_sentinel { context.redoubt.sentinel(&path) } else { context.redoubt.server(&path) };
    let log = context.directory.join(format!("{name}.log"));
    let mut process = Process::start(command, &log)?;
    let started = wait::until("a start", START_MS, || {
        if let Some(status) = process.ended() {
            return Some(Err(Failure::new(format!("exited with {status}"))));
        }
        started(port, &log).then_some(Ok(()))
    });
    started.and_then(|inner| inner).map_err(|failure| {
        let printed = fs::read_to_string(&log).unwrap_or_default();
        Failure::new(format!("{failure}; output: {printed}"))
    })
}

/// Checks that a password saved with CONFIG REWRITE is enforced when the other product starts from that file.
pub fn password(context: &CaseContext) -> Outcome {
    let port = ports::free(1)?;
    let path = context.directory.join("redis.conf");
    let head =
        format!("port {port}\nbind 127.0.0.1\ndir {}\nsave \"\"\n", context.directory.display());
    fs::write(&path, head + "maxmemory 100mb\n")?;
    let mut password: Option<String> = None;
    for (turn, program) in
        [&context.redis, &context.redoubt, &context.redis, &context.redoubt].iter().enumerate()
    {
        let log = context.directory.join(format!("turn-{turn}.log"));
        let _process = Process::start(program.server(&path), &log)?;
        let mut anonymous =
            wait::until("a start", START_MS, || Wire::open(port, START_MS, None).ok())?;
        let reply = anonymous.call(&["GET", "k"])?;
        let is_let_in = reply.as_error().is_none();
        ensure(is_let_in == password.is_none(), || format!("turn {turn}: {reply:?}"))?;
        let mut wire = Wire::open(port, START_MS, password.as_deref())?;
        let next = format!("secret-{turn}");
        wire.ok(&["CONFIG", "SET", "requirepass", &next, "maxmemory", "200mb"])?;
        wire.ok(&["CONFIG", "REWRITE"])?;
        password = Some(next);
    }
    Ok(())
}

/// Host-specific directives.
const HOST_DIRECTIVES: [&str; 10] = [
    "bind",
    "daemonize",
    "dir",
    "include",
    "logfile",
    "pidfile",
    "port",
    "supervised",
    "unixsocket",
    "unixsocketperm",
];
/// Obsolete directives that Redis 7 rejects and Redoubt ignores with a warning.
const RETIRED: [&str; 2] = ["list-max-ziplist-entries", "list-max-ziplist-value"];

/// Checks that files in the style of charts, images and distributions produce the same settings as in Redis.
pub fn samples(context: &CaseContext) -> Outcome {
    each_file("settings", |name, lines| same_settings(context, name, &lines))
}

/// Checks that sentinel files produce the same monitored groups and settings as in Redis.
pub fn sentinels(context: &CaseContext) -> Outcome {
    each_file("sentinels", |name, lines| same_groups(context, name, lines))
}

/// Calls `check` for each file in a subdirectory of `tests/interop`, with its name and its lines except the
/// host-specific ones.
fn each_file(directory: &str, check: impl Fn(&str, Vec<String>) -> Outcome) -> Outcome {
    let directory = workspace::root().join("tests/interop").join(directory);
    let mut paths: Vec<_> = fs::read_dir(&directory)?.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    ensure(!paths.is_empty(), || "no files".to_owned())?;
    for path in paths {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let text = fs::read_to_string(&path)?;
        let lines = text.lines().filter(|line| !HOST_DIRECTIVES.contains(&directive(line)));
        // `Node` reads the password from this line, and does not handle quotes.
        let lines =
            lines.map(|line| line.trim().replace("requirepass \"secret\"", "requirepass secret"));
        check(&name, lines.collect()).during(|| format!("{name}.conf"))?;
    }
    Ok(())
}

fn directive(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default()
}

/// The fields of SENTINEL MASTERS that come from the configuration file.
const GROUP_FIELDS: [&str; 10] = [
    "name",
    "ip",
    "port",
    "quorum",
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "config-epoch",
    "num-slaves",
    "num-other-sentinels",
];

fn same_groups(context: &CaseContext, name: &str, mut lines: Vec<String>) -> Outcome {
    // The monitored addresses are listeners of this test that never reply.
    let mut watched = BTreeMap::new();
    for line in &mut lines {
        let mut arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        if let ["sentinel", "monitor" | "known-replica" | "known-sentinel", _, _, port, ..] =
            arguments.iter().map(String::as_str).collect::<Vec<_>>()[..]
        {
            let listener = match watched.entry(port.to_owned()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?),
            };
            arguments[4] = listener.local_addr()?.port().to_string();
            *line = arguments.join(" ");
        }
    }
    let groups = |program: &Program, whose: &str| {
        let directory = context.directory.join(format!("{name}-{whose}"));
        let node = Node::sentinel(program, &directory, ports::free(1)?, &lines)?;
        let reply = node.wire()?.ok(&["SENTINEL", "MASTERS"])?;
        let shown =
            |group| GROUP_FIELDS.map(|field| format!("{field} {}", ValueExt::field(group, field)));
        let mut groups: Vec<_> = reply.items().iter().map(shown).collect();
        groups.sort();
        let reply = node.wire()?.ok(&["SENTINEL", "CONFIG", "GET", "*"])?;
        let own = reply.items().chunks(2).map(|pair| (pair[0].text(), pair[1].text()));
        let saved = fs::read_to_string(node.settings())?;
        Ok::<_, Failure>((groups, own.collect::<BTreeMap<_, _>>(), saved))
    };
    let (redoubt, own, saved) = groups(&context.redoubt, "redoubt")?;
    let (redis, redis_own, _) = groups(&context.redis, "redis")?;
    ensure(redoubt == redis, || format!("the groups are {redoubt:?}, in redis {redis:?}"))?;
    for (setting, value) in redis_own {
        let found = own.get(&setting);
        ensure(found == Some(&value), || format!("{setting} is {found:?}, in redis {value:?}"))?;
    }
    let lost = lines.iter().find(|line| !saved.lines().any(|saved| saved == *line));
    ensure(context.redoubt.kind == Kind::Redis || lost.is_none(), || {
        format!("{lost:?} is missing from the rewritten file: {saved}")
    })
}

fn same_settings(context: &CaseContext, name: &str, lines: &[String]) -> Outcome {
    let has_directive = |name: &str| lines.iter().any(|line| directive(line) == name);
    let values = |program: &Program, whose: &str, mut lines: Vec<String>| {
        let directory = context.directory.join(format!("{name}-{whose}"));
        let port = ports::free(1)?;
        // A server that is configured as a replica replicates from itself.
        let follows = |line: &&mut String| ["replicaof", "slaveof"].contains(&directive(line));
        lines
            .iter_mut()
            .filter(follows)
            .for_each(|line| *line = format!("replicaof 127.0.0.1 {port}"));
        let node = Node::server(program, &directory, port, &lines)?;
        let reply = node.wire()?.ok(&["CONFIG", "GET", "*"])?;
        let value = |value: &Value| value.text().replace(&port.to_string(), "PORT");
        let pairs = reply.items().chunks(2).map(|pair| (pair[0].text(), value(&pair[1])));
        Ok::<BTreeMap<String, String>, Failure>(pairs.collect())
    };
    let redoubt = values(&context.redoubt, "redoubt", lines.to_vec())?;
    let known = lines.iter().filter(|line| !RETIRED.contains(&directive(line))).cloned();
    let redis = values(&context.redis, "redis", known.collect())?;
    let mut differences = Vec::new();
    for (setting, value) in redis {
        let is_elsewhere = HOST_DIRECTIVES.contains(&setting.as_str());
        // Redoubt enables lazy freeing by default.
        let is_own_default = setting.starts_with("lazyfree-") && !has_directive(&setting);
        let found = redoubt.get(&setting);
        if !is_elsewhere && !is_own_default && found != Some(&value) {
            differences.push(format!("{setting} is {found:?}, in redis {value:?}"));
        }
    }
    ensure(differences.is_empty(), || differences.join("; "))
}

/// Replaces the ports, addresses and directories in a line of the guide with local ones.
fn local(line: &str, port: u16, other: u16, data: &Path) -> String {
    let mut arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
    match arguments.first().map(String::as_str) {
        Some("port") if arguments[1] != "0" => arguments[1] = port.to_string(),
        Some("tls-port") => arguments[1] = other.to_string(),
        Some("bind") => arguments[1] = "127.0.0.1".into(),
        Some("replicaof") => {
            arguments[1] = "127.0.0.1".into();
            arguments[2] = other.to_string();
        }
        Some("dir") => arguments[1] = data.display().to_string(),
        Some("tls-cert-file" | "tls-key-file" | "tls-ca-cert-file" | "aclfile") => {
            let name = Path::new(&arguments[1]).file_name().unwrap_or_default();
            arguments[1] = data.join(name).display().to_string();
        }
        Some("logfile") => arguments[1] = "\"\"".into(),
        Some("sentinel") if arguments[1] == "monitor" => {
            arguments[3] = "127.0.0.1".into();
            arguments[4] = other.to_string();
        }
        _ => {}
    }
    arguments.join(" ")
}

/// Returns whether the server has started. Any reply counts, even an error. If the plaintext port is disabled, only the
/// log shows it.
fn started(port: u16, log: &Path) -> bool {
    let answers = Wire::open(port, 500, None).and_then(|mut wire| wire.call(&["PING"])).is_ok();
    answers || fs::read_to_string(log).unwrap_or_default().contains("Ready to accept")
}
