//! A parsed X.509 certificate: the fields and checks that `trust` and `identity` need and rustls does not expose.

use std::time::Duration;

use rsa::pkcs1::RsaPublicKeyRef;
use rustls::CertificateError;
use rustls::pki_types::{
    CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime, alg_id,
};
use x509_cert::der::oid::db::{DB, rfc5280, rfc5912};
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{AnyRef, Decode, Encode as _, EncodeValue as _, Reader as _, SliceReader};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName,
};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoRef};
use x509_cert::{TbsCertificate, Version};

use super::{NameField, algorithms, pss};

/// The extensions that may be marked critical. Any other critical extension makes a certificate invalid (RFC 5280, 4.2).
const KNOWN_EXTENSIONS: [ObjectIdentifier; 5] = [
    BasicConstraints::OID,
    ExtendedKeyUsage::OID,
    KeyUsage::OID,
    NameConstraints::OID,
    SubjectAltName::OID,
];

/// Common enough to deserve a name in messages, and missing from the OID database.
const SECP256K1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.0.10");

/// The side of the connection that presents a certificate.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Server,
    Client,
}

/// A certificate whose encoding is valid. Nothing else has been checked.
#[derive(Debug)]
pub(super) struct Certificate {
    pub(super) der: CertificateDer<'static>,
    parsed: x509_cert::Certificate,
}

impl Certificate {
    pub(super) fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        Some(Self {
            parsed: x509_cert::Certificate::from_der(der).ok()?,
            der: der.clone().into_owned(),
        })
    }

    fn fields(&self) -> &TbsCertificate {
        self.parsed.tbs_certificate()
    }

    pub(super) fn is_v1(&self) -> bool {
        self.fields().version() == Version::V1
    }

    /// Whether it says CA:TRUE.
    pub(super) fn is_ca(&self) -> bool {
        matches!(
            self.extension(),
            Ok(Some(BasicConstraints { ca: true, .. }))
        )
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.names_as_issuer(self)
    }

    pub(super) fn names_as_issuer(&self, issuer: &Self) -> bool {
        self.fields().issuer() == issuer.fields().subject()
    }

    /// Whether it may sign certificates for any name. OpenSSL takes a self-signed v1 certificate for a CA too.
    pub(super) fn is_unconstrained_issuer(&self) -> bool {
        let may_sign = self
            .extension::<KeyUsage>()
            .is_ok_and(|usage| usage.is_none_or(|usage| usage.key_cert_sign()));
        let is_unconstrained = matches!(self.extension::<NameConstraints>(), Ok(None));
        (self.is_ca() || self.is_v1() && self.is_self_issued()) && may_sign && is_unconstrained
    }

    /// Its holder's names in this field.
    pub(super) fn names(&self, field: NameField) -> Vec<String> {
        if field == NameField::CommonName {
            let name = self.fields().subject().common_name().ok().flatten();
            return Vec::from_iter(name.map(|it| it.value().into_owned()));
        }
        let uri = |name| match name {
            GeneralName::UniformResourceIdentifier(uri) => Some(uri.to_string()),
            _ => None,
        };
        match self.extension() {
            Ok(Some(SubjectAltName(names))) => names.into_iter().filter_map(uri).collect(),
            Ok(None) | Err(_) => Vec::new(),
        }
    }

    /// The end of its validity, since the Unix epoch.
    pub(super) fn expiry(&self) -> Duration {
        self.fields().validity().not_after.to_unix_duration()
    }

    /// When it becomes valid, since the Unix epoch.
    pub(super) fn start(&self) -> Duration {
        self.fields().validity().not_before.to_unix_duration()
    }

    /// Its serial number in hexadecimal, as OpenSSL prints it.
    pub(super) fn serial(&self) -> String {
        let bytes = match self.fields().serial_number().as_bytes() {
            // DER puts a zero byte before a positive number whose first bit is set.
            [0, rest @ ..] if !rest.is_empty() => rest,
            bytes => bytes,
        };
        hex::encode_upper(bytes)
    }

    pub(super) fn check_validity(&self, time: UnixTime) -> Result<(), CertificateError> {
        let validity = self.fields().validity();
        let [not_before, not_after] = [validity.not_before, validity.not_after]
            .map(|limit| UnixTime::since_unix_epoch(limit.to_unix_duration()));
        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before });
        }
        if time > not_after {
            return Err(CertificateError::ExpiredContext { time, not_after });
        }
        Ok(())
    }

    /// Checks that the extensions allow its use in a handshake.
    pub(super) fn check_usage(&self, purpose: Purpose) -> Result<(), CertificateError> {
        let mut extensions = self.fields().extensions().into_iter().flatten();
        if extensions.any(|it| it.critical && !KNOWN_EXTENSIONS.contains(&it.extn_id)) {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        let usage = self.extension::<KeyUsage>()?;
        if usage.is_some_and(|usage| !usage.digital_signature()) {
            return Err(CertificateError::InvalidPurpose);
        }
        self.check_extended_usage(purpose)
    }

    pub(super) fn check_extended_usage(&self, purpose: Purpose) -> Result<(), CertificateError> {
        let required = match purpose {
            Purpose::Server => rfc5280::ID_KP_SERVER_AUTH,
            Purpose::Client => rfc5280::ID_KP_CLIENT_AUTH,
        };
        match self.extension::<ExtendedKeyUsage>()? {
            Some(usage) if !usage.0.contains(&required) => Err(CertificateError::InvalidPurpose),
            _ => Ok(()),
        }
    }

    fn extension<'c, T: Decode<'c> + AssociatedOid>(
        &'c self,
    ) -> Result<Option<T>, CertificateError> {
        let found = self.fields().get_extension();
        let found = found.map_err(|_| CertificateError::BadEncoding)?;
        Ok(found.map(|(_, extension)| extension))
    }

    /// Whether it names `issuer` as its issuer and carries a valid signature by that key.
    pub(super) fn is_signed_by(&self, issuer: &Self) -> bool {
        let algorithm = self.parsed.signature_algorithm();
        let (Some(signed), Some(signature)) =
            (self.signed_bytes(), self.parsed.signature().as_bytes())
        else {
            return false;
        };
        self.names_as_issuer(issuer)
            && algorithm == self.fields().signature()
            && issuer.verifies(algorithms_for(algorithm), signed, signature)
    }

    /// The `tbsCertificate` exactly as it was received.
    fn signed_bytes(&self) -> Option<&[u8]> {
        let content = AnyRef::from_der(&self.der).ok()?.value();
        SliceReader::new(content).ok()?.tlv_bytes().ok()
    }

    /// Verifies a signature with this certificate's key, by the first of `algorithms` that is made for such a key.
    pub(super) fn verifies(
        &self,
        algorithms: impl IntoIterator<Item = &'static dyn SignatureVerificationAlgorithm>,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let key_id = self.key_id();
        algorithms
            .into_iter()
            .find(|algorithm| *algorithm.public_key_alg_id() == *key_id)
            .is_some_and(|it| it.verify_signature(self.key(), message, signature).is_ok())
    }

    pub(super) fn public_key_info(&self) -> SubjectPublicKeyInfoDer<'static> {
        let encoded = self.fields().subject_public_key_info().to_der();
        encoded.unwrap_or_default().into()
    }

    /// Whether it is a certificate for this public key.
    pub(super) fn certifies(&self, key: &SubjectPublicKeyInfoDer<'_>) -> bool {
        SubjectPublicKeyInfoRef::from_der(key)
            .is_ok_and(|key| key.subject_public_key.raw_bytes() == self.key())
    }

    fn key(&self) -> &[u8] {
        self.fields()
            .subject_public_key_info()
            .subject_public_key
            .raw_bytes()
    }

    fn key_id(&self) -> Vec<u8> {
        encode(&self.fields().subject_public_key_info().algorithm)
    }

    pub(super) fn has_pss_key(&self) -> bool {
        *self.key_id() == *pss::KEY_ID
    }

    /// Describes its key, if handshakes with such a key are not supported.
    pub(super) fn unsupported_key(&self) -> Option<String> {
        let key_id = self.key_id();
        if self.has_pss_key() || *key_id == *alg_id::RSA_ENCRYPTION {
            let modulus = RsaPublicKeyRef::from_der(self.key()).ok()?.modulus;
            let bytes = modulus.as_bytes();
            let bits = u32::try_from(bytes.len() * 8).ok()? - bytes.first()?.leading_zeros();
            let (min, max) = (pss::RSA_BITS.start(), pss::RSA_BITS.end());
            return (!pss::RSA_BITS.contains(&bits))
                .then(|| format!("a {bits}-bit RSA key; RSA keys must have {min} to {max} bits"));
        }
        let mut supported = algorithms::supported()
            .mapping
            .iter()
            .flat_map(|(_, all)| *all);
        if supported.any(|algorithm| *algorithm.public_key_alg_id() == *key_id) {
            return None;
        }
        let algorithm = &self.fields().subject_public_key_info().algorithm;
        let curve = algorithm
            .parameters
            .as_ref()
            .and_then(|it| it.decode_as().ok());
        let kind = match (algorithm.oid, curve) {
            (rfc5912::ID_EC_PUBLIC_KEY, Some(SECP256K1)) => "curve secp256k1".to_owned(),
            (rfc5912::ID_EC_PUBLIC_KEY, Some(curve)) => format!("curve {}", name(curve)),
            (rfc5912::ID_EC_PUBLIC_KEY, None) => "explicit curve parameters".to_owned(),
            (rfc5912::ID_RSASSA_PSS, _) => "RSA-PSS restricted to one hash".to_owned(),
            (other, _) => name(other),
        };
        Some(format!(
            "an unsupported type of key ({kind}); use RSA, P-256, P-384, P-521 or Ed25519"
        ))
    }

    /// Describes the algorithm that it is signed with, if that is not supported.
    pub(super) fn unsupported_signature(&self) -> Option<String> {
        let algorithm = self.parsed.signature_algorithm();
        if algorithms_for(algorithm).next().is_some() {
            return None;
        }
        Some(match algorithm.oid {
            rfc5912::ID_RSASSA_PSS => {
                "unsupported RSA-PSS parameters; use SHA-256, SHA-384 or SHA-512 and \
                                       `-sigopt rsa_pss_saltlen:digest`"
                    .to_owned()
            }
            other => format!(
                "an unsupported algorithm ({}); use SHA-256, SHA-384 or SHA-512 with RSA or ECDSA, or Ed25519",
                name(other)
            ),
        })
    }
}

/// The supported algorithms that verify signatures with this identifier, one for each type of key.
fn algorithms_for(
    signature: &AlgorithmIdentifierOwned,
) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
    let id = encode(signature);
    let all = algorithms::supported().all.iter().copied();
    all.filter(move |algorithm| *algorithm.signature_alg_id() == *id)
}

/// An identifier in the form that rustls compares: without the SEQUENCE header. Empty, which matches nothing, on failure.
fn encode(algorithm: &AlgorithmIdentifierOwned) -> Vec<u8> {
    let mut buffer = [0; 128];
    let mut writer = x509_cert::der::SliceWriter::new(&mut buffer);
    let encoded = algorithm
        .encode_value(&mut writer)
        .and_then(|()| writer.finish());
    encoded.unwrap_or_default().to_vec()
}

fn name(oid: ObjectIdentifier) -> String {
    DB.by_oid(&oid)
        .map_or_else(|| format!("OID {oid}"), str::to_owned)
}
