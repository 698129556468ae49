//! Keyspace notification events.

use values::Kind;

/// Defines [`Event`] from a table of variants, names and classes.
macro_rules! events {
    ($($variant:ident: $name:literal, $class:literal;)*) => {
        /// An event on a key, as named in keyspace notifications.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "the names come from Redis and are self-explanatory")]
        pub enum Event {
            $($variant,)*
            /// An event of an extension, in the class of module events. The double reference keeps the enum small.
            Extension(&'static &'static str),
            /// An event of an extension, in the class of generic events.
            ExtensionGeneric(&'static &'static str),
        }

        impl Event {
            /// Returns the event's name and its class character in `notify-keyspace-events`.
            pub const fn name(self) -> (&'static str, u8) {
                match self {
                    $(Event::$variant => ($name, $class),)*
                    Event::Extension(name) => (name, b'd'),
                    Event::ExtensionGeneric(name) => (name, b'g'),
                }
            }
        }
    };
}

events! {
    Append: "append", b'$';
    ArrayDelete: "ardel", b'a';
    ArrayDeleteRange: "ardelrange", b'a';
    ArrayInsert: "arinsert", b'a';
    ArrayRing: "arring", b'a';
    ArraySeek: "arseek", b'a';
    ArraySet: "arset", b'a';
    ArraySetMany: "armset", b'a';
    CopyTo: "copy_to", b'g';
    Delete: "del", b'g';
    Evicted: "evicted", b'e';
    Expire: "expire", b'g';
    Expired: "expired", b'x';
    GeoRadiusStore: "georadiusstore", b'z';
    GeoSearchStore: "geosearchstore", b'z';
    HashDelete: "hdel", b'h';
    HashExpire: "hexpire", b'h';
    HashExpired: "hexpired", b'h';
    HashIncrementBy: "hincrby", b'h';
    HashIncrementByFloat: "hincrbyfloat", b'h';
    HashPersist: "hpersist", b'h';
    HashSet: "hset", b'h';
    HyperLogLogAdd: "pfadd", b'$';
    IncrementBy: "incrby", b'$';
    IncrementByFloat: "incrbyfloat", b'$';
    KeyMiss: "keymiss", b'm';
    ListInsert: "linsert", b'l';
    ListPopLeft: "lpop", b'l';
    ListPopRight: "rpop", b'l';
    ListPushLeft: "lpush", b'l';
    ListPushRight: "rpush", b'l';
    ListRemove: "lrem", b'l';
    ListSet: "lset", b'l';
    ListTrim: "ltrim", b'l';
    MoveFrom: "move_from", b'g';
    MoveTo: "move_to", b'g';
    New: "new", b'n';
    Overwritten: "overwritten", b'o';
    Persist: "persist", b'g';
    RenameFrom: "rename_from", b'g';
    RenameTo: "rename_to", b'g';
    Restore: "restore", b'g';
    Set: "set", b'$';
    SetAdd: "sadd", b's';
    SetBit: "setbit", b'$';
    SetDiffStore: "sdiffstore", b's';
    SetInterStore: "sinterstore", b's';
    SetPop: "spop", b's';
    SetRange: "setrange", b'$';
    SetRemove: "srem", b's';
    SetUnionStore: "sunionstore", b's';
    SortStore: "sortstore", b'l';
    SortedSetAdd: "zadd", b'z';
    SortedSetDiffStore: "zdiffstore", b'z';
    SortedSetIncrement: "zincr", b'z';
    SortedSetInterStore: "zinterstore", b'z';
    SortedSetPopMax: "zpopmax", b'z';
    SortedSetPopMin: "zpopmin", b'z';
    SortedSetRangeStore: "zrangestore", b'z';
    SortedSetRemove: "zrem", b'z';
    SortedSetRemoveByLex: "zremrangebylex", b'z';
    SortedSetRemoveByRank: "zremrangebyrank", b'z';
    SortedSetRemoveByScore: "zremrangebyscore", b'z';
    SortedSetUnionStore: "zunionstore", b'z';
    StreamAdd: "xadd", b't';
    StreamDelete: "xdel", b't';
    StreamGroupCreate: "xgroup-create", b't';
    StreamGroupCreateConsumer: "xgroup-createconsumer", b't';
    StreamGroupDeleteConsumer: "xgroup-delconsumer", b't';
    StreamGroupDestroy: "xgroup-destroy", b't';
    StreamGroupSetId: "xgroup-setid", b't';
    StreamSetId: "xsetid", b't';
    StreamTrim: "xtrim", b't';
    TypeChanged: "type_changed", b'c';
}

impl Event {
    /// Returns whether the event concerns fields of a hash.
    pub(crate) fn is_of_hash(self) -> bool {
        self.name().1 == b'h'
    }

    /// Returns the events of replacing a value of the type `old` with one of the type `new`.
    pub(crate) fn of_replacement(old: Kind, new: Kind) -> &'static [Event] {
        if old == new { &[Event::Overwritten] } else { &[Event::Overwritten, Event::TypeChanged] }
    }
}

/// An event with the hash fields that it concerns. They are listed only if a class of notifications needs them.
#[derive(Debug)]
pub struct SubkeyEvent {
    pub(crate) event: Event,
    pub(crate) subkeys: Vec<Box<[u8]>>,
}
