//! Enforces one module style: `name.rs` next to the directory `name/`.
//!
//! Modules that integration tests, benchmarks or fuzz targets share are exempt. They are outside `src/`, where Cargo
//! would build `name.rs` as a target of its own.

use super::File;

/// Reports each `mod.rs` under a `src/` directory.
pub fn check(files: &[File]) -> Vec<String> {
    let finding = |file: &File| {
        let directory = file.name.strip_suffix("/mod.rs")?;
        let is_source = directory.split('/').any(|part| part == "src");
        is_source.then(|| format!("{}: rename it to {directory}.rs", file.name))
    };
    files.iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mod_files_under_src_are_reported() {
        for (name, count) in [
            ("crates/storage/rdb/src/load/mod.rs", 1),
            ("crates/storage/rdb/src/load.rs", 0),
            ("crates/storage/rdb/src/chmod.rs", 0),
            ("crates/storage/rdb/tests/corpus/mod.rs", 0),
        ] {
            let file = File { name: name.into(), text: String::new(), masked: None };
            assert_eq!(check(&[file]).len(), count, "{name}");
        }
    }
}
