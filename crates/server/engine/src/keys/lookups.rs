//! Records key lookups in debug builds, so that tests can compare them with the keys in ACL checks.

use std::cell::RefCell;
use std::collections::BTreeSet;

thread_local! {
    static LOOKUPS: RefCell<Option<BTreeSet<Vec<u8>>>> = const { RefCell::new(None) };
}

/// Returns the keys that `run` looks up on this thread.
pub fn during(run: impl FnOnce()) -> BTreeSet<Vec<u8>> {
    LOOKUPS.set(Some(BTreeSet::new()));
    run();
    LOOKUPS.take().unwrap_or_default()
}

pub(super) fn note(key: &[u8]) {
    LOOKUPS.with_borrow_mut(|sought| {
        if let Some(sought) = sought {
            sought.insert(key.to_vec());
        }
    });
}
