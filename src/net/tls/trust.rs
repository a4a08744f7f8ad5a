//! Whose certificates count: those that an authority of `tls-ca-cert-file` or `tls-ca-cert-dir` has signed.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::{Settings, TlsError, identity};

const FILE: &str = "tls-ca-cert-file";
const FOLDER: &str = "tls-ca-cert-dir";

/// The authorities of both options, which may be none.
pub(super) fn read(settings: &Settings) -> Result<RootCertStore, TlsError> {
    let mut trusted = RootCertStore::empty();
    let (file, folder) = (&settings.ca_cert_file, &settings.ca_cert_dir);
    if !file.is_empty() {
        add(&mut trusted, FILE, Path::new(file))?;
    }
    if !folder.is_empty() {
        for path in files_in(Path::new(folder))? {
            // Beside certificates such folders hold lists of revoked ones, and notes.
            if let Err(error) = add(&mut trusted, FOLDER, &path) {
                tracing::debug!(%error, "no authority in this file");
            }
        }
    }
    Ok(trusted)
}

fn add(trusted: &mut RootCertStore, option: &'static str, path: &Path) -> Result<(), TlsError> {
    for certificate in identity::certificates(option, path)? {
        trusted
            .add(certificate)
            .map_err(|error| TlsError::Unusable {
                option,
                path: path.to_owned(),
                reason: format!("holds a certificate that cannot be used: {error}"),
            })?;
    }
    Ok(())
}

fn files_in(folder: &Path) -> Result<Vec<PathBuf>, TlsError> {
    let unreadable = |source| TlsError::Unreadable {
        option: FOLDER,
        path: folder.to_owned(),
        source,
    };
    let entries = std::fs::read_dir(folder).map_err(unreadable)?;
    let paths: Result<Vec<_>, _> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut paths = paths.map_err(unreadable)?;
    paths.retain(|path| path.is_file());
    Ok(paths)
}

/// The complaint about authorities that the library does not take.
pub(super) fn unusable(error: VerifierBuilderError) -> TlsError {
    TlsError::Value {
        option: FILE,
        reason: error.to_string(),
    }
}

/// Trusts a node that one of the authorities has signed, whatever its name. Nodes are known by their ids and move between
/// addresses; Redis does not look at the names either.
#[derive(Debug)]
pub(super) struct Signed {
    trusted: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Signed {
    pub(super) fn by(trusted: Arc<RootCertStore>, provider: &CryptoProvider) -> Self {
        Self {
            trusted,
            algorithms: provider.signature_verification_algorithms,
        }
    }
}

impl ServerCertVerifier for Signed {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.trusted,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
