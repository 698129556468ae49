//! The ACL users of a node: logins, permission checks, and the users that are replicated with the dataset.
//!
//! The crate `acl` defines the rules. This module applies them to [connections](crate::connections), which hold the
//! node's [`accounts::Accounts`].

pub mod accounts;
pub mod acl_request;
pub mod changes;
pub mod definitions;
pub mod exchange;
pub mod key_read;
pub mod login;
pub mod readiness;
pub mod replicated;
mod uncommitted;
