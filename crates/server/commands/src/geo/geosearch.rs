//! GEOSEARCH and GEOSEARCHSTORE: search a circle or box around a point or a member, or a polygon.

use super::coordinates::UNIT;
use super::search::{COUNT, ORDER, SearchCommand, WITHCOORD, WITHDIST, WITHHASH, run};
use engine::Command;
use spec::{Arg, CommandSpec, Flag, Group, KeyFlag, KeySpec, ReplyShape};

/// GEOSEARCH.
pub const GEOSEARCH: Command = Command {
    spec: CommandSpec {
        name: "geosearch",
        since: "6.2.0",
        group: Group::Geo,
        summary: "Finds members within a circle, a box or a polygon. A polygon takes no center.",
        complexity: "O(N+log(M)) for N members in the shape's bounding box and M members in total.",
        flags: &[Flag::ReadOnly],
        keys: &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])],
        args: &[Arg::key("key"), FROM, BY, ORDER, COUNT, WITHCOORD, WITHDIST, WITHHASH],
        reply: &[ReplyShape::Array("The members, each with the requested details.")],
        history: &[("7.0.0", "Accepts units in uppercase.")],
        ..CommandSpec::EMPTY
    },
    run: |cx, args| run(cx, args, SearchCommand::Search { stores: false }),
    subcommands: &[],
};

/// GEOSEARCHSTORE.
pub const GEOSEARCHSTORE: Command = Command {
    spec: CommandSpec {
        name: "geosearchstore",
        summary: "Finds members within a circle, a box or a polygon, and stores them in another key.",
        flags: &[Flag::Write, Flag::DenyOom],
        keys: &[
            KeySpec::one(1, &[KeyFlag::Overwrite, KeyFlag::Update]),
            KeySpec::one(2, &[KeyFlag::ReadOnly, KeyFlag::Access]),
        ],
        args: &[
            Arg::key("destination"),
            Arg::key("source"),
            FROM,
            BY,
            ORDER,
            COUNT,
            Arg::word("storedist", "STOREDIST").optional(),
        ],
        reply: &[ReplyShape::Integer("The number of members stored.")],
        ..GEOSEARCH.spec
    },
    run: |cx, args| run(cx, args, SearchCommand::Search { stores: true }),
    subcommands: &[],
};

const FROM: Arg = Arg::one_of(
    "from",
    &[
        Arg::bytes("member").token("FROMMEMBER"),
        Arg::block("longitude_latitude", &[Arg::double("longitude"), Arg::double("latitude")])
            .token("FROMLONLAT"),
    ],
);

const BY: Arg = Arg::one_of(
    "by",
    &[
        Arg::block("circle", &[Arg::double("radius").token("BYRADIUS"), UNIT]),
        Arg::block("box", &[Arg::double("width").token("BYBOX"), Arg::double("height"), UNIT]),
        Arg::block(
            "polygon",
            &[
                Arg::integer("num-vertices").token("BYPOLYGON"),
                Arg::block("vertices", &[Arg::double("longitude"), Arg::double("latitude")])
                    .multiple(),
            ],
        ),
    ],
);
