//! Options of TLS. Those that name files and choices are read as text by `tls`, all at once: at start, and whenever `CONFIG SET`
//! names one of them.

use holdfast_net::tls::ClientAuth;

use super::{Definition, INT_MAX, choice, integer, text, yes_no};

const TICKETS: &str = "clients keep their sessions themselves, as tickets of twelve hours at most, which take no memory here";

/// The lines.
pub(super) const OPTIONS: &[Definition] = &[
    integer("tls-port", 0, 65_535, "0").sets(
        "port of clients that speak TLS; 0 for none. With `port 0` there are no others",
        |config, value| {
            config.tls.port = value.unsigned(u16::MAX);
            Ok(())
        },
    ),
    text("tls-cert-file", "").sets(
        "this node's certificate, in PEM, with those that lead to its authority",
        |config, value| {
            config.tls.settings.cert_file = value.string();
            Ok(())
        },
    ),
    text("tls-key-file", "").sets("the private key to it, in PEM, not encrypted", |config, value| {
            config.tls.settings.key_file = value.string();
            Ok(())
        }),
    text("tls-ca-cert-file", "").sets(
        "certificates of the authorities that sign those of clients and nodes",
        |config, value| {
            config.tls.settings.ca_cert_file = value.string();
            Ok(())
        },
    ),
    text("tls-ca-cert-dir", "").sets("the same, as a folder of files", |config, value| {
            config.tls.settings.ca_cert_dir = value.string();
            Ok(())
        }),
    choice("tls-auth-clients", &["no", "yes", "optional"], "yes").sets(
        "whether clients need a certificate: yes, no, or optional, which checks the ones that come",
        |config, value| {
            config.tls.settings.client_auth = match value.number {
                0 => ClientAuth::No,
                2 => ClientAuth::Optional,
                _ => ClientAuth::Required,
            };
            Ok(())
        },
    ),
    yes_no("tls-replication", "no")
        .at_start_unlike_redis()
        .sets(
            "nodes speak TLS with each other, with certificates on both sides, and tell clients their TLS ports",
            |config, value| {
                config.tls.secures_replication = value.is_yes();
                Ok(())
            },
        ),
    yes_no("tls-cluster", "no").at_start_unlike_redis().sets(
        "nodes speak TLS with each other, and MIGRATE does; clients are told the TLS ports if they ask over TLS",
        |config, value| {
            config.tls.secures_cluster = value.is_yes();
            Ok(())
        },
    ),
    text("tls-client-cert-file", "").sets(
        "the certificate for connections that this node makes; empty for tls-cert-file",
        |config, value| {
            config.tls.settings.client_cert_file = value.string();
            Ok(())
        },
    ),
    text("tls-client-key-file", "").sets("the private key to it", |config, value| {
            config.tls.settings.client_key_file = value.string();
            Ok(())
        }),
    text("tls-protocols", "").sets(
        "versions, of TLSv1.2 and TLSv1.3; empty for both",
        |config, value| {
            config.tls.settings.protocols = value.string();
            Ok(())
        },
    ),
    text("tls-ciphers", "").sets(
        "suites of TLS 1.2 by OpenSSL's names, with colons between them; empty for all that are safe",
        |config, value| {
            config.tls.settings.ciphers = value.string();
            Ok(())
        },
    ),
    text("tls-ciphersuites", "").sets("the same for TLS 1.3", |config, value| {
            config.tls.settings.ciphersuites = value.string();
            Ok(())
        }),
    yes_no("tls-prefer-server-ciphers", "no").sets(
        "the order of these suites counts, not the client's",
        |config, value| {
            config.tls.settings.prefers_server_ciphers = value.is_yes();
            Ok(())
        },
    ),
    yes_no("tls-session-caching", "yes").sets(
        "clients that come again need no whole handshake",
        |config, value| {
            config.tls.settings.caches_sessions = value.is_yes();
            Ok(())
        },
    ),
    integer("tls-session-cache-size", 0, INT_MAX, "20480").ignored(TICKETS),
    integer("tls-session-cache-timeout", 0, INT_MAX, "300").ignored(TICKETS),
    text("tls-dh-params-file", "")
        .only_default("keys are exchanged over elliptic curves, which need no such file"),
    text("tls-key-file-pass", "").only_default(NO_PASSWORD),
    text("tls-client-key-file-pass", "").only_default(NO_PASSWORD),
];

const NO_PASSWORD: &str =
    "encrypted key files are refused; `openssl pkey -in FILE -out PLAIN` takes the password off";
