//! Deadlines for requests to the API server. By default, `kube` waits forever.

use kube::Config;
use std::error::Error as _;
use std::iter;
use std::time::Duration;

/// How long a request may receive no data. The API server ends a request after 60 s, so a longer wait is a dead connection.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(65);

/// Makes the requests of a client fail after `timeout` without data.
pub(crate) fn set(config: &mut Config, timeout: Duration) {
    config.read_timeout = Some(timeout);
    config.write_timeout = Some(timeout);
    // Otherwise the time that a connection was idle counts against its next request.
    config.reset_reader_on_write = true;
}

/// Returns the text of `error` with its cause, such as a timeout, which the HTTP client's text omits.
pub(crate) fn with_cause(error: &kube::Error) -> String {
    let causes = iter::successors(error.source(), |&cause| cause.source());
    let text = error.to_string();
    match causes.last().map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text,
    }
}
