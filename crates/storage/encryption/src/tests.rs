//! Tests on the simulated disk, which injects errors and power failures.

use crate::format::HEADER_BYTES;
use crate::scratch::EncryptedScratch;
use crate::{EncryptedDisk, Keyring};
use base::disk::memory::{Fault, MemoryDisk};
use base::disk::{Disk, DiskFile, SystemDisk};
use base::random::Random;
use std::io::{Cursor, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

fn path() -> &'static Path {
    Path::new("/d/file")
}

/// Returns a key file with one key for each of `digits`.
fn keys(digits: &str) -> String {
    let line = |digit: char| {
        if digit == '-' { "plaintext".to_owned() } else { digit.to_string().repeat(64) }
    };
    digits.chars().map(line).collect::<Vec<_>>().join("\n")
}

fn over(memory: &MemoryDisk, digits: &str) -> EncryptedDisk {
    let keyring = Keyring::parse(&keys(digits), path()).unwrap_or_default();
    EncryptedDisk::new(Arc::new(memory.clone()), keyring)
}

fn create(memory: &MemoryDisk, digits: &str) -> Box<dyn DiskFile> {
    let file = over(memory, digits).create(path()).unwrap();
    memory.sync_directory(Path::new("/d")).unwrap();
    file
}

/// Returns the plaintext, and the kind of the error that ends it.
fn read(memory: &MemoryDisk, digits: &str) -> (Vec<u8>, Option<ErrorKind>) {
    let mut bytes = Vec::new();
    let result =
        over(memory, digits).read(path()).and_then(|mut file| file.read_to_end(&mut bytes));
    (bytes, result.err().map(|error| error.kind()))
}

fn noise(random: &mut Random, len_max: u64) -> Vec<u8> {
    (0..=random.below(len_max)).map(|_| random.below(256).to_le_bytes()[0]).collect()
}

#[test]
fn files_are_unreadable_without_their_key() {
    let memory = MemoryDisk::default();
    let text = b"secret".repeat(60_000);
    create(&memory, "ab").write_all(&text).unwrap();
    assert!(!memory.bytes(path()).unwrap().windows(6).any(|bytes| bytes == b"secret"));
    for digits in ["a", "ba", "-a"] {
        assert_eq!(read(&memory, digits), (text.clone(), None));
    }
    for (digits, cause) in [("b", "not in the key file"), ("", "no key file")] {
        let error = over(&memory, digits).read(path()).err().unwrap();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn a_changed_byte_is_corruption_unless_it_may_be_a_torn_write() {
    let memory = MemoryDisk::default();
    let mut file = create(&memory, "a");
    let mut last_frame = 0;
    for piece in ["one", "two", "three"] {
        last_frame = memory.bytes(path()).unwrap().len();
        file.write_all(piece.as_bytes()).and_then(|()| file.sync()).unwrap();
    }
    let stored = memory.bytes(path()).unwrap();
    for at in 0..stored.len() {
        let mut changed = stored.clone();
        changed[at] ^= 1;
        memory.put(path(), &changed);
        let (bytes, error) = read(&memory, "a");
        let expected =
            if at < last_frame { ErrorKind::InvalidData } else { ErrorKind::UnexpectedEof };
        assert!(b"onetwo".starts_with(&bytes) && error == Some(expected), "byte {at}: {error:?}");
    }
    memory.put(path(), &[&[0; HEADER_BYTES], &stored[HEADER_BYTES..]].concat());
    assert_eq!(read(&memory, "a").1, Some(ErrorKind::InvalidData));
    let (first, second) =
        stored[HEADER_BYTES..last_frame].split_at((last_frame - HEADER_BYTES) / 2);
    memory.put(path(), &[&stored[..HEADER_BYTES], second, first, &stored[last_frame..]].concat());
    assert_eq!(read(&memory, "a"), (Vec::new(), Some(ErrorKind::InvalidData)));
}

#[test]
fn a_power_failure_loses_only_unsynced_data_and_the_file_can_be_continued() {
    for seed in 0..300 {
        let mut random = Random::from_seed(seed);
        let mut memory = MemoryDisk::default();
        let mut file = create(&memory, "a");
        let mut model = Vec::new();
        let mut synced = 0;
        for _ in 0..3 {
            for _ in 0..random.below(8) {
                let piece = noise(&mut random, 200);
                file.write_all(&piece).unwrap();
                model.extend(piece);
                if random.one_in(3) {
                    file.sync().unwrap();
                    synced = model.len();
                }
            }
            memory = memory.cut_power(&mut random);
            let (bytes, error) = read(&memory, "a");
            assert!(model.starts_with(&bytes) && bytes.len() >= synced, "seed {seed}");
            assert_ne!(error, Some(ErrorKind::InvalidData), "seed {seed}");
            // The caller removes an incomplete command, which may start within a frame.
            synced = bytes.len().saturating_sub(usize::from(random.one_in(2)));
            model.truncate(synced);
            file = over(&memory, "a").append(path()).unwrap();
            file.truncate(synced as u64).and_then(|()| file.sync()).unwrap();
            assert_eq!(read(&memory, "a"), (model.clone(), None), "seed {seed}");
        }
    }
}

#[test]
fn reopening_converts_a_file_to_the_active_key_and_survives_any_failure() {
    for (before, after, needed) in
        [("", "a", "a"), ("a", "ba", "b"), ("a", "-a", ""), ("a", "a", "a")]
    {
        for call in 1.. {
            let memory = MemoryDisk::default();
            let mut file = create(&memory, before);
            file.write_all(b"complete, torn").and_then(|()| file.sync()).unwrap();
            memory.set_fault(Some(Fault::From(call, ErrorKind::Other)));
            let result = over(&memory, after).append(path()).and_then(|mut file| {
                file.truncate(8)?;
                file.write_all(b"!")?;
                file.sync()
            });
            let memory = memory.cut_power(&mut Random::from_seed(call));
            assert!(read(&memory, after).0.starts_with(b"complete"), "{after}, call {call}");
            if result.is_ok() {
                assert_eq!(read(&memory, needed), (b"complete!".to_vec(), None));
                assert_eq!(over(&memory, "").key_of(path()).unwrap().is_some(), !needed.is_empty());
                break;
            }
        }
    }
}

#[test]
fn a_failed_write_can_be_retried_after_a_truncation() {
    let memory = MemoryDisk::default();
    let mut file = create(&memory, "a");
    file.write_all(b"first").unwrap();
    memory.set_fault(Some(Fault::From(2, ErrorKind::StorageFull)));
    file.write_all(&vec![0; 1 << 20]).unwrap_err();
    memory.set_fault(None);
    file.write_all(b"refused").unwrap_err();
    file.truncate(5).and_then(|()| file.write_all(b" second")).unwrap();
    assert_eq!(read(&memory, "a"), (b"first second".to_vec(), None));
}

#[test]
fn late_errors_of_the_underlying_file_are_reported() {
    let memory = MemoryDisk::default();
    let created = create(&memory, "a");
    let mut reopened = over(&memory, "a").append(path()).unwrap();
    reopened.write_all(b"first").unwrap();
    assert!(!created.reports_errors_late() && !reopened.reports_errors_late());
    memory.set_fault(Some(Fault::LostWrites));
    reopened.write_all(b"second").unwrap_err();
    assert!(created.reports_errors_late() && reopened.reports_errors_late());
}

#[test]
fn data_that_is_written_again_gets_a_new_nonce() {
    let memory = MemoryDisk::default();
    create(&memory, "a").write_all(b"same").unwrap();
    let before = memory.bytes(path()).unwrap();
    let mut file = over(&memory, "a").append(path()).unwrap();
    file.truncate(0).and_then(|()| file.write_all(b"same")).unwrap();
    let after = memory.bytes(path()).unwrap();
    assert!(before[..HEADER_BYTES] == after[..HEADER_BYTES] && before != after);
}

#[test]
fn a_temporary_file_behaves_like_a_plain_one() {
    let mut random = Random::from_seed(1);
    let mut file = EncryptedScratch::new(Box::new(Cursor::new(Vec::new()))).unwrap();
    let mut model = Cursor::new(Vec::new());
    for _ in 0..400 {
        let at = SeekFrom::Start(random.below(model.get_ref().len() as u64 + 9000).min(200_000));
        assert_eq!(file.seek(at).unwrap(), model.seek(at).unwrap());
        if random.one_in(2) {
            let piece = noise(&mut random, 20_000);
            file.write_all(&piece).and_then(|()| model.write_all(&piece)).unwrap();
        } else {
            let mut found = Vec::new();
            let mut expected = Vec::new();
            let len = random.below(20_000);
            Read::take(&mut file, len).read_to_end(&mut found).unwrap();
            Read::take(&mut model, len).read_to_end(&mut expected).unwrap();
            assert!(found == expected);
        }
        assert_eq!(file.seek(SeekFrom::End(0)).unwrap(), model.get_ref().len() as u64);
    }
}

#[test]
fn a_temporary_file_contains_no_plaintext() {
    let stored = tempfile::NamedTempFile::new().unwrap();
    let mut file = EncryptedScratch::new(Box::new(stored.reopen().unwrap())).unwrap();
    file.write_all(&b"secret".repeat(9000)).unwrap();
    let stored = std::fs::read(stored.path()).unwrap();
    assert!(stored.len() > 40_000 && !stored.windows(6).any(|bytes| bytes == b"secret"));
}

#[test]
fn the_key_file_is_read_again_for_each_new_file() {
    let directory = tempfile::tempdir().unwrap();
    let key_file = directory.path().join("keys");
    let data = directory.path().join("data");
    std::fs::write(&key_file, keys("a")).unwrap();
    let disk = EncryptedDisk::with_key_file(Arc::new(SystemDisk), &key_file).unwrap();
    let id = |digits| Keyring::parse(&keys(digits), path()).unwrap().active_id();
    for (text, expected) in [(keys("ba"), "b"), ("damaged".to_owned(), "b"), (keys("c"), "c")] {
        std::fs::write(&key_file, text).unwrap();
        disk.create(&data).unwrap();
        assert_eq!(disk.key_of(&data).unwrap(), id(expected));
    }
}

#[test]
fn invalid_key_files_are_rejected_without_showing_keys() {
    for (text, expected) in [
        (String::new(), "contains no key"),
        (keys("-"), "contains no key"),
        ("a".repeat(63), "line 1"),
        (format!("# new\n\n{}\n{}", keys("a"), keys("g")), "line 4"),
        (keys("a-"), "line 2"),
    ] {
        let error = Keyring::parse(&text, path()).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("aaaa"), "{error}");
    }
}

/// The file was written by a Python script that follows the documented format, with the `cryptography` package.
#[test]
fn the_documented_format_is_read() {
    let memory = MemoryDisk::default();
    memory.put(path(), include_bytes!("../tests/version-1.enc"));
    assert_eq!(read(&memory, "a"), (b"hello, world".to_vec(), None));
}
