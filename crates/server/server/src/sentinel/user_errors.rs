//! The errors of the authentication and the ACL commands of a sentinel. Clients match their texts.

use std::io;

/// Users that cannot be loaded, changed or saved.
#[derive(Debug, thiserror::Error)]
pub enum UsersError {
    #[error(transparent)]
    Rule(#[from] acl::SetError),
    #[error(transparent)]
    File(#[from] acl::FileError),
    #[error("This sentinel is not configured to use an ACL file: see 'aclfile'")]
    NoFile,
    #[error("cannot save the ACL file: {}", base::reason(.0))]
    Save(io::Error),
    #[error("The 'default' user cannot be removed")]
    RemovesDefault,
}

/// The error reply to a request that its client may not make.
#[derive(Debug, thiserror::Error)]
pub(super) enum AccessError {
    #[error("NOPERM No permissions to access a channel")]
    Channel,
    #[error("NOPERM User {user} has no permissions to run the '{name}' command")]
    Command { user: String, name: String },
    #[error("LOADING The server has not loaded its ACL users yet")]
    Loading,
    #[error("NOAUTH Authentication required.")]
    Unauthenticated,
}
