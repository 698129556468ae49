//! Enums for settings whose value is one of several keywords.
//!
//! The keywords are in the same order as in Redis, because error messages list them.

use std::fmt;

/// An enum whose variants are written as keywords.
pub trait Keyword: Copy + fmt::Debug + 'static {
    /// The keywords, in variant order.
    const KEYWORDS: &'static [&'static str];
    /// All variants.
    const ALL: &'static [Self];
    /// Returns the variant's index in [`Keyword::KEYWORDS`].
    fn position(self) -> u8;
}

macro_rules! choices {
    ($($(#[$doc:meta])* $name:ident { $($variant:ident = $word:literal),* $(,)? })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum $name {
            $(#[doc = concat!("`", $word, "`")] $variant),*
        }

        impl $name {
            /// Returns the variant's index in the list of keywords.
            pub const fn at(self) -> u8 {
                self as u8
            }

            /// Returns the keyword.
            pub fn as_str(self) -> &'static str {
                match self {
                    $($name::$variant => $word),*
                }
            }
        }

        impl Keyword for $name {
            const KEYWORDS: &'static [&'static str] = &[$($word),*];
            const ALL: &'static [Self] = &[$($name::$variant),*];
            fn position(self) -> u8 {
                self.at()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    )*};
}

choices! {
    /// The socket I/O interface of the event loops (`io-backend`).
    IoBackend {
        Auto = "auto",
        Epoll = "epoll",
        IoUring = "io_uring",
    }
    /// The eviction policy (`maxmemory-policy`).
    MaxmemoryPolicy {
        VolatileLru = "volatile-lru",
        VolatileLfu = "volatile-lfu",
        VolatileRandom = "volatile-random",
        VolatileTtl = "volatile-ttl",
        VolatileLrm = "volatile-lrm",
        AllkeysLru = "allkeys-lru",
        AllkeysLfu = "allkeys-lfu",
        AllkeysRandom = "allkeys-random",
        AllkeysLrm = "allkeys-lrm",
        Noeviction = "noeviction",
        VolatileTinylfu = "volatile-tinylfu",
        AllkeysTinylfu = "allkeys-tinylfu",
    }
    /// The syslog facility (`syslog-facility`).
    SyslogFacility {
        User = "user",
        Local0 = "local0",
        Local1 = "local1",
        Local2 = "local2",
        Local3 = "local3",
        Local4 = "local4",
        Local5 = "local5",
        Local6 = "local6",
        Local7 = "local7",
    }
    /// The minimum level of logged messages.
    LogLevel {
        Debug = "debug",
        Verbose = "verbose",
        Notice = "notice",
        Warning = "warning",
        Nothing = "nothing",
    }
    /// The process supervisor to notify.
    Supervised { Upstart = "upstart", Systemd = "systemd", Auto = "auto", No = "no" }
    /// How often the append-only file is synced to disk.
    AppendFsync { Everysec = "everysec", Always = "always", No = "no" }
    /// The RDB variant in which snapshots are written.
    RdbFormat { Redis = "redis", Valkey = "valkey" }
    /// How a replica loads the snapshot of a full sync.
    DisklessLoad {
        Disabled = "disabled",
        OnEmptyDb = "on-empty-db",
        Swapdb = "swapdb",
        FlushBeforeLoad = "flush-before-load",
        Flushdb = "flushdb",
    }
    /// Whether a sentinel serves discovery without authentication.
    OpenDiscovery { Auto = "auto", Yes = "yes", No = "no" }
    /// Whether TLS clients need a certificate.
    TlsAuthClients { No = "no", Yes = "yes", Optional = "optional" }
    /// How the OOM score is adjusted; `yes` means relative.
    OomScoreAdj { No = "no", Yes = "yes", Relative = "relative", Absolute = "absolute" }
    /// The default channel permissions of a new user.
    AclPubsubDefault { Allchannels = "allchannels", Resetchannels = "resetchannels" }
    /// Which serialized values are fully validated.
    SanitizeDumpPayload { No = "no", Yes = "yes", Clients = "clients" }
    /// Which clients may use a dangerous command.
    ProtectedAction { No = "no", Yes = "yes", Local = "local" }
    /// The type of endpoint that cluster nodes report to clients.
    EndpointType { Ip = "ip", Hostname = "hostname", UnknownEndpoint = "unknown-endpoint" }
    /// Whether a replica in a cluster abstains from automatic failover.
    NoFailover { Yes = "yes", No = "no", IfEmpty = "if-empty" }
    /// Whether Valkey forks to save a snapshot.
    ForklessPolicy { RequireFork = "require-fork", PreferForkless = "prefer-forkless" }
    /// The behavior when a replicated command fails.
    PropagationErrorBehavior {
        Ignore = "ignore",
        Panic = "panic",
        PanicOnReplicas = "panic-on-replicas",
    }
    /// The behavior when a cluster node cannot save its configuration file.
    ConfigSaveBehavior { Sync = "sync", BestEffort = "best-effort" }
    /// Whether to try loading snapshots with an unknown RDB version.
    RdbVersionCheck { Strict = "strict", Relaxed = "relaxed" }
    /// The field of a client certificate that contains the username.
    TlsClientUser { Cn = "CN", Uri = "URI", Off = "off" }
    /// The format of log lines.
    LogFormat { Legacy = "legacy", Logfmt = "logfmt", Json = "json" }
    /// The format of timestamps in log lines.
    LogTimestampFormat { Legacy = "legacy", Iso8601 = "iso8601", Milliseconds = "milliseconds" }
}

/// How the server shuts down on a signal: the options of `shutdown-on-sigint` and `shutdown-on-sigterm`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[allow(clippy::struct_excessive_bools, reason = "each flag is an option of the setting")]
pub struct ShutdownOn {
    /// Save even if no save points are configured.
    pub save: bool,
    /// Do not save.
    pub nosave: bool,
    /// Do not wait for replicas.
    pub now: bool,
    /// Exit even if saving fails.
    pub force: bool,
    /// Do not exit while this node is a cluster primary that has slots.
    pub safe: bool,
    /// In a cluster, first switch over to a replica.
    pub failover: bool,
}

impl ShutdownOn {
    /// The accepted keywords. `default` selects none of the options.
    pub const KEYWORDS: &'static [&'static str] =
        &["default", "save", "nosave", "now", "force", "safe", "failover"];

    pub(crate) fn from_bits(bits: u8) -> ShutdownOn {
        ShutdownOn {
            save: bits & 1 != 0,
            nosave: bits & 2 != 0,
            now: bits & 4 != 0,
            force: bits & 8 != 0,
            safe: bits & 16 != 0,
            failover: bits & 32 != 0,
        }
    }

    pub(crate) fn bits(self) -> u8 {
        u8::from(self.save)
            | u8::from(self.nosave) << 1
            | u8::from(self.now) << 2
            | u8::from(self.force) << 3
            | u8::from(self.safe) << 4
            | u8::from(self.failover) << 5
    }
}
