//! Fuzzes the compressed replication streams: no input causes a panic, and the result does not depend on how it is split.
#![no_main]

use libfuzzer_sys::fuzz_target;
use psync::StreamDecoder;

/// Starts that lead to each decoder. The LZ4 frame has no checksums, which would reject most inputs.
const PREFIXES: [&[u8]; 3] =
    [b"", b"VCS\x01\x01\x00\x02\x04\x22\x4d\x18\x40\x40\xc0", b"\x28\xb5\x2f\xfd"];
const OUTPUT_BYTES_MAX: usize = 16 << 20;

/// Returns the start of the content, or `None` if it is invalid or long.
fn decode(input: &[u8], piece: usize) -> Option<Vec<u8>> {
    let mut decoder = StreamDecoder::default();
    let mut content = Vec::new();
    for bytes in input.chunks(piece) {
        decoder.push(bytes);
        content.extend(decoder.decode().ok()?);
        while decoder.has_backlog() && content.len() <= OUTPUT_BYTES_MAX {
            content.extend(decoder.decode().ok()?);
        }
        if content.len() > OUTPUT_BYTES_MAX {
            return None;
        }
    }
    Some(content)
}

fuzz_target!(|input: &[u8]| {
    let [prefix, piece, rest @ ..] = input else { return };
    let input = [PREFIXES[usize::from(*prefix) % PREFIXES.len()], rest].concat();
    assert!(decode(&input, usize::MAX) == decode(&input, usize::from(*piece) + 1));
});
