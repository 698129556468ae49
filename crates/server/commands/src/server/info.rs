//! INFO [section ...]: server information and statistics, defined as tables of fields.
//!
//! Each section is a table in its own file. A field is a name and a function of the [`InfoContext`]. Sections and fields are
//! in the same order as in Redis. To add a field, add a line to its section.

mod active_active;
mod clients;
pub(super) mod context;
mod counters;
mod cpu;
mod docs;
mod extensions;
mod keysizes;
mod keyspace;
mod lossless;
pub(super) mod memory;
mod persistence;
mod process;
mod replication;
mod server;
mod stats;
mod threads;
mod tier;
mod tls;
mod totals;

pub(crate) use lossless::section as lossless_section;

use context::InfoContext;
pub use cpu::times as cpu_times;
pub use docs::markdown as info_markdown;
use engine::connections::client::ClientFlag;
use engine::forwarding::Reach;
use engine::{Args, Command, CommandError, CommandResult, Context};
pub use server::os;
use spec::{Arg, Category, CommandSpec, Flag, Group, ReplyShape};
pub use stats::{kilobytes, names as stats_names};
use std::fmt::Write;

/// The typical length of a reply.
const TEXT_BYTES: usize = 8 << 10;

/// INFO.
pub const INFO: Command = Command {
    spec: CommandSpec {
        name: "info",
        since: "1.0.0",
        group: Group::Server,
        summary: "Reports the server's state and statistics, by section.",
        complexity: "O(1)",
        flags: &[Flag::Loading, Flag::Stale, Flag::EntersShards],
        categories: &[Category::Dangerous],
        args: &[Arg::bytes("section").optional().multiple()],
        reply: &[ReplyShape::Bulk("Lines of `name:value`. Each section starts with `# Name`.")],
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        history: &[("7.0.0", "Accepts several sections.")],
        health_check: true,
        ..CommandSpec::EMPTY
    },
    run: info,
    subcommands: &[],
};

/// One field, or several whose number varies.
enum Field {
    /// A field that is always present.
    Always(&'static str, fn(&InfoContext<'_>) -> String),
    /// A field that is always present and was added after Redis 7.0. Sentinels omit it.
    Later(&'static str, fn(&InfoContext<'_>) -> String),
    /// A field that is present if its function returns a value.
    When(&'static str, fn(&InfoContext<'_>) -> Option<String>),
    /// Lines that the function writes, and their formats for the reference.
    Lines(&'static [&'static str], fn(&InfoContext<'_>, &mut String)),
}

/// One section.
struct Section {
    /// The names by which a client can request the section.
    names: &'static [&'static str],
    /// The heading of the section.
    heading: &'static str,
    /// Whether INFO without arguments includes the section.
    by_default: bool,
    /// Whether the section is excluded even from INFO ALL.
    by_name_only: bool,
    /// The fields of the section.
    fields: &'static [Field],
}

impl Section {
    const fn new(name: &'static [&'static str], heading: &'static str) -> Section {
        Section { names: name, heading, by_default: true, by_name_only: false, fields: &[] }
    }
}

const SECTIONS: &[Section] = &[
    Section { fields: server::FIELDS, ..Section::new(&["server"], "Server") },
    Section { fields: clients::FIELDS, ..Section::new(&["clients"], "Clients") },
    Section { fields: memory::FIELDS, ..Section::new(&["memory"], "Memory") },
    Section { fields: persistence::FIELDS, ..Section::new(&["persistence"], "Persistence") },
    Section {
        fields: &[Field::Lines(&["io_thread_<n>:clients=,reads=,writes="], threads::lines)],
        ..Section::new(&["threads"], "Threads")
    },
    Section { fields: stats::FIELDS, ..Section::new(&["stats"], "Stats") },
    Section { fields: replication::FIELDS, ..Section::new(&["replication"], "Replication") },
    Section {
        by_default: false,
        by_name_only: true,
        fields: active_active::FIELDS,
        ..Section::new(&["region"], "Region")
    },
    Section {
        by_default: false,
        by_name_only: true,
        fields: lossless::FIELDS,
        ..Section::new(&["lossless"], "Lossless")
    },
    Section { fields: cpu::FIELDS, ..Section::new(&["cpu"], "CPU") },
    Section { fields: stats::HOTKEYS_FIELDS, ..Section::new(&["hotkeys"], "Hotkeys") },
    Section {
        fields: &[Field::Lines(&["module:name=,ver=,..."], extensions::list)],
        ..Section::new(&["modules", "module_list"], "Modules")
    },
    Section { by_default: false, fields: tls::FIELDS, ..Section::new(&["tls"], "TLS") },
    Section { by_default: false, fields: tier::FIELDS, ..Section::new(&["tier"], "Tier") },
    Section {
        by_default: false,
        fields: &[Field::Lines(
            &["cmdstat_<command>:calls=,usec=,usec_per_call=,rejected_calls=,failed_calls="],
            counters::commands,
        )],
        ..Section::new(&["commandstats"], "Commandstats")
    },
    Section {
        fields: &[Field::Lines(&["errorstat_<code>:count="], counters::errors)],
        ..Section::new(&["errorstats"], "Errorstats")
    },
    Section {
        by_default: false,
        fields: &[Field::Lines(
            &["latency_percentiles_usec_<command>:p<percentile>=,..."],
            counters::latencies,
        )],
        ..Section::new(&["latencystats"], "Latencystats")
    },
    Section {
        fields: &[
            Field::Always("cluster_enabled", |info| {
                context::flag(info.node.data().slots().is_on() && !info.is_endpoint)
            }),
            Field::When("cluster_placement_rules", |info| {
                let rules = &info.node.data().slots().routes().rules;
                (!rules.is_empty()).then(|| rules.to_string())
            }),
            Field::When("cluster_previous_placement_rules", |info| {
                info.node.data().slots().routes().previous_rules.as_ref().map(ToString::to_string)
            }),
        ],
        ..Section::new(&["cluster"], "Cluster")
    },
    Section {
        fields: &[Field::Lines(&["db<n>:keys=,expires=,avg_ttl=,subexpiry="], keyspace::dbs)],
        ..Section::new(&["keyspace"], "Keyspace")
    },
    Section {
        by_default: false,
        by_name_only: true,
        fields: stats::DEBUG_FIELDS,
        ..Section::new(&["debug"], "Debug")
    },
    Section {
        fields: &[Field::Lines(
            &["db<n>_distrib_<type>_<measure>:<length>=<keys>,..."],
            keysizes::distributions,
        )],
        ..Section::new(&["keysizes"], "Keysizes")
    },
];

fn info(cx: &mut Context<'_>, args: &mut Args<'_>) -> CommandResult {
    cx.keys.release();
    let mut requested = [false; SECTIONS.len()];
    let mut want = |which: &dyn Fn(&Section) -> bool| {
        for (requested, section) in requested.iter_mut().zip(SECTIONS) {
            *requested |= which(section);
        }
    };
    let has_regions = cx.node.services().peering().is_some();
    let is_lossless = cx.node.settings().lossless.get();
    let is_enabled = |section: &Section| {
        has_regions && section.heading == "Region" || is_lossless && section.heading == "Lossless"
    };
    if args.left() == 0 {
        want(&|section| section.by_default || is_enabled(section));
    }
    let mut names = Vec::new();
    while let Some(word) = args.next() {
        names.push(word);
        match word.to_ascii_lowercase().as_slice() {
            b"default" => want(&|section| section.by_default || is_enabled(section)),
            b"all" | b"everything" => want(&|section| !section.by_name_only || is_enabled(section)),
            name => want(&|section| section.names.iter().any(|known| known.as_bytes() == name)),
        }
    }
    let mut context = InfoContext::new(cx.node);
    (context.is_endpoint, context.is_part) =
        (cx.session.info.has(ClientFlag::Endpoint), cx.is_endpoint_part());
    context.scans_keys = names.iter().any(|name| name.eq_ignore_ascii_case(b"keysizes"));
    let spans_shards = cx.session.info.has(ClientFlag::AllShards) && !context.is_part;
    let mut text = String::with_capacity(TEXT_BYTES);
    let mut summed: Vec<&[u8]> = Vec::new();
    for (section, _) in SECTIONS.iter().zip(requested).filter(|(_, requested)| *requested) {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        match section.heading {
            "Replication" if context.is_endpoint => {
                show(&replication::OF_ENDPOINT, &context, &mut text);
            }
            "Keyspace" if spans_shards && !cx.may_block() => {
                return Err(CommandError::spans_shards("info keyspace"));
            }
            "Keyspace" if spans_shards => {
                show(&Section { fields: &[], ..*section }, &context, &mut text);
            }
            _ => show(section, &context, &mut text),
        }
        if spans_shards && cx.may_block() && totals::SECTIONS.contains(&section.heading) {
            summed.push(section.heading.as_bytes());
        }
    }
    extensions::sections(cx.node, &names, &mut text);
    if summed.is_empty() {
        cx.reply.verbatim(*b"txt", text);
    } else {
        let request = args.request();
        summed.insert(0, request.argument(0));
        cx.gather(request, Reach::AllPrimaries, &summed, move |replies| {
            totals::merge(&text, &replies)
        });
    }
    Ok(())
}

fn show(section: &Section, info: &InfoContext<'_>, text: &mut String) {
    // Writing to a string cannot fail.
    let _ = write!(text, "# {}\r\n", section.heading);
    for field in section.fields {
        let (name, value) = match field {
            Field::Always(name, value) | Field::Later(name, value) => (name, Some(value(info))),
            Field::When(name, value) => (name, value(info)),
            Field::Lines(_, write) => {
                write(info, text);
                continue;
            }
        };
        if let Some(value) = value {
            text.push_str(name);
            text.push(':');
            text.push_str(&value);
            text.push_str("\r\n");
        }
    }
}

#[cfg(test)]
mod tests;
