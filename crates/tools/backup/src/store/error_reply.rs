//! Summarizes the XML document with which S3, Azure Blob Storage and Google Cloud Storage report a failed request.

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

/// Replaces each error document in `text` by its code and message.
pub(super) fn summarize(mut text: &str) -> String {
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
    use crate::store::cloud::describe;
    use std::io;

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
