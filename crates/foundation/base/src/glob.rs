//! Redis glob patterns, as used by KEYS, SCAN MATCH, PSUBSCRIBE, CONFIG GET and ACL key patterns.
//!
//! | Pattern | Matches |
//! |---|---|
//! | `*` | Zero or more bytes. However, an empty text matches only an empty pattern. |
//! | `?` | One byte. |
//! | `[ab]`, `[a-c]`, `[^a]` | One byte of a class. An unclosed class extends to the end of the pattern. |
//! | `\x` | A literal `x`. A trailing `\` matches itself. |
//!
//! Inside a class, `\` escapes the next byte, the ends of a reversed range are swapped, bytes compare as signed numbers
//! (as on the platforms that Redis is usually built for), and `[a-]` is the range from `a` to `]`.
//!
//! Every element except `*` consumes exactly one byte, so after a mismatch it is enough to retry from the last `*`, one
//! byte later in the text. This limits matching to `pattern * text` steps regardless of the number of stars. The
//! recursion in the Redis matcher caused CVE-2022-36021 and CVE-2024-31228.
//!
//! Source: Redis documentation, KEYS; behavior observed with Redis 7.0.15.

/// Maximum number of stars in a match. A pattern that needs more matches nothing, as in Redis.
const STARS_MAX: usize = 1000;

/// Returns whether `text` contains `*`, `?` or `[`.
pub fn is_pattern(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, b'*' | b'?' | b'['))
}

/// The position at which to resume after a mismatch: after the last `*`, one byte later in the text.
#[derive(Clone, Copy)]
struct Retry<'a> {
    pattern: &'a [u8],
    text: &'a [u8],
}

/// Returns whether all of `text` matches `pattern`. With `nocase`, ASCII letters match regardless of case.
///
/// Runs in O(pattern * text) time, without allocation or recursion.
pub fn matches(pattern: &[u8], text: &[u8], nocase: bool) -> bool {
    if text.is_empty() {
        return pattern.is_empty();
    }
    let mut pattern = pattern;
    let mut text = text;
    let mut retry: Option<Retry<'_>> = None;
    let mut stars = 0;
    loop {
        if let [b'*', rest @ ..] = pattern {
            if rest.is_empty() {
                return true;
            }
            // Consecutive stars count as one.
            stars += usize::from(rest.first() != Some(&b'*'));
            if stars > STARS_MAX {
                return false;
            }
            pattern = rest;
            retry = Some(Retry { pattern, text });
            continue;
        }
        let step = match text.split_first() {
            None if pattern.is_empty() => return true,
            // Only a star can match empty text, and the next element is not a star. A retry would have even less text.
            None => return false,
            Some((&byte, text_rest)) => {
                take_one(pattern, byte, nocase).map(|pattern_rest| (pattern_rest, text_rest))
            }
        };
        (pattern, text) = match (step, retry) {
            (Some(next), _) => next,
            (None, None) => return false,
            (None, Some(Retry { pattern, text })) => {
                let Some((_, later)) = text.split_first() else { return false };
                retry = Some(Retry { pattern, text: later });
                (pattern, later)
            }
        };
    }
}

/// Returns whether `pattern` matches every non-empty text that starts with `prefix`, because it matches the prefix and its
/// last element is a star.
pub fn covers_prefix(pattern: &[u8], prefix: &[u8]) -> bool {
    let mut rest = pattern;
    loop {
        rest = match rest {
            [] => return false,
            [b'*'] if prefix.is_empty() => return pattern.iter().all(|byte| *byte == b'*'),
            [b'*'] => return matches(pattern, prefix, false),
            [b'[', class @ ..] => take_class(class, 0, false).1,
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}

/// Matches `byte` against the first element of `pattern`, which is not `*`. Returns the rest of the pattern on a match.
fn take_one(pattern: &[u8], byte: u8, nocase: bool) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', class @ ..] => {
            let (found, rest) = take_class(class, byte, nocase);
            found.then_some(rest)
        }
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => {
            same(*literal, byte, nocase).then_some(rest)
        }
    }
}

/// Returns whether `byte` is in the class that starts after `[`, and the pattern after the class.
fn take_class(class: &[u8], byte: u8, nocase: bool) -> (bool, &[u8]) {
    let (negated, mut class) = match class {
        [b'^', rest @ ..] => (true, rest),
        _ => (false, class),
    };
    let mut found = false;
    loop {
        class = match class {
            [] => return (found != negated, class),
            [b'\\', literal, rest @ ..] => {
                found |= *literal == byte;
                rest
            }
            [b']', rest @ ..] => return (found != negated, rest),
            [first, b'-', last, rest @ ..] => {
                found |= in_range(*first, *last, byte, nocase);
                rest
            }
            [literal, rest @ ..] => {
                found |= same(*literal, byte, nocase);
                rest
            }
        };
    }
}

fn same(literal: u8, byte: u8, nocase: bool) -> bool {
    literal == byte || (nocase && literal.eq_ignore_ascii_case(&byte))
}

fn in_range(first: u8, last: u8, byte: u8, nocase: bool) -> bool {
    let (first, last) = (first.cast_signed(), last.cast_signed());
    let (low, high) = (first.min(last), first.max(last));
    // Case is folded after the ends are ordered, so `[Z-a]` matches nothing with `nocase`.
    let fold = |byte: i8| {
        if nocase { byte.cast_unsigned().to_ascii_lowercase().cast_signed() } else { byte }
    };
    (fold(low)..=fold(high)).contains(&fold(byte.cast_signed()))
}

#[cfg(test)]
mod tests;
