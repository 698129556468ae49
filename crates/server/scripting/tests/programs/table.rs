//! The format of the tables in this directory, which hold scripts and the replies of Redis 8.8.
//!
//! ```text
//! return {KEYS[1], 5}          the script, up to the first line with a marker
//! @ 1 key                      the arguments after the script in EVAL, or after FCALL; the default is `0`
//! = *2\r\n$3\r\nkey\r\n:5\r\n  the reply; for a library, the first reply is that of FUNCTION LOAD
//! =3 …                         the reply in RESP3, if it differs
//! ! why                        Redoubt differs on purpose
//! ```
//!
//! Blank lines separate the scripts. `cargo xtask programs --write` records the replies of Redis again.

use std::fmt::Write;

/// A reply in RESP2 and RESP3, escaped.
pub type Reply = [String; 2];

/// A script and its replies.
#[derive(Default)]
pub struct Case {
    /// The source of the script.
    pub program: String,
    /// The arguments of each call.
    pub calls: Vec<Vec<String>>,
    /// The replies of Redis.
    pub replies: Vec<Reply>,
    /// The reason why Redoubt replies differently.
    pub difference: Option<String>,
}

/// A table of test cases.
pub struct Table {
    /// The comment at the top.
    pub head: String,
    /// The test cases.
    pub cases: Vec<Case>,
}

impl Table {
    /// Parses a table.
    pub fn read(text: &str) -> Table {
        let mut blocks = text.trim_end().split("\n\n");
        let head = blocks.next().unwrap_or_default().to_owned();
        Table { head, cases: blocks.map(Case::read).collect() }
    }

    /// Formats the table.
    pub fn write(&self) -> String {
        let mut text = format!("{}\n", self.head);
        self.cases.iter().for_each(|case| case.write(&mut text));
        text
    }
}

impl Case {
    fn read(block: &str) -> Case {
        let mut case = Case::default();
        let mut program = Vec::new();
        for line in block.lines() {
            if let Some(arguments) = line.strip_prefix("@ ") {
                case.calls.push(arguments.split(' ').map(str::to_owned).collect());
            } else if let Some(reply) = line.strip_prefix("= ") {
                case.replies.push([reply.to_owned(), reply.to_owned()]);
            } else if let Some(reply) = line.strip_prefix("=3 ") {
                if let Some([_, resp3]) = case.replies.last_mut() {
                    reply.clone_into(resp3);
                }
            } else if let Some(why) = line.strip_prefix("! ") {
                case.difference = Some(why.to_owned());
            } else {
                program.push(line);
            }
        }
        case.program = program.join("\n");
        case
    }

    fn write(&self, text: &mut String) {
        let _ = writeln!(text, "\n{}", self.program);
        for arguments in &self.calls {
            let _ = writeln!(text, "@ {}", arguments.join(" "));
        }
        for [resp2, resp3] in &self.replies {
            let _ = writeln!(text, "= {resp2}");
            if resp3 != resp2 {
                let _ = writeln!(text, "=3 {resp3}");
            }
        }
        if let Some(why) = &self.difference {
            let _ = writeln!(text, "! {why}");
        }
    }
}
