//! Runs the backup scripts of a well-known Redis guide. Apart from addresses, directories and names, only `aws` and
//! `systemctl` are replaced: by a local directory and by direct control of the server process.

use crate::support::server::{Client, send_signal, wait_until};
use resp::value::Value;
use rustix::process::Signal;
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// A stub for `aws` that stores the uploaded file.
const AWS: &str =
    "#!/bin/sh\ntest \"$1 $2\" = 's3 cp' && cp \"$3\" \"$(dirname \"$0\")/uploaded.rdb.gz\"\n";
/// A stub for `systemctl` that returns once the server has exited or responds.
const SYSTEMCTL: &str = "\
#!/bin/sh
case $1 in
stop)
    process=$(cat DATA/pid)
    kill $process
    while kill -0 $process 2>/dev/null; do sleep 0.02; done ;;
start)
    redis-server DATA/redis.conf
    until redis-cli -p PORT -a password PING 2>/dev/null | grep -q PONG; do sleep 0.02; done ;;
esac
";

/// A host with a service, its data and backups, and the executables that the scripts call.
struct TestHost {
    directory: TempDir,
    port: String,
}

impl TestHost {
    fn new() -> TestHost {
        let directory = tempfile::tempdir().unwrap();
        // The port stays reserved for a while, so no other test receives it.
        let port = ports::free(1).unwrap();
        let host = TestHost { directory, port: port.to_string() };
        for directory in ["data", "bin"] {
            fs::create_dir(host.at(directory)).unwrap();
        }
        for program in ["redis-server", "redis-cli", "redis-check-rdb"] {
            symlink(crate::support::server::Server::program(), host.at("bin").join(program))
                .unwrap();
        }
        for (name, text) in [("aws", AWS), ("systemctl", SYSTEMCTL)] {
            let path = host.at("bin").join(name);
            fs::write(&path, host.filled(text)).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let settings = "port PORT\nbind 127.0.0.1\nrequirepass password\nappendonly yes\ndir DATA\npidfile DATA/pid\n\
                        logfile DATA/log\ndaemonize yes\n";
        fs::write(host.at("data/redis.conf"), host.filled(settings)).unwrap();
        host
    }

    fn at(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn filled(&self, text: &str) -> String {
        text.replace("DATA", &self.at("data").to_string_lossy()).replace("PORT", &self.port)
    }

    /// Runs a script with `names` substituted, and returns its output.
    fn run(&self, script: &str, names: &[(&str, &str)]) -> String {
        let mut script = script.to_owned();
        for (name, replacement) in names {
            assert!(script.contains(name), "{name}");
            script = script.replace(name, replacement);
        }
        let path = format!("{}:{}", self.at("bin").display(), std::env::var("PATH").unwrap());
        let output = Command::new("bash").args(["-c", &script]).env("PATH", path).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn call(&self, args: &[&str]) -> Value {
        let stream = TcpStream::connect(format!("127.0.0.1:{}", self.port)).unwrap();
        let mut client = Client::new(stream);
        assert!(client.call(&["auth", "password"]).is_status("OK"));
        client.call(args)
    }
}

impl Drop for TestHost {
    fn drop(&mut self) {
        // The server may have exited or never started.
        let process = fs::read_to_string(self.at("data/pid")).unwrap_or_default();
        let works_in = fs::read_link(format!("/proc/{}/cwd", process.trim()));
        if works_in.is_ok_and(|works_in| Some(works_in) == self.at("data").canonicalize().ok()) {
            let _ = send_signal(&process, Signal::KILL);
        }
    }
}

fn script(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/guide");
    fs::read_to_string(directory.join(name)).unwrap()
}

#[test]
fn a_backup_is_created_checked_and_restored_with_aof_enabled() {
    let host = TestHost::new();
    host.run("systemctl start redis", &[]);
    host.call(&["set", "k", "backup"]);
    let backups = host.at("backups").to_string_lossy().into_owned();
    let output_text = host.run(
        &script("backup.sh"),
        &[
            ("10.0.1.10", "127.0.0.1"),
            ("6379", &host.port),
            ("strong_master_password", "password"),
            ("/backups/redis", &backups),
            // The guide's loop compares two replies from after the save, so it never terminates, even with Redis. A
            // script must compare with the reply from before BGSAVE, which has to be from an earlier second.
            (
                "# Trigger RDB",
                "LAST=$(redis-cli -p $REDIS_PORT -a $REDIS_PASS LASTSAVE); sleep 1\n# Trigger RDB",
            ),
            (
                r#"= "$(redis-cli -h $REDIS_HOST -p $REDIS_PORT -a $REDIS_PASS LASTSAVE)" ]"#,
                r#"= "$LAST" ]"#,
            ),
        ],
    );
    let verified = output_text.lines().find_map(|line| line.strip_prefix("Backup verified: "));
    let name = verified.unwrap_or_else(|| panic!("{output_text}"));
    let uploaded = fs::read(host.at("bin/uploaded.rdb.gz")).unwrap();
    assert_eq!(uploaded, fs::read(host.at("backups").join(name)).unwrap());

    host.call(&["set", "k", "mistake"]);
    let user = String::from_utf8(Command::new("id").arg("-un").output().unwrap().stdout).unwrap();
    let output_text = host.run(
        &script("restore.sh"),
        &[
            ("dump_20260412_030000.rdb.gz", name),
            ("dump_20260412_030000.rdb", name.strip_suffix(".gz").unwrap()),
            ("/backups/redis", &backups),
            ("/data/redis", &host.at("data").to_string_lossy()),
            ("redis:redis", user.trim()),
            ("redis-cli -a", &format!("redis-cli -p {} -a", host.port)),
        ],
    );
    assert_eq!(host.call(&["get", "k"]), Value::Bulk(b"backup".to_vec()), "{output_text}");
    let log = fs::read_to_string(host.at("data/log")).unwrap();
    assert!(log.contains("appendonlydir.kept-"), "{log}");
    // The restored data survives a restart.
    let has_ended = || {
        let info = host.call(&["info", "persistence"]);
        info.as_text().unwrap().contains("aof_rewrite_in_progress:0")
    };
    wait_until(has_ended, || "the append-only file is not rewritten".to_owned());
    host.run("systemctl stop redis\nsystemctl start redis", &[]);
    assert_eq!(host.call(&["get", "k"]), Value::Bulk(b"backup".to_vec()));
}
