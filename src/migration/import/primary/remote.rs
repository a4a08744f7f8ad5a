//! A blocking connection to the primary, or to another server of its deployment.

use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_net::Address;
use holdfast_net::blocking::{self, Duplex};
use holdfast_resp::{RespClient, Token, tokens};
use rustls::ClientConfig;

/// The largest reply to HELLO, INFO or CLUSTER NODES.
const REPLY_BYTES_MAX: usize = 1 << 20;

/// How to connect and log in.
#[derive(Clone)]
pub(super) struct Dialer {
    /// The local address to bind.
    source: Option<String>,
    /// The arguments of AUTH, if any.
    login: Vec<Vec<u8>>,
    tls: Option<Arc<ClientConfig>>,
    /// How long the server may stay silent.
    pub(super) timeout: Duration,
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Dialer").finish_non_exhaustive() // It holds a password.
    }
}

impl Dialer {
    pub(super) fn new(config: &Config) -> Self {
        let options = &config.redis_replication;
        Self {
            source: options.source.clone(),
            login: match (&options.user[..], &options.password[..]) {
                (_, []) => Vec::new(),
                ([], password) => vec![password.to_vec()],
                (user, password) => vec![user.to_vec(), password.to_vec()],
            },
            tls: config.tls.for_primary(),
            timeout: options.timeout,
        }
    }

    /// For a server that the operator has not named, and so gets no password.
    pub(super) fn without_login(config: &Config, timeout: Duration) -> Self {
        Self {
            login: Vec::new(),
            timeout,
            ..Self::new(config)
        }
    }

    pub(super) fn connect(&self, address: &Address) -> io::Result<Remote> {
        let socket = open_socket(address, self.source.as_deref(), self.timeout)?;
        let connection = blocking::over(socket.try_clone()?, self.timeout, self.tls.as_ref())?;
        let client = RespClient::bounded(connection, REPLY_BYTES_MAX);
        let mut remote = Remote { client, socket };
        let auth = [&[b"AUTH".to_vec()], &self.login[..]].concat();
        // The error is not passed on, because it may contain the password.
        if !self.login.is_empty() && !remote.ask(&auth)?.starts_with(b"+") {
            return Err(io::Error::other(
                "the primary rejected masteruser and masterauth; correct them with CONFIG SET",
            ));
        }
        Ok(remote)
    }
}

/// Connects to the first IP address of the host that accepts.
pub(super) fn open_socket(
    Address { host, port }: &Address,
    source: Option<&str>,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let mut socket = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in (host.as_str(), *port).to_socket_addrs()? {
        socket = socket.or_else(|_| blocking::connect(address, source, timeout));
    }
    socket
}

/// An open connection.
pub(super) struct Remote {
    pub(super) client: RespClient<Box<dyn Duplex>>,
    /// The socket under `client`, for setting timeouts.
    pub(super) socket: TcpStream,
}

impl Remote {
    pub(super) fn send(&mut self, command: &[impl AsRef<[u8]>]) -> io::Result<()> {
        self.client.send(command)
    }

    /// Returns the encoded reply, which may be an error.
    pub(super) fn ask(&mut self, command: &[impl AsRef<[u8]>]) -> io::Result<Vec<u8>> {
        self.client.call(command)
    }

    /// Returns the reply, which must be a string.
    pub(super) fn text(&mut self, command: &[&str]) -> io::Result<String> {
        let reply = self.ask(command)?;
        match tokens(&reply).next() {
            Some(Token::Bulk(text)) => Ok(String::from_utf8_lossy(text).into_owned()),
            _ => Err(unexpected(&String::from_utf8_lossy(&reply))),
        }
    }
}

/// A field in a reply to INFO.
pub(super) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// A numeric field in a reply to INFO.
pub(super) fn number(info: &str, name: &str) -> Option<u64> {
    field(info, name)?.parse().ok()
}

/// An error together with the server that it is about.
pub(super) fn located(Address { host, port }: &Address, error: impl std::fmt::Display) -> String {
    format!("{host}:{port}: {error}")
}

pub(super) fn unexpected(reply: &str) -> io::Error {
    let line = reply.lines().next().unwrap_or_default();
    io::Error::other(format!("unexpected reply from the primary: {line:.200}"))
}
