//! Protocol versions and cipher suites: what OpenSSL's names in the options mean here. Only suites with forward secrecy and
//! authenticated encryption are there, so that no choice among them is a weak one.

use rustls::crypto::ring;
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedCipherSuite, SupportedProtocolVersion};
use tracing::warn;

use super::{Settings, TlsError};

/// `tls-ciphers`: suites of TLS 1.2.
const OF_TLS12: &[(&str, CipherSuite)] = &[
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

/// `tls-ciphersuites`: those of TLS 1.3.
const OF_TLS13: &[(&str, CipherSuite)] = &[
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

/// The suites of both options, in their order.
pub(super) fn suites(settings: &Settings) -> Vec<SupportedCipherSuite> {
    let mut names = chosen(&settings.ciphersuites, "tls-ciphersuites", OF_TLS13);
    names.extend(chosen(&settings.ciphers, "tls-ciphers", OF_TLS12));
    let offered = ring::ALL_CIPHER_SUITES;
    let suite = |name: &CipherSuite| offered.iter().find(|suite| suite.suite() == *name);
    names.iter().filter_map(suite).copied().collect()
}

/// What one option names; everything if it names nothing that is there, as an expression of OpenSSL may.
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
            passed_over = unknown.join(" "),
            offered = names.join(" "),
            "only names of suites that are offered count; without any, all of them are"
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
        reason: format!("'{text}' is no combination of TLSv1.2 and TLSv1.3"),
    };
    let mut versions = Vec::new();
    for word in text.split_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1.3" => versions.push(&TLS13),
            "tlsv1" | "tlsv1.1" => warn!(
                option = OPTION,
                passed_over = word,
                "this version is not safe any more, and not offered"
            ),
            _ => return Err(wrong()),
        }
    }
    if versions.is_empty() {
        return Err(wrong());
    }
    Ok(versions)
}

/// The complaint about versions for which no suite is left.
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
    fn names_choose_suites_and_expressions_leave_all_of_them() {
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
    fn versions_that_are_not_safe_are_passed_over_but_never_alone() {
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
