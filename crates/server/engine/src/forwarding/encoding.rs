//! Encodes a command or a transaction that one other node runs unchanged.

use super::part::{Destination, LinkKind, Needs, Part, Route, Shape};
use crate::args::Request;
use crate::command::CommandEntry;
use crate::connections::client::ClientFlag;
use crate::gates::{self, Admission, publishers};
use spec::{Flag, Forwarding, KeyFlag};

/// Returns the part that runs a command, or a transaction with all its queued commands, on `destination`.
pub(crate) fn part(case: &Admission<'_>, destination: Destination) -> Part {
    let mut request = Vec::new();
    for (command, queued) in case.node.queued_commands(case.session, case.command) {
        encode(case, command, queued, &mut request);
    }
    encode(case, case.command, case.request, &mut request);
    Part { route: route(case, destination), request }
}

/// Returns the route of [`part`].
#[inline]
pub(super) fn route(case: &Admission<'_>, destination: Destination) -> Route {
    let Admission { node, session, command, .. } = *case;
    let may_write = |command: &CommandEntry| {
        command.flags.has(Flag::Write) || command.flags.has(Flag::MayReplicate)
    };
    let restriction = !session.info.login.is_free() && needs_remote_checks(case);
    // The other node delays a message too, which must not delay the requests of other clients.
    let is_delayed =
        node.active_gates() & gates::RESUBSCRIBING != 0 && publishers::may_publish(case);
    let route = Route {
        writes: may_write(command),
        needs: Needs { restriction, ..Needs::default() },
        ..Route::new(destination, if is_delayed { LinkKind::Private } else { LinkKind::Shared })
    };
    if command.flags.has(Flag::RunsQueued) {
        let queued = || node.queued_commands(session, command);
        let shape = Shape::Transaction {
            queued: queued().count(),
            is_watched: session.watches_remotely(),
            selects: queued()
                .any(|(command, request)| command.selected_database(request).is_some()),
        };
        Route { shape, writes: queued().any(|(command, _)| may_write(command)), ..route }
    } else if command.command.spec.forwarding == Forwarding::Watch {
        Route { shape: Shape::Watch, link: LinkKind::Private, ..route }
    } else if command.flags.has(Flag::Blocking) {
        Route { link: LinkKind::Private, ..route }
    } else {
        route
    }
}

/// Returns whether checking the arguments on this node is insufficient to authorize everything that the request does.
fn needs_remote_checks(case: &Admission<'_>) -> bool {
    let Admission { node, session, command, request } = *case;
    let login = &session.info.login;
    let needs = |(command, request): (&CommandEntry, Request<'_>)| {
        let acl_request = command.acl_request(request, node, session.db);
        // SORT with BY or GET.
        let reads_unnamed_keys = command.command.spec.keys.iter().any(|keys| {
            keys.flags.contains(&KeyFlag::Access)
                && keys.may_reach(request.len(), |at| request.argument(at))
        });
        command.flags.has(Flag::RunsScript)
            || reads_unnamed_keys && !login.may_read_all_keys(acl_request)
            // The commands after a queued SELECT were checked against another database.
            || command.selected_database(request).is_some()
            // The rules may have changed since the command was queued.
            || session.ask_user(|user| user.check(acl_request)).is_err()
    };
    needs((command, request)) || node.queued_commands(session, command).any(needs)
}

/// Encodes one command. The other node may not have a script that is cached on this one, so EVALSHA becomes EVAL if the user
/// may run that. For a later EVALSHA on another shard, the endpoint caches the source of EVAL.
#[inline]
pub(super) fn encode(
    case: &Admission<'_>,
    command: &CommandEntry,
    request: Request<'_>,
    out: &mut Vec<u8>,
) {
    let Admission { node, session, .. } = *case;
    if command.flags.has(Flag::IncludesScript) && session.info.has(ClientFlag::Endpoint) {
        node.scripts().cache().remember(request.argument(1));
    }
    if let Forwarding::WithSource(name) = command.command.spec.forwarding
        && let Some(eval) = node.table().find(name.as_bytes())
        && session.ask_user(|user| user.check(eval.acl_request(request, node, session.db))).is_ok()
        && let Some(text) = node.scripts().cache().text(request.argument(1))
    {
        let arguments = request.arguments().into_iter().skip(2);
        let arguments: Vec<&[u8]> = [name.as_bytes(), &text].into_iter().chain(arguments).collect();
        resp::command_into(out, &arguments);
    } else if let Some(bytes) = request.canonical() {
        out.extend_from_slice(bytes);
    } else {
        resp::command_into(out, &request.arguments());
    }
}
