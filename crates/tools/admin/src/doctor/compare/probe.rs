//! The read commands with which one key is compared, and their results.
//!
//! A probe is planned on the primary, and then runs unchanged on both servers. It reads the type, the expiry, the length
//! and a bounded part of the value. DUMP cannot be used, because its payload depends on the version and the encoding.

use super::session::{Request, Session, request};
use resp::Value;

/// The approximate number of bytes that a probe reads.
const VALUE_BYTES_MAX: u64 = 64 << 10;
/// The maximum number of elements that a probe reads from a collection.
const ELEMENTS_MAX: u64 = 100;
/// The indexes of the replies that every probe has.
const TYPE: usize = 0;
const EXPIRY: usize = 1;

/// The command that returns the length of each type, or a similar summary.
const LENGTHS: &[(&str, &str)] = &[
    ("string", "STRLEN"),
    ("list", "LLEN"),
    ("hash", "HLEN"),
    ("set", "SCARD"),
    ("zset", "ZCARD"),
    ("stream", "XLEN"),
    ("array", "ARCOUNT"),
    ("vectorset", "VCARD"),
    ("MBbloom--", "BF.CARD"),
    ("TSDB-TYPE", "TS.GET"),
];

pub(super) struct Probe {
    pub(super) key: Vec<u8>,
    /// The reply to TYPE on the primary.
    type_name: String,
    /// The reply to MEMORY USAGE on the primary.
    size_bytes: u64,
    requests: Vec<Request>,
}

impl AsRef<[Request]> for Probe {
    fn as_ref(&self) -> &[Request] {
        &self.requests
    }
}

/// The result of a probe on one server, in a form that is the same for all versions.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Reading {
    /// A reply for each request; `None` if the server does not have the command.
    replies: Vec<Option<Value>>,
    /// The earliest expiry of the key or of a field that was read, in Unix milliseconds.
    pub(super) expiry_ms: Option<i64>,
}

/// Plans a probe for each key, in 3 round trips.
pub(super) fn plan(primary: &mut Session, keys: &[Vec<u8>]) -> Result<Vec<Probe>, String> {
    let describe = |key: &Vec<u8>| [request("TYPE", key, &[]), request("MEMORY USAGE", key, &[])];
    let replies = primary.pipeline(&keys.iter().map(describe).collect::<Vec<_>>())?;
    let mut probes: Vec<Probe> =
        keys.iter().zip(replies).map(|(key, replies)| Probe::new(key, &replies)).collect();
    let lengths = primary.pipeline(&probes)?;
    let count = |(probe, replies): (&Probe, &Vec<Value>)| {
        let length = number(replies.last()).max(1);
        (VALUE_BYTES_MAX / (probe.size_bytes / length).max(1)).min(ELEMENTS_MAX)
    };
    let counts: Vec<u64> = probes.iter().zip(&lengths).map(count).collect();
    let previews = probes.iter().zip(&counts).map(|(probe, count)| probe.preview(*count));
    let previews = primary.pipeline(&previews.map(Vec::from_iter).collect::<Vec<_>>())?;
    for ((probe, count), preview) in probes.iter_mut().zip(counts).zip(previews) {
        probe.add_content(count, preview.first().unwrap_or(&Value::Null));
    }
    Ok(probes)
}

fn number(reply: Option<&Value>) -> u64 {
    reply.and_then(Value::as_integer).and_then(|number| number.try_into().ok()).unwrap_or(0)
}

impl Probe {
    fn new(key: &[u8], replies: &[Value]) -> Probe {
        let type_name = replies.first().and_then(Value::as_text).unwrap_or_default().into_owned();
        let length =
            LENGTHS.iter().find(|(name, _)| *name == type_name).map(|(_, command)| *command);
        let commands = ["TYPE", "PEXPIRETIME"].into_iter().chain(length);
        let requests = commands.map(|command| request(command, key, &[])).collect();
        Probe { key: key.to_vec(), type_name, size_bytes: number(replies.get(1)), requests }
    }

    /// Returns the request whose reply selects the part of the value to compare.
    fn preview(&self, count: u64) -> Option<Request> {
        match self.type_name.as_str() {
            "string" => Some(request("GETRANGE", &self.key, &["0", "3"])),
            "hash" => Some(request("HRANDFIELD", &self.key, &[&count.to_string()])),
            "set" => Some(request("SRANDMEMBER", &self.key, &[&count.to_string()])),
            _ => None,
        }
    }

    /// Adds the requests that read `count` elements.
    fn add_content(&mut self, count: u64, preview: &Value) {
        let names = preview.as_array().unwrap_or_default().iter().filter_map(Value::as_bytes);
        let names: Vec<Vec<u8>> = names.map(<[u8]>::to_vec).collect();
        let read = |command, arguments: &[&str]| request(command, &self.key, arguments);
        let named =
            |command, arguments: &[&str]| [read(command, arguments), names.clone()].concat();
        // An ordered value is read from both ends.
        let half = if self.type_name == "string" { VALUE_BYTES_MAX / 2 } else { count.div_ceil(2) };
        let head = half.saturating_sub(1).to_string();
        let tail = format!("-{half}");
        let ends = |command, options: &[&str]| {
            let range = |from, to| read(command, &[&[from, to], options].concat());
            vec![range("0", head.as_str()), range(tail.as_str(), "-1")]
        };
        let content = match self.type_name.as_str() {
            // The bytes of a HyperLogLog depend on the server's settings, and include a cache that reads update.
            "string" if preview.as_bytes() == Some(b"HYLL") => {
                self.requests.truncate(EXPIRY + 1);
                return;
            }
            "string" => ends("GETRANGE", &[]),
            "list" if half > 0 => ends("LRANGE", &[]),
            "zset" if half > 0 => ends("ZRANGE", &["WITHSCORES"]),
            "stream" if half > 0 => vec![
                read("XRANGE", &["-", "+", "COUNT", &half.to_string()]),
                read("XREVRANGE", &["+", "-", "COUNT", &half.to_string()]),
            ],
            "hash" if !names.is_empty() => {
                vec![
                    named("HMGET", &[]),
                    named("HPEXPIRETIME", &["FIELDS", &names.len().to_string()]),
                ]
            }
            "set" if !names.is_empty() => vec![named("SMISMEMBER", &[])],
            "ReJSON-RL" if self.size_bytes <= VALUE_BYTES_MAX => vec![read("JSON.GET", &[])],
            _ => Vec::new(),
        };
        self.requests.extend(content);
    }

    /// Interprets the replies to this probe. Returns the error reply if the key cannot be read.
    pub(super) fn reading(&self, replies: Vec<Value>) -> Result<Reading, String> {
        let mut reading = Reading { replies: Vec::new(), expiry_ms: None };
        for (request, reply) in self.requests.iter().zip(replies) {
            if let Some(error) = reply.as_error() {
                // Another type is a difference that the reply to TYPE shows.
                if !error.starts_with("ERR unknown command") && !error.starts_with("WRONGTYPE") {
                    return Err(error.into_owned());
                }
                reading.replies.push(None);
                continue;
            }
            let command = request.first().map_or(&[][..], Vec::as_slice);
            if command.ends_with(b"EXPIRETIME") {
                let times = reply.as_array().unwrap_or(std::slice::from_ref(&reply)).iter();
                let times = times.filter_map(Value::as_integer).filter(|time| *time > 0);
                reading.expiry_ms = times.chain(reading.expiry_ms).min();
            }
            reading.replies.push(Some(normalized(command, reply)));
        }
        Ok(reading)
    }
}

/// Removes the differences in how versions print numbers.
fn normalized(command: &[u8], reply: Value) -> Value {
    let shortest = |number: &mut Value| {
        if let Some(parsed) = number.as_text().and_then(|text| text.parse::<f64>().ok()) {
            // Adding 0 turns -0 into 0.
            *number = Value::Bulk(format!("{:e}", parsed + 0.0).into_bytes());
        }
    };
    match (command, reply) {
        (b"ZRANGE" | b"TS.GET", Value::Array(mut items)) => {
            items.iter_mut().skip(1).step_by(2).for_each(shortest);
            Value::Array(items)
        }
        (b"JSON.GET", Value::Bulk(text)) => {
            let parsed = serde_json::from_slice::<serde_json::Value>(&text);
            Value::Bulk(parsed.map_or(text, |document| document.to_string().into_bytes()))
        }
        (_, reply) => reply,
    }
}

impl Reading {
    fn exists(&self) -> bool {
        !matches!(self.replies.get(TYPE), Some(Some(name)) if name.is_status("none"))
    }

    /// Describes how the key on the replica differs from this reading of the primary, if it does.
    pub(super) fn difference(&self, replica: &Reading) -> Option<&'static str> {
        let mut pairs = self.replies.iter().zip(&replica.replies);
        let index =
            pairs.position(|(one, other)| one.is_some() && other.is_some() && one != other)?;
        Some(match index {
            TYPE if !replica.exists() => "is missing on the replica",
            TYPE if !self.exists() => "exists only on the replica",
            TYPE => "has a different type",
            EXPIRY => "has a different expiry",
            _ => "has a different value",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zset(type_name: &str, expiry: Value, score: &str) -> Result<Reading, String> {
        let mut probe = Probe::new(b"k", &[Value::Simple("zset".into())]);
        probe.add_content(1, &Value::Null);
        let range = Value::Array(vec![Value::Bulk("1.0".into()), Value::Bulk(score.into())]);
        let name = Value::Simple(type_name.into());
        probe.reading(vec![name, expiry, Value::Integer(1), range.clone(), range])
    }

    #[test]
    fn only_real_differences_are_reported() {
        let primary = zset("zset", Value::Integer(7), "0.1").unwrap();
        let unknown = Value::Error("ERR unknown command 'PEXPIRETIME'".into());
        for (type_name, expiry, score, expected) in [
            ("zset", Value::Integer(7), "0.10000000000000001", None),
            ("zset", unknown, "0.1", None),
            ("zset", Value::Integer(7), "0.2", Some("has a different value")),
            ("zset", Value::Integer(8), "0.1", Some("has a different expiry")),
            ("set", Value::Integer(7), "0.1", Some("has a different type")),
            ("none", Value::Integer(-2), "0.1", Some("is missing on the replica")),
        ] {
            assert_eq!(primary.difference(&zset(type_name, expiry, score).unwrap()), expected);
        }
        assert_eq!(primary.expiry_ms, Some(7));
        assert!(zset("zset", Value::Error("NOPERM".into()), "0.1").is_err());
    }
}
