//! Checks file headers, banned words, tests that sleep or spin, thread starts, and the use of `unsafe`.

use super::File;
use crate::source;

/// Markers of unfinished work. They are split so that this file does not contain them.
const UNFINISHED: [&str; 5] = [
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("to", "do!("),
    concat!("unimple", "mented!("),
    concat!("#[ig", "nore"),
];
/// Host-specific paths, and registry addresses in lock files.
const MACHINE: [&str; 4] = [
    concat!("/wo", "rk/"),
    concat!("/ro", "ot/"),
    concat!("/ho", "me/"),
    concat!("\"resol", "ved\": \""),
];
/// The functions that tests must not wait with.
const WAITS: [&str; 6] = [
    "thread::sleep",
    "time::sleep",
    "wait::pause",
    "park_timeout",
    "thread::yield_now",
    "spin_loop",
];
/// Calls that make a loop with an empty body a busy wait: they read a clock or an atomic, or send a request.
const PROBES: [&str; 6] = ["clock::", ".load(", ".is_finished(", ".try_", ".call(", "ask("];
/// The code that may start threads without `base::thread`, in addition to tests.
const THREADS_IN: [&str; 5] =
    ["base/src/thread.rs", "crates/testing/", "/examples/", "/benches/", "xtask/"];
/// The crates and files that may contain `unsafe` code.
const UNSAFE_IN: [&str; 3] =
    ["crates/foundation/structures/", "crates/server/net/", "crates/server/scripting/src/heap.rs"];

/// Reports Rust files that do not start with `//!`.
pub fn heads(files: &[File]) -> Vec<String> {
    let rust = files.iter().filter(|file| file.masked.is_some());
    rust.filter(|file| !file.text.starts_with("//! "))
        .map(|file| format!("{}: does not begin with `//! `", file.name))
        .collect()
}

/// Reports code blocks in doc comments that are not marked as `text`. The crates disable doctests, so none would run.
pub fn doctests(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.masked.is_some()) {
        let lines = file.text.lines().map(str::trim).zip(1..);
        let fences =
            lines.filter(|(line, _)| line.starts_with("/// ```") || line.starts_with("//! ```"));
        for (_, number) in fences.step_by(2).filter(|(line, _)| !line.ends_with("text")) {
            findings
                .push(format!("{}:{number}: doctests do not run; write a unit test", file.name));
        }
    }
    findings
}

/// Reports banned words in any file, tests that sleep or spin, and threads without a panic policy.
pub fn check(files: &[File]) -> Vec<String> {
    let test_modules: Vec<String> = files.iter().flat_map(test_modules).collect();
    let mut findings = Vec::new();
    for file in files {
        for (number, line) in file.text.lines().enumerate() {
            let words = UNFINISHED.iter().chain(&MACHINE);
            for word in words.filter(|word| line.contains(**word)) {
                findings.push(format!("{}:{}: `{word}`", file.name, number + 1));
            }
        }
        findings.extend(waits(file, &test_modules));
        findings.extend(thread_starts(file, &test_modules));
    }
    findings
}

/// Returns the paths, without an extension, of the modules that `file` declares only for tests.
fn test_modules(file: &File) -> Vec<String> {
    let mut suffixes = ["/lib.rs", "/main.rs", "/mod.rs", ".rs"].into_iter();
    let directory = suffixes.find_map(|suffix| file.name.strip_suffix(suffix));
    let items = file.masked.as_deref().unwrap_or_default().split("#[cfg(test)]\n").skip(1);
    let path = |item: &str| {
        let (_, name) = item.lines().next()?.strip_suffix(';')?.split_once("mod ")?;
        Some(format!("{}/{name}", directory?))
    };
    items.filter_map(path).collect()
}

fn is_test_file(file: &File, test_modules: &[String]) -> bool {
    let is_within = |module: &String| {
        file.name.strip_prefix(module).is_some_and(|rest| rest.starts_with(['/', '.']))
    };
    file.name.contains("/tests/") || test_modules.iter().any(is_within)
}

/// Reports the lines on which production code starts a thread with the standard library.
fn thread_starts(file: &File, test_modules: &[String]) -> Vec<String> {
    let is_exempt =
        is_test_file(file, test_modules) || THREADS_IN.iter().any(|part| file.name.contains(part));
    let Some(masked) = file.masked.as_ref().filter(|_| !is_exempt) else { return Vec::new() };
    let is_standard = |&(at, call): &(usize, &str)| {
        let rest = masked[at + call.len()..].trim_start();
        let statement = rest.split(';').next().unwrap_or_default();
        match call {
            "thread::spawn(" => !statement.contains("OnPanic::"),
            "std::thread::{" => statement.contains("Builder") || statement.contains("spawn"),
            ".spawn(" => {
                masked[..at].trim_end().ends_with("scope")
                    || rest.starts_with('|')
                    || rest.starts_with("move |")
            }
            _ => true,
        }
    };
    let parts = source::test_parts(masked);
    ["thread::spawn(", "std::thread::{", ".spawn(", "std::thread::spawn;", "thread::Builder"]
        .into_iter()
        .flat_map(|call| masked.match_indices(call))
        .filter(is_standard)
        .filter(|(at, _)| !parts.iter().any(|part| part.contains(at)))
        .map(|(at, _)| {
            format!("{}:{}: start threads with `base::thread`", file.name, line_of(masked, at))
        })
        .collect()
}

/// Reports the lines on which a test sleeps or spins.
fn waits(file: &File, test_modules: &[String]) -> Vec<String> {
    // Under loom, yielding is how a model lets the checker schedule another thread.
    let Some(masked) = file.masked.as_ref().filter(|text| !text.contains("loom::")) else {
        return Vec::new();
    };
    let all_test = is_test_file(file, test_modules);
    let parts = source::test_parts(masked);
    let is_busy = |(at, _): &(usize, &str)| {
        let (condition, body) = masked[*at..].split_once('{').unwrap_or_default();
        body.trim_start().starts_with('}') && PROBES.iter().any(|call| condition.contains(call))
    };
    let calls = WAITS.iter().flat_map(|name| masked.match_indices(name));
    calls
        .chain(masked.match_indices("while ").filter(is_busy))
        .filter(|(at, _)| all_test || parts.iter().any(|part| part.contains(at)))
        .map(|(at, _)| line_of(masked, at))
        .map(|line| format!("{}:{line}: a test sleeps or spins; use `base::poll`", file.name))
        .collect()
}

/// Reports `unsafe` outside the permitted crates.
pub fn unsafe_code(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| !UNSAFE_IN.iter().any(|c| file.name.starts_with(c))) {
        let Some(masked) = &file.masked else { continue };
        for word in ["unsafe ", "allow(unsafe_code"] {
            let places = masked.match_indices(word);
            let lines = places.map(|(at, _)| line_of(masked, at));
            findings.extend(lines.map(|line| format!("{}:{line}: `{word}`", file.name)));
        }
    }
    findings
}

fn line_of(text: &str, at: usize) -> usize {
    1 + text[..at].matches('\n').count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, text: &str) -> File {
        File { name: name.into(), text: text.into(), masked: Some(source::mask(text)) }
    }

    #[test]
    fn a_doc_comment_may_have_diagrams_but_no_doctest() {
        for (language, count) in [("text", 0), ("rust", 1), ("", 1)] {
            let text = format!("/// ```{language}\n/// a\n/// ```\n");
            assert_eq!(doctests(&[file("a.rs", &text)]).len(), count, "{language}");
        }
    }

    #[test]
    fn tests_may_poll_but_not_sleep_or_spin() {
        for (statement, findings) in [
            ("thread::sleep(x);", 1),
            ("thread::park_timeout(x);", 1),
            ("while !done() { std::thread::yield_now(); }", 1),
            ("while !done() { hint::spin_loop(); }", 1),
            ("while clock::unix() < end {}", 1),
            ("while !done.load(order) {}", 1),
            ("while reader.next().is_some() {}", 0),
            ("poll::until(|| done.load(order));", 0),
        ] {
            let code = format!("fn a() {{ {statement} }}");
            let count = |root: &str, name, text| {
                check(&[file("a/src/lib.rs", root), file(name, text)]).len()
            };
            let inline = format!("#[cfg(test)]\nmod b {{ {code} }}");
            let declared = "#[cfg(test)]\nmod b;";
            assert_eq!(count(declared, "a/src/bc.rs", &code), 0, "{statement}");
            assert_eq!(count(declared, "a/src/b.rs", &code), findings, "{statement}");
            assert_eq!(count("", "a/tests/b.rs", &code), findings, "{statement}");
            assert_eq!(count("", "a/src/c.rs", &inline), findings, "{statement}");
        }
    }

    #[test]
    fn production_threads_need_a_panic_policy() {
        for (code, findings) in [
            ("thread::spawn(run);", 1),
            ("thread::Builder::new().spawn(run);", 1),
            ("use std::thread::{Builder, Thread};", 1),
            ("scope.spawn(run);", 1),
            ("threads.spawn(move || run());", 1),
            ("thread::spawn(name, OnPanic::ExitThread, run);", 0),
            ("command.spawn();", 0),
        ] {
            assert_eq!(check(&[file("a/src/b.rs", code)]).len(), findings, "{code}");
            assert_eq!(check(&[file("a/tests/b.rs", code)]).len(), 0, "{code}");
        }
    }

    #[test]
    fn unfinished_work_and_machine_paths_are_refused() {
        for word in UNFINISHED.iter().chain(&MACHINE) {
            assert_eq!(check(&[file("a.rs", &format!("//! x {word}"))]).len(), 1, "{word}");
        }
        assert_eq!(heads(&[file("a.rs", "// x")]).len(), 1);
        assert_eq!(unsafe_code(&[file("crates/a/src/lib.rs", "unsafe { }")]).len(), 1);
        assert_eq!(unsafe_code(&[file("crates/server/net/src/lib.rs", "unsafe { }")]).len(), 0);
    }
}
