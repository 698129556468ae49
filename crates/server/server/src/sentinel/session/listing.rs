//! COMMAND: describes the supported commands, as the server does.

use super::{Request, Verdict};
use crate::sentinel::table::TABLE;
use engine::Args;
use engine::args::OwnedRequest;

/// The maximum number of arguments. It limits the reply, which an unauthenticated client may request.
const ARGUMENTS_MAX: usize = 512;

pub(super) fn command(request: &mut Request<'_>) -> Verdict {
    let Request { out, args, .. } = request;
    if args.len() > ARGUMENTS_MAX {
        out.error(format!("ERR COMMAND accepts at most {ARGUMENTS_MAX} arguments on a sentinel"));
        return Verdict::Done;
    }
    let name =
        args.first().map(|name| String::from_utf8_lossy(name).to_lowercase()).unwrap_or_default();
    let owned = OwnedRequest::from_arguments(args.iter().map(Vec::as_slice));
    let mut args = Args::new(owned.request(), 1);
    if let Err(error) = commands::server::describe_commands(&TABLE, &name, out, &mut args) {
        out.error(error.wire());
    }
    Verdict::Done
}
