//! Certificates made by OpenSSL: the setups that Redis accepts, and the logged cause for those that are refused.
//!
//! `fixtures/generate` says how each certificate was made.

use std::io::{Read as _, Write as _};
use std::sync::Arc;

use holdfast_net::tls::{Settings, Tls};
use rustls::ClientConfig;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tempfile::NamedTempFile;

use crate::authority::Authority;
use crate::client::Client;
use crate::node::{Node, eventually};

const BOTH_VERSIONS: &[&str] = &["TLSv1.3", "TLSv1.2"];
const UNTRUSTED: &str = "presents a certificate that no trusted authority has signed";

fn fixture(name: &str) -> String {
    format!(
        "{}/tests/tls/fixtures/{name}.pem",
        env!("CARGO_MANIFEST_DIR")
    )
}

/// A file with these fixtures, one after the other.
fn bundle(names: &[&str]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a file");
    for name in names {
        let text = std::fs::read(fixture(name)).expect("a fixture");
        file.write_all(&text).expect("written");
    }
    file
}

fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().expect("UTF-8")
}

/// The configuration with which a node would connect, so that these tests cover outgoing connections too.
fn dialing(own: &str, trusted: &str, version: &str) -> Result<Arc<ClientConfig>, String> {
    let tls = Tls {
        secures_cluster: true,
        settings: Settings {
            cert_file: own.to_owned(),
            key_file: own.to_owned(),
            ca_cert_file: trusted.to_owned(),
            protocols: version.to_owned(),
            ..Settings::default()
        },
        ..Tls::default()
    };
    let context = tls.load().map_err(|error| error.to_string())?;
    tls.credentials.replace(context.expect("TLS is enabled"));
    Ok(tls.for_migration().expect("tls-cluster is set"))
}

/// A node whose certificates are changed through a connection that stays open.
struct Server {
    node: Node,
    admin: Client,
}

impl Server {
    fn start() -> Self {
        let authority = Authority::new();
        let node = Node::start(&authority, &[]);
        let admin = Client::connect(&node, &authority, Some("admin")).expect("a connection");
        Self { node, admin }
    }

    fn configure(&mut self, own: &str, trusted: &str) {
        let files = [
            ["tls-cert-file", own],
            ["tls-key-file", own],
            ["tls-ca-cert-file", trusted],
        ];
        let reply = self
            .admin
            .ask(&[&["CONFIG", "SET"], files.as_flattened()].concat());
        assert_eq!(reply, b"+OK\r\n", "{own}: {}", self.node.log());
    }

    fn ping(&self, config: Arc<ClientConfig>) -> Result<(), String> {
        let client = Client::connect_with(self.node.tls_port, config);
        client.map(drop).map_err(|error| error.to_string())
    }

    fn ping_as(&self, own: &str, trusted: &str, version: &str) -> Result<(), String> {
        self.ping(dialing(own, trusted, version).expect("usable files"))
    }

    fn await_logged(&self, cause: &str) {
        let line = |line: &str| {
            line.contains("TLS handshake with a client failed: 127.0.0.1 ") && line.contains(cause)
        };
        eventually(cause, || self.node.log().lines().any(line));
    }
}

#[test]
fn setups_that_redis_accepts_work_on_both_sides() {
    let mut server = Server::start();
    for (own, trusted, versions) in [
        ("self-rsa", "self-rsa", BOTH_VERSIONS),
        ("self-p521", "self-p521", BOTH_VERSIONS),
        ("self-v1", "self-v1", BOTH_VERSIONS),
        ("self-pss", "self-pss", &["TLSv1.3"]),
        ("p256-sha512", "ca-p256", BOTH_VERSIONS),
        ("p384-sha512", "ca-p384", BOTH_VERSIONS),
        ("p521-sha256", "ca-p521", BOTH_VERSIONS),
        ("p521-sha384", "ca-p521", BOTH_VERSIONS),
        ("p521-sha512", "ca-p521", BOTH_VERSIONS),
        ("ed25519", "ca-ed25519", BOTH_VERSIONS),
        ("pss-short-salt", "self-rsa", BOTH_VERSIONS),
        ("pss-long-salt", "self-rsa", BOTH_VERSIONS),
        ("pss-key", "self-pss", &["TLSv1.3"]),
        ("v1", "ca-p256", BOTH_VERSIONS),
        ("intermediate", "ca-p256", BOTH_VERSIONS),
    ] {
        let (own, trusted) = (fixture(own), fixture(trusted));
        server.configure(&own, &trusted);
        for version in versions {
            let pinged = server.ping_as(&own, &trusted, version);
            assert_eq!(pinged, Ok(()), "{own} {version}: {}", server.node.log());
        }
    }
}

#[test]
fn an_intermediate_in_the_ca_file_is_sent_and_trusted() {
    let mut server = Server::start();
    let (root, both) = (fixture("ca-p256"), bundle(&["ca-p256", "intermediate"]));
    let leaf = fixture("by-intermediate");
    // The client knows only the root, so it sends no intermediate and needs one from the server.
    server.configure(&leaf, path(&both));
    for version in BOTH_VERSIONS {
        assert_eq!(server.ping_as(&leaf, &root, version), Ok(()));
        let v1 = fixture("v1-by-intermediate");
        assert_eq!(server.ping_as(&v1, &root, version), Ok(()));
    }
    // Now only the side that connects knows the intermediate.
    server.configure(&fixture("p256-sha512"), &root);
    assert_eq!(server.ping_as(&leaf, path(&both), "TLSv1.3"), Ok(()));
    assert!(server.ping_as(&leaf, &root, "TLSv1.3").is_err());
    server.await_logged(UNTRUSTED);
}

/// Each certificate, what the verifying side trusts, and the cause of the refusal.
const REFUSED: &[(&str, &str, &str)] = &[
    ("self-v1", "ca-p256", UNTRUSTED),
    ("impostor", "ca-p256", UNTRUSTED),
    ("impostor-rsa", "self-rsa", UNTRUSTED),
    ("forged-v1", "ca-p256", UNTRUSTED),
    ("forged-sha512", "ca-p256", "bad signature"),
    ("forged-pss", "self-rsa", "bad signature"),
    ("self-expired", "self-expired", "has expired"),
    ("v1-expired", "ca-p256", "has expired"),
    ("v1-by-expired", "self-expired", "has expired"),
    ("self-future", "self-future", "is not valid yet"),
    ("self-signs-only", "self-signs-only", "wrong key usage"),
    ("self-server-only", "self-server-only", "wrong key usage"),
    (
        "self-critical",
        "self-critical",
        "UnhandledCriticalExtension",
    ),
    ("v1-by-leaf", "p256-sha512", "its issuer is not a CA"),
    (
        "v1-by-constrained",
        "ca-constrained",
        "has name constraints",
    ),
    ("sha1", "ca-p256", "unsupported algorithm"),
    (
        "by-secp256k1",
        "ca-secp256k1",
        "a CA with an unsupported type of key",
    ),
    ("by-rsa1024", "ca-rsa1024", "a CA with a 1024-bit RSA key"),
    (
        "pss-by-rsa1024",
        "ca-rsa1024",
        "a CA with a 1024-bit RSA key",
    ),
];

#[test]
fn invalid_client_certificates_are_refused_and_the_cause_is_logged() {
    let mut server = Server::start();
    let (good, root) = (fixture("p256-sha512"), fixture("ca-p256"));
    for (own, trusted, cause) in REFUSED {
        server.configure(&good, &fixture(trusted));
        for version in BOTH_VERSIONS {
            let error = server
                .ping_as(&fixture(own), &root, version)
                .expect_err(own);
            assert!(
                !error.contains("invalid peer certificate"),
                "the server must be the side that refuses {own}: {error}"
            );
        }
        server.await_logged(cause);
    }
}

#[test]
fn invalid_server_certificates_are_refused() {
    let mut server = Server::start();
    let (good, root) = (fixture("p256-sha512"), fixture("ca-p256"));
    for (own, trusted, _) in REFUSED {
        server.configure(&fixture(own), &root);
        let pinged = server.ping_as(&good, &fixture(trusted), "TLSv1.3");
        if *own == "self-server-only" {
            assert_eq!(pinged, Ok(()));
        } else {
            let error = pinged.expect_err(own);
            assert!(error.contains("invalid peer certificate"), "{own}: {error}");
        }
    }
    server.await_logged("rejects this node's certificate");
}

#[test]
fn a_trusted_certificate_is_useless_without_its_key() {
    let mut server = Server::start();
    for (shown, trusted, key) in [
        ("self-rsa", "self-rsa", "impostor-rsa"),
        ("self-v1", "self-v1", "impostor"),
        ("v1", "ca-p256", "impostor-rsa"),
    ] {
        let (shown, trusted) = (fixture(shown), fixture(trusted));
        server.configure(&shown, &trusted);
        let chain = vec![CertificateDer::from_pem_file(&shown).expect("a certificate")];
        let key = PrivateKeyDer::from_pem_file(fixture(key)).expect("a key");
        let identity = Arc::new(CertifiedKey::new(
            chain,
            any_supported_type(&key).expect("a key"),
        ));
        for version in BOTH_VERSIONS {
            let mut config =
                Arc::unwrap_or_clone(dialing(&shown, &trusted, version).expect("usable files"));
            config.client_auth_cert_resolver =
                Arc::new(SingleCertAndKey::from(Arc::clone(&identity)));
            assert!(server.ping(Arc::new(config)).is_err(), "{shown} {version}");
        }
    }
    server.await_logged("bad signature");
}

#[test]
fn unusable_own_keys_are_named_when_they_are_loaded() {
    // The first certificate and the first key of a file count, so these two do not belong together.
    let certificate = std::fs::read_to_string(fixture("self-p521")).expect("a fixture");
    let certificate = certificate.split_inclusive("END CERTIFICATE-----\n").next();
    let mismatched = NamedTempFile::new().expect("a file");
    let key = std::fs::read_to_string(fixture("ca-p521")).expect("a fixture");
    std::fs::write(
        &mismatched,
        certificate.expect("a certificate").to_owned() + &key,
    )
    .expect("written");
    for (own, cause) in [
        (&*fixture("ca-rsa1024"), "has a 1024-bit RSA key"),
        (&fixture("ca-secp256k1"), "(curve secp256k1)"),
        (&fixture("ed448"), "has an unsupported type of key"),
        (path(&mismatched), "does not match the key in tls-key-file"),
    ] {
        let error = dialing(own, &fixture("ca-p256"), "").expect_err(own);
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn repeated_failures_are_logged_once_and_health_checks_never() {
    let server = Server::start();
    let began = std::time::Instant::now();
    let send = |bytes: &[u8]| {
        let mut stream = server.node.tcp(server.node.tls_port);
        stream.write_all(bytes).expect("sent");
        // The server may have reset the connection already. It has logged the failure by the time that it closes.
        drop(stream.shutdown(std::net::Shutdown::Write));
        drop(stream.read_to_end(&mut Vec::new()));
    };
    send(b"");
    (0..50).for_each(|_| send(b"PING\r\n"));
    let untrusted = server.ping_as(&fixture("self-v1"), &fixture("self-v1"), "TLSv1.3");
    assert!(untrusted.is_err());
    server.await_logged("rejects this node's certificate");
    let log = server.node.log();
    // A slow machine may reach further windows of the rate limit.
    let windows_count = 1 + began.elapsed().as_secs() / 30;
    assert!(
        (1..=windows_count).contains(&(log.matches("does not speak TLS").count() as u64)),
        "{log}"
    );
    let first = log.lines().find(|line| line.contains("TLS handshake"));
    assert!(
        first.is_some_and(|line| line.contains("does not speak TLS")),
        "{log}"
    );
}

#[test]
fn a_cluster_shares_one_self_signed_certificate() {
    let own = fixture("self-rsa");
    let options = [
        "--tls-cert-file",
        &own,
        "--tls-key-file",
        &own,
        "--tls-ca-cert-file",
        &own,
    ];
    let nodes = Node::cluster(&Authority::new(), 3, &options);
    for (node, key) in nodes.iter().zip(["a", "b", "c"]) {
        let config = dialing(&own, &own, "").expect("usable files");
        let mut client = Client::connect_with(node.tls_port, config).expect("a connection");
        eventually("the node takes writes", || {
            client.ask(&["SET", key, "1"]) == b"+OK\r\n"
        });
        assert_eq!(client.ask(&["GET", "a"]), b"$1\r\n1\r\n");
    }
}
