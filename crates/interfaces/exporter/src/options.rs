//! The flags and environment variables of `redoubt exporter`: those of `redis_exporter`, plus `--group`.
//!
//! A flag has one or two dashes. Its value follows `=` or is the next argument; a boolean flag accepts only `=`. Each
//! flag has an environment variable, and the command line takes precedence. `clap` does not support
//! these rules of Go's `flag` package, so the arguments are first rewritten as `--name=value`.

mod table;

use crate::collect::MetricSelection;
use crate::log::{Level, Log};
use crate::target::{ClientOptions, Passwords};
use crate::{clients, config, keys};
use arguments::invalid;
use clap::{ArgMatches, Command, Error};
use std::ffi::OsString;
use std::time::Duration;
use table::{FLAGS, Flag, Kind};

const DESCRIPTION: &str = "\
Serves the metrics of Redis, Valkey and Redoubt servers to Prometheus, under redis_exporter's names.

A flag has one or two dashes. Each flag has an environment variable: REDIS_EXPORTER_ and its name in upper case,
with _ for - and . and with INCL_ for a leading include-. The address and credentials use REDIS_ADDR, REDIS_USER,
REDIS_PASSWORD and REDIS_PASSWORD_FILE.";

/// The client name of the exporter's connections.
const CLIENT_NAME: &str = "redis_exporter";

/// The configuration of the exporter.
#[derive(Debug)]
pub(crate) struct Options {
    /// The server that `/metrics` scrapes; empty for none.
    pub(crate) address: String,
    pub(crate) client_config: ClientOptions,
    /// Glob patterns for the `/scrape` targets that receive `--redis.password`.
    pub(crate) password_targets: Vec<String>,
    pub(crate) password_file: String,
    pub(crate) passwords: Passwords,
    pub(crate) selection: MetricSelection,
    pub(crate) pings: bool,
    pub(crate) names_nodes: bool,
    pub(crate) namespace: String,
    /// The value of the `group` label on every series; empty for no label.
    pub(crate) group: String,
    pub(crate) redis_only: bool,
    pub(crate) web: Web,
    pub(crate) log: Log,
}

/// The configuration of the HTTP server.
#[derive(Clone, Debug)]
pub(crate) struct Web {
    /// The listen address, as `host:port`.
    pub(crate) address: String,
    pub(crate) path: String,
    pub(crate) scrapes_others: bool,
    pub(crate) user: String,
    pub(crate) password: String,
    /// The bcrypt hash of the password, as an alternative to `password`.
    pub(crate) hash: String,
    pub(crate) certificate: String,
    pub(crate) key: String,
    pub(crate) authorities: String,
    pub(crate) protocols: &'static str,
}

/// The action that the command line selects.
#[derive(Debug)]
pub(crate) enum Action {
    Version,
    Serve(Box<Options>),
}

/// Returns the definition of the command line.
pub fn command() -> Command {
    Command::new("exporter")
        .about("Export Prometheus metrics for any Redis server")
        .long_about(DESCRIPTION)
        .args(FLAGS.iter().map(Flag::definition))
}

/// Parses the arguments after `program`. `variable` looks up an environment variable.
pub(crate) fn parse(
    program: &str,
    args: &[OsString],
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Action, Error> {
    arguments::parse(command(), program, &from_go_syntax(args), |matches| {
        let values = Values { matches, variable };
        if values.is("version") { Ok(Action::Version) } else { values.options().map(Action::Serve) }
    })
}

/// Rewrites each flag as one argument with two dashes. As in Go, the first argument that is not a flag ends the list.
fn from_go_syntax(args: &[OsString]) -> Vec<OsString> {
    let mut rewritten = Vec::new();
    let mut args = args.iter().map(|arg| arg.to_string_lossy());
    while let Some(arg) = args.next() {
        let Some(text) = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')) else { break };
        let has_value = |flag: &Flag| flag.name == text && !matches!(flag.kind, Kind::Switch(_));
        let value = if FLAGS.iter().any(has_value) { args.next() } else { None };
        rewritten.push(match (text, value) {
            ("h", _) => "--help".into(),
            // `-` and `--` are errors; `clap` would accept `--`.
            ("", _) => "-".into(),
            (_, Some(value)) => format!("--{text}={value}").into(),
            (_, None) => format!("--{text}").into(),
        });
    }
    rewritten
}

/// The values of all flags: from the command line, else the environment, else the defaults.
struct Values<'a> {
    matches: &'a ArgMatches,
    variable: &'a dyn Fn(&str) -> Option<String>,
}

impl Values<'_> {
    fn text(&self, name: &str) -> String {
        if let Some(value) = self.matches.get_one::<String>(name) {
            return value.clone();
        }
        let Some(flag) = FLAGS.iter().find(|flag| flag.name == name) else { return String::new() };
        // A variable with an invalid value is ignored.
        let variable = (self.variable)(&flag.variable()).filter(|value| flag.accepts(value));
        variable.unwrap_or_else(|| flag.default_value())
    }

    fn is(&self, name: &str) -> bool {
        parse_bool(&self.text(name)).unwrap_or_default()
    }

    fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or_default()
    }

    fn options(&self) -> Result<Box<Options>, Error> {
        for name in table::UNSUPPORTED {
            if self.is(name) {
                return Err(invalid(format!("--{name} is not supported")));
            }
        }
        let client_config = self.client_config()?;
        let password_file = self.text("redis.password-file");
        let passwords = match passwords(&password_file) {
            Ok(passwords) => passwords,
            // With `--redis.password`, `redis_exporter` starts even if the file is missing.
            Err(_) if password_file.is_empty() || !client_config.password.is_empty() => {
                Passwords::new()
            }
            Err(text) => return Err(invalid(text)),
        };
        let patterns = self.text("redis.password-targets");
        let patterns = patterns.split(',').map(str::trim).filter(|pattern| !pattern.is_empty());
        let level = Level::parse(&self.text("log-level")).unwrap_or(Level::Info);
        Ok(Box::new(Options {
            address: self.text("redis.addr"),
            client_config,
            password_targets: patterns.map(str::to_owned).collect(),
            password_file,
            passwords,
            selection: self.selection()?,
            pings: self.is("ping-on-connect"),
            names_nodes: self.is("cluster-discover-hostnames"),
            namespace: self.text("namespace"),
            group: self.text("group"),
            redis_only: self.is("redis-only-metrics"),
            web: self.web()?,
            log: Log {
                least: if self.is("debug") { Level::Debug } else { level },
                is_json: self.text("log-format") == "json",
            },
        }))
    }

    fn client_config(&self) -> Result<ClientOptions, Error> {
        let timeout = self.text("connection-timeout");
        let timeout = duration(&timeout).ok_or_else(|| {
            invalid(format!("Couldn't parse connection timeout duration: \"{timeout}\""))
        })?;
        let certificate = self.text("tls-client-cert-file");
        let key = self.text("tls-client-key-file");
        if certificate.is_empty() != key.is_empty() {
            return Err(invalid("TLS client key file and cert file should both be present"));
        }
        let client_config = ClientOptions {
            user: self.text("redis.user"),
            password: self.text("redis.password"),
            timeout,
            server_name: self.text("tls-server-name"),
            skips_verification: self.is("skip-tls-verification"),
            certificate,
            key,
            authorities: self.text("tls-ca-cert-file"),
        };
        if !client_config.certificate.is_empty() || !client_config.authorities.is_empty() {
            // Report unusable files at startup instead of at the first scrape.
            client_config.connector().map_err(invalid)?;
        }
        Ok(client_config)
    }

    fn selection(&self) -> Result<MetricSelection, Error> {
        let config = self.text("config-command");
        let keys = keys::KeySelection {
            check: self.text("check-keys"),
            single: self.text("check-single-keys"),
            streams: self.text("check-streams"),
            single_streams: self.text("check-single-streams"),
            count: self.text("count-keys"),
            groups: self.text("check-key-groups"),
            groups_max: usize::try_from(self.number("max-distinct-key-groups")).unwrap_or(0),
            batch: self.number("check-keys-batch-size").max(1),
            no_values: self.is("disable-exporting-key-values"),
            no_consumers: self.is("streams-exclude-consumer-metrics"),
        };
        keys.check().map_err(invalid)?;
        let scripts = self.text("script");
        let read = |name: &str| {
            let text = std::fs::read_to_string(name);
            let text = text
                .map_err(|error| invalid(format!("Error loading script files: {name}: {error}")));
            text.map(|text| (name.to_owned(), text))
        };
        Ok(MetricSelection {
            config: (config != "-").then_some(config),
            settings: config::ConfigSelection {
                all: self.is("include-config-metrics"),
                redacted: self.is("redact-config-metrics"),
                rdb_size: self.is("include-rdb-file-size-metric"),
            },
            keys,
            clients: clients::ClientSelection {
                each: self.is("export-client-list"),
                ports: self.is("export-client-port"),
                idle_s: self.number("export-client-idle-threshold"),
            },
            skips_keys_on_primary: self.is("skip-checkkeys-for-role-master"),
            is_cluster: self.is("is-cluster"),
            slots: self.is("include-cluster-slot-stats"),
            key_sizes: self.is("include-keysizes-metrics"),
            modules: self.is("include-modules-metrics"),
            sentinel_peers: self.is("include-sentinel-peer-info"),
            system: self.is("include-system-metrics"),
            empty_databases: self.is("include-metrics-for-empty-databases"),
            no_histograms: self.is("exclude-latency-histogram-metrics"),
            no_slow_log: self.is("exclude-slowlog-metrics"),
            no_command_log: self.is("exclude-commandlog-metrics"),
            labels_role: self.is("append-instance-role-label"),
            client_name: self.is("set-client-name").then_some(CLIENT_NAME),
            scripts: scripts
                .split(',')
                .filter(|name| !name.is_empty())
                .map(read)
                .collect::<Result<_, _>>()?,
            scripts_read: self.is("lua-script-read-only"),
        })
    }

    fn web(&self) -> Result<Web, Error> {
        let password = self.text("basic-auth-password");
        let hash = self.text("basic-auth-hash-password");
        if !password.is_empty() && !hash.is_empty() {
            let text = "cannot set both basic auth password and basic auth hash password";
            return Err(invalid(text));
        }
        if !hash.is_empty() {
            // Verification fails with an error if the hash is malformed.
            let tried = bcrypt::verify("", &hash);
            tried.map_err(|error| invalid(format!("basic-auth-hash-password: {error}")))?;
        }
        let least = self.text("tls-server-min-version");
        let protocols = match least.as_str() {
            "TLS1.0" | "TLS1.1" | "TLS1.2" => "TLSv1.2 TLSv1.3",
            "TLS1.3" => "TLSv1.3",
            _ => return Err(invalid(format!("configured minimum TLS version unknown: '{least}'"))),
        };
        Ok(Web {
            address: self.text("web.listen-address"),
            path: self.text("web.telemetry-path"),
            scrapes_others: !self.is("disable-scrape-endpoint"),
            user: self.text("basic-auth-username"),
            password,
            hash,
            certificate: self.text("tls-server-cert-file"),
            key: self.text("tls-server-key-file"),
            authorities: self.text("tls-server-ca-cert-file"),
            protocols,
        })
    }
}

/// Reads the password file: a JSON object that maps addresses to passwords.
///
/// # Errors
/// Returns an error if the file cannot be read or parsed.
pub(crate) fn passwords(path: &str) -> Result<Passwords, String> {
    let text = std::fs::read(path).map_err(|error| error.to_string());
    let read = text.and_then(|text| serde_json::from_slice(&text).map_err(|e| e.to_string()));
    read.map_err(|text| format!("Error loading redis passwords from file {path}, err: {text}"))
}

/// Parses a boolean as Go's `flag` package does.
fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Parses a duration such as `1m30s` or `500ms`.
fn duration(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut sum = 0.0;
    while !rest.is_empty() {
        let end = rest.find(|character: char| !character.is_ascii_digit() && character != '.')?;
        let (number, tail) = rest.split_at(end);
        let end = tail.find(|character: char| character.is_ascii_digit()).unwrap_or(tail.len());
        let (unit, tail) = tail.split_at(end);
        let unit = match unit {
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        sum += number.parse::<f64>().ok()? * unit;
        rest = tail;
    }
    // A timeout of zero would wait forever.
    Duration::try_from_secs_f64(sum).ok().filter(|duration| !duration.is_zero())
}

#[cfg(test)]
mod tests;
