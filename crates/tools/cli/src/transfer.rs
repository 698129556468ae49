//! Raw transfers over the connection: requests from standard input, snapshots and the replication stream.

pub(crate) mod pipe;
pub(crate) mod snapshot;
pub(crate) mod stream;

use crate::console::Console;
use crate::session::CliError;
use client::{Client, ClientError};
use std::io;
use thiserror::Error;

/// The failure of a transfer.
#[derive(Debug, Error)]
pub(crate) enum Failure {
    #[error("Error: {0}")]
    Connection(#[from] ClientError),
    #[error("{0}")]
    Message(String),
    /// The error has already been printed.
    #[error("")]
    Reported,
    #[error(transparent)]
    Output(#[from] io::Error),
}

impl Failure {
    /// Prints the error and converts it.
    pub(crate) fn report(self, console: &mut Console) -> CliError {
        match self {
            Failure::Output(error) => return CliError::Output(error),
            Failure::Connection(ClientError::Closed) => {
                console.print_error("Error: Server closed the connection");
            }
            Failure::Reported => {}
            other => console.print_error(other.to_string()),
        }
        CliError::Failed
    }
}

/// Sends a REPLCONF option before SYNC and returns whether the server accepted it. A rejection is printed but is not an
/// error.
fn replconf(client: &mut Client, console: &mut Console, args: [&str; 2]) -> Result<bool, Failure> {
    let [name, value] = args;
    console.print_error(format!("sending REPLCONF {name} {value}"));
    let reply = client.call(&["REPLCONF", name, value])?;
    if let Some(text) = reply.as_error() {
        console.print_error(format!("REPLCONF {name} error: {text}"));
    }
    Ok(!reply.is_error())
}
