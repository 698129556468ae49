//! The workload that repeats every write command on a full server.
//!
//! The server is filled with small values of the command's type. Each [form](super::command_forms) then runs on one key after
//! another, for as long as the memory grows. The first form also runs on a single key with long, distinct arguments.

use super::command_forms::{self, DUMP, KEY, LIBRARY, NEW, TEXT, WriteCommand};
use super::load::{Load, Replies};
use super::stage::Stage;
use harness::failure::{During, Outcome, ensure};
use std::borrow::Cow;

/// The limit of the cgroup. It is low, so that a command that adds a few bytes can reach it in seconds.
pub(super) const MEGABYTES: usize = 64;
/// The number of requests in the first and in the largest pipeline of a form.
const BATCH_MIN: usize = 50;
const BATCH_MAX: usize = 3_200;
/// A form is repeated while each request adds this many bytes on average.
const GROWTH_BYTES_MIN: usize = 4;
/// The length and the number of the long arguments. Together, they exceed the memory above `maxmemory`.
const LONG_BYTES: usize = 16 << 10;
const LONG_BATCHES: usize = 16;
/// Long names fill the server with fewer requests.
const KEY_PREFIX: &str =
    "012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789";

/// The commands that create a value for a command, its group, or the prefix of its extension. The default is a string.
const DATA: &[(&str, &str)] = &[
    ("array", "arset <key> 1 1"),
    ("bf", "bf.add <key> 1"),
    ("cf", "cf.add <key> 1"),
    ("cms", "cms.initbydim <key> 10 2"),
    ("ft", "ft._createifnx 1 SCHEMA 1 TEXT; hset <key> 1 1"),
    ("ft.sugadd", "ft.sugadd <key> 2 1"),
    ("ft.sugdel", "ft.sugadd <key> 2 1"),
    ("generic", "sadd <key> 1 2"),
    ("geo", "geoadd <key> 1 1 1"),
    ("hash", "hset <key> 1 1 2 2"),
    ("himport set", "himport prepare 1 1; hset <key> 1 1"),
    ("hyperloglog", "pfadd <key> 1"),
    ("json", r#"json.set <key> $ [[1],{"a":"b"},true]"#),
    ("list", "rpush <key> 1 2 3"),
    ("module", "vadd <key> values 1 1 1"),
    ("set", "sadd <key> 1 2 3"),
    ("sorted-set", "zadd <key> 1 1 2 2"),
    ("stream", "xadd <key> 1 1 1; xgroup create <key> 1 0"),
    ("tdigest", "tdigest.create <key>"),
    ("topk", "topk.reserve <key> 2"),
    ("ts", "ts.add <key> 0 1"),
    ("xidmprecord", "xadd <key> 1 1 1"),
];

/// The commands of which no form needs to succeed, because they only delete.
const DELETING: &[&str] =
    &["cluster flushslot", "ft.aliasdel", "function delete", "trimslots", "ts.deleterule"];
/// The same for commands that need a payload from another server.
const IMPORTING: &[&str] = &[
    "_ft._restoreifnx",
    "bf.loadchunk",
    "cf.loadchunk",
    "ft._apply",
    "ft._join",
    "function restore",
    "region define",
    "region patch",
    "region update",
];

/// A server that is kept full of the values of one group.
struct FullServer<'a> {
    stage: &'a Stage<'a>,
    load: Load,
    data: &'static str,
    /// The number of keys that have been created.
    keys: usize,
    /// The number of the key that was used last. It counts down, because a cache has evicted the oldest keys.
    cursor: usize,
    new_names: usize,
    dump: Vec<u8>,
    disconnections: usize,
}

/// Runs the workload under the eviction `policy`.
pub(super) fn run(stage: &Stage<'_>, policy: &str) -> Outcome {
    stage.set_policy(policy)?;
    let commands = command_forms::read(&mut stage.wire(0)?)?;
    stage.call(&["SET", "dumped", &"x".repeat(LONG_BYTES)])?;
    let mut server = FullServer {
        stage,
        load: Load::open(stage.port())?,
        data: "",
        keys: 0,
        cursor: 0,
        new_names: 0,
        dump: stage.wire(0)?.ok(&["DUMP", "dumped"])?.as_bytes().unwrap_or_default().to_vec(),
        disconnections: 0,
    };
    let mut invalid = Vec::new();
    for command in &commands {
        let find = |name: &str| DATA.iter().find(|(known, _)| *known == name);
        let data = find(&command.name).or_else(|| find(&command.group));
        let data = data.map_or("set <key> 1", |(_, data)| data);
        if std::mem::replace(&mut server.data, data) != data {
            server.flush()?;
        }
        if !server.repeat(command).during(|| command.name.clone())? {
            invalid.push(command.name.as_str());
        }
    }
    println!("  {} write commands, {} disconnections", commands.len(), server.disconnections);
    invalid.retain(|name| !DELETING.contains(name) && !IMPORTING.contains(name));
    ensure(invalid.is_empty(), || format!("no form of {invalid:?} is valid; add one to `FORMS`"))
}

impl FullServer<'_> {
    /// Runs all forms of `command`. Returns whether any request has succeeded or lacked only memory.
    fn repeat(&mut self, command: &WriteCommand) -> Outcome<bool> {
        let mut is_valid = false;
        for form in &command.forms {
            self.fill()?;
            is_valid |= self.spread(form)?;
        }
        if let Some(form) = command.forms.first().filter(|form| form.contains(TEXT)) {
            self.fill()?;
            self.concentrate(form)?;
        }
        Ok(is_valid)
    }

    /// Runs `form` on many keys, until 2 pipelines in a row have not raised the memory. Returns whether it is valid.
    fn spread(&mut self, form: &str) -> Outcome<bool> {
        let mut highest_bytes = self.used_bytes()?;
        let mut count = BATCH_MIN;
        let mut misses = 0;
        let mut is_valid = false;
        while misses < 2 {
            for _ in 0..count {
                self.cursor = self.cursor.checked_sub(1).unwrap_or(self.keys);
                self.queue(form, self.cursor, "1")?;
            }
            let replies = self.exchange()?;
            is_valid |= replies.errors < count
                || replies.first_error.is_some_and(|error| error.contains("OOM"));
            let used_bytes = self.used_bytes()?;
            if used_bytes > highest_bytes + count * GROWTH_BYTES_MIN {
                highest_bytes = used_bytes;
                count = BATCH_MAX.min(2 * count);
                misses = 0;
            } else {
                misses += 1;
            }
        }
        Ok(is_valid)
    }

    /// Runs `form` on one key with long arguments, until all fail.
    fn concentrate(&mut self, form: &str) -> Outcome {
        let key = self.keys.saturating_sub(1);
        let padding = "x".repeat(LONG_BYTES);
        for batch in 0..LONG_BATCHES {
            for number in 0..BATCH_MIN {
                self.queue(form, key, &format!("{batch}:{number}{padding}"))?;
            }
            if self.exchange()?.errors >= BATCH_MIN {
                break;
            }
        }
        self.queue("del <key>", key, "")?;
        self.exchange().map(drop)
    }

    /// Adds values until the server evicts or refuses them.
    fn fill(&mut self) -> Outcome {
        let maxmemory = self.stage.setup.maxmemory;
        // A server that an earlier form has exhausted would refuse the next one at once.
        if self.used_bytes()? > maxmemory + maxmemory / 20 {
            self.flush()?;
        }
        self.stage.call(&["CONFIG", "RESETSTAT"])?;
        let mut count = BATCH_MIN;
        loop {
            for key in self.keys..self.keys + count {
                self.data.split("; ").try_for_each(|form| self.queue(form, key, ""))?;
            }
            if self.exchange()?.errors > 0 {
                return Ok(());
            }
            self.keys += count;
            self.cursor = self.keys;
            if self.stage.is_full()? {
                return Ok(());
            }
            count = BATCH_MAX.min(2 * count);
        }
    }

    /// Runs the pipeline. A server above its ceiling disconnects its largest client, which counts as a refusal of all requests.
    fn exchange(&mut self) -> Outcome<Replies> {
        match self.load.exchange() {
            Err(_) if self.stage.number(0, "evicted_clients")? > 0 => {
                self.load = Load::open(self.stage.port())?;
                self.disconnections += 1;
                Ok(Replies { errors: usize::MAX, first_error: None })
            }
            result => result,
        }
    }

    fn flush(&mut self) -> Outcome {
        self.keys = 0;
        self.stage.call(&["FUNCTION", "FLUSH", "SYNC"])?;
        self.stage.call(&["FLUSHALL", "SYNC"]).map(drop)
    }

    fn used_bytes(&self) -> Outcome<usize> {
        self.stage.number(0, "used_memory")
    }

    /// Queues `form`. Its first key has the number `key`, and any further ones the numbers below.
    fn queue(&mut self, form: &str, key: usize, text: &str) -> Outcome {
        let mut number = key;
        let fill_in = |word| match word {
            KEY => {
                let name = [KEY_PREFIX, &number.to_string()].concat();
                number = number.saturating_sub(1);
                Cow::Owned(name.into_bytes())
            }
            NEW | LIBRARY => {
                self.new_names += 1;
                let name = format!("new{}", self.new_names);
                Cow::Owned(if word == NEW { name } else { library(&name) }.into_bytes())
            }
            TEXT => Cow::Borrowed(text.as_bytes()),
            DUMP => Cow::Borrowed(&self.dump[..]),
            word => Cow::Borrowed(word.as_bytes()),
        };
        let words: Vec<_> = form.split_ascii_whitespace().map(fill_in).collect();
        self.load.queue(&words.iter().map(|word| &**word).collect::<Vec<_>>())
    }
}

/// Returns the source of a library with one function.
fn library(name: &str) -> String {
    format!("#!lua name={name}\nredis.register_function('{name}', function() return 1 end)")
}
