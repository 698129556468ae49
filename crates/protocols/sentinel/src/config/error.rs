//! Errors in the lines of a sentinel configuration.

/// The reason why a line was rejected. The messages are those of Redis, where Redis has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The directive is unknown, or has the wrong number of arguments.
    #[error("Unrecognized sentinel configuration statement.")]
    Unrecognized,
    /// `monitor` with a quorum below 1.
    #[error("Quorum must be 1 or greater.")]
    Quorum,
    /// An invalid port.
    #[error("Invalid port number.")]
    Port,
    /// An invalid host.
    #[error("Can't resolve instance hostname.")]
    Host,
    /// `monitor` with a name that is already in use.
    #[error("Duplicate master name.")]
    DuplicateGroup,
    /// A line that refers to a group without a `monitor` line.
    #[error("No such master with specified name.")]
    UnknownGroup,
    /// An invalid number.
    #[error("argument couldn't be parsed into an integer")]
    Number,
    /// A duration that is invalid or not positive.
    #[error("negative or zero time parameter.")]
    Time,
    /// A value other than `yes` or `no`.
    #[error("Please specify yes or no for the {0} option.")]
    YesNo(&'static str),
    /// A malformed sentinel ID.
    #[error("Malformed Sentinel id in {0} option.")]
    Id(&'static str),
    /// A name that is empty, is too long, or contains whitespace or control characters.
    #[error("Invalid master name.")]
    Name,
    /// A script that does not exist or is not executable.
    #[error("{0} script seems non existing or non executable.")]
    Script(&'static str),
    /// More groups than [`GROUPS_MAX`](super::GROUPS_MAX).
    #[error("Too many masters.")]
    TooMany,
}
