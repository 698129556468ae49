//! The changes of one origin primary, by the best method that it permits.

mod messages;
mod replication;

use crate::connection::Connection;
use crate::error::Result;
use crate::event::Method;
use crate::record::Key;
use base::Offset;
use client::ConnectionConfig;
use client::shard::Shard;
use messages::Subscription;
use replication::Stream;

pub(crate) enum Change {
    /// A command of the replication stream, with its database.
    Command(u32, Vec<Vec<u8>>),
    /// A modified key. Client tracking does not report its database.
    Key(Option<u32>, Vec<u8>),
}

pub(crate) enum Feed {
    Replication(Box<Stream>),
    Messages(Box<Subscription>),
    /// No change is reported.
    Nothing,
}

impl Feed {
    /// Starts to follow the primary of `shard`. Every change after the return is reported.
    pub(crate) fn open(config: &ConnectionConfig, shard: &Shard) -> Result<Feed> {
        if let Some(stream) = Stream::open(Connection::open(config, &shard.group.primary)?)? {
            return Ok(Feed::Replication(Box::new(stream)));
        }
        Ok(Feed::Messages(Box::new(Subscription::open(config, shard)?)))
    }

    pub(crate) fn method(&self) -> Method {
        match self {
            Feed::Replication(_) => Method::Replication,
            Feed::Messages(subscription) => subscription.method,
            Feed::Nothing => Method::Comparison,
        }
    }

    /// Confirms that changes are still reported, which depends on a setting for notifications. Returns changed keys.
    pub(crate) fn test(&mut self) -> Result<Vec<Key>> {
        match self {
            Feed::Replication(_) | Feed::Nothing => Ok(Vec::new()),
            Feed::Messages(subscription) => subscription.test(),
        }
    }

    /// Returns some of the changes up to the moment at which the primary reported `offset`, or `None` once all have been
    /// returned. Only replication stops exactly there; the other methods continue to the present.
    pub(crate) fn next(&mut self, offset: Offset) -> Result<Option<Vec<Change>>> {
        match self {
            Feed::Replication(stream) => stream.next(offset),
            Feed::Messages(subscription) => subscription.next(),
            Feed::Nothing => Ok(None),
        }
    }
}

/// Returns the method that a copy is expected to use, without starting it.
pub(crate) fn expected_method(primary: &mut Connection) -> Result<Method> {
    if replication::is_permitted(primary)? {
        return Ok(Method::Replication);
    }
    let has_tracking = primary.try_call(&["CLIENT", "TRACKING", "OFF"])?.is_ok();
    Ok(if has_tracking { Method::Tracking } else { Method::Notifications })
}
