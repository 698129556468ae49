//! Tests with valid and damaged append-only files from Redis 7.0.15, and the output of its `redis-check-aof`.

use super::*;
use std::path::PathBuf;

/// A timestamp annotation followed by `SET q 1` in database 3.
const INCREMENT: &str = "#TS:1795867315\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n\
    *3\r\n$3\r\nset\r\n$1\r\nq\r\n$1\r\n1\r\n";

struct AofDir {
    dir: tempfile::TempDir,
}

impl AofDir {
    /// Creates an append-only file with one incremental file that contains `bytes`.
    fn new(bytes: &[u8]) -> AofDir {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a.manifest"), "file a.1.incr.aof seq 1 type i\n").unwrap();
        fs::write(dir.path().join("a.1.incr.aof"), bytes).unwrap();
        AofDir { dir }
    }

    fn increment(&self) -> PathBuf {
        self.dir.path().join("a.1.incr.aof")
    }

    fn check(&self, options: &[&str], answer: &str) -> (i32, String) {
        let manifest = self.dir.path().join("a.manifest");
        let mut args: Vec<String> = options.iter().map(|word| (*word).to_owned()).collect();
        args.push(manifest.to_str().unwrap().to_owned());
        let mut out = Vec::new();
        let code =
            main("redis-check-aof", &args, &mut answer.as_bytes(), &mut out, &Bar::default());
        (code, String::from_utf8(out).unwrap())
    }
}

#[test]
fn an_intact_file_is_valid() {
    let aof = AofDir::new(INCREMENT.as_bytes());
    let size = INCREMENT.len();
    let expected = format!(
        "Start checking Multi Part AOF\nStart to check INCR files.\n\
         AOF analyzed: filename=a.1.incr.aof, size={size}, ok_up_to={size}, ok_up_to_line=13, diff=0\n\
         INCR AOF a.1.incr.aof is valid\nAll AOF files and manifest are valid\n"
    );
    assert_eq!(aof.check(&[], ""), (0, expected));
}

#[test]
fn a_torn_tail_is_truncated_on_request() {
    let aof = AofDir::new(&INCREMENT.as_bytes()[..INCREMENT.len() - 5]);
    let (code, text) = aof.check(&[], "");
    assert_eq!(code, 1);
    assert!(text.ends_with("is not valid. Use the --fix option to try fixing it.\n"), "{text}");
    let (code, text) = aof.check(&["--fix"], "n\n");
    assert!(code == 1 && text.ends_with("Continue? [y/N]: Aborting...\n"), "{text}");
    let (code, text) = aof.check(&["--fix"], "y\n");
    assert!(code == 0 && text.contains("Successfully truncated AOF a.1.incr.aof\n"), "{text}");
    let kept = fs::read(aof.increment()).unwrap();
    assert!(INCREMENT.as_bytes().starts_with(&kept) && kept.ends_with(b"$1\r\n3\r\n"));
    assert_eq!(aof.check(&[], "").0, 0);
}

#[test]
fn commands_after_the_timestamp_are_truncated_on_request() {
    let younger = format!("{INCREMENT}#TS:1795867400\r\n*1\r\n$4\r\nPING\r\n");
    let aof = AofDir::new(younger.as_bytes());
    let (code, text) = aof.check(&["--truncate-to-timestamp", "1795867399"], "");
    assert!(code == 0 && text.contains("to timestamp 1795867399\n"), "{text}");
    assert_eq!(fs::read(aof.increment()).unwrap(), INCREMENT.as_bytes());
    let (code, text) = aof.check(&["--truncate-to-timestamp", "1"], "");
    assert!(code == 1 && text.ends_with("has nothing before timestamp 1, aborting...\n"), "{text}");
}

#[test]
fn a_missing_file_or_invalid_manifest_is_reported() {
    let aof = AofDir::new(b"");
    fs::remove_file(aof.increment()).unwrap();
    let (code, text) = aof.check(&[], "");
    assert!(code == 1 && text.contains("a.1.incr.aof: No such file or directory"), "{text}");
    let mut out = Vec::new();
    assert_eq!(main("redis-check-aof", &[], &mut &b""[..], &mut out, &Bar::default()), 1);
    assert!(out.starts_with(b"Usage: redis-check-aof ["));
}

#[test]
fn damage_before_the_timestamp_is_reported() {
    let valid = INCREMENT;
    let broken = INCREMENT.replace("*3", "?3").replace("1795867315", "1795867400");
    let aof = AofDir::new([valid, &broken].concat().as_bytes());
    let (code, text) = aof.check(&["--truncate-to-timestamp", "1795867405"], "");
    assert!(code == 1 && text.ends_with("Use the --fix option to try fixing it.\n"), "{text}");
}
