//! Loads this node's certificate chain and private key, and checks that they belong together.

use std::sync::Arc;

use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SigningKey};

use super::certificate::Certificate;
use super::pem::PemFile;
use super::trust::TrustStore;
use super::{Settings, TlsError, p521, pss};

/// The files of a certificate chain and its private key.
pub(super) struct IdentityFiles<'s> {
    chain: PemFile<'s>,
    key: PemFile<'s>,
}

impl<'s> IdentityFiles<'s> {
    /// For accepted connections.
    pub(super) fn of_server(settings: &'s Settings) -> Self {
        Self {
            chain: PemFile::new("tls-cert-file", &settings.cert_file),
            key: PemFile::new("tls-key-file", &settings.key_file),
        }
    }

    /// For outgoing connections.
    pub(super) fn of_client(settings: &'s Settings) -> Self {
        if settings.client_cert_file.is_empty() {
            return Self::of_server(settings);
        }
        Self {
            chain: PemFile::new("tls-client-cert-file", &settings.client_cert_file),
            key: PemFile::new("tls-client-key-file", &settings.client_key_file),
        }
    }

    /// The option that names the chain.
    pub(super) const fn option(&self) -> &'static str {
        self.chain.option
    }

    /// Reads both files. Intermediate certificates that the chain lacks are taken from `trust`.
    pub(super) fn load(&self, trust: &TrustStore) -> Result<CertifiedKey, TlsError> {
        let mut chain = self.chain.certificates()?;
        let key = self.key.private_key()?;
        let leaf = chain.first().and_then(Certificate::parse);
        if let Some(key) = leaf.as_ref().and_then(Certificate::unsupported_key) {
            return Err(self.chain.unusable(format!("has {key}")));
        }
        let key = signing_key(&key, leaf.as_ref()).ok_or_else(|| {
            self.key.unusable(
                "contains a key that is damaged or not supported; use RSA with 2048 to 4096 bits, P-256, P-384, P-521 or Ed25519",
            )
        })?;
        trust.complete_chain(&mut chain);
        let identity = CertifiedKey::new(chain, key);
        // rustls cannot compare the keys of X.509 v1 and RSA-PSS certificates.
        let public_key = identity.key.public_key();
        if leaf
            .zip(public_key)
            .is_some_and(|(leaf, key)| leaf.certifies(&key))
        {
            return Ok(identity);
        }
        let reason = match identity.keys_match() {
            Ok(()) => return Ok(identity),
            Err(rustls::Error::InconsistentKeys(_)) => {
                format!("does not match the key in {}", self.key.option)
            }
            Err(error) => format!("cannot be used: {error}"),
        };
        Err(self.chain.unusable(reason))
    }
}

fn signing_key(key: &PrivateKeyDer<'_>, leaf: Option<&Certificate>) -> Option<Arc<dyn SigningKey>> {
    if leaf.is_some_and(Certificate::has_pss_key) {
        return pss::signing_key(key);
    }
    let loaded = ring::sign::any_supported_type(key).ok();
    loaded.or_else(|| p521::signing_key(key))
}
