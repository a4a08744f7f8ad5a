//! The signature algorithms that are verified: all of `ring`'s, every pair of a NIST curve and a SHA-2 hash, and RSA-PSS.
//!
//! `ring` always comes first, so the slower RustCrypto code runs only for certificates that need it.

use std::sync::LazyLock;

use p521::ecdsa::signature::hazmat::PrehashVerifier as _;
use rsa::sha2::{Digest as _, Sha256, Sha384, Sha512};
use rustls::SignatureScheme;
use rustls::crypto::{WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

use super::pss::{self, PssAlgorithm};

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The algorithms for certificate and handshake signatures.
pub(super) fn supported() -> WebPkiSupportedAlgorithms {
    static SUPPORTED: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(build);
    *SUPPORTED
}

/// rustls wants static slices, so the tables are leaked. This runs once per process.
fn build() -> WebPkiSupportedAlgorithms {
    use SignatureScheme::{ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, ECDSA_NISTP521_SHA512};
    #[expect(deprecated, reason = "only its signature algorithms are used here")]
    let ring = ring::default_provider().signature_verification_algorithms;
    let p521_sha256: Algorithm = &Ecdsa(Curve::P521, Hash::Sha256);
    let p521_sha384: Algorithm = &Ecdsa(Curve::P521, Hash::Sha384);
    // TLS 1.3 uses the first algorithm of a scheme. In TLS 1.2 a scheme names only the hash, and any curve may follow.
    let sha512: &[Algorithm] = &[
        &Ecdsa(Curve::P521, Hash::Sha512),
        &Ecdsa(Curve::P384, Hash::Sha512),
        &Ecdsa(Curve::P256, Hash::Sha512),
    ];

    let mut all = [ring.all, sha512, &[p521_sha256, p521_sha384]].concat();
    all.extend(PssAlgorithm::for_certificates().into_iter().map(leak));

    let mut mapping = ring.mapping.to_vec();
    for (scheme, algorithms) in &mut mapping {
        let more = match *scheme {
            ECDSA_NISTP256_SHA256 => p521_sha256,
            ECDSA_NISTP384_SHA384 => p521_sha384,
            _ => continue,
        };
        *algorithms = [algorithms, &[more][..]].concat().leak();
    }
    mapping.push((ECDSA_NISTP521_SHA512, sha512));
    for (hash, scheme, _) in pss::SCHEMES {
        mapping.push((
            scheme,
            vec![leak(PssAlgorithm::for_handshakes(hash))].leak(),
        ));
    }
    WebPkiSupportedAlgorithms {
        all: all.leak(),
        mapping: mapping.leak(),
    }
}

fn leak(algorithm: PssAlgorithm) -> Algorithm {
    Box::leak(Box::new(algorithm))
}

/// A hash function of a signature.
#[derive(Clone, Copy, Debug)]
pub(super) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    pub(super) const ALL: [Self; 3] = [Self::Sha256, Self::Sha384, Self::Sha512];

    pub(super) const fn bytes(self) -> u16 {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }

    pub(super) fn digest(self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(message).to_vec(),
            Self::Sha384 => Sha384::digest(message).to_vec(),
            Self::Sha512 => Sha512::digest(message).to_vec(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

/// ECDSA with a pair of curve and hash that `ring` lacks.
#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let digest = self.1.digest(message);
        macro_rules! verify_on {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(public_key).and_then(|key| {
                    key.verify_prehash(&digest, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        match self.0 {
            Curve::P256 => verify_on!(p256),
            Curve::P384 => verify_on!(p384),
            Curve::P521 => verify_on!(p521),
        }
        .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}
