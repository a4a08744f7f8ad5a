//! TLS: what connections with clients and between nodes are encrypted with, as the `tls-` options say it. Read at start and by
//! `CONFIG SET`; the connections themselves are `net::TlsStream`.
//!
//! - `files` certificates and keys · `choices` protocol versions and cipher suites · `authorities` whose certificates count
//! - `peers` the links between nodes
//!
//! Always holds: what is in force was read whole. Files that cannot be used leave everything as it was.

mod ciphers;
mod identity;
mod peers;
mod settings;
pub(crate) mod stream;
mod trust;

use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::server::{NoServerSessionStorage, ServerConfig, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use thiserror::Error;

pub use peers::{HandshakeThread, TlsAccept, TlsDial};
pub use settings::{ClientAuth, Settings};

/// Why TLS cannot be spoken as the options want it.
#[derive(Debug, Error)]
pub enum TlsError {
    /// An option is missing.
    #[error("{option} is not set: {needed_for}")]
    Missing {
        /// Its name.
        option: &'static str,
        /// Why it is needed.
        needed_for: &'static str,
    },
    /// A file or folder cannot be read.
    #[error("{option}: cannot read {}: {source}", path.display())]
    Unreadable {
        /// The option that names it.
        option: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// Why.
        source: std::io::Error,
    },
    /// A file does not hold what it should.
    #[error("{option}: {} {reason}", path.display())]
    Unusable {
        /// The option that names it.
        option: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The value of an option leaves nothing to choose from.
    #[error("{option}: {reason}")]
    Value {
        /// Its name.
        option: &'static str,
        /// What is wrong with it.
        reason: String,
    },
}

/// Where TLS is spoken, and with what.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// `tls-port`; 0 for none.
    pub port: u16,
    /// `tls-replication`.
    pub secures_replication: bool,
    /// `tls-cluster`.
    pub secures_cluster: bool,
    /// The other `tls-*` options.
    pub settings: Settings,
    /// What new connections are made with. Clones share it.
    pub credentials: Credentials,
}

impl Tls {
    /// Whether nodes speak TLS with each other. Their links carry what in Redis goes over two kinds of connection, so that
    /// either option secures them.
    pub const fn is_between_nodes(&self) -> bool {
        self.secures_replication || self.secures_cluster
    }

    /// What MIGRATE connects with: as in Redis, `tls-cluster` has it speak TLS.
    pub fn for_migration(&self) -> Option<Arc<ClientConfig>> {
        self.for_dialing().filter(|_| self.secures_cluster)
    }

    /// What REPLICAOF connects with.
    pub fn for_primary(&self) -> Option<Arc<ClientConfig>> {
        self.for_dialing().filter(|_| self.secures_replication)
    }

    fn for_dialing(&self) -> Option<Arc<ClientConfig>> {
        Some(Arc::clone(&self.credentials.loaded()?.peers.as_ref()?.dial))
    }

    /// Reads the certificates that the options name, if TLS is spoken anywhere.
    ///
    /// # Errors
    /// Something is missing or cannot be used.
    pub fn load(&self) -> Result<Option<TlsContext>, TlsError> {
        let is_spoken = self.port != 0 || self.is_between_nodes();
        is_spoken
            .then(|| TlsContext::read(&self.settings, self.is_between_nodes()))
            .transpose()
    }
}

/// What new connections are made with. Shared by the threads that make them.
#[derive(Clone, Debug, Default)]
pub struct Credentials(Arc<RwLock<Option<Arc<TlsContext>>>>);

impl Credentials {
    /// From now on connections are made with this; those that are there go on as they are.
    pub fn replace(&self, loaded: TlsContext) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(loaded));
    }

    fn loaded(&self) -> Option<Arc<TlsContext>> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// For a client that has connected.
    pub fn for_client(&self) -> Option<Arc<ServerConfig>> {
        self.loaded().map(|loaded| Arc::clone(&loaded.clients))
    }
}

/// Certificates and keys that have been read.
#[derive(Debug)]
pub struct TlsContext {
    /// For clients that connect.
    clients: Arc<ServerConfig>,
    /// For the links between nodes, and for MIGRATE, if they are secured.
    peers: Option<Peers>,
}

/// Both ends of a link between nodes.
#[derive(Debug)]
struct Peers {
    accept: Arc<ServerConfig>,
    dial: Arc<ClientConfig>,
}

impl TlsContext {
    fn read(settings: &Settings, is_between_nodes: bool) -> Result<Self, TlsError> {
        let basis = Basis::read(settings)?;
        let mut clients = basis.server(settings, settings.client_auth)?;
        clients.ignore_client_order = settings.prefers_server_ciphers;
        if settings.caches_sessions {
            // Clients keep their sessions themselves, encrypted by a key that changes: no memory is needed here.
            clients.ticketer = ring::Ticketer::new().map_err(|error| TlsError::Value {
                option: "tls-session-caching",
                reason: error.to_string(),
            })?;
        } else {
            clients.send_tls13_tickets = 0;
        }
        let peers = is_between_nodes.then(|| {
            // Certificates count at each connection: nodes keep no sessions.
            let mut accept = basis.server(settings, ClientAuth::Required)?;
            accept.send_tls13_tickets = 0;
            let dial = Arc::new(basis.client(settings)?);
            let accept = Arc::new(accept);
            Ok(Peers { accept, dial })
        });
        Ok(Self {
            clients: Arc::new(clients),
            peers: peers.transpose()?,
        })
    }
}

/// What both ends of a connection need.
struct Basis {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    authorities: Arc<RootCertStore>,
}

impl Basis {
    fn read(settings: &Settings) -> Result<Self, TlsError> {
        #[expect(
            deprecated,
            reason = "it lacks key exchange that withstands quantum computers, which only providers with C libraries have"
        )]
        let provider = CryptoProvider {
            cipher_suites: ciphers::suites(settings),
            // By speed: the library would begin with P-384, which costs the core's thread milliseconds a client.
            kx_groups: vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1],
            ..ring::default_provider()
        };
        Ok(Self {
            provider: Arc::new(provider),
            versions: ciphers::versions(settings)?,
            authorities: Arc::new(trust::read(settings)?),
        })
    }

    /// The authorities, where somebody's certificate must be checked.
    fn authorities(&self) -> Result<Arc<RootCertStore>, TlsError> {
        if self.authorities.is_empty() {
            return Err(TlsError::Missing {
                option: "tls-ca-cert-file",
                needed_for: "tls-auth-clients, tls-replication and tls-cluster check certificates, and somebody must have \
                             signed them; tls-ca-cert-dir names such authorities, too",
            });
        }
        Ok(Arc::clone(&self.authorities))
    }

    /// For the end that is connected to. `asks` is a value of `tls-auth-clients`: whether the other end must, need not or may
    /// have a certificate.
    fn server(&self, settings: &Settings, asks: ClientAuth) -> Result<ServerConfig, TlsError> {
        let own = identity::Identity::of_server(settings)?;
        let provider = Arc::clone(&self.provider);
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&self.versions)
            .map_err(ciphers::contradiction)?;
        let builder = if asks == ClientAuth::No {
            builder.with_no_client_auth()
        } else {
            let authorities = self.authorities()?;
            let verifier = WebPkiClientVerifier::builder_with_provider(authorities, provider);
            let verifier = match asks {
                ClientAuth::Optional => verifier.allow_unauthenticated(),
                _ => verifier,
            };
            builder.with_client_cert_verifier(verifier.build().map_err(trust::unusable)?)
        };
        let mut config = own.prove(|chain, key| builder.with_single_cert(chain, key))?;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(config)
    }

    /// For the end that connects.
    fn client(&self, settings: &Settings) -> Result<ClientConfig, TlsError> {
        let own = if settings.client_cert_file.is_empty() {
            identity::Identity::of_server(settings)?
        } else {
            identity::Identity::of_client(settings)?
        };
        let verifier = trust::Signed::by(self.authorities()?, &self.provider);
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions)
            .map_err(ciphers::contradiction)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = own.prove(|chain, key| builder.with_client_auth_cert(chain, key))?;
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
