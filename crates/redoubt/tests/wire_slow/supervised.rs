//! Running under systemd: the notifications of a server and of a sentinel, and system call filters.

use crate::support::server::{Client, Process, Server, send_signal, wait_until};
use resp::value::Value;
use rustix::process::Signal;
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// A mock service manager and the process that it has started.
struct Manager {
    socket: UnixDatagram,
    process: Process,
}

impl Manager {
    fn start(dir: &Path, arguments: &[&str]) -> Manager {
        let path = dir.join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let child = Command::new(Server::program())
            .args(arguments)
            .env("NOTIFY_SOCKET", &path)
            .current_dir(dir)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        Manager { socket, process: Process(child) }
    }

    /// Waits for the notification `line` and returns the lines received before it.
    fn wait_for_notification(&self, line: &str) -> Vec<String> {
        let mut before = Vec::new();
        loop {
            let mut bytes = [0; 4096];
            let len = self.socket.recv(&mut bytes).unwrap_or_else(|_| panic!("{line}: {before:?}"));
            let text = String::from_utf8(bytes[..len].to_vec()).unwrap();
            if text.lines().any(|heard| heard == line) {
                return before;
            }
            before.extend(text.lines().map(str::to_owned));
        }
    }

    fn stops(&mut self) {
        self.process.signal("TERM");
        self.wait_for_notification("STOPPING=1");
        assert_eq!(self.process.0.wait().unwrap().code(), Some(0));
    }
}

#[test]
fn systemd_is_notified_when_a_server_is_ready_and_when_it_stops() {
    for options in
        [&["--supervised", "systemd"][..], &["--supervised", "auto", "--daemonize", "yes"]]
    {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("socket");
        let own = ["server", "--port", "0", "--unixsocket", socket.to_str().unwrap()];
        let mut manager = Manager::start(dir.path(), &[&own, options].concat());
        let before = manager.wait_for_notification("READY=1");
        assert!(before.iter().any(|line| line.starts_with("EXTEND_TIMEOUT_USEC=")), "{before:?}");
        assert!(before.iter().any(|line| line.starts_with("STATUS=")), "{before:?}");
        // The server stays in the foreground despite `daemonize`, and now accepts connections.
        assert!(manager.process.0.try_wait().unwrap().is_none());
        check_supervised_info(UnixStream::connect(&socket).unwrap());
        manager.stops();
    }
}

fn check_supervised_info(stream: impl Read + Write) {
    let Value::Bulk(info) = Client::new(stream).call(&["info", "server"]) else { panic!("INFO") };
    let info = String::from_utf8(info).unwrap();
    assert!(info.contains("\r\nprocess_supervised:systemd\r\n"), "{info}");
}

#[test]
fn a_sentinel_notifies_systemd() {
    let dir = tempfile::tempdir().unwrap();
    let port = ports::free(1).unwrap();
    let conf = dir.path().join("sentinel.conf");
    let lines = format!("port {port}\nbind 127.0.0.1\nunixsocket socket\nsupervised systemd\n");
    std::fs::write(&conf, lines).unwrap();
    let mut manager = Manager::start(dir.path(), &["sentinel", conf.to_str().unwrap()]);
    manager.wait_for_notification("READY=1");
    check_supervised_info(TcpStream::connect(("127.0.0.1", port)).unwrap());
    check_supervised_info(UnixStream::connect(dir.path().join("socket")).unwrap());
    manager.stops();
}

#[test]
fn without_a_manager_a_server_goes_into_the_background() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("socket");
    let pid_file = dir.path().join("pid");
    let options = ["server", "--port", "0", "--supervised", "systemd", "--daemonize", "yes"];
    let mut server = Command::new(Server::program());
    server.args(options).arg("--unixsocket").arg(&socket).arg("--pidfile").arg(&pid_file);
    let ended = server.env_remove("NOTIFY_SOCKET").current_dir(dir.path()).status().unwrap();
    assert_eq!(ended.code(), Some(0));
    let serves = || UnixStream::connect(&socket).is_ok();
    wait_until(serves, || "there is no server".to_owned());
    let process = std::fs::read_to_string(&pid_file).unwrap();
    send_signal(&process, Signal::TERM).unwrap();
    wait_until(|| !pid_file.exists(), || "the server does not exit".to_owned());
}

/// The system calls in systemd's `@privileged` and `@resources` groups that a server might use.
const FORBIDDEN: &[i64] = &[
    libc::SYS_chown,
    libc::SYS_chroot,
    libc::SYS_fchown,
    libc::SYS_fchownat,
    libc::SYS_ioprio_set,
    libc::SYS_lchown,
    libc::SYS_mbind,
    libc::SYS_migrate_pages,
    libc::SYS_move_pages,
    libc::SYS_quotactl,
    libc::SYS_sched_setaffinity,
    libc::SYS_sched_setattr,
    libc::SYS_sched_setparam,
    libc::SYS_sched_setscheduler,
    libc::SYS_set_mempolicy,
    libc::SYS_setgroups,
    libc::SYS_setpriority,
    libc::SYS_setresuid,
    libc::SYS_setreuid,
    libc::SYS_setrlimit,
    libc::SYS_setuid,
];

/// System calls that are only optimizations and that containers reject.
const REFUSED: &[i64] = &[
    libc::SYS_io_uring_setup,
    libc::SYS_io_uring_enter,
    libc::SYS_io_uring_register,
    libc::SYS_sched_setaffinity,
    libc::SYS_sched_setattr,
    libc::SYS_madvise,
];

/// Starts a server under a seccomp filter that applies `action` to each of `calls`.
fn filtered(calls: &[i64], action: SeccompAction, options: &[&str]) -> Server {
    let rules = calls.iter().map(|&call| (call, Vec::new())).collect();
    let architecture = std::env::consts::ARCH.try_into().unwrap();
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, action, architecture).unwrap();
    let program: BpfProgram = filter.try_into().unwrap();
    // A filter applies to its thread and to the processes that the thread starts.
    std::thread::scope(|scope| {
        let start = || {
            seccompiler::apply_filter(&program).unwrap();
            Server::start(options)
        };
        scope.spawn(start).join().unwrap()
    })
}

#[test]
fn a_server_works_under_system_call_filters() {
    let plain = &["--appendonly", "yes"][..];
    let bound = &["--server-cpulist", "0", "--bgsave-cpulist", "0"][..];
    for (calls, action, options) in [
        (FORBIDDEN, SeccompAction::KillProcess, plain),
        (FORBIDDEN, SeccompAction::KillProcess, bound),
        // EPERM, which Docker returns, and ENOSYS.
        (REFUSED, SeccompAction::Errno(1), plain),
        (REFUSED, SeccompAction::Errno(38), bound),
        (&[libc::SYS_io_uring_enter], SeccompAction::Errno(1), &["--io-backend", "auto"]),
    ] {
        let mut server = filtered(calls, action, options);
        let mut client = server.connect();
        client.call(&["set", "k", "v"]);
        client.call(&["bgsave"]);
        server.wait_for_info("rdb_saves", 1);
        client.call(&["bgrewriteaof"]);
        server.wait_for_info("aof_rewrites", if options == plain { 2 } else { 1 });
        client.call(&["flushall", "async"]);
        server.signal("TERM");
        assert_eq!(server.code(), Some(0), "{options:?}");
    }
}
