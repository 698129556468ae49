//! Recognizes the requests that publish a message, and delays them while
//! [subscribers reconnect](crate::connections::resubscription).

use super::Admission;
use crate::args::Request;
use crate::command::CommandEntry;
use crate::node::Node;
use base::HELLO_CHANNEL;
use spec::Flag;

/// Returns whether the request is PUBLISH or SPUBLISH, or runs one as EXEC.
pub(crate) fn publishes(case: &Admission<'_>) -> bool {
    any_request(case, |command, request| channel_of(command, request).is_some())
}

/// Like [`publishes`], but includes scripts and functions that appear to publish.
pub(crate) fn may_publish(case: &Admission<'_>) -> bool {
    publishes(case)
        || any_request(case, |command, request| is_publishing_script(case.node, command, request))
}

/// Returns whether the request may publish a message for a subscriber that is reconnecting.
pub(super) fn awaits_subscribers(case: &Admission<'_>) -> bool {
    let moving = case.node.connections().pubsub().resubscriptions();
    any_request(case, |command, request| {
        let channel = channel_of(command, request);
        (channel.is_some() || is_publishing_script(case.node, command, request))
            && moving.may_match(channel)
    })
}

fn any_request(case: &Admission<'_>, is_so: impl Fn(&CommandEntry, Request<'_>) -> bool) -> bool {
    let mut queued = case.node.queued_commands(case.session, case.command);
    is_so(case.command, case.request) || queued.any(|(command, request)| is_so(command, request))
}

/// Returns the channel of a message. A sentinel's hello message is meant for one server, and does not count.
fn channel_of<'a>(command: &CommandEntry, request: Request<'a>) -> Option<&'a [u8]> {
    let is_message = command.flags.has(Flag::PubSub) && command.flags.has(Flag::MayReplicate);
    is_message.then(|| request.argument(1)).filter(|channel| *channel != HELLO_CHANNEL.as_bytes())
}

/// A running script cannot wait, and delaying all scripts would prolong the write pause. So this searches for the
/// command's name: in the source, and among the arguments, where Redisson passes it.
fn is_publishing_script(node: &Node, command: &CommandEntry, request: Request<'_>) -> bool {
    const NAME: &[u8] = b"publish";
    if !command.flags.has(Flag::RunsScript) {
        return false;
    }
    let has_name =
        |text: &[u8]| text.windows(NAME.len()).any(|part| part.eq_ignore_ascii_case(NAME));
    let is_in_source = if command.flags.has(Flag::CallsFunction) {
        node.scripts().functions().libraries().codes().any(has_name)
    } else if command.flags.has(Flag::IncludesScript) {
        has_name(request.argument(1))
    } else {
        node.scripts().cache().text(request.argument(1)).is_some_and(|text| has_name(&text))
    };
    let mut arguments = (2..request.len()).map(|at| request.argument(at));
    is_in_source || arguments.any(|argument| argument.len() <= NAME.len() + 1 && has_name(argument))
}
