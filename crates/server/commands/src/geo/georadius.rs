//! GEORADIUS and GEORADIUSBYMEMBER with their read-only variants: searches of circles, superseded by
//! GEOSEARCH and GEOSEARCHSTORE.

use super::coordinates::UNIT;
use super::search::{COUNT, ORDER, SearchCommand, WITHCOORD, WITHDIST, WITHHASH, run};
use engine::Command;
use spec::{Arg, BeginSearch, CommandSpec, FindKeys, Flag, Group, KeyFlag, KeySpec, ReplyShape};

/// GEORADIUS.
pub const GEORADIUS: Command = Command {
    spec: CommandSpec {
        name: "georadius",
        since: "3.2.0",
        group: Group::Geo,
        summary: "Finds members within a distance of a point.",
        complexity: "O(N+log(M)) for N members in the circle's bounding box and M members in total.",
        flags: &[Flag::Write, Flag::DenyOom, Flag::MovableKeys],
        keys: &[SOURCE, key_after("STORE", 6), key_after("STOREDIST", 6)],
        args: &[
            Arg::key("key"),
            Arg::double("longitude"),
            Arg::double("latitude"),
            Arg::double("radius"),
            UNIT,
            WITHCOORD,
            WITHDIST,
            WITHHASH,
            COUNT,
            ORDER,
            Arg::key("key").token("STORE").optional(),
            Arg::key("key").token("STOREDIST").optional(),
        ],
        reply: &[
            ReplyShape::Array("The members, each with the requested details."),
            ReplyShape::Integer("The number of members stored."),
        ],
        history: &[
            ("6.2.0", "Accepts `ANY` after `COUNT`."),
            ("7.0.0", "Accepts units in uppercase."),
        ],
        deprecated: Some(("6.2.0", "`GEOSEARCH ... BYRADIUS` or `GEOSEARCHSTORE ... BYRADIUS`")),
        ..CommandSpec::EMPTY
    },
    run: |cx, args| run(cx, args, SearchCommand::Radius { by_member: false, stores: true }),
    subcommands: &[],
};

/// `GEORADIUS_RO`.
pub const GEORADIUS_RO: Command = Command {
    spec: CommandSpec {
        name: "georadius_ro",
        since: "3.2.10",
        summary: "Finds members within a distance of a point, without storing the result.",
        flags: &[Flag::ReadOnly],
        keys: &[SOURCE],
        args: without_stores(GEORADIUS.spec.args),
        reply: FOUND,
        history: &[("6.2.0", "Accepts `ANY` after `COUNT`.")],
        deprecated: Some(("6.2.0", "`GEOSEARCH ... BYRADIUS`")),
        ..GEORADIUS.spec
    },
    run: |cx, args| run(cx, args, SearchCommand::Radius { by_member: false, stores: false }),
    subcommands: &[],
};

/// GEORADIUSBYMEMBER.
pub const GEORADIUSBYMEMBER: Command = Command {
    spec: CommandSpec {
        name: "georadiusbymember",
        summary: "Finds members within a distance of a member.",
        keys: &[SOURCE, key_after("STORE", 5), key_after("STOREDIST", 5)],
        args: &[
            Arg::key("key"),
            Arg::bytes("member"),
            Arg::double("radius"),
            UNIT,
            WITHCOORD,
            WITHDIST,
            WITHHASH,
            COUNT,
            ORDER,
            Arg::key("key").token("STORE").optional(),
            Arg::key("key").token("STOREDIST").optional(),
        ],
        history: &[("7.0.0", "Accepts units in uppercase.")],
        deprecated: Some((
            "6.2.0",
            "`GEOSEARCH ... FROMMEMBER ... BYRADIUS`, or the same form of `GEOSEARCHSTORE`",
        )),
        ..GEORADIUS.spec
    },
    run: |cx, args| run(cx, args, SearchCommand::Radius { by_member: true, stores: true }),
    subcommands: &[],
};

/// `GEORADIUSBYMEMBER_RO`.
pub const GEORADIUSBYMEMBER_RO: Command = Command {
    spec: CommandSpec {
        name: "georadiusbymember_ro",
        summary: "Finds members within a distance of a member, without storing the result.",
        args: without_stores(GEORADIUSBYMEMBER.spec.args),
        history: &[],
        deprecated: Some(("6.2.0", "`GEOSEARCH ... FROMMEMBER ... BYRADIUS`")),
        ..GEORADIUS_RO.spec
    },
    run: |cx, args| run(cx, args, SearchCommand::Radius { by_member: true, stores: false }),
    subcommands: &[],
};

const SOURCE: KeySpec = KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access]);
const FOUND: &[ReplyShape] = &[ReplyShape::Array("The members, each with the requested details.")];

/// Returns the arguments of a read-only variant: all but the last two.
const fn without_stores(args: &'static [Arg]) -> &'static [Arg] {
    args.split_at(args.len() - 2).0
}

/// Specifies the key that follows a keyword, which is searched for starting at argument `from`.
const fn key_after(word: &'static str, from: i64) -> KeySpec {
    KeySpec::new(
        BeginSearch::Keyword(word, from),
        FindKeys::Range { last: 0, step: 1, limit: 0 },
        &[KeyFlag::Overwrite, KeyFlag::Update],
    )
}
