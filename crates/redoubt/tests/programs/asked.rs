//! Runs a script or library from a test table on a server and collects the replies. Each case uses a new connection,
//! with no keys, scripts or libraries left from other cases.

use super::table::Case;

/// The commands that reset the server.
const BEFORE: [&[&str]; 3] = [&["FLUSHALL"], &["SCRIPT", "FLUSH"], &["FUNCTION", "FLUSH"]];

/// Returns the requests that run a case.
fn requests(case: &Case, is_library: bool) -> Vec<Vec<&str>> {
    let calls = case.calls.iter().map(|words| words.iter().map(String::as_str).collect());
    let mut calls: Vec<Vec<&str>> = calls.collect();
    if !is_library && calls.is_empty() {
        calls.push(vec!["0"]);
    }
    let load = is_library.then(|| vec!["FUNCTION", "LOAD", &case.program]);
    let run = if is_library { vec!["FCALL"] } else { vec!["EVAL", &case.program] };
    load.into_iter().chain(calls.iter().map(|words| [&run[..], words].concat())).collect()
}

/// Returns the escaped replies in `protocol`. `exchange` sends bytes and returns everything received until the
/// connection closes.
///
/// # Errors
/// Returns the errors of `exchange`, or an error if a reply cannot be decoded. If the server has exited, replies are
/// missing.
pub fn replies<E: From<resp::DecodeError>>(
    case: &Case,
    is_library: bool,
    protocol: &str,
    exchange: impl FnOnce(&[u8]) -> Result<Vec<u8>, E>,
) -> Result<Vec<String>, E> {
    let requests = requests(case, is_library);
    let mut bytes = resp::command(&["HELLO", protocol]);
    bytes.extend(BEFORE.iter().flat_map(|words| resp::command(words)));
    bytes.extend(requests.iter().flat_map(|words| resp::command(words)));
    bytes.extend(resp::command(&["QUIT"]));
    let answer = exchange(&bytes)?;
    let mut replies = Vec::new();
    let mut rest = &answer[..];
    while let Some((_, len)) = resp::decode(rest)? {
        replies.push(rest[..len].escape_ascii().to_string());
        rest = &rest[len..];
    }
    Ok(replies.into_iter().skip(1 + BEFORE.len()).take(requests.len()).collect())
}

/// Returns whether the table file `name` contains function libraries instead of scripts.
pub fn has_libraries(name: &str) -> bool {
    name == "libraries"
}
