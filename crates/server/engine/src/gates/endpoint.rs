//! The admission check for clients of the endpoint, and for the links on which their requests are forwarded.
//!
//! Such a client must get the reply of a single server or an error, but never that of one shard.

use super::{Admission, Verdict};
use crate::connections::client::ClientFlag;
use crate::error::CommandError;
use cluster::Redirect;
use spec::{CommandSpec, EndpointRoute, Flag, Group};

/// Returns where a command runs for a client of the endpoint.
pub(crate) fn route_of(spec: &CommandSpec) -> EndpointRoute {
    let has = |flag| spec.flags.contains(&flag);
    let is_for_node = spec.group == Group::Cluster
        || [Flag::Admin, Flag::SendsKeys, Flag::Asking].into_iter().any(has);
    match spec.endpoint {
        EndpointRoute::ByFlags if is_for_node => EndpointRoute::Refused,
        EndpointRoute::ByFlags if has(Flag::Write) && spec.keys.is_empty() => {
            EndpointRoute::AnyPrimary
        }
        EndpointRoute::ByFlags => EndpointRoute::Local,
        route => route,
    }
}

/// Returns the verdict for a command that does not simply run on this node. It is `Wait` if the command is forwarded.
pub(crate) fn check(case: &Admission<'_>) -> Option<Verdict> {
    let Admission { node, session, command, .. } = *case;
    let info = &session.info;
    let name = &command.full_name;
    if !info.has(ClientFlag::Endpoint) && !info.has(ClientFlag::AllShards) {
        return None;
    }
    let is_link = info.has(ClientFlag::Forwarder);
    let is_nested = session.executing || session.queue.is_some();
    let refuse = |text: String| Some(Verdict::Refuse(CommandError::Text(text)));
    let single_node = || {
        format!(
            "ERR '{name}' applies to a single node, and is not available on the endpoint. Connect to the port of that node"
        )
    };
    let is_misplaced_script = || {
        command.flags.has(Flag::RunsScript)
            && info.has(ClientFlag::AllShards)
            && node.role().is_local_replica()
    };
    match route(case) {
        // A script without keys has no slot to be redirected for, so the endpoint has to look for a primary again.
        EndpointRoute::AnyPrimary if is_link && !is_nested && is_misplaced_script() => {
            Some(Verdict::Refuse(CommandError::Redirect(Redirect::TryAgain)))
        }
        // The endpoint has already routed the request to this node. It has not seen the commands inside a script.
        _ if is_link && !is_nested => None,
        EndpointRoute::Refused if command.command.spec.group == Group::Cluster => {
            refuse("ERR This instance has cluster support disabled".to_owned())
        }
        EndpointRoute::Refused => refuse(single_node()),
        // The replica reports the role of its primary, which would retain its users.
        EndpointRoute::Users
            if !info.has(ClientFlag::AllShards)
                && node.role().is_replica()
                && !node.settings().acl_replication.get() =>
        {
            refuse(single_node())
        }
        EndpointRoute::ByFlags | EndpointRoute::Local => None,
        // Outside a cluster, there are no other shards. A RESP2 subscriber may run none of these commands anyway.
        _ if !info.has(ClientFlag::AllShards) || session.is_subscriber_only() => None,
        // Any primary will do, so only a replica forwards the command, and only as a request of its own.
        EndpointRoute::AnyPrimary if is_nested || !node.role().is_replica() => None,
        _ if is_nested => Some(Verdict::Refuse(CommandError::spans_shards(name))),
        _ => Some(Verdict::Wait),
    }
}

/// Like [`route_of`], but a script without keys runs on a primary. So does a write whose keys are malformed, which a replica
/// would refuse with the wrong error.
pub(crate) fn route(case: &Admission<'_>) -> EndpointRoute {
    let command = case.command;
    let is_keyed_write = command.flags.has(Flag::Write)
        && command.endpoint == EndpointRoute::Local
        && !command.command.spec.keys.is_empty();
    if (command.flags.has(Flag::RunsScript) || is_keyed_write)
        && command.keys(case.request).next().is_none()
    {
        return EndpointRoute::AnyPrimary;
    }
    command.endpoint
}
