//! Keeps the password for a cluster's primary out of listings. Snapshots hold it during REPLICAOF.

use crate::base::report::printable;

/// The value of an auxiliary field, as a listing shows it.
pub(super) fn shown_value(name: &[u8], value: &[u8]) -> String {
    match name == b"hf-config" && value.starts_with(b"masterauth ") {
        true => "masterauth (redacted)".to_owned(),
        false => printable(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_is_hidden() {
        let shown = |value: &str| shown_value(b"hf-config", value.as_bytes());
        assert_eq!(shown("masterauth 1 secret"), "masterauth (redacted)");
        assert_eq!(shown("maxmemory 1 100"), "maxmemory 1 100");
    }
}
