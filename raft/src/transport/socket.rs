//! How peer connections are opened and accepted. Plain TCP is implemented here; the server
//! supplies TLS, and tests supply simulated networks.

use std::future::Future;
use std::io;
use std::pin::Pin;

use futures_util::Stream;

use crate::transport::PeerStream;

/// A connection attempt in progress.
pub type Dialing = Pin<Box<dyn Future<Output = io::Result<Box<dyn PeerStream>>> + Send>>;

/// Opens connections to peers.
pub trait Dial: Send + Sync {
    /// Connects to `address`, a `host:port`.
    fn dial(&self, address: &str) -> Dialing;
}

/// Opens plain TCP connections.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(&self, address: &str) -> Dialing {
        let address = address.to_owned();
        Box::pin(async move {
            let stream = tokio::net::TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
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
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%address, "cannot set TCP_NODELAY on a peer socket: {error}");
            }
            let stream: Box<dyn PeerStream> = Box::new(stream);
            stream
        });
        Some((accepted, listener))
    };
    Ok(Box::pin(futures_util::stream::unfold(listener, accept)))
}
