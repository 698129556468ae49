//! Accepts connections and passes their requests to a handler.

use crate::connections::{Activity, Connections};
use crate::response::Encoded;
use crate::stream::Stream;
use crate::{Request, Response};
use base::clock;
use base::thread::{self, OnPanic};
use hyper::Method;
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::{net, runtime, task, time};
use transport::Socket;

/// Maximum number of concurrent handlers per listener. Further requests are queued.
const HANDLERS_MAX: usize = 64;
/// Maximum size of a request head, in bytes.
pub(crate) const HEAD_BYTES_MAX: usize = 16 * 1024;
/// The longest time between two checks for expired connections.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after `accept` has failed, for example because no file descriptor is available.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(10);

/// Starts TLS on an accepted socket. It must not wait for the handshake.
pub type Encrypt = dyn Fn(Socket) -> io::Result<Socket> + Send + Sync;
type Handler = dyn Fn(&Request) -> Response + Send + Sync;

/// Listens on the first usable address of `host`, or on all addresses if `host` is empty.
///
/// # Errors
/// Returns an error if the host cannot be resolved or the port cannot be bound.
pub fn listen(host: &str, port: u16) -> io::Result<TcpListener> {
    let addresses: Vec<SocketAddr> = if host.is_empty() {
        // On a dual-stack host, the IPv6 address also accepts IPv4 connections.
        [IpAddr::from([0u16; 8]), IpAddr::from([0u8; 4])].map(|ip| (ip, port).into()).into()
    } else {
        transport::resolve(host, port)?.collect()
    };
    TcpListener::bind(&addresses[..])
}

/// Serves `listener` on a new thread until the process exits. `handler` may block.
///
/// # Errors
/// Returns an error if the thread or its event loop cannot be created.
pub fn serve(
    listener: TcpListener,
    encrypt: Option<Arc<Encrypt>>,
    handler: impl Fn(&Request) -> Response + Send + Sync + 'static,
) -> io::Result<()> {
    let start = || {
        let runtime = runtime::Builder::new_current_thread()
            .enable_io()
            .enable_time()
            .max_blocking_threads(HANDLERS_MAX)
            .thread_name("http")
            .build()?;
        listener.set_nonblocking(true)?;
        let listener = {
            let _context = runtime.enter();
            net::TcpListener::from_std(listener)?
        };
        let run = move || runtime.block_on(accept(listener, encrypt, Arc::new(handler)));
        thread::spawn("http-listener", OnPanic::ExitThread, run)
    };
    start().map(drop).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot start the HTTP server: {error}"))
    })
}

async fn accept(listener: net::TcpListener, encrypt: Option<Arc<Encrypt>>, handler: Arc<Handler>) {
    let mut connections = Connections::default();
    loop {
        let accepted = time::timeout(EXPIRY_INTERVAL, listener.accept()).await;
        connections.expire(clock::monotonic());
        match accepted {
            Ok(Ok((socket, peer))) if connections.reserve() => {
                let activity = Arc::new(Activity::new());
                let handler = Arc::clone(&handler);
                let connection = Connection { peer, handler, activity: Arc::clone(&activity) };
                let task = task::spawn(connection.serve(socket, encrypt.clone()));
                connections.add(activity, task.abort_handle());
                // Lets requests that have arrived start before a burst of connections can evict them.
                task::yield_now().await;
            }
            Ok(Err(_)) => {
                connections.evict();
                time::sleep(ACCEPT_RETRY_DELAY).await;
            }
            // Every connection is being handled, so the new one is closed; or no client has connected.
            Ok(Ok(_)) | Err(_) => {}
        }
    }
}

/// The state that the requests of one connection share.
struct Connection {
    peer: SocketAddr,
    handler: Arc<Handler>,
    activity: Arc<Activity>,
}

impl Connection {
    async fn serve(self, socket: net::TcpStream, encrypt: Option<Arc<Encrypt>>) -> io::Result<()> {
        let stream = Stream::new(socket, encrypt.as_deref()).await?;
        let service = service_fn(|request: hyper::Request<_>| self.respond(request.into_parts().0));
        http1::Builder::new()
            // A connection then outlives its handler, so the connection limit also limits the queue of handlers.
            .half_close(true)
            // `Connections` enforces the timeout.
            .header_read_timeout(None)
            .max_buf_size(HEAD_BYTES_MAX)
            .title_case_headers(true)
            .serve_connection(stream, service)
            .await
            .map_err(io::Error::other)
    }

    async fn respond(&self, head: Parts) -> io::Result<Encoded> {
        let handler = Arc::clone(&self.handler);
        let peer = self.peer;
        let activity = Arc::clone(&self.activity);
        self.activity.start_handling();
        let response = task::spawn_blocking(move || {
            let response = match head.method {
                Method::GET | Method::HEAD | Method::POST => handler(&Request::new(&head, peer)),
                _ => Response::text(405, "Method Not Allowed")
                    .with_header("Allow", "GET, HEAD, POST"),
            };
            response.encode(&head.headers, activity)
        })
        .await;
        self.activity.start_waiting();
        response?
    }
}
