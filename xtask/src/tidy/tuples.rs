//! Rejects tuples that only pack code: `let` statements that bind unrelated values, and tuple parameters.

use super::File;

/// The names of values that form a pair, which one `let` may bind.
const PAIRS: [[&str; 2]; 9] = [
    ["start", "end"],
    ["first", "last"],
    ["min", "max"],
    ["low", "high"],
    ["left", "right"],
    ["from", "to"],
    ["old", "new"],
    ["x", "y"],
    ["longitude", "latitude"],
];

/// Reports each packed `let` statement and each tuple parameter.
pub fn check(files: &[File]) -> Vec<String> {
    let mut findings = Vec::new();
    for file in files {
        let Some(code) = file.masked.as_deref() else { continue };
        let mut report = |at: usize, advice: &str| {
            let line = code[..at].matches('\n').count() + 1;
            findings.push(format!("{}:{line}: {advice}", file.name));
        };
        for (at, rest) in after_keyword(code, "let ") {
            if is_packed_binding(rest) {
                report(at, "bind one value per `let`");
            }
        }
        for (at, rest) in after_keyword(code, "fn ") {
            if parameters(rest).into_iter().any(is_tuple_parameter) {
                report(at, "replace the tuple parameter by separate parameters or a struct");
            }
        }
    }
    findings
}

/// Returns the position of each occurrence of `keyword`, and the code after it.
fn after_keyword<'a>(code: &'a str, keyword: &'a str) -> impl Iterator<Item = (usize, &'a str)> {
    code.match_indices(keyword)
        .filter(|(at, _)| {
            !code[..*at].ends_with(|last: char| last.is_alphanumeric() || last == '_')
        })
        .map(|(at, _)| (at, &code[at + keyword.len()..]))
}

/// Splits the list in parentheses at the start of `code` into its items, and returns them with the code after it.
fn list(code: &str) -> Option<(Vec<&str>, &str)> {
    let code = code.trim_start().strip_prefix('(')?;
    let mut items = Vec::new();
    let mut start = 0;
    let mut depth = 0_usize;
    for (at, character) in code.char_indices() {
        match character {
            ',' | ')' if depth == 0 => {
                items.extend(Some(code[start..at].trim()).filter(|item| !item.is_empty()));
                if character == ')' {
                    return Some((items, code[at + 1..].trim_start()));
                }
                start = at + 1;
            }
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    None
}

/// Returns whether the code after a `let` assigns a tuple expression to a tuple pattern, and is neither a pair nor a swap.
fn is_packed_binding(code: &str) -> bool {
    let Some((patterns, mut rest)) = list(code) else { return false };
    if let Some((_, after_types)) = rest.strip_prefix(':').and_then(list) {
        rest = after_types;
    }
    let Some((values, rest)) = rest.strip_prefix('=').and_then(list) else { return false };
    let names: Vec<&str> = patterns.iter().map(|name| name.trim_start_matches("mut ")).collect();
    let is_pair = PAIRS.iter().any(|pair| *pair == *names);
    let is_swap = values.iter().all(|value| names.contains(value));
    rest.starts_with(';') && values.len() > 1 && !is_pair && !is_swap
}

/// Returns the parameters of the function whose name starts `code`. Commas within `<>` split a parameter, which is harmless.
fn parameters(code: &str) -> Vec<&str> {
    // The bounds of generic parameters can contain parentheses and arrows.
    let mut depth = 0_usize;
    for (at, character) in code.char_indices() {
        match character {
            '<' => depth += 1,
            '>' if !code[..at].ends_with('-') => depth = depth.saturating_sub(1),
            '(' if depth == 0 => return list(&code[at..]).unwrap_or_default().0,
            _ => {}
        }
    }
    Vec::new()
}

fn is_tuple_parameter(parameter: &str) -> bool {
    let is_tuple = |code| list(code).is_some_and(|(items, _)| items.len() > 1);
    parameter.split_once(": ").is_some_and(|(pattern, kind)| is_tuple(pattern) || is_tuple(kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_code_is_reported() {
        for (text, count) in [
            ("let (key, db) = (args.key()?, f(1, 2));", 1),
            ("let (mut key, db): (u8, u8) =\n    (1, 2);", 1),
            ("let (start, mut end) = (0, len);", 0),
            ("let (a, b) = (b, a);", 0),
            ("let (key, db) = split(text);", 0),
            ("let (Some(a), Some(b)) = (x, y) else { return };", 0),
            ("let (a, b) = (x, y).into();", 0),
            ("// let (a, b) = (x, y);", 0),
            ("fn run(&self, (db, key): (u8, &[u8])) {}", 1),
            ("fn run((db, key): &Name) {}", 1),
            ("fn run<F: Fn() -> u8>(f: F, key: (u8, u8)) {}", 1),
            ("fn run(pairs: &[(u8, u8)], map: Map<u8, (u8, u8)>) -> (u8, u8) {}", 0),
            ("fn run(visit: impl Fn(u8, u8), (): ()) {}", 0),
        ] {
            let masked = Some(crate::source::mask(text));
            let file = File { name: "a.rs".into(), text: text.into(), masked };
            assert_eq!(check(&[file]).len(), count, "{text}");
        }
    }
}
