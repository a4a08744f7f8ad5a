//! The CA certificates of `tls-ca-cert-file` and `tls-ca-cert-dir`, and the cases in which OpenSSL accepts more than rustls.
//!
//! Every certificate in those files is a trust anchor, intermediates included. rustls validates all ordinary chains. It rejects
//! X.509 v1 and CA:TRUE certificates as the leaf; [`TrustStore::verify_rejected`] accepts those if a trust anchor vouches for
//! them directly, so this module never builds a path from certificates that the other side sent.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error, RootCertStore};

use super::certificate::{Certificate, Purpose};
use super::failure::rejection;
use super::pem::PemFile;
use super::{Settings, TlsError};

pub(super) const FILE_OPTION: &str = "tls-ca-cert-file";
const DIR_OPTION: &str = "tls-ca-cert-dir";
/// The most certificates of a chain that are looked at, or sent after completion.
const CHAIN_COUNT_MAX: usize = 8;

/// The trusted certificates. There may be none.
#[derive(Debug)]
pub(super) struct TrustStore {
    pub(super) roots: Arc<RootCertStore>,
    certificates: Vec<Certificate>,
}

impl TrustStore {
    pub(super) fn load(settings: &Settings) -> Result<Self, TlsError> {
        let mut store = Self {
            roots: Arc::new(RootCertStore::empty()),
            certificates: Vec::new(),
        };
        if !settings.ca_cert_file.is_empty() {
            store.add(PemFile::new(FILE_OPTION, &settings.ca_cert_file))?;
        }
        if !settings.ca_cert_dir.is_empty() {
            for path in files_in(Path::new(&settings.ca_cert_dir))? {
                // Such directories also hold revocation lists and notes.
                if let Err(error) = store.add(PemFile::new(DIR_OPTION, &path)) {
                    tracing::debug!(%error, "skipping a file without a usable CA certificate");
                }
            }
        }
        Ok(store)
    }

    fn add(&mut self, file: PemFile<'_>) -> Result<(), TlsError> {
        for der in file.certificates()? {
            let parsed = Certificate::parse(&der);
            Arc::make_mut(&mut self.roots).add(der).map_err(|error| {
                file.unusable(format!("contains an unusable certificate: {error}"))
            })?;
            self.certificates.extend(parsed);
        }
        Ok(())
    }

    /// Appends the intermediates that link `chain` to its root, as OpenSSL does. The other side may trust only the root.
    pub(super) fn complete_chain(&self, chain: &mut Vec<CertificateDer<'static>>) {
        let now = UnixTime::now();
        while chain.len() < CHAIN_COUNT_MAX
            && let Some(last) = chain.last().and_then(Certificate::parse)
            && !last.is_self_issued()
            // After a renewal the file may hold both the expired and the current certificate of an issuer.
            && let Some(issuer) = self.issuers_of(&last).max_by_key(|it| (it.check_validity(now).is_ok(), !it.is_self_issued()))
            && !issuer.is_self_issued()
            && !chain.contains(&issuer.der)
        {
            chain.push(issuer.der.clone());
        }
    }

    /// The trusted issuer of `subject` that expires last.
    pub(super) fn latest_issuer(&self, subject: &Certificate) -> Option<&Certificate> {
        self.issuers_of(subject).max_by_key(|it| it.expiry())
    }

    fn issuers_of(&self, subject: &Certificate) -> impl Iterator<Item = &Certificate> {
        self.certificates
            .iter()
            .filter(|issuer| subject.is_signed_by(issuer))
    }

    /// Decides on a chain that rustls rejected with `error`: accepts it, or returns the most helpful error.
    pub(super) fn verify_rejected(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
        error: Error,
    ) -> Result<(), Error> {
        let Some(leaf) = Certificate::parse(leaf) else {
            return Err(error);
        };
        // Like OpenSSL, do not check the signature on a trusted self-signed certificate: the bytes themselves are trusted.
        let is_pinned =
            leaf.is_self_issued() && self.certificates.iter().any(|it| it.der == leaf.der);
        if !is_pinned && !leaf.is_v1() && !leaf.is_ca() {
            let cause = is_about_signature(&error)
                .then(|| self.unsupported_algorithm(&leaf, intermediates));
            return Err(cause.flatten().unwrap_or(error));
        }
        leaf.check_validity(now)?;
        leaf.check_usage(purpose)?;
        if is_pinned {
            return Ok(());
        }
        let mut error = None;
        for issuer in self.issuers_of(&leaf) {
            match check_issuer(issuer, purpose, now) {
                Ok(()) => return Ok(()),
                Err(rejected) => error = Some(rejected),
            }
        }
        Err(error.unwrap_or_else(|| self.no_issuer(&leaf, intermediates)))
    }

    /// The error for a v1 or CA:TRUE leaf that no trust anchor has signed.
    fn no_issuer(&self, leaf: &Certificate, intermediates: &[CertificateDer<'_>]) -> Error {
        let is_issuer = |it: Certificate| !it.is_self_issued() && leaf.names_as_issuer(&it);
        if parse_all(intermediates).any(is_issuer) {
            return rejection(
                "is X.509 v1 or CA:TRUE and was signed by an intermediate CA; add the intermediate to tls-ca-cert-file, \
                 or reissue the certificate as v3 with CA:FALSE",
            );
        }
        let names_anchor = self.certificates.iter().any(|it| leaf.names_as_issuer(it));
        let unsupported = self
            .unsupported_algorithm(leaf, &[])
            .filter(|_| names_anchor);
        unsupported.unwrap_or_else(|| CertificateError::UnknownIssuer.into())
    }

    /// Finds a signature algorithm or an issuer's key in the chain that is not supported.
    fn unsupported_algorithm(
        &self,
        leaf: &Certificate,
        intermediates: &[CertificateDer<'_>],
    ) -> Option<Error> {
        let sent: Vec<_> = parse_all(intermediates)
            .filter(|it| !it.is_self_issued())
            .collect();
        std::iter::once(leaf).chain(&sent).find_map(|certificate| {
            if let Some(algorithm) = certificate.unsupported_signature() {
                return Some(rejection(format!("is signed with {algorithm}")));
            }
            let candidates = self.certificates.iter().chain(&sent);
            let mut issuers = candidates.filter(|issuer| certificate.names_as_issuer(issuer));
            let key = issuers.find_map(Certificate::unsupported_key)?;
            Some(rejection(format!("is signed by a CA with {key}")))
        })
    }
}

fn check_issuer(issuer: &Certificate, purpose: Purpose, now: UnixTime) -> Result<(), Error> {
    issuer.check_validity(now)?;
    issuer.check_extended_usage(purpose)?;
    if !issuer.is_unconstrained_issuer() {
        return Err(rejection(
            "is X.509 v1 or CA:TRUE, and its issuer is not a CA or has name constraints; \
             reissue the certificate as v3 with CA:FALSE",
        ));
    }
    Ok(())
}

const fn is_about_signature(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::BadSignature
                | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
                | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
        )
    )
}

fn parse_all(chain: &[CertificateDer<'_>]) -> impl Iterator<Item = Certificate> {
    chain
        .iter()
        .take(CHAIN_COUNT_MAX)
        .filter_map(Certificate::parse)
}

pub(super) fn files_in(dir: &Path) -> Result<Vec<PathBuf>, TlsError> {
    let unreadable = |source| TlsError::Unreadable {
        option: DIR_OPTION,
        path: dir.to_owned(),
        source,
    };
    let entries = std::fs::read_dir(dir).map_err(unreadable)?;
    let paths: Result<Vec<_>, _> = entries.map(|entry| Ok(entry?.path())).collect();
    let mut paths = paths.map_err(unreadable)?;
    paths.retain(|path| path.is_file());
    Ok(paths)
}
