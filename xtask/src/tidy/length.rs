//! Limits files to 1,000 lines and functions to 100. Files above 500 lines cause a warning.
//!
//! Tables and generated files are exempt if one of their first 10 lines starts with `//! Table:` or contains
//! `@generated`.

use super::File;
use crate::source;

/// The maximum length of a Rust file.
const FILE_LINES_MAX: usize = 1000;
/// The length of a Rust file above which a warning is printed.
const FILE_LINES_WARN: usize = 500;
/// The maximum length of a function, including its signature and braces.
const FUNCTION_LINES_MAX: usize = 100;
/// The number of leading lines in which an exemption must be declared.
const HEAD_LINES: usize = 10;

/// Reports files that are too long.
pub fn files(files: &[File]) -> Vec<String> {
    longer_than(files, FILE_LINES_MAX)
}

/// Reports files that exceed the warning threshold.
pub fn warnings(files: &[File]) -> Vec<String> {
    longer_than(files, FILE_LINES_WARN)
}

fn longer_than(files: &[File], limit: usize) -> Vec<String> {
    let rust = files.iter().filter(|file| file.masked.is_some() && !excepted(&file.text));
    rust.map(|file| (file, file.text.lines().count()))
        .filter(|(_, lines)| *lines > limit)
        .map(|(file, lines)| format!("{}: {lines} lines", file.name))
        .collect()
}

/// Reports functions that are too long.
pub fn functions(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| !excepted(&file.text)) {
        for function in file.masked.iter().flat_map(|masked| source::functions(masked)) {
            if function.length > FUNCTION_LINES_MAX {
                let source::Function { name, line, length } = function;
                findings.push(format!("{}:{line}: fn {name} has {length} lines", file.name));
            }
        }
    }
    findings
}

fn excepted(text: &str) -> bool {
    text.lines()
        .take(HEAD_LINES)
        .any(|line| line.starts_with("//! Table:") || line.contains("@generated"))
}
