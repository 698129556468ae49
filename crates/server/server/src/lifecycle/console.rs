//! The console's views of one node, what its user may see in them, and the sampling of the node's history.

use acl::User;
use base::{HostPort, RunId, clock, random::Random};
use engine::Node;
use engine::args::OwnedRequest;
use engine::services::ClusterService;
use engine::telemetry::history::PERIOD_S;
use engine::telemetry::sampling::{Reading, sample};
use exporter::Connection;
use exporter::live::cluster_events::{ClusterNode, Role};
use exporter::live::{self, activity, browser, download, largest, lookup, prefixes};
use keyspace::{DbId, Slot};
use rustix::time::{ClockId, clock_gettime};
use std::sync::Arc;
use std::time::Duration;
use web::{Request, Response};

/// The reason why a page of `metrics-port` cannot be served. The first word of its text selects the HTTP status.
#[derive(Debug, thiserror::Error)]
pub(super) enum PageError {
    #[error("ERR invalid parameter '{0}'")]
    Parameter(&'static str),
    #[error("ERR the node is not a member of this group")]
    UnknownNode,
    #[error("NOPERM No permissions to access a key")]
    ForbiddenKey,
    #[error("ERR this program has no doctor")]
    NoDoctor,
    #[error("ERR this node has no TCP port")]
    NoPort,
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("{}", exporter::reason(.0))]
    Client(#[from] client::ClientError),
    #[error("{0}")]
    Query(String),
}

/// The queries of `exporter` fail with the text of the error reply.
impl From<String> for PageError {
    fn from(reply: String) -> PageError {
        PageError::Query(reply)
    }
}

/// The paths of the views.
pub(super) const VIEWS: [&str; 10] = [
    "/clients",
    "/commands",
    "/download",
    "/hot-keys",
    "/indexes",
    "/key",
    "/keys",
    "/largest",
    "/prefixes",
    "/value",
];

/// The state of the console.
pub(super) struct Console {
    node: Arc<Node>,
    /// A secret that a POST request must repeat. Other sites cannot read it, so they cannot use the browser's credentials.
    pub(super) token: String,
}

impl Console {
    pub(super) fn new(node: &Arc<Node>) -> Console {
        Console {
            node: Arc::clone(node),
            token: RunId::generate(&mut Random::from_system()).to_string(),
        }
    }

    /// Calls `check` with the user of a request that has been authenticated, and the command `arguments`. This adds nothing
    /// to the ACL log, as sending the command would.
    fn permits(
        &self,
        request: &Request,
        arguments: &[&[u8]],
        db: u32,
        check: impl Fn(&User, engine::users::acl_request::AclRequest<'_>) -> bool,
    ) -> bool {
        let name =
            request.login.as_ref().map(|(name, _)| name.as_bytes()).filter(|name| !name.is_empty());
        let user = self.node.connections().accounts().user(name.unwrap_or(acl::DEFAULT));
        let command = OwnedRequest::from_arguments(arguments.iter().copied());
        let entry = self.node.table().resolve(command.request());
        user.zip(entry).is_some_and(|(user, entry)| {
            check(&user, entry.acl_request(command.request(), &self.node, DbId::client(db)))
        })
    }

    /// Returns the options of the state that a request selects and its user may see.
    pub(super) fn state_options(&self, request: &Request) -> live::StateOptions {
        let reads = acl::Access { reads: true, writes: false };
        let reads_all = self.permits(request, &[b"slowlog", b"get"], 0, |user, command| {
            user.may_access_all_keys(command, reads)
        });
        let charts = live::ChartOptions::parse(|name| request.parameter(&[name]));
        live::StateOptions {
            charts,
            hides_arguments: !reads_all,
            cluster: cluster_nodes(&self.node),
        }
    }

    /// Returns one of [`VIEWS`] for the node on `connection`. `connect` reaches the shard of a key.
    ///
    /// # Errors
    /// Returns the node's error reply, or a description of an invalid request or a failed connection.
    pub(super) fn view(
        &self,
        request: &Request,
        mut connection: Connection,
        connect: &dyn Fn(&HostPort) -> Result<Connection, String>,
    ) -> Result<Response, PageError> {
        let parameter = |name| request.parameter(&[name]);
        let invalid = PageError::Parameter;
        let bytes =
            |name| browser::unhex(parameter(name).unwrap_or_default()).ok_or_else(|| invalid(name));
        let db = parameter("db").map_or(Ok(0), str::parse).map_err(|_| invalid("db"))?;
        let is_visible = |key: &[u8]| {
            self.permits(request, &[b"type", key], db, |user, command| user.check(command).is_ok())
        };
        let key =
            || Some(bytes("key")?).filter(|key| is_visible(key)).ok_or(PageError::ForbiddenKey);
        live::name_connection(&mut connection);
        let path = request.path.as_str();
        if matches!(path, "/download" | "/keys" | "/largest" | "/prefixes" | "/value") {
            browser::enter(&mut connection, db)?;
        }
        if matches!(path, "/download" | "/value") && parameter("asking") == Some("true") {
            connection.enable_asking();
        }
        let cursor = parameter("cursor").unwrap_or("0");
        let view = match path {
            "/clients" => activity::clients(&mut connection),
            "/commands" => activity::commands(&mut connection),
            "/download" => return Ok(download::response(connection, &key()?)?),
            "/hot-keys" if request.method != "POST" => {
                activity::hot_keys(&mut connection, &is_visible)
            }
            "/hot-keys" if parameter("token") == Some(&self.token) => {
                activity::start_hot_keys(&mut connection)
            }
            "/hot-keys" => return Err(invalid("token")),
            "/indexes" => activity::indexes(&mut connection),
            "/key" => {
                let key = &key()?;
                let name = lookup::KeyName { db, key, slot: Slot::of(key).0 };
                lookup::find(connection, name, connect)
            }
            "/largest" => largest::page(&mut connection, cursor, &is_visible),
            "/prefixes" => prefixes::tree(&mut connection, &is_visible),
            "/value" => browser::value(&mut connection, &key()?, &bytes("cursor")?),
            _ => {
                let pattern = parameter("match").unwrap_or("*");
                let selection = browser::KeySelection { pattern, kind: parameter("type") };
                browser::keys(&mut connection, cursor, selection, &is_visible)
            }
        };
        Ok(Response::page("application/json", view?.to_string()))
    }
}

/// Returns the nodes of the cluster of `node`, if it has joined one.
pub(super) fn cluster_nodes(node: &Node) -> Vec<ClusterNode> {
    let convert = |member: cluster::Member| ClusterNode {
        id: member.id.to_string(),
        shard: member.shard.to_string(),
        role: match (member.is_primary, member.has_slots) {
            (true, true) => Role::Owner,
            (true, false) => Role::EmptyPrimary,
            (false, _) => Role::Replica,
        },
        address: member.address,
        is_failing: member.is_failing,
    };
    node.services().cluster().into_iter().flat_map(ClusterService::members).map(convert).collect()
}

/// Records the history of `node` until the process exits. All nodes sample at the same multiples of the period, so that
/// the console can add their samples.
pub(super) fn record_history(node: &Node) {
    const PERIOD_MS: u64 = PERIOD_S * 1000;
    let read = || {
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        Reading::of(node, u64::try_from(cpu.as_millis()).unwrap_or(u64::MAX))
    };
    let mut before = read();
    loop {
        std::thread::sleep(Duration::from_millis(PERIOD_MS - clock::unix().0 % PERIOD_MS));
        let now = read();
        let time_s = (clock::unix().0 + PERIOD_MS / 2) / PERIOD_MS * PERIOD_S;
        node.telemetry().history().add(sample(node, time_s, &before, &now));
        before = now;
    }
}
