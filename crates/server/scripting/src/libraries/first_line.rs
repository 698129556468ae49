//! The first line of a library, which names it:
//!
//! ```text
//! #!lua name=mylib
//! ```

use super::{LibraryError, is_name, shown};
use crate::shebang;

/// Returns the name of a library, even if this server cannot run it: a dataset may contain libraries from servers that
/// support other options or languages.
///
/// # Errors
/// Returns a [`LibraryError`] if the first line has no valid name.
pub fn library_name(code: &[u8]) -> Result<Vec<u8>, LibraryError> {
    name_among(&arguments(code)?)
}

/// Returns the name of a library, after checking that this server can run it.
///
/// # Errors
/// Returns a [`LibraryError`] if the first line has no valid name, another option or another engine.
pub fn name_to_run(code: &[u8]) -> Result<Vec<u8>, LibraryError> {
    let arguments = arguments(code)?;
    let mut is_named = false;
    for argument in arguments.iter().skip(1) {
        if value(argument).is_none() {
            return Err(LibraryError::BadValue(shown(argument)));
        }
        if std::mem::replace(&mut is_named, true) {
            return Err(LibraryError::TwoNames);
        }
    }
    let name = name_among(&arguments)?;
    let engine = arguments.first().and_then(|argument| argument.get(2..)).unwrap_or_default();
    if engine.eq_ignore_ascii_case(b"lua") {
        Ok(name)
    } else {
        Err(LibraryError::Engine(shown(engine)))
    }
}

fn arguments(code: &[u8]) -> Result<Vec<Vec<u8>>, LibraryError> {
    if !code.starts_with(b"#!") {
        return Err(LibraryError::NoMetadata);
    }
    shebang::part(code).and_then(|split| split.arguments).ok_or(LibraryError::BadMetadata)
}

fn name_among(arguments: &[Vec<u8>]) -> Result<Vec<u8>, LibraryError> {
    let name = arguments
        .iter()
        .skip(1)
        .find_map(|argument| value(argument))
        .ok_or(LibraryError::NoName)?;
    if is_name(name) { Ok(name.to_vec()) } else { Err(LibraryError::BadName) }
}

/// Returns the value of a `name=` option, or `None` for any other option.
fn value(argument: &[u8]) -> Option<&[u8]> {
    const KEY: &[u8] = b"name=";
    let (key, value) = argument.split_at_checked(KEY.len())?;
    key.eq_ignore_ascii_case(KEY).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_read_from_the_first_line() {
        for (code, expected) in [
            ("#!lua name=lib\n", Ok("lib")),
            ("#!lua name=lib\nreturn 1", Ok("lib")),
            ("#!lua NAME=\"lib\"  \n", Ok("lib")),
            ("#!js other=1 name=a\nx", Ok("a")),
            ("", Err(LibraryError::NoMetadata)),
            ("#!lua name=lib", Err(LibraryError::BadMetadata)),
            ("lua name=lib\n", Err(LibraryError::NoMetadata)),
            ("#!lua name=\"lib\n", Err(LibraryError::BadMetadata)),
            ("#!lua\n", Err(LibraryError::NoName)),
            ("#!lua name=\n", Err(LibraryError::BadName)),
            ("#!lua name=a-b\n", Err(LibraryError::BadName)),
        ] {
            let expected = expected.map(|name: &str| name.as_bytes().to_vec());
            assert_eq!(library_name(code.as_bytes()), expected, "{code}");
        }
    }

    #[test]
    fn runnable_library_allows_only_lua_and_one_name() {
        for (code, expected) in [
            ("#!LUA name=lib\n", Ok("lib")),
            ("#!js name=lib\n", Err(LibraryError::Engine("js".to_owned()))),
            ("#!lua name=a name=b\n", Err(LibraryError::TwoNames)),
            ("#!lua name=a other=b\n", Err(LibraryError::BadValue("other=b".to_owned()))),
            ("#!lua\n", Err(LibraryError::NoName)),
        ] {
            let expected = expected.map(|name: &str| name.as_bytes().to_vec());
            assert_eq!(name_to_run(code.as_bytes()), expected, "{code}");
        }
    }
}
