//! The bits that say what a node is, and those that say how a message is meant.

use std::ops::BitOr;

/// What a node is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(pub u16);

impl Flags {
    /// A primary.
    pub const PRIMARY: Flags = Flags(1);
    /// A replica.
    pub const REPLICA: Flags = Flags(2);
    /// It does not answer whoever says so.
    pub const SUSPECT: Flags = Flags(4);
    /// Most primaries agree that it does not answer.
    pub const FAILED: Flags = Flags(8);
    /// The sender itself.
    pub const MYSELF: Flags = Flags(0x10);
    /// Not known yet by its real id.
    pub const HANDSHAKE: Flags = Flags(0x20);
    /// Nobody knows where it is.
    pub const NO_ADDRESS: Flags = Flags(0x40);
    /// Replicas may leave their primary for it, should it have none.
    pub const TAKES_REPLICAS: Flags = Flags(0x100);
    /// A replica that does not take its primary's place.
    pub const NO_FAILOVER: Flags = Flags(0x200);
    /// It sends extensions. To be believed of the sender alone.
    pub const EXTENSIONS: Flags = Flags(0x400);
    /// It understands light messages. To be believed of the sender alone.
    pub const LIGHT: Flags = Flags(0x800);

    /// Whether any bit of `other` is set.
    pub fn has(self, other: Flags) -> bool {
        self.0 & other.0 != 0
    }

    /// These, if it holds.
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

/// What goes for one message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks(pub u32);

impl Marks {
    /// Writes stand still at the sender, for a failover by order.
    pub const PAUSED: Marks = Marks(1);
    /// The vote is wanted although the primary answers.
    pub const FORCED: Marks = Marks(2);
    /// There are extensions, or the sender would understand them.
    pub const EXTENSIONS: Marks = Marks(4);
    /// The sender tells its replicas of its moves, and understands those of its primary. Stock knows no such bit.
    pub const MOVES: Marks = Marks(1 << 23);
    /// The sender has granted slots that it leaves out here, and may claim again. Stock knows no such bit.
    pub const WITHHOLDS: Marks = Marks(1 << 22);
    /// The sender has several databases. Stock knows no such bit.
    pub const DATABASES: Marks = Marks(1 << 21);

    /// Whether any bit of `other` is set.
    pub fn has(self, other: Marks) -> bool {
        self.0 & other.0 != 0
    }

    /// These, if it holds.
    pub fn when(self, holds: bool) -> Marks {
        if holds { self } else { Marks(0) }
    }
}

impl BitOr for Marks {
    type Output = Marks;
    fn bitor(self, other: Marks) -> Marks {
        Marks(self.0 | other.0)
    }
}
