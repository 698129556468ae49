//! RDB files that are compressed with gzip or zstd, as backups and exports often are. The first bytes identify the format.

use ruzstd::decoding::StreamingDecoder;
use std::io::{self, BufRead, Read};

/// The magic bytes of gzip and zstd.
const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// Returns a reader of `input` that decompresses it if necessary.
///
/// # Errors
/// Returns an error if the first bytes cannot be read.
pub fn decompressed<'r>(mut input: impl BufRead + 'r) -> io::Result<Box<dyn Read + 'r>> {
    let head = input.fill_buf()?;
    if head.starts_with(GZIP) {
        return Ok(Box::new(flate2::bufread::MultiGzDecoder::new(input)));
    }
    if head.starts_with(ZSTD) {
        let decoder = StreamingDecoder::new(input).map_err(io::Error::other)?;
        return Ok(Box::new(decoder));
    }
    Ok(Box::new(input))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use std::io::Write;

    fn read(bytes: &[u8]) -> io::Result<String> {
        let mut text = String::new();
        decompressed(bytes)?.read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn compressed_and_plain_files_have_the_same_contents() {
        let text = "REDIS0010 and more of it, and more of it, and more of it";
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        gzip.write_all(text.as_bytes()).unwrap();
        let gzip = gzip.finish().unwrap();
        // Compressed with zstd 1.5.4.
        let zstd =
            b"(\xb5/\xfd\x04X\xfd\x00\x00\xc8REDIS0010 and more of it,\x01\x00M3\xc7\xb2|\xa8:";
        assert_eq!(read(text.as_bytes()).unwrap(), text);
        assert_eq!(read(&gzip).unwrap(), text);
        assert!(read(&gzip[..gzip.len() - 9]).is_err(), "the input is truncated");
        assert_eq!(read(zstd).unwrap(), text);
        assert_eq!(read(b"").unwrap(), "");
    }
}
