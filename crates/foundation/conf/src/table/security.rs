//! Settings for passwords, users and dangerous commands.

macro_rules! security_settings {
    ($then:ident! { $($before:tt)* }) => { $then! { $($before)* "Security" {
        /// Password of the default user. If empty, no password is required.
        requirepass: Text = Row::text("requirepass", "").sensitive().acts(&[DefaultPassword]);
        /// Allows CONFIG SET to change protected settings. `local` allows it only for loopback and Unix socket clients.
        enable_protected_configs: Choice<ProtectedAction> = Row::choice(
            "enable-protected-configs", ProtectedAction::KEYWORDS, ProtectedAction::No.at(),
        ).immutable();
        /// Allows the DEBUG command. `local` allows it only for loopback and Unix socket clients.
        enable_debug_command: Choice<ProtectedAction> = Row::choice(
            "enable-debug-command", ProtectedAction::KEYWORDS, ProtectedAction::No.at(),
        ).immutable();
        /// Accepted for compatibility; has no effect. Redoubt cannot load modules.
        enable_module_command: Choice<ProtectedAction> = Row::choice(
            "enable-module-command", ProtectedAction::KEYWORDS, ProtectedAction::No.at(),
        ).immutable();
        /// Path to the ACL file that defines users.
        aclfile: Text = Row::text("aclfile", "").immutable();
        /// Replicates changes of ACL users to the replicas and to all nodes of a cluster, and saves them with the data.
        /// Enable it on every node.
        acl_replication: Flag = Row::flag("acl-replication", false).immutable().hidden();
        /// Path to the file with the keys that encrypt snapshots, append-only files and temporary files. If empty, they
        /// are not encrypted.
        encryption_key_file: Text = Row::text("encryption-key-file", "").immutable().hidden();
        /// Maximum number of entries in the ACL log.
        acllog_max_len: Number = Row::number("acllog-max-len", 128, 0, LONG);
        /// Initial Pub/Sub permissions of a new user: all channels (`allchannels`) or none (`resetchannels`).
        acl_pubsub_default: Choice<AclPubsubDefault> = Row::choice(
            "acl-pubsub-default", AclPubsubDefault::KEYWORDS, AclPubsubDefault::Resetchannels.at(),
        );
        /// Accepted for compatibility; has no effect. RESTORE always validates the entire payload.
        sanitize_dump_payload: Choice<SanitizeDumpPayload> = Row::choice(
            "sanitize-dump-payload", SanitizeDumpPayload::KEYWORDS, SanitizeDumpPayload::No.at(),
        );
    } } };
}
