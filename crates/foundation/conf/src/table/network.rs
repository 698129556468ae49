//! Settings for listeners and connections.

macro_rules! network_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Network" {
        /// Addresses to listen on. `*` means all IPv4 addresses and `::*` all IPv6 addresses. An address with the
        /// prefix `-` is skipped if it is unavailable.
        bind: List = Row::list("bind", &["*", "-::*"], parse::bind_addresses)
            .acts(&[Program(Addresses), Program(Title)]);
        /// Source address of connections to other servers, except those of `MIGRATE`. If empty, the operating system selects it.
        bind_source_addr: Text = Row::text("bind-source-addr", "");
        /// TCP port for unencrypted client connections. 0 disables the port.
        port: Number = Row::number("port", 6379, 0, 65535).acts(&[Program(Port), Program(Title)]);
        /// TCP port of the endpoint, on which a cluster or a group appears as a single server. 0 disables the port.
        endpoint_port: Number = Row::number("endpoint-port", 0, 0, 65535).acts(&[Program(Port)]).hidden();
        /// Like `endpoint-port`, for TLS connections.
        endpoint_tls_port: Number = Row::number("endpoint-tls-port", 0, 0, 65535)
            .acts(&[Program(Certificates), Program(Port)]).hidden();
        /// Runs a transaction without WATCH whose keys are in several slots as one transaction per slot, instead of refusing it.
        /// It is then not atomic.
        endpoint_split_transactions: Flag = Row::flag("endpoint-split-transactions", false).hidden();
        /// Path of a Unix socket to listen on. An empty value disables the socket.
        unixsocket: Text = Row::text("unixsocket", "").immutable();
        /// Permissions of the Unix socket, in octal. With 0, the umask determines them.
        unixsocketperm: Number =
            Row::number("unixsocketperm", 0, 0, 0o777).unit(Unit::Octal).immutable();
        /// Group that owns the Unix socket.
        unixsocketgroup: Text =
            Row::text("unixsocketgroup", "").immutable().refused(Part::Sockets);
        /// Seconds after which an idle client is disconnected. 0 disables the timeout.
        timeout: Number = Row::number("timeout", 0, 0, INT).unit(Unit::Seconds);
        /// Seconds of inactivity after which TCP keepalive probes are sent. 0 disables keepalive.
        tcp_keepalive: Number = Row::number("tcp-keepalive", 300, 0, INT).unit(Unit::Seconds);
        /// Maximum number of connections waiting to be accepted (the `listen` backlog).
        tcp_backlog: Number = Row::number("tcp-backlog", 511, 0, INT).immutable();
        /// Accepts only loopback and Unix socket connections while the default user has no password, regardless of
        /// `bind`.
        protected_mode: Flag = Row::flag("protected-mode", true);
        /// HTTP port for metrics and the console of the group or cluster. Access requires the same
        /// credentials as the server. 0 disables the port.
        metrics_port: Number = Row::number("metrics-port", 0, 0, 65535).immutable().hidden();
        /// Mark (`SO_MARK`) set on listening sockets. 0 sets no mark.
        socket_mark_id: Number =
            Row::number("socket-mark-id", 0, 0, UINT).immutable().refused(Part::Sockets);
        /// Accepted for compatibility; has no effect. Event loops use a built-in limit on the connections accepted per
        /// iteration.
        max_new_connections_per_cycle: Number =
            Row::number("max-new-connections-per-cycle", 10, 1, 1000);
        /// TCP port of the embedded sentinel. 0 disables the embedded sentinel.
        sentinel_port: Number = Row::number("sentinel-port", 0, 0, 65535).immutable().hidden();
        /// Pauses writes on a primary whose embedded sentinel has not reached enough other sentinels to rule out a
        /// failover for half of `down-after-milliseconds`. Requires `sentinel-port`.
        fence_isolated_primary: Flag = Row::flag("fence-isolated-primary", false).immutable().hidden();
        /// Password required for every command of the embedded sentinel. If empty, discovery needs no authentication,
        /// and changes require one of the server's users.
        sentinel_requirepass: Text =
            Row::text("sentinel-requirepass", "").sensitive().immutable().hidden();
        /// Whether a protected sentinel serves discovery without authentication. `auto` means yes only for an embedded
        /// sentinel without `sentinel-requirepass`.
        sentinel_open_discovery: Choice<OpenDiscovery> =
            Row::choice("sentinel-open-discovery", OpenDiscovery::KEYWORDS, OpenDiscovery::Auto.at())
            .immutable().hidden();
    } } };
}
