//! Node flags and message flags.

use std::ops::BitOr;

/// The flags of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(pub u16);

impl Flags {
    /// A primary.
    pub const PRIMARY: Flags = Flags(1);
    /// A replica.
    pub const REPLICA: Flags = Flags(2);
    /// The sender cannot reach the node (PFAIL).
    pub const SUSPECT: Flags = Flags(4);
    /// A majority of primaries cannot reach the node (FAIL).
    pub const FAILED: Flags = Flags(8);
    /// The sender itself.
    pub const MYSELF: Flags = Flags(0x10);
    /// The node's real ID is not known yet.
    pub const HANDSHAKE: Flags = Flags(0x20);
    /// The node's address is unknown.
    pub const NO_ADDRESS: Flags = Flags(0x40);
    /// Replicas may migrate to the node if it has none.
    pub const TAKES_REPLICAS: Flags = Flags(0x100);
    /// The node is a replica that does not fail over automatically.
    pub const NO_FAILOVER: Flags = Flags(0x200);
    /// The node sends extensions. Valid only in the sender's own flags.
    pub const EXTENSIONS: Flags = Flags(0x400);
    /// The node supports light messages. Valid only in the sender's own flags.
    pub const LIGHT: Flags = Flags(0x800);

    /// Returns whether any bit of `other` is set.
    pub fn has(self, other: Flags) -> bool {
        self.0 & other.0 != 0
    }

    /// Returns these flags if the condition is true, or else no flags.
    pub fn when(self, holds: bool) -> Flags {
        if holds { self } else { Flags(0) }
    }
}

impl BitOr for Flags {
    type Output = Flags;
    fn bitor(self, other: Flags) -> Flags {
        Flags(self.0 | other.0)
    }
}

/// The flags of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageFlags(pub u32);

impl MessageFlags {
    /// The sender has paused writes for a manual failover.
    pub const PAUSED: MessageFlags = MessageFlags(1);
    /// The sender requests a vote even though its primary is reachable.
    pub const FORCED: MessageFlags = MessageFlags(2);
    /// The message has extensions, or the sender supports them.
    pub const EXTENSIONS: MessageFlags = MessageFlags(4);
    /// The sender supports sharing slot migrations between a primary and its replicas. Specific to Redoubt.
    pub const MOVES: MessageFlags = MessageFlags(1 << 23);
    /// The header omits slots that the sender has granted and may reclaim. Specific to Redoubt.
    pub const WITHHOLDS: MessageFlags = MessageFlags(1 << 22);
    /// The sender has several databases. Specific to Redoubt.
    pub const DATABASES: MessageFlags = MessageFlags(1 << 21);
    /// The sender is a member of a lossless shard, in which the bus elects no primary. Specific to Redoubt.
    pub const LOSSLESS: MessageFlags = MessageFlags(1 << 20);
    /// The sender is a lossless primary that serves exactly the slots of its ledger. Specific to Redoubt.
    pub const LEDGER_OWNS: MessageFlags = MessageFlags(1 << 19);
    /// The node that an UPDATE message describes is a member of a lossless shard. Specific to Redoubt.
    pub const LOSSLESS_OWNER: MessageFlags = MessageFlags(1 << 18);
    /// The sender accepts brief heartbeats, and votes in the elections of different shards in any order. Specific to Redoubt.
    pub const BRIEF: MessageFlags = MessageFlags(1 << 17);
    /// The sender of a vote request has seen the process of its primary exit. Specific to Redoubt.
    pub const EXITED: MessageFlags = MessageFlags(1 << 16);
    /// The sender has fast failover enabled. Specific to Redoubt.
    pub const FAST_FAILOVER: MessageFlags = MessageFlags(1 << 15);
    /// The sender is a replica that can still win an election. Specific to Redoubt.
    pub const CANDIDATE: MessageFlags = MessageFlags(1 << 14);
    /// This PONG grants no lease, because its receiver may have been replaced. Specific to Redoubt.
    pub const NO_LEASE: MessageFlags = MessageFlags(1 << 13);
    /// A full sync has lowered the sender's offset since it started. Specific to Redoubt.
    pub const REWOUND: MessageFlags = MessageFlags(1 << 12);
    /// The receiver is a replica whose data is recent enough to replace its failing primary. Specific to Redoubt.
    pub const RECENT_DATA: MessageFlags = MessageFlags(1 << 11);
    /// The sender supports placement rules, and announces its own in every heartbeat. Specific to Redoubt.
    pub const RULES: MessageFlags = MessageFlags(1 << 10);
    /// The sender is a recovered lossless primary that may still adopt slots. Specific to Redoubt.
    pub const RECOVERING: MessageFlags = MessageFlags(1 << 9);
    /// This PONG replies to a ping, although its sender has opened the connection. Specific to Redoubt.
    pub const REPLY: MessageFlags = MessageFlags(1 << 8);
    /// The sender, or the node that an UPDATE message describes, has just assigned itself a slot in which it had keys.
    /// Specific to Redoubt, and valid only together with [`MessageFlags::MOVES`].
    pub const REPAIRING: MessageFlags = MessageFlags(1 << 7);

    /// Returns whether any bit of `other` is set.
    pub fn has(self, other: MessageFlags) -> bool {
        self.0 & other.0 != 0
    }

    /// Returns these flags without the bits of `other`.
    pub fn without(self, other: MessageFlags) -> MessageFlags {
        MessageFlags(self.0 & !other.0)
    }

    /// Returns these flags if the condition is true, or else no flags.
    pub fn when(self, holds: bool) -> MessageFlags {
        if holds { self } else { MessageFlags(0) }
    }
}

impl BitOr for MessageFlags {
    type Output = MessageFlags;
    fn bitor(self, other: MessageFlags) -> MessageFlags {
        MessageFlags(self.0 | other.0)
    }
}
