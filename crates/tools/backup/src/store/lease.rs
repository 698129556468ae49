//! The lease of an object store: an object that its holder rewrites periodically, with conditional writes.
//!
//! A process takes the lease over if the holder ran on the same host and has exited, if the last renewal is minutes old, or
//! if it observes no renewal for [`EXPIRY`]. Only the second rule compares clocks. A holder that was paused for longer than
//! the expiry notices its successor at the next renewal. Until then both write, which does no harm: log segments are ranges
//! of one stream and may overlap.
//!
//! In a write-once bucket, each write creates the next [`revision`] instead, and a release is a revision that has expired.

use super::backend::Lease;
use super::cloud::Cloud;
use super::revision::{self, is_locked};
use crate::fields::field;
use crate::output;
use base::random::system_u64;
use base::thread::OnPanic;
use base::{Millis, clock};
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutMode, PutPayload, UpdateVersion};
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{fs, process};

/// The time between two renewals.
const RENEWAL: Duration = Duration::from_secs(5);
/// The number of renewals that a holder may miss.
const EXPIRY: u32 = 3;
/// A lease that was last renewed this long ago has expired, even if the clocks of the hosts differ.
const AGE_MAX: Millis = Millis(120_000);

/// The error for a lease that `holder` holds.
pub(super) fn busy(holder: &str) -> io::Error {
    let text = format!(
        "{holder} is already writing backups to it; stop that process or use another store"
    );
    io::Error::new(ErrorKind::ResourceBusy, text)
}

/// A lease that a background thread renews.
pub(super) struct ObjectLease {
    successor: Arc<OnceLock<String>>,
    /// Dropping the sender makes the thread release the lease.
    renewal: Option<(Sender<()>, JoinHandle<()>)>,
}

/// This process's view of the lease object.
struct Holder {
    cloud: Cloud,
    path: Path,
    id: String,
    /// The service has accepted an `ETag` only without its quotes.
    strips_quotes: AtomicBool,
}

/// The lease object as it was read.
struct Record {
    text: String,
    version: UpdateVersion,
    /// The number of its revision, in a write-once bucket.
    revision: Option<u64>,
}

impl ObjectLease {
    pub(super) fn acquire(cloud: Cloud, path: Path) -> io::Result<ObjectLease> {
        ObjectLease::acquire_with(cloud, path, RENEWAL)
    }

    /// Acquires the lease among processes that renew it every `period`.
    pub(super) fn acquire_with(
        cloud: Cloud,
        path: Path,
        period: Duration,
    ) -> io::Result<ObjectLease> {
        let holder = Holder::new(cloud, path);
        holder.take_over(holder.wait_for_expiry(period)?.as_ref())?;
        let successor = Arc::new(OnceLock::new());
        let (release, released) = mpsc::channel();
        let found = Arc::clone(&successor);
        let thread = base::thread::spawn("lease", OnPanic::ExitProcess, move || {
            loop {
                let is_released = released.recv_timeout(period) != Err(RecvTimeoutError::Timeout);
                // Failures are retried at the next renewal, and the backup itself reports an outage.
                match holder.read() {
                    Ok(Some(record)) if !holder.owns(&record) => {
                        return drop(found.set(record.holder()));
                    }
                    Ok(record) if is_released => drop(record.map(|record| holder.release(&record))),
                    Ok(record) => drop(holder.write(record.as_ref(), clock::unix())),
                    Err(_) => {}
                }
                if is_released {
                    return;
                }
            }
        })?;
        Ok(ObjectLease { successor, renewal: Some((release, thread)) })
    }
}

impl Lease for ObjectLease {
    fn successor(&self) -> Option<String> {
        self.successor.get().cloned()
    }
}

impl Drop for ObjectLease {
    fn drop(&mut self) {
        if let Some((release, thread)) = self.renewal.take() {
            drop(release);
            // A lease that could not be released expires.
            let _ = thread.join();
        }
    }
}

impl Holder {
    fn new(cloud: Cloud, path: Path) -> Holder {
        let id = format!("{:016x}", system_u64());
        Holder { cloud, path, id, strips_quotes: AtomicBool::new(false) }
    }

    /// Waits until the lease is free, and returns the expired record if there is one.
    fn wait_for_expiry(&self, period: Duration) -> io::Result<Option<Record>> {
        let Some(first) = self.read()? else { return Ok(None) };
        match first.is_running() {
            Some(true) if !first.is_old() => return Err(busy(&first.holder())),
            None if !first.is_old() => {}
            _ => return Ok(Some(first)),
        }
        output::warn(&format!("Waiting for the lease of {} to expire", first.holder()));
        for _ in 0..EXPIRY {
            thread::sleep(period);
            match self.read()? {
                None => return Ok(None),
                Some(record) if record.text != first.text => return Err(busy(&record.holder())),
                Some(_) => {}
            }
        }
        Ok(Some(first))
    }

    /// Replaces the `expired` record, or creates the first one.
    fn take_over(&self, expired: Option<&Record>) -> io::Result<()> {
        let replaced = expired.map(|record| &record.text);
        let Err(error) = self.write(expired, clock::unix()) else { return Ok(()) };
        match self.read()? {
            // A retry of the write has met its own first attempt.
            Some(record) if self.owns(&record) => Ok(()),
            Some(record) if Some(&record.text) == replaced => Err(error),
            // The last renewal of a process can reach the store after that process was killed.
            Some(record) if record.is_running() == Some(false) => self.take_over(Some(&record)),
            Some(record) if error.kind() == ErrorKind::AlreadyExists => Err(busy(&record.holder())),
            _ => Err(error),
        }
    }

    fn owns(&self, record: &Record) -> bool {
        field(&record.text, "id") == Some(&self.id)
    }

    fn read(&self) -> io::Result<Option<Record>> {
        let revision = self.cloud.newest_revision(&self.path)?;
        let path = revision::path_of(&self.path, revision.unwrap_or(0));
        let read = self.cloud.wait(async {
            let response = self.cloud.clients().usual.get(&path).await?;
            let e_tag = response.meta.e_tag.clone();
            let version = UpdateVersion { e_tag, version: response.meta.version.clone() };
            let text = String::from_utf8_lossy(&response.bytes().await?).into_owned();
            Ok(Some(Record { text, version, revision }))
        });
        read.or_else(
            |error| if error.kind() == ErrorKind::NotFound { Ok(None) } else { Err(error) },
        )
    }

    fn release(&self, own: &Record) -> io::Result<()> {
        if own.revision.is_none() {
            match self.cloud.delete(std::slice::from_ref(&self.path)) {
                Err(error) if is_locked(&error) => {}
                result => return result,
            }
        }
        self.write(Some(own), Millis(0))
    }

    /// Replaces `previous` with a renewal at the Unix time `now`, unless another process has written since it was read.
    fn write(&self, previous: Option<&Record>, now: Millis) -> io::Result<()> {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let id = &self.id;
        let pid = process::id();
        let namespace = pid_namespace().unwrap_or_default();
        let started = start_time(&pid.to_string()).unwrap_or_default();
        let text = format!(
            "id {id}\nhost {host}\npid {pid}\nnamespace {namespace}\nstarted {started}\ntime {}\n",
            now.0
        );
        let payload = text.into();
        let Some(previous) = previous else { return self.cloud.create_once(&self.path, &payload) };
        if previous.revision.is_none() {
            match self.update(previous, &payload) {
                Err(error) if is_locked(&error) => self.cloud.create_marker()?,
                result => return result,
            }
        }
        let next = previous.revision.unwrap_or(0) + 1;
        self.cloud.create_once(&revision::path_of(&self.path, next), &payload)
    }

    /// Overwrites the lease if it is still `previous`.
    fn update(&self, previous: &Record, payload: &PutPayload) -> io::Result<()> {
        let version = &previous.version;
        if version.e_tag.is_none() && version.version.is_none() {
            // The service provides nothing that a condition could refer to.
            return self.cloud.put(&self.path, payload, &PutMode::Overwrite);
        }
        let put = |version| self.cloud.put(&self.path, payload, &PutMode::Update(version));
        let e_tag = version.e_tag.as_ref().map(|e_tag| e_tag.trim_matches('"').to_owned());
        let unquoted = UpdateVersion { e_tag, ..version.clone() };
        if self.strips_quotes.load(Ordering::Relaxed) {
            return put(unquoted);
        }
        let Err(error) = put(version.clone()) else { return Ok(()) };
        // Some versions of Ceph compare the header with the unquoted ETag, so the condition fails for an unchanged object.
        let is_mismatch = error.kind() == ErrorKind::AlreadyExists && !is_locked(&error);
        if !is_mismatch || self.read()?.is_none_or(|record| record.text != previous.text) {
            return Err(error);
        }
        put(unquoted).inspect(|()| self.strips_quotes.store(true, Ordering::Relaxed))
    }
}

impl Record {
    fn holder(&self) -> String {
        let [pid, host] =
            ["pid", "host"].map(|name| field(&self.text, name).unwrap_or("?").escape_debug());
        format!("process {pid} on {host}")
    }

    fn is_old(&self) -> bool {
        let time = field(&self.text, "time").and_then(|time| time.parse().ok()).unwrap_or(0);
        clock::unix().since(Millis(time)) > AGE_MAX
    }

    /// Whether the holder is running. Returns `None` unless it ran on this host and in this PID namespace.
    fn is_running(&self) -> Option<bool> {
        (field(&self.text, "namespace")? == pid_namespace()?).then_some(())?;
        let started = field(&self.text, "started").filter(|started| !started.is_empty())?;
        Some(start_time(field(&self.text, "pid")?).as_deref() == Some(started))
    }
}

/// Identifies the processes that this one can see: those of this boot, PID namespace and user.
fn pid_namespace() -> Option<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let namespace = fs::read_link("/proc/self/ns/pid").ok()?;
    Some(format!("{}/{}/{}", boot.trim(), namespace.display(), rustix::process::getuid().as_raw()))
}

/// The start time of a process that has not exited, which distinguishes it from a later process with the same ID.
fn start_time(pid: &str) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.parse::<u32>().ok()?)).ok()?;
    let mut fields = stat.rsplit(')').next()?.split_whitespace();
    fields.next().filter(|state| *state != "Z")?;
    fields.nth(18).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;

    /// Takes over from a record that the process with the start time `started` has replaced meanwhile.
    fn take_over_after_write_of(started: &str) -> io::Result<Holder> {
        let cloud = Cloud::new(Arc::new(InMemory::new()), "");
        let holder = Holder::new(cloud.clone(), cloud.path("lease"));
        let put = |text: String| holder.cloud.put(&holder.path, &text.into(), &PutMode::Overwrite);
        put("id other\n".to_owned())?;
        let expired = holder.read()?;
        let pid = process::id();
        let namespace = pid_namespace().unwrap();
        put(format!("id other\npid {pid}\nnamespace {namespace}\nstarted {started}\n"))?;
        holder.take_over(expired.as_ref()).map(|()| holder)
    }

    #[test]
    fn a_late_renewal_of_a_killed_process_does_not_prevent_a_takeover() {
        let holder = take_over_after_write_of("never").unwrap();
        assert!(holder.owns(&holder.read().unwrap().unwrap()));
    }

    #[test]
    fn a_running_process_that_writes_first_prevents_a_takeover() {
        let error =
            take_over_after_write_of(&start_time(&process::id().to_string()).unwrap()).err();
        assert_eq!(error.unwrap().kind(), ErrorKind::ResourceBusy);
    }
}
