//! Finds the sections of a PEM file (RFC 7468).
//!
//! As in OpenSSL, text outside the sections may be in any encoding, and a section may follow a
//! byte-order mark. A boundary counts only at the start of a line, so a commented-out certificate
//! is not loaded.

use base64ct::{Base64, Encoding};
use std::path::Path;
use std::{fs, io};
use thiserror::Error;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
const UTF16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// One section of a PEM file.
#[derive(Default)]
pub(super) struct Section {
    pub(super) label: String,
    /// The value of the `DEK-Info` header: the cipher and IV of a traditional encrypted key.
    pub(super) encryption: Option<String>,
    base64: String,
    is_complete: bool,
}

/// The reason why a PEM file cannot be read.
#[derive(Debug, Error)]
pub(super) enum PemError {
    #[error("{}", base::reason(.0))]
    Io(#[from] io::Error),
    #[error("the file is encoded in UTF-16; save it as UTF-8")]
    Utf16,
    #[error("the {0} section has no END line")]
    Incomplete(String),
    #[error("the {0} section is not valid base64")]
    Base64(String),
}

impl Section {
    /// Decodes the contents of the section.
    pub(super) fn decode(&self) -> Result<Vec<u8>, PemError> {
        if !self.is_complete {
            return Err(PemError::Incomplete(self.label.clone()));
        }
        Base64::decode_vec(&self.base64).map_err(|_| PemError::Base64(self.label.clone()))
    }
}

/// Reads all sections of a file.
pub(super) fn read(path: &Path) -> Result<Vec<Section>, PemError> {
    let bytes = fs::read(path)?;
    if UTF16_MARKS.iter().any(|mark| bytes.starts_with(mark)) {
        return Err(PemError::Utf16);
    }
    let mut sections: Vec<Section> = Vec::new();
    for line in bytes.split(|byte| matches!(byte, b'\n' | b'\r')) {
        let line = String::from_utf8_lossy(line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line));
        let line = line.trim_end();
        if let Some(label) = boundary(line, "-----BEGIN ") {
            sections.push(Section { label: label.to_owned(), ..Section::default() });
        } else if let Some(open) = sections.last_mut().filter(|last| !last.is_complete) {
            if line.starts_with(&format!("-----END {}-----", open.label)) {
                open.is_complete = true;
            } else if let Some(value) = line.strip_prefix("DEK-Info:") {
                open.encryption = Some(value.trim().to_owned());
            } else if !line.contains(':') {
                open.base64.extend(line.split_ascii_whitespace());
            }
        }
    }
    Ok(sections)
}

fn boundary<'a>(line: &'a str, prefix: &str) -> Option<&'a str> {
    line.strip_prefix(prefix)?.strip_suffix("-----")
}
