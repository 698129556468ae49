//! Settings for scripts.

macro_rules! scripting_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Scripts" {
        /// Milliseconds that a script may run before clients that are waiting for it receive a BUSY error. With 0, they
        /// wait indefinitely.
        busy_reply_threshold: Number = Row::number("busy-reply-threshold", 5000, 0, LONG)
            .aliases(&["lua-time-limit"]).unit(Unit::Millis);
        /// After `busy-reply-threshold`, replies BUSY to all clients, as Redis does. Otherwise only clients that need a
        /// shard reserved by the script receive BUSY.
        busy_reply_to_all: Flag = Row::flag("busy-reply-to-all", false).hidden();
        /// Exposes deprecated, unsafe Lua functions to scripts.
        lua_enable_deprecated_api: Flag = Row::flag("lua-enable-deprecated-api", false)
            .foreign(&["lua-enable-insecure-api"])
            .immutable().hidden().not_built(Part::Scripting);
    } } };
}
