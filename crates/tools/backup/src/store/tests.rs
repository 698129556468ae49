//! Every kind of store behaves alike; encryption and the lease protect it.

use super::backend::LEASE;
use super::cloud::PART_BYTES;
use super::lease::ObjectLease;
use super::*;
use object_store::memory::InMemory;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

fn cloud() -> Cloud {
    Cloud::new(Arc::new(InMemory::new()), "group/a")
}

#[test]
fn an_object_is_visible_only_when_it_is_complete() {
    let directory = tempfile::tempdir().unwrap();
    let backends: [Arc<dyn Backend>; 2] =
        [Arc::new(Directory::new(&directory.path().join("new"))), Arc::new(cloud())];
    for store in backends.map(Store::new) {
        assert_eq!(store.list().unwrap(), Listing::default());
        let inner = store.within("b");
        for len in [0, PART_BYTES, 2 * PART_BYTES + 1] {
            let bytes = b"0123456".repeat(len / 7 + 1)[..len].to_vec();
            let mut upload = inner.create("x", Some(1)).unwrap();
            bytes.chunks(300_000).for_each(|chunk| upload.write_all(chunk).unwrap());
            assert_eq!(inner.list().unwrap().objects, [""; 0]);
            upload.finish().unwrap();
            let mut read = Vec::new();
            inner.read("x").unwrap().read_to_end(&mut read).unwrap();
            assert!(read == bytes, "{len}");
            inner.remove(["x".to_owned(), "absent".to_owned()]).unwrap();
        }
        drop(inner.create("dropped", None).unwrap());
        for name in ["top", "b/y", "b/c/z", "bb/z"] {
            store.put(name, b"text").unwrap();
        }
        assert_eq!(
            inner.list().unwrap(),
            Listing { directories: vec!["c".into()], objects: vec!["y".into()] }
        );
        store.clear("b").unwrap();
        assert_eq!(
            store.list().unwrap(),
            Listing { directories: vec!["bb".into()], objects: vec!["top".into()] }
        );
        assert_eq!(inner.get("y").unwrap(), None);
    }
    let mode = |name: &str| {
        fs::metadata(directory.path().join(name)).unwrap().permissions().mode() & 0o777
    };
    assert_eq!((mode("new"), mode("new/bb"), mode("new/top")), (0o700, 0o700, 0o600));
}

#[test]
fn a_url_is_never_taken_for_a_directory() {
    for address in
        ["gcs://bucket/x", "https://host/bucket", "S3://bucket", "s3:/bucket/x", "file:///x"]
    {
        let error = Location { address: OsStr::new(address), key_file: None }.open().err().unwrap();
        assert!(error.starts_with(&format!("Cannot open the store {address}: ")), "{error}");
    }
    for address in ["s3:b/f", "s3//b/f", "GS:b", " s3://b/f"] {
        let error = Location { address: OsStr::new(address), key_file: None }.open().err().unwrap();
        assert!(error.contains("malformed URL"), "{error}");
    }
    for path in ["backups", "./s3:/x", "/a/b:/c", "s3/b", "s3-old//b", "at-03:00"] {
        assert!(!resembles_url(path), "{path}");
        assert_eq!(scheme(OsStr::new(path)), None, "{path}");
    }
    let shard = "shard-0123456789ab";
    for (address, outer) in [(format!("/a/{shard}/"), "/a"), (shard.to_owned(), ".")] {
        assert_eq!(split(OsStr::new(&address)), (OsStr::new(outer), Some(shard)));
    }
}

/// A store in a temporary directory, opened with key files of the given contents.
struct Keyed {
    directory: tempfile::TempDir,
    store: std::path::PathBuf,
    key_file: std::path::PathBuf,
}

impl Keyed {
    fn new() -> Keyed {
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().join("store");
        let key_file = directory.path().join("key");
        Keyed { directory, store, key_file }
    }

    fn with(&self, secret: Option<&[u8]>) -> Location<'_> {
        fs::write(&self.key_file, secret.unwrap_or_default()).unwrap();
        Location { address: self.store.as_os_str(), key_file: secret.map(|_| &*self.key_file) }
    }

    fn read(&self, secret: Option<&[u8]>) -> Result<Vec<u8>, String> {
        let store = self.with(secret).open()?;
        store.get("x").map(Option::unwrap).map_err(|error| error.to_string())
    }
}

#[test]
fn only_the_current_secret_opens_an_encrypted_store() {
    let keyed = Keyed::new();
    let identity = encryption::new_identity().to_string();
    let identity =
        format!("# a comment\r\n{}\r\n", age::secrecy::ExposeSecret::expose_secret(&identity));
    let first = &b"\xff\xfe binary"[..];
    let second = identity.as_bytes();
    let third = &b"passphrase\n"[..];
    keyed.with(Some(first)).open().map(drop).unwrap();
    assert!(!keyed.directory.path().join("store").exists(), "reading creates nothing");
    let (store, lease) = keyed.with(Some(first)).open_exclusive().unwrap();
    store.put("x", b"secret value").unwrap();
    drop(lease);
    assert!(keyed.read(None).unwrap_err().contains("specify --key-file"));
    for (old, new) in [(first, second), (second, third)] {
        assert_eq!(keyed.read(Some(old)).unwrap(), b"secret value");
        let new_file = keyed.directory.path().join("new");
        fs::write(&new_file, new).unwrap();
        keyed.with(Some(old)).change_key(&new_file).unwrap();
        assert!(keyed.read(Some(old)).unwrap_err().contains("wrong passphrase"));
    }
    let path = keyed.directory.path().join("store/x");
    let mut object = fs::read(&path).unwrap();
    *object.last_mut().unwrap() ^= 1;
    for forged in [&object[..], b"plain text", b""] {
        fs::write(&path, forged).unwrap();
        assert!(store.get("x").is_err());
    }
}

#[test]
fn an_empty_key_file_and_a_key_for_unencrypted_backups_are_refused() {
    let keyed = Keyed::new();
    for empty in [&b""[..], b"\n", b" \r\n"] {
        assert!(keyed.with(Some(empty)).open_exclusive().err().unwrap().contains("is empty"));
    }
    fs::create_dir_all(keyed.directory.path().join("store/20261224T020304.512Z")).unwrap();
    assert!(keyed.with(Some(b"x")).open_exclusive().err().unwrap().contains("no key.age"));
}

#[test]
fn a_lease_excludes_others_until_it_is_released() {
    let directory = tempfile::tempdir().unwrap();
    let backends: [Box<dyn Backend>; 2] =
        [Box::new(Directory::new(directory.path())), Box::new(cloud())];
    for backend in backends {
        let lease = backend.lock().unwrap();
        assert_eq!(backend.lock().err().unwrap().kind(), ErrorKind::ResourceBusy);
        assert_eq!(lease.successor(), None);
        drop(lease);
        backend.lock().unwrap();
    }
}

#[test]
fn a_lease_that_another_host_does_not_renew_is_taken_over_and_a_successor_is_noticed() {
    let cloud = cloud();
    let period = Duration::from_millis(5);
    let store = Store::new(Arc::new(cloud.clone()));
    let record = format!(
        "id other\nhost far\npid 7\nnamespace x\nstarted 1\ntime {}\n",
        base::clock::unix().0
    );
    store.put(LEASE, record.as_bytes()).unwrap();
    let lease = ObjectLease::acquire_with(cloud.clone(), cloud.path(LEASE), period).unwrap();
    assert_ne!(store.get(LEASE).unwrap().unwrap(), record.as_bytes());
    store.put(LEASE, record.as_bytes()).unwrap();
    base::poll::until(|| lease.successor().is_some());
    assert_eq!(lease.successor().unwrap(), "process 7 on far");
    drop(lease);
    assert_eq!(
        store.get(LEASE).unwrap().unwrap(),
        record.as_bytes(),
        "the successor's lease stays"
    );
}
