//! The messages that regions exchange in the order of their writes, but at most once.

use activeactive::codec::{Codec, Malformed, put_bytes, take_bytes};
use engine::definitions::Offer;
use engine::effects::Message;
use engine::pipeline::ListenerKeys;

const PUBLISH: u8 = 0;
const SHARD_PUBLISH: u8 = 1;
pub(crate) const READ: u8 = 2;
pub(crate) const DEFINITION_SUMMARY: u8 = 3;
pub(crate) const DEFINITION_COPY: u8 = 4;

/// Returns the body of a Pub/Sub message.
pub(crate) fn publication(is_sharded: bool, channel: &[u8], payload: &[u8]) -> Vec<u8> {
    let mut body = vec![if is_sharded { SHARD_PUBLISH } else { PUBLISH }];
    put_bytes(&mut body, channel);
    body.extend_from_slice(payload);
    body
}

/// Delivers the message `body` of another region.
pub(crate) fn deliver(keys: &mut ListenerKeys<'_, '_>, mut body: &[u8]) -> Result<(), Malformed> {
    match u8::take(&mut body)? {
        kind @ (PUBLISH | SHARD_PUBLISH) => {
            let channel = take_bytes(&mut body)?;
            keys.publish(Message { is_sharded: kind == SHARD_PUBLISH, channel, payload: body });
            Ok(())
        }
        READ => crate::reads::deliver(keys.node(), body),
        kind @ (DEFINITION_SUMMARY | DEFINITION_COPY) => {
            let offer = if kind == DEFINITION_COPY { Offer::Copy } else { Offer::Summary };
            keys.node().definitions().offer(offer(body.to_vec()));
            Ok(())
        }
        _ => Err(Malformed),
    }
}
