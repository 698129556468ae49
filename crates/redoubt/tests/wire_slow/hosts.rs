//! Hosts with many cores, few descriptors or transparent huge pages.

use crate::support::forward_rights::replica_of;
use crate::support::server::{Client, Server, ask, request};
use crate::support::{cluster, endpoint};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::fs;
use std::net::TcpStream;

const FULL: &str = "ERR max number of clients reached";

fn start(wrapper: &str, options: &str) -> Server {
    let [wrapper, options] =
        [wrapper, options].map(|text| text.split_whitespace().collect::<Vec<_>>());
    let started = Server::start_under(&wrapper, tempfile::tempdir().unwrap(), &options);
    started.unwrap_or_else(|(_, output)| panic!("the server does not start: {output}"))
}

/// Returns a number from the server's status file in `/proc`.
fn status(server: &Server, name: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// Lowers the open file limit of a running server, so that `free` descriptors remain.
fn leave_descriptors(server: &Server, free: u64) {
    let open = fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap().count() as u64;
    let limit = Some(open + free);
    let pid = Pid::from_raw(server.pid().cast_signed());
    prlimit(pid, Resource::Nofile, Rlimit { current: limit, maximum: limit }).unwrap();
}

/// Returns the clients that the server accepts before it rejects one.
fn connect_until_full(server: &Server) -> Vec<Client<TcpStream>> {
    let mut clients = Vec::new();
    loop {
        let mut client = server.connect();
        let reply = ask(&mut client, "ping");
        if reply != "PONG" {
            assert_eq!(reply, FULL);
            return clients;
        }
        clients.push(client);
    }
}

/// Checks that the server can write a snapshot and a new AOF.
fn check_saves(admin: &mut Client<TcpStream>) {
    assert_eq!(ask(admin, "save"), "OK");
    admin.set("appendonly", "yes");
    base::poll::until(|| {
        let info = ask(admin, "info persistence");
        assert!(info.contains("aof_last_bgrewrite_status:ok"), "{info}");
        info.contains("aof_rewrite_in_progress:0") && info.contains("aof_rewrite_scheduled:0")
    });
    assert_eq!(ask(admin, "save"), "OK");
}

#[test]
fn all_event_loops_have_started_before_the_first_reply() {
    let server = start("", "--io-threads 64 --io-backend epoll");
    let descriptors = fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap();
    let targets = descriptors.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let drivers = targets.filter(|target| target.ends_with("anon_inode:[eventpoll]")).count();
    assert!(drivers >= 64, "{drivers} event loops");
}

#[test]
fn many_event_loops_leave_descriptors_for_all_clients_and_a_save() {
    // The second limit is too low for 150 clients, unless the test may raise it. Each event loop takes up to 3 descriptors.
    for (limit, served_min) in [("128:1024", 148), ("200:200", 75)] {
        let server = start(
            &format!("prlimit --nofile={limit}"),
            "--io-threads 32 --io-backend auto --maxclients 150",
        );
        let mut admin = server.connect();
        assert!(ask(&mut admin, "info clients").contains("maxclients:150"), "{limit}");
        let clients = connect_until_full(&server);
        assert!(clients.len() >= served_min, "{limit}: {}", clients.len());
        check_saves(&mut admin);
    }
}

#[test]
fn a_server_without_descriptors_for_its_event_loops_is_never_ready() {
    // The limit covers the wakers of the event loops, but not their drivers.
    let mut wrapper = vec!["prlimit", "--nofile=64:64"];
    if rustix::process::geteuid().is_root() {
        wrapper.extend(["setpriv", "--bounding-set=-sys_resource"]);
    }
    let started =
        Server::start_under(&wrapper, tempfile::tempdir().unwrap(), &["--io-threads", "40"]);
    let Err((_, output)) = started else { panic!("the server has replied") };
    // The text for `EMFILE` depends on the C library.
    assert!(output.contains("(os error 24)") && !output.contains("Ready"), "{output}");
}

#[test]
fn links_to_the_primary_leave_descriptors_for_a_save() {
    let primary = Server::start(&[]);
    let replica = replica_of(&primary, &["--replica-forward", "yes", "--io-threads", "16"]);
    let mut admin = replica.connect();
    let mut clients: Vec<_> = (0..64).map(|_| replica.connect()).collect();
    for client in &mut clients {
        assert_eq!(ask(client, "ping"), "PONG");
    }
    leave_descriptors(&replica, 40);
    // Each watching client needs its own link. Without one, it is disconnected, as if the primary were unreachable.
    let watches = |client: &mut Client<TcpStream>| {
        client.send(&request(&["watch", "key"]));
        let reply = client.try_reply().unwrap();
        reply.is_some_and(|reply| reply.as_error().is_none())
    };
    clients.retain_mut(watches);
    assert!((1..64).contains(&clients.len()), "{}", clients.len());
    let others = connect_until_full(&replica);
    check_saves(&mut admin);
    replica.wait_for_log("the open file limit");
    drop(clients);
    drop(others);
    base::poll::until(|| ask(&mut admin, "client list type normal").lines().count() == 1);
    assert_eq!(ask(&mut admin, "set key value"), "OK");
}

#[test]
fn links_to_other_shards_leave_descriptors_for_a_save() {
    let nodes = cluster::primaries(2, &["--io-threads", "16", "--cluster-node-timeout", "2000"]);
    let server = &nodes[0].server;
    let port = endpoint::open_endpoint(server);
    let mut admin = server.connect();
    let mut clients: Vec<_> = (0..64).map(|_| endpoint::connect(port)).collect();
    for client in &mut clients {
        assert_eq!(ask(client, "ping"), "PONG");
    }
    leave_descriptors(server, 24);
    for client in &mut clients {
        endpoint::send(client, "watch {foo}");
    }
    let replies: Vec<_> = clients.iter_mut().map(Client::reply).collect();
    let errors: Vec<_> = replies.iter().filter_map(resp::Value::as_error).collect();
    assert!((1..64).contains(&errors.len()), "{replies:?}");
    // The texts of EMFILE in glibc and musl.
    let texts = ["Too many open files", "No file descriptors available"];
    assert!(errors.iter().all(|error| texts.iter().any(|text| error.contains(text))), "{errors:?}");
    check_saves(&mut admin);
}

#[test]
fn the_memory_limit_outlasts_a_lack_of_descriptors() {
    // Another event loop might not have opened its driver yet.
    let server = start("", "--io-threads 1");
    let mut client = server.connect();
    let mut field = |name: &str| {
        let info = ask(&mut client, "info everything");
        info.lines().find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok()).unwrap()
    };
    let limit = field("maxmemory_process:");
    let pid = Pid::from_raw(server.pid().cast_signed());
    prlimit(pid, Resource::Nofile, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
    // The limit is cached for 1 s.
    let end_s = field("uptime_in_seconds:") + 2;
    base::poll::until(|| field("uptime_in_seconds:") >= end_s);
    assert_eq!(field("maxmemory_process:"), limit);
}

#[test]
fn the_receive_buffers_of_many_event_loops_fit_a_small_limit() {
    let server = start("", "--io-threads 16 --io-backend auto --maxmemory-process 128mb");
    let mut clients: Vec<_> = (0..16).map(|_| server.connect()).collect();
    let mut send = |count| {
        let requests = request(&["exists", &"x".repeat(4_000)]).repeat(16);
        for client in &mut clients {
            for _ in 0..count {
                client.send(&requests);
                client.expect(&b":0\r\n".repeat(16));
            }
        }
        status(&server, "RssAnon") >> 10
    };
    let before_mb = send(2);
    // With 2 MB of buffers each, the event loops would use all of them.
    let after_mb = send(32);
    assert!(after_mb < before_mb + 16, "{before_mb} MB, then {after_mb} MB");
}

#[test]
fn huge_pages_are_used_only_on_request_and_with_ample_memory() {
    // The tests themselves may run without huge pages, which the server inherits.
    if base::host::huge_page_bytes() != 2 << 20
        || rustix::thread::transparent_huge_pages_are_disabled().unwrap()
    {
        return;
    }
    for (allocator, options, expected) in [
        ("", "--maxmemory-process 1gb --io-threads 2", 0),
        ("thp:always", "--maxmemory-process 1gb --io-threads 2", 1),
        ("thp:always", "--maxmemory-process 1gb --io-threads 32", 0),
        ("", "--maxmemory-process 1gb --io-threads 2 --disable-thp no", 1),
    ] {
        let server = start(
            &format!("env MALLOC_CONF={allocator}"),
            &format!("{options} --enable-debug-command yes"),
        );
        assert_eq!(status(&server, "THP_enabled"), expected, "{allocator} {options}");
        if expected == 1 {
            let mut client = server.connect();
            assert_eq!(ask(&mut client, "debug populate 1000 key 20000"), "OK");
            client.set("maxmemory-process", "16mb");
            base::poll::until(|| status(&server, "THP_enabled") == 0);
            server.wait_for_log("Disabled transparent huge pages");
        }
    }
}

#[test]
fn the_arenas_of_many_cpus_take_no_huge_pages_from_a_small_server() {
    let server = start("env MALLOC_CONF=narenas:256,thp:always", "--maxmemory-process 256mb");
    let pages = fs::read_to_string(format!("/proc/{}/smaps_rollup", server.pid())).unwrap();
    let line = pages.lines().find_map(|line| line.strip_prefix("AnonHugePages:")).unwrap();
    let kilobytes: u64 = line.split_whitespace().next().unwrap().parse().unwrap();
    // The allocator maps data and metadata before the server reads its settings.
    assert!(kilobytes <= 3 * 2_048, "{kilobytes} KB");
}

#[test]
fn a_small_margin_above_maxmemory_limits_the_event_loops() {
    let server = start("", "--io-threads 64 --maxmemory-process 256mb --maxmemory 216mb");
    server.wait_for_log("Using at most 10 event loops instead of 64");
    assert!(status(&server, "Threads") < 40);
}
