//! TLS for clients, peers and outgoing connections, as configured by the `tls-*` options.
//!
//! A reload is atomic: if any file is unusable, the previous certificates stay in use. Open connections are not affected.
//!
//! - `settings`, `context`  the options, and the rustls configurations built from them
//! - `ciphers`              protocol versions and cipher suites
//! - `pem`, `identity`      certificate files; this node's certificate chain and private key
//! - `trust`, `verifier`    the CA certificates, and verification of the other side
//! - `certificate`          the X.509 fields that those checks read
//! - `algorithms`, `p521`, `pss`  signature algorithms, including those that `ring` lacks
//! - `stream`, `peers`      a non-blocking TLS connection; connections between nodes
//! - `renewal`              notices replaced files
//! - `self_test`            checks that the files would work between nodes
//! - `failure`              explains and logs failed handshakes

mod algorithms;
mod certificate;
mod ciphers;
mod context;
mod failure;
mod identity;
mod p521;
mod peers;
mod pem;
mod pss;
mod renewal;
mod self_test;
mod settings;
pub(crate) mod stream;
mod trust;
mod verifier;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use rustls::ClientConfig;
use thiserror::Error;
use tokio::net::TcpStream;

use failure::{FailureLog, Remote};
use stream::TlsStream;

pub use context::{CertificateInUse, TlsContext, client_config};
pub use peers::{HandshakeThread, TlsAccept, TlsDial};
pub use renewal::FilesDigest;
pub use self_test::PeerFault;
pub use settings::{ClientAuth, NameField, Settings};

/// Why the TLS options cannot be used.
#[derive(Debug, Error)]
pub enum TlsError {
    /// A required option is not set.
    #[error("{option} is not set: {needed_for}")]
    Missing {
        /// The option's name.
        option: &'static str,
        /// Why it is required.
        needed_for: &'static str,
    },
    /// A file or directory cannot be read.
    #[error("{option}: cannot read {}: {source}", path.display())]
    Unreadable {
        /// The option that names it.
        option: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A file has invalid or unsupported content.
    #[error("{option}: {} {reason}", path.display())]
    Unusable {
        /// The option that names it.
        option: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// An option has an invalid value.
    #[error("{option}: {reason}")]
    Value {
        /// The option's name.
        option: &'static str,
        /// What is wrong with the value.
        reason: String,
    },
}

/// The TLS options and the certificates in use.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// `tls-port`; 0 disables it.
    pub port: u16,
    /// `tls-replication`.
    pub secures_replication: bool,
    /// `tls-cluster`.
    pub secures_cluster: bool,
    /// The node has started as a member with a `tls-port`, and no option says whether nodes use TLS.
    pub is_implied_between_nodes: bool,
    /// The other `tls-*` options.
    pub settings: Settings,
    /// The context for new connections. Clones share it.
    pub credentials: Credentials,
}

impl Tls {
    /// Whether nodes use TLS with each other. A peer connection carries what Redis splits between replication and the cluster
    /// bus, so either option enables it.
    pub const fn is_between_nodes(&self) -> bool {
        self.secures_replication || self.secures_cluster || self.is_implied_between_nodes
    }

    /// The client configuration for MIGRATE, which uses TLS if `tls-cluster` is set, as in Redis.
    pub fn for_migration(&self) -> Option<Arc<ClientConfig>> {
        self.for_dialing().filter(|_| self.secures_cluster)
    }

    /// The client configuration for REPLICAOF, which uses TLS if `tls-replication` is set.
    pub fn for_primary(&self) -> Option<Arc<ClientConfig>> {
        self.for_dialing().filter(|_| self.secures_replication)
    }

    fn for_dialing(&self) -> Option<Arc<ClientConfig>> {
        let context = self.credentials.context().ok()?;
        Some(Arc::clone(&context.peers().ok()?.dial))
    }

    /// Reads the certificates and keys that the options name. Returns `None` if TLS is disabled.
    ///
    /// # Errors
    /// An option is missing or invalid, or a file is unusable.
    pub fn load(&self) -> Result<Option<TlsContext>, TlsError> {
        let is_enabled = self.port != 0 || self.is_between_nodes();
        is_enabled.then(|| TlsContext::load(self)).transpose()
    }
}

/// The current [`TlsContext`], shared by the threads that open and accept connections.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    current: Arc<RwLock<Option<Arc<TlsContext>>>>,
    failures: FailureLog,
}

impl Credentials {
    /// Uses `context` for new connections.
    pub fn replace(&self, context: TlsContext) {
        self.replace_shared(Arc::new(context));
    }

    /// Like [`Self::replace`], for a context that others hold too.
    pub fn replace_shared(&self, context: Arc<TlsContext>) {
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Some(context);
    }

    /// Wraps a client's socket. The first read or write starts the handshake, and a failed handshake is logged.
    ///
    /// # Errors
    /// No certificate is loaded.
    pub fn accept_client(&self, socket: TcpStream) -> io::Result<TlsStream> {
        let stream = TlsStream::accept(socket, Arc::clone(&self.context()?.clients))?;
        Ok(stream.logging_to(&self.failures, Remote::Client))
    }

    /// Like [`Self::accept_client`], but a client without a certificate is never refused: probes have none.
    ///
    /// # Errors
    /// No certificate is loaded.
    pub fn accept_http(&self, socket: TcpStream) -> io::Result<TlsStream> {
        let stream = TlsStream::accept(socket, Arc::clone(&self.context()?.http))?;
        Ok(stream.logging_to(&self.failures, Remote::Client))
    }

    /// Whether `tls-auth-clients` requires a certificate.
    pub fn requires_client_certificates(&self) -> bool {
        self.context()
            .is_ok_and(|context| context.client_auth == ClientAuth::Required)
    }

    /// When the certificates in use expire, since the Unix epoch. `server` and `client` are the chains that this node
    /// presents, and `ca` is the trusted issuer of the first.
    pub fn expiries(&self) -> Vec<(&'static str, Duration)> {
        let certificates = self.certificates().into_iter();
        certificates.map(|it| (it.role, it.expiry)).collect()
    }

    /// The certificates in use. There are none while TLS is disabled.
    pub fn certificates(&self) -> Vec<CertificateInUse> {
        let context = self.context();
        context
            .map(|it| it.certificates.clone())
            .unwrap_or_default()
    }

    fn accept_peer(&self, socket: TcpStream) -> io::Result<TlsStream> {
        let stream = TlsStream::accept(socket, Arc::clone(&self.context()?.peers()?.accept))?;
        Ok(stream.logging_to(&self.failures, Remote::Peer))
    }

    fn connect_peer(&self, socket: TcpStream) -> io::Result<TlsStream> {
        let stream = TlsStream::connect(socket, Arc::clone(&self.context()?.peers()?.dial))?;
        Ok(stream.logging_to(&self.failures, Remote::Peer))
    }

    fn context(&self) -> io::Result<Arc<TlsContext>> {
        let current = self.current.read().unwrap_or_else(PoisonError::into_inner);
        current
            .clone()
            .ok_or_else(|| io::Error::other("no TLS certificate is loaded"))
    }
}
