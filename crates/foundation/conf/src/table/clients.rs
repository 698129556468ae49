//! Settings for clients and their limits.

macro_rules! clients_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Clients and limits" {
        /// Maximum number of connected clients.
        maxclients: Number = Row::number("maxclients", 10000, 1, UINT).acts(&[Program(Clients)]);
        /// Disconnects clients with too much unread output. Each limit consists of a client class (`normal`, `replica`
        /// or `pubsub`), a hard limit in bytes, a soft limit in bytes, and the seconds for which the soft limit may be
        /// exceeded. A limit of 0 bytes is disabled.
        client_output_buffer_limit: OutputLimits =
            Row::new("client-output-buffer-limit", Kind::OutputLimits);
        /// Maximum bytes of unprocessed requests buffered for one client.
        client_query_buffer_limit: Number =
            Row::bytes("client-query-buffer-limit", GB, MB, BULK_MAX);
        /// Maximum size of one command argument or string value, in bytes.
        proto_max_bulk_len: Number = Row::bytes("proto-max-bulk-len", 512 * MB, MB, BULK_MAX);
        /// Maximum memory for all clients together, in bytes or as a percentage of `maxmemory`. 0 means no limit.
        maxmemory_clients: Number = Row::bytes("maxmemory-clients", 0, -100, LONG)
            .unit(Unit::BytesOrPercent);
        /// Maximum memory for the intermediate results and the reply of one command, in bytes. With 0, the limit depends
        /// on the command and on `maxmemory`. Commands that need at most 1 MB are never limited.
        maxmemory_request: Number = Row::bytes("maxmemory-request", 0, 0, LONG).hidden();
        /// Maximum work of one module command in addition to reading its values, in steps of about 10 ns. 0 means no
        /// limit.
        request_work_limit: Number = Row::number("request-work-limit", 100_000_000, 0, LONG)
            .hidden();
        /// Accepted for compatibility; has no effect. Clients always use RESP2 until they send HELLO.
        client_default_resp: Number =
            Row::number("client-default-resp", 2, 2, 3).immutable().hidden();
        /// Number of databases. In cluster mode, see `cluster-databases`.
        databases: Number = Row::number("databases", 16, 1, INT).immutable().foreign(&["dbnum"]);
        /// Maximum number of keys tracked for client-side caching. 0 means no limit.
        tracking_table_max_keys: Number =
            Row::number("tracking-table-max-keys", 1_000_000, 0, LONG);
        /// Accepted for compatibility; has no effect. The server always reports the name and version of Redis to
        /// clients that require them.
        extended_redis_compatibility: Flag = Row::flag("extended-redis-compatibility", false);
        /// Classes of keyspace notifications to publish, such as `KEA`. An empty value disables notifications.
        notify_keyspace_events: Text = Row::text("notify-keyspace-events", "")
            .canon(parse::keyspace_events);
        /// Accepted for compatibility; has no effect. SORT ALPHA always compares bytes, regardless of the locale.
        locale_collate: Text = Row::text("locale-collate", "");
    } } };
}
