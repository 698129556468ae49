//! Settings for snapshots and the append-only file.

macro_rules! persistence_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Persistence" {
        /// Save points, as pairs of seconds and changes. A snapshot is saved when both that many seconds have passed
        /// and that many changes were made since the last save. An empty value removes all save points.
        save: SaveRules = Row::new("save", Kind::SaveRules).acts(&[Program(Files)]);
        /// Directory for snapshots, append-only files and other data files.
        dir: Text = Row::text("dir", ".").protected()
            .acts(&[Program(Directory), Program(Files)]).waits_for_data();
        /// File name of the snapshot, in `dir`.
        dbfilename: Text =
            Row::text("dbfilename", "dump.rdb").canon(parse::db_file_name).protected()
            .acts(&[Program(Files)]);
        /// Compresses strings in snapshots with LZF. The values `lzf`, `lz4` and `zstd` of Valkey 9.2 mean `yes`.
        rdbcompression: Flag = Row::flag("rdbcompression", true).translated(newer::rdb_compression);
        /// Writes a checksum at the end of each snapshot and verifies it when loading.
        rdbchecksum: Flag = Row::flag("rdbchecksum", true).immutable();
        /// Format of snapshots, append-only base files and DUMP payloads where Redis and Valkey differ: hashes with
        /// field expiration, and streams. The `valkey` format is readable by Valkey 9 and later, but not by Redis.
        rdb_format: Choice<RdbFormat> =
            Row::choice("rdb-format", RdbFormat::KEYWORDS, RdbFormat::Redis.at()).hidden();
        /// Accepted for compatibility; has no effect. Full syncs are streamed from socket to socket and leave no files
        /// to delete.
        rdb_del_sync_files: Flag = Row::flag("rdb-del-sync-files", false);
        /// Syncs a snapshot to disk incrementally while it is written.
        rdb_save_incremental_fsync: Flag = Row::flag("rdb-save-incremental-fsync", true);
        /// Retains module values and module auxiliary data as opaque bytes and writes them back. With `no`, a
        /// load or full sync drops them, and also drops data that Redoubt cannot retain instead of failing.
        rdb_keep_unknown_modules: Flag =
            Row::flag("rdb-keep-unknown-modules", true).hidden();
        /// Maximum disk space of the `*.kept-*-diverged` files, which save the dataset before a failover discards some of its
        /// writes. A percentage refers to the free space plus these files. A new file evicts the oldest ones. 0 disables them.
        kept_files_max_size: Number = Row::bytes("kept-files-max-size", -50, -100, LONG)
            .unit(Unit::BytesOrPercent).hidden();
        /// Rejects writes after a background save has failed.
        stop_writes_on_bgsave_error: Flag = Row::flag("stop-writes-on-bgsave-error", true);
        /// Enables the append-only file, which logs every write.
        appendonly: Flag = Row::flag("appendonly", false)
            .acts(&[Program(Files), AppendOnly]).waits_for_data();
        /// Prefix of the names of the append-only files.
        appendfilename: Text = Row::text("appendfilename", "appendonly.aof")
            .canon(parse::append_file_name).immutable();
        /// Name of the subdirectory of `dir` that contains the append-only files.
        appenddirname: Text = Row::text("appenddirname", "appendonlydir")
            .canon(parse::append_dir_name).immutable();
        /// When the append-only file is synced to disk: before each reply to a write (`always`), at least once per
        /// second (`everysec`), or when the operating system decides (`no`).
        appendfsync: Choice<AppendFsync> =
            Row::choice("appendfsync", AppendFsync::KEYWORDS, AppendFsync::Everysec.at())
            .acts(&[AppendOnlyRules]);
        /// Skips syncing the append-only file while a save or rewrite is in progress.
        no_appendfsync_on_rewrite: Flag =
            Row::flag("no-appendfsync-on-rewrite", false);
        /// Rewrites the append-only file when it has grown by this percentage since the last rewrite. 0 disables
        /// automatic rewrites.
        auto_aof_rewrite_percentage: Number =
            Row::number("auto-aof-rewrite-percentage", 100, 0, INT)
            .unit(Unit::Percent);
        /// Size in bytes that the append-only file must exceed before it is rewritten automatically.
        auto_aof_rewrite_min_size: Number =
            Row::bytes("auto-aof-rewrite-min-size", 64 * MB, 0, LONG);
        /// Loads an append-only file whose end is truncated, instead of failing to start.
        aof_load_truncated: Flag = Row::flag("aof-load-truncated", true);
        /// Writes the base of the append-only file in RDB format instead of as commands.
        aof_use_rdb_preamble: Flag =
            Row::flag("aof-use-rdb-preamble", true);
        /// Writes timestamp annotations to the append-only file.
        aof_timestamp_enabled: Flag =
            Row::flag("aof-timestamp-enabled", false);
        /// Syncs the new base file to disk incrementally during an append-only file rewrite.
        aof_rewrite_incremental_fsync: Flag =
            Row::flag("aof-rewrite-incremental-fsync", true);
        /// Retains obsolete append-only files instead of deleting them.
        aof_disable_auto_gc: Flag =
            Row::flag("aof-disable-auto-gc", false).acts(&[AppendOnlyRules]);
    } } };
}
