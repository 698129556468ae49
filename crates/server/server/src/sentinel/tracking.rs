//! Client-side caching on a sentinel. Some libraries enable it on every connection. A sentinel has no keys, so it only
//! stores and reports the settings.

use commands::connection::{TrackingMode, TrackingOptions};
use engine::connections::tracking::flag;
use engine::{CommandError, CommandResult};
use std::collections::BTreeSet;

/// The maximum size of the prefixes of a client, which may be unauthenticated.
const PREFIX_BYTES_MAX: usize = 64 * 1024;

/// The tracking settings of a client.
#[derive(Debug, Default)]
pub(super) struct Tracking {
    pub(super) flags: u32,
    redirect: u64,
    prefixes: BTreeSet<Box<[u8]>>,
}

impl Tracking {
    pub(super) fn mode(&self) -> TrackingMode<'_> {
        TrackingMode { flags: self.flags, redirect: self.redirect, prefixes: &self.prefixes }
    }

    pub(super) fn is_on(&self) -> bool {
        self.flags & flag::ON != 0
    }

    /// Applies CLIENT TRACKING; `None` is OFF.
    pub(super) fn set(&mut self, options: Option<TrackingOptions<'_>>) -> CommandResult {
        let Some(TrackingOptions { flags, redirect, mut prefixes }) = options else {
            *self = Tracking::default();
            return Ok(());
        };
        if prefixes.is_empty() && flags & flag::BCAST != 0 {
            prefixes.push(b"");
        }
        let all = self.prefixes.iter().map(|prefix| &**prefix).chain(prefixes.iter().copied());
        if all.map(|prefix| size_of::<Box<[u8]>>() + prefix.len()).sum::<usize>() > PREFIX_BYTES_MAX
        {
            return Err(CommandError::Text(format!(
                "ERR Cannot track more than {PREFIX_BYTES_MAX} bytes of prefixes on a sentinel"
            )));
        }
        (self.flags, self.redirect) = (flag::ON | flags, redirect);
        self.prefixes.extend(prefixes.into_iter().map(Box::from));
        Ok(())
    }
}
