//! A mock host with a few commands that behave as in Redis.

use resp::Writer;
use scripting::{CommandArgs, Host, Level, Targets};
use std::collections::BTreeMap;

/// A stored value.
pub enum StoredValue {
    /// A string.
    Text(Vec<u8>),
    /// A hash.
    Hash(BTreeMap<Vec<u8>, Vec<u8>>),
}

/// The mock host, which records the requests that it receives.
#[derive(Default)]
pub struct Mock {
    /// The dataset.
    pub keys: BTreeMap<Vec<u8>, StoredValue>,
    /// The messages passed to `redis.log`.
    pub lines: Vec<(Level, String)>,
    /// The targets passed to `redis.set_repl`.
    pub targets: Vec<Targets>,
    /// The number of stop checks that pass before the script is killed; `None` for no limit.
    pub checks_left: Option<u32>,
}

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

impl Mock {
    fn answer(&mut self, name: &str, args: &[&[u8]], reply: &mut Writer<'_>) {
        match (name, args) {
            ("get", [key]) => match self.keys.get(*key) {
                Some(StoredValue::Text(text)) => reply.bulk(text),
                Some(StoredValue::Hash(_)) => reply.error(WRONG_TYPE),
                None => reply.null(),
            },
            ("set", [key, value]) => {
                self.keys.insert(key.to_vec(), StoredValue::Text(value.to_vec()));
                reply.ok();
            }
            ("incr", [key]) => {
                let held =
                    self.keys.entry(key.to_vec()).or_insert(StoredValue::Text(b"0".to_vec()));
                let StoredValue::Text(text) = held else { return reply.error(WRONG_TYPE) };
                let number = resp::number::parse_i64(text);
                let Some(number) = number else {
                    return reply.error("ERR value is not an integer or out of range");
                };
                *text = (number + 1).to_string().into_bytes();
                reply.integer(number + 1);
            }
            ("hset", [key, field, value]) => {
                let held =
                    self.keys.entry(key.to_vec()).or_insert(StoredValue::Hash(BTreeMap::new()));
                let StoredValue::Hash(fields) = held else { return reply.error(WRONG_TYPE) };
                let is_new = fields.insert(field.to_vec(), value.to_vec()).is_none();
                reply.integer(i64::from(is_new));
            }
            ("hgetall", [key]) => match self.keys.get(*key) {
                Some(StoredValue::Text(_)) => reply.error(WRONG_TYPE),
                Some(StoredValue::Hash(fields)) => {
                    reply.map(fields.len());
                    for (field, value) in fields {
                        reply.bulk(field);
                        reply.bulk(value);
                    }
                }
                None => reply.map(0),
            },
            ("get" | "set" | "incr" | "hset" | "hgetall", _) => {
                reply.error("ERR Wrong number of args calling Redis command from script");
            }
            _ => reply.error("ERR Unknown Redis command called from script"),
        }
    }
}

impl Host for Mock {
    fn call(&mut self, arguments: CommandArgs<'_>, reply: &mut Writer<'_>) -> bool {
        let arguments: Vec<&[u8]> = arguments.iter().collect();
        let name = String::from_utf8_lossy(arguments[0]).to_ascii_lowercase();
        self.answer(&name, &arguments[1..], reply);
        ["get", "set", "incr", "hset", "hgetall"].contains(&&*name)
    }

    fn may_call(&mut self, arguments: CommandArgs<'_>) -> Option<bool> {
        let name = arguments.iter().next().unwrap_or_default().to_ascii_lowercase();
        (name == b"get").then_some(true)
    }

    fn log(&mut self, level: Level, text: &[u8]) {
        self.lines.push((level, String::from_utf8_lossy(text).into_owned()));
    }

    fn set_targets(&mut self, targets: Targets) {
        self.targets.push(targets);
    }

    fn must_stop(&mut self) -> bool {
        match &mut self.checks_left {
            Some(0) => true,
            Some(left) => {
                *left -= 1;
                false
            }
            None => false,
        }
    }
}
