//! Mutual TLS between nodes. Raft's own handshake, which checks `cluster-secret`, runs inside the TLS connection.
//!
//! TLS handshakes run on dedicated threads, one per direction. Each costs
//! milliseconds of CPU, and heartbeats must not wait behind them.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, mpsc};

use super::Credentials;
use crate::TlsStream;
use crate::peer::{Accept, Dial, Dialing, Incoming, PeerStream, TcpAccept, TcpDial};

/// The time limit of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The most concurrent incoming handshakes. Further connections are closed at once.
const HANDSHAKES_COUNT_MAX: usize = 256;
/// The most established connections that wait for the Raft thread.
const ESTABLISHED_COUNT_MAX: usize = 64;
/// The pause after `accept` fails.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A thread that runs handshakes.
#[derive(Debug)]
pub struct HandshakeThread(Handle);

impl HandshakeThread {
    /// Starts the thread, which runs until the process exits.
    ///
    /// # Errors
    /// The thread or its runtime cannot be created.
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
        let handshake = async move {
            let socket = socket(TcpDial.dial(&address).await?)?;
            let mut stream = credentials.connect_peer(socket)?;
            stream.agree().await?;
            Ok(stream)
        };
        // The task has its own timeout, because the caller may stop waiting for it.
        let handshake = self.handshakes.0.spawn(async {
            let established = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
            established.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        });
        Box::pin(async move { adopted(handshake.await.map_err(io::Error::other)?) })
    }
}

/// Accepts connections from other nodes.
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
        let (sender, receiver) = mpsc::channel(ESTABLISHED_COUNT_MAX);
        let (sockets, credentials) = (Arc::clone(&self.sockets), self.credentials.clone());
        self.handshakes.0.spawn(async move {
            match sockets.incoming() {
                Ok(incoming) => accept_all(incoming, credentials, sender).await,
                Err(error) => drop(sender.send(Err(error)).await),
            }
        });
        let next = |mut receiver: mpsc::Receiver<io::Result<TlsStream>>| async move {
            let established = receiver.recv().await?;
            Some((adopted(established), receiver))
        };
        Ok(Box::pin(futures_util::stream::unfold(receiver, next)))
    }
}

/// Accepts connections and runs their handshakes until the receiver is dropped.
async fn accept_all(
    mut incoming: Incoming,
    credentials: Credentials,
    sender: mpsc::Sender<io::Result<TlsStream>>,
) {
    let permits = Arc::new(Semaphore::new(HANDSHAKES_COUNT_MAX));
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
        let Ok(permit) = Arc::clone(&permits).try_acquire_owned() else {
            continue;
        };
        let (credentials, sender) = (credentials.clone(), sender.clone());
        tokio::spawn(async move {
            let handshake =
                tokio::time::timeout(HANDSHAKE_TIMEOUT, accept_one(stream, &credentials));
            // The stream has logged a failed handshake. It is not passed on: an error would pause the listener.
            if let Ok(Ok(stream)) = handshake.await {
                drop(sender.send(Ok(stream)).await);
            }
            drop(permit);
        });
    }
}

async fn accept_one(
    stream: Box<dyn PeerStream>,
    credentials: &Credentials,
) -> io::Result<TlsStream> {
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

/// Registers the connection with the current thread's runtime.
fn adopted(established: io::Result<TlsStream>) -> io::Result<Box<dyn PeerStream>> {
    Ok(Box::new(established?.adopt()?))
}
