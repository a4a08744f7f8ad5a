//! Accepts client connections. CONFIG SET of a port or of `bind` replaces the TCP listeners.
//!
//! Every accepted connection becomes a session and counts against `maxclients`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::{Rc, Weak};
use std::time::Duration;

use holdfast_config::Config;
use holdfast_net::Stream;
use tokio::net::{TcpStream, UnixListener};
use tokio::task::JoinHandle;
use tracing::warn;

use super::ServerError;
use super::admission::{self, AcceptFailures};
use crate::client::session::{Closing, Session};
use crate::client::sessions::TOO_MANY_CLIENTS;
use crate::node::admission::waiting;
use crate::node::connection::Connection;
use crate::node::core::{Core, Shared};
use crate::node::listeners::{ClientPort, Listener, Listeners, Listening};
use crate::node::logins;

pub(super) fn listen_unix(
    config: &Config,
    mode: u32,
) -> Result<Option<Rc<UnixListener>>, ServerError> {
    let Some(path) = &config.unix_socket else {
        return Ok(None);
    };
    let listener = listen_at_path(path, mode);
    let listener = listener.map_err(|source| ServerError::Listen {
        address: path.display().to_string(),
        source,
    })?;
    Ok(Some(Rc::new(listener)))
}

fn listen_at_path(path: &std::path::Path, mode: u32) -> io::Result<UnixListener> {
    use std::os::unix::fs::PermissionsExt;
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    Ok(listener)
}

/// Starts to accept connections. Returns the task of the Unix socket.
pub(super) fn spawn(
    shared: &Shared,
    tcp: Vec<Listeners>,
    unix: Option<Rc<UnixListener>>,
) -> Option<JoinHandle<()>> {
    let weak = unix.as_ref().map(Rc::downgrade).unwrap_or_default();
    tokio::task::spawn_local(accept_tcp(Rc::clone(shared), tcp, weak));
    unix.map(|it| tokio::task::spawn_local(accept(Rc::clone(shared), Listener::Unix(it))))
}

/// Accepts on the TCP ports, and switches to the listeners that CONFIG SET opens.
async fn accept_tcp(shared: Shared, initial: Vec<Listeners>, unix: Weak<UnixListener>) {
    let (sender, mut changes) = tokio::sync::mpsc::unbounded_channel();
    let mut listening = Listening::new(sender, unix);
    initial.into_iter().for_each(|it| listening.install(it));
    shared.borrow_mut().listening = Some(listening);
    let mut tasks: BTreeMap<ClientPort, Vec<JoinHandle<()>>> = BTreeMap::new();
    while let Some(Listeners { port, sockets }) = changes.recv().await {
        let accepting = sockets
            .into_iter()
            .map(|socket| tokio::task::spawn_local(accept(Rc::clone(&shared), socket)))
            .collect();
        for task in tasks.insert(port, accepting).into_iter().flatten() {
            task.abort();
        }
    }
}

async fn accept(shared: Shared, listener: Listener) {
    accept_with(shared, listener, open_session).await;
}

/// Accepts connections forever, and passes each to `open`.
pub(super) async fn accept_with(shared: Shared, listener: Listener, open: fn(&Shared, Stream)) {
    let mut failures = AcceptFailures::new();
    loop {
        match accept_one(&shared, &listener).await {
            Ok(stream) => {
                failures.clear();
                open(&shared, stream);
            }
            // The socket was shut down: another one replaces it, or it listens again if that fails.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Err(error) => {
                let refused = failures.handle(&error, accept_one(&shared, &listener));
                if refused.await.is_some() {
                    shared.borrow_mut().stats.connections_rejected += 1;
                }
            }
        }
    }
}

async fn accept_one(shared: &Shared, listener: &Listener) -> io::Result<Stream> {
    match listener {
        Listener::Tcp(listener) => Ok(Stream::Tcp(listener.accept().await?.0)),
        Listener::Unix(listener) => Ok(Stream::Unix(listener.accept().await?.0)),
        Listener::Tls(listener) => with_tls(shared, listener.accept().await?.0),
    }
}

fn with_tls(shared: &Shared, socket: TcpStream) -> io::Result<Stream> {
    let stream = shared
        .borrow()
        .config
        .tls
        .credentials
        .accept_client(socket)?;
    Ok(Stream::Tls(Box::new(RefCell::new(stream))))
}

pub(super) fn open_session(shared: &Shared, stream: Stream) {
    let mut core = shared.borrow_mut();
    core.stats.connections += 1;
    let has_waited = waiting::take_from_backlog(&mut core);
    let refusal = refusal(&core, &stream);
    if let Some(refusal) = refusal {
        core.stats.connections_rejected += 1;
        if !stream.is_tls() || is_full(&core) {
            admission::refuse(&stream, refusal);
            return;
        }
    }
    if let Err(error) = set_socket_options(&stream, core.config.tcp_keepalive_seconds) {
        warn!(%error, "cannot set socket options");
    }
    let (stream, pipe) = match core.clients.io_threads().attach(stream) {
        Ok(attached) => attached,
        Err(error) => return warn!(%error, "cannot pass a connection to an I/O thread"),
    };
    let stream = Rc::new(stream);
    let id = core.clients.sessions_mut().next_id();
    let user = Rc::clone(core.clients.users().default_user());
    let mut session = Session::new(id, Rc::clone(&stream), user);
    session.io.set_pipe(pipe);
    logins::begin(&core, &mut session);
    logins::certificate::expect(&core, &mut session);
    if has_waited {
        waiting::overtake(&mut session);
    }
    if let Some(refusal) = refusal {
        // A TLS client can be told only after the handshake, which the connection's task performs.
        session.out.reply.raw(refusal);
        session.out.release_all();
        session.closing = Closing::AfterReplies;
    }
    core.clients.sessions_mut().add(session);
    drop(core);
    tokio::task::spawn_local(Connection::new(Rc::clone(shared), id, stream));
}

/// The error reply for a client that may not connect.
fn refusal(core: &Core, stream: &Stream) -> Option<&'static [u8]> {
    if is_full(core) {
        return Some(TOO_MANY_CLIENTS);
    }
    if is_remote(stream)
        && core.config.protected_mode
        && core.clients.users().default_user().is_passwordless()
    {
        return Some(
            b"-DENIED Holdfast runs in protected mode: it has no password and serves local clients only. \
              Set `requirepass`, or `protected-mode no` if every host that can connect may read and write all data.\r\n",
        );
    }
    None
}

/// Whether `maxclients` is reached. The clients of the Sentinel ports count too.
pub(super) fn is_full(core: &Core) -> bool {
    let sentinel_count = core.features.sentinel.events.clients_count();
    core.clients.sessions().len() + sentinel_count >= core.config.clients_max
}

pub(super) fn is_remote(stream: &Stream) -> bool {
    stream
        .peer()
        .is_some_and(|peer| !peer.ip().to_canonical().is_loopback())
}

pub(super) fn set_socket_options(stream: &Stream, keepalive_seconds: u32) -> io::Result<()> {
    match stream {
        Stream::Tcp(socket) => set_tcp_options(socket, keepalive_seconds),
        Stream::Tls(stream) => set_tcp_options(stream.borrow().socket(), keepalive_seconds),
        Stream::Shared(stream) => set_socket_options(&stream.lock(), keepalive_seconds),
        Stream::Unix(_) | Stream::Virtual(_) => Ok(()),
    }
}

fn set_tcp_options(stream: &TcpStream, keepalive_seconds: u32) -> io::Result<()> {
    use rustix::net::sockopt;
    stream.set_nodelay(true)?;
    if keepalive_seconds > 0 {
        let interval = Duration::from_secs(u64::from(keepalive_seconds / 3).max(1));
        sockopt::set_socket_keepalive(stream, true)?;
        sockopt::set_tcp_keepidle(stream, Duration::from_secs(u64::from(keepalive_seconds)))?;
        sockopt::set_tcp_keepintvl(stream, interval)?;
        sockopt::set_tcp_keepcnt(stream, 3)?;
    }
    Ok(())
}
