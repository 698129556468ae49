//! Keyspace notifications, and the channels on which they are published.
//!
//! | Class | Channel | Message |
//! |---|---|---|
//! | `K` | `__keyspace@DB__:KEY` | `EVENT` |
//! | `E` | `__keyevent@DB__:EVENT` | `KEY` |
//! | `S` | `__subkeyspace@DB__:KEY` | `EVENT\|SUBKEYS` |
//! | `T` | `__subkeyevent@DB__:EVENT` | `LENGTH:KEY\|SUBKEYS` |
//! | `I` | `__subkeyspaceitem@DB__:KEY`, a line feed and `SUBKEY` | `EVENT` |
//! | `V` | `__subkeyspaceevent@DB__:EVENT\|KEY` | `SUBKEYS` |
//!
//! Subkeys are the fields of a hash. `SUBKEYS` lists each as `LENGTH:SUBKEY`, separated by commas.
//!
//! Source: Redis documentation, "Keyspace notifications"; behavior observed with Redis 8.8.

use crate::event::Event;
use keyspace::DbId;
use std::cell::Cell;

/// The classes that select a kind of channel with subkeys.
pub(crate) const SUBKEY_CHANNELS: &[u8] = b"STIV";
/// The classes of events that `A` does not include.
const OUTSIDE_OF_ALL: &[u8] = b"mnoc";

thread_local! {
    /// The number of notifications that this thread has created.
    static CREATED: Cell<u64> = const { Cell::new(0) };
}

/// An event on a key that has yet to be published.
#[derive(Debug)]
pub(crate) struct Notification {
    pub(crate) db: DbId,
    pub(crate) event: Event,
    key: Box<[u8]>,
    pub(super) subkeys: Vec<Box<[u8]>>,
    /// The order of creation. A command's lookups and its handler collect their events separately, and this merges them.
    pub(super) sequence: u64,
}

impl Notification {
    pub(crate) fn new(db: DbId, event: Event, key: &[u8]) -> Notification {
        let sequence = CREATED.replace(CREATED.get() + 1);
        Notification { db, event, key: key.into(), subkeys: Vec::new(), sequence }
    }

    /// Calls `publish` with each channel and message that the `classes` of `notify-keyspace-events` select.
    pub(crate) fn publish(&self, classes: &[u8], mut publish: impl FnMut(&[u8], &[u8])) {
        let (name, class) = self.event.name();
        let has = |letter: u8| classes.contains(&letter);
        if !(has(class) || has(b'A') && !OUTSIDE_OF_ALL.contains(&class)) {
            return;
        }
        let name = name.as_bytes();
        let key = &*self.key;
        let channel = |kind: &str, parts: &[&[u8]]| {
            [format!("__{kind}@{}__:", self.db).into_bytes(), parts.concat()].concat()
        };
        if has(b'K') {
            publish(&channel("keyspace", &[key]), name);
        }
        if has(b'E') {
            publish(&channel("keyevent", &[name]), key);
        }
        if self.subkeys.is_empty() {
            return;
        }
        let subkeys: Vec<_> = self.subkeys.iter().map(|subkey| with_length(subkey)).collect();
        let subkeys = subkeys.join(&b',');
        if has(b'S') {
            publish(&channel("subkeyspace", &[key]), &[name, b"|", &subkeys].concat());
        }
        if has(b'T') {
            publish(
                &channel("subkeyevent", &[name]),
                &[with_length(key), subkeys.clone()].join(&b'|'),
            );
        }
        // A subscriber could not determine where a key with a line feed ends.
        if has(b'I') && !key.contains(&b'\n') {
            for subkey in &self.subkeys {
                publish(&channel("subkeyspaceitem", &[key, b"\n", subkey]), name);
            }
        }
        if has(b'V') {
            publish(&channel("subkeyspaceevent", &[name, b"|", key]), &subkeys);
        }
    }
}

fn with_length(text: &[u8]) -> Vec<u8> {
    [format!("{}:", text.len()).as_bytes(), text].concat()
}
