//! The rules for job queues and other frameworks that send transactions or scripts with several keys.

use crate::Rules;
use std::fmt::Write;

/// The keys of one framework.
struct Preset {
    /// The name, which is also the tag.
    name: &'static str,
    /// The expression for the keys that must share a slot.
    shared: &'static str,
    /// A rule for keys that need a slot only with a few others.
    captured: Option<&'static str>,
}

const PRESETS: [Preset; 7] = [
    Preset { name: "arq", shared: "arq:", captured: None },
    // A flow adds jobs to several queues in one transaction.
    Preset { name: "bullmq", shared: "bull:", captured: None },
    Preset {
        name: "celery",
        // A queue has one list per priority. The queues for remote control and events have generated names.
        shared: r"(?:celery|.*\.celery\.pidbox)(?:\x06\x16|$)|celeryev\.|unacked(?:_index|_mutex)?$|_kombu\.",
        // The keys of a chord. The results of tasks are spread over all shards.
        captured: Some(r"celery-taskset-meta-(?<tag>[^.]+)"),
    },
    Preset { name: "channels", shared: "asgi", captured: None },
    Preset { name: "dramatiq", shared: "dramatiq(?::|$)", captured: None },
    Preset { name: "rq", shared: "rq:", captured: None },
    Preset {
        name: "sidekiq",
        // The keys of a process start with its host name, its ID and a random number.
        shared: r"queue:|stat:|(?:queues|schedule|retry|dead|processes)$|[^:]+:\d+:[0-9a-f]{12}(?::work|-signals|$)",
        captured: None,
    },
];

/// Iterates over the names of the presets.
pub fn names() -> impl Iterator<Item = &'static str> {
    PRESETS.iter().map(|preset| preset.name)
}

/// Iterates over the presets, each with its name.
pub fn all() -> impl Iterator<Item = (&'static str, &'static Rules)> {
    static COMPILED: std::sync::LazyLock<[Rules; PRESETS.len()]> = std::sync::LazyLock::new(|| {
        PRESETS.map(|preset| Rules::parse(preset.name).unwrap_or_default())
    });
    names().zip(&*COMPILED)
}

/// Returns the rules of the preset that `word` names, or else `word` itself. `NAME=PREFIX,...` adds the keys with those prefixes.
pub(crate) fn expand(word: &str) -> Vec<String> {
    let (name, prefixes) = word.split_once('=').unwrap_or((word, ""));
    let Some(preset) = PRESETS.iter().find(|preset| preset.name.eq_ignore_ascii_case(name)) else {
        return vec![word.to_owned()];
    };
    let mut rules = vec![format!("{{{}}}{}", preset.name, preset.shared)];
    rules.extend(preset.captured.map(str::to_owned));
    // `queue*` means the same as `queue`.
    let prefixes = prefixes.split(',').map(|prefix| prefix.trim_end_matches('*'));
    let prefixes: Vec<String> = prefixes.filter(|prefix| !prefix.is_empty()).map(escape).collect();
    if !prefixes.is_empty() {
        rules.push(format!("{{{}}}{}", preset.name, prefixes.join("|")));
    }
    rules
}

/// Returns the expression that matches `text` literally.
pub fn escape(text: &str) -> String {
    let mut expression = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"_-:/@".contains(&byte) {
            expression.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(expression, r"\x{byte:02X}");
        }
    }
    expression
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys are those that the frameworks create with their default settings.
    #[test]
    fn a_preset_has_the_keys_of_its_framework_only() {
        let presets: Vec<_> = all().collect();
        for (key, expected) in [
            ("arq:in-progress:1f", Some("arq")),
            ("bull:mail:wait", Some("bullmq")),
            ("celery", Some("celery")),
            ("celery\x06\x163", Some("celery")),
            ("celery@web1.celery.pidbox", Some("celery")),
            ("5c0e.reply.celery.pidbox\x06\x169", Some("celery")),
            ("unacked_index", Some("celery")),
            ("_kombu.binding.celery", Some("celery")),
            ("celery-task-meta-5c0e", None),
            ("asgi:group:chat", Some("channels")),
            ("dramatiq", Some("dramatiq")),
            ("dramatiq:default.msgs", Some("dramatiq")),
            ("rq:job:5c0e", Some("rq")),
            ("queue:default", Some("sidekiq")),
            ("web1:4242:0123456789ab:workers", Some("sidekiq")),
            ("retrying", None),
            ("user:1000", None),
        ] {
            let matching = presets.iter().filter(|(_, rules)| rules.tag(key.as_bytes()).is_some());
            let names: Vec<&str> = matching.map(|(name, _)| *name).collect();
            assert_eq!(names, Vec::from_iter(expected), "{key:?}");
        }
    }

    #[test]
    fn prefixes_join_the_slot_of_a_preset() {
        let rules = Rules::parse("Celery=high*,a.b celery").unwrap();
        for (key, expected) in [
            ("high\x06\x166", Some("celery")),
            ("a.b", Some("celery")),
            ("axb", None),
            ("celery-taskset-meta-5c0e.j", Some("5c0e")),
        ] {
            assert_eq!(rules.tag(key.as_bytes()), expected.map(str::as_bytes), "{key:?}");
        }
    }
}
