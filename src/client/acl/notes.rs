//! *Notes*: digests in the Raft log by which a node recognizes an outdated configuration. Unlike the
//! members' records they travel with the users, into backups and to new shards.
//!
//! Below format level 10 a note is stored as it is, so that release 0.8.0 finds it. From then on it is salted.

use std::collections::BTreeSet;

use holdfast_engine::users::UserStore;

use super::rule::{PasswordHash, digest_of};

/// A configuration's definition of a user was in force.
pub(crate) fn definition(name: &[u8], rules: &[u8]) -> String {
    digest_of(&[name, rules].join(&b'\n'))
}

/// A `requirepass` was in force.
pub(super) fn password(hash: PasswordHash) -> String {
    digest_of(format!("requirepass\nknown\n{}", hash.to_hex()).as_bytes())
}

/// A command has revoked a login: one note for each that the `old` rules of a user accept, and the `new` ones do not.
pub(crate) fn revocations(name: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) -> Vec<String> {
    let note = |login: &&[u8]| digest_of(&[b"revoked", name, login].join(&b'\n'));
    logins(old).difference(&logins(new)).map(note).collect()
}

/// The same for an edit, which the member that has it may take back.
pub(super) fn by_edit(revocation: &str) -> String {
    digest_of(format!("edit\n{revocation}").as_bytes())
}

/// The passwords of normalized rules, or `nopass`. A user with neither logs in by certificate.
fn logins(rules: Option<&[u8]>) -> BTreeSet<&[u8]> {
    let Some(rules) = rules.filter(|it| it.starts_with(b"on")) else {
        return BTreeSet::new();
    };
    let words = rules.split(|byte| *byte == b' ');
    let mut logins =
        BTreeSet::from_iter(words.filter(|it| it.starts_with(b"#") || *it == b"nopass"));
    if logins.is_empty() {
        logins.insert(b"certificate");
    }
    logins
}

/// The salt of what a data directory logs.
pub(crate) fn salt(log_id: [u8; 16]) -> String {
    digest_of(&log_id)[..16].to_owned()
}

/// The stored form of a note from format level 10 on.
pub(crate) fn salted(note: &str, salt: &str) -> String {
    let digest = digest_of([salt, note].concat().as_bytes());
    format!("{salt}:{digest}")
}

/// Whether a log has a note, in either form.
pub(crate) fn has(store: &UserStore, note: &str) -> bool {
    let salts = store
        .seeded()
        .filter_map(|it| Some(str::from_utf8(it).ok()?.split_once(':')?.0));
    let is_stored = |it: &str| store.has_seeded(it.as_bytes());
    is_stored(note)
        || BTreeSet::from_iter(salts)
            .iter()
            .any(|it| is_stored(&salted(note, it)))
}
