//! `redoubt up --regions`: runs one group or cluster per region on this host, and connects them.
//!
//! Each region is an ordinary `redoubt up` in a subdirectory, so it can be stopped on its own to simulate a disaster.

use super::certificates::Certificates;
use super::files::{NodeFiles, cannot, load};
use super::options::Options;
use super::plan::{self, CLUSTER_PORT, PORT, SENTINEL_PORT, announced_address};
use super::screen::Screen;
use super::shared;
use crate::active_passive::{ActivePassiveRegion, Endpoint, replicate};
use base::HostPort;
use base::thread::{OnPanic, require, spawn};
use client::{ConnectionConfig, Login};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

/// The distance between the ports of consecutive regions.
const PORT_DISTANCE: u16 = 100;
/// The interval between checks of the processes.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The supervisor of one region. Dropping it stops the region.
struct Supervisor {
    name: String,
    dir: PathBuf,
    child: Child,
    is_ready: bool,
    has_exited: bool,
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        if !self.has_exited {
            // The process may have exited since the last check.
            let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
            let _ = self.child.wait();
        }
    }
}

fn name(index: u16) -> String {
    format!("region-{}", index + 1)
}

/// Runs `count` regions until a signal stops them.
///
/// # Errors
/// Returns an error if a region cannot be started or connected. All regions have been stopped in that case.
pub(super) fn run(options: &Options, count: u16) -> Result<(), String> {
    // Reading the files of a node changes the working directory.
    let absolute =
        |path: &PathBuf| std::path::absolute(path).map_err(|error| cannot("find", path, &error));
    let dir = absolute(&options.dir)?;
    let conf = options.conf.as_ref().map(absolute).transpose()?;
    let mut options = Options { dir, conf, ..options.clone() };
    let is_active_active = check_directory(&options, count)?;
    prepare_tls(&mut options, count)?;
    if let Some(first) = first_node(&options.dir.join(name(0))).ok().filter(|_| options.cluster) {
        // A region that is added later must match the others.
        options.databases.get_or_insert(first.initial_databases());
        options.placement.get_or_insert_with(|| first.initial_rules());
    }
    let options = &options;
    let stop = super::supervise::stop_signal()?;
    let (sender, lines) = channel();
    let mut regions = Vec::new();
    for index in 0..count {
        let config = if is_active_active {
            Some(write_peers(options, index, count)?)
        } else {
            options.conf.clone()
        };
        regions.push(start(options, index, config.as_deref(), sender.clone())?);
    }
    let mut screen = Screen::default();
    while !regions.iter().all(|region| region.is_ready) {
        if !relay(&mut regions, &lines, &stop, &mut screen) {
            return Ok(());
        }
        if let Some(region) = regions.iter().find(|region| region.has_exited) {
            return Err(format!("{} has failed to start", region.name));
        }
    }
    connect(&regions, is_active_active, &mut screen)?;
    while relay(&mut regions, &lines, &stop, &mut screen) {
        if regions.iter().all(|region| region.has_exited) {
            return Err("all regions have exited".to_owned());
        }
    }
    screen.log(&["stopping all regions".to_owned()]);
    Ok(())
}

/// Checks the options against the directory, and returns whether all regions accept writes.
fn check_directory(options: &Options, count: u16) -> Result<bool, String> {
    let dir = options.dir.display();
    let first = options.dir.join(name(0));
    if options.dir.join(shared::NAME).exists() {
        return Err(format!(
            "{dir} contains a single region: omit --regions, or choose another --dir"
        ));
    }
    if options.dir.join(name(count)).exists() {
        return Err(format!(
            "{dir} contains more than {count} regions; --regions cannot remove any"
        ));
    }
    if !first.join(shared::NAME).exists() {
        return Ok(options.active_active);
    }
    let was_active_active = options.dir.join(format!("{}.conf", name(0))).exists();
    if options.active_active && !was_active_active {
        return Err(format!("{dir} contains active-passive regions: choose another --dir"));
    }
    if options.port.is_some_and(|port| Some(port) != stored_port(&first)) {
        return Err(format!("cannot change --port of the regions in {dir}: choose another --dir"));
    }
    Ok(was_active_active)
}

/// Gives all regions the CA of the first one, if that uses TLS.
fn prepare_tls(options: &mut Options, count: u16) -> Result<(), String> {
    let first = first_node(&options.dir.join(name(0))).ok();
    options.tls |= first.as_ref().is_some_and(NodeFiles::is_encrypted);
    if !options.tls {
        return Ok(());
    }
    // The subject of the CA contains the group's name, so a region that is added later needs the same one.
    let group = plan::name(options, first.as_ref())?;
    let certificates = |index| Certificates::of(&options.dir.join(name(index)));
    for index in 1..count {
        certificates(0).share_authority(&group, &certificates(index))?;
    }
    options.name = (!options.cluster).then_some(group);
    Ok(())
}

fn first_node(dir: &Path) -> Result<NodeFiles, String> {
    NodeFiles::load(&dir.join("node-0"))?.ok_or_else(|| format!("{} has no node", dir.display()))
}

fn stored_port(dir: &Path) -> Option<u16> {
    first_node(dir).ok().map(|node| node.port())
}

/// Returns the port of the first server of a region.
fn port(options: &Options, index: u16) -> Result<u16, String> {
    let default = if options.cluster { CLUSTER_PORT } else { PORT };
    let first = options.port.or_else(|| stored_port(&options.dir.join(name(0))));
    shifted(first.unwrap_or(default), index)
}

fn shifted(port: u16, index: u16) -> Result<u16, String> {
    let port = port.checked_add(index * PORT_DISTANCE);
    port.ok_or_else(|| "the ports of all regions must be below 65536: see --port".to_owned())
}

fn host(options: &Options) -> Result<String, String> {
    let stored = || first_node(&options.dir.join(name(0))).ok().map(|node| node.bind());
    let given =
        options.bind.as_ref().map(|bind| bind.split_whitespace().map(str::to_owned).collect());
    announced_address(&given.or_else(stored).unwrap_or_else(|| vec!["127.0.0.1".to_owned()]))
}

/// Writes the settings of an active-active region, and returns their path. They include `--conf` of the last run.
fn write_peers(options: &Options, index: u16, count: u16) -> Result<PathBuf, String> {
    let path = options.dir.join(format!("{}.conf", name(index)));
    let host = host(options)?;
    let previous = options.dir.join(name(index)).join(shared::NAME);
    let base = options.conf.clone().or_else(|| previous.exists().then_some(previous));
    let directives = base.map(|base| load(&base)).transpose()?.map(|loaded| loaded.directives);
    let is_own = |words: &&Vec<Vec<u8>>| {
        words.first().is_some_and(|name| name == b"region-name" || name == b"region-peers")
    };
    let kept = directives.iter().flatten().filter(|words| !is_own(words));
    let mut lines: Vec<String> = kept.map(|words| conf::line(words)).collect();
    if !directives
        .iter()
        .flatten()
        .any(|words| words.first().is_some_and(|name| name == b"region-pubsub"))
    {
        lines.push("region-pubsub yes".to_owned());
    }
    let mut peers = vec!["region-peers".to_owned()];
    for other in (0..count).filter(|&other| other != index) {
        // Three addresses survive the loss of a node; the others are discovered.
        let first = port(options, other)?;
        let ports = (0..options.nodes.unwrap_or(3).min(3)).map(|node| first.saturating_add(node));
        let addresses: Vec<_> = ports.map(|port| HostPort::new(&host, port).to_string()).collect();
        peers.push(format!("{}={}", name(other), addresses.join(",")));
    }
    lines.extend([format!("region-name {}", name(index)), peers.join(" "), String::new()]);
    fs::create_dir_all(&options.dir).map_err(|error| cannot("create", &options.dir, &error))?;
    conf::rewrite::file::replace(&path, lines.join("\n").as_bytes())
        .map_err(|error| cannot("write", &path, &error))?;
    Ok(path)
}

fn start(
    options: &Options,
    index: u16,
    config: Option<&Path>,
    sender: Sender<(usize, String)>,
) -> Result<Supervisor, String> {
    let name = name(index);
    let dir = options.dir.join(&name);
    let failed = |error: std::io::Error| format!("cannot start {name}: {}", base::reason(&error));
    let is_new_group = !options.cluster && stored_port(&dir).is_none();
    let sentinel_port = options.sentinel_port.or(is_new_group.then_some(SENTINEL_PORT));
    let sentinel_port = sentinel_port.map(|port| shifted(port, index)).transpose()?;
    let number = |number: Option<u16>| number.map(|number| number.to_string());
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command.arg("up").arg("--dir").arg(&dir);
    for (option, value) in [
        ("--port", number(Some(port(options, index)?))),
        ("--sentinel-port", number(sentinel_port)),
        ("--bind", options.bind.clone()),
        ("--password", options.password.clone()),
        ("--user", options.user.clone()),
        ("--nodes", number(options.nodes)),
        ("--name", options.name.clone()),
        ("--down-after", options.down_after.map(|ms| ms.to_string())),
        ("--failover-timeout", options.failover_timeout.map(|ms| ms.to_string())),
        ("--shards", number(options.shards)),
        ("--replicas", number(options.replicas)),
        ("--placement", options.placement.as_ref().map(ToString::to_string)),
        ("--databases", number(options.databases)),
    ] {
        command.args(value.iter().flat_map(|value| [option, value]));
    }
    command.args(config.iter().flat_map(|config| ["--conf".as_ref(), config.as_os_str()]));
    command.args(options.cluster.then_some("--cluster"));
    command.args(options.tls.then_some("--tls"));
    command.args(options.no_restart.then_some("--no-restart"));
    // Ctrl-C must reach only this process, which stops the regions in order.
    command.process_group(0).env_remove("NOTIFY_SOCKET").stdin(Stdio::null());
    let mut child = command.stdout(Stdio::piped()).spawn().map_err(failed)?;
    let output = child.stdout.take().into_iter().flat_map(|output| BufReader::new(output).lines());
    require(spawn("region-output", OnPanic::ExitThread, move || {
        // The receiver is gone while the regions stop, but their output must still be read.
        output.map_while(Result::ok).for_each(|line| _ = sender.send((index.into(), line)));
    }));
    Ok(Supervisor { name, dir, child, is_ready: false, has_exited: false })
}

/// Prints the output of the regions for one interval. Returns false once a termination signal has arrived.
fn relay(
    regions: &mut [Supervisor],
    lines: &Receiver<(usize, String)>,
    stop: &AtomicBool,
    screen: &mut Screen,
) -> bool {
    thread::sleep(POLL_INTERVAL);
    for (index, line) in lines.try_iter() {
        regions[index].is_ready |= line.contains(" ready: ");
        screen.print_lines(&[format!("{} | {line}", regions[index].name)]);
    }
    for region in regions.iter_mut().filter(|region| !region.has_exited) {
        region.has_exited = !matches!(region.child.try_wait(), Ok(None));
        if region.has_exited {
            let flag = if first_node(&region.dir)
                .is_ok_and(|node| node.settings().cluster_enabled.get())
            {
                " --cluster"
            } else {
                ""
            };
            let name = &region.name;
            let dir = region.dir.display();
            screen.log(&[format!(
                "{name} has exited; restart it with: redoubt up{flag} --dir {dir}"
            )]);
        }
    }
    !stop.load(Ordering::Acquire)
}

/// Makes new regions replicate from the active one, and prints how to use them.
fn connect(
    regions: &[Supervisor],
    is_active_active: bool,
    screen: &mut Screen,
) -> Result<(), String> {
    let mut endpoints = Vec::new();
    let mut tls_options = String::new();
    for region in regions {
        let node = first_node(&region.dir)?;
        let mut login = Login::default();
        let settings = node.settings();
        login.set_value("--password", &settings.masterauth.string());
        if !settings.masteruser.is_empty() {
            login.set_value("--user", &settings.masteruser.string());
        }
        if node.is_encrypted() {
            login.set_flag("--tls");
            " --tls".clone_into(&mut tls_options);
            for (option, file) in
                [("--cacert", "ca.crt"), ("--cert", "client.crt"), ("--key", "client.key")]
            {
                let path = Certificates::of(&regions[0].dir).path(file).display().to_string();
                login.set_value(option, &path);
                tls_options.extend([" ", option, " ", &client::shell_word(&path)]);
            }
        }
        let address = HostPort::new(node.host()?, node.port());
        let endpoint =
            Endpoint { addresses: vec![address], config: ConnectionConfig::new(&login)? };
        let servers = if is_active_active {
            Vec::new()
        } else {
            ActivePassiveRegion::survey(&endpoint)?.servers
        };
        let primary = servers.into_iter().find(|server| server.report.is_primary);
        endpoints.push((endpoint, primary.map(|server| server.report.state).unwrap_or_default()));
    }
    let active = endpoints.iter().enumerate().filter(|(_, (_, state))| !state.is_passive);
    let active =
        active.rev().max_by_key(|(_, (_, state))| state.generation).map(|(index, _)| index);
    let mut lines = Vec::new();
    for (index, (region, (endpoint, state))) in regions.iter().zip(&endpoints).enumerate() {
        let name = &region.name;
        let address = &endpoint.addresses[0];
        let id = region.child.id();
        // A region that has a state file was connected earlier, and may have been detached on purpose.
        let is_new = !region.dir.join("node-0/redoubt.region").exists() && !state.is_regional();
        let source = active.filter(|&active| active != index && is_new && !is_active_active);
        if let Some(source) = source {
            replicate(endpoint, &endpoints[source].0, false, &mut |line| screen.log(&[line]))?;
        }
        let role = if source.is_some() || state.is_passive {
            format!("is passive; try: redoubt region switchover {address}{tls_options}")
        } else {
            "accepts writes".to_owned()
        };
        lines.push(format!("  {name} at {address} (process {id}) {role}"));
    }
    screen.log(&[format!("{} regions are ready", regions.len())]);
    screen.print_lines(&lines);
    Ok(())
}
