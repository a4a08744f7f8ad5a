//! Options of TLS. Those that name files and choices are read as text by `tls`, all at once: at start, and whenever `CONFIG SET`
//! names one of them.

use super::{Config, Definition, INT_MAX, Value, choice, integer, text, yes_no};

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
        read_by_tls,
    ),
    text("tls-key-file", "").sets("the private key to it, in PEM, not encrypted", read_by_tls),
    text("tls-ca-cert-file", "").sets(
        "certificates of the authorities that sign those of clients and nodes",
        read_by_tls,
    ),
    text("tls-ca-cert-dir", "").sets("the same, as a folder of files", read_by_tls),
    choice("tls-auth-clients", &["no", "yes", "optional"], "yes").sets(
        "whether clients need a certificate: yes, no, or optional, which checks the ones that come",
        read_by_tls,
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
        read_by_tls,
    ),
    text("tls-client-key-file", "").sets("the private key to it", read_by_tls),
    text("tls-protocols", "").sets(
        "versions, of TLSv1.2 and TLSv1.3; empty for both",
        read_by_tls,
    ),
    text("tls-ciphers", "").sets(
        "suites of TLS 1.2 by OpenSSL's names, with colons between them; empty for all that are safe",
        read_by_tls,
    ),
    text("tls-ciphersuites", "").sets("the same for TLS 1.3", read_by_tls),
    yes_no("tls-prefer-server-ciphers", "no").sets(
        "the order of these suites counts, not the client's",
        read_by_tls,
    ),
    yes_no("tls-session-caching", "yes").sets(
        "clients that come again need no whole handshake",
        read_by_tls,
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

const fn read_by_tls(_: &mut Config, _: &Value) -> Result<(), String> {
    Ok(())
}
