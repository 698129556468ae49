//! Settings for the server process: startup, periodic tasks and shutdown.

macro_rules! lifecycle_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Process" {
        /// Runs the server in the background as a daemon. Ignored under a supervisor (see `supervised`).
        daemonize: Flag = Row::flag("daemonize", false).immutable();
        /// Process supervisor to notify when the server is ready. `auto` detects it from the environment.
        supervised: Choice<Supervised> =
            Row::choice("supervised", Supervised::KEYWORDS, Supervised::No.at())
            .immutable();
        /// File that contains the process ID while the server runs. If empty, a daemon uses `/var/run/redis.pid` and
        /// other servers write no file.
        pidfile: Text = Row::text("pidfile", "").immutable();
        /// Accepted for compatibility; has no effect. INFO reports the value, but periodic tasks run at their own
        /// intervals.
        hz: Number = Row::number("hz", 10, 0, INT);
        /// Accepted for compatibility; has no effect. Each event loop runs the periodic tasks for its own clients.
        dynamic_hz: Flag = Row::flag("dynamic-hz", true);
        /// Prints the logo at startup even if standard output is not a terminal.
        always_show_logo: Flag = Row::flag("always-show-logo", false).immutable();
        /// Sets the process title from `proc-title-template`.
        set_proc_title: Flag = Row::flag("set-proc-title", true).immutable();
        /// Template for the process title. Variables: `{title}`, `{listen-addr}`, `{server-mode}`, `{port}`,
        /// `{tls-port}`, `{unixsocket}` and `{config-file}`.
        proc_title_template: Text =
            Row::text("proc-title-template", "{title} {listen-addr} {server-mode}")
            .canon(parse::title_template).acts(&[Program(Title)]);
        /// Maximum seconds that a shutdown waits for replicas to catch up. 0 disables waiting.
        shutdown_timeout: Number =
            Row::number("shutdown-timeout", 10, 0, INT).unit(Unit::Seconds);
        /// SHUTDOWN options to use when the server receives SIGINT.
        shutdown_on_sigint: Shutdown =
            Row::new("shutdown-on-sigint", Kind::Shutdown);
        /// SHUTDOWN options to use when the server receives SIGTERM.
        shutdown_on_sigterm: Shutdown =
            Row::new("shutdown-on-sigterm", Kind::Shutdown);
        /// How `oom-score-adj-values` is applied to the kernel's OOM score adjustment: not at all (`no`), added to the
        /// initial value (`yes` or `relative`), or as given (`absolute`).
        oom_score_adj: Choice<OomScoreAdj> =
            Row::choice("oom-score-adj", OomScoreAdj::KEYWORDS, OomScoreAdj::No.at())
            .acts(&[Program(OomScore)]);
        /// OOM score adjustments, from -2000 to 2000, for a primary, a replica and a background process. The third
        /// value is unused, because Redoubt does not fork.
        oom_score_adj_values: List =
            Row::list("oom-score-adj-values", &["0", "200", "800"], parse::oom_values)
            .acts(&[Program(OomScore)]);
        /// Disables transparent huge pages for the server, unless `MALLOC_CONF` requests them. With `no`, the host's
        /// setting applies while the process is far from its memory limit.
        disable_thp: Flag = Row::flag("disable-thp", true).immutable();
        /// Accepted for compatibility; has no effect. No warning prevents the server from starting.
        ignore_warnings: Text = Row::text("ignore-warnings", "");
        /// Accepted for compatibility; has no effect. Hash tables are always resized incrementally.
        activerehashing: Flag = Row::flag("activerehashing", true);
        /// Availability zone of the server, which INFO, HELLO, CLUSTER SHARDS and CLUSTER SLOTS report to clients.
        availability_zone: Text = Row::text("availability-zone", "");
    } } };
}
