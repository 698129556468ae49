//! Finds dependency cycles between the files of a crate. No file in a cycle can be understood without the others.
//!
//! A file depends on another if it names an item that is defined there. Tests are ignored. A re-export (`pub use`) is
//! not a dependency; its users depend on the file that defines the item.

mod paths;

use super::File;
use crate::source;
use paths::{Path, Paths};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of files in a cycle.
const FILES_MAX: usize = 8;

/// The maximum number of re-exports to follow when resolving a path.
const HOPS_MAX: usize = 6;

/// Reports each crate's largest cycle if it is too large, with the dependency that is cheapest to remove.
pub fn check(files: &[File]) -> Vec<String> {
    let mut crates: BTreeMap<&str, BTreeMap<Path, &File>> = BTreeMap::new();
    for file in files {
        if let Some((name, module)) = module_of(&file.name) {
            crates.entry(name).or_default().insert(module, file);
        }
    }
    crates.iter().filter_map(|(name, files)| findings(name, &Crate::read(files))).collect()
}

/// Returns the crate and the module path of a file, or `None` for a test file or a file that is not a module.
fn module_of(name: &str) -> Option<(&str, Path)> {
    let (name, rest) = name.trim_start_matches("crates/").split_once("/src/")?;
    let mut path: Path = rest.strip_suffix(".rs")?.split('/').map(str::to_owned).collect();
    if path.iter().any(|part| part == "tests") {
        return None;
    }
    path.pop_if(|last| ["lib", "main"].contains(&last.as_str()));
    Some((name, path))
}

/// The dependency graph of a crate's files.
struct Crate {
    files: Vec<String>,
    /// The number of references from one file to another.
    uses: BTreeMap<(usize, usize), usize>,
}

impl Crate {
    fn read(files: &BTreeMap<Path, &File>) -> Crate {
        let mut modules: BTreeMap<&Path, Paths> = BTreeMap::new();
        for (module, file) in files {
            let masked = file.masked.as_deref().unwrap_or_default();
            modules.insert(module, Paths::of(&without_tests(masked)));
        }
        let is_of_tests = |module: &Path| {
            (1..=module.len()).any(|len| {
                let parent = modules.get(&module[..len - 1].to_vec());
                parent.is_some_and(|parent| parent.tests.contains(&module[len - 1]))
            })
        };
        let retained: Vec<&Path> =
            modules.keys().copied().filter(|module| !is_of_tests(module)).collect();
        let mut uses = BTreeMap::new();
        for (from, module) in retained.iter().enumerate() {
            for path in &modules[module].used {
                let Some(used) = resolve(&modules, module, path, HOPS_MAX) else { continue };
                let to = retained.binary_search(&&used).ok().filter(|&to| to != from);
                if let Some(to) = to {
                    *uses.entry((from, to)).or_default() += 1;
                }
            }
        }
        Crate { files: retained.iter().map(|module| files[*module].name.clone()).collect(), uses }
    }

    /// Returns the largest strongly connected component of `files`, ignoring the edge `without`.
    fn largest_cycle(&self, files: &[usize], without: Option<(usize, usize)>) -> Vec<usize> {
        let reached_from = |start: usize| {
            let mut seen = BTreeSet::new();
            let mut left = vec![start];
            while let Some(from) = left.pop() {
                for &(_, to) in self.uses.range((from, 0)..(from + 1, 0)).map(|(use_, _)| use_) {
                    if without != Some((from, to)) && files.contains(&to) && seen.insert(to) {
                        left.push(to);
                    }
                }
            }
            seen
        };
        let reached: BTreeMap<usize, _> =
            files.iter().map(|&file| (file, reached_from(file))).collect();
        let cycle_of = |file: &usize| -> Vec<usize> {
            let others = reached[file].iter().copied();
            others.filter(|other| reached[other].contains(file)).collect()
        };
        files.iter().map(cycle_of).max_by_key(Vec::len).unwrap_or_default()
    }
}

/// Returns `masked` without its test-only code.
fn without_tests(masked: &str) -> String {
    let mut code = String::with_capacity(masked.len());
    let mut from = 0;
    for part in source::test_parts(masked) {
        if part.start >= from {
            code.push_str(&masked[from..part.start]);
            from = part.end;
        }
    }
    code + &masked[from..]
}

/// Returns the module that defines the item that `path` names in `module`, or `None` if it is in another crate.
fn resolve(
    modules: &BTreeMap<&Path, Paths>,
    module: &Path,
    path: &[String],
    hops: usize,
) -> Option<Path> {
    let mut at = module.clone();
    let mut rest = path;
    match rest.first()?.as_str() {
        "crate" => (at, rest) = (Path::new(), &rest[1..]),
        "self" | "super" => {}
        first => {
            at.push(first.to_owned());
            modules.get(&at)?;
            at.pop();
        }
    }
    while let Some((first, behind)) = rest.split_first() {
        match first.as_str() {
            "self" => {}
            "super" => drop(at.pop()),
            name => {
                at.push(name.to_owned());
                if !modules.contains_key(&at) {
                    at.pop();
                    break;
                }
            }
        }
        rest = behind;
    }
    let reexports = rest.first().and_then(|name| modules.get(&at)?.reexports.get(name));
    let elsewhere = reexports.filter(|_| hops > 0);
    elsewhere.and_then(|path| resolve(modules, &at, path, hops - 1)).or(Some(at))
}

fn findings(name: &str, graph: &Crate) -> Option<String> {
    let all: Vec<usize> = (0..graph.files.len()).collect();
    let cycle = graph.largest_cycle(&all, None);
    if cycle.len() <= FILES_MAX {
        return None;
    }
    let short = |&file: &usize| {
        let name = graph.files[file].as_str();
        name.split_once("/src/").map_or(name, |(_, name)| name)
    };
    let names: Vec<&str> = cycle.iter().map(short).collect();
    let within =
        graph.uses.iter().filter(|((from, to), _)| cycle.contains(from) && cycle.contains(to));
    // Find the edge that shrinks the cycle with the fewest changes.
    let cheapest = within
        .map(|(&use_, &places)| (graph.largest_cycle(&cycle, Some(use_)).len(), places, use_))
        .min_by_key(|&(left, places, _)| (left == cycle.len(), places, left));
    let advice = cheapest.map_or_else(String::new, |(left, places, (from, to))| {
        let (from, to) = (short(&from), short(&to));
        format!("; cheapest to remove: {from} -> {to} ({places} x), which leaves {left}")
    });
    let len = cycle.len();
    let names = names.join(" ");
    Some(format!(
        "{name}: {len} files form a dependency cycle, the limit is {FILES_MAX}: {names}{advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, text: &str) -> File {
        let name = format!("crates/one/src/{name}.rs");
        let text = text.to_owned();
        File { masked: Some(source::mask(&text)), name, text }
    }

    /// Returns `len` files that depend on each other in a ring.
    fn ring(len: usize) -> Vec<File> {
        let next = |at: usize| (at + 1) % len;
        (0..len)
            .map(|at| file(&format!("f{at}"), &format!("use crate::f{}::X;", next(at))))
            .collect()
    }

    #[test]
    fn a_large_cycle_is_reported_with_its_cheapest_edge() {
        assert!(check(&ring(FILES_MAX)).is_empty());
        let mut files = ring(FILES_MAX + 1);
        files[3] = file("f3", "use crate::f4::{X, Y};");
        files.push(file("lib", "pub use f0::X;"));
        files.push(file("user", "use crate::X;"));
        let found = check(&files);
        let [text] = found.as_slice() else { panic!("{found:?}") };
        assert!(
            text.starts_with("one: 9 files form a dependency cycle, the limit is 8: f0.rs f1.rs")
        );
        assert!(text.ends_with("; cheapest to remove: f0.rs -> f1.rs (1 x), which leaves 0"));
    }

    #[test]
    fn reexports_resolve_to_the_defining_file() {
        let mut files = ring(FILES_MAX + 1);
        files[0] = file("f0", "use crate::all::X;");
        files.push(file("all", "pub use super::f1::X;"));
        assert_eq!(check(&files).len(), 1);
        files.pop();
        files.push(file("all", "pub struct X;"));
        assert!(check(&files).is_empty());
    }

    #[test]
    fn test_code_is_ignored() {
        for part in ["#[cfg(test)]\nmod tests { use crate::f1::X; }", "#[cfg(test)] mod aside;"] {
            let mut files = ring(FILES_MAX + 1);
            files[0] = file("f0", part);
            files.push(file("f0/aside", "use crate::f1::X; use super::*;"));
            assert!(check(&files).is_empty(), "{part}");
        }
    }
}
