//! Hosts with many cores, few descriptors or transparent huge pages.

use crate::support::server::{Server, ask, request};
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::fs;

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

#[test]
fn many_event_loops_leave_descriptors_for_all_clients_and_a_save() {
    // The second limit is too low for `maxclients`, unless the test may raise it.
    for limit in ["128:1024", "200:200"] {
        let server = start(
            &format!("prlimit --nofile={limit}"),
            "--io-threads 32 --io-backend auto --maxclients 150",
        );
        let mut first = server.connect();
        let info = ask(&mut first, "info clients");
        let allowed = info.lines().find_map(|line| line.strip_prefix("maxclients:")).unwrap();
        let allowed: usize = allowed.parse().unwrap();
        assert!(allowed == 150 || limit == "200:200" && allowed > 32, "{limit}: {allowed}");
        // The connection that has detected the start may still count.
        let mut clients: Vec<_> = (2..allowed).map(|_| server.connect()).collect();
        for client in &mut clients {
            assert_eq!(ask(client, "ping"), "PONG");
        }
        assert_eq!(ask(&mut first, "save"), "OK");
    }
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
