//! Blocking connections to other servers. MIGRATE and REPLICAOF use them on threads of their own.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use tracing::warn;

/// The size of the read buffer. While a primary's clients WAIT, its stream is fsynced after each read.
const READ_BYTES: usize = 256 << 10;
/// The longest status or error line.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// A byte stream, with or without TLS.
pub trait Duplex: Read + Write {}

impl<S: Read + Write> Duplex for S {}

/// Reads are buffered, writes are not.
pub type Connection = BufReader<Box<dyn Duplex>>;

/// Connects to `address` within `timeout`. Binds to the local host `source` first if possible, as Redis does.
pub fn connect(
    address: SocketAddr,
    source: Option<&str>,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let socket = source.and_then(|source| {
        bound_to(source, address)
            .inspect_err(
                |error| warn!(source, %error, "cannot bind to bind-source-addr; connecting from the default address"),
            )
            .ok()
    });
    let Some(socket) = socket else {
        return TcpStream::connect_timeout(&address, timeout);
    };
    // Linux applies the write timeout to `connect` too.
    socket.set_write_timeout(Some(timeout))?;
    rustix::net::connect(&socket, &address)?;
    Ok(socket)
}

/// A socket bound to an address of `host` in the same address family as `target`.
fn bound_to(host: &str, target: SocketAddr) -> io::Result<TcpStream> {
    let mut own = (host, 0).to_socket_addrs()?;
    let own = own.find(|own| own.is_ipv4() == target.is_ipv4());
    let family = match target {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    rustix::net::bind(&socket, &own.ok_or(io::ErrorKind::AddrNotAvailable)?)?;
    Ok(socket.into())
}

/// Wraps `socket`, in TLS if `tls` is given. `timeout` applies to each read and write.
pub fn over(
    socket: TcpStream,
    timeout: Duration,
    tls: Option<&Arc<ClientConfig>>,
) -> io::Result<Connection> {
    let name = ServerName::from(socket.peer_addr()?.ip());
    over_named(socket, timeout, tls.map(|config| (config, name)))
}

/// As [`over`], with the name that the server's certificate is for.
pub fn over_named(
    socket: TcpStream,
    timeout: Duration,
    tls: Option<(&Arc<ClientConfig>, ServerName<'static>)>,
) -> io::Result<Connection> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    let Some((config, name)) = tls else {
        return Ok(BufReader::with_capacity(READ_BYTES, Box::new(socket)));
    };
    let tls = ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
    Ok(BufReader::with_capacity(
        READ_BYTES,
        Box::new(StreamOwned::new(tls, socket)),
    ))
}

/// Reads a line without its CRLF. A bare line feed, which a primary sends as a keepalive, gives an empty line.
pub fn line(connection: &mut Connection) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    connection
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)?;
    if !line.ends_with(b"\r\n") && line != b"\n" {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    line.truncate(line.trim_ascii_end().len());
    Ok(line)
}
