//! Checks file headers, banned words, sleeping tests and the use of `unsafe`.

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
/// The function that tests must not wait with.
const SLEEP: &str = concat!("thread::", "sleep");
/// The crates that may contain `unsafe` code.
const UNSAFE_IN: [&str; 2] = ["crates/foundation/structures/", "crates/server/net/"];

/// Reports Rust files that do not start with `//!`.
pub fn heads(files: &[File]) -> Vec<String> {
    let rust = files.iter().filter(|file| file.masked.is_some());
    rust.filter(|file| !file.text.starts_with("//! "))
        .map(|file| format!("{}: does not begin with `//! `", file.name))
        .collect()
}

/// Reports banned words in any file, and sleeping tests.
pub fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files {
        for (number, line) in file.text.lines().enumerate() {
            let words = UNFINISHED.iter().chain(&MACHINE);
            for word in words.filter(|word| line.contains(**word)) {
                findings.push(format!("{}:{}: `{word}`", file.name, number + 1));
            }
        }
        findings.extend(sleeps(file));
    }
    findings
}

/// Reports the lines on which a test sleeps.
fn sleeps(file: &File) -> Vec<String> {
    let Some(masked) = &file.masked else { return Vec::new() };
    let all_test = file.name.contains("/tests/") || file.name.ends_with("/tests.rs");
    let parts = source::test_parts(masked);
    let places = masked.match_indices(SLEEP).map(|(at, _)| at);
    places
        .filter(|at| all_test || parts.iter().any(|part| part.contains(at)))
        .map(|at| format!("{}:{}: a test sleeps", file.name, line_of(masked, at)))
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
    fn sleeping_is_refused_in_tests_only() {
        let sleep = format!("fn a() {{ {SLEEP}(x); }}");
        assert_eq!(check(&[file("crates/a/src/lib.rs", &sleep)]).len(), 0);
        assert_eq!(check(&[file("crates/a/tests/b.rs", &sleep)]).len(), 1);
        let inside = format!("#[cfg(test)]\nmod tests {{ {sleep} }}");
        assert_eq!(check(&[file("crates/a/src/lib.rs", &inside)]).len(), 1);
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
