//! Settings for testing the server.

macro_rules! debug_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Tests" {
        /// Delay for each key written to a snapshot, in microseconds. A negative value -N delays by 1 microsecond for
        /// every N keys. 0 disables the delay.
        rdb_key_save_delay: Number =
            Row::number("rdb-key-save-delay", 0, -INT - 1, INT).unit(Unit::Micros).hidden();
        /// Delay for each key loaded, in microseconds. A negative value -N delays by 1 microsecond for every N keys. 0
        /// disables the delay.
        key_load_delay: Number =
            Row::number("key-load-delay", 0, -INT - 1, INT).unit(Unit::Micros).hidden();
        /// If the data files are smaller than this many bytes, clients wait for them to load at startup instead of
        /// receiving a LOADING error.
        loading_process_events_interval_bytes: Number =
            Row::number("loading-process-events-interval-bytes", 2 * MB, KB, INT).hidden();
        /// With tiered storage, moves every value up to `tier-max-size` to disk between any two commands.
        tier_offload_all: Flag = Row::flag("tier-offload-all", false).acts(&[Gates]).hidden();
        /// Accepted for compatibility; has no effect. After an internal error, the node gives up its role instead of
        /// exiting.
        use_exit_on_panic: Flag = Row::flag("use-exit-on-panic", false).hidden();
        /// Accepted for compatibility; has no effect. DEBUG has no subcommand that crashes the server.
        enable_debug_assert: Flag =
            Row::flag("enable-debug-assert", false).immutable().hidden();
        /// Accepted for compatibility; has no effect. There is no software watchdog.
        watchdog_period: Number =
            Row::number("watchdog-period", 0, 0, INT).unit(Unit::Millis).hidden();
        /// Accepted for compatibility; has no effect. Requests and replies are never logged to a file.
        req_res_logfile: Text = Row::text("req-res-logfile", "").immutable().hidden();
        /// Accepted for compatibility; has no effect. Redoubt's tests do not use a debug context.
        debug_context: Text = Row::text("debug-context", "").hidden();
    } } };
}
