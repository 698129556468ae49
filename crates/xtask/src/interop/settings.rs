//! Settings files: wrong ones end the start with file and line, the guide's load as they stand.

use super::Stage;
use crate::failure::{During, Failure, Outcome, ensure};
use crate::node::{Node, START_MS};
use crate::papers::certify;
use crate::process::Process;
use crate::program::{Kind, Program};
use crate::wire::{Reading, Wire};
use crate::{wait, workspace};
use resp::Value;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;

/// Files that are wrong, and the line that is.
const BAD: [(&str, u32); 6] = [
    ("port 0\nnonsense yes\n", 2),
    ("# a comment\n\nport none\n", 3),
    ("appendonly perhaps\n", 1),
    ("maxmemory 12 parsecs of it\n", 1),
    ("save 900\n", 1),
    ("port 0\nrequirepass \"unbalanced\n", 2),
];

/// Every bad file: FATAL CONFIG FILE ERROR, the line, and for ours the file; exit 1.
pub fn bad(stage: &Stage) -> Outcome {
    for (number, (text, line)) in BAD.iter().enumerate() {
        let path = stage.folder.join(format!("bad-{number}.conf"));
        fs::write(&path, text)?;
        let output = stage.ours.server(&path).current_dir(&stage.folder).output()?;
        let said = String::from_utf8_lossy(&output.stderr).into_owned()
            + &String::from_utf8_lossy(&output.stdout);
        let wrong = |what: &str| format!("{text:?}: {what}, it said: {said}");
        ensure(output.status.code() == Some(1), || wrong("exit is not 1"))?;
        ensure(said.contains("FATAL CONFIG FILE ERROR"), || wrong("no FATAL CONFIG FILE ERROR"))?;
        ensure(said.contains(&format!("line {line}")), || wrong("the line is not named"))?;
        let names_file =
            stage.ours.kind == Kind::Stock || said.contains(&format!("bad-{number}.conf"));
        ensure(names_file, || wrong("the file is not named"))?;
    }
    Ok(())
}

/// The guide's files start a server or a sentinel. Addresses, ports and folders are this machine's;
/// every directive and every trailing comment is the guide's. Stock refuses trailing comments, so this
/// asks ours only.
pub fn guide(stage: &Stage) -> Outcome {
    if stage.ours.kind == Kind::Stock {
        return Ok(());
    }
    let folder = workspace::root().join("tests/interop/guide");
    let mut names: Vec<_> = fs::read_dir(&folder)?.flatten().map(|entry| entry.path()).collect();
    names.sort();
    ensure(!names.is_empty(), || "no files of the guide".to_owned())?;
    for path in names {
        let name = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
        let name = name.unwrap_or_default();
        let text = fs::read_to_string(&path)?;
        loads(stage, &name, &text).during(|| format!("{name}.conf"))?;
    }
    Ok(())
}

fn loads(stage: &Stage, name: &str, text: &str) -> Outcome {
    let data = stage.folder.join(name);
    fs::create_dir_all(&data)?;
    certify(&data)?;
    fs::write(data.join("users.acl"), "user reports on >word ~reports:* +@read\n")?;
    let (port, other) = (ports::free(1)?, ports::free(1)?);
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
    let path = stage.folder.join(format!("{name}.conf"));
    fs::write(&path, lines.join("\n") + "\n")?;
    let is_sentinel = text.contains("sentinel monitor");
    let command = if is_sentinel { stage.ours.sentinel(&path) } else { stage.ours.server(&path) };
    let log = stage.folder.join(format!("{name}.log"));
    let mut process = Process::start(command, &log)?;
    let started = wait::until("a start", START_MS, || {
        if let Some(status) = process.ended() {
            return Some(Err(Failure::new(format!("ended with {status}"))));
        }
        started(port, &log).then_some(Ok(()))
    });
    started.and_then(|inner| inner).map_err(|failure| {
        let said = fs::read_to_string(&log).unwrap_or_default();
        Failure::new(format!("{failure}; it said: {said}"))
    })
}

/// A password that one server sets and writes into a file holds when another goes on with that file.
pub fn password(stage: &Stage) -> Outcome {
    let port = ports::free(1)?;
    let path = stage.folder.join("redis.conf");
    let head = format!("port {port}\nbind 127.0.0.1\ndir {}\nsave \"\"\n", stage.folder.display());
    fs::write(&path, head + "maxmemory 100mb\n")?;
    let mut password: Option<String> = None;
    for (turn, program) in [&stage.stock, &stage.ours, &stage.stock, &stage.ours].iter().enumerate()
    {
        let log = stage.folder.join(format!("turn-{turn}.log"));
        let _process = Process::start(program.server(&path), &log)?;
        let mut stranger =
            wait::until("a start", START_MS, || Wire::open(port, START_MS, None).ok())?;
        let reply = stranger.call(&["GET", "k"])?;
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

/// What a file says of the machine that it was written for.
const OF_A_MACHINE: [&str; 10] = [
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
/// Directives of a file that stock 7 refuses, and ours ignores with a warning.
const RETIRED: [&str; 2] = ["list-max-ziplist-entries", "list-max-ziplist-value"];

/// Files in the manner of charts, images and distributions: with each, every setting is what it is in stock.
pub fn samples(stage: &Stage) -> Outcome {
    each_file("settings", |name, lines| same_settings(stage, name, &lines))
}

/// The same of sentinels: they watch the same groups in the same way.
pub fn sentinels(stage: &Stage) -> Outcome {
    each_file("sentinels", |name, lines| same_groups(stage, name, lines))
}

/// Gives each file in `tests/interop/FOLDER` to `check`: its name, and its lines without those of a machine.
fn each_file(folder: &str, check: impl Fn(&str, Vec<String>) -> Outcome) -> Outcome {
    let folder = workspace::root().join("tests/interop").join(folder);
    let mut paths: Vec<_> = fs::read_dir(&folder)?.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    ensure(!paths.is_empty(), || "no files".to_owned())?;
    for path in paths {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let text = fs::read_to_string(&path)?;
        let lines = text.lines().filter(|line| !OF_A_MACHINE.contains(&directive(line)));
        // Whoever asks the server looks for its password in this line.
        let lines =
            lines.map(|line| line.trim().replace("requirepass \"secret\"", "requirepass secret"));
        check(&name, lines.collect()).during(|| format!("{name}.conf"))?;
    }
    Ok(())
}

fn directive(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default()
}

/// What SENTINEL MASTERS shows that comes from the file.
const OF_A_GROUP: [&str; 10] = [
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

fn same_groups(stage: &Stage, name: &str, mut lines: Vec<String>) -> Outcome {
    // Whoever is watched is this test, and says nothing.
    let mut watched = BTreeMap::new();
    for line in &mut lines {
        let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        if let ["sentinel", "monitor" | "known-replica" | "known-sentinel", _, _, port, ..] =
            words.iter().map(String::as_str).collect::<Vec<_>>()[..]
        {
            let listener = match watched.entry(port.to_owned()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?),
            };
            words[4] = listener.local_addr()?.port().to_string();
            *line = words.join(" ");
        }
    }
    let groups = |program: &Program, whose: &str| {
        let folder = stage.folder.join(format!("{name}-{whose}"));
        let node = Node::sentinel(program, &folder, ports::free(1)?, &lines)?;
        let reply = node.wire()?.ok(&["SENTINEL", "MASTERS"])?;
        let shown =
            |group| OF_A_GROUP.map(|field| format!("{field} {}", Reading::field(group, field)));
        let mut groups: Vec<_> = reply.items().iter().map(shown).collect();
        groups.sort();
        let reply = node.wire()?.ok(&["SENTINEL", "CONFIG", "GET", "*"])?;
        let own = reply.items().chunks(2).map(|pair| (pair[0].text(), pair[1].text()));
        let kept = fs::read_to_string(node.settings())?;
        Ok::<_, Failure>((groups, own.collect::<BTreeMap<_, _>>(), kept))
    };
    let (ours, own, kept) = groups(&stage.ours, "ours")?;
    let (stock, stock_own, _) = groups(&stage.stock, "stock")?;
    ensure(ours == stock, || format!("the groups are {ours:?}, in stock {stock:?}"))?;
    for (setting, value) in stock_own {
        let found = own.get(&setting);
        ensure(found == Some(&value), || format!("{setting} is {found:?}, in stock {value:?}"))?;
    }
    let lost = lines.iter().find(|line| !kept.lines().any(|kept| kept == *line));
    ensure(stage.ours.kind == Kind::Stock || lost.is_none(), || format!("{lost:?} is gone: {kept}"))
}

fn same_settings(stage: &Stage, name: &str, lines: &[String]) -> Outcome {
    let says = |name: &str| lines.iter().any(|line| directive(line) == name);
    let values = |program: &Program, whose: &str, mut lines: Vec<String>| {
        let folder = stage.folder.join(format!("{name}-{whose}"));
        let port = ports::free(1)?;
        // Whatever follows somebody follows itself here.
        let follows = |line: &&mut String| ["replicaof", "slaveof"].contains(&directive(line));
        lines
            .iter_mut()
            .filter(follows)
            .for_each(|line| *line = format!("replicaof 127.0.0.1 {port}"));
        let node = Node::server(program, &folder, port, &lines)?;
        let reply = node.wire()?.ok(&["CONFIG", "GET", "*"])?;
        let value = |value: &Value| value.text().replace(&port.to_string(), "PORT");
        let pairs = reply.items().chunks(2).map(|pair| (pair[0].text(), value(&pair[1])));
        Ok::<BTreeMap<String, String>, Failure>(pairs.collect())
    };
    let ours = values(&stage.ours, "ours", lines.to_vec())?;
    let known = lines.iter().filter(|line| !RETIRED.contains(&directive(line))).cloned();
    let stock = values(&stage.stock, "stock", known.collect())?;
    let mut differences = Vec::new();
    for (setting, value) in stock {
        let is_elsewhere = OF_A_MACHINE.contains(&setting.as_str());
        // Ours frees behind commands unless it is told not to.
        let is_ours = setting.starts_with("lazyfree-") && !says(&setting);
        let found = ours.get(&setting);
        if !is_elsewhere && !is_ours && found != Some(&value) {
            differences.push(format!("{setting} is {found:?}, in stock {value:?}"));
        }
    }
    ensure(differences.is_empty(), || differences.join("; "))
}

/// A line of the guide with this machine's ports, addresses and folders.
fn local(line: &str, port: u16, other: u16, data: &Path) -> String {
    let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    match words.first().map(String::as_str) {
        Some("port") if words[1] != "0" => words[1] = port.to_string(),
        Some("tls-port") => words[1] = other.to_string(),
        Some("bind") => words[1] = "127.0.0.1".into(),
        Some("replicaof") => {
            words[1] = "127.0.0.1".into();
            words[2] = other.to_string();
        }
        Some("dir") => words[1] = data.display().to_string(),
        Some("tls-cert-file" | "tls-key-file" | "tls-ca-cert-file" | "aclfile") => {
            let name = Path::new(&words[1]).file_name().unwrap_or_default();
            words[1] = data.join(name).display().to_string();
        }
        Some("logfile") => words[1] = "\"\"".into(),
        Some("sentinel") if words[1] == "monitor" => {
            words[3] = "127.0.0.1".into();
            words[4] = other.to_string();
        }
        _ => {}
    }
    words.join(" ")
}

/// Any answer, an error too, shows that it runs. A file that closes the plain port only logs.
fn started(port: u16, log: &Path) -> bool {
    let answers = Wire::open(port, 500, None).and_then(|mut wire| wire.call(&["PING"])).is_ok();
    answers || fs::read_to_string(log).unwrap_or_default().contains("Ready to accept")
}
