//! The commands that a sentinel serves, as functions of the state machine, the arguments and the time.
//!
//! [`Sentinel::handle_command`] queues the reply as an action, after the actions that it depends on. The driver handles
//! connection-level commands (AUTH, HELLO, CLIENT and subscriptions).

mod configure;
mod control;
mod show;
mod subcommands;

pub(crate) use subcommands::descriptions as subcommand_descriptions;
pub use subcommands::summaries as subcommand_summaries;

use crate::action::{Action, ClientId, Reply};
use crate::hello::HELLO_CHANNEL;
use crate::machine::Sentinel;
use base::Millis;

/// The INFO fields that the driver provides.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerInfo {
    /// The `name:value` lines of `# Server`, which follow any that the state machine writes.
    pub server: Vec<(&'static str, String)>,
    /// Lines of `# Clients`.
    pub clients: Vec<(&'static str, String)>,
    /// Lines of `# CPU`.
    pub cpu: Vec<(&'static str, String)>,
    /// Lines of `# Stats`.
    pub stats: Vec<(&'static str, String)>,
}

/// Returns whether the state machine, rather than the driver, handles `command` (in lowercase).
pub fn handles(command: &[u8]) -> bool {
    matches!(command, b"sentinel" | b"ping" | b"info" | b"role" | b"publish")
}

/// The text of an error reply.
pub(crate) type ErrorReply = String;

impl Sentinel {
    /// Handles a client's command. The reply is queued as an [`Action::Reply`].
    pub fn handle_command(
        &mut self,
        now: Millis,
        client: ClientId,
        args: &[Vec<u8>],
        state: &ServerInfo,
    ) {
        let name = args.first().map(|name| name.to_ascii_lowercase()).unwrap_or_default();
        let of_state = |reply| (reply, false);
        let result = match name.as_slice() {
            b"sentinel" => subcommands::run(self, &args[1..], now),
            b"ping" => ping(args).map(of_state),
            b"info" => Ok(of_state(self.info(&args[1..], state, now))),
            b"role" => self.role(args).map(of_state),
            b"publish" => self.publish(args, now).map(of_state),
            _ => Err(format!("ERR unknown command '{}'", printable(&name))),
        };
        let (reply, needs_persist) = result.unwrap_or_else(|text| (Reply::Error(text), false));
        self.actions.push_back(Action::Reply { client, reply, needs_persist });
    }

    fn role(&self, args: &[Vec<u8>]) -> Result<Reply, ErrorReply> {
        if args.len() != 1 {
            return Err(arity("role"));
        }
        let names = self.groups.keys().map(Reply::bulk).collect();
        Ok(Reply::Array(vec![Reply::bulk("sentinel"), Reply::Array(names)]))
    }

    /// Handles PUBLISH, which other sentinels use to send their hello messages directly.
    fn publish(&mut self, args: &[Vec<u8>], now: Millis) -> Result<Reply, ErrorReply> {
        let [_, channel, message] = args else { return Err(arity("publish")) };
        if channel != HELLO_CHANNEL.as_bytes() {
            return Err("ERR Only HELLO messages are accepted by Sentinel instances.".to_owned());
        }
        self.hello_arrived(message, now);
        Ok(Reply::Integer(1))
    }
}

fn ping(args: &[Vec<u8>]) -> Result<Reply, ErrorReply> {
    match args {
        [_] => Ok(Reply::Status("PONG".to_owned())),
        [_, message] => Ok(Reply::bulk(message)),
        _ => Err(arity("ping")),
    }
}

/// Returns the error for a wrong number of arguments.
pub(crate) fn arity(command: &str) -> ErrorReply {
    format!("ERR wrong number of arguments for '{command}' command")
}

/// Makes untrusted input safe for an error reply by truncating it and replacing line endings.
pub(crate) fn printable(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(128)]).into_owned();
    text.replace(['\r', '\n'], " ")
}
