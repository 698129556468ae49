//! A store in memory for tests, which can fail like a process that is killed.

use super::{Backend, Lease, Listing, Store, Upload};
use base::lock::{Mutex, Rank};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::sync::Arc;

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    /// The number of changes that succeed before all others fail.
    changes_left: Option<usize>,
    is_write_once: bool,
}

#[derive(Clone)]
pub(crate) struct Memory(Arc<Mutex<State>>);

impl Memory {
    pub(crate) fn store() -> (Memory, Store) {
        let memory = Memory(Arc::new(Mutex::new(Rank::Leaf, State::default())));
        (memory.clone(), Store::new(Arc::new(memory)))
    }

    /// Makes every write and removal fail after `count` more, or none.
    pub(crate) fn fail_after(&self, count: Option<usize>) {
        self.0.lock().changes_left = count;
    }

    /// Makes the store report that it is write-once. It still accepts every change.
    pub(crate) fn set_write_once(&self) {
        self.0.lock().is_write_once = true;
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<String, Vec<u8>>)) -> io::Result<()> {
        let mut state = self.0.lock();
        if let Some(left) = &mut state.changes_left {
            *left = left.checked_sub(1).ok_or(ErrorKind::ConnectionReset)?;
        }
        change(&mut state.objects);
        Ok(())
    }
}

impl Backend for Memory {
    fn list(&self, directory: &str) -> io::Result<Listing> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        let mut directories = BTreeSet::new();
        let mut objects = Vec::new();
        for name in self.0.lock().objects.keys().filter_map(|name| name.strip_prefix(&prefix)) {
            match name.split_once('/') {
                Some((child, _)) => drop(directories.insert(child.to_owned())),
                None => objects.push(name.to_owned()),
            }
        }
        Ok(Listing { directories: directories.into_iter().collect(), objects })
    }

    fn create(&self, name: &str, _: Option<u64>) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(NewObject { memory: self.clone(), name: name.to_owned(), bytes: Vec::new() }))
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        let bytes = self.0.lock().objects.get(name).cloned();
        Ok(Box::new(Cursor::new(bytes.ok_or(ErrorKind::NotFound)?)))
    }

    fn remove(&self, names: Vec<String>) -> io::Result<()> {
        names.iter().try_for_each(|name| self.change(|objects| drop(objects.remove(name))))
    }

    fn clear(&self, directory: &str) -> io::Result<()> {
        self.change(|objects| objects.retain(|name, _| !name.starts_with(&format!("{directory}/"))))
    }

    fn lock(&self) -> io::Result<Box<dyn Lease>> {
        Err(ErrorKind::Unsupported.into())
    }

    fn is_metered(&self) -> bool {
        false
    }

    fn is_write_once(&self) -> bool {
        self.0.lock().is_write_once
    }
}

struct NewObject {
    memory: Memory,
    name: String,
    bytes: Vec<u8>,
}

impl Write for NewObject {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for NewObject {
    fn finish(self: Box<Self>) -> io::Result<()> {
        let NewObject { memory, name, bytes } = *self;
        memory.change(|objects| drop(objects.insert(name, bytes)))
    }
}
