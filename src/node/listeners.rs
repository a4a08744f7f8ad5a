//! The TCP sockets that the node listens on. CONFIG SET of a port or of `bind` replaces them, and
//! `server::listeners` accepts connections from them.

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use holdfast_config::Config;
use holdfast_net::bind::{BindError, listen_on_all};
use holdfast_net::{Port, readiness};
use rustix::net::Shutdown;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::mpsc::UnboundedSender;
use tracing::{info, warn};

/// A socket that clients connect to.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(Rc<TcpListener>),
    Unix(Rc<UnixListener>),
    /// A TCP socket for TLS clients.
    Tls(Rc<TcpListener>),
}

/// A TCP port for the clients of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClientPort {
    Own(Port),
    Balancer,
}

impl ClientPort {
    const ALL: [Self; 3] = [Self::Own(Port::Plain), Self::Own(Port::Tls), Self::Balancer];

    const fn option(self) -> &'static str {
        match self {
            Self::Own(kind) => kind.option(),
            Self::Balancer => "balancer-port",
        }
    }

    /// The number to listen on, or 0 if the port is disabled or shares the sockets of another.
    fn number(self, config: &Config) -> u16 {
        match self {
            Self::Own(kind) => config.port_number(kind),
            Self::Balancer if [config.port, config.tls.port].contains(&config.balancer_port) => 0,
            Self::Balancer => config.balancer_port,
        }
    }

    const fn kind(self, config: &Config) -> Port {
        match self {
            Self::Own(kind) => kind,
            Self::Balancer if config.tls.port != 0 => Port::Tls,
            Self::Balancer => Port::Plain,
        }
    }

    /// The ports whose sockets a change replaces.
    fn affected(changed: &Config, now: &Config) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|port| {
            port.number(changed) != port.number(now)
                || port.kind(changed) != port.kind(now)
                || changed.bind != now.bind
        })
    }

    /// The option to blame if its new sockets cannot be opened.
    fn blamed(self, changed: &Config, now: &Config) -> &'static str {
        match self.number(changed) == self.number(now) {
            true => "bind",
            false => self.option(),
        }
    }
}

/// All sockets of one port.
#[derive(Debug)]
pub(crate) struct Listeners {
    pub(crate) port: ClientPort,
    pub(crate) sockets: Vec<Listener>,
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

/// The sockets that are currently listening.
#[derive(Debug)]
pub(crate) struct Listening {
    /// Sends new sockets to the task that accepts connections.
    changes: UnboundedSender<Listeners>,
    sockets: BTreeMap<ClientPort, Vec<Rc<TcpListener>>>,
    unix: Weak<UnixListener>,
    /// The listen queues have not been empty since [`Self::note_backlog`].
    has_noted_backlog: bool,
}

impl Listening {
    /// No TCP sockets yet. Each set that is added is sent to `changes`, for the task that accepts.
    pub(crate) const fn new(changes: UnboundedSender<Listeners>, unix: Weak<UnixListener>) -> Self {
        Self {
            changes,
            sockets: BTreeMap::new(),
            unix,
            has_noted_backlog: false,
        }
    }

    /// Remembers whether connections wait to be accepted.
    pub(crate) fn note_backlog(&mut self) {
        let mut sockets = self.sockets.values().flatten();
        self.has_noted_backlog = sockets.any(|socket| readiness::has_backlog(&**socket))
            || (self.unix.upgrade()).is_some_and(|socket| readiness::has_backlog(&*socket));
    }

    /// Whether the connection that was just accepted may be one of those.
    pub(crate) fn take_from_backlog(&mut self) -> bool {
        let was_waiting = self.has_noted_backlog;
        if was_waiting {
            self.note_backlog();
        }
        was_waiting
    }

    /// Moves the sockets whose port or addresses differ between `now` and `changed`. On failure,
    /// the old sockets keep listening.
    ///
    /// # Errors
    /// The option that cannot be applied, and the reason.
    pub(crate) fn rebind(
        &mut self,
        changed: &Config,
        now: &Config,
        addresses: &[String],
    ) -> Result<(), (&'static str, BindError)> {
        let affected = || ClientPort::affected(changed, now);
        // If a number stays in use, even for another port, its old sockets must stop first.
        let is_rebound =
            |old: &ClientPort| affected().any(|it| it.number(changed) == old.number(now));
        let rebound: Vec<_> = affected().filter(is_rebound).collect();
        for socket in self.sockets_of(&rebound) {
            log_failure(
                "stop listening",
                rustix::net::shutdown(socket, Shutdown::Both),
            );
        }
        let listen = |port: ClientPort| {
            listen(changed, addresses, port).map_err(|error| (port.blamed(changed, now), error))
        };
        match affected().map(listen).collect::<Result<Vec<_>, _>>() {
            Ok(listeners) => {
                listeners.into_iter().for_each(|it| self.install(it));
                Ok(())
            }
            Err(error) => {
                for socket in self.sockets_of(&rebound) {
                    let backlog = i32::try_from(now.tcp_backlog).unwrap_or(i32::MAX);
                    log_failure("resume listening", rustix::net::listen(socket, backlog));
                }
                Err(error)
            }
        }
    }

    fn sockets_of(&self, ports: &[ClientPort]) -> impl Iterator<Item = &Rc<TcpListener>> {
        ports
            .iter()
            .filter_map(|port| self.sockets.get(port))
            .flatten()
    }

    /// Closes all sockets, because the process is about to exit.
    pub(crate) fn close(&mut self) {
        for port in self.sockets.keys().copied().collect::<Vec<_>>() {
            let sockets = Vec::new();
            self.install(Listeners { port, sockets });
        }
    }

    /// Replaces the sockets of one port, and hands them to the task that accepts connections.
    pub(crate) fn install(&mut self, listeners: Listeners) {
        self.sockets.insert(listeners.port, listeners.tcp());
        // The receiving task lives as long as commands run.
        drop(self.changes.send(listeners));
    }
}

/// Opens and closes the sockets that [`Listening::rebind`] would need.
///
/// # Errors
/// The option that cannot be applied, and the reason.
pub(crate) fn check_rebind(
    changed: &Config,
    now: &Config,
    addresses: &[String],
) -> Result<(), (&'static str, BindError)> {
    let affected = || ClientPort::affected(changed, now);
    for port in affected().filter(|port| port.number(changed) != 0) {
        // If this node is about to give the number up, the addresses are tried on any free one.
        let is_held = affected().any(|old| old.number(now) == port.number(changed));
        let number = if is_held { 0 } else { port.number(changed) };
        listen_on_all(addresses, number, changed.tcp_backlog)
            .map_err(|error| (port.blamed(changed, now), error))?;
    }
    Ok(())
}

/// Whether a change needs new sockets.
pub(crate) fn opens_sockets(changed: &Config, now: &Config) -> bool {
    ClientPort::affected(changed, now).any(|port| port.number(changed) != 0)
}

fn log_failure(action: &str, result: rustix::io::Result<()>) {
    if let Err(error) = result {
        warn!(%error, "failed to {action} on a client socket");
    }
}

/// Listens on all client ports.
pub(crate) fn listen_all(config: &Config) -> Result<Vec<Listeners>, BindError> {
    let ports = ClientPort::ALL.into_iter();
    ports
        .map(|port| listen(config, &config.bind, port))
        .collect()
}

/// Listens on one port at the addresses of `bind`. Port number 0 disables the port.
fn listen(config: &Config, addresses: &[String], port: ClientPort) -> Result<Listeners, BindError> {
    let (kind, number) = (port.kind(config), port.number(config));
    let sockets = listen_at(config, addresses, kind, number)?;
    if port == ClientPort::Own(Port::Plain) || number != 0 {
        let with_tls = kind == Port::Tls;
        info!(port = number, with_tls, dir = %config.dir.display(), "listening");
    }
    Ok(Listeners { port, sockets })
}

/// Opens the sockets for one port number at all addresses of `bind`.
pub(crate) fn listen_at(
    config: &Config,
    addresses: &[String],
    port: Port,
    number: u16,
) -> Result<Vec<Listener>, BindError> {
    let bound = match number {
        0 => Vec::new(),
        _ => listen_on_all(addresses, number, config.tcp_backlog)?,
    };
    let mut sockets = Vec::new();
    for socket in bound {
        let address = format!("port {number}");
        let socket = TcpListener::from_std(socket);
        let socket = Rc::new(socket.map_err(|source| BindError { address, source })?);
        sockets.push(match port {
            Port::Plain => Listener::Tcp(socket),
            Port::Tls => Listener::Tls(socket),
        });
    }
    Ok(sockets)
}
