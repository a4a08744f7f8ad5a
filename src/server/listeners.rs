//! The sockets that clients connect to: who listens where, and who is let in. `server::serve` begins it, `CONFIG SET` of `port`,
//! `tls-port` and `bind` moves it.
//!
//! Always holds: every connection that is let in is a session, and counts against `maxclients`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_net::{Port, Stream};
use tokio::net::{TcpStream, UnixListener};
use tokio::task::JoinHandle;
use tracing::warn;

use super::ServerError;
use super::admission::{self, AcceptFailures};
use crate::client::session::{Closing, Session};
use crate::client::sessions::TOO_MANY_CLIENTS;
use crate::node::clients::connection::Connection;
use crate::node::core::{Core, Shared};
use crate::node::listeners::{Listener, Listeners, Listening};

pub(super) fn listen_unix(config: &Config, mode: u32) -> Result<Option<Listener>, ServerError> {
    let Some(path) = &config.unix_socket else {
        return Ok(None);
    };
    let listener = listen_at_path(path, mode);
    let listener = listener.map_err(|source| ServerError::Listen {
        address: path.display().to_string(),
        source,
    })?;
    Ok(Some(Listener::Unix(listener)))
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

/// Accepts at these sockets until `CONFIG SET` puts others in the place of those of a port.
pub(super) async fn accept_at(shared: Shared, begin: [Listeners; 2]) {
    let (sender, mut changes) = tokio::sync::mpsc::unbounded_channel();
    let mut listening = Listening::new(sender);
    begin.into_iter().for_each(|it| listening.accept_at(it));
    *shared.borrow_mut().process.listening_mut() = Some(listening);
    let mut tasks: BTreeMap<Port, Vec<JoinHandle<()>>> = BTreeMap::new();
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

pub(super) async fn accept(shared: Shared, listener: Listener) {
    let mut failures = AcceptFailures::new();
    loop {
        match accept_one(&shared, &listener).await {
            Ok(stream) => {
                failures.clear();
                welcome(&shared, stream);
            }
            // The socket was shut down: another one replaces it, or it listens again if that fails.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Err(error) => {
                let refused = failures.handle(&error, accept_one(&shared, &listener));
                if refused.await.is_some() {
                    shared.borrow_mut().process.stats_mut().connections_rejected += 1;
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

fn welcome(shared: &Shared, stream: Stream) {
    let mut core = shared.borrow_mut();
    core.process.stats_mut().connections += 1;
    let refusal = refusal(&core, &stream);
    if let Some(refusal) = refusal {
        core.process.stats_mut().connections_rejected += 1;
        if !stream.is_tls() || core.clients.sessions().len() >= core.config.clients_max {
            admission::refuse(&stream, refusal);
            return;
        }
    }
    if let Err(error) = prepare(&stream, core.config.tcp_keepalive_seconds) {
        warn!(%error, "cannot set the options of a socket");
    }
    let stream = Rc::new(stream);
    let id = core.clients.sessions_mut().next_id();
    let user = Rc::clone(core.clients.users().default_user());
    let mut session = Session::new(id, Rc::clone(&stream), user);
    if let Some(refusal) = refusal {
        // It is heard once the handshake is over, which is the connection's to make.
        session.out.reply.raw(refusal);
        session.out.release_all();
        session.closing = Closing::AfterReplies;
    }
    core.clients.sessions_mut().add(session);
    drop(core);
    tokio::task::spawn_local(Connection::new(Rc::clone(shared), id, stream));
}

/// What a client is told that may not connect.
fn refusal(core: &Core, stream: &Stream) -> Option<&'static [u8]> {
    if core.clients.sessions().len() >= core.config.clients_max {
        return Some(TOO_MANY_CLIENTS);
    }
    let is_remote = stream
        .peer()
        .is_some_and(|peer| !peer.ip().to_canonical().is_loopback());
    if is_remote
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

fn prepare(stream: &Stream, keepalive_seconds: u32) -> io::Result<()> {
    match stream {
        Stream::Tcp(socket) => prepare_tcp(socket, keepalive_seconds),
        Stream::Tls(stream) => prepare_tcp(stream.borrow().socket(), keepalive_seconds),
        Stream::Unix(_) => Ok(()),
    }
}

fn prepare_tcp(stream: &TcpStream, keepalive_seconds: u32) -> io::Result<()> {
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
