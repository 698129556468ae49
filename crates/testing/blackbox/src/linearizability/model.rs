//! A sequential model of the replies and effects of a few commands.

use base::random::Random;
use std::collections::{BTreeMap, VecDeque};

/// The keys of strings.
const STRINGS: [&str; 2] = ["s0", "s1"];
/// The keys of lists.
const LISTS: [&str; 2] = ["l0", "l1"];
/// The timeout of a blocking pop, in seconds.
const WAIT: &str = "0.02";

/// A reply, as `wire::shown` prints it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A null reply.
    Null,
    /// Any other reply.
    Text(String),
}

impl Value {
    /// Converts a formatted reply.
    pub fn of(shown: &str) -> Value {
        if shown == "null" { Value::Null } else { Value::Text(shown.to_owned()) }
    }

    fn ok() -> Value {
        Value::Text("+OK".to_owned())
    }

    fn number(number: usize) -> Value {
        Value::Text(format!(":{number}"))
    }

    fn bulk(text: &str) -> Value {
        Value::Text(format!("{text:?}"))
    }

    fn list<'a>(items: impl Iterator<Item = &'a Value>) -> Value {
        let items: Vec<&str> = items
            .map(|item| match item {
                Value::Null => "null",
                Value::Text(text) => text,
            })
            .collect();
        Value::Text(format!("[{}]", items.join(", ")))
    }
}

/// A command, or a transaction.
#[derive(Clone, Debug)]
pub enum Op {
    /// SET, with a TTL of 1 ms if the flag is true.
    Set(&'static str, u64, bool),
    /// GET.
    Get(&'static str),
    /// INCR.
    Increment(&'static str),
    /// MSET of both strings.
    SetBoth(u64),
    /// MGET of both strings.
    GetBoth,
    /// DEL of a string and a list.
    Delete(&'static str, &'static str),
    /// RENAME of one string to the other.
    Rename,
    /// LPUSH.
    Push(&'static str, u64),
    /// RPOP.
    Pop(&'static str),
    /// LRANGE of the entire list.
    Range(&'static str),
    /// LMOVE from the right end to the left.
    Move(&'static str, &'static str),
    /// BRPOP of both lists.
    BlockingPop,
    /// BLMOVE from the right end to the left.
    BlockingMove(&'static str, &'static str),
    /// The commands between MULTI and EXEC.
    Transaction(Vec<Op>),
}

fn one<'a>(random: &mut Random, of: &[&'a str; 2]) -> &'a str {
    of[usize::from(random.one_in(2))]
}

fn arguments(arguments: &[&str]) -> Vec<Vec<u8>> {
    arguments.iter().map(|word| word.as_bytes().to_vec()).collect()
}

impl Op {
    /// Generates a random operation.
    pub fn generate(random: &mut Random) -> Op {
        if random.one_in(6) {
            let count = 2 + random.below(2);
            return Op::Transaction((0..count).map(|_| Op::generate_plain(random)).collect());
        }
        Op::generate_plain(random)
    }

    fn generate_plain(random: &mut Random) -> Op {
        let string = one(random, &STRINGS);
        let list = one(random, &LISTS);
        let number = random.below(100);
        match random.below(16) {
            0 => Op::Set(string, number, false),
            1 => Op::Set(string, number, true),
            2 | 3 => Op::Get(string),
            4 => Op::Increment(string),
            5 => Op::SetBoth(number),
            6 => Op::GetBoth,
            7 => Op::Delete(string, list),
            8 => Op::Rename,
            9 | 10 => Op::Push(list, number),
            11 => Op::Pop(list),
            12 => Op::Range(list),
            13 => Op::Move(list, one(random, &LISTS)),
            14 => Op::BlockingPop,
            _ => Op::BlockingMove(list, one(random, &LISTS)),
        }
    }

    /// Returns the requests of the operation. The reply to the last one is its result.
    pub fn requests(&self) -> Vec<Vec<Vec<u8>>> {
        let text = |number: &u64| number.to_string();
        let request = match self {
            Op::Set(key, number, false) => arguments(&["SET", key, &text(number)]),
            Op::Set(key, number, true) => arguments(&["SET", key, &text(number), "PX", "1"]),
            Op::Get(key) => arguments(&["GET", key]),
            Op::Increment(key) => arguments(&["INCR", key]),
            Op::SetBoth(number) => {
                arguments(&["MSET", STRINGS[0], &text(number), STRINGS[1], &text(number)])
            }
            Op::GetBoth => arguments(&["MGET", STRINGS[0], STRINGS[1]]),
            Op::Delete(string, list) => arguments(&["DEL", string, list]),
            Op::Rename => arguments(&["RENAME", STRINGS[0], STRINGS[1]]),
            Op::Push(list, number) => arguments(&["LPUSH", list, &text(number)]),
            Op::Pop(list) => arguments(&["RPOP", list]),
            Op::Range(list) => arguments(&["LRANGE", list, "0", "-1"]),
            Op::Move(from, to) => arguments(&["LMOVE", from, to, "RIGHT", "LEFT"]),
            Op::BlockingPop => arguments(&["BRPOP", LISTS[0], LISTS[1], WAIT]),
            Op::BlockingMove(from, to) => arguments(&["BLMOVE", from, to, "RIGHT", "LEFT", WAIT]),
            Op::Transaction(ops) => {
                let mut requests = vec![arguments(&["MULTI"])];
                requests.extend(ops.iter().flat_map(Op::requests));
                requests.push(arguments(&["EXEC"]));
                return requests;
            }
        };
        vec![request]
    }
}

/// The contents of the keyspace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    /// The value of each string, and whether it is about to expire.
    strings: BTreeMap<&'static str, (String, bool)>,
    lists: BTreeMap<&'static str, VecDeque<u64>>,
}

impl State {
    /// Returns this state and all states in which some of the expiring keys have expired.
    pub fn and_expired(&self) -> Vec<State> {
        let mut states = vec![self.clone()];
        for key in STRINGS {
            if self.strings.get(key).is_some_and(|(_, expires)| *expires) {
                let mut fewer = states.clone();
                for state in &mut fewer {
                    state.strings.remove(key);
                }
                states.append(&mut fewer);
            }
        }
        states
    }

    /// Applies `op` and returns whether it can produce `reply`.
    pub fn explains(&mut self, op: &Op, reply: &Value) -> bool {
        // A client blocked on two lists pops from the one that was filled first, even if a transaction also fills the
        // other before the client is served.
        if matches!(op, Op::BlockingPop)
            && let Some(number) = self.lists.get(LISTS[1]).and_then(VecDeque::back).copied()
            && *reply == Value::list([Value::bulk(LISTS[1]), bulk(number)].iter())
        {
            return self.pop(LISTS[1]).is_some();
        }
        self.run(op) == *reply
    }

    fn run(&mut self, op: &Op) -> Value {
        match op {
            Op::Set(key, number, expires) => {
                self.strings.insert(key, (number.to_string(), *expires));
                Value::ok()
            }
            Op::Get(key) => self.get(key),
            Op::Increment(key) => {
                let (text, expires) =
                    self.strings.get(key).cloned().unwrap_or_else(|| ("0".to_owned(), false));
                let number = text.parse::<u64>().unwrap_or(0) + 1;
                self.strings.insert(key, (number.to_string(), expires));
                Value::Text(format!(":{number}"))
            }
            Op::SetBoth(number) => {
                for key in STRINGS {
                    self.strings.insert(key, (number.to_string(), false));
                }
                Value::ok()
            }
            Op::GetBoth => Value::list([self.get(STRINGS[0]), self.get(STRINGS[1])].iter()),
            Op::Delete(string, list) => {
                let gone = usize::from(self.strings.remove(string).is_some());
                Value::number(gone + usize::from(self.lists.remove(list).is_some()))
            }
            Op::Rename => match self.strings.remove(STRINGS[0]) {
                Some(value) => {
                    self.strings.insert(STRINGS[1], value);
                    Value::ok()
                }
                None => Value::Text("-ERR no such key".to_owned()),
            },
            Op::Push(list, number) => {
                let list = self.lists.entry(list).or_default();
                list.push_front(*number);
                Value::number(list.len())
            }
            Op::Pop(list) => self.pop(list).map_or(Value::Null, bulk),
            Op::Range(list) => {
                let items = self.lists.get(list).into_iter().flatten();
                Value::list(items.map(|number| bulk(*number)).collect::<Vec<_>>().iter())
            }
            Op::Move(from, to) | Op::BlockingMove(from, to) => match self.pop(from) {
                Some(number) => {
                    self.lists.entry(to).or_default().push_front(number);
                    bulk(number)
                }
                None => Value::Null,
            },
            Op::BlockingPop => {
                for list in LISTS {
                    if let Some(number) = self.pop(list) {
                        return Value::list([Value::bulk(list), bulk(number)].iter());
                    }
                }
                Value::Null
            }
            Op::Transaction(ops) => {
                let replies: Vec<Value> = ops.iter().map(|op| self.run(op)).collect();
                Value::list(replies.iter())
            }
        }
    }

    fn get(&self, key: &str) -> Value {
        self.strings.get(key).map_or(Value::Null, |(text, _)| Value::bulk(text))
    }

    fn pop(&mut self, key: &'static str) -> Option<u64> {
        let list = self.lists.get_mut(key)?;
        let number = list.pop_back();
        if list.is_empty() {
            self.lists.remove(key);
        }
        number
    }
}

fn bulk(number: u64) -> Value {
    Value::bulk(&number.to_string())
}
