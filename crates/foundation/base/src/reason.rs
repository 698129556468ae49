//! Formats operating system errors as C programs print them.

use std::io;

/// Returns the message of `error` without the parts that Rust adds: the `(os error N)` suffix and the prefix of DNS
/// lookup errors.
pub fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.strip_prefix("failed to lookup address information: ").unwrap_or(&text);
    text.split(" (os error").next().unwrap_or(text).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_number_is_omitted() {
        assert_eq!(reason(&io::Error::from_raw_os_error(2)), "No such file or directory");
        assert_eq!(reason(&io::Error::other("a full moon")), "a full moon");
        let lookup = "failed to lookup address information: Name or service not known";
        assert_eq!(reason(&io::Error::other(lookup)), "Name or service not known");
    }
}
