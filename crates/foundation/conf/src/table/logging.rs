//! Settings for logging.

macro_rules! logging_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Log" {
        /// Minimum level of logged messages.
        loglevel: Choice<LogLevel> =
            Row::choice("loglevel", LogLevel::KEYWORDS, LogLevel::Notice.at());
        /// Path to the log file. If empty, the server logs to standard output.
        logfile: Text = Row::text("logfile", "").immutable();
        /// Also sends log messages to syslog.
        syslog_enabled: Flag = Row::flag("syslog-enabled", false).immutable();
        /// Program name used in syslog messages.
        syslog_ident: Text = Row::text("syslog-ident", "redis").immutable();
        /// Facility used in syslog messages.
        syslog_facility: Choice<SyslogFacility> = Row::choice(
            "syslog-facility", SyslogFacility::KEYWORDS, SyslogFacility::Local0.at(),
        ).immutable();
        /// Format of log lines: that of Redis, `key=value` pairs, or one JSON object per line.
        log_format: Choice<LogFormat> =
            Row::choice("log-format", LogFormat::KEYWORDS, LogFormat::Legacy.at()).hidden();
        /// Format of the timestamp in log lines.
        log_timestamp_format: Choice<LogTimestampFormat> = Row::choice(
            "log-timestamp-format", LogTimestampFormat::KEYWORDS, LogTimestampFormat::Legacy.at(),
        ).hidden();
        /// Also writes each entry of the slow log to the log, with its keys but without its other arguments.
        log_slow_commands: Flag = Row::flag("log-slow-commands", false).hidden();
        /// Includes all arguments in the lines of `log-slow-commands`. Passwords are still redacted.
        log_slow_command_arguments: Flag = Row::flag("log-slow-command-arguments", false).hidden();
        /// Accepted for compatibility; has no effect. Panics are always logged, and fatal signals are never logged.
        crash_log_enabled: Flag = Row::flag("crash-log-enabled", true);
        /// Runs a memory test after a crash.
        crash_memcheck_enabled: Flag =
            Row::flag("crash-memcheck-enabled", true).not_built(Part::CrashReport);
        /// Redacts key names in log lines about damaged values, and keys and arguments in those about slow commands.
        hide_user_data_from_log: Flag = Row::flag("hide-user-data-from-log", false);
    } } };
}
