//! Encrypts the password for a primary before it enters the Raft log, and so snapshots, the history and backups.
//!
//! The key follows from `cluster-secret`, which every member has and no data file holds. The format is in
//! `docs/internals/formats.md`.

use holdfast_engine::settings::Values;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;

use crate::Config;

const OPTION: &[u8] = b"masterauth";
const MARK: &[u8] = b"\0sealed\0";

/// Seals the password among `values`, which are about to be logged.
pub fn seal(values: &mut Values, config: &Config) {
    let Some(password) = values.get_mut(OPTION).filter(|it| !it.is_empty()) else {
        return;
    };
    let secret = &config.cluster_secret;
    // Only equal passwords share a nonce.
    let digest = derive(secret, &[b"nonce ", &password[..]].concat());
    let nonce: [u8; NONCE_LEN] = *digest.as_ref().first_chunk().expect("a digest is longer");
    let mut bytes = password.to_vec();
    key(secret)
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut bytes,
        )
        .expect("an option is far below the cipher's limit");
    *password = [MARK, &nonce, &bytes].concat().into();
}

/// The secrets with which a member may have sealed a value.
pub(crate) struct Secrets([String; 3]);

impl Secrets {
    pub(crate) fn of(config: &Config) -> Self {
        let previous = config.previous_cluster_secret().unwrap_or_default();
        Self([config.cluster_secret.clone(), previous, String::new()])
    }

    /// The value that the log's `text` for the option `name` stands for.
    pub(crate) fn open(&self, name: &str, text: &[u8]) -> Result<Vec<u8>, String> {
        let Some(sealed) = text
            .strip_prefix(MARK)
            .filter(|_| name.as_bytes() == OPTION)
        else {
            return Ok(text.to_vec());
        };
        let open = |secret: &String| {
            let (nonce, bytes) = sealed.split_first_chunk()?;
            let (nonce, mut bytes) = (Nonce::assume_unique_for_key(*nonce), bytes.to_vec());
            Some(
                key(secret)
                    .open_in_place(nonce, Aad::empty(), &mut bytes)
                    .ok()?
                    .to_vec(),
            )
        };
        let opened = self.0.iter().find_map(open);
        opened
            .ok_or_else(|| "it was encrypted with another cluster-secret; set it again".to_owned())
    }
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Secrets").finish_non_exhaustive()
    }
}

fn key(secret: &str) -> LessSafeKey {
    let key = UnboundKey::new(&CHACHA20_POLY1305, derive(secret, b"key").as_ref());
    LessSafeKey::new(key.expect("a digest has the length of a key"))
}

fn derive(secret: &str, purpose: &[u8]) -> hmac::Tag {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    hmac::sign(&key, &[b"holdfast masterauth ", purpose].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sealed_password_opens_only_with_its_secret_and_an_older_one_with_any() {
        let config = Config {
            cluster_secret: "one".to_owned(),
            ..Config::default()
        };
        let clear = &b"hunter2"[..];
        let mut values = Values::from([(OPTION.into(), clear.into())]);
        seal(&mut values, &config);
        let sealed = &values[OPTION][..];
        assert!(!sealed.windows(7).any(|it| it == clear));
        for (secrets, logged, opens) in [
            (["one", "", ""], sealed, true),
            (["two", "one", ""], sealed, true),
            (["two", "", ""], sealed, false),
            (["two", "", ""], clear, true),
        ] {
            let opened = Secrets(secrets.map(String::from)).open("masterauth", logged);
            assert_eq!(
                opened.ok(),
                opens.then(|| b"hunter2".to_vec()),
                "{secrets:?}"
            );
        }
    }
}
