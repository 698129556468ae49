//! Error replies, defined in one table because clients match on their text.

use thiserror::Error;

/// The result of a command handler.
pub type CommandResult = Result<(), CommandError>;

/// A command error, with the same text as in Redis.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommandError {
    /// The key holds another type.
    #[error("WRONGTYPE Operation against a key holding the wrong kind of value")]
    WrongType,
    /// The arguments do not match the command's syntax.
    #[error("ERR syntax error")]
    Syntax,
    /// An integer was expected.
    #[error("ERR value is not an integer or out of range")]
    NotInteger,
    /// A floating-point number was expected.
    #[error("ERR value is not a valid float")]
    NotFloat,
    /// A number is outside the accepted range.
    #[error("ERR value is out of range")]
    OutOfRange,
    /// A number is negative.
    #[error("ERR value is out of range, must be positive")]
    NotPositive,
    /// The result of an increment does not fit.
    #[error("ERR increment or decrement would overflow")]
    Overflow,
    /// The result of `INCRBYFLOAT` is not finite.
    #[error("ERR increment would produce NaN or Infinity")]
    NotFinite,
    /// A string would exceed `proto-max-bulk-len`.
    #[error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")]
    TooLong,
    /// An offset exceeds the maximum string length.
    #[error("ERR offset is out of range")]
    OffsetOutOfRange,
    /// The source key of `RENAME` or a related command does not exist.
    #[error("ERR no such key")]
    NoSuchKey,
    /// SELECT of a database that does not exist.
    #[error("ERR DB index is out of range")]
    DbOutOfRange,
    /// Too few or too many arguments.
    #[error("ERR wrong number of arguments for '{0}' command")]
    Arity(String),
    /// An expiration time is out of range.
    #[error("ERR invalid expire time in '{0}' command")]
    InvalidExpire(String),
    /// No such command.
    #[error(
        "ERR unknown command '{name}'{}{args}",
        if args.is_empty() { "" } else { ", with args beginning with: " }
    )]
    UnknownCommand {
        /// The command name, truncated to 128 bytes.
        name: String,
        /// The remaining arguments, quoted.
        args: String,
    },
    /// No such subcommand.
    #[error("ERR unknown subcommand '{0}'. Try {1} HELP.")]
    UnknownSubcommand(String, String),
    /// The connection has not authenticated.
    #[error("NOAUTH Authentication required.")]
    NoAuth,
    /// AUTH with a wrong name or password.
    #[error("WRONGPASS invalid username-password pair or user is disabled.")]
    WrongPass,
    /// Memory usage exceeds `maxmemory`.
    #[error("OOM command not allowed when used memory > 'maxmemory'.")]
    OutOfMemory,
    /// The last save failed.
    #[error(
        "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to \
         disk. Commands that may modify the data set are disabled, because this instance is \
         configured to report errors during writes if RDB snapshotting fails \
         (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the \
         RDB error."
    )]
    Misconf,
    /// A write on a primary whose dataset may be inconsistent.
    #[error(
        "FAILED An internal error occurred and the dataset may be inconsistent. Commands that may \
         modify the data set are disabled until a replica has taken over. If there is no replica, restart the \
         server to reload from disk, or send REPLICAOF NO ONE to continue with the current dataset. Please \
         check the Redoubt logs for details."
    )]
    Failed,
    /// `min-replicas-to-write` is not met.
    #[error("NOREPLICAS Not enough good replicas to write.")]
    NoReplicas,
    /// A write on a read-only replica.
    #[error("READONLY You can't write against a read only replica.")]
    ReadOnly,
    /// A replica whose link is down and that may not serve stale data.
    #[error("MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.")]
    MasterDown,
    /// The data set is being loaded.
    #[error("LOADING Redis is loading the dataset in memory")]
    Loading,
    /// `import-exclusive` is set, and the client is not an import source.
    #[error("LOADING A migration is filling this server, which accepts writes after the cutover")]
    Importing,
    /// The transaction was discarded.
    #[error("EXECABORT Transaction discarded because of previous errors.")]
    ExecAbort,
    /// A command that may not be queued.
    #[error("ERR Command not allowed inside a transaction")]
    NotInTransaction,
    /// The command is not allowed on a subscribed RESP2 connection.
    #[error(
        "ERR Can't execute '{0}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context"
    )]
    Subscribed(String),
    /// The reply would exceed the maximum size.
    #[error("ERR the reply would be longer than 512 MB")]
    ReplyTooLong,
    /// A bug was caught while the command ran.
    #[error("ERR internal error: the command failed. Please check the Redoubt logs for details.")]
    Internal,
    /// A long-running script has reserved what the command needs. The field names the command that can kill it.
    #[error("BUSY Redis is busy running a script. You can only call {0} KILL or SHUTDOWN NOSAVE.")]
    Busy(&'static str),
    /// `EVALSHA` of an unknown script.
    #[error("NOSCRIPT No matching script. Please use EVAL.")]
    NoScript,
    /// In a cluster, another node or no node serves the keys.
    #[error("{0}")]
    Redirect(cluster::Redirect),
    /// This node is a replica, and the client supports redirection to the primary.
    #[error("REDIRECT {}:{}", .0.host, .0.port)]
    ToPrimary(base::HostPort),
    /// Any other message, starting with its error code.
    #[error("{0}")]
    Text(String),
}

impl From<values::StringError> for CommandError {
    fn from(error: values::StringError) -> CommandError {
        match error {
            values::StringError::NotInteger => CommandError::NotInteger,
            values::StringError::Overflow => CommandError::Overflow,
            values::StringError::NotFloat => CommandError::NotFloat,
            values::StringError::NotFinite => CommandError::NotFinite,
            values::StringError::TooLong => CommandError::TooLong,
            values::StringError::TooLongForLcs | values::StringError::LcsTable => {
                CommandError::Text(format!("ERR {error}"))
            }
        }
    }
}

impl From<crate::role::RoleError> for CommandError {
    fn from(error: crate::role::RoleError) -> CommandError {
        CommandError::Text(error.to_string())
    }
}

impl CommandError {
    /// Returns the error for a command in a transaction or script, if its reply would have to come from other nodes.
    pub fn spans_shards(command: &str) -> CommandError {
        CommandError::Text(format!(
            "ERR '{command}' involves other nodes, and cannot run in a transaction or script on this connection. Send it separately"
        ))
    }

    /// Returns the error for a value that cannot be read from tiered storage.
    pub fn unreadable(error: &keyspace::ReadError) -> CommandError {
        let code = match error {
            keyspace::ReadError::Io(error) if error.kind() == std::io::ErrorKind::OutOfMemory => {
                "OOM"
            }
            _ => "IOERR",
        };
        CommandError::Text(format!("{code} Cannot read a value from tiered storage: {error}"))
    }

    /// Returns the error for a command that has unwound with `payload`.
    pub(crate) fn of_panic(payload: &(dyn std::any::Any + Send)) -> CommandError {
        payload.downcast_ref().map_or(CommandError::Internal, CommandError::unreadable)
    }

    /// Creates an error from a message that starts with its code, such as `ERR ...`.
    pub fn text(text: impl Into<String>) -> CommandError {
        CommandError::Text(text.into())
    }

    /// Returns the encoded error reply.
    pub fn reply(&self) -> Vec<u8> {
        format!("-{}\r\n", self.wire()).into_bytes()
    }

    /// Returns the message as it is sent after `-`.
    pub fn wire(&self) -> String {
        self.to_string()
    }
}
