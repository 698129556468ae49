//! Fuzzes the frames of active-active replication: no input causes a panic, and what is decoded can be encoded again.
#![no_main]

use activeactive::codec::Codec;
use activeactive::element::Element;
use activeactive::entry::entries;
use activeactive::history::Expansion;
use activeactive::journal::Update;
use activeactive::message::{Frame, Offer, Plan};
use activeactive::operation::Operation;
use activeactive::site::Credentials;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    if let Ok(frame) = Frame::decode(input) {
        assert!(Frame::decode(&frame.encode()).is_ok());
    }
    if let Ok(offer) = Offer::decode(input) {
        assert_eq!(Offer::decode(&offer.encode()), Ok(offer));
    }
    if let Ok(plan) = Plan::decode(input) {
        assert_eq!(Plan::decode(&plan.encode()), Ok(plan));
    }
    if let Ok(update) = Update::decode(input) {
        assert_eq!(Update::decode(&update.encode()), Ok(update));
    }
    if let Ok(element) = Element::decode(input) {
        assert!(Element::decode(&element.encode()).is_ok());
    }
    if let Ok(credentials) = Credentials::decode(input) {
        assert_eq!(Credentials::decode(&credentials.encode()), Ok(credentials));
    }
    Expansion::default().add(input);
    for operation in entries(input).filter_map(|entry| Operation::decode(&entry).ok()) {
        let mut encoded = Vec::new();
        operation.encode(&mut encoded, Some);
        assert!(entries(&encoded).all(|entry| Operation::decode(&entry).is_ok()));
    }
});
