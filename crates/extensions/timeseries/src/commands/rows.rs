//! The parts that the specifications of several commands share.

use engine::Command;
use engine::command::Handler;
use spec::{Arg, CommandSpec, Group, KeyFlag, KeySpec};

pub(super) const ROW: CommandSpec = CommandSpec {
    since: "1.0.0",
    group: Group::Extension("timeseries"),
    complexity: "O(1)",
    ..CommandSpec::EMPTY
};

pub(super) const fn command(spec: CommandSpec, run: Handler) -> Command {
    Command { spec, run, subcommands: &[] }
}

pub(super) const READS: &[KeySpec] = &[KeySpec::one(1, &[KeyFlag::ReadOnly, KeyFlag::Access])];
pub(super) const INSERTS: &[KeySpec] = &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Insert])];
pub(super) const UPDATES: &[KeySpec] = &[KeySpec::one(1, &[KeyFlag::ReadWrite, KeyFlag::Update])];

const POLICIES: &[Arg] = &[
    Arg::word("block", "BLOCK"),
    Arg::word("first", "FIRST"),
    Arg::word("last", "LAST"),
    Arg::word("min", "MIN"),
    Arg::word("max", "MAX"),
    Arg::word("sum", "SUM"),
];

pub(super) const KEY: Arg = Arg::key("key");
pub(super) const RETENTION: Arg = Arg::integer("retentionPeriod").token("RETENTION").optional();
pub(super) const ENCODING: Arg = Arg::one_of(
    "enc",
    &[Arg::word("uncompressed", "UNCOMPRESSED"), Arg::word("compressed", "COMPRESSED")],
)
.token("ENCODING")
.optional();
pub(super) const CHUNK_SIZE: Arg = Arg::integer("size").token("CHUNK_SIZE").optional();
pub(super) const DUPLICATE_POLICY: Arg =
    Arg::one_of("policy", POLICIES).token("DUPLICATE_POLICY").optional();
pub(super) const ON_DUPLICATE: Arg =
    Arg::one_of("policy_ovr", POLICIES).token("ON_DUPLICATE").optional();
pub(super) const IGNORE: Arg =
    Arg::block("ignore", &[Arg::integer("ignoreMaxTimeDiff"), Arg::double("ignoreMaxValDiff")])
        .token("IGNORE")
        .optional();
pub(super) const LABELS: Arg = Arg::block("labels", &[Arg::bytes("label"), Arg::bytes("value")])
    .token("LABELS")
    .optional()
    .multiple();

pub(super) const FROM: Arg = Arg::bytes("fromTimestamp");
pub(super) const TO: Arg = Arg::bytes("toTimestamp");
pub(super) const LATEST: Arg = Arg::word("latest", "LATEST").optional();
pub(super) const BY_TIMESTAMP: Arg =
    Arg::integer("timestamp").token("FILTER_BY_TS").optional().multiple();
pub(super) const BY_VALUE: Arg = Arg::block("fbv", &[Arg::double("min"), Arg::double("max")])
    .token("FILTER_BY_VALUE")
    .optional();
pub(super) const COUNT: Arg = Arg::integer("count").token("COUNT").optional();
pub(super) const AGGREGATION: Arg = Arg::block(
    "aggregation",
    &[
        Arg::bytes("align").token("ALIGN").optional(),
        Arg::bytes("aggregators").token("AGGREGATION"),
        Arg::integer("bucketDuration"),
        Arg::bytes("bt").token("BUCKETTIMESTAMP").optional(),
        Arg::word("empty", "EMPTY").optional(),
    ],
)
.optional();
