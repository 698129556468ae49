//! The fields of a manifest. Whoever serves one takes it out; what is left in the end is what nobody serves.
//!
//! Manifests are read as their authors meant them: `3` and `"3"` are one number, and `yes` is what YAML makes of it.

use super::{Refused, protection};
use crate::group::Group;
use kube::core::DynamicObject;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// What of an object's `spec` nobody has taken yet.
#[derive(Debug)]
pub(super) struct Fields {
    root: String,
    spec: Value,
    /// Objects of which single fields were asked for.
    opened: BTreeSet<String>,
    unserved: Vec<String>,
    /// The images that Redoubt's replaces.
    pub replaced_images: Vec<String>,
    /// The paths of fields that set a data directory, each with that directory.
    pub data_directories: Vec<(String, String)>,
}

impl Fields {
    /// Those of `object`; paths begin with `root`, such as `spec`.
    pub fn of(object: &DynamicObject, root: &str) -> Fields {
        let spec = object.data.get("spec").cloned().unwrap_or_default();
        Fields {
            root: root.into(),
            spec,
            opened: BTreeSet::new(),
            unserved: Vec::new(),
            replaced_images: Vec::new(),
            data_directories: Vec::new(),
        }
    }

    /// The error that a field causes.
    pub fn refused(&self, path: &str, reason: impl Into<String>) -> Refused {
        Refused { path: self.full(path), reason: reason.into() }
    }

    fn full(&self, path: &str) -> String {
        format!("{}.{}", self.root, path.trim_start_matches('.')).trim_end_matches('.').to_owned()
    }

    /// Tells the user that a field is not served.
    pub fn unserved(&mut self, path: &str) {
        self.unserved.push(self.full(path));
    }

    /// Takes a field such as `redis.storage`.
    pub fn take(&mut self, path: &str) -> Option<Value> {
        let (mut at, mut name, mut end) = (&mut self.spec, path, 0);
        while let Some((parent, rest)) = name.split_once('.') {
            end += parent.len();
            self.opened.insert(path[..end].to_owned());
            end += 1;
            (at, name) = (at.get_mut(parent)?, rest);
        }
        at.as_object_mut()?.remove(name).filter(|value| !value.is_null())
    }

    /// Reads a field without taking it; `None` if it is missing or has another type.
    pub fn peek<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        T::deserialize(self.spec.pointer(&format!("/{}", path.replace('.', "/")))?).ok()
    }

    /// Whether the field is there.
    pub fn has(&self, path: &str) -> bool {
        let pointer = format!("/{}", path.replace('.', "/"));
        self.spec.pointer(&pointer).is_some_and(|value| !value.is_null())
    }

    /// Takes a field if it says what is so anyway; another value stays, and is told as not served.
    pub fn agrees(&mut self, path: &str, so: impl Into<Value>) {
        let pointer = format!("/{}", path.replace('.', "/"));
        let so = so.into();
        if self.spec.pointer(&pointer).is_some_and(|value| plain(value) == plain(&so)) {
            self.take(path);
        }
    }

    /// A word, or a number or switch as one.
    pub fn text(&mut self, path: &str) -> Result<Option<String>, Refused> {
        let Some(value) = self.take(path) else { return Ok(None) };
        let text = plain(&value).ok_or_else(|| self.refused(path, "has to be a text"))?;
        Ok(Some(text).filter(|text| !text.is_empty()))
    }

    /// How many there should be of something, or a port.
    pub fn count(&mut self, path: &str) -> Result<Option<u16>, Refused> {
        let Some(text) = self.text(path)? else { return Ok(None) };
        let count = text.parse().map_err(|_| self.refused(path, format!("`{text}` is no number")));
        count.map(Some)
    }

    /// A switch.
    pub fn flag(&mut self, path: &str) -> Result<Option<bool>, Refused> {
        match self.text(path)?.as_deref() {
            None => Ok(None),
            Some("yes" | "true" | "on") => Ok(Some(true)),
            Some("no" | "false" | "off") => Ok(Some(false)),
            Some(other) => Err(self.refused(path, format!("`{other}` is neither true nor false"))),
        }
    }

    /// A part of Kubernetes' own, such as an affinity. What Kubernetes does not know in it is told as not served.
    pub fn part<T: DeserializeOwned + Serialize>(
        &mut self,
        path: &str,
    ) -> Result<Option<T>, Refused> {
        self.take(path).map(|value| self.parse(path, value)).transpose()
    }

    /// Takes all fields at once.
    pub fn whole<T: DeserializeOwned + Serialize>(&mut self) -> Result<T, Refused> {
        let spec = Some(self.spec.take()).filter(|spec| !spec.is_null());
        self.parse("", spec.unwrap_or_else(|| Map::new().into()))
    }

    /// Converts the value of the field at `path`, and reports the fields that `T` lacks.
    pub fn parse<T: DeserializeOwned + Serialize>(
        &mut self,
        path: &str,
        mut value: Value,
    ) -> Result<T, Refused> {
        quantities(&mut value);
        let part: T = serde_json::from_value(value.clone())
            .map_err(|error| self.refused(path, error.to_string()))?;
        let understood = serde_json::to_value(&part).unwrap_or_default();
        self.unknown(path, &value, &understood)?;
        Ok(part)
    }

    fn unknown(&mut self, path: &str, written: &Value, understood: &Value) -> Result<(), Refused> {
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
    pub fn finish(mut self, group: &mut Group) -> Result<(), Refused> {
        if let Value::Object(spec) = self.spec.take() {
            self.collect("", &spec)?;
        }
        group.unserved.extend(self.unserved);
        group.replaced_images.extend(self.replaced_images);
        group.replaced_images.dedup();
        Ok(())
    }

    fn collect(&mut self, parent: &str, fields: &Map<String, Value>) -> Result<(), Refused> {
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

    fn leave(&mut self, path: &str, value: &Value) -> Result<(), Refused> {
        if protection::is_protective_field(path, value) {
            return Err(self.refused(path, protection::UNSUPPORTED));
        }
        self.unserved(path);
        Ok(())
    }
}

/// A single value as a configuration file has it. YAML reads `yes` as true.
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

/// Kubernetes takes `cpu: 2` for `cpu: "2"`, its types here do not.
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
