//! Opens connections to nodes with the settings of the command line. All nodes and threads share one dialer.

use super::node::NodeError;
use crate::family;
use crate::options::Options;
use client::tls::Connector;
use client::{Address, Client, ClientError};
use std::time::Duration;

/// The timeout for connecting without `-t`, and the minimum timeout for a reply that describes the cluster.
const TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Dialer {
    options: Options,
    connector: Option<Connector>,
}

impl Dialer {
    pub(super) fn new(options: &Options, connector: Option<Connector>) -> Dialer {
        Dialer { options: options.clone(), connector }
    }

    /// Returns the time after which a node that does not report its state counts as unreachable.
    pub(super) fn reply_timeout(&self) -> Duration {
        self.options.connect_timeout.unwrap_or_default().max(TIMEOUT)
    }

    /// Returns a dialer for a server that must not receive the cluster's password.
    pub(super) fn without_login(&self) -> Dialer {
        let options = Options { password: None, ..self.options.clone() };
        Dialer { options, connector: self.connector.clone() }
    }

    /// Connects and authenticates. Later replies have no timeout.
    pub(super) fn connect(&self, host: &str, port: u16) -> Result<Client, NodeError> {
        let name = self.options.secure.name.as_deref();
        let tls = self.connector.as_ref().map(|connector| (connector, name));
        let address = family::preferred(&Address::tcp(host, port), self.options.family);
        let timeout = self.options.connect_timeout.unwrap_or(TIMEOUT);
        let mut client = Client::connect_over(&address, timeout, tls)?;
        if let Some(password) = &self.options.password {
            client.set_timeout(Some(self.reply_timeout()))?;
            client.auth(self.options.user.as_deref(), password).map_err(|error| match error {
                ClientError::Refused(text) => NodeError::Reply(text),
                other => other.into(),
            })?;
        }
        client.set_timeout(None)?;
        Ok(client)
    }
}
