//! INFO server.

use super::Field::{self, Always, When};
use super::context::InfoContext;
use engine::services::ProcessService;
use spec::REDIS_VERSION;
use std::sync::LazyLock;

// Constants that take a system call to read.
static OS: LazyLock<String> = LazyLock::new(os);
static PROCESS_ID: LazyLock<u32> = LazyLock::new(std::process::id);
static EXECUTABLE: LazyLock<String> = LazyLock::new(|| {
    std::env::current_exe().map_or_else(|_| String::new(), |path| path.display().to_string())
});

pub(super) const FIELDS: &[Field] = &[
    Always("redis_version", |_| REDIS_VERSION.into()),
    Always("redis_git_sha1", |_| base::version::commit().into()),
    Always("redis_git_dirty", |_| "0".into()),
    Always("redis_build_id", |_| "0".into()),
    Always("redis_mode", |info| {
        if info.node.data().slots().is_on() && !info.is_endpoint { "cluster" } else { "standalone" }
            .into()
    }),
    Always("os", |_| OS.clone()),
    Always("arch_bits", |_| usize::BITS.to_string()),
    Always("monotonic_clock", |_| "POSIX clock_gettime".into()),
    Always("multiplexing_api", |info| info.node.connections().loops().multiplexer().into()),
    Always("atomicvar_api", |_| "rust".into()),
    Always("gcc_version", |_| "0.0.0".into()),
    Always("process_id", |_| PROCESS_ID.to_string()),
    Always("process_supervised", |info| {
        info.node.services().process().map_or("no", ProcessService::supervised_by).into()
    }),
    Always("run_id", |info| info.node.process().run_id().to_string()),
    Always("tcp_port", |info| info.node.settings().own_port().to_string()),
    When("endpoint", |info| info.is_endpoint.then(|| "1".into())),
    Always("server_time_usec", |_| base::clock::unix_us().to_string()),
    Always("uptime_in_seconds", |info| info.uptime_s().to_string()),
    Always("uptime_in_days", |info| (info.uptime_s() / 86_400).to_string()),
    Always("hz", |info| info.node.settings().hz.get().to_string()),
    Always("configured_hz", |info| info.node.settings().hz.get().to_string()),
    Always("lru_clock", |_| ((base::clock::unix().0 / 1000) & 0x00ff_ffff).to_string()),
    Always("executable", |_| EXECUTABLE.clone()),
    Always("config_file", |info| {
        info.node
            .process()
            .config_path()
            .map_or_else(String::new, |path| path.display().to_string())
    }),
    Always("io_threads_active", |info| {
        super::context::flag(info.node.connections().loops().occupied() > 1)
    }),
    Field::Lines(&["listener<n>:name=,bind=,port="], listeners),
    When("availability_zone", |info| {
        let zone = info.node.settings().availability_zone.string();
        (!zone.is_empty()).then(|| zone.replace(char::is_control, " "))
    }),
    When("shutdown_in_milliseconds", |info| {
        Some(info.node.role().pause().stop_deadline()?.since(info.now).0.to_string())
    }),
    Always("server_name", |_| "redoubt".into()),
    Always("redoubt_version", |_| base::version::NUMBER.into()),
    Always("redoubt_node_id", |info| info.node.role().node_id().to_string()),
    Always("redoubt_group_id", |info| info.replication().group.to_string()),
    Always("redoubt_epoch", |info| info.replication().epoch.to_string()),
    When("redoubt_metrics_port", |info| {
        Some(info.node.settings().metrics_port.get())
            .filter(|port| *port > 0)
            .map(|port| port.to_string())
    }),
    When("redoubt_failure", |info| info.node.data().failure().reason()),
];

/// Writes a line for each kind of socket that clients can connect to, with the index that Redis gives it.
fn listeners(info: &InfoContext<'_>, text: &mut String) {
    let settings = info.node.settings();
    let addresses = settings.bind.get();
    let addresses = addresses.iter().map(|address| format!(",bind={}", address.escape_ascii()));
    let addresses: String = addresses.collect();
    let on_port = |name, port| (port > 0).then(|| format!("{name}{addresses},port={port}"));
    let path = settings.unixsocket.get();
    let unix = (!path.is_empty()).then(|| format!("unix,bind={}", path.escape_ascii()));
    let lines =
        [on_port("tcp", settings.port.get()), unix, on_port("tls", settings.tls_port.get())];
    for (index, line) in lines.into_iter().enumerate() {
        text.extend(line.map(|line| format!("listener{index}:name={line}\r\n")));
    }
}

/// Returns the operating system's name, release and architecture.
pub fn os() -> String {
    let name = rustix::system::uname();
    let text = |part: &std::ffi::CStr| part.to_string_lossy().into_owned();
    format!("{} {} {}", text(name.sysname()), text(name.release()), text(name.machine()))
}
