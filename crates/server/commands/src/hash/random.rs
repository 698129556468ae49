//! `HRANDFIELD key [count [WITHVALUES]]`: returns random fields.

use crate::sampling::{Pool, SampleRequest};
use base::Millis;
use base::random::Random;
use engine::{Args, Command, CommandResult, Context};
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};
use structures::Item;
use values::{Hash, HashRef};

/// The number of samples to try before falling back to the first unexpired field.
const SAMPLES_MAX: usize = 100;

/// HRANDFIELD.
pub const HRANDFIELD: Command = Command {
    spec: CommandSpec {
        name: "hrandfield",
        since: "6.2.0",
        group: Group::Hash,
        summary: "Returns randomly chosen fields of a hash.",
        complexity: "O(N) in the fields returned.",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[
            Arg::key("key"),
            Arg::block(
                "options",
                &[Arg::integer("count"), Arg::word("withvalues", "WITHVALUES").optional()],
            )
            .optional(),
        ],
        reply: &[
            ReplyShape::Bulk("The field, if no count is given."),
            ReplyShape::Null("The key does not exist."),
            ReplyShape::Array("The fields, with their values if requested."),
        ],
        tips: &["nondeterministic_output"],
        ..CommandSpec::EMPTY
    },
    run: hrandfield,
    subcommands: &[],
};

type Pair<'a> = (Item<'a>, Item<'a>);

/// The fields of a hash that have not expired at `now`.
struct LiveFields<'a> {
    hash: HashRef<'a>,
    now: Millis,
}

impl<'a> Pool for LiveFields<'a> {
    type Element = Pair<'a>;

    fn len(&self) -> usize {
        // Expired fields are still stored, but must not be sampled.
        if self.hash.may_have_expired(self.now) { 0 } else { self.hash.len() }
    }

    fn all(&self) -> Vec<Pair<'a>> {
        self.hash.iter(self.now).collect()
    }

    fn one(&self, random: &mut Random) -> Option<Pair<'a>> {
        let mut digits = itoa::Buffer::new();
        for _ in 0..SAMPLES_MAX {
            let pair = self.hash.random(random)?;
            if !self.hash.has_expired(pair.0.bytes(&mut digits), self.now) {
                return Some(pair);
            }
        }
        self.hash.iter(self.now).next()
    }
}

fn hrandfield(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    let key = args.key()?;
    let now = cx.keys.fields_now();
    let request = SampleRequest::parse(args, "WITHVALUES")?;
    let hash = cx.keys.read::<Hash>(key)?;
    // A hash whose fields have all expired is treated as missing.
    let hash = hash.filter(|hash| hash.iter(now).next().is_some());
    request.write_reply(hash.map(|hash| LiveFields { hash, now }), cx.budget, &mut cx.reply)
}

#[cfg(test)]
mod tests {
    use crate::harness::Server;
    use engine::context::Outcome;

    #[test]
    fn fields_are_chosen() {
        let mut server = Server::new();
        for (line, expected) in [
            ("hrandfield none", "$-1\r\n"),
            ("hrandfield none 2", "*0\r\n"),
            ("hset h a 1", ":1\r\n"),
            ("hrandfield h", "$1\r\na\r\n"),
            ("hrandfield h 3", "*1\r\n$1\r\na\r\n"),
            ("hrandfield h -2 withvalues", "*4\r\n$1\r\na\r\n$1\r\n1\r\n$1\r\na\r\n$1\r\n1\r\n"),
            ("hrandfield h 0", "*0\r\n"),
            ("hrandfield h 1 x", "-ERR syntax error\r\n"),
            ("hrandfield h -9223372036854770000 withvalues", "-ERR value is out of range\r\n"),
            ("hello 3", ""),
        ] {
            if expected.is_empty() {
                server.line(line);
            } else {
                server.check(line, expected);
            }
        }
        server.check("hrandfield h 1 withvalues", "*1\r\n*2\r\n$1\r\na\r\n$1\r\n1\r\n");
    }

    #[test]
    fn an_unbounded_reply_is_aborted() {
        let mut server = Server::new();
        for line in ["hset h a 1", "sadd s a", "zadd z 1 a"] {
            server.line(line);
        }
        let refused = "-ERR the reply would be longer than 512 MB\r\n";
        for line in ["hrandfield h", "srandmember s", "zrandmember z"] {
            for count in ["-9000000000000000000", "-9223372036854775807", "-200000000"] {
                server.check(&format!("{line} {count}"), refused);
            }
        }
        server.line("config set client-output-buffer-limit \"normal 1000 0 0\"");
        for request in
            [&[b"hrandfield", &b"h"[..], b"-999999999"], &[b"srandmember", b"s", b"-999999999"]]
        {
            let (reply, outcome) = server.run(request);
            assert!(reply.len() < 2000 && matches!(outcome, Outcome::Overflow), "{request:?}");
        }
    }
}
