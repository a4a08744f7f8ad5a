//! Certificates and private keys, from files in PEM.

use std::path::{Path, PathBuf};

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{Settings, TlsError};

/// Who this node is: its certificate, with those that lead to an authority, and the key to it.
pub(super) struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    /// Where the certificate was, for complaints.
    place: (&'static str, PathBuf),
}

impl Identity {
    /// For accepted connections.
    pub(super) fn of_server(settings: &Settings) -> Result<Self, TlsError> {
        Self::read(
            ("tls-cert-file", &settings.cert_file),
            ("tls-key-file", &settings.key_file),
        )
    }

    /// For outgoing connections.
    pub(super) fn of_client(settings: &Settings) -> Result<Self, TlsError> {
        Self::read(
            ("tls-client-cert-file", &settings.client_cert_file),
            ("tls-client-key-file", &settings.client_key_file),
        )
    }

    /// Reads the files that two options name.
    fn read(
        (certificate, certificate_path): (&'static str, &str),
        (key, key_path): (&'static str, &str),
    ) -> Result<Self, TlsError> {
        let (certificate_path, key_path) = (
            path_of(certificate, certificate_path)?,
            path_of(key, key_path)?,
        );
        Ok(Self {
            chain: certificates(certificate, &certificate_path)?,
            key: private_key(key, &key_path)?,
            place: (certificate, certificate_path),
        })
    }

    /// Gives certificate and key to `take`, which finds out whether they belong together.
    pub(super) fn prove<T>(
        self,
        take: impl FnOnce(
            Vec<CertificateDer<'static>>,
            PrivateKeyDer<'static>,
        ) -> Result<T, rustls::Error>,
    ) -> Result<T, TlsError> {
        let (option, path) = self.place;
        take(self.chain, self.key).map_err(|error| TlsError::Unusable {
            option,
            path,
            reason: match error {
                rustls::Error::InconsistentKeys(_) => "does not belong to the key".to_owned(),
                error => format!("cannot be used: {error}{}", advice(&error)),
            },
        })
    }
}

/// What to do about certificates of the first version, as `openssl x509 -req` makes them unless it is told extensions.
pub(super) fn advice(error: &rustls::Error) -> &'static str {
    if error.to_string().contains("UnsupportedCertVersion") {
        "; it must be of version 3: sign it again with `openssl x509 -req -extfile FILE …`"
    } else {
        ""
    }
}

fn path_of(option: &'static str, path: &str) -> Result<PathBuf, TlsError> {
    match path {
        "" => Err(TlsError::Missing {
            option,
            needed_for: "TLS needs a certificate and its key",
        }),
        path => Ok(path.into()),
    }
}

fn read(option: &'static str, path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|source| TlsError::Unreadable {
        option,
        path: path.to_owned(),
        source,
    })
}

/// All certificates of a file, one at least.
pub(super) fn certificates(
    option: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let unusable = |reason: String| TlsError::Unusable {
        option,
        path: path.to_owned(),
        reason,
    };
    let text = read(option, path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match found {
        Ok(found) if found.is_empty() => Err(unusable("holds no certificate in PEM".to_owned())),
        Ok(found) => Ok(found),
        Err(error) => Err(unusable(format!("is damaged: {error}"))),
    }
}

fn private_key(option: &'static str, path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = read(option, path)?;
    let marks = b"ENCRYPTED";
    let reason = if text.windows(marks.len()).any(|part| part == marks) {
        "is encrypted, which is not supported; `openssl pkey -in FILE -out PLAIN` takes the password off".to_owned()
    } else {
        match PrivateKeyDer::from_pem_slice(&text) {
            Ok(key) => return Ok(key),
            Err(error) => format!("holds no private key in PEM: {error}"),
        }
    };
    Err(TlsError::Unusable {
        option,
        path: path.to_owned(),
        reason,
    })
}
