//! The forms of RSA-PSS that OpenSSL produces and rustls does not know.
//!
//! OpenSSL 3.0 signs certificates with the longest possible salt, while `ring` only verifies a salt as long as the hash. And
//! `openssl req -newkey rsa-pss` makes keys of their own type, which have their own TLS 1.3 signature schemes. The `rsa` crate
//! is used only to verify; private keys stay with `ring`.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rsa::pkcs1::DecodeRsaPublicKey as _;
use rsa::pkcs8::PrivateKeyInfoRef;
use rsa::sha2::{Sha256, Sha384, Sha512};
use rsa::traits::PublicKeyParts as _;
use rsa::{Pss, PublicKey};
use rustls::crypto::ring;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use super::algorithms::Hash;

/// The RSA key sizes that are verified, here as in `ring`.
pub(super) const RSA_BITS: RangeInclusive<u32> = 2048..=8192;

/// The DER encoding of the OID id-RSASSA-PSS (RFC 4055).
const OID: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a";
/// The algorithm of an RSA-PSS key that is not restricted to one hash.
pub(super) const KEY_ID: AlgorithmIdentifier = AlgorithmIdentifier::from_slice(OID);

/// Each hash, with its scheme for RSA-PSS keys and its scheme for plain RSA keys (RFC 8446, section 4.2.3).
pub(super) const SCHEMES: [(Hash, SignatureScheme, SignatureScheme); 3] = [
    (
        Hash::Sha256,
        SignatureScheme::Unknown(0x0809),
        SignatureScheme::RSA_PSS_SHA256,
    ),
    (
        Hash::Sha384,
        SignatureScheme::Unknown(0x080a),
        SignatureScheme::RSA_PSS_SHA384,
    ),
    (
        Hash::Sha512,
        SignatureScheme::Unknown(0x080b),
        SignatureScheme::RSA_PSS_SHA512,
    ),
];

/// Verifies RSA-PSS with one hash, salt length and key type. rustls selects an algorithm by its exact encoding, so each
/// combination needs a value of its own.
#[derive(Debug)]
pub(super) struct PssAlgorithm {
    key_id: AlgorithmIdentifier,
    signature_id: AlgorithmIdentifier,
    hash: Hash,
    salt_bytes: u16,
}

impl PssAlgorithm {
    /// The algorithm of a handshake signature made with an RSA-PSS key.
    pub(super) fn for_handshakes(hash: Hash) -> Self {
        Self {
            key_id: KEY_ID,
            signature_id: standard_id(hash),
            hash,
            salt_bytes: hash.bytes(),
        }
    }

    /// The algorithms of certificate signatures: a salt as long as the hash, or the longest for a common key size.
    pub(super) fn for_certificates() -> Vec<Self> {
        let mut all = Vec::new();
        for hash in Hash::ALL {
            let longest = [2048, 3072, 4096, 8192].map(|bits| bits / 8 - hash.bytes() - 2);
            for salt_bytes in std::iter::once(hash.bytes()).chain(longest) {
                let signature_id = id_with_salt(hash, salt_bytes);
                // A restricted RSA-PSS key carries the parameters of its signatures.
                all.extend(
                    [alg_id::RSA_ENCRYPTION, KEY_ID, signature_id].map(|key_id| Self {
                        key_id,
                        signature_id,
                        hash,
                        salt_bytes,
                    }),
                );
            }
        }
        all
    }
}

impl SignatureVerificationAlgorithm for PssAlgorithm {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = PublicKey::from_pkcs1_der(public_key).map_err(|_| InvalidSignature)?;
        if !RSA_BITS.contains(&key.n().bit_width()) {
            return Err(InvalidSignature);
        }
        let (digest, salt) = (self.hash.digest(message), usize::from(self.salt_bytes));
        match self.hash {
            Hash::Sha256 => key.verify(Pss::<Sha256>::new_with_salt(salt), &digest, signature),
            Hash::Sha384 => key.verify(Pss::<Sha384>::new_with_salt(salt), &digest, signature),
            Hash::Sha512 => key.verify(Pss::<Sha512>::new_with_salt(salt), &digest, signature),
        }
        .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key_id
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature_id
    }
}

const fn standard_id(hash: Hash) -> AlgorithmIdentifier {
    match hash {
        Hash::Sha256 => alg_id::RSA_PSS_SHA256,
        Hash::Sha384 => alg_id::RSA_PSS_SHA384,
        Hash::Sha512 => alg_id::RSA_PSS_SHA512,
    }
}

/// The standard identifier with another `saltLength`. The bytes are leaked: this runs once per process.
fn id_with_salt(hash: Hash, salt_bytes: u16) -> AlgorithmIdentifier {
    // The standard encoding is the OID, a two-byte SEQUENCE header, the hash and mask fields, and a five-byte salt field.
    let standard = standard_id(hash);
    let hash_and_mask = &standard[OID.len() + 2..standard.len() - 5];
    let salt: &[u8] = match salt_bytes.to_be_bytes() {
        [0, low @ ..0x80] => &[0xa2, 3, 2, 1, low],
        [high, low] => &[0xa2, 4, 2, 2, high, low],
    };
    let length = u8::try_from(hash_and_mask.len() + salt.len()).expect("about 50 bytes");
    AlgorithmIdentifier::from_slice([OID, &[0x30, length], hash_and_mask, salt].concat().leak())
}

/// Loads the private key of a certificate with an RSA-PSS key.
pub(super) fn signing_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let pkcs1 = match key {
        PrivateKeyDer::Pkcs8(key) => {
            let info = PrivateKeyInfoRef::try_from(key.secret_pkcs8_der()).ok()?;
            info.private_key.as_bytes()
        }
        other => other.secret_der(),
    };
    let key = ring::sign::any_supported_type(&PrivateKeyDer::Pkcs1(pkcs1.into())).ok()?;
    Some(Arc::new(PssKey(key)))
}

/// An RSA key that signs as usual, but under the scheme numbers of RSA-PSS keys.
#[derive(Debug)]
struct PssKey(Arc<dyn SigningKey>);

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let &(_, scheme, plain) = SCHEMES
            .iter()
            .find(|(_, scheme, _)| offered.contains(scheme))?;
        let signer = self.0.choose_scheme(&[plain])?;
        Some(Box::new(PssSigner { signer, scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        self.0.public_key()
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct PssSigner {
    signer: Box<dyn Signer>,
    scheme: SignatureScheme,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.signer.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_salt_as_long_as_the_hash_gives_the_standard_identifier() {
        for hash in Hash::ALL {
            assert_eq!(id_with_salt(hash, hash.bytes()), standard_id(hash));
        }
    }
}
