//! Extracts the paths by which a file refers to its own crate: `use` declarations and paths in the code.
//!
//! This is not a full parser. Macros are not expanded, and inline modules (`mod x { }`) are treated as part of the
//! file. A path in the code counts only if it starts with `crate`, `self` or `super`, so a call to a submodule such as
//! `part::f()` does not.

use std::collections::BTreeMap;

/// The segments of a path as written.
pub type Path = Vec<String>;

/// The paths of one file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Paths {
    /// The paths that the file uses, once per occurrence.
    pub used: Vec<Path>,
    /// The file's re-exports (`pub use`), by name.
    pub reexports: BTreeMap<String, Path>,
    /// The file's test-only submodules.
    pub tests: Vec<String>,
}

impl Paths {
    /// Extracts the paths of `code`, from which comments, literals and tests have been removed.
    pub fn of(code: &str) -> Paths {
        let words = words(code);
        let mut paths = Paths::default();
        let mut at = 0;
        while let Some(&word) = words.get(at) {
            let rest = &words[at..];
            if let ["#", "[", "cfg", "(", "test", ")", "]", "mod", name, ";", ..] = rest {
                paths.tests.push((*name).to_owned());
                at += 10;
            } else if word == "use" {
                let len = rest.iter().position(|&word| word == ";").unwrap_or(rest.len());
                let named = tree(&rest[1..len]);
                if is_public(&words[..at]) {
                    paths.reexports.extend(named);
                } else {
                    paths.used.extend(named.into_iter().map(|(_, path)| path));
                }
                at += len;
            } else {
                let path = path(rest);
                at += (2 * path.len()).max(2) - 1;
                if path.len() > 1 && ["crate", "self", "super"].contains(&word) {
                    paths.used.push(path);
                }
            }
        }
        paths
    }
}

/// Splits `code` into identifiers and punctuation. `::` is one token.
fn words(code: &str) -> Vec<&str> {
    let is_part = |c: char| c.is_alphanumeric() || c == '_';
    let mut words = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let len = match rest.find(|c| !is_part(c)) {
            None => rest.len(),
            Some(0) if rest.starts_with("::") => 2,
            Some(0) => first.len_utf8(),
            Some(len) => len,
        };
        let (word, behind) = rest.split_at(len);
        words.push(word);
        rest = behind.trim_start();
    }
    words
}

/// Returns whether `before` ends with `pub` or `pub(...)`.
fn is_public(before: &[&str]) -> bool {
    let before = match before {
        [before @ .., ")"] => {
            let open = before.iter().rposition(|&word| word == "(").unwrap_or(0);
            &before[..open]
        }
        before => before,
    };
    before.last() == Some(&"pub")
}

/// Returns the longest path at the start of `words`.
fn path(words: &[&str]) -> Path {
    let is_name = |word: &str| word.starts_with(|c: char| c.is_alphabetic() || c == '_');
    let mut path = Path::new();
    for pair in words.chunks(2) {
        if !is_name(pair[0]) {
            break;
        }
        path.push(pair[0].to_owned());
        if pair.get(1) != Some(&"::") {
            break;
        }
    }
    path
}

/// Flattens a `use` tree into paths, each with the name that it binds.
fn tree(words: &[&str]) -> Vec<(String, Path)> {
    let mut found = Vec::new();
    let mut bases = vec![Path::new()];
    let mut path = Path::new();
    let mut words = words.iter().chain([&","]);
    let mut name = None;
    while let Some(&word) = words.next() {
        match word {
            "::" => {}
            "{" => bases.push(path.clone()),
            "as" => name = words.next().map(|&name| name.to_owned()),
            "," | "}" => {
                let base_len = bases.last().map_or(0, Vec::len);
                if path.len() > base_len {
                    let own = path.last().cloned().unwrap_or_default();
                    found.push((name.take().unwrap_or(own), path));
                }
                if word == "}" {
                    bases.pop();
                }
                path = bases.last().cloned().unwrap_or_default();
            }
            word => path.push(word.to_owned()),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(code: &str) -> Vec<String> {
        Paths::of(code).used.iter().map(|path| path.join("::")).collect()
    }

    #[test]
    fn use_trees_are_flattened() {
        for (code, expected) in [
            ("use crate::a;", vec!["crate::a"]),
            ("use crate::{a::{B, c::D}, e};", vec!["crate::a::B", "crate::a::c::D", "crate::e"]),
            ("use super::{self, a as b,};", vec!["super::self", "super::a"]),
            ("use super::*; fn f() { crate::a::b(x); }", vec!["super::*", "crate::a::b"]),
            ("fn f(x: self::B) -> u8 { a::b(x.y::<u8>()) }", vec!["self::B"]),
        ] {
            assert_eq!(used(code), expected, "{code}");
        }
    }

    #[test]
    fn reexports_do_not_count_as_uses() {
        let paths = Paths::of("pub use a::{B, c as D}; pub(crate) use e::F; #[cfg(test)] mod g;");
        let names: Vec<_> = paths.reexports.keys().map(String::as_str).collect();
        assert_eq!(names, ["B", "D", "F"]);
        assert_eq!(paths.tests, ["g"]);
        assert!(paths.used.is_empty(), "{paths:?}");
    }
}
