//! Opens listening sockets on the addresses of `bind`, for clients and for peers.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs as _};

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use tracing::info;

/// An address of `bind` that cannot be listened on.
#[derive(Debug)]
pub struct BindError {
    /// As `host:port`.
    pub address: String,
    /// The error of the operating system.
    pub source: io::Error,
}

/// Opens a non-blocking listener on `port` of each address. An address with a leading `-` is skipped if it is unavailable.
///
/// # Errors
/// An address without a leading `-` is unavailable.
pub fn listen_on_all(
    addresses: &[String],
    port: u16,
    backlog: u32,
) -> Result<Vec<TcpListener>, BindError> {
    let mut sockets = Vec::new();
    for bind in addresses {
        let (bind, is_optional) = bind
            .strip_prefix('-')
            .map_or((bind.as_str(), false), |bind| (bind, true));
        match listen_on(bind, port, backlog) {
            Ok(socket) => sockets.push(socket),
            Err(error) if is_optional => {
                info!(bind, port, %error, "skipping an optional bind address that is unavailable");
            }
            Err(source) => {
                let address = format!("{bind}:{port}");
                return Err(BindError { address, source });
            }
        }
    }
    Ok(sockets)
}

/// The socket address for one address of `bind`.
///
/// # Errors
/// It is neither an IP address nor a known host name.
pub fn resolve(bind: &str, port: u16) -> io::Result<SocketAddr> {
    let host = match bind {
        "*" => "0.0.0.0",
        "::*" => "::",
        host => host,
    };
    let address = (host, port).to_socket_addrs()?.next();
    address.ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
}

fn listen_on(bind: &str, port: u16, backlog: u32) -> io::Result<TcpListener> {
    let address = resolve(bind, port)?;
    let family = match address.is_ipv4() {
        true => AddressFamily::INET,
        false => AddressFamily::INET6,
    };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
    if address.is_ipv6() {
        // Otherwise `::` would also occupy the port on `0.0.0.0`.
        sockopt::set_ipv6_v6only(&socket, true)?;
    }
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &address)?;
    rustix::net::listen(&socket, i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(socket.into())
}
