//! Replicates a write by the locations that it changed, if Redis 8.8 would evaluate it differently.
//!
//! A replica can be a Redis server, and it does not report a command that matches other values than on its primary.
//!
//! | Write | Logged as |
//! |---|---|
//! | Its path has a filter or parentheses | The same command for each changed location, in the order of the changes |
//! | It changes an element of an array of numbers in a way that Redis rounds or refuses | `JSON.SET` of the result |
//! | A location has no path, or these commands are larger than the document | `RESTORE` of the document |
//! | Any other | The original command |

use crate::document::Document;
use crate::location::{Location, Step};
use crate::store::{self, Target};
use crate::value::Value;
use engine::Context;
use engine::args::Request;
use engine::data::image;
use rdb::Encoder;
use smallvec::SmallVec;
use std::ops::Range;

/// The total size up to which commands are logged for a document of any size, in bytes.
const SMALL_LOG_BYTES: usize = 64 << 10;
/// The approximate size of a command without its key, path and values, in bytes.
const COMMAND_BYTES: usize = 48;

/// The changes that a command has made to one document.
pub(super) struct Changes<'a> {
    request: Request<'a>,
    /// The name of the command that repeats a change.
    name: &'a [u8],
    /// The positions of the arguments that follow the path in that command.
    operands: Range<usize>,
    is_verbatim: bool,
    /// The index of each changed location and, if the command cannot be repeated there, its new value.
    changed: SmallVec<[(usize, Option<Document>); 2]>,
}

/// Returns whether Redis 8.8 selects the same values for `path`. A false negative only makes the log larger.
pub(super) fn is_portable(path: &str) -> bool {
    !path.bytes().any(|byte| matches!(byte, b'?' | b'('))
}

/// Returns whether `target` may be in an array that Redis stores as numbers of one type.
pub(super) fn is_numeric_element(target: Target<'_>) -> bool {
    matches!((target.value, target.location.last()), (Value::Number(_), Some(Step::Index(_))))
}

impl<'a> Changes<'a> {
    /// Starts recording for a request of the form `command key path operands...`.
    pub(super) fn new(request: Request<'a>, path: &str) -> Changes<'a> {
        let changes = Changes::of_part(request, request.argument(0), 3..request.len());
        Changes { is_verbatim: is_portable(path), ..changes }
    }

    /// Starts recording for a request that is never logged verbatim, but as `name key path operands...`.
    pub(super) fn of_part(
        request: Request<'a>,
        name: &'a [u8],
        operands: Range<usize>,
    ) -> Changes<'a> {
        Changes { request, name, operands, is_verbatim: false, changed: SmallVec::new() }
    }

    /// Records that the command has changed `target`.
    pub(super) fn record(&mut self, target: Target<'_>) {
        self.changed.push((target.index, None));
    }

    /// Records that the command has replaced `target` with `value`, which Redis would not compute.
    pub(super) fn record_result(&mut self, target: Target<'_>, value: Value<'_>) {
        self.is_verbatim = false;
        self.changed.push((target.index, Some(value.into())));
    }

    /// Logs the changes, after they have been made. `member` is the name that was added to each of the `locations`.
    pub(super) fn log(
        &self,
        cx: &mut Context<'_>,
        key: &[u8],
        locations: &[Location],
        member: Option<&[u8]>,
    ) {
        if self.is_verbatim || self.changed.is_empty() || !cx.node.originates() {
            return;
        }
        let db = cx.keys.db;
        let Ok(Some(root)) = store::peek(&mut cx.keys, key) else {
            return cx.effects.log_instead(db, &[b"JSON.DEL", key]);
        };
        let operands: Vec<_> = self.operands.clone().map(|at| self.request.argument(at)).collect();
        let operand_bytes: usize = operands.iter().map(|operand| operand.len()).sum();
        let mut bytes_left = root.size().max(SMALL_LOG_BYTES);
        let arguments = self.changed.iter().map(|(index, result)| {
            let path = path_to(&locations[*index], member)?;
            let json = result.as_ref().map(|result| result.root().to_json());
            let values_bytes = json.as_ref().map_or(operand_bytes, Vec::len);
            // A single command is about as large as the request.
            if self.changed.len() > 1 {
                let bytes = COMMAND_BYTES + key.len() + path.len() + values_bytes;
                bytes_left = bytes_left.checked_sub(bytes)?;
            }
            Some((path, json))
        });
        let Some(arguments) = arguments.collect::<Option<Vec<_>>>() else {
            return log_document(cx, key);
        };
        for (path, json) in &arguments {
            match json {
                Some(json) => cx.effects.log_instead(db, &[b"JSON.SET", key, path, json]),
                None => {
                    cx.effects.log_instead(db, &[&[self.name, key, path], &operands[..]].concat());
                }
            }
        }
    }
}

/// Returns the path to `location` or to its `member`. There is none if a name starts with a space, which parsers skip.
fn path_to(location: &[Step], member: Option<&[u8]>) -> Option<Vec<u8>> {
    let member = member.map(|name| Step::Name(name.into()));
    let mut path = vec![b'$'];
    for step in location.iter().chain(&member) {
        path.push(b'[');
        match step {
            Step::Index(index) => path.extend(itoa::Buffer::new().format(*index).as_bytes()),
            Step::Name(name) if name.starts_with(b" ") => return None,
            Step::Name(name) => {
                path.push(b'"');
                for &byte in name {
                    if matches!(byte, b'"' | b'\\') {
                        path.push(b'\\');
                    }
                    path.push(byte);
                }
                path.push(b'"');
            }
        }
        path.push(b']');
    }
    Some(path)
}

/// Logs the document as a `DUMP` payload, which unlike its text retains the formats of typed arrays.
fn log_document(cx: &mut Context<'_>, key: &[u8]) {
    let db = cx.keys.db;
    let Some(entry) = cx.keys.peek(key) else { return };
    let mut encoder = Encoder::new(cx.node.settings().rdbcompression.get());
    let payload = image::dump(&mut encoder, entry, cx.node.data_types());
    let expire_at = entry.expire_at().map_or(0, |at| at.0).to_string();
    let command = [b"RESTORE", key, expire_at.as_bytes(), &payload, b"REPLACE", b"ABSTTL"];
    cx.effects.log_instead(db, &command);
}
