//! Checks that the packaged configuration files document the actual defaults.

use sentinel::{Config, Line};

/// Parses the commented-out `sentinel` directives that `is_selected` selects, and `monitor`, which has no default.
fn parse_directives(file: &str, is_selected: impl Fn(&str) -> bool) -> Config {
    let lines = file.lines().filter_map(|line| line.strip_prefix("#sentinel "));
    let lines: Vec<Line> = lines
        .filter(|line| line.starts_with("monitor ") || is_selected(line))
        .map(|line| {
            let words = format!("sentinel {line}").replace("\"\"", "");
            words.split(' ').map(|word| word.as_bytes().to_vec()).collect()
        })
        .collect();
    Config::parse(&lines).expect("lines that a sentinel takes")
}

#[test]
fn each_setting_of_the_sentinel_is_at_its_default() {
    let file = include_str!("../../../packaging/sentinel.conf");
    let all = parse_directives(file, |_| true);
    assert_eq!(all.groups.len(), 1);
    assert_eq!(all, parse_directives(file, |_| false));
    assert!(file.lines().all(|line| line.is_empty() || line.starts_with('#')));
}
