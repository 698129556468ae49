//! Small text objects, which consist of lines of the form `NAME VALUE`.

/// The value in the line `NAME VALUE` of a text object.
pub(crate) fn field<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
}

/// The numeric value in the line `NAME VALUE` of a text object.
pub(crate) fn number(text: &str, name: &str) -> Option<u64> {
    field(text, name)?.parse().ok()
}
