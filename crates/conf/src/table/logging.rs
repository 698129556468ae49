//! Settings of the log.

macro_rules! logging_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Log" {
        /// The least level that is logged.
        loglevel: Choice<LogLevel> =
            Row::choice("loglevel", LogLevel::WORDS, LogLevel::Notice.at());
        /// The log file; empty is the standard output.
        logfile: Text = Row::text("logfile", "").immutable();
        /// Logs to syslog too.
        syslog_enabled: Flag = Row::flag("syslog-enabled", false).immutable();
        /// The name in syslog.
        syslog_ident: Text = Row::text("syslog-ident", "redis").immutable();
        /// The facility in syslog.
        syslog_facility: Choice<SyslogFacility> = Row::choice(
            "syslog-facility", SyslogFacility::WORDS, SyslogFacility::Local0.at(),
        ).immutable();
        /// Format of log lines: that of Redis, `key=value` pairs, or one JSON object per line.
        log_format: Choice<LogFormat> =
            Row::choice("log-format", LogFormat::WORDS, LogFormat::Legacy.at()).hidden();
        /// Format of the timestamp in log lines.
        log_timestamp_format: Choice<LogTimestampFormat> = Row::choice(
            "log-timestamp-format", LogTimestampFormat::WORDS, LogTimestampFormat::Legacy.at(),
        ).hidden();
        /// Reports a crash in the log. A panic is always logged, and a signal never, so that this changes nothing.
        crash_log_enabled: Flag = Row::flag("crash-log-enabled", true);
        /// Checks memory after a crash.
        crash_memcheck_enabled: Flag =
            Row::flag("crash-memcheck-enabled", true).not_built(Part::CrashReport);
        /// Redacts key names in log lines about damaged values. Values are never logged.
        hide_user_data_from_log: Flag = Row::flag("hide-user-data-from-log", false);
    } } };
}
