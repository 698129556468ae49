//! Compiles `src/published_end.rs`, the lock-free part of the log, with loom's atomics, and explores every interleaving and
//! permitted reordering of an appender and a reader.

mod atomic {
    pub(crate) use loom::sync::atomic::{AtomicU64, Ordering, fence};
}

#[path = "../src/published_end.rs"]
mod published_end;

use loom::sync::Arc;
use loom::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use loom::thread;
use published_end::PublishedEnd;

#[test]
fn reader_that_sees_the_end_sees_the_bytes() {
    loom::model(|| {
        let shared = Arc::new((PublishedEnd::new(0), AtomicU64::new(0)));
        let appender = Arc::clone(&shared);
        let thread = thread::spawn(move || {
            appender.1.store(7, Ordering::Relaxed);
            appender.0.publish(1);
        });
        if shared.0.end() == 1 {
            assert_eq!(shared.1.load(Ordering::Relaxed), 7);
        }
        thread.join().unwrap();
    });
}

#[test]
fn no_sleeper_is_missed() {
    loom::model(|| {
        let shared = Arc::new((PublishedEnd::new(0), AtomicBool::new(false)));
        let appender = Arc::clone(&shared);
        let thread = thread::spawn(move || {
            appender.0.publish(1);
            if appender.0.take_sleeper() {
                appender.1.store(true, Ordering::Relaxed);
            }
        });
        let slept = shared.0.may_sleep(0);
        thread.join().unwrap();
        let woken = shared.1.load(Ordering::Relaxed);
        assert!(!slept || woken, "the reader sleeps and is never woken");
    });
}

#[test]
fn two_appenders_wake_once_for_each_sleep() {
    loom::model(|| {
        let shared = Arc::new((PublishedEnd::new(0), AtomicU64::new(0)));
        assert!(shared.0.may_sleep(0));
        shared.0.publish(1);
        let appenders: Vec<_> = (0..2)
            .map(|_| {
                let shared = Arc::clone(&shared);
                thread::spawn(move || {
                    if shared.0.take_sleeper() {
                        shared.1.fetch_add(1, Ordering::Relaxed);
                    }
                })
            })
            .collect();
        for appender in appenders {
            appender.join().unwrap();
        }
        assert_eq!(shared.1.load(Ordering::Relaxed), 1);
    });
}
