//! Fuzzes JSON paths and projections: no path causes a panic on any document. A line break separates the two.
#![no_main]

use json::{Budget, Document, Query};
use libfuzzer_sys::fuzz_target;

const DOCUMENT: &str = r#"{"a":[1,2.5,"x",null,[true]],"b":{"a":-3,"c":"a.*"}}"#;

fuzz_target!(|input: &str| {
    let (path, text) = input.split_once('\n').unwrap_or((input, DOCUMENT));
    let (Ok(query), Ok(document)) = (Query::parse(path), Document::parse(text, None)) else {
        return;
    };
    let budget = &mut Budget::for_document(document.root());
    let _ = query.for_each(document.root(), budget, |_| ());
});
