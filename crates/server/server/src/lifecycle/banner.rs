//! The first lines of the log, which users and test harnesses search for.

use conf::Settings;
use std::io::{IsTerminal, Write};
use std::path::Path;

/// Returns the output of `--version`, in the format that scripts parse.
pub(crate) fn version_line() -> String {
    format!(
        "Redis server v={} sha={}:0 malloc=jemalloc-5.3.0 bits=64 build=redoubt-{}\n",
        spec::REDIS_VERSION,
        base::version::commit(),
        base::version::NUMBER
    )
}

/// Logs the startup message, the version and the configuration file.
pub(crate) fn announce(settings: &Settings, path: Option<&Path>, sentinel: bool) {
    let pid = std::process::id();
    tracing::info!("oO0OoO0OoO0Oo Redoubt is starting oO0OoO0OoO0Oo");
    tracing::info!(
        "Redis version={}, bits=64, Redoubt version={}, modified=0, pid={pid}, just started",
        spec::REDIS_VERSION,
        base::version::full()
    );
    if let Some(path) = path {
        tracing::info!("Configuration loaded from {}", path.display());
    } else {
        tracing::warn!(
            "Using the default settings: no config file specified. To load one, run redoubt \
             server /path/to/redis.conf"
        );
    }
    // A log collector expects only structured lines.
    let is_legacy = settings.log_format.get() == conf::LogFormat::Legacy;
    let logs_to_output = is_legacy && settings.logfile.get().is_empty();
    if logs_to_output && (settings.always_show_logo.get() || std::io::stdout().is_terminal()) {
        let mode = if sentinel { "sentinel" } else { "standalone" };
        let text = format!(
            "\n    Redoubt {} (64 bit)\n    Running in {mode} mode\n    Port: {}\n    PID: {pid}\n\n",
            base::version::full(),
            settings.own_port(),
        );
        // A closed standard output must not prevent startup.
        let _ = std::io::stdout().write_all(text.as_bytes());
    }
}
