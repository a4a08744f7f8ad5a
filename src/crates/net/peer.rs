//! How the nodes of a cluster reach each other. Plain TCP is implemented here and TLS in
//! [`crate::tls`]; tests supply simulated networks.

use std::any::Any;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::time::Duration;

use futures_util::Stream;
use rustix::net::sockopt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// How long a connection is idle before each TCP keepalive probe.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The kernel closes a connection whose data or probes stay unacknowledged for this long. That
/// includes a live peer whose receive buffer is full, so the limit must outlast a slow command.
/// Raft's own connections have shorter limits.
const USER_TIMEOUT_MS: u32 = 20_000;

/// One node in the configured node list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its id.
    pub id: u64,
    /// Where peers reach it, as `host:port`.
    pub peer_address: String,
    /// Where clients reach it. Opaque to Raft.
    pub client_address: String,
}

/// A byte stream to another node, such as TCP or TLS.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static {
    /// Allows downcasting to the concrete stream type.
    fn into_any(self: Box<Self>) -> Box<dyn Any + Send>;
}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin + 'static> PeerStream for S {
    fn into_any(self: Box<Self>) -> Box<dyn Any + Send> {
        self
    }
}

impl std::fmt::Debug for dyn PeerStream {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("PeerStream")
    }
}

/// A connection attempt in progress.
pub type Dialing = Pin<Box<dyn Future<Output = io::Result<Box<dyn PeerStream>>> + Send>>;

/// Opens connections to peers.
pub trait Dial: Send + Sync {
    /// Connects to `address`, a `host:port`.
    fn dial(&self, address: &str) -> Dialing;

    /// Reports that the handshake on the last connection to `address` has failed. If that is a name,
    /// another of its IP addresses may lead to the right node.
    fn note_refusal(&self, _address: &str) {}
}

/// Opens plain TCP connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(&self, address: &str) -> Dialing {
        let address = address.to_owned();
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            set_options(&stream)?;
            let stream: Box<dyn PeerStream> = Box::new(stream);
            Ok(stream)
        })
    }
}

/// A stream of accepted peer connections.
pub type Incoming = Pin<Box<dyn Stream<Item = io::Result<Box<dyn PeerStream>>> + Send>>;

/// Accepts connections from peers.
pub trait Accept: Send + Sync {
    /// Starts accepting. Called on the raft thread.
    ///
    /// # Errors
    /// The listener cannot be set up.
    fn incoming(&self) -> io::Result<Incoming>;
}

/// Accepts plain TCP connections on any of these listeners.
#[derive(Debug)]
pub struct TcpAccept(pub Vec<std::net::TcpListener>);

impl Accept for TcpAccept {
    fn incoming(&self) -> io::Result<Incoming> {
        let each: io::Result<Vec<Incoming>> = self.0.iter().map(incoming_at).collect();
        Ok(Box::pin(futures_util::stream::select_all(each?)))
    }
}

fn incoming_at(listener: &std::net::TcpListener) -> io::Result<Incoming> {
    let listener = listener.try_clone()?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let accept = |listener: tokio::net::TcpListener| async move {
        let accepted = listener.accept().await.map(|(stream, address)| {
            if let Err(error) = set_options(&stream) {
                tracing::debug!(%address, "cannot set the options of a peer socket: {error}");
            }
            let stream: Box<dyn PeerStream> = Box::new(stream);
            stream
        });
        Some((accepted, listener))
    };
    Ok(Box::pin(futures_util::stream::unfold(listener, accept)))
}

/// Sets the options of every peer socket. TLS runs on top of these sockets.
fn set_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    Ok(sockopt::set_tcp_user_timeout(stream, USER_TIMEOUT_MS)?)
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn both_ends_of_a_connection_detect_a_dead_peer() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let mut incoming = TcpAccept(vec![listener]).incoming().expect("it listens");
        let dialed = TcpDial.dial(&address).await.expect("it connects");
        let accepted = incoming.next().await.expect("a caller").expect("accepted");
        for stream in [dialed, accepted] {
            let stream = stream.into_any().downcast::<TcpStream>().expect("TCP");
            assert_eq!(sockopt::socket_keepalive(&*stream), Ok(true));
            assert_eq!(sockopt::tcp_keepidle(&*stream), Ok(KEEPALIVE_INTERVAL));
            assert_eq!(sockopt::tcp_user_timeout(&*stream), Ok(USER_TIMEOUT_MS));
        }
    }
}
