//! The HTTP endpoints of `redoubt exporter`.

use crate::collect;
use crate::log::Level;
use crate::options::{self, Options};
use crate::page::{CONTENT_TYPE, Page};
use crate::target::{ClientOptions, Passwords, Target};
use crate::{cluster, process};
use base::lock::{Mutex, Rank};
use subtle::ConstantTimeEq;
use web::{Request, Response};

/// The state that the endpoints share.
#[derive(Debug)]
pub(crate) struct Service {
    options: Options,
    /// The passwords from the password file, which can be reloaded.
    passwords: Mutex<Passwords>,
    counts: Mutex<Counts>,
}

/// The exporter's own counters.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    scrapes: f64,
    seconds: f64,
    refused: f64,
}

impl Service {
    pub(crate) fn new(options: Options) -> Service {
        if sends_password_everywhere(&options) {
            let text = "--redis.password is sent to every /scrape target, because --redis.addr is \
                        empty; restrict the targets with --redis.password-targets";
            options.log.emit(Level::Warning, text);
        }
        let passwords = Mutex::new(Rank::Settings, options.passwords.clone());
        Service { options, passwords, counts: Mutex::new(Rank::Leaf, Counts::default()) }
    }

    /// Handles an HTTP request.
    pub(crate) fn answer(&self, request: &Request) -> Response {
        if !self.is_authorized(request) {
            return Response::unauthorized("redis-exporter", "Unauthorized");
        }
        match request.path.as_str() {
            path if path == self.options.web.path => self.metrics(),
            "/" => self.index(),
            "/health" => Response::page("text/plain; charset=utf-8", "ok"),
            "/scrape" if self.options.web.scrapes_others => self.scrape(request),
            "/discover-cluster-nodes" => self.discover(),
            "/-/reload" => self.reload(),
            _ => Response::text(404, "404 page not found"),
        }
    }

    fn is_authorized(&self, request: &Request) -> bool {
        let web = &self.options.web;
        if web.user.is_empty() || web.password.is_empty() && web.hash.is_empty() {
            return true;
        }
        let Some((user, password)) = &request.login else { return false };
        let is_user = user.as_bytes().ct_eq(web.user.as_bytes());
        let is_password: bool = if web.hash.is_empty() {
            password.as_bytes().ct_eq(web.password.as_bytes()).into()
        } else {
            bcrypt::verify(password, &web.hash).unwrap_or_default()
        };
        bool::from(is_user) && is_password
    }

    fn index(&self) -> Response {
        let path = &self.options.web.path;
        let page = format!(
            "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\"><title>Redis Exporter</title>\n\
             <h1>Redis Exporter of Redoubt {}</h1>\n<p><a href=\"{}\">Metrics</a></p>\n",
            env!("CARGO_PKG_VERSION"),
            path.replace('&', "&amp;").replace('"', "&quot;").replace('<', "&lt;")
        );
        Response::page("text/html; charset=utf-8", page)
    }

    /// Serves the metrics of the configured server and of this process.
    fn metrics(&self) -> Response {
        let target = (!self.options.address.is_empty()).then(|| self.target(&self.options.address));
        let (page, took) = self.scraped(target, &self.options.selection);
        let counts = {
            let mut counts = self.counts.lock();
            counts.scrapes += 1.0;
            counts.seconds += took.unwrap_or_default();
            *counts
        };
        let mut text = format!("{page}{}", self.counted(counts, took.is_some()));
        if !self.options.redis_only {
            text.push_str(&process::page().to_string());
        }
        Response::page(CONTENT_TYPE, text)
    }

    /// Serves the metrics of the server in the `target` parameter.
    fn scrape(&self, request: &Request) -> Response {
        let refused = |text: &str| {
            self.counts.lock().refused += 1.0;
            Response::text(400, text)
        };
        let Some(address) = request.parameter(&["target"]) else {
            return refused("'target' parameter must be specified");
        };
        let mut selection = self.options.selection.clone();
        let mut client_config = self.options.client_config.clone();
        // Prometheus label names cannot contain dashes.
        for (names, option) in [
            (["check-keys", "check_keys"], &mut selection.keys.check),
            (["check-single-keys", "check_single_keys"], &mut selection.keys.single),
            (["check-streams", "check_streams"], &mut selection.keys.streams),
            (["check-single-streams", "check_single_streams"], &mut selection.keys.single_streams),
            (["count-keys", "count_keys"], &mut selection.keys.count),
            (["tls_server_name", "tls-server-name"], &mut client_config.server_name),
        ] {
            if let Some(value) = request.parameter(&names) {
                value.clone_into(option);
            }
        }
        if let Err(text) = selection.keys.check() {
            return refused(&text);
        }
        // A password in the address would end up in the HTTP client's logs, so only the password file is used.
        let (address, user) = without_secrets(address);
        if let Some(user) = user {
            client_config.user = user;
        }
        let parse = |client_config: &ClientOptions| {
            Target::parse(&address, client_config, &self.passwords.lock())
        };
        if !client_config.password.is_empty()
            && !parse(&client_config).is_ok_and(|to| self.gets_password(&to))
        {
            client_config.password.clear();
        }
        let target = match parse(&client_config) {
            Ok(target) => target,
            Err(text) => return refused(&format!("Invalid 'target' parameter: {text}")),
        };
        let (page, took) = self.scraped(Some(Ok(target)), &selection);
        let counts = Counts { scrapes: 1.0, seconds: took.unwrap_or_default(), refused: 0.0 };
        Response::page(CONTENT_TYPE, format!("{page}{}", self.counted(counts, true)))
    }

    /// Returns whether a `/scrape` target may receive `--redis.password`. The HTTP client chooses
    /// the target, so it could otherwise have the password sent to a server of its own.
    fn gets_password(&self, target: &Target) -> bool {
        let options = &self.options;
        let endpoint = target.endpoint();
        let is_listed =
            |pattern: &String| base::glob::matches(pattern.as_bytes(), endpoint.as_bytes(), true);
        if sends_password_everywhere(options) || options.password_targets.iter().any(is_listed) {
            return true;
        }
        let Ok(own) = self.target(&options.address) else { return false };
        if options.address.is_empty() || own.is_encrypted() && !target.is_encrypted() {
            return false;
        }
        let is_in_cluster = || {
            let nodes = own.connect().and_then(|mut server| server.text(&["CLUSTER", "NODES"]));
            nodes.is_ok_and(|text| {
                [false, true].iter().any(|&named| cluster::nodes(&text, named).contains(&endpoint))
            })
        };
        own.endpoint().eq_ignore_ascii_case(&endpoint)
            || options.selection.is_cluster && is_in_cluster()
    }

    fn target(&self, address: &str) -> Result<Target, String> {
        Target::parse(address, &self.options.client_config, &self.passwords.lock())
    }

    /// Returns an empty page.
    fn page(&self) -> Page {
        let mut page = Page::new(&self.options.namespace);
        if !self.options.group.is_empty() {
            page.label_all("group", &self.options.group);
        }
        page
    }

    /// Returns the exporter's own counters, without the labels of any server.
    fn counted(&self, counts: Counts, is_timed: bool) -> Page {
        let mut page = self.page();
        page.counter("exporter_scrapes_total", counts.scrapes, &[]);
        page.counter("target_scrape_request_errors_total", counts.refused, &[]);
        let timed = if is_timed { counts.scrapes } else { 0.0 };
        page.summary("exporter_scrape_duration_seconds", &[], &[], timed, counts.seconds);
        page
    }

    /// Scrapes one server, and returns its series and the duration in seconds. Without a target, there is no duration.
    fn scraped(
        &self,
        target: Option<Result<Target, String>>,
        selection: &collect::MetricSelection,
    ) -> (Page, Option<f64>) {
        let mut page = self.page();
        if !self.options.redis_only {
            let labels = [
                ("version", env!("CARGO_PKG_VERSION")),
                ("commit_sha", base::version::commit()),
                ("build_date", ""),
                ("golang_version", ""),
            ];
            page.gauge("exporter_build_info", 1.0, &labels);
        }
        let Some(target) = target else { return (page, None) };
        let started = base::clock::monotonic();
        let scraped = target.and_then(|target| self.query(&mut page, &target, selection));
        let took = collect::seconds_since(started);
        let error = scraped.as_ref().err().map_or("", String::as_str);
        if !error.is_empty() {
            self.options.log.emit(Level::Error, &format!("Couldn't scrape: {error}"));
        }
        let failed = f64::from(!error.is_empty());
        page.gauge("exporter_last_scrape_error", failed, &[("err", error)]);
        page.gauge("up", 1.0 - failed, &[]);
        page.gauge("exporter_last_scrape_duration_seconds", took, &[]);
        (page, Some(took))
    }

    fn query(
        &self,
        page: &mut Page,
        target: &Target,
        selection: &collect::MetricSelection,
    ) -> Result<(), String> {
        let started = base::clock::monotonic();
        let connected = target.connect();
        page.gauge(
            "exporter_last_scrape_connect_time_seconds",
            collect::seconds_since(started),
            &[],
        );
        let mut connection = connected?;
        if self.options.pings {
            let started = base::clock::monotonic();
            connection.query(&["PING"])?;
            page.gauge(
                "exporter_last_scrape_ping_time_seconds",
                collect::seconds_since(started),
                &[],
            );
        }
        let on_error = |text: String| self.options.log.emit(Level::Error, &text);
        collect::collect(page, &mut connection, Some(target), selection, &on_error)
    }

    /// Serves the nodes of the cluster in the format of Prometheus's `http_sd_configs`.
    fn discover(&self) -> Response {
        if !self.options.selection.is_cluster {
            let text = "The discovery endpoint is only available on a redis cluster";
            return Response::text(400, text);
        }
        let found = self.target(&self.options.address).and_then(|target| {
            let text = target.connect()?.text(&["CLUSTER", "NODES"])?;
            let nodes = cluster::nodes(&text, self.options.names_nodes).into_iter();
            Ok(nodes.map(|node| format!("{}://{node}", target.scheme())).collect::<Vec<_>>())
        });
        match found {
            Ok(targets) => {
                let found = serde_json::json!([{ "targets": targets, "labels": {} }]);
                Response::page("application/json", format!("{found:#}"))
            }
            Err(text) => Response::text(500, &format!("Couldn't connect to redis cluster: {text}")),
        }
    }

    /// Reloads the password file.
    fn reload(&self) -> Response {
        if self.options.password_file.is_empty() {
            return Response::text(400, "There is no pwd file specified");
        }
        match options::passwords(&self.options.password_file) {
            Ok(passwords) => {
                *self.passwords.lock() = passwords;
                Response::page("text/plain; charset=utf-8", "ok")
            }
            Err(text) => {
                self.options.log.emit(Level::Error, &text);
                Response::text(500, "failed to reload passwords file; see the log for the cause")
            }
        }
    }
}

/// With an empty `--redis.addr`, the password can only be meant for `/scrape` targets. This is the
/// multi-target setup of `redis_exporter`.
fn sends_password_everywhere(options: &Options) -> bool {
    options.address.is_empty()
        && options.password_targets.is_empty()
        && options.web.scrapes_others
        && !options.client_config.password.is_empty()
}

/// Returns `address` without its credentials, and the user name.
fn without_secrets(address: &str) -> (String, Option<String>) {
    let (scheme, rest) = address.split_once("://").unwrap_or(("redis", address));
    match rest.rsplit_once('@') {
        Some((secrets, host_part)) => {
            let user = secrets.split(':').next().unwrap_or_default();
            (format!("{scheme}://{host_part}"), Some(user.to_owned()))
        }
        None => (format!("{scheme}://{rest}"), None),
    }
}

#[cfg(test)]
pub(crate) mod tests;
