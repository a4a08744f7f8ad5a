//! Verifies the certificate and the handshake signature of a client, a peer, or a server that this node connects to.
//!
//! Host names are not checked, as in Redis: nodes are identified by their ids and may change address.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::certificate::{Certificate, Purpose};
use super::failure::rejection;
use super::trust::{FILE_OPTION, TrustStore};
use super::{ClientAuth, TlsError, algorithms};

/// Asks rustls first, and the [`TrustStore`] about what rustls rejects.
#[derive(Debug)]
pub(super) struct Verifier {
    trust: Arc<TrustStore>,
    clients: Arc<dyn ClientCertVerifier>,
    client_auth: ClientAuth,
}

impl Verifier {
    pub(super) fn new(
        trust: &Arc<TrustStore>,
        provider: &Arc<CryptoProvider>,
        client_auth: ClientAuth,
    ) -> Result<Self, TlsError> {
        if trust.roots.is_empty() {
            return Err(TlsError::Missing {
                option: FILE_OPTION,
                needed_for: "tls-auth-clients and TLS between nodes need CA certificates, from this option or \
                             from tls-ca-cert-dir",
            });
        }
        let (roots, provider) = (Arc::clone(&trust.roots), Arc::clone(provider));
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        Ok(Self {
            trust: Arc::clone(trust),
            clients: clients.map_err(|error| TlsError::Value {
                option: FILE_OPTION,
                reason: error.to_string(),
            })?,
            client_auth,
        })
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.client_auth != ClientAuth::Optional
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Err(error) = self.clients.verify_client_cert(leaf, intermediates, now) {
            self.trust
                .verify_rejected(leaf, intermediates, Purpose::Client, now, error)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms::supported().supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (roots, all) = (&self.trust.roots, algorithms::supported().all);
        let verified = ParsedCertificate::try_from(leaf).and_then(|leaf| {
            verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, all)
        });
        if let Err(error) = verified {
            self.trust
                .verify_rejected(leaf, intermediates, Purpose::Server, now, error)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms::supported().supported_schemes()
    }
}

fn verify_tls12_signature(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let supported = algorithms::supported();
    crypto::verify_tls12_signature(message, leaf, signed, &supported).or_else(|error| {
        retry_v1(leaf, error, |leaf| {
            let of_scheme = supported
                .mapping
                .iter()
                .filter(|(scheme, _)| *scheme == signed.scheme);
            let algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter().copied());
            leaf.verifies(algorithms, message, signed.signature())
                .then(HandshakeSignatureValid::assertion)
                .ok_or_else(|| CertificateError::BadSignature.into())
        })
    })
}

fn verify_tls13_signature(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let supported = algorithms::supported();
    crypto::verify_tls13_signature(message, leaf, signed, &supported).or_else(|error| {
        retry_v1(leaf, error, |leaf| {
            let key = leaf.public_key_info();
            crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &supported)
        })
    })
}

/// Handles a handshake signature that rustls rejected. rustls cannot read the key of a v1 certificate, so `verify` decides then.
fn retry_v1(
    leaf: &CertificateDer<'_>,
    error: Error,
    verify: impl FnOnce(&Certificate) -> Result<HandshakeSignatureValid, Error>,
) -> Result<HandshakeSignatureValid, Error> {
    let Some(leaf) = Certificate::parse(leaf) else {
        return Err(error);
    };
    match leaf.unsupported_key() {
        Some(key) => Err(rejection(format!("has {key}"))),
        None if leaf.is_v1() => verify(&leaf),
        None if leaf.has_pss_key() && matches!(error, Error::PeerMisbehaved(_)) => {
            Err(rejection("has an RSA-PSS key, which requires TLS 1.3"))
        }
        None => Err(error),
    }
}
