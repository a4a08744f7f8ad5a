//! Reads certificates and private keys from PEM files.

use std::path::Path;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::TlsError;
use crate::without_byte_order_marks;

/// A file and the option that names it.
#[derive(Clone, Copy)]
pub(super) struct PemFile<'p> {
    pub(super) option: &'static str,
    pub(super) path: &'p Path,
}

impl<'p> PemFile<'p> {
    pub(super) fn new(option: &'static str, path: &'p (impl AsRef<Path> + ?Sized)) -> Self {
        let path = path.as_ref();
        Self { option, path }
    }

    /// All certificates in the file. There is at least one.
    pub(super) fn certificates(self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let text = self.read()?;
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
        match found {
            Ok(found) if found.is_empty() => Err(self.unusable("contains no PEM certificate")),
            Ok(found) => Ok(found),
            Err(error) => Err(self.unusable(format!("is not valid PEM: {error}"))),
        }
    }

    /// The first private key in the file.
    pub(super) fn private_key(self) -> Result<PrivateKeyDer<'static>, TlsError> {
        let text = self.read()?;
        let marker = b"ENCRYPTED";
        if text.windows(marker.len()).any(|part| part == marker) {
            return Err(self.unusable(
                "is encrypted, which is not supported; remove the passphrase with `openssl pkey -in FILE -out PLAIN`",
            ));
        }
        PrivateKeyDer::from_pem_slice(&text)
            .map_err(|error| self.unusable(format!("contains no PEM private key: {error}")))
    }

    /// An error about the file's content. `reason` continues a sentence that starts with the path.
    pub(super) fn unusable(self, reason: impl Into<String>) -> TlsError {
        TlsError::Unusable {
            option: self.option,
            path: self.path.to_owned(),
            reason: reason.into(),
        }
    }

    fn read(self) -> Result<Vec<u8>, TlsError> {
        if self.path.as_os_str().is_empty() {
            return Err(TlsError::Missing {
                option: self.option,
                needed_for: "TLS requires a certificate and its private key",
            });
        }
        let text = std::fs::read(self.path).map_err(|source| TlsError::Unreadable {
            option: self.option,
            path: self.path.to_owned(),
            source,
        })?;
        Ok(without_byte_order_marks(&text).to_vec())
    }
}
