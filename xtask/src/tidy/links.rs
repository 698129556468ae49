//! Checks that relative links in Markdown files point to existing files and headings.
//!
//! This is a scanner, not a Markdown parser. It finds inline links, images and reference definitions outside fenced code
//! blocks and code spans. Anchors are derived from `#` headings as on GitHub. Links with a URL scheme are not checked.

use super::File;
use harness::workspace;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Reports links to missing files and anchors.
pub fn check(files: &[File]) -> Vec<String> {
    let root = workspace::root();
    find_broken(files, |path| root.join(path).exists())
}

fn find_broken(files: &[File], exists: impl Fn(&str) -> bool) -> Vec<String> {
    let is_markdown = |file: &&File| Path::new(&file.name).extension().is_some_and(|e| e == "md");
    let pages = files.iter().filter(is_markdown);
    let pages: Vec<_> = pages.map(|file| (file.name.as_str(), mask_fences(&file.text))).collect();
    let anchors: BTreeMap<_, _> = pages.iter().map(|(name, text)| (*name, anchors(text))).collect();
    let mut findings = Vec::new();
    for (name, text) in &pages {
        for (line, link) in links(text) {
            let (path, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let Some(target) = resolve(name, path).filter(|target| exists(target)) else {
                findings.push(format!("{name}:{line}: {link}: no such file"));
                continue;
            };
            let known = anchors.get(target.as_str());
            if !anchor.is_empty() && known.is_some_and(|known| !known.contains(anchor)) {
                findings.push(format!("{name}:{line}: {link}: no such heading"));
            }
        }
    }
    findings
}

/// Returns the target of a link in `page` relative to the repository root, or `None` if it is outside the repository.
fn resolve(page: &str, path: &str) -> Option<String> {
    if path.is_empty() {
        return Some(page.to_owned());
    }
    let mut parts: Vec<&str> = page.split('/').collect();
    parts.truncate(if path.starts_with('/') { 0 } else { parts.len() - 1 });
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop()?;
        } else {
            parts.push(part);
        }
    }
    Some(parts.join("/").replace("%20", " "))
}

/// Replaces the lines of fenced code blocks with empty lines.
fn mask_fences(text: &str) -> String {
    let mut masked = String::with_capacity(text.len());
    let mut open: Option<&str> = None;
    for line in text.lines() {
        let trimmed = line.trim();
        let info = trimmed.trim_start_matches(['`', '~']);
        let fence = &trimmed[..trimmed.len() - info.len()];
        match open {
            Some(opening) if fence.starts_with(opening) && info.is_empty() => open = None,
            Some(_) => {}
            None if fence.len() >= 3 && !info.contains('`') => open = Some(fence),
            None => masked.push_str(line),
        }
        masked.push('\n');
    }
    masked
}

/// Removes the code spans from a paragraph, except for their line breaks.
fn mask_spans(paragraph: &str) -> String {
    let mut masked = String::new();
    let mut rest = paragraph;
    while let Some(start) = rest.find('`') {
        masked.push_str(&rest[..start]);
        let after = rest[start..].trim_start_matches('`');
        let delimiter = &rest[start..rest.len() - after.len()];
        // Backticks without a closing delimiter are literal text.
        let (code, tail) = after.split_once(delimiter).unwrap_or(("", after));
        masked.extend(code.matches('\n'));
        rest = tail;
    }
    masked + rest
}

/// Returns the relative links in `text` with their 1-based line numbers.
fn links(text: &str) -> Vec<(usize, String)> {
    let masked: String = text.split_inclusive("\n\n").map(mask_spans).collect();
    let mut links = Vec::new();
    for (line, number) in masked.lines().zip(1..) {
        let inline = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        let definition = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        let definition = definition.filter(|(label, _)| !label.starts_with('^'));
        let definition = definition.and_then(|(_, rest)| rest.strip_prefix(':'));
        // A title can follow the target.
        let targets = inline.chain(definition).filter_map(|rest| rest.split_whitespace().next());
        let targets = targets.map(|target| target.trim_matches(['<', '>']));
        links.extend(targets.filter(|t| !is_external(t)).map(|t| (number, t.to_owned())));
    }
    links
}

fn is_external(target: &str) -> bool {
    target.starts_with("//") || target.split(['/', '#']).next().is_some_and(|t| t.contains(':'))
}

/// Returns the anchors of the headings in `text`. Repeated headings get the suffixes `-1`, `-2` and so on.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in text.lines().filter(|line| line.starts_with('#')) {
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let slug = slug(heading);
        let mut anchor = slug.clone();
        let mut repeats = 0;
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// Converts a heading to lowercase, removes link targets and punctuation, and replaces spaces with hyphens.
fn slug(heading: &str) -> String {
    let mut parts = heading.trim().split("](");
    let mut text = parts.next().unwrap_or_default().to_owned();
    text.extend(parts.map(|part| part.split_once(')').map_or(part, |(_, rest)| rest)));
    text.retain(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    text.to_lowercase().replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_links(text: &str, expected: &[(usize, &str)]) {
        let found = links(&mask_fences(text));
        let found: Vec<_> = found.iter().map(|(line, link)| (*line, link.as_str())).collect();
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn relative_links_are_found() {
        check_links("[a](a.md), ![b](b.png \"B\")", &[(1, "a.md"), (1, "b.png")]);
        check_links("[`a`\nb](../a.md#x)\n\n[c]: <c.md>", &[(2, "../a.md#x"), (4, "c.md")]);
        check_links("[a](https://a.example/b) [b](mailto:b@a.example)\n[^1]: Note", &[]);
    }

    #[test]
    fn code_is_ignored() {
        check_links("`a[0](x)` ``b`[0](y)`` `c\n[0](z)` [d](d.md)", &[(2, "d.md")]);
        check_links("````md\n```\n[a](a.md)\n```\n````\n[b](b.md)", &[(6, "b.md")]);
        check_links("a ` b\n\n[c](c.md) `d`", &[(3, "c.md")]);
    }

    #[test]
    fn anchors_match_those_of_github() {
        let text = "# Set `a_b-c`, then: go!\n## X\n## X\n```\n# code\n```\n#no\n## [A](a.md) & B";
        let found: Vec<_> = anchors(&mask_fences(text)).into_iter().collect();
        assert_eq!(found, ["a--b", "set-a_b-c-then-go", "x", "x-1"]);
    }

    #[test]
    fn missing_files_and_headings_are_reported() {
        let file =
            |name: &str, text: &str| File { name: name.into(), text: text.into(), masked: None };
        let page = "# A\n[](#a) [](../b.md#b) [](/b.md) [](./) [](../c.rs#L1)\n\
                    [](b.md) [](../b.md#a) [](../../b.md)";
        let files = [file("docs/a.md", page), file("b.md", "# B"), file("c.rs", "[](x)")];
        let exists = |path: &str| path == "docs" || files.iter().any(|file| file.name == path);
        let expected = [
            "docs/a.md:3: b.md: no such file",
            "docs/a.md:3: ../b.md#a: no such heading",
            "docs/a.md:3: ../../b.md: no such file",
        ];
        assert_eq!(find_broken(&files, exists), expected);
    }
}
