//! Settings for the slow log, the command logs and latency monitoring.

macro_rules! latency_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Slow log and latency" {
        /// Adds commands that run for at least this many microseconds to the slow log. 0 logs every command, and -1
        /// disables the log.
        slowlog_log_slower_than: Number =
            Row::number("slowlog-log-slower-than", 10000, -1, LONG).unit(Unit::Micros)
            .foreign(&["commandlog-execution-slower-than"]);
        /// Maximum number of entries in the slow log.
        slowlog_max_len: Number = Row::number("slowlog-max-len", 128, 0, LONG)
            .foreign(&["commandlog-slow-execution-max-len"]);
        /// Maximum number of arguments stored in an entry of the slow log or a command log.
        slowlog_entry_max_argc: Number = Row::number("slowlog-entry-max-argc", 32, 2, INT);
        /// Maximum bytes stored of each argument in an entry of the slow log or a command log.
        slowlog_entry_max_string_len: Number =
            Row::number("slowlog-entry-max-string-len", 128, 1, LONG);
        /// Adds requests of at least this many bytes to the large request log. 0 logs every command, and -1 disables
        /// the log.
        commandlog_request_larger_than: Number =
            Row::bytes("commandlog-request-larger-than", 1 << 20, -1, LONG);
        /// Maximum number of entries in the large request log.
        commandlog_large_request_max_len: Number =
            Row::number("commandlog-large-request-max-len", 128, 0, LONG);
        /// Adds commands whose reply has at least this many bytes to the large reply log. 0 logs every command, and -1
        /// disables the log.
        commandlog_reply_larger_than: Number =
            Row::bytes("commandlog-reply-larger-than", 1 << 20, -1, LONG);
        /// Maximum number of entries in the large reply log.
        commandlog_large_reply_max_len: Number =
            Row::number("commandlog-large-reply-max-len", 128, 0, LONG);
        /// Records events that take at least this many milliseconds in the latency monitor. 0 disables the monitor.
        latency_monitor_threshold: Number =
            Row::number("latency-monitor-threshold", 0, 0, LONG).unit(Unit::Millis);
        /// Tracks the latency distribution of each command.
        latency_tracking: Flag =
            Row::flag("latency-tracking", true);
        /// Latency percentiles reported by INFO latencystats.
        latency_tracking_info_percentiles: List = Row::list(
            "latency-tracking-info-percentiles", &["50", "99", "99.9"], parse::percentiles,
        );
    } } };
}
