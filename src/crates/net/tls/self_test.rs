//! Finds out whether certificates would work between nodes, by a handshake of this node with itself.
//!
//! Open connections outlive a reload, so unusable files would otherwise show only at the next restart or election.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier as _;
use rustls::{CertificateError, ClientConnection, Connection, Error, ServerConnection};
use tracing::{error, warn};

use super::context::PeerConfigs;
use super::failure::{describe, describe_certificate};
use super::renewal::EARLY;
use super::{Credentials, TlsContext, TlsError};

const SERVER_OPTION: &str = "tls-cert-file";
/// How far this node's clock may be behind that of a CA which has just issued a certificate.
const CLOCK_LAG_SECONDS_MAX: u64 = 300;

/// Why a node with the same files and options would not connect to this one.
#[derive(Debug)]
pub struct PeerFault {
    /// The option that names the certificate.
    option: &'static str,
    error: Error,
}

impl PeerFault {
    /// Whether no other node can accept it. Otherwise the fault passes soon, or depends on the CA certificates, and theirs may differ.
    pub fn is_certain(&self) -> bool {
        !self.passes_soon() && !self.depends_on_trust()
    }

    fn passes_soon(&self) -> bool {
        matches!(
            self.error,
            Error::InvalidCertificate(CertificateError::NotValidYetContext { time, not_before })
                if not_before.as_secs().saturating_sub(time.as_secs()) <= CLOCK_LAG_SECONDS_MAX
        )
    }

    const fn depends_on_trust(&self) -> bool {
        matches!(
            self.error,
            Error::InvalidCertificate(
                CertificateError::UnknownIssuer
                    | CertificateError::BadSignature
                    | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
                    | CertificateError::Other(_)
            )
        )
    }

    fn reason(&self) -> String {
        let cause = match &self.error {
            Error::InvalidCertificate(error) => {
                format!("has a certificate that {}", describe_certificate(error))
            }
            other => format!("with these options, a node {}", describe(other)),
        };
        let consequence = if self.passes_soon() {
            "will work once it is, within minutes"
        } else if self.depends_on_trust() {
            "needs its CA in the other nodes' tls-ca-cert-file, so add that CA on every node first"
        } else {
            "cannot work"
        };
        format!("{cause}; TLS between nodes {consequence}")
    }

    fn into_refusal(self) -> TlsError {
        let reason = match self.error {
            Error::InvalidCertificate(CertificateError::NotValidYetContext { .. }) => {
                EARLY.to_owned()
            }
            _ => self.reason(),
        };
        let option = self.option;
        TlsError::Value { option, reason }
    }
}

impl fmt::Display for PeerFault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.option, self.reason())
    }
}

impl Credentials {
    /// What is wrong with the certificates in use, if nodes use TLS with each other.
    pub fn peer_fault(&self) -> Option<PeerFault> {
        own_fault(self.context().ok()?.peers().ok()?)
    }

    /// Decides whether a member of a cluster may switch to `next`. Files that are no worse than those in use only get a
    /// warning: each node may trust only the others' CAs, and must still be able to renew its certificate. So does an
    /// unknown CA if an option names another file, because a change of the CA may take several commands. Files that
    /// work only with themselves raise an alarm, because all nodes may be about to get them.
    ///
    /// # Errors
    /// `next` would break the connections between nodes.
    pub fn check_replacement(&self, next: &TlsContext) -> Result<(), TlsError> {
        let in_use = self.context();
        let in_use = in_use.as_ref().ok().and_then(|it| it.peers().ok());
        let (Some(in_use), Ok(next)) = (in_use, next.peers()) else {
            return Ok(());
        };
        match (own_fault(in_use), own_fault(next)) {
            (_, Some(new)) if new.passes_soon() => warn!("{new}"),
            (_, Some(new)) if new.depends_on_trust() && in_use.paths != next.paths => {
                error!("ALARM: {new}");
            }
            (Some(old), Some(new)) if old.is_certain() || !new.is_certain() => warn!("{new}"),
            (_, Some(new)) => return Err(new.into_refusal()),
            (None, None)
                if handshake(in_use, next)
                    .and(handshake(next, in_use))
                    .is_err() =>
            {
                error!(
                    "ALARM: nodes that still have the previous certificates and TLS options cannot connect to this one; \
                     give them the new ones now, because a restart or an election meanwhile can stop the cluster"
                );
            }
            (_, None) => {}
        }
        Ok(())
    }
}

fn own_fault(own: &PeerConfigs) -> Option<PeerFault> {
    let fault = handshake(own, own).err()?;
    if fault.is_certain() {
        return Some(fault);
    }
    // The handshake may have ended before the client's certificate was looked at.
    let (leaf, rest) = own.client_chain.split_first()?;
    let verified = own.verifier.verify_client_cert(leaf, rest, UnixTime::now());
    let option = own.client_option;
    let of_client = verified.err().map(|error| PeerFault { option, error });
    Some(of_client.filter(PeerFault::is_certain).unwrap_or(fault))
}

/// Runs a whole handshake in memory.
fn handshake(dialing: &PeerConfigs, accepting: &PeerConfigs) -> Result<(), PeerFault> {
    let blame = |option| move |error| PeerFault { option, error };
    let name = ServerName::from(IpAddr::from(Ipv4Addr::LOCALHOST));
    let client = ClientConnection::new(Arc::clone(&dialing.dial), name);
    let mut client = Connection::from(client.map_err(blame(dialing.client_option))?);
    let server = ServerConnection::new(Arc::clone(&accepting.accept));
    let mut server = Connection::from(server.map_err(blame(SERVER_OPTION))?);
    while client.wants_write() {
        deliver(&mut client, &mut server).map_err(blame(dialing.client_option))?;
        deliver(&mut server, &mut client).map_err(blame(SERVER_OPTION))?;
    }
    Ok(())
}

fn deliver(from: &mut Connection, to: &mut Connection) -> Result<(), Error> {
    let failed = |error: std::io::Error| Error::General(error.to_string());
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).map_err(failed)?;
    }
    let mut rest = bytes.as_slice();
    while !rest.is_empty() && to.read_tls(&mut rest).map_err(failed)? > 0 {
        to.process_new_packets()?;
    }
    Ok(())
}
