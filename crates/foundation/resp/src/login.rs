//! Recognizes the reply to AUTH from a server that has no password configured.

/// The error text since Redis 6, and the text in earlier versions.
const NO_PASSWORD_ERRORS: [&[u8]; 2] =
    [b"without any password configured", b"but no password is set"];

/// Returns whether `error` reports that the server requires no password. A client can then continue without
/// authenticating.
pub fn is_no_password_error(error: &[u8]) -> bool {
    NO_PASSWORD_ERRORS.iter().any(|text| error.windows(text.len()).any(|part| part == *text))
}
