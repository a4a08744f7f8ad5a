//! Maps OpenSSL's names of protocol versions and cipher suites to rustls. Every available suite has forward secrecy and
//! authenticated encryption, so no selection is weak.

use rustls::crypto::ring;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedCipherSuite, SupportedProtocolVersion};
use tracing::warn;

use super::{Settings, TlsError};

/// The TLS 1.2 suites, for `tls-ciphers`.
const TLS12_SUITES: &[(&str, CipherSuite)] = &[
    (
        "ECDHE-ECDSA-AES256-GCM-SHA384",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "ECDHE-ECDSA-AES128-GCM-SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "ECDHE-ECDSA-CHACHA20-POLY1305",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "ECDHE-RSA-AES256-GCM-SHA384",
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "ECDHE-RSA-AES128-GCM-SHA256",
        CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "ECDHE-RSA-CHACHA20-POLY1305",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
];

/// The TLS 1.3 suites, for `tls-ciphersuites`.
const TLS13_SUITES: &[(&str, CipherSuite)] = &[
    (
        "TLS_AES_256_GCM_SHA384",
        CipherSuite::TLS13_AES_256_GCM_SHA384,
    ),
    (
        "TLS_AES_128_GCM_SHA256",
        CipherSuite::TLS13_AES_128_GCM_SHA256,
    ),
    (
        "TLS_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
    ),
];

/// The suites that both options select, in the configured order.
pub(super) fn suites(settings: &Settings) -> Vec<SupportedCipherSuite> {
    let mut names = chosen(&settings.ciphersuites, "tls-ciphersuites", TLS13_SUITES);
    names.extend(chosen(&settings.ciphers, "tls-ciphers", TLS12_SUITES));
    let offered = ring::ALL_CIPHER_SUITES;
    let suite = |name: &CipherSuite| offered.iter().find(|suite| suite.suite() == *name);
    names.iter().filter_map(suite).copied().collect()
}

/// The suites that one option names. If it names none, as with an OpenSSL expression, all are selected.
fn chosen(text: &str, option: &'static str, offered: &[(&str, CipherSuite)]) -> Vec<CipherSuite> {
    let mut chosen = Vec::new();
    let mut unknown = Vec::new();
    for word in text.split([':', ',', ' ']).filter(|word| !word.is_empty()) {
        match offered.iter().find(|(name, _)| *name == word) {
            Some((_, suite)) => chosen.push(*suite),
            None => unknown.push(word),
        }
    }
    if !unknown.is_empty() {
        let names: Vec<&str> = offered.iter().map(|(name, _)| *name).collect();
        warn!(
            option,
            ignored = unknown.join(" "),
            supported = names.join(" "),
            "ignoring unsupported cipher suites and expressions; if no supported suite is named, all are enabled"
        );
    }
    if chosen.is_empty() {
        chosen.extend(offered.iter().map(|(_, suite)| *suite));
    }
    chosen
}

/// `tls-protocols`; both versions if it is empty.
pub(super) fn versions(
    settings: &Settings,
) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    const OPTION: &str = "tls-protocols";
    let text = &settings.protocols;
    if text.trim().is_empty() {
        return Ok(vec![&TLS13, &TLS12]);
    }
    let wrong = || TlsError::Value {
        option: OPTION,
        reason: format!("'{text}' is invalid: use TLSv1.2, TLSv1.3 or both"),
    };
    let mut versions = Vec::new();
    for word in text.split_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1.3" => versions.push(&TLS13),
            "tlsv1" | "tlsv1.1" => warn!(
                option = OPTION,
                ignored = word,
                "ignoring an obsolete TLS version"
            ),
            _ => return Err(wrong()),
        }
    }
    if versions.is_empty() {
        return Err(wrong());
    }
    Ok(versions)
}

/// The error for protocol versions that have no selected suite.
pub(super) fn no_usable_suite(error: rustls::Error) -> TlsError {
    TlsError::Value {
        option: "tls-protocols",
        reason: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(option: &str, value: &str) -> Settings {
        let mut settings = Settings::default();
        *match option {
            "tls-ciphers" => &mut settings.ciphers,
            "tls-ciphersuites" => &mut settings.ciphersuites,
            _ => &mut settings.protocols,
        } = value.to_owned();
        settings
    }

    #[test]
    fn cipher_names_select_suites_and_expressions_keep_all_suites() {
        for (option, text, count) in [
            ("tls-ciphers", "", 9),
            ("tls-ciphers", "ECDHE-RSA-AES128-GCM-SHA256", 4),
            ("tls-ciphers", "DEFAULT:!MEDIUM", 9),
            ("tls-ciphersuites", "TLS_AES_128_GCM_SHA256:TLS_X", 7),
        ] {
            assert_eq!(suites(&settings(option, text)).len(), count, "{text}");
        }
    }

    #[test]
    fn obsolete_versions_are_ignored_but_are_an_error_alone() {
        for (text, count) in [
            ("", Some(2)),
            ("TLSv1.3", Some(1)),
            ("TLSv1.1 tlsv1.2", Some(1)),
            ("TLSv1.1", None),
            ("TLSv1.3 SSLv3", None),
        ] {
            let versions = versions(&settings("tls-protocols", text));
            assert_eq!(versions.ok().map(|all| all.len()), count, "{text}");
        }
    }
}
