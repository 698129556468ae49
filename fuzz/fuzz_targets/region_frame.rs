//! Fuzzes the frames of active-active replication: no input causes a panic, and what is decoded can be encoded again.
#![no_main]

use libfuzzer_sys::fuzz_target;
use region::codec::Codec;
use region::message::{Frame, Offer};

fuzz_target!(|input: &[u8]| {
    if let Ok(frame) = Frame::decode(input) {
        assert!(Frame::decode(&frame.encode()).is_ok());
    }
    if let Ok(offer) = Offer::decode(input) {
        assert_eq!(Offer::decode(&offer.encode()), Ok(offer));
    }
});
