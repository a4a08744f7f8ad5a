//! Tells a mistake in the configuration's text from a failed start that may come right by itself.
//! A file, a directory or a host name may yet appear, so none of those is ever a mistake.

use std::net::Ipv6Addr;

use holdfast_config::Config;
use holdfast_config::start::StartError;
use holdfast_net::bind;
use holdfast_net::tls::TlsError;
use holdfast_raft::RaftError;

use super::start::Directory;
use super::{ServerError, own_entry, validation};
use crate::client::acl::configured::UserConfigError;
use crate::storage::identity::IdentityError;
use crate::storage::marker::Marker;

/// In the messages about an unreadable file, a secret's file that is not filled yet, and
/// a node's own entry in `cluster`. A list of several errors keeps only their text.
const PASSING_PHRASES: [&str; 4] = [
    "cannot read ",
    ": the file ",
    " for the host name ",
    own_entry::NOT_FOUND,
];

/// Whether the options are rejected until someone corrects them.
#[must_use]
pub fn is_in_options(error: &StartError) -> bool {
    let text = error.to_string();
    !PASSING_PHRASES.iter().any(|phrase| text.contains(phrase))
}

/// Whether a start fails with this error until someone corrects the configuration.
#[must_use]
pub fn is_cause_of(error: &ServerError, config: &Config) -> bool {
    match error {
        ServerError::Users(UserConfigError::File(_)) => config.acl.file.is_none(),
        ServerError::Tls(TlsError::Missing { .. }) => config.tls.settings.ca_cert_dir.is_empty(),
        ServerError::Identity(IdentityError::OtherNode { .. })
        | ServerError::Tls(TlsError::Value { .. })
        | ServerError::Users(_)
        | ServerError::TooFewDatabases(_)
        | ServerError::Nowhere => true,
        // Only a flag starts it.
        ServerError::Raft(RaftError::Gap(_)) => {
            Directory::observe(config).is_ok_and(|it| it.markers.has(Marker::DIVERGED))
        }
        ServerError::Cluster(_) | ServerError::Listen { .. } => {
            config.bind.iter().any(|address| is_malformed(address)) || has_conflict(config)
        }
        _ => false,
    }
}

/// The checks also look at the stored node id and at the source of an import.
fn has_conflict(config: &Config) -> bool {
    let mut paths = std::iter::once(&config.dir).chain(&config.once.import);
    paths.all(|path| holdfast_files::refuse_unmounted(path).is_ok())
        && validation::has_conflict(config)
}

/// Whether a required value of `bind` is neither an address nor a possible host name.
fn is_malformed(value: &str) -> bool {
    let is_name = value.contains(|it: char| it.is_ascii_alphabetic())
        && value
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-._".contains(it));
    let has_interface = value
        .split_once('%')
        .is_some_and(|it| it.0.parse::<Ipv6Addr>().is_ok());
    !value.starts_with('-') && !is_name && !has_interface && bind::resolve(value, 0).is_err()
}
