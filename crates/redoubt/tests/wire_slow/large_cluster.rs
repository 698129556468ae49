//! The tools on a mock cluster that has more nodes than they may open files, and some frozen nodes.

use client::Client;
use resp::Value;
use rustix::net::{Shutdown, shutdown};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fmt::Write;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::{Command, Output};
use std::thread;
use transport::Socket;

const NODES: usize = 1_100;
/// Every node at a multiple of this index accepts connections and never replies, except for the first.
const FROZEN_EVERY: usize = 25;
/// The time limit of a tool in seconds. One timeout for each frozen node would exceed it.
const SECONDS_MAX: &str = "60";

fn is_frozen(index: usize) -> bool {
    index > 0 && index.is_multiple_of(FROZEN_EVERY)
}

/// Returns the reply of the node `own` to CLUSTER NODES. The first node owns all slots, and only it lists the others.
fn view(ports: &[u16], own: usize) -> String {
    let listed = if own == 0 { (0..NODES).collect() } else { vec![0, own] };
    let mut text = String::new();
    for index in listed {
        let myself = if index == own { "myself," } else { "" };
        let slots = if index == 0 { " 0-16383" } else { "" };
        let port = ports[index];
        writeln!(text, "{index:040} 127.0.0.1:{port}@1 {myself}master - 0 0 1 connected{slots}")
            .unwrap();
    }
    text
}

fn serve(listener: &TcpListener, ports: &[u16], own: usize) {
    let bulk = |text: String| format!("${}\r\n{text}\r\n", text.len());
    while let Ok((stream, _)) = listener.accept() {
        // A request has the format of a reply.
        let mut peer = Client::over(Socket::from(OwnedFd::from(stream)));
        while let Ok(request) = peer.receive() {
            let name = request.as_array().and_then(<[_]>::first).and_then(Value::as_text).unwrap();
            let reply = match &*name {
                "INFO" => bulk(format!("run_id:{own}\r\nrole:master\r\ncluster_enabled:1\r\n")),
                "CLUSTER" => bulk(view(ports, own)),
                "DBSIZE" => ":1\r\n".to_owned(),
                _ => "-ERR unknown command\r\n".to_owned(),
            };
            if peer.send_raw(reply.as_bytes()).is_err() {
                break;
            }
        }
    }
}

/// Runs `redoubt ARGUMENTS ADDRESS` with 1,024 descriptors on a new mock cluster. Also returns the ports of the nodes.
fn run(arguments: &str) -> (Output, Vec<u16>) {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let listeners: Vec<_> = (0..NODES).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let ports: Vec<u16> = listeners.iter().map(|one| one.local_addr().unwrap().port()).collect();
    let script = format!(
        "ulimit -n 1024 && exec timeout {SECONDS_MAX} \"$0\" {arguments} 127.0.0.1:{}",
        ports[0]
    );
    let output = thread::scope(|scope| {
        for (own, listener) in listeners.iter().enumerate().filter(|(own, _)| !is_frozen(*own)) {
            let ports = &ports;
            scope.spawn(move || serve(listener, ports, own));
        }
        let output = Command::new("sh")
            .args(["-c", &script, crate::support::server::Server::program()])
            .output();
        for listener in &listeners {
            shutdown(listener, Shutdown::Both).unwrap();
        }
        output.unwrap()
    });
    (output, ports)
}

fn addresses(ports: &[u16], are_frozen: bool) -> Vec<String> {
    let nodes = ports.iter().enumerate().filter(|(index, _)| is_frozen(*index) == are_frozen);
    nodes.map(|(_, port)| format!("127.0.0.1:{port}")).collect()
}

#[test]
fn check_reports_every_node_in_order_despite_frozen_nodes() {
    let (output, ports) = run("cli --cluster check");
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    assert_eq!(output.status.code(), Some(0), "{stderr}");
    let counted = stdout.lines().filter(|line| line.contains("-> 1 keys"));
    let counted: Vec<_> = counted.map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(counted, addresses(&ports, false));
    let error = |at| format!("Could not connect to Redis at {at}: timed out waiting for a reply\n");
    assert_eq!(stderr, addresses(&ports, true).into_iter().map(error).collect::<String>());
}

#[test]
fn doctor_reports_every_node_despite_frozen_nodes() {
    let (output, ports) = run("doctor --json");
    assert_eq!((output.status.code(), &*output.stderr), (Some(1), &b""[..]));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let silent = report["silent"].as_array().unwrap();
    assert!(addresses(&ports, true).iter().all(|at| silent.contains(&at.as_str().into())));
    assert_eq!(report["servers"].as_array().unwrap().len() + silent.len(), NODES);
    // A loaded host can make a working node miss the timeout.
    assert!(silent.len() < NODES / 2);
}
