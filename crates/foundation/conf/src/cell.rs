//! Typed cells that store the values of settings.
//!
//! Numbers, flags and choices are read without a lock, with relaxed ordering: a reader sees a change promptly, but not
//! in any particular order relative to other memory. Code that needs such ordering (role changes, CONFIG SET with
//! several pairs) synchronizes outside this crate. Larger values are shared: a read clones an `Arc` under a briefly
//! held lock.

use crate::choice::{Keyword, ShutdownOn};
use crate::plain::Plain;
use base::HostPort;
use base::lock::{Mutex, Rank};
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, Ordering};

/// The output buffer limits of one client class. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClassLimit {
    /// Bytes of pending output at which a client is disconnected.
    pub hard_bytes: u64,
    /// Bytes of pending output that may be exceeded for at most `soft_seconds`.
    pub soft_bytes: u64,
    /// How long `soft_bytes` may be exceeded, in seconds.
    pub soft_seconds: u64,
}

/// Type-erased access to a value, for loading and for CONFIG GET, SET and REWRITE.
pub trait Cell: Send + Sync {
    /// Returns a copy of the value.
    fn plain(&self) -> Plain;
    /// Replaces the value. A value of another type is ignored; this cannot happen, because rows and cells are generated
    /// together.
    fn store(&self, value: Plain);
}

/// A boolean setting: `yes` or `no`.
#[derive(Debug)]
pub struct Flag(AtomicBool);

impl Flag {
    pub(crate) fn new(default: &Plain) -> Flag {
        Flag(AtomicBool::new(*default == Plain::Flag(true)))
    }

    /// Returns the value. Never blocks.
    #[inline]
    pub fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Replaces the value.
    pub fn set(&self, value: bool) {
        self.0.store(value, Ordering::Relaxed);
    }
}

impl Cell for Flag {
    fn plain(&self) -> Plain {
        Plain::Flag(self.get())
    }
    fn store(&self, value: Plain) {
        if let Plain::Flag(value) = value {
            self.set(value);
        }
    }
}

/// An integer setting, in the unit given by its row.
#[derive(Debug)]
pub struct Number(AtomicI64);

impl Number {
    pub(crate) fn new(default: &Plain) -> Number {
        Number(AtomicI64::new(if let Plain::Number(value) = default { *value } else { 0 }))
    }

    /// Returns the value. Never blocks.
    #[inline]
    pub fn get(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns the value as a `u64`, or 0 if it is negative. Never blocks.
    #[inline]
    pub fn count(&self) -> u64 {
        u64::try_from(self.get()).unwrap_or(0)
    }

    /// Returns the value as a `usize`, or 0 if it is negative. Never blocks.
    #[inline]
    pub fn size(&self) -> usize {
        usize::try_from(self.count()).unwrap_or(usize::MAX)
    }

    /// Replaces the value without validating it.
    pub fn set(&self, value: i64) {
        self.0.store(value, Ordering::Relaxed);
    }
}

impl Cell for Number {
    fn plain(&self) -> Plain {
        Plain::Number(self.get())
    }
    fn store(&self, value: Plain) {
        if let Plain::Number(value) = value {
            self.set(value);
        }
    }
}

/// A setting whose value is one of several keywords.
#[derive(Debug)]
pub struct Choice<E>(AtomicU8, PhantomData<E>);

impl<E: Keyword> Choice<E> {
    pub(crate) fn new(default: &Plain) -> Choice<E> {
        let position = if let Plain::Choice(at) = default { *at } else { 0 };
        Choice(AtomicU8::new(position), PhantomData)
    }

    /// Returns the value. Never blocks.
    #[inline]
    pub fn get(&self) -> E {
        let at = usize::from(self.0.load(Ordering::Relaxed));
        E::ALL.get(at).copied().unwrap_or(E::ALL[0])
    }

    /// Replaces the value.
    pub fn set(&self, value: E) {
        self.0.store(value.position(), Ordering::Relaxed);
    }
}

impl<E: Keyword + Send + Sync> Cell for Choice<E> {
    fn plain(&self) -> Plain {
        Plain::Choice(self.get().position())
    }
    fn store(&self, value: Plain) {
        if let Plain::Choice(at) = value {
            self.0.store(at, Ordering::Relaxed);
        }
    }
}

/// A set of shutdown options.
#[derive(Debug)]
pub struct Shutdown(AtomicU8);

impl Shutdown {
    pub(crate) fn new(_: &Plain) -> Shutdown {
        Shutdown(AtomicU8::new(0))
    }

    /// Returns the value. Never blocks.
    pub fn get(&self) -> ShutdownOn {
        ShutdownOn::from_bits(self.0.load(Ordering::Relaxed))
    }
}

impl Cell for Shutdown {
    fn plain(&self) -> Plain {
        Plain::Shutdown(self.get())
    }
    fn store(&self, value: Plain) {
        if let Plain::Shutdown(value) = value {
            self.0.store(value.bits(), Ordering::Relaxed);
        }
    }
}

macro_rules! shared {
    ($($(#[$doc:meta])* $name:ident($held:ty), $variant:ident, $empty:expr;)*) => {$(
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name(Mutex<$held>);

        impl $name {
            pub(crate) fn new(default: &Plain) -> $name {
                let value = match default {
                    Plain::$variant(value) => value.clone(),
                    _ => $empty,
                };
                $name(Mutex::new(Rank::Settings, value))
            }

            /// Returns a clone of the shared value, holding the lock briefly.
            pub fn get(&self) -> $held {
                self.0.lock().clone()
            }

            /// Replaces the value without validating it.
            pub fn set(&self, value: $held) {
                *self.0.lock() = value;
            }
        }

        impl Cell for $name {
            fn plain(&self) -> Plain {
                Plain::$variant(self.get())
            }
            fn store(&self, value: Plain) {
                if let Plain::$variant(value) = value {
                    self.set(value);
                }
            }
        }
    )*};
}

shared! {
    /// A byte string. An empty string means that the setting is unset.
    Text(Arc<[u8]>), Text, Arc::from(&[][..]);
    /// A list of arguments.
    List(Arc<Vec<Vec<u8>>>), List, Arc::default();
    /// Save points: pairs of seconds and changes after which a snapshot is saved.
    SaveRules(Arc<Vec<(u64, u64)>>), SaveRules, Arc::default();
    /// The output buffer limits of normal clients, replicas and Pub/Sub clients.
    OutputLimits(Arc<[ClassLimit; 3]>), OutputLimits, Arc::default();
    /// An optional host and port.
    Address(Option<Arc<HostPort>>), Address, None;
}

impl Text {
    /// Returns whether the setting is unset.
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Returns the value as a string, with invalid UTF-8 replaced by U+FFFD.
    pub fn string(&self) -> String {
        String::from_utf8_lossy(&self.get()).into_owned()
    }
}
