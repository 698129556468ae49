//! Starts and stops the test cluster of `tests/kubernetes`, and injects faults into its nodes.
//!
//! The cluster has real kubelets, containerd, kube-proxy and `CoreDNS`. It runs in its own namespaces and cgroup, and
//! changes none of the host's kernel parameters, mounts or other cgroups.

use harness::cgroup::Cgroup;
use harness::failure::{Outcome, ensure};
use harness::process::{Process, signal_process};
use harness::{run, setup, workspace};
use rustix::process::Signal;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

/// The address of the control plane, where the scenarios run.
pub const ADDRESS: &str = "172.30.0.1";
const CONTROLLERS: [&str; 9] =
    ["blkio", "cpu", "cpuacct", "cpuset", "devices", "freezer", "memory", "pids", "systemd"];
const MEMORY_LIMIT: &str = "12G";
/// The CPU weight of four processes.
const CPU_SHARES: &str = "4096";

/// Creates the cluster's cgroup in each hierarchy.
///
/// # Errors
/// Returns an error if this host cannot run the cluster, in which case the scenarios are skipped.
pub fn cgroups() -> Outcome<Vec<Cgroup>> {
    let create = |controller| {
        let cgroup = Cgroup::create(controller, "cluster")?;
        let path = cgroup.path();
        match controller {
            "cpu" => fs::write(path.join("cpu.shares"), CPU_SHARES)?,
            "memory" => fs::write(path.join("memory.limit_in_bytes"), MEMORY_LIMIT)?,
            "cpuset" => {
                for name in ["cpuset.cpus", "cpuset.mems"] {
                    fs::write(path.join(name), fs::read(path.with_file_name(name))?)?;
                }
                fs::write(path.join("cgroup.clone_children"), "1")?;
            }
            _ => {}
        }
        Ok(cgroup)
    };
    CONTROLLERS.into_iter().map(create).collect()
}

/// Starts the cluster, runs `command` in it, and stops it. The registry serves `images` by name.
///
/// # Errors
/// Returns an error if the cluster does not start or the command fails.
pub fn run(cgroups: &[Cgroup], images: &[(String, PathBuf)], command: &[String]) -> Outcome {
    setup::nftables()?;
    let programs = setup::kubernetes::find()?;
    let directories =
        [programs.kubernetes, programs.debian.join("usr/bin"), programs.debian.join("usr/sbin")];
    let path = env::var_os("PATH").unwrap_or_default();
    let images: Vec<String> =
        images.iter().map(|(name, path)| format!("{name}={}", path.display())).collect();
    let cgroups: Vec<String> = cgroups.iter().map(|one| one.path().display().to_string()).collect();
    let state = workspace::scratch("kubernetes")?;
    let mut unshare = Command::new("unshare");
    unshare.args([
        "--net",
        "--mount",
        "--uts",
        "--ipc",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ]);
    unshare.arg(script("plane.sh")).args(command);
    unshare.env("PATH", env::join_paths(directories.into_iter().chain(env::split_paths(&path)))?);
    unshare.env("CNI_PLUGINS", programs.debian.join("usr/lib/cni")).env("IMAGES", images.join(" "));
    unshare
        .env("KUBECACHEDIR", state.join("cache"))
        .env("STATE", state)
        .env("CGROUPS", cgroups.join(" "));
    let status = Process::spawn(unshare)?.wait(u64::MAX)?;
    ensure(status.success(), || format!("the scenarios or the cluster failed: {status}"))
}

fn script(name: &str) -> PathBuf {
    workspace::root().join("tests/kubernetes").join(name)
}

/// Returns the directory with the cluster's logs and volumes.
///
/// # Errors
/// Returns an error if called outside the cluster.
pub fn state() -> Outcome<PathBuf> {
    Ok(env::var("STATE")?.into())
}

fn process_id(file: &str) -> Outcome<i32> {
    Ok(fs::read_to_string(state()?.join(file))?.trim().parse()?)
}

/// A fault of a node.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// All processes of the node are killed. Its volumes survive.
    Crash,
    /// The node keeps running without a network.
    Partition,
    /// The nodes reach only each other.
    CutOff,
    /// The kubelet is suspended, and the pods keep running.
    HungKubelet,
    /// The node's pods cannot reach the API server.
    NoApiServer,
}

/// Injects a fault into the nodes while `body` runs.
///
/// # Errors
/// Returns an error if `body` fails, or the fault cannot be injected or repaired.
pub fn with_fault(nodes: &[&str], fault: Fault, body: impl FnOnce() -> Outcome) -> Outcome {
    const BLOCK: &str = "table ip fault { chain out { type filter hook forward priority 0; tcp dport 6443 drop; }; }";
    let nft = |node: &str, rules: &str| {
        let id = process_id(&format!("{node}/pid"))?.to_string();
        run::quietly("nsenter", &["--target", &id, "--net", "nft", rules])
    };
    for node in nodes {
        match fault {
            Fault::Crash => {
                let is_killed = signal_process(process_id(&format!("{node}/pid"))?, Signal::KILL);
                ensure(is_killed, || format!("{node} is not running"))?;
            }
            Fault::Partition => run::quietly("ip", &["link", "set", node, "down"])?,
            Fault::CutOff => nft(node, &only_between(nodes))?,
            Fault::HungKubelet => signal_kubelet(node, Signal::STOP)?,
            Fault::NoApiServer => nft(node, BLOCK)?,
        }
    }
    let outcome = body();
    for node in nodes {
        match fault {
            Fault::Crash => {
                run::finish(Command::new(script("node.sh")).arg(node.trim_start_matches("node")))?;
            }
            Fault::Partition => run::quietly("ip", &["link", "set", node, "up"])?,
            Fault::HungKubelet => signal_kubelet(node, Signal::CONT)?,
            Fault::CutOff | Fault::NoApiServer => nft(node, "delete table ip fault")?,
        }
    }
    outcome
}

/// Returns the rules with which a node exchanges packets only with `nodes` and their pods.
fn only_between(nodes: &[&str]) -> String {
    let numbers = nodes.iter().map(|node| node.trim_start_matches("node"));
    let ranges: Vec<String> =
        numbers.map(|at| format!("172.30.0.1{at}, 10.244.{at}.0/24")).collect();
    let ranges = ranges.join(", ");
    format!(
        "table ip fault {{ \
         chain in {{ type filter hook prerouting priority 0; iifname eth0 ip saddr != {{ {ranges} }} drop; }}; \
         chain out {{ type filter hook postrouting priority 0; oifname eth0 ip daddr != {{ {ranges} }} drop; }}; }}"
    )
}

fn signal_kubelet(node: &str, signal: Signal) -> Outcome {
    let init = process_id(&format!("{node}/pid"))?;
    let children = fs::read_to_string(format!("/proc/{init}/task/{init}/children"))?;
    let is_kubelet = |id: &&str| {
        fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|name| name.trim() == "kubelet")
    };
    let id = children.split_whitespace().find(is_kubelet).and_then(|id| id.parse().ok());
    ensure(id.is_some_and(|id| signal_process(id, signal)), || format!("{node} has no kubelet"))
}

/// Makes the nodes hand out their lowest free pod addresses next.
///
/// # Errors
/// Returns an error if called outside the cluster.
pub fn reuse_addresses() -> Outcome {
    for node in 1..=3 {
        // A node that has had no pod has no such file.
        let _ = fs::remove_file(
            state()?.join(format!("node{node}/lib/cni/networks/pods/last_reserved_ip.0")),
        );
    }
    Ok(())
}

/// Sends a signal to the API server.
///
/// # Errors
/// Returns an error if the API server is not running.
pub fn signal_api_server(signal: Signal) -> Outcome {
    ensure(signal_process(process_id("apiserver.pid")?, signal), || {
        "there is no API server".to_owned()
    })
}

/// Sends a signal to the processes of a pod whose command line starts with `program`, without involving Kubernetes.
///
/// # Errors
/// Returns an error if the pod has no such process.
pub fn signal_pod(namespace: &str, pod: &str, program: &str, signal: Signal) -> Outcome {
    let processes = pod_processes(namespace, pod, program)?;
    let count = processes.into_iter().filter(|id| signal_process(*id, signal)).count();
    ensure(count > 0, || format!("{pod} has no processes"))
}

/// Drops the packets between a pod and `addresses` while `body` runs.
///
/// # Errors
/// Returns an error if `body` fails, or the fault cannot be injected or repaired.
pub fn with_pod_cut_off(
    namespace: &str,
    pod: &str,
    addresses: &[String],
    body: impl FnOnce() -> Outcome,
) -> Outcome {
    let processes = pod_processes(namespace, pod, "")?;
    ensure(!processes.is_empty(), || format!("{pod} has no processes"))?;
    let id = processes[0].to_string();
    let nft = |rules: &str| run::quietly("nsenter", &["--target", &id, "--net", "nft", rules]);
    let addresses = addresses.join(", ");
    nft(&format!(
        "table ip fault {{ chain in {{ type filter hook input priority 0; ip saddr {{ {addresses} }} drop; }}; \
         chain out {{ type filter hook output priority 0; ip daddr {{ {addresses} }} drop; }}; }}"
    ))?;
    let outcome = body();
    nft("delete table ip fault").and(outcome)
}

/// Returns the processes of a pod whose command line starts with `program`.
fn pod_processes(namespace: &str, pod: &str, program: &str) -> Outcome<Vec<i32>> {
    let variables = [format!("POD_NAME={pod}"), format!("POD_NAMESPACE={namespace}")];
    let of_pod = |entry: fs::DirEntry| {
        let read = |name| fs::read(entry.path().join(name)).unwrap_or_default();
        let environment = read("environ");
        let has = |wanted: &String| {
            environment.split(|byte| *byte == 0).any(|at| at == wanted.as_bytes())
        };
        let is_meant = variables.iter().all(has) && read("cmdline").starts_with(program.as_bytes());
        entry.file_name().to_str().filter(|_| is_meant)?.parse().ok()
    };
    Ok(fs::read_dir("/proc")?.flatten().filter_map(of_pod).collect())
}
