//! Errors in the options of `REPLCONF`.

/// An invalid option. The texts are the error replies of Redis; the strings are printable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    /// The value is not an integer in the required range.
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    /// The announced address has this many bytes.
    #[error("ERR REPLCONF ip-address provided by replica instance is too long: {0} bytes")]
    AddressTooLong(usize),
    /// The version does not start with a number.
    #[error("ERR Unrecognized version format: {0}")]
    Version(String),
    /// The snapshot cannot be restricted to this part.
    #[error("ERR Unsupported rdb-filter-only option: {0}")]
    Filter(String),
    /// No snapshot channel has this client ID.
    #[error("ERR Unrecognized RDB client id {0}")]
    SnapshotChannel(i64),
    /// The option is unknown.
    #[error("ERR Unrecognized REPLCONF option: {0}")]
    Unknown(String),
}
