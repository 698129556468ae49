//! The server process: its title, CPU affinity, shutdown by signal (aborted and forced), and background save
//! statistics.

use crate::support::server::{Client, Server, request};
use resp::value::Value;
use std::io::Write;
use std::net::TcpStream;
use std::process::{Command, Stdio};

fn ok() -> Value {
    Value::Simple("OK".into())
}

#[test]
fn a_shutdown_by_signal_can_be_aborted() {
    let mut server = Server::start(&["--enable-debug-command", "yes"]);
    let mut client = server.connect();
    let nothing = Value::Error("ERR No shutdown in progress.".into());
    assert_eq!(client.call(&["shutdown", "abort"]), nothing);
    for _ in 0..2 {
        client.call(&["debug", "pause-cron", "1"]);
        server.signal("TERM");
        // The signal is delivered asynchronously.
        base::poll::until(|| client.call(&["shutdown", "abort"]) != nothing);
        client.call(&["debug", "pause-cron", "0"]);
        assert_eq!(client.call(&["ping"]), Value::Simple("PONG".into()));
    }
    // All signals have been handled by now, and none has stopped the server.
    server.signal("TERM");
    assert_eq!(server.code(), Some(0));
}

#[test]
fn the_title_matches_the_template() {
    let server = Server::start(&[]);
    assert_eq!(server.title(), format!("{} 127.0.0.1:{}", Server::program(), server.port));
    let long = "x".repeat(400);
    server.connect().set("proc-title-template", &format!("{long} {{port}}"));
    assert_eq!(server.title(), format!("{long} {}", server.port));
    server.connect().set("proc-title-template", "short");
    assert_eq!(server.title(), "short");
}

#[test]
fn a_second_interrupt_ends_a_save_at_once() {
    let mut server = Server::start(&["--save", "900 1"]);
    let mut client = server.connect();
    client.fill(100);
    client.set("rdb-key-save-delay", "10000000");
    server.signal("INT");
    server.wait_for_file("temp-", true);
    server.signal("INT");
    assert_eq!(server.code(), Some(1));
    server.wait_for_file("temp-", false);
    server.wait_for_file("dump.rdb", false);
}

/// The shutdown pause is independent of `CLIENT PAUSE`, because writes acknowledged during the final save would be
/// lost.
#[test]
fn clients_cannot_lift_the_shutdown_pause() {
    let mut server = Server::start(&[]);
    let mut control = server.connect();
    control.fill(100);
    control.set("rdb-key-save-delay", "10000000");
    let mut stopping = server.connect();
    let mut writer = server.connect();
    stopping.send(&request(&["shutdown", "save"]));
    server.wait_for_file("temp-", true);
    assert_eq!(control.call(&["client", "pause", "100000", "write"]), ok());
    assert_eq!(control.call(&["client", "unpause"]), ok());
    writer.send(&request(&["set", "late", "v"]));
    // The writer waits, and so does the client that sent SHUTDOWN.
    server.wait_for_parked(2);
    control.set("rdb-key-save-delay", "0");
    assert!(writer.rest().is_empty(), "a write that is not in the snapshot was acknowledged");
    assert_eq!(server.code(), Some(0));
}

#[test]
fn a_failed_shutdown_preserves_client_pause() {
    let server = Server::start(&[]);
    // The snapshot cannot replace a directory.
    std::fs::create_dir(server.dir.path().join("dump.rdb")).unwrap();
    let mut control = server.connect();
    let mut writer = server.connect();
    assert_eq!(control.call(&["client", "pause", "100000", "write"]), ok());
    let failed = "ERR Errors trying to SHUTDOWN. Check logs.";
    assert_eq!(control.call(&["shutdown", "save"]), Value::Error(failed.into()));
    control.send(&request(&["set", "k", "v"]));
    writer.send(&request(&["incr", "n"]));
    // No other client is waiting.
    server.wait_for_parked(2);
    assert_eq!(server.connect().call(&["client", "unpause"]), ok());
    assert_eq!((control.reply(), writer.reply()), (ok(), Value::Integer(1)));
}

#[test]
fn a_save_reports_its_progress_and_copy_on_write_size() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for number in 0..1000 {
        client.call(&["set", &format!("k{number}"), &"A".repeat(500)]);
    }
    client.set("rdb-key-save-delay", "10000000");
    assert_eq!(server.info("current_cow_size"), 0);
    client.call(&["bgsave"]);
    assert_eq!(server.info("current_save_keys_total"), 1000);
    for number in 0..1000 {
        client.call(&["setrange", &format!("k{number}"), "0", "B"]);
    }
    // The snapshot scan is stalled at its first keys.
    let ahead = server.info("current_cow_size");
    assert!(ahead > 900 * 500, "{ahead}");
    client.set("rdb-key-save-delay", "0");
    server.wait_for_info("rdb_bgsave_in_progress", 0);
    assert_eq!(server.info("rdb_last_cow_size"), ahead);
    assert_eq!(server.info("current_cow_size"), 0);
    assert_eq!(server.info("rdb_saves"), 1);
}

/// Returns the CPU list of a thread or process from its status file in `/proc`.
fn cpu_list(status: &str) -> String {
    let status = std::fs::read_to_string(status).unwrap_or_default();
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    list.unwrap_or_default().trim().to_owned()
}

#[test]
fn threads_run_on_the_configured_cpus() {
    let all = cpu_list("/proc/thread-self/status");
    let first: String = all.chars().take_while(char::is_ascii_digit).collect();
    for (setting, bound, free) in [
        ("server-cpulist", &["loop-0", "loop-1", "repl-link", "repl-replicas"][..], "redoubt"),
        ("server_cpulist", &["saver", "aof-rewrite"], "aof"),
        ("bgsave-cpulist", &["saver"], "loop-0"),
        ("aof-rewrite-cpulist", &["aof-rewrite"], "aof"),
        ("bio-cpulist", &["aof", "freeing"], "loop-0"),
    ] {
        let server = Server::start(&[&format!("--{setting}"), &first, "--appendonly", "yes"]);
        let mut client = server.connect();
        client.call(&["set", "key", "value"]);
        for thread in bound {
            // The key delay keeps the save thread alive.
            client.set("rdb-key-save-delay", "100000000");
            match *thread {
                "saver" => drop(client.call(&["bgsave"])),
                "aof-rewrite" => drop(client.call(&["bgrewriteaof"])),
                "freeing" => free_a_set(&mut client),
                _ => {}
            }
            server.wait_for_thread(thread, &first, cpu_list);
            client.set("rdb-key-save-delay", "0");
            server.wait_for_info("rdb_bgsave_in_progress", 0);
            server.wait_for_info("aof_rewrite_in_progress", 0);
        }
        server.wait_for_thread(free, &all, cpu_list);
    }
}

/// Makes the server free a large set in the background.
fn free_a_set(client: &mut Client<TcpStream>) {
    let members: Vec<String> = (0..10_000).map(|number| format!("member:{number}")).collect();
    let args = ["sadd", "set"].into_iter().chain(members.iter().map(String::as_str));
    client.call(&args.collect::<Vec<_>>());
    assert_eq!(client.call(&["unlink", "set"]), Value::Integer(1));
}

#[test]
fn key_load_delay_can_be_disabled_during_a_load() {
    let primary = Server::start(&[]);
    let mut client = primary.connect();
    client.fill(100);
    client.call(&["save"]);
    // The maximum delay for each key.
    let replica = Server::start(&["--key-load-delay", "2147483647"]);
    let mut to = replica.connect();
    to.call(&["replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.wait_for_info("master_sync_in_progress", 1);
    to.set("key-load-delay", "0");
    replica.wait_for_info("master_sync_in_progress", 0);
    assert_eq!(to.call(&["dbsize"]), Value::Integer(100));
}

#[test]
fn sighup_is_ignored() {
    let mut server = Server::start(&[]);
    server.signal("HUP");
    server.signal("TERM");
    assert_eq!(server.code(), Some(0), "SIGTERM stops the server");
}

#[test]
fn startup_fails_if_the_log_cannot_be_opened() {
    let dir = tempfile::tempdir().unwrap();
    let (_, output_text) = Server::start_in(dir, &["--logfile", "absent/log"]).err().unwrap();
    assert!(
        output_text.contains("Can't open the log file: No such file or directory"),
        "{output_text}"
    );
}

#[test]
fn a_daemon_reads_its_configuration_from_standard_input() {
    let dir = tempfile::tempdir().unwrap();
    let port = ports::free(1).unwrap();
    let path = dir.path().to_str().unwrap();
    let lines = format!("daemonize yes\nport {port}\nrequirepass secret\ndir {path}\nsave \"\"\n");
    let mut starter = Command::new(Server::program())
        .args(["server", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    starter.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
    assert!(starter.wait().unwrap().success());
    let stream = TcpStream::connect(("127.0.0.1", port));
    let mut client = Client::new(stream.expect("the daemon listens once its starter has exited"));
    assert!(matches!(client.call(&["ping"]), Value::Error(_)), "without the password");
    assert_eq!(client.call(&["auth", "secret"]), ok());
    client.send(&request(&["shutdown", "nosave"]));
    assert!(client.rest().is_empty());
}
