//! Setting values, independent of the cells that store them: parsing, formatting and comparison.
//!
//! Loading, CONFIG SET and CONFIG REWRITE all use [`Plain`], so that each kind of value has one parser and one format.

pub(crate) mod flash;
pub(crate) mod newer;
pub mod parse;
pub mod show;

use crate::cell::ClassLimit;
use crate::choice::ShutdownOn;
use crate::row::{Kind, Part};
use base::HostPort;
use std::sync::Arc;

const MEGABYTE: u64 = 1 << 20;

/// The default output buffer limits, in the order normal, replica, pubsub.
pub const OUTPUT_LIMITS: [ClassLimit; 3] = [
    ClassLimit { hard_bytes: 0, soft_bytes: 0, soft_seconds: 0 },
    ClassLimit { hard_bytes: 256 * MEGABYTE, soft_bytes: 64 * MEGABYTE, soft_seconds: 60 },
    ClassLimit { hard_bytes: 32 * MEGABYTE, soft_bytes: 8 * MEGABYTE, soft_seconds: 60 },
];

/// The default save points, as pairs of seconds and changes.
pub const SAVE_RULES: [(u64, u64); 3] = [(3600, 1), (300, 100), (60, 10000)];

/// The value of a setting.
#[derive(Clone, Debug, PartialEq)]
pub enum Plain {
    /// `yes` or `no`.
    Flag(bool),
    /// An integer.
    Number(i64),
    /// The index of a keyword.
    Choice(u8),
    /// Shutdown options.
    Shutdown(ShutdownOn),
    /// A byte string.
    Text(Arc<[u8]>),
    /// A list of arguments.
    List(Arc<Vec<Vec<u8>>>),
    /// The output buffer limits of normal clients, replicas and Pub/Sub clients.
    OutputLimits(Arc<[ClassLimit; 3]>),
    /// Save points, as pairs of seconds and changes.
    SaveRules(Arc<Vec<(u64, u64)>>),
    /// An optional host and port.
    Address(Option<Arc<HostPort>>),
}

impl Plain {
    /// Returns the default value of a kind.
    pub fn default_of(kind: &Kind) -> Plain {
        match *kind {
            Kind::Flag { default } => Plain::Flag(default),
            Kind::Number { default, .. } => Plain::Number(default),
            Kind::Choice { default, .. } => Plain::Choice(default),
            Kind::Shutdown => Plain::Shutdown(ShutdownOn::default()),
            Kind::Text { default, .. } => Plain::Text(Arc::from(default.as_bytes())),
            Kind::List { default, .. } => {
                Plain::List(Arc::new(default.iter().map(|word| word.as_bytes().to_vec()).collect()))
            }
            Kind::OutputLimits => Plain::OutputLimits(Arc::new(OUTPUT_LIMITS)),
            Kind::SaveRules => Plain::SaveRules(Arc::new(SAVE_RULES.to_vec())),
            Kind::Address => Plain::Address(None),
        }
    }

    /// Returns whether the value disables a setting of `kind`: `no`, `off`, 0 or empty.
    pub fn is_off(&self, kind: &Kind) -> bool {
        match (self, kind) {
            (Plain::Flag(on), _) => !on,
            (Plain::Number(number), _) => *number == 0,
            (Plain::Choice(at), Kind::Choice { words, .. }) => {
                words.get(usize::from(*at)).is_some_and(|word| matches!(*word, "no" | "off"))
            }
            (Plain::Text(text), _) => text.is_empty(),
            (Plain::List(words), _) => words.is_empty(),
            (Plain::SaveRules(rules), _) => rules.is_empty(),
            (Plain::Address(address), _) => address.is_none(),
            (Plain::Choice(_) | Plain::Shutdown(_) | Plain::OutputLimits(_), _) => false,
        }
    }
}

/// The reason why a value is invalid. The messages are those of Redis.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// Too few or too many arguments.
    #[error("wrong number of arguments")]
    WordCount,
    /// Neither `yes` nor `no`.
    #[error("argument must be 'yes' or 'no'")]
    Flag,
    /// Not an integer.
    #[error("argument couldn't be parsed into an integer")]
    Integer,
    /// Not an octal number.
    #[error("argument couldn't be parsed as an octal number")]
    Octal,
    /// Not a memory size.
    #[error("argument must be a memory value")]
    Memory,
    /// Neither a memory size nor a percentage.
    #[error("argument must be a memory or percent value")]
    MemoryOrPercent,
    /// A percentage out of bounds.
    #[error("percentage argument must be less or equal to {0}")]
    Percent(i64),
    /// A number out of bounds.
    #[error("argument must be between {0} and {1} inclusive")]
    Bounds(i64, i64),
    /// Not one of the keywords.
    #[error("argument(s) must be one of the following: {}", .0.join(", "))]
    Choice(&'static [&'static str]),
    /// Two mutually exclusive shutdown options.
    #[error("shutdown options SAVE and NOSAVE can't be used simultaneously")]
    ShutdownClash,
    /// Invalid save points.
    #[error("Invalid save parameters")]
    Save,
    /// The output buffer limits are not in groups of 4 arguments.
    #[error("Wrong number of arguments in buffer limit configuration.")]
    LimitWords,
    /// An unknown client class.
    #[error("Invalid client class specified in buffer limit configuration.")]
    LimitClass,
    /// An invalid number in an output buffer limit.
    #[error("Error in hard, soft or soft_seconds setting in buffer limit configuration.")]
    LimitValue,
    /// An invalid name of a region.
    #[error("a region name consists of at most 64 letters, digits, '-', '_' and '.'")]
    RegionName,
    /// An invalid entry in `region-peers`.
    #[error("each region must have the form name=host:port[,host:port...]")]
    RegionPeer,
    /// Too many regions, or one twice.
    #[error("at most 4 other regions can be listed, each only once")]
    RegionCount,
    /// Too many addresses to listen on.
    #[error("Too many bind addresses specified.")]
    BindCount,
    /// A port out of bounds.
    #[error("Invalid master port")]
    PrimaryPort,
    /// The value enables a protection that is not implemented.
    #[error(
        "not implemented ({0}): the setting protects data or access, so it cannot be ignored; remove it to continue without that protection"
    )]
    Unprotected(Part),
    /// An invalid placement rule.
    #[error(transparent)]
    Placement(#[from] placement::RuleError),
    /// Any other violation, with its message.
    #[error("{0}")]
    Rule(&'static str),
}
