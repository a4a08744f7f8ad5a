//! Notices that the certificate files were replaced, and loads the new ones without a command.
//!
//! Contents are compared, not times: Kubernetes swaps a link above the files, and a copy may keep its time.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use super::{Credentials, Settings, Tls, TlsContext, TlsError, trust};

pub(super) const EARLY: &str = "the certificate is not valid yet";

/// A hash of all certificate, key and CA files that the options name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilesDigest(u64);

impl FilesDigest {
    /// Reads the files. One that is unreadable counts as absent.
    pub fn of(settings: &Settings) -> Self {
        let mut paths = trust::files_in(settings.ca_cert_dir.as_ref()).unwrap_or_default();
        paths.sort();
        let named = [
            &settings.cert_file,
            &settings.key_file,
            &settings.client_cert_file,
            &settings.client_key_file,
            &settings.ca_cert_file,
        ];
        paths.extend(named.map(PathBuf::from));
        let mut hasher = DefaultHasher::new();
        for path in paths {
            // Reading a pipe would take its contents from the load.
            let contents = path.is_file().then(|| std::fs::read(&path).ok());
            contents.hash(&mut hasher);
        }
        Self(hasher.finish())
    }
}

impl Credentials {
    /// What the files held when the certificates in use were loaded. `None` while TLS is disabled.
    pub fn files_digest(&self) -> Option<FilesDigest> {
        self.context().ok().map(|context| context.files_digest)
    }
}

impl TlsError {
    /// Whether [`Tls::load_renewed`] will accept the same certificate later.
    pub fn is_early(&self) -> bool {
        matches!(self, Self::Value { reason, .. } if reason == EARLY)
    }
}

impl Tls {
    /// Like [`Self::load`], but a certificate that is not valid now does not replace a valid one.
    ///
    /// # Errors
    /// A file is unusable.
    pub fn load_renewed(&self) -> Result<Option<TlsContext>, TlsError> {
        let (loaded, now) = (self.load()?, UNIX_EPOCH.elapsed().unwrap_or_default());
        let in_use = self.credentials.expiries();
        let was_valid = |role| in_use.iter().any(|it| it.0 == role && it.1 >= now);
        let mut renewed = loaded.iter().flat_map(|context| &context.certificates);
        // The issuer is the one that expires last. An older one may serve until it starts.
        let is_early = |role, start| role != "ca" && now < start;
        let Some(invalid) = renewed
            .find(|it| (it.expiry < now || is_early(it.role, it.start)) && was_valid(it.role))
        else {
            return Ok(loaded);
        };
        Err(TlsError::Value {
            option: match invalid.role {
                "client" => "tls-client-cert-file",
                "ca" => trust::FILE_OPTION,
                _ => "tls-cert-file",
            },
            reason: match invalid.expiry < now {
                true => "the certificate has expired".to_owned(),
                false => EARLY.to_owned(),
            },
        })
    }
}
