//! A reader for the fields of a manifest. Reading a field consumes it, so the fields that remain are the unsupported
//! ones.
//!
//! Parsing is lenient: `3` and `"3"` are the same number, and `yes` is equivalent to the boolean that YAML converts it
//! to.

use super::{ManifestError, protection};
use crate::group::Group;
use kube::core::DynamicObject;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The fields of an object's `spec` that have not been consumed yet.
#[derive(Debug)]
pub(super) struct Fields {
    root: String,
    /// The classes of the kind's fields.
    #[cfg(test)]
    classes: Vec<(String, super::classes::Class)>,
    spec: Value,
    /// The paths of objects from which individual fields were read.
    opened: BTreeSet<String>,
    unserved: Vec<String>,
    /// The images that Redoubt's image replaces.
    pub replaced_images: Vec<String>,
    /// The paths of fields that set a data directory, each with that directory.
    pub data_directories: Vec<(String, String)>,
}

impl Fields {
    /// Creates a reader for `object`. Reported paths start with `root`, such as `spec`.
    pub fn of(object: &DynamicObject, root: &str) -> Fields {
        let spec = object.data.get("spec").cloned().unwrap_or_default();
        Fields {
            root: root.into(),
            #[cfg(test)]
            classes: super::classes::fields(object.types.as_ref().map_or("", |types| &types.kind)),
            spec,
            opened: BTreeSet::new(),
            unserved: Vec::new(),
            replaced_images: Vec::new(),
            data_directories: Vec::new(),
        }
    }

    /// Returns an error for the field at `path`.
    pub fn refused(&self, path: &str, reason: impl Into<String>) -> ManifestError {
        ManifestError { path: self.full(path), reason: reason.into() }
    }

    fn full(&self, path: &str) -> String {
        format!("{}.{}", self.root, path.trim_start_matches('.')).trim_end_matches('.').to_owned()
    }

    /// Reports a field as unsupported.
    pub fn unserved(&mut self, path: &str) {
        self.unserved.push(self.full(path));
    }

    /// Consumes a field such as `redis.storage`.
    pub fn take(&mut self, path: &str) -> Option<Value> {
        #[cfg(test)]
        assert!(super::classes::find(&self.classes, path).is_some(), "{path} has no class");
        let mut at = &mut self.spec;
        let mut name = path;
        let mut end = 0;
        while let Some((parent, rest)) = name.split_once('.') {
            end += parent.len();
            self.opened.insert(path[..end].to_owned());
            end += 1;
            (at, name) = (at.get_mut(parent)?, rest);
        }
        at.as_object_mut()?.remove(name).filter(|value| !value.is_null())
    }

    /// Reads a field without consuming it. Returns `None` if it is missing or has another type.
    pub fn peek<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        T::deserialize(self.spec.pointer(&format!("/{}", path.replace('.', "/")))?).ok()
    }

    /// Returns whether the field is set.
    pub fn has(&self, path: &str) -> bool {
        let pointer = format!("/{}", path.replace('.', "/"));
        self.spec.pointer(&pointer).is_some_and(|value| !value.is_null())
    }

    /// Consumes a field if its value matches the operator's behavior. Any other value remains and is reported as
    /// unsupported.
    pub fn agrees(&mut self, path: &str, so: impl Into<Value>) {
        let pointer = format!("/{}", path.replace('.', "/"));
        let so = so.into();
        if self.spec.pointer(&pointer).is_some_and(|value| plain(value) == plain(&so)) {
            self.take(path);
        }
    }

    /// Consumes a string. Numbers and booleans are converted to strings.
    pub fn text(&mut self, path: &str) -> Result<Option<String>, ManifestError> {
        let Some(value) = self.take(path) else { return Ok(None) };
        let text = plain(&value).ok_or_else(|| self.refused(path, "must be a string"))?;
        Ok(Some(text).filter(|text| !text.is_empty()))
    }

    /// Consumes a count or a port number.
    pub fn count(&mut self, path: &str) -> Result<Option<u16>, ManifestError> {
        let Some(text) = self.text(path)? else { return Ok(None) };
        let count = text
            .parse()
            .map_err(|_| self.refused(path, format!("`{text}` is not an integer from 0 to 65535")));
        count.map(Some)
    }

    /// Consumes a boolean.
    pub fn flag(&mut self, path: &str) -> Result<Option<bool>, ManifestError> {
        match self.text(path)?.as_deref() {
            None => Ok(None),
            Some("yes" | "true" | "on") => Ok(Some(true)),
            Some("no" | "false" | "off") => Ok(Some(false)),
            Some(other) => Err(self.refused(path, format!("`{other}` is neither true nor false"))),
        }
    }

    /// Consumes a value of a Kubernetes type, such as an affinity. Unknown fields in it are reported as unsupported.
    pub fn part<T: DeserializeOwned + Serialize>(
        &mut self,
        path: &str,
    ) -> Result<Option<T>, ManifestError> {
        self.take(path).map(|value| self.parse(path, value)).transpose()
    }

    /// Consumes all fields at once.
    pub fn take_all<T: DeserializeOwned + Serialize>(&mut self) -> Result<T, ManifestError> {
        let spec = Some(self.spec.take()).filter(|spec| !spec.is_null());
        self.parse("", spec.unwrap_or_else(|| Map::new().into()))
    }

    /// Converts the value of the field at `path`, and reports the fields that `T` does not have.
    pub fn parse<T: DeserializeOwned + Serialize>(
        &mut self,
        path: &str,
        mut value: Value,
    ) -> Result<T, ManifestError> {
        quantities(&mut value);
        let part: T = serde_json::from_value(value.clone())
            .map_err(|error| self.refused(path, error.to_string()))?;
        let understood = serde_json::to_value(&part).unwrap_or_default();
        self.unknown(path, &value, &understood)?;
        Ok(part)
    }

    fn unknown(
        &mut self,
        path: &str,
        written: &Value,
        understood: &Value,
    ) -> Result<(), ManifestError> {
        match (written, understood) {
            (Value::Object(written), Value::Object(understood)) => {
                for (name, value) in written.iter().filter(|(_, value)| !is_empty(value)) {
                    let path = format!("{path}.{name}");
                    match understood.get(name) {
                        Some(understood) => self.unknown(&path, value, understood)?,
                        None => self.leave(&path, value)?,
                    }
                }
            }
            (Value::Array(written), Value::Array(understood)) => {
                for (at, (written, understood)) in written.iter().zip(understood).enumerate() {
                    self.unknown(&format!("{path}[{at}]"), written, understood)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Reports the remaining fields in `group` as unsupported.
    ///
    /// # Errors
    /// Refuses a remaining field that protects data or access.
    pub fn finish(mut self, group: &mut Group) -> Result<(), ManifestError> {
        if let Value::Object(spec) = self.spec.take() {
            self.collect("", &spec)?;
        }
        group.unserved.extend(self.unserved);
        group.replaced_images.extend(self.replaced_images);
        group.replaced_images.dedup();
        Ok(())
    }

    fn collect(&mut self, parent: &str, fields: &Map<String, Value>) -> Result<(), ManifestError> {
        for (name, value) in fields.iter().filter(|(_, value)| !is_empty(value)) {
            let path = if parent.is_empty() { name.clone() } else { format!("{parent}.{name}") };
            match value {
                Value::Object(fields) if self.opened.contains(&path) => {
                    self.collect(&path, fields)?;
                }
                _ => self.leave(&path, value)?,
            }
        }
        Ok(())
    }

    fn leave(&mut self, path: &str, value: &Value) -> Result<(), ManifestError> {
        if protection::is_protective_field(path, value) {
            return Err(self.refused(path, protection::UNSUPPORTED));
        }
        self.unserved(path);
        Ok(())
    }
}

/// Formats a scalar as in a configuration file. YAML parses `yes` as true.
pub(super) fn plain(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.trim().to_owned()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(if *flag { "yes" } else { "no" }.into()),
        _ => None,
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Array(values) => values.is_empty(),
        _ => false,
    }
}

/// Converts numeric quantities to strings. The API server accepts `cpu: 2` for `cpu: "2"`, but the Rust types do not.
fn quantities(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                match value {
                    Value::Object(amounts) if name == "requests" || name == "limits" => {
                        for amount in amounts.values_mut().filter(|amount| amount.is_number()) {
                            *amount = Value::String(amount.to_string());
                        }
                    }
                    _ => quantities(value),
                }
            }
        }
        Value::Array(values) => values.iter_mut().for_each(quantities),
        _ => {}
    }
}
