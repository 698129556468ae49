//! The basic cases of encryption at rest.

use crate::support::encryption::{
    SECRET, count, files, increment, keys, populated, start, wait_for_files, write_keys,
};
use crate::support::server::{ask, wait_until};
use std::fs;
use std::path::Path;

fn has_secret(directory: &Path) -> bool {
    files(directory)
        .iter()
        .any(|path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(SECRET))
}

#[test]
fn a_wrong_or_missing_key_stops_the_start_and_changes_no_file() {
    let right = keys("a");
    let wrong = keys("b");
    let mut directory = populated(Some(&right));
    assert!(!has_secret(directory.path()));
    let before = fs::read(increment(&directory)).unwrap();
    // The snapshot is inspected first.
    for _ in ["snapshot", "append-only file"] {
        for (keys, cause) in
            [(Some(&wrong), "not in the key file"), (None, "Set encryption-key-file")]
        {
            let (same, output) = start(directory, keys, &[]).err().unwrap();
            assert!(output.contains(cause), "{output}");
            directory = same;
        }
        let _ = fs::remove_file(directory.path().join("dump.rdb"));
    }
    assert!(fs::read(increment(&directory)).unwrap() == before);
    assert_eq!(count(&start(directory, Some(&right), &[]).unwrap()), "Integer(4)");
}

#[test]
fn existing_files_are_encrypted_at_startup_and_keys_rotate_online() {
    let directory = populated(None);
    let file = keys("a");
    assert!(has_secret(directory.path()));
    let server = start(directory, Some(&file), &[]).unwrap();
    wait_until(|| !has_secret(server.dir.path()), || "plaintext remains".into());
    wait_for_files(&server);
    write_keys(&file, "ba");
    ask(&mut server.connect(), "save");
    ask(&mut server.connect(), "bgrewriteaof");
    wait_for_files(&server);
    write_keys(&file, "b");
    let server = start(server.kill(), Some(&file), &[]).unwrap();
    assert_eq!(count(&server), "Integer(4)");
    let server = start(server.kill(), Some(&file), &["--appendonly", "no"]).unwrap();
    assert_eq!(ask(&mut server.connect(), "get last"), SECRET);
}
