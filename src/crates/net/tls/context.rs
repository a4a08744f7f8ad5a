//! Builds the rustls configurations from the `tls-*` options: at startup, and at each reload.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};
use rustls::pki_types::CertificateDer;
use rustls::server::{NoServerSessionStorage, ServerConfig};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};

use super::certificate::Certificate;
use super::identity::IdentityFiles;
use super::trust::{FILE_OPTION, TrustStore};
use super::verifier::Verifier;
use super::{ClientAuth, FilesDigest, Settings, Tls, TlsError, algorithms, ciphers, p521};

/// Loaded certificates, keys and protocol settings, ready for new connections.
#[derive(Debug)]
pub struct TlsContext {
    pub(super) clients: Arc<ServerConfig>,
    pub(super) http: Arc<ServerConfig>,
    pub(super) client_auth: ClientAuth,
    pub(super) certificates: Vec<CertificateInUse>,
    pub(super) files_digest: FilesDigest,
    peers: Option<PeerConfigs>,
}

/// A certificate that this node presents or relies on.
#[derive(Clone, Debug)]
pub struct CertificateInUse {
    /// `server` and `client` are the chains that this node presents, and `ca` is the trusted issuer of the first.
    pub role: &'static str,
    /// The serial number, in hexadecimal.
    pub serial: String,
    /// When it expires, since the Unix epoch. A chain expires with the first of its certificates.
    pub expiry: Duration,
    /// When all of the chain has become valid.
    pub(super) start: Duration,
}

impl CertificateInUse {
    fn of_chain(role: &'static str, chain: &[Certificate]) -> Option<Self> {
        Some(Self {
            role,
            serial: chain.first()?.serial(),
            expiry: chain.iter().map(Certificate::expiry).min()?,
            start: chain.iter().map(Certificate::start).max()?,
        })
    }
}

/// Both sides of a connection between nodes. MIGRATE and REPLICAOF use `dial` too.
#[derive(Debug)]
pub(super) struct PeerConfigs {
    pub(super) accept: Arc<ServerConfig>,
    pub(super) dial: Arc<ClientConfig>,
    pub(super) verifier: Arc<Verifier>,
    /// What `dial` presents, and the option that names it.
    pub(super) client_chain: Vec<CertificateDer<'static>>,
    pub(super) client_option: &'static str,
    /// The values of the options that name certificates.
    pub(super) paths: [String; 4],
}

impl TlsContext {
    pub(super) fn load(tls: &Tls) -> Result<Self, TlsError> {
        // First, so that a file which changes during the load counts as changed afterwards.
        let files_digest = FilesDigest::of(&tls.settings);
        let builder = ConfigBuilder::new(&tls.settings)?;
        let clients = Arc::new(builder.for_clients()?);
        let peers = tls.is_between_nodes().then(|| builder.for_peers());
        Ok(Self {
            clients,
            http: Arc::new(builder.for_http()?),
            client_auth: tls.settings.client_auth,
            certificates: builder.certificates()?,
            files_digest,
            peers: peers.transpose()?,
        })
    }

    pub(super) fn peers(&self) -> io::Result<&PeerConfigs> {
        self.peers
            .as_ref()
            .ok_or_else(|| io::Error::other("TLS between nodes is not enabled"))
    }
}

/// The configuration of a tool that connects to a server as `redis-cli --tls` does. It presents a
/// certificate only if `settings` name one, and trusts their CA certificates.
///
/// With `public_roots` it trusts those instead. A public CA signs certificates for anyone, so the
/// host name must then match too.
///
/// # Errors
/// There is nothing to trust, or a file is unusable.
pub fn client_config(
    settings: &Settings,
    public_roots: Option<RootCertStore>,
) -> Result<ClientConfig, TlsError> {
    let builder = ConfigBuilder::new(settings)?;
    let Some(roots) = public_roots else {
        return builder.client(builder.verifier(ClientAuth::Required)?);
    };
    let provider = Arc::clone(&builder.provider);
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
    builder.client(verifier.map_err(|_| TlsError::Missing {
        option: FILE_OPTION,
        needed_for: "this system has no CA certificates",
    })?)
}

/// What all configurations have in common.
struct ConfigBuilder<'s> {
    settings: &'s Settings,
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    trust: Arc<TrustStore>,
}

impl<'s> ConfigBuilder<'s> {
    fn new(settings: &'s Settings) -> Result<Self, TlsError> {
        #[expect(
            deprecated,
            reason = "`ring` lacks post-quantum key exchange, which only providers with large C libraries have"
        )]
        let provider = CryptoProvider {
            cipher_suites: ciphers::suites(settings),
            // Fastest first. The default order starts with P-384, which costs the command thread milliseconds per client.
            kx_groups: vec![
                kx_group::X25519,
                kx_group::SECP256R1,
                kx_group::SECP384R1,
                &p521::KeyExchangeGroup,
            ],
            signature_verification_algorithms: algorithms::supported(),
            ..ring::default_provider()
        };
        Ok(Self {
            settings,
            provider: Arc::new(provider),
            versions: ciphers::versions(settings)?,
            trust: Arc::new(TrustStore::load(settings)?),
        })
    }

    fn for_clients(&self) -> Result<ServerConfig, TlsError> {
        let mut config = self.server(self.settings.client_auth)?;
        config.ignore_client_order = self.settings.prefers_server_ciphers;
        if self.settings.caches_sessions {
            // Session tickets are stored by the client, encrypted with a rotating key, so the server needs no cache.
            config.ticketer = ring::Ticketer::new().map_err(|error| TlsError::Value {
                option: "tls-session-caching",
                reason: error.to_string(),
            })?;
        } else {
            config.send_tls13_tickets = 0;
        }
        Ok(config)
    }

    /// Sessions are not resumed, and a certificate is optional: the HTTP server asks for it where it is needed.
    fn for_http(&self) -> Result<ServerConfig, TlsError> {
        let mut config = self.server(match self.settings.client_auth {
            ClientAuth::No => ClientAuth::No,
            ClientAuth::Required | ClientAuth::Optional => ClientAuth::Optional,
        })?;
        config.ignore_client_order = self.settings.prefers_server_ciphers;
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    fn certificates(&self) -> Result<Vec<CertificateInUse>, TlsError> {
        let parse = |chain: &[_]| {
            chain
                .iter()
                .filter_map(Certificate::parse)
                .collect::<Vec<_>>()
        };
        let server = parse(
            &IdentityFiles::of_server(self.settings)
                .load(&self.trust)?
                .cert,
        );
        // It is loaded only for outgoing connections, so it need not be usable.
        let client = IdentityFiles::of_client(self.settings)
            .load(&self.trust)
            .ok();
        let client = client.filter(|_| !self.settings.client_cert_file.is_empty());
        let issuer = server
            .last()
            .and_then(|last| self.trust.latest_issuer(last));
        let found = [
            CertificateInUse::of_chain("server", &server),
            client.and_then(|it| CertificateInUse::of_chain("client", &parse(&it.cert))),
            issuer.and_then(|it| CertificateInUse::of_chain("ca", std::slice::from_ref(it))),
        ];
        Ok(found.into_iter().flatten().collect())
    }

    /// Peers never resume sessions, so every connection verifies both certificates.
    fn for_peers(&self) -> Result<PeerConfigs, TlsError> {
        let mut accept = self.server(ClientAuth::Required)?;
        accept.send_tls13_tickets = 0;
        let mut dial = self.client(self.verifier(ClientAuth::Required)?)?;
        dial.resumption = Resumption::disabled();
        let client = IdentityFiles::of_client(self.settings);
        Ok(PeerConfigs {
            accept: Arc::new(accept),
            dial: Arc::new(dial),
            verifier: self.verifier(ClientAuth::Required)?,
            client_chain: client.load(&self.trust)?.cert,
            client_option: client.option(),
            paths: [
                self.settings.cert_file.clone(),
                self.settings.client_cert_file.clone(),
                self.settings.ca_cert_file.clone(),
                self.settings.ca_cert_dir.clone(),
            ],
        })
    }

    fn server(&self, client_auth: ClientAuth) -> Result<ServerConfig, TlsError> {
        let identity = IdentityFiles::of_server(self.settings).load(&self.trust)?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions)
            .map_err(ciphers::no_usable_suite)?;
        let builder = match client_auth {
            ClientAuth::No => builder.with_no_client_auth(),
            ClientAuth::Required | ClientAuth::Optional => {
                builder.with_client_cert_verifier(self.verifier(client_auth)?)
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(config)
    }

    fn client(&self, verifier: Arc<dyn ServerCertVerifier>) -> Result<ClientConfig, TlsError> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions)
            .map_err(ciphers::no_usable_suite)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        if self.settings.cert_file.is_empty() && self.settings.client_cert_file.is_empty() {
            return Ok(builder.with_no_client_auth());
        }
        let identity = IdentityFiles::of_client(self.settings).load(&self.trust)?;
        Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
    }

    fn verifier(&self, client_auth: ClientAuth) -> Result<Arc<Verifier>, TlsError> {
        Verifier::new(&self.trust, &self.provider, client_auth).map(Arc::new)
    }
}
