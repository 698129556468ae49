//! The CLUSTER subcommands that do not access keys, as functions of the state machine, the arguments and the time.
//!
//! A reply is returned immediately. The change that it confirms is durable only after the driver has performed the
//! queued `Save` or has saved on its own. The driver does so before it sends the reply to the client.

mod faults;
mod members;
mod show;
mod slots;
mod topology;
mod transfers;

use crate::confirmation::Confirmation;
use crate::machine::Cluster;
use crate::node::Node;
use crate::settings::KeyCounts;
use base::{Millis, NodeId};
use resp::Value;

/// The client that sent a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// The ID of the client's connection.
    pub id: u64,
    /// The local IP address of the client's connection; empty if it is not an IP connection.
    pub reached: String,
    /// Whether replies to the client should contain TLS ports.
    pub is_encrypted: bool,
    /// Whether its commands get `CLUSTERDOWN`. The server applies the end of an outage shortly after the state machine.
    pub sees_outage: bool,
}

impl Client {
    /// Returns whether the client is connected over IPv6.
    pub(crate) fn comes_by_ipv6(&self) -> bool {
        self.reached.contains(':')
    }
}

/// A reply, and the work that the server must do before sending it.
#[derive(Clone, Debug, PartialEq)]
pub struct CommandOutput {
    /// The reply to the client.
    pub reply: Value,
    /// Whether the server must flush all data, because it came from a primary that this node has left.
    pub drops_data: bool,
    /// The confirmation from the replicas that the reply has to wait for.
    pub confirmation: Option<Confirmation>,
}

impl From<Value> for CommandOutput {
    fn from(reply: Value) -> CommandOutput {
        CommandOutput { reply, drops_data: false, confirmation: None }
    }
}

/// The text of an error reply, without its code.
pub(crate) type ErrorText = String;

/// The input of a subcommand.
pub(crate) struct Request<'a> {
    pub(crate) now: Millis,
    /// The arguments after the subcommand name.
    pub(crate) args: &'a [&'a [u8]],
    pub(crate) keys: &'a dyn KeyCounts,
}

impl Cluster {
    /// Runs a CLUSTER subcommand, or a DEBUG subcommand for the cluster bus. The caller has already checked the arity.
    pub fn handle_command(
        &mut self,
        now: Millis,
        arguments: &[&[u8]],
        keys: &dyn KeyCounts,
        client: &Client,
    ) -> CommandOutput {
        let Some((name, args)) = arguments.split_first() else { return refused("syntax error") };
        let request = Request { now, args, keys };
        let name = name.to_ascii_lowercase();
        let answer = match name.as_slice() {
            b"addslots" => self.add_slots(&request),
            b"addslotsrange" => self.add_slot_ranges(&request),
            b"bumpepoch" => Ok(self.bump_epoch(now)),
            b"cancelslotmigrations" => self.cancel_slot_migrations(),
            b"count-failure-reports" => self.count_failure_reports(&request),
            b"delslots" => return self.remove_slots(&request),
            b"delslotsrange" => return self.remove_slot_ranges(&request),
            b"failover" => self.fail_over(&request),
            b"flushslots" => self.flush_slots(&request),
            b"forget" => self.forget_node(&request),
            b"getslotmigrations" => Ok(self.show_slot_migrations()),
            b"info" => Ok(self.info(client)),
            b"links" => Ok(self.show_links(now)),
            b"meet" => self.meet(&request),
            b"migrateslots" => self.migrate_slots(&request),
            b"migration" => self.migration(&request),
            b"myid" => Ok(bulk(self.myself.id)),
            b"myshardid" => Ok(bulk(self.shard_of(&self.myself))),
            b"nodes" => Ok(text(self.all_lines(now, client))),
            b"receiveslots" => self.receive_slots(&request, client),
            b"replicas" | b"slaves" => self.show_replicas(&request, client),
            b"replicate" if args.len() > 1 => return self.detach(&request),
            b"replicate" => self.replicate(&request),
            b"reset" => return self.reset(&request).unwrap_or_else(|text| refused(&text)),
            b"saveconfig" => Ok(self.save_config()),
            b"sendslots" => self.send_slots(&request),
            b"set-config-epoch" => self.set_config_epoch(&request),
            b"setslot" => return self.set_slot_with_timeout(&request),
            b"shards" => Ok(self.show_shards(client)),
            b"slots" => Ok(self.show_slots(client)),
            b"takeslots" => Ok(self.take_slots(&request, client)),
            b"drop-cluster-packet-filter" => Ok(self.set_packet_filter(&request)),
            b"close-cluster-link-on-packet-drop" => Ok(self.set_close_on_drop(&request)),
            b"clusterlink" => self.kill_links(&request),
            _ => {
                let name = String::from_utf8_lossy(&name);
                Err(format!("unknown subcommand '{name}'. Try CLUSTER HELP."))
            }
        };
        self.finish();
        answer.map_or_else(|text| refused(&text), CommandOutput::from)
    }

    /// Returns the node whose ID is given in an argument.
    fn named(&self, arg: &[u8]) -> Result<&Node, ErrorText> {
        let node = NodeId::parse(arg).and_then(|id| self.node(id));
        node.ok_or_else(|| format!("Unknown node {}", printable(arg)))
    }
}

impl Request<'_> {
    /// Returns an argument, or an empty slice if it is missing.
    fn arg(&self, at: usize) -> &[u8] {
        self.args.get(at).copied().unwrap_or_default()
    }

    fn is(&self, at: usize, arg: &str) -> bool {
        self.arg(at).eq_ignore_ascii_case(arg.as_bytes())
    }
}

fn refused(text: &str) -> CommandOutput {
    Value::Error(format!("ERR {text}").into_bytes()).into()
}

fn ok() -> Value {
    Value::Simple(b"OK".to_vec())
}

#[expect(clippy::needless_pass_by_value, reason = "callers pass IDs and strings by value")]
fn bulk(text: impl ToString) -> Value {
    Value::Bulk(text.to_string().into_bytes())
}

fn integer(number: usize) -> Value {
    Value::Integer(i64::try_from(number).unwrap_or(i64::MAX))
}

/// Builds a verbatim string reply for line-oriented text.
fn text(text: String) -> Value {
    Value::Verbatim { kind: *b"txt", text: text.into_bytes() }
}

/// Truncates and sanitizes client input for use in an error reply.
fn printable(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(128)]).replace(['\r', '\n'], " ")
}
