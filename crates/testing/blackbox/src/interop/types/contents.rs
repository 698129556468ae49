//! Reads the contents of the keys that a writer has created, in a form that is equal for Redis and Redoubt.

use super::families::{Family, TAGS};
use super::words;
use super::writer::{Router, expand};
use harness::failure::{Outcome, ensure};
use harness::wire::{ValueExt, shown};
use resp::Value;

/// The fields of TS.INFO that depend on the representation in memory.
const MEMORY_FIELDS: [&str; 2] = ["memoryUsage", "chunkCount"];
/// The number of characters that are shown before and after the first difference.
const EXCERPT: usize = 80;

/// Commands and their replies.
pub struct Contents(Vec<(String, Value)>);

impl Contents {
    /// Reads the keys of `families` from the server or cluster at `port`.
    pub fn read(port: u16, families: &[&Family]) -> Outcome<Contents> {
        let mut router = Router::new(port);
        let mut contents = Vec::new();
        for tag in TAGS {
            let lines = families.iter().flat_map(|family| family.read);
            let mut commands: Vec<_> = lines.map(|line| expand(line, tag, 0)).collect();
            while !commands.is_empty() {
                let mut further = Vec::new();
                for (command, reply) in commands.iter().zip(router.send(&commands)?) {
                    if command[0] == "VRANGE" {
                        further.extend(element_reads(&command[1], &reply));
                    }
                    contents.push((command.join(" "), normalize(&command[0], reply)?));
                }
                commands = further;
            }
        }
        Ok(Contents(contents))
    }

    /// Fails with the first reply of `actual` that differs.
    pub fn compare(&self, actual: &Contents) -> Outcome {
        // The number of commands differs only after a different reply to VRANGE.
        let mut pairs = self.0.iter().zip(&actual.0);
        pairs.try_for_each(|((line, expected), (_, actual))| same_reply(line, expected, actual))
    }
}

/// Fails with an excerpt of both replies if they differ.
pub fn same_reply(line: &str, expected: &Value, actual: &Value) -> Outcome {
    ensure(expected == actual, || {
        let expected = shown(expected);
        let actual = shown(actual);
        let common = expected.chars().zip(actual.chars()).take_while(|(a, b)| a == b).count();
        let start = common.saturating_sub(EXCERPT);
        let excerpt = |text: &str| text.chars().skip(start).take(2 * EXCERPT).collect::<String>();
        format!("{line}: expected `{}`, found `{}`", excerpt(&expected), excerpt(&actual))
    })
}

/// Returns the commands that read the vector and the attributes of each element.
fn element_reads(key: &str, elements: &Value) -> Vec<Vec<String>> {
    let reads = |element: &Value| {
        ["VEMB", "VGETATTR"].map(|name| words(&format!("{name} {key} {}", element.text())))
    };
    elements.items().iter().flat_map(reads).collect()
}

fn normalize(command: &str, reply: Value) -> Outcome<Value> {
    Ok(match command {
        "TS.INFO" => {
            let fields = reply.items().chunks(2);
            let fields = fields.filter(|pair| !MEMORY_FIELDS.contains(&pair[0].text().as_str()));
            let mut fields: Vec<Value> = fields.flatten().cloned().collect();
            // Redis reverses the order of the rules when it loads a snapshot.
            for field in &mut fields {
                if let Value::Array(entries) = field {
                    entries.sort_by_key(shown);
                }
            }
            Value::Array(fields)
        }
        // The components were written as integers. Their last bits depend on the order of summation.
        "VEMB" => {
            let round = |component: &Value| {
                Ok(Value::Bulk(format!("{:.0}", component.text().parse::<f64>()?).into_bytes()))
            };
            Value::Array(reply.items().iter().map(round).collect::<Outcome<_>>()?)
        }
        _ => reply,
    })
}
