//! Settings for tiered storage.

macro_rules! tier_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Tiered storage" {
        /// `flash DIRECTORY [SIZE]` enables tiered storage: values that do not fit into `maxmemory` move to temporary
        /// files in the directory. The size limits these files, in gigabytes or with a unit.
        storage_provider: List =
            Row::list("storage-provider", &[], flash::storage_provider).immutable().hidden();
        /// Size below which a value stays in memory, in bytes.
        tier_min_size: Number = Row::bytes("tier-min-size", 128, 32, 512 * MB).hidden();
        /// Size above which a value stays in memory, in bytes. The default does not limit values that move in parts.
        tier_max_size: Number = Row::bytes("tier-max-size", 8 * MB, 32, 512 * MB).hidden();
    } } };
}
