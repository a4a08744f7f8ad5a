//! Test CAs and their certificates, as files that the server reads.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use tempfile::TempDir;

/// The serial number of every issued certificate. Its first bit is set, so DER pads it.
const SERIAL: [u8; 2] = [0xc0, 0x0f];
pub(crate) const SERIAL_TEXT: &str = "C00F";

/// One test's CA, with a directory for its files.
pub(crate) struct Authority {
    folder: TempDir,
    issuer: Issuer<'static, KeyPair>,
    signed_count: Cell<usize>,
    /// Its own certificate.
    pub(crate) file: String,
}

/// A certificate and its key: paths of files in PEM.
pub(crate) struct Signed {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    /// A new CA.
    pub(crate) fn new() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let key = KeyPair::generate().expect("a key");
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = parameters.self_signed(&key).expect("a certificate");
        let file = write(folder.path(), "authority.crt", &certificate.pem());
        let issuer = Issuer::new(parameters, key);
        Self {
            folder,
            issuer,
            signed_count: Cell::new(0),
            file,
        }
    }

    /// Issues a certificate. Each gets new files, because servers may be reading the earlier ones.
    pub(crate) fn sign(&self, name: &str) -> Signed {
        self.sign_until(name, 4096)
    }

    /// Like [`Self::sign`], for a certificate that expires when this year begins.
    pub(crate) fn sign_until(&self, name: &str, year: i32) -> Signed {
        self.sign_between(name, Duration::ZERO, year)
    }

    /// It becomes valid at `start`, since the Unix epoch.
    pub(crate) fn sign_between(&self, name: &str, start: Duration, year: i32) -> Signed {
        let mut parameters = CertificateParams::new([name.to_owned()]).expect("a name");
        parameters.not_before = rcgen::date_time_ymd(1970, 1, 1) + start;
        parameters.not_after = rcgen::date_time_ymd(year, 1, 1);
        self.issue(parameters)
    }

    /// Its `extendedKeyUsage` allows only this.
    pub(crate) fn sign_for(&self, purpose: ExtendedKeyUsagePurpose) -> Signed {
        let mut parameters = CertificateParams::new(["node".to_owned()]).expect("a name");
        parameters.extended_key_usages = vec![purpose];
        self.issue(parameters)
    }

    fn issue(&self, mut parameters: CertificateParams) -> Signed {
        let key = KeyPair::generate().expect("a key");
        parameters.serial_number = Some(SERIAL.to_vec().into());
        let certificate = parameters.signed_by(&key, &self.issuer);
        let certificate = certificate.expect("a certificate").pem();
        let (folder, number) = (self.folder.path(), self.signed_count.get());
        self.signed_count.set(number + 1);
        Signed {
            certificate: write(folder, &format!("{number}.crt"), &certificate),
            key: write(folder, &format!("{number}.key"), &key.serialize_pem()),
        }
    }

    /// The options of a server that has a certificate from this CA and trusts it.
    pub(crate) fn options(&self) -> Vec<String> {
        let Signed { certificate, key } = self.sign("node");
        let options = [
            ["--tls-cert-file", &certificate],
            ["--tls-key-file", &key],
            ["--tls-ca-cert-file", &self.file],
        ];
        options.concat().into_iter().map(str::to_owned).collect()
    }
}

fn write(folder: &Path, name: &str, text: &str) -> String {
    let path = folder.join(name);
    std::fs::write(&path, text).expect("written");
    path.display().to_string()
}
