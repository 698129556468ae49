//! Scripts for backups as a well-known guide to Redis has them. Beside addresses, folders and names only `aws` and
//! `systemctl` stand for something else here: a folder, and the server's process.

use crate::server::{Client, wait_until};
use resp::value::Value;
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Keeps what is uploaded.
const AWS: &str =
    "#!/bin/sh\ntest \"$1 $2\" = 's3 cp' && cp \"$3\" \"$(dirname \"$0\")/uploaded.rdb.gz\"\n";
/// Ends when the server has ended, or answers.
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

/// A service with its data, its backups and the programs that scripts call.
struct Machine {
    folder: TempDir,
    port: String,
}

impl Machine {
    fn new() -> Machine {
        let folder = tempfile::tempdir().unwrap();
        // Whoever listens there next: nobody else is given it soon.
        let port = ports::free(1).unwrap();
        let machine = Machine { folder, port: port.to_string() };
        for folder in ["data", "bin"] {
            fs::create_dir(machine.at(folder)).unwrap();
        }
        for program in ["redis-server", "redis-cli", "redis-check-rdb"] {
            symlink(crate::server::Server::program(), machine.at("bin").join(program)).unwrap();
        }
        for (name, text) in [("aws", AWS), ("systemctl", SYSTEMCTL)] {
            let path = machine.at("bin").join(name);
            fs::write(&path, machine.filled(text)).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let settings = "port PORT\nbind 127.0.0.1\nrequirepass password\nappendonly yes\ndir DATA\npidfile DATA/pid\n\
                        logfile DATA/log\ndaemonize yes\n";
        fs::write(machine.at("data/redis.conf"), machine.filled(settings)).unwrap();
        machine
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn filled(&self, text: &str) -> String {
        text.replace("DATA", &self.at("data").to_string_lossy()).replace("PORT", &self.port)
    }

    /// Runs a script with other names in it; gives what it says.
    fn run(&self, script: &str, names: &[(&str, &str)]) -> String {
        let mut script = script.to_owned();
        for (name, ours) in names {
            assert!(script.contains(name), "{name}");
            script = script.replace(name, ours);
        }
        let path = format!("{}:{}", self.at("bin").display(), std::env::var("PATH").unwrap());
        let output = Command::new("bash").args(["-c", &script]).env("PATH", path).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn call(&self, words: &[&str]) -> Value {
        let stream = TcpStream::connect(format!("127.0.0.1:{}", self.port)).unwrap();
        let mut client = Client::new(stream);
        assert!(client.call(&["auth", "password"]).is_status("OK"));
        client.call(words)
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // It may have ended, or never have begun.
        let process = fs::read_to_string(self.at("data/pid")).unwrap_or_default();
        let works_in = fs::read_link(format!("/proc/{}/cwd", process.trim()));
        if works_in.is_ok_and(|works_in| Some(works_in) == self.at("data").canonicalize().ok()) {
            let _ = Command::new("kill").args(["-KILL", process.trim()]).status();
        }
    }
}

fn script(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/guide");
    fs::read_to_string(folder.join(name)).unwrap()
}

#[test]
fn a_backup_is_made_checked_and_restored_beside_an_append_only_file() {
    let machine = Machine::new();
    machine.run("systemctl start redis", &[]);
    machine.call(&["set", "k", "backup"]);
    let backups = machine.at("backups").to_string_lossy().into_owned();
    let said = machine.run(
        &script("backup.sh"),
        &[
            ("10.0.1.10", "127.0.0.1"),
            ("6379", &machine.port),
            ("strong_master_password", "password"),
            ("/backups/redis", &backups),
            // The guide's loop compares two replies from after the save, and so never ends, with Redis either. A script
            // must compare with the reply from before BGSAVE, which has to be of an earlier second.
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
    let verified = said.lines().find_map(|line| line.strip_prefix("Backup verified: "));
    let name = verified.unwrap_or_else(|| panic!("{said}"));
    let uploaded = fs::read(machine.at("bin/uploaded.rdb.gz")).unwrap();
    assert_eq!(uploaded, fs::read(machine.at("backups").join(name)).unwrap());

    machine.call(&["set", "k", "mistake"]);
    let user = String::from_utf8(Command::new("id").arg("-un").output().unwrap().stdout).unwrap();
    let said = machine.run(
        &script("restore.sh"),
        &[
            ("dump_20260412_030000.rdb.gz", name),
            ("dump_20260412_030000.rdb", name.strip_suffix(".gz").unwrap()),
            ("/backups/redis", &backups),
            ("/data/redis", &machine.at("data").to_string_lossy()),
            ("redis:redis", user.trim()),
            ("redis-cli -a", &format!("redis-cli -p {} -a", machine.port)),
        ],
    );
    assert_eq!(machine.call(&["get", "k"]), Value::Bulk(b"backup".to_vec()), "{said}");
    let log = fs::read_to_string(machine.at("data/log")).unwrap();
    assert!(log.contains("appendonlydir.kept-"), "{log}");
    // What it was restored to is what it comes back with.
    let has_ended = || {
        let info = machine.call(&["info", "persistence"]);
        info.as_text().unwrap().contains("aof_rewrite_in_progress:0")
    };
    wait_until(has_ended, || "the append-only file is not written anew".to_owned());
    machine.run("systemctl stop redis\nsystemctl start redis", &[]);
    assert_eq!(machine.call(&["get", "k"]), Value::Bulk(b"backup".to_vec()));
}
