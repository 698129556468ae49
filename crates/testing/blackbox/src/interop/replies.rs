//! Sends the same commands to Redoubt and Redis, and compares the replies, including errors.
//!
//! The commands are in `tests/interop/commands/`, one per line, and each file starts with empty servers. Sentinel
//! commands are in `tests/interop/sentinel/`. Random commands are covered by `differential`.
//!
//! A line may start with a marker: `~` compares only whether the command failed, `=` ignores the order of array
//! elements, and `%` compares only the names in an array of names and values.

use super::CaseContext;
use harness::failure::{During, Failure, Outcome, ensure};
use harness::node::Node;
use harness::program::Program;
use harness::wire::{Wire, shown};
use harness::workspace;
use resp::Value;
use std::collections::VecDeque;
use std::fs;
use std::path::Path;

/// The number of differences after which the case stops.
const SHOWN_MAX: usize = 25;

/// The number of recent commands that are retained for reports.
const BEFORE_MAX: usize = 12;

/// How a line's replies are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CompareMode {
    Exact,
    Failed,
    Unordered,
    Names,
}

/// Connections to Redoubt and to Redis.
struct Pair {
    redoubt: Wire,
    redis: Wire,
    differences: Vec<String>,
    /// The most recent commands. A reported difference lists those that used the same key.
    before: VecDeque<String>,
    _nodes: Vec<Node>,
}

impl Pair {
    fn start(context: &CaseContext) -> Outcome<Pair> {
        let server = |program: &Program, name: &str| {
            let settings = ["enable-debug-command yes".to_owned()];
            Node::server(program, &context.directory.join(name), ports::free(1)?, &settings)
        };
        let nodes = vec![server(&context.redoubt, "redoubt")?, server(&context.redis, "redis")?];
        let redoubt = nodes[0].wire()?;
        let redis = nodes[1].wire()?;
        Ok(Pair { redoubt, redis, differences: Vec::new(), before: VecDeque::new(), _nodes: nodes })
    }

    /// Starts two sentinels. Each monitors its own Redis server, so that they do not discover each other.
    fn sentinels(context: &CaseContext) -> Outcome<Pair> {
        let mut nodes = Vec::new();
        for (name, program) in [("redoubt", &context.redoubt), ("redis", &context.redis)] {
            let directory = context.directory.join(name);
            let server = Node::server(&context.redis, &directory, ports::free(1)?, &[])?;
            let settings = [format!("sentinel monitor mymaster 127.0.0.1 {} 1", server.port)];
            nodes.push(Node::sentinel(program, &directory, ports::free(1)?, &settings)?);
            nodes.push(server);
        }
        let redoubt = nodes[0].wire()?;
        let redis = nodes[2].wire()?;
        Ok(Pair { redoubt, redis, differences: Vec::new(), before: VecDeque::new(), _nodes: nodes })
    }

    /// Sends one command to both servers and records any difference.
    fn compare(&mut self, mark: CompareMode, arguments: &[String], place: &str) -> Outcome {
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let redis = self.redis.call(&arguments).during(|| format!("{place}: Redis"))?;
        let redoubt =
            self.redoubt.call(&arguments).during(|| format!("{place}: {}", arguments.join(" ")))?;
        let equal = match mark {
            CompareMode::Exact => crate::doubles::are_alike(
                arguments.first().map_or(&[], |name| name.as_bytes()),
                &redoubt,
                &redis,
            ),
            CompareMode::Failed => redoubt.is_error() == redis.is_error(),
            CompareMode::Unordered => sorted(&redoubt) == sorted(&redis),
            CompareMode::Names => names(&redoubt) == names(&redis),
        };
        if !equal {
            let text = arguments.join(" ");
            let text: String = text.chars().take(120).collect();
            let redoubt = shown(&redoubt);
            let redis = shown(&redis);
            let before = self.before.iter().filter(|past| related(past, &arguments));
            let before: Vec<&str> = before.map(String::as_str).collect();
            self.differences.push(format!(
                "{place}: {text}\n    Redoubt  {redoubt}\n    Redis    {redis}\n    after    {}",
                before.join("; ")
            ));
        }
        self.before.push_back(arguments.join(" "));
        if self.before.len() > BEFORE_MAX {
            self.before.pop_front();
        }
        ensure(self.differences.len() < SHOWN_MAX, || self.report())
    }

    fn report(&self) -> String {
        format!("{} differences\n  {}", self.differences.len(), self.differences.join("\n  "))
    }

    fn verdict(&self) -> Outcome {
        ensure(self.differences.is_empty(), || self.report())
    }
}

/// Returns whether an earlier command shares an argument with the current one.
fn related(past: &str, arguments: &[&str]) -> bool {
    past.split(' ').skip(1).any(|word| arguments.iter().skip(1).any(|other| *other == word))
}

fn sorted(value: &Value) -> Vec<String> {
    let items = value.as_array().unwrap_or_default();
    let mut items: Vec<String> = items.iter().map(|item| format!("{item:?}")).collect();
    items.sort();
    items.push(if items.is_empty() { format!("{value:?}") } else { String::new() });
    items
}

fn names(value: &Value) -> Vec<String> {
    value.as_array().unwrap_or_default().iter().step_by(2).map(|name| format!("{name:?}")).collect()
}

/// Compares the replies to every line of every file.
pub fn listed(context: &CaseContext) -> Outcome {
    let directory = workspace::root().join("tests/interop/commands");
    let mut paths: Vec<_> = fs::read_dir(&directory)?.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    let mut pair = Pair::start(context)?;
    for path in paths {
        for arguments in [&["RESET"][..], &["FLUSHALL"]] {
            pair.redoubt.call(arguments)?;
            pair.redis.call(arguments)?;
        }
        execute(&mut pair, &path)?;
    }
    pair.verdict()
}

/// Compares the replies of sentinels.
pub fn sentinel(context: &CaseContext) -> Outcome {
    let mut pair = Pair::sentinels(context)?;
    execute(&mut pair, &workspace::root().join("tests/interop/sentinel/commands.txt"))?;
    pair.verdict()
}

fn execute(pair: &mut Pair, path: &Path) -> Outcome {
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
    let name = name.unwrap_or_default();
    for (number, line) in fs::read_to_string(path)?.lines().enumerate() {
        let place = format!("{name}:{}", number + 1);
        let (mark, rest) = match line.as_bytes().first() {
            None | Some(b'#') => continue,
            Some(b'~') => (CompareMode::Failed, &line[1..]),
            Some(b'=') => (CompareMode::Unordered, &line[1..]),
            Some(b'%') => (CompareMode::Names, &line[1..]),
            Some(_) => (CompareMode::Exact, line),
        };
        let arguments = split(rest).during(|| place.clone())?;
        pair.compare(mark, &arguments, &place)?;
    }
    Ok(())
}

/// Splits a line at spaces. Double quotes can enclose spaces and the escapes `\n`, `\r`, `\"` and `\\`.
fn split(line: &str) -> Outcome<Vec<String>> {
    let mut arguments = Vec::new();
    let mut word = None::<String>;
    let mut quoted = false;
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            '"' => {
                quoted = !quoted;
                word.get_or_insert_default();
            }
            ' ' if !quoted => arguments.extend(word.take()),
            '\\' if quoted => {
                let escaped = match characters.next() {
                    Some('n') => '\n',
                    Some('r') => '\r',
                    Some(other) => other,
                    None => return Err(Failure::new("trailing backslash")),
                };
                word.get_or_insert_default().push(escaped);
            }
            other => word.get_or_insert_default().push(other),
        }
    }
    arguments.extend(word);
    ensure(!quoted, || "unterminated quote".to_owned())?;
    Ok(arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_into_arguments() {
        let rows: [(&str, &[&str]); 4] = [
            ("SET a b", &["SET", "a", "b"]),
            ("  ECHO  \"a b\\r\\n\" ", &["ECHO", "a b\r\n"]),
            ("SET \"\" \"\\\"\"", &["SET", "", "\""]),
            ("", &[]),
        ];
        for (line, expected) in rows {
            assert_eq!(split(line).ok().unwrap(), expected);
        }
        assert!(split("\"open").is_err());
    }
}
