//! Converts the errors of `object_store`, and summarizes the XML document with which S3, Azure Blob Storage and Google Cloud
//! Storage report a failed request.

use object_store::Error;
use std::io::{self, ErrorKind};

/// The elements that explain a failure. The others identify the request, or repeat it with its credentials.
const ELEMENTS: [&str; 8] =
    ["Code", "Message", "Details", "Header", "HeaderName", "ArgumentName", "Endpoint", "Region"];
/// The escapes of XML. `&amp;` is last, so that its result is not replaced again.
const ENTITIES: [(&str, &str); 7] = [
    ("&quot;", "\""),
    ("&#34;", "\""),
    ("&apos;", "'"),
    ("&#39;", "'"),
    ("&lt;", "<"),
    ("&gt;", ">"),
    ("&amp;", "&"),
];

/// Converts an error, with the causes that its own text omits, such as a certificate that is not trusted.
#[allow(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(super) fn failed(error: Error) -> io::Error {
    let kind = match error {
        Error::NotFound { .. } => ErrorKind::NotFound,
        Error::AlreadyExists { .. } | Error::Precondition { .. } => ErrorKind::AlreadyExists,
        Error::NotImplemented { .. } | Error::NotSupported { .. } => ErrorKind::Unsupported,
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, describe(&error))
}

/// The text of `error` and of its causes, on one line.
pub(super) fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        let more = next.to_string();
        if !text.contains(&more) {
            text = format!("{text}: {more}");
        }
        cause = next.source();
    }
    summarize(&text).split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Replaces each error document in `text` by its code and message.
fn summarize(mut text: &str) -> String {
    let mut summary = String::new();
    while let Some((before, rest)) = text.split_once("<Error")
        && let Some((document, after)) = rest.split_once("</Error>")
    {
        let before = before.rsplit_once("<?xml").map_or(before, |(before, _)| before);
        // Azure starts its reply with a byte order mark.
        summary.push_str(before.trim_end_matches('\u{feff}'));
        let values: Vec<_> = ELEMENTS.iter().filter_map(|name| element(document, name)).collect();
        summary.push_str(&values.join(": "));
        text = after;
    }
    summary + text
}

/// Returns the text of the element `name`, unless it is missing or empty.
fn element(document: &str, name: &str) -> Option<String> {
    let (_, rest) = document.split_once(&format!("<{name}>"))?;
    let (value, _) = rest.split_once(&format!("</{name}>"))?;
    let unescape =
        |value: String, (entity, character): &(&str, &str)| value.replace(entity, character);
    (!value.is_empty()).then(|| ENTITIES.iter().fold(value.to_owned(), unescape))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_the_code_and_message_of_a_reply() {
        for (text, expected) in [
            (
                "403 Forbidden: <?xml version=\"1.0\"?>\n<Error>\n<Code>AccessDenied</Code>\
                 <Message>&quot;a&quot; is denied</Message><RequestId>7</RequestId></Error>",
                "403 Forbidden: AccessDenied: \"a\" is denied",
            ),
            (
                "400: \u{feff}<?xml?><Error><Code>Missing</Code><Message></Message>\
                 <HeaderName>Content-MD5</HeaderName></Error>; retried",
                "400: Missing: Content-MD5; retried",
            ),
            ("502: <Error><Code>Truncated", "502: <Error><Code>Truncated"),
            ("connection refused", "connection refused"),
        ] {
            assert_eq!(describe(&io::Error::other(text)), expected);
        }
    }
}
