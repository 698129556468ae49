//! A server's reply to INFO, indexed by field. Rules compare each server with the others, so a scan of the text for each
//! lookup would take minutes in a large cluster.

use client::lossless::Status;
use std::collections::BTreeMap;
use std::ops::Deref;

/// The text of the reply, and its parsed parts.
#[derive(Clone, Debug, Default)]
pub(crate) struct InfoReply {
    text: String,
    fields: BTreeMap<String, String>,
    lossless: Option<Status>,
}

impl From<String> for InfoReply {
    fn from(text: String) -> InfoReply {
        let mut fields = BTreeMap::new();
        for (name, value) in client::info::rows(&text, "") {
            fields.entry(name.to_owned()).or_insert_with(|| value.trim_end().to_owned());
        }
        InfoReply { fields, lossless: Status::parse(&text), text }
    }
}

impl Deref for InfoReply {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

impl InfoReply {
    /// Returns the value of the first field with this name.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.fields.get(name).map(String::as_str)
    }

    /// Returns the status of a server that is in lossless mode.
    pub(crate) fn lossless(&self) -> Option<&Status> {
        self.lossless.as_ref()
    }

    #[cfg(test)]
    pub(crate) fn push_str(&mut self, lines: &str) {
        *self = format!("{}{lines}", self.text).into();
    }
}
