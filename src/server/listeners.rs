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
use holdfast_net::bind::{BindError, listen_on_all};
use holdfast_net::{Port, Stream};
use rustix::net::Shutdown;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinHandle;
use tracing::{info, warn};

use super::ServerError;
use super::admission::{self, AcceptFailures};
use crate::client::session::{Closing, Session};
use crate::client::sessions::TOO_MANY_CLIENTS;
use crate::node::clients::connection::Connection;
use crate::node::core::{Core, Shared};

/// A socket that clients connect to.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(Rc<TcpListener>),
    Unix(UnixListener),
    /// For clients that speak TLS.
    Tls(Rc<TcpListener>),
}

/// All sockets of one port.
#[derive(Debug)]
pub(crate) struct Listeners {
    port: Port,
    pub(super) sockets: Vec<Listener>,
}

impl Listeners {
    fn tcp(&self) -> Vec<Rc<TcpListener>> {
        let tcp = |listener: &Listener| match listener {
            Listener::Tcp(socket) | Listener::Tls(socket) => Some(Rc::clone(socket)),
            Listener::Unix(_) => None,
        };
        self.sockets.iter().filter_map(tcp).collect()
    }
}

/// Where clients can connect now.
#[derive(Debug)]
pub(crate) struct Listening {
    /// To those who accept.
    changes: UnboundedSender<Listeners>,
    sockets: BTreeMap<Port, Vec<Rc<TcpListener>>>,
}

impl Listening {
    /// Listens where `changed` says, if that is not where `now` says. If that fails, nothing has changed.
    ///
    /// # Errors
    /// The option that cannot be followed, and why.
    pub(crate) fn move_to(
        &mut self,
        changed: &Config,
        now: &Config,
    ) -> Result<(), (&'static str, ServerError)> {
        let is_moved = |port: &Port| changed.port_number(*port) != now.port_number(*port);
        // Two sockets cannot listen at one address, be it that the one listens at all addresses.
        let is_rebound = |port: &Port| !is_moved(port) && changed.bind != now.bind;
        let ports = [Port::Plain, Port::Tls];
        let rebound: Vec<_> = ports.into_iter().filter(is_rebound).collect();
        for socket in self.sockets_of(&rebound) {
            log_failure(
                "stop listening",
                rustix::net::shutdown(socket, Shutdown::Both),
            );
        }
        let listen = |port: Port| {
            let option = if is_moved(&port) {
                port.option()
            } else {
                "bind"
            };
            listen(changed, port).map_err(|error| (option, error))
        };
        let elsewhere = ports
            .into_iter()
            .filter(|port| is_moved(port) || is_rebound(port));
        match elsewhere.map(listen).collect::<Result<Vec<_>, _>>() {
            Ok(listeners) => {
                listeners.into_iter().for_each(|it| self.accept_at(it));
                Ok(())
            }
            Err(error) => {
                for socket in self.sockets_of(&rebound) {
                    let backlog = i32::try_from(now.tcp_backlog).unwrap_or(i32::MAX);
                    log_failure("listen again", rustix::net::listen(socket, backlog));
                }
                Err(error)
            }
        }
    }

    fn sockets_of(&self, ports: &[Port]) -> impl Iterator<Item = &Rc<TcpListener>> {
        ports
            .iter()
            .filter_map(|port| self.sockets.get(port))
            .flatten()
    }

    fn accept_at(&mut self, listeners: Listeners) {
        self.sockets.insert(listeners.port, listeners.tcp());
        // Whoever accepts is there as long as commands run.
        drop(self.changes.send(listeners));
    }
}

fn log_failure(action: &str, result: rustix::io::Result<()>) {
    if let Err(error) = result {
        warn!(%error, "a socket does not {action}");
    }
}

/// Listens on the addresses of `bind` at a port.
pub(crate) fn listen(config: &Config, port: Port) -> Result<Listeners, ServerError> {
    let number = config.port_number(port);
    let failed = |BindError { address, source }| ServerError::Listen { address, source };
    let bound = match number {
        0 => Vec::new(),
        _ => listen_on_all(&config.bind, number, config.tcp_backlog).map_err(failed)?,
    };
    let mut sockets = Vec::new();
    for socket in bound {
        let address = format!("port {number}");
        let socket = TcpListener::from_std(socket);
        let socket = Rc::new(socket.map_err(|source| ServerError::Listen { address, source })?);
        sockets.push(match port {
            Port::Plain => Listener::Tcp(socket),
            Port::Tls => Listener::Tls(socket),
        });
    }
    if port == Port::Plain || number != 0 {
        let with_tls = port == Port::Tls;
        info!(port = number, with_tls, dir = %config.dir.display(), "listening");
    }
    Ok(Listeners { port, sockets })
}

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
    let mut listening = Listening {
        changes: sender,
        sockets: BTreeMap::new(),
    };
    begin.into_iter().for_each(|it| listening.accept_at(it));
    shared.borrow_mut().listening = Some(listening);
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

fn welcome(shared: &Shared, stream: Stream) {
    let mut core = shared.borrow_mut();
    core.stats.connections += 1;
    let refusal = refusal(&core, &stream);
    if let Some(refusal) = refusal {
        core.stats.connections_rejected += 1;
        if !stream.is_tls() || core.sessions.len() >= core.config.clients_max {
            admission::refuse(&stream, refusal);
            return;
        }
    }
    if let Err(error) = prepare(&stream, core.config.tcp_keepalive_seconds) {
        warn!(%error, "cannot set the options of a socket");
    }
    let stream = Rc::new(stream);
    let id = core.sessions.next_id();
    let user = Rc::clone(core.users.default_user());
    let mut session = Session::new(id, Rc::clone(&stream), user);
    if let Some(refusal) = refusal {
        // It is heard once the handshake is over, which is the connection's to make.
        session.out.reply.raw(refusal);
        session.out.release_all();
        session.closing = Closing::AfterReplies;
    }
    core.sessions.add(session);
    drop(core);
    tokio::task::spawn_local(Connection::new(Rc::clone(shared), id, stream));
}

/// What a client is told that may not connect.
fn refusal(core: &Core, stream: &Stream) -> Option<&'static [u8]> {
    if core.sessions.len() >= core.config.clients_max {
        return Some(TOO_MANY_CLIENTS);
    }
    let is_remote = stream
        .peer()
        .is_some_and(|peer| !peer.ip().to_canonical().is_loopback());
    if is_remote && core.config.protected_mode && core.users.default_user().is_passwordless() {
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
