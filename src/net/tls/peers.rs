//! Links between nodes over TLS, where both ends must have a certificate. The greeting of nodes follows inside, with the secret
//! of the cluster (`raft/src/peer/hello.rs`).
//!
//! Always holds: handshakes are made on threads of their own, one for each direction. After a change of the leader each client of
//! the other nodes costs one, which is milliseconds of arithmetic, and neither heartbeats nor the links for them can wait behind that.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use holdfast_raft::{Accept, Dial, Dialing, Incoming, PeerStream, TcpAccept, TcpDial};
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, mpsc};

use super::Credentials;
use crate::TlsStream;

/// A node that connects has agreed within this time, or loses its connection.
const HANDSHAKE_MAX: Duration = Duration::from_secs(3);
/// Connections at most whose other end has not shown a certificate yet; more are closed at once.
const STRANGERS_COUNT_MAX: usize = 256;
/// Connections that wait for the raft thread, at most.
const AGREED_COUNT_MAX: usize = 64;
/// How long nothing is accepted after that has failed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A thread for handshakes.
#[derive(Debug)]
pub struct HandshakeThread(Handle);

impl HandshakeThread {
    /// Starts it. It ends with the process.
    ///
    /// # Errors
    /// The operating system has no thread left.
    pub fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        std::thread::Builder::new()
            .name("handshakes".to_owned())
            .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        Ok(Self(handle))
    }
}

/// Connects to other nodes.
#[derive(Debug)]
pub struct TlsDial {
    /// The certificates in use.
    pub credentials: Credentials,
    /// Runs the handshakes.
    pub handshakes: HandshakeThread,
}

impl Dial for TlsDial {
    fn dial(&self, address: &str) -> Dialing {
        let (credentials, address) = (self.credentials.clone(), address.to_owned());
        let agreeing = async move {
            let socket = socket(TcpDial.dial(&address).await?)?;
            let mut stream = credentials.connect_peer(socket)?;
            stream.agree().await?;
            Ok(stream)
        };
        // Whoever dials may have given up by then.
        let agreeing = self.handshakes.0.spawn(async {
            let agreed = tokio::time::timeout(HANDSHAKE_MAX, agreeing).await;
            agreed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        });
        Box::pin(async move { adopted(agreeing.await.map_err(io::Error::other)?) })
    }
}

/// Takes connections from other nodes.
#[derive(Debug)]
pub struct TlsAccept {
    /// The listening sockets.
    pub sockets: Arc<TcpAccept>,
    /// The certificates in use.
    pub credentials: Credentials,
    /// Runs the handshakes.
    pub handshakes: HandshakeThread,
}

impl Accept for TlsAccept {
    fn incoming(&self) -> io::Result<Incoming> {
        let (sender, receiver) = mpsc::channel(AGREED_COUNT_MAX);
        let (sockets, credentials) = (Arc::clone(&self.sockets), self.credentials.clone());
        self.handshakes.0.spawn(async move {
            match sockets.incoming() {
                Ok(incoming) => agree_with_all(incoming, credentials, sender).await,
                Err(error) => drop(sender.send(Err(error)).await),
            }
        });
        let next = |mut receiver: mpsc::Receiver<io::Result<TlsStream>>| async move {
            let agreed = receiver.recv().await?;
            Some((adopted(agreed), receiver))
        };
        Ok(Box::pin(futures_util::stream::unfold(receiver, next)))
    }
}

/// Accepts until nobody takes the connections any more.
async fn agree_with_all(
    mut incoming: Incoming,
    credentials: Credentials,
    sender: mpsc::Sender<io::Result<TlsStream>>,
) {
    let places = Arc::new(Semaphore::new(STRANGERS_COUNT_MAX));
    loop {
        let accepted = tokio::select! {
            biased;
            () = sender.closed() => return,
            accepted = incoming.next() => accepted,
        };
        let stream = match accepted {
            None => return,
            Some(Ok(stream)) => stream,
            Some(Err(error)) => {
                drop(sender.send(Err(error)).await);
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
            continue;
        };
        let (credentials, sender) = (credentials.clone(), sender.clone());
        tokio::spawn(async move {
            let agreeing = tokio::time::timeout(HANDSHAKE_MAX, agree(stream, &credentials));
            // The stream has logged a failed handshake. It is not passed on: an error would pause the listener.
            if let Ok(Ok(stream)) = agreeing.await {
                drop(sender.send(Ok(stream)).await);
            }
            drop(place);
        });
    }
}

async fn agree(stream: Box<dyn PeerStream>, credentials: &Credentials) -> io::Result<TlsStream> {
    let mut stream = credentials.accept_peer(socket(stream)?)?;
    stream.agree().await?;
    Ok(stream)
}

fn socket(stream: Box<dyn PeerStream>) -> io::Result<TcpStream> {
    let stream = stream.into_any().downcast::<TcpStream>();
    stream
        .map(|stream| *stream)
        .map_err(|_| io::ErrorKind::Unsupported.into())
}

/// The connection, watched by this thread from now on.
fn adopted(agreed: io::Result<TlsStream>) -> io::Result<Box<dyn PeerStream>> {
    Ok(Box::new(agreed?.adopt()?))
}
