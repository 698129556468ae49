//! Stores and returns strings, [without a copy](crate::large_values) if they are large.

use super::Context;
use crate::connections::session::ReplyMode;
use crate::connections::tracking;
use crate::error::CommandError;
use crate::keys::Text;
use crate::large_values::SharedBytes;
use base::Millis;
use structures::{NewValue, ValueRef};
use values::Object;

impl Context<'_> {
    /// Stores an argument of the request as the string at `key`. Returns whether it replaced an existing value.
    #[inline]
    pub fn put_argument(&mut self, key: &[u8], text: &[u8], at: Option<Millis>) -> bool {
        let lent = self.large_values.request.as_ref();
        match lent.and_then(|buffer| SharedBytes::within(buffer, text)) {
            Some(shared) => self.keys.put(key, NewValue::Boxed(Object::Text(shared.into())), at),
            None => self.keys.put_string(key, text, at),
        }
    }

    /// Replies with the string at `key`, or null. The command must not fail or write anything afterward.
    ///
    /// # Errors
    /// Returns `WrongType` if the key holds another type.
    #[allow(clippy::inline_always, reason = "this is all of GET, and a call costs 30 instructions")]
    #[inline(always)]
    pub fn finish_with_string(&mut self, key: &[u8]) -> Result<(), CommandError> {
        let Some(entry) = self.keys.find(key) else {
            self.reply.null();
            return Ok(());
        };
        let session = &*self.session;
        // In the other cases, the reply is parsed, discarded or reordered.
        if let ValueRef::Boxed(Object::Text(text)) = entry.value()
            && let Some(shared) = text.shared()
            && self.large_values.is_reply_taken
            && !session.executing
            && session.script_us.is_none()
            && session.reply_mode == ReplyMode::On
            && !session.info.tracks(tracking::flag::ON)
        {
            self.reply.bulk_header(shared.len());
            self.large_values.reply = Some(shared.clone());
        } else {
            self.reply.bulk(Text::of(entry)?.bytes(&mut itoa::Buffer::new()));
        }
        Ok(())
    }
}
