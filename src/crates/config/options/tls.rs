//! Options for TLS. The files are read at startup, on SIGHUP, and whenever `CONFIG SET` names any `tls-*` option.

use std::time::Duration;

use holdfast_net::tls::{ClientAuth, NameField};

use super::{Definition, INT_MAX, choice, integer, text, yes_no};

const TICKETS: &str = "Clients store their own sessions as tickets, valid for at most twelve hours. The server has no session cache.";

pub(super) const OPTIONS: &[Definition] = &[
    integer("tls-port", 0, 65_535, "0").sets(
        "TCP port for TLS clients; 0 disables it. Set `port 0` to accept only TLS.",
        |config, value| {
            config.tls.port = value.unsigned(u16::MAX);
            Ok(())
        },
    ),
    text("tls-cert-file", "").sets(
        "PEM file with this node's certificate, optionally followed by intermediates. Missing intermediates are taken from the \
         CA certificates.",
        |config, value| {
            config.tls.settings.cert_file = value.string();
            Ok(())
        },
    ),
    text("tls-key-file", "").sets("PEM file with the unencrypted private key for `tls-cert-file`.", |config, value| {
            config.tls.settings.key_file = value.string();
            Ok(())
        }),
    text("tls-ca-cert-file", "").sets(
        "PEM file with the CA certificates that clients and peers are verified against.",
        |config, value| {
            config.tls.settings.ca_cert_file = value.string();
            Ok(())
        },
    ),
    text("tls-ca-cert-dir", "").sets("Directory of PEM files with further CA certificates.", |config, value| {
            config.tls.settings.ca_cert_dir = value.string();
            Ok(())
        }),
    choice("tls-auth-clients", &["no", "yes", "optional"], "yes").sets(
        "Whether clients must present a certificate. With `optional`, a certificate is verified only if one is presented.",
        |config, value| {
            config.tls.settings.client_auth = match value.number {
                0 => ClientAuth::No,
                2 => ClientAuth::Optional,
                _ => ClientAuth::Required,
            };
            Ok(())
        },
    ),
    choice("tls-auth-clients-user", &["CN", "URI", "off"], "off").must_agree().sets(
        "Log a new connection in as the ACL user that this field of its certificate names.",
        |config, value| {
            config.certificate_user = match value.number {
                0 => Some(NameField::CommonName),
                1 => Some(NameField::Uri),
                _ => None,
            };
            Ok(())
        },
    ),
    yes_no("tls-replication", "no")
        .at_start_unlike_redis()
        .sets(
            "Use mutual TLS between nodes and TLS for REPLICAOF, and advertise TLS ports to all clients. Members with \
             a `tls-port` use TLS with each other even without this option, unless it is set to `no`.",
            |config, value| {
                config.tls.secures_replication = value.is_yes();
                Ok(())
            },
        ),
    yes_no("tls-cluster", "no").at_start_unlike_redis().sets(
        "Use mutual TLS between nodes and TLS for MIGRATE. TLS ports are advertised only to TLS clients.",
        |config, value| {
            config.tls.secures_cluster = value.is_yes();
            Ok(())
        },
    ),
    text("tls-client-cert-file", "").sets(
        "Certificate for outgoing connections; empty uses `tls-cert-file`.",
        |config, value| {
            config.tls.settings.client_cert_file = value.string();
            Ok(())
        },
    ),
    text("tls-client-key-file", "").sets("Private key for `tls-client-cert-file`.", |config, value| {
            config.tls.settings.client_key_file = value.string();
            Ok(())
        }),
    text("tls-protocols", "").sets(
        "Allowed versions: `TLSv1.2`, `TLSv1.3` or both; empty allows both.",
        |config, value| {
            config.tls.settings.protocols = value.string();
            Ok(())
        },
    ),
    text("tls-ciphers", "").sets(
        "TLS 1.2 cipher suites, as OpenSSL names separated by colons. Empty allows all ECDHE suites with AES-GCM or ChaCha20. \
         OpenSSL expressions such as `HIGH:!aNULL` are ignored with a warning.",
        |config, value| {
            config.tls.settings.ciphers = value.string();
            Ok(())
        },
    ),
    text("tls-ciphersuites", "").sets("TLS 1.3 cipher suites, separated by colons; empty allows all.", |config, value| {
            config.tls.settings.ciphersuites = value.string();
            Ok(())
        }),
    yes_no("tls-prefer-server-ciphers", "no").sets(
        "Choose the cipher suite by the server's order instead of the client's.",
        |config, value| {
            config.tls.settings.prefers_server_ciphers = value.is_yes();
            Ok(())
        },
    ),
    yes_no("tls-session-caching", "yes").sets(
        "Let clients resume TLS sessions with tickets.",
        |config, value| {
            config.tls.settings.caches_sessions = value.is_yes();
            Ok(())
        },
    ),
    integer("tls-auto-reload-interval", 0, INT_MAX, "0").sets(
        "Seconds between checks of the certificate, key and CA files, which are reloaded if they have changed; 0 disables it.",
        |config, value| {
            config.tls_reload_interval = Duration::from_secs(value.unsigned(u64::MAX));
            Ok(())
        },
    ),
    integer("tls-session-cache-size", 0, INT_MAX, "20480").ignored(TICKETS),
    integer("tls-session-cache-timeout", 0, INT_MAX, "300").ignored(TICKETS),
    text("tls-dh-params-file", "")
        .only_default("Key exchange uses only elliptic curves, which need no parameter file."),
    text("tls-key-file-pass", "").only_default(NO_PASSWORD),
    text("tls-client-key-file-pass", "").only_default(NO_PASSWORD),
];

const NO_PASSWORD: &str = "Encrypted keys are not supported; remove the passphrase with `openssl pkey -in FILE -out PLAIN`.";
