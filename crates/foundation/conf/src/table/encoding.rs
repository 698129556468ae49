//! Settings for the compact encodings of collections.

macro_rules! encoding_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Encodings" {
        /// Maximum number of fields in a hash that uses the compact (listpack) encoding.
        hash_max_listpack_entries: Number = Row::number("hash-max-listpack-entries", 512, 0, LONG)
            .aliases(&["hash-max-ziplist-entries"]);
        /// Maximum size of a field or value in a compact hash, in bytes.
        hash_max_listpack_value: Number = Row::bytes("hash-max-listpack-value", 64, 0, LONG)
            .aliases(&["hash-max-ziplist-value"]);
        /// Maximum size of a list node. A positive value is a number of elements. -1 to -5 mean 4, 8, 16, 32 and 64 KB.
        list_max_listpack_size: Number = Row::number("list-max-listpack-size", -2, -INT - 1, INT)
            .aliases(&["list-max-ziplist-size"]);
        /// Number of nodes at each end of a list that are not compressed. 0 disables compression.
        list_compress_depth: Number =
            Row::number("list-compress-depth", 0, 0, INT);
        /// Maximum number of members in a set of integers that uses the intset encoding.
        set_max_intset_entries: Number =
            Row::number("set-max-intset-entries", 512, 0, LONG);
        /// Maximum number of members in a set that uses the compact (listpack) encoding.
        set_max_listpack_entries: Number =
            Row::number("set-max-listpack-entries", 128, 0, LONG);
        /// Maximum size of a member of a compact set, in bytes.
        set_max_listpack_value: Number =
            Row::bytes("set-max-listpack-value", 64, 0, LONG);
        /// Maximum number of members in a sorted set that uses the compact (listpack) encoding.
        zset_max_listpack_entries: Number = Row::number("zset-max-listpack-entries", 128, 0, LONG)
            .aliases(&["zset-max-ziplist-entries"]);
        /// Maximum size of a member of a compact sorted set, in bytes.
        zset_max_listpack_value: Number = Row::bytes("zset-max-listpack-value", 64, 0, LONG)
            .aliases(&["zset-max-ziplist-value"]);
        /// Maximum size of a `HyperLogLog` in the sparse encoding, in bytes.
        hll_sparse_max_bytes: Number =
            Row::bytes("hll-sparse-max-bytes", 3000, 0, LONG);
        /// Maximum size of a stream node, in bytes. 0 means no limit.
        stream_node_max_bytes: Number =
            Row::bytes("stream-node-max-bytes", 4096, 0, LONG);
        /// Maximum number of entries in a stream node. 0 means no limit.
        stream_node_max_entries: Number =
            Row::number("stream-node-max-entries", 100, 0, LONG);
    } } };
}
