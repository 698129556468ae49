//! Checksums of stream ranges, which Redoubt nodes use to verify that they have the same stream.
//!
//! Before it requests a partial resync, a replica sends `redoubt-stream-sum FROM-TO-SUM` in its identity REPLCONF. It
//! sends several checksums for ranges of different lengths, because the primary may not have the stream from as far
//! back. A mismatch means that the data differs although the replication ID and offset are equal.

use crate::encode::integer;
use base::Offset;

/// The name of the REPLCONF option.
pub(crate) const OPTION: &str = "redoubt-stream-sum";

/// The maximum number of checksums that a replica may send.
pub(crate) const CHECKSUMS_MAX: usize = 4;

/// The checksum of a range of the stream, as computed by the replication log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamChecksum {
    /// The start of the range, inclusive.
    pub from: Offset,
    /// The end of the range, exclusive.
    pub to: Offset,
    /// The checksum of the bytes in the range.
    pub sum: u64,
}

impl StreamChecksum {
    pub(crate) fn encode(&self) -> String {
        format!("{}-{}-{:016x}", self.from, self.to, self.sum)
    }

    pub(crate) fn parse(text: &[u8]) -> Option<StreamChecksum> {
        let mut parts = text.splitn(3, |&byte| byte == b'-');
        let mut offset = || u64::try_from(integer(parts.next()?)?).ok().map(Offset);
        let (from, to) = (offset()?, offset()?);
        let sum = std::str::from_utf8(parts.next()?).ok().filter(|sum| sum.len() == 16)?;
        Some(StreamChecksum { from, to, sum: u64::from_str_radix(sum, 16).ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips() {
        let sum = StreamChecksum { from: Offset(1 << 20), to: Offset(3 << 20), sum: 0xbeef };
        assert_eq!(sum.encode(), "1048576-3145728-000000000000beef");
        assert_eq!(StreamChecksum::parse(sum.encode().as_bytes()), Some(sum));
        for bad in [
            "",
            "1",
            "1-2",
            "1-2-3",
            "x-2-000000000000beef",
            "1--2-000000000000bee",
            "1-2-00000000000xbeef",
        ] {
            assert_eq!(StreamChecksum::parse(bad.as_bytes()), None, "{bad}");
        }
    }
}
