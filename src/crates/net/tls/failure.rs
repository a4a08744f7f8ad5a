//! Explains why a TLS connection failed, and logs it at a bounded rate: a misconfigured client retries without pause.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::{AlertDescription, CertificateError, Error, OtherError, PeerIncompatible};
use tracing::warn;

/// A message is logged once per window.
const WINDOW: Duration = Duration::from_secs(30);
/// Distinct messages that are logged per window.
const WINDOW_LINES_MAX: usize = 16;

/// Who is at the other end.
#[derive(Clone, Copy, Debug)]
pub(super) enum Remote {
    Client,
    Peer,
}

/// The rate-limited log of failed connections. Clones share the limit.
#[derive(Clone, Debug, Default)]
pub(super) struct FailureLog {
    // Separate limits, so that clients cannot crowd out a message about a peer.
    clients: Arc<Mutex<RateLimit>>,
    peers: Arc<Mutex<RateLimit>>,
}

impl FailureLog {
    /// Logs that `stage` of a connection failed. `suppressed` counts the failures that were not logged since the last line.
    pub(super) fn log(&self, remote: Remote, stage: &str, cause: &str) {
        let (limit, remote) = match remote {
            Remote::Client => (&self.clients, "client"),
            Remote::Peer => (&self.peers, "peer"),
        };
        let mut limit = limit.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(suppressed) = limit.admit(cause, Instant::now()) {
            warn!(suppressed, "TLS {stage} with a {remote} failed: {cause}");
        }
    }
}

#[derive(Debug, Default)]
struct RateLimit {
    /// The messages of the last [`WINDOW`], with the time of each.
    recent: Vec<(Instant, String)>,
    suppressed_count: u64,
}

impl RateLimit {
    /// If the message may be logged, returns how many were suppressed before it.
    fn admit(&mut self, message: &str, now: Instant) -> Option<u64> {
        self.recent
            .retain(|(at, _)| now.duration_since(*at) < WINDOW);
        let is_repeat = self.recent.iter().any(|(_, logged)| logged == message);
        if is_repeat || self.recent.len() >= WINDOW_LINES_MAX {
            self.suppressed_count += 1;
            return None;
        }
        self.recent.push((now, message.to_owned()));
        Some(std::mem::take(&mut self.suppressed_count))
    }
}

/// Rejects a certificate for a reason that rustls has no variant for. `reason` continues "a certificate that …".
pub(super) fn rejection(reason: impl Into<String>) -> Error {
    CertificateError::Other(OtherError(Arc::new(Rejection(reason.into())))).into()
}

#[derive(thiserror::Error)]
#[error("{0}")]
struct Rejection(String);

/// rustls prints this error with `Debug`, in the messages of MIGRATE and REPLICAOF.
impl fmt::Debug for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the certificate {}", self.0)
    }
}

/// Says what the other side did, as a sentence without its subject. The text is the same each time, so that repeats are
/// recognized, and contains no text that the other side chose.
pub(super) fn describe(error: &Error) -> String {
    match error {
        Error::NoCertificatesPresented => {
            "presents no certificate, but one is required: it has none, or none with a supported type of key".to_owned()
        }
        Error::InvalidCertificate(error) => {
            format!("presents a certificate that {}", describe_certificate(error))
        }
        Error::AlertReceived(
            alert @ (AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            // The alert for a bad signature, as when the other side trusts another CA of the same name.
            | AlertDescription::DecryptError
            | AlertDescription::UnsupportedCertificate),
        ) => format!("rejects this node's certificate (alert {alert:?})"),
        Error::AlertReceived(alert) => format!("aborts the connection (alert {alert:?})"),
        Error::PeerIncompatible(reason) => {
            let what = match reason {
                PeerIncompatible::NoCipherSuitesInCommon => "cipher suite",
                PeerIncompatible::NoKxGroupsInCommon => "key exchange group",
                PeerIncompatible::NoSignatureSchemesInCommon => "signature scheme for this node's key",
                _ => "protocol version or feature set",
            };
            format!("offers no acceptable {what} ({reason:?})")
        }
        // rustls has no variant for a TLS 1.2 client that cannot verify this node's key.
        Error::General(reason) => format!("cannot be served ({reason}): it may not support this node's type of key; RSA-PSS keys require TLS 1.3"),
        other => format!("violates the TLS protocol: {other}"),
    }
}

pub(super) fn describe_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => "no trusted authority has signed".to_owned(),
        // The usual cause is another CA with the same name.
        CertificateError::BadSignature => {
            "no trusted authority has signed, or whose key it does not hold (bad signature)".to_owned()
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("has expired, or whose CA has (at Unix time {})", not_after.as_secs())
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!("is not valid yet, or whose CA is not (until Unix time {})", not_before.as_secs())
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "has the wrong key usage: keyUsage must allow digitalSignature, and extendedKeyUsage must allow clientAuth for \
             the side that connects and serverAuth for the side that accepts".to_owned()
        }
        CertificateError::Other(OtherError(other)) => match other.downcast_ref::<Rejection>() {
            Some(reason) => reason.to_string(),
            None => format!("is invalid: {other}"),
        },
        other => format!("is invalid: {other}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_and_floods_are_counted_instead_of_logged() {
        let (mut limit, start) = (RateLimit::default(), Instant::now());
        assert_eq!(limit.admit("a", start), Some(0));
        assert_eq!(limit.admit("a", start), None);
        assert_eq!(limit.admit("b", start), Some(1));
        let admitted = (0..100).filter_map(|number| limit.admit(&number.to_string(), start));
        assert_eq!(admitted.count(), WINDOW_LINES_MAX - 2);
        assert_eq!(limit.admit("a", start + WINDOW), Some(86));
    }
}
