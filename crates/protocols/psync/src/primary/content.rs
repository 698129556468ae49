//! The contents of a snapshot for a replica: all data, or the subset selected by `REPLCONF rdb-filter-only`.

use super::OptionError;

/// The contents of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Content {
    /// All data.
    #[default]
    All,
    /// Functions only, without keys.
    Functions,
    /// Metadata only.
    Nothing,
}

impl Content {
    /// Parses the value of `rdb-filter-only`, a space-separated list of the parts to include.
    ///
    /// # Errors
    /// Returns an error if a part is not supported.
    pub fn parse(value: &[u8]) -> Result<Content, OptionError> {
        let value = String::from_utf8_lossy(value);
        let mut content = Content::Nothing;
        for word in value.split_ascii_whitespace() {
            if !word.eq_ignore_ascii_case("functions") {
                let shown = crate::replica::printable(word.as_bytes());
                return Err(OptionError::Filter(shown));
            }
            content = Content::Functions;
        }
        Ok(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_is_the_only_supported_filter() {
        for (value, expected) in [
            (&b"functions"[..], Ok(Content::Functions)),
            (b" Functions  functions ", Ok(Content::Functions)),
            (b"", Ok(Content::Nothing)),
            (b"functions keys", Err("ERR Unsupported rdb-filter-only option: keys".to_owned())),
            (b"\xff", Err("ERR Unsupported rdb-filter-only option: \u{fffd}".to_owned())),
        ] {
            assert_eq!(Content::parse(value).map_err(|error| error.to_string()), expected);
        }
    }
}
