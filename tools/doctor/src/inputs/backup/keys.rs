//! `Keys`: the age identities and recipients of an encrypted backup.
//!
//! No message repeats text that could be a private key.

#![expect(deprecated, reason = "age before 1.3 cannot read post-quantum keys")]

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, Read as _, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use age::secrecy::ExposeSecret as _;
use age::stream::{StreamReader, StreamWriter};
use age::x25519::{Identity, Recipient};
use age::{DecryptError, Decryptor, Encryptor};
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::base::error::DoctorError;

pub(crate) const KEY_FILE_VARIABLE: &str = "HOLDFAST_BACKUP_KEY_FILE";
const PRIVATE_PREFIX: &str = "AGE-SECRET-KEY-";
/// Room for thousands of keys. It stops the read of a file that was given by mistake.
const FILE_BYTES_MAX: u64 = 1 << 20;
const FINGERPRINT_DIGITS: usize = 64;

/// It has no `Debug`, because it holds secrets.
pub(crate) struct Keys {
    /// In the order of the file, each with the count of objects that it has opened.
    identities: Vec<(Identity, AtomicU64)>,
    recipients: Vec<Recipient>,
}

/// How many objects an identity opens that no identity before it in the file does.
#[derive(Debug, Serialize)]
pub(crate) struct KeyUsage {
    pub(crate) public_key: String,
    pub(crate) objects: u64,
}

impl Keys {
    /// Reads an identity file. Its first identity and `others` become the recipients.
    pub(super) fn load(path: &Path, others: &[String]) -> Result<Self, DoctorError> {
        let identities = read_identities(path)?;
        let mut recipients = Vec::from_iter(identities.first().map(Identity::to_public));
        for text in others {
            recipients.push(parse_recipient("--recipient", text)?);
        }
        let counted = identities.into_iter().map(|it| (it, AtomicU64::new(0)));
        Ok(Self {
            identities: counted.collect(),
            recipients,
        })
    }

    /// The fingerprints of the recipients, for the manifest.
    pub(crate) fn fingerprints(&self) -> BTreeSet<String> {
        self.recipients.iter().map(fingerprint).collect()
    }

    pub(super) fn encrypt<W: Write>(&self, output: W) -> io::Result<StreamWriter<W>> {
        let recipients = self.recipients.iter().map(|it| it as &dyn age::Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        encryptor.wrap_output(output)
    }

    pub(super) fn decrypt<R: BufRead>(&self, input: R) -> Result<StreamReader<R>, DecryptError> {
        let mut last_tried = None;
        let identities = self.identities.iter().map(|(identity, count)| {
            last_tried = Some(count);
            identity as &dyn age::Identity
        });
        let reader = Decryptor::new_buffered(input)?.decrypt(identities)?;
        if let Some(count) = last_tried {
            count.fetch_add(1, Ordering::Relaxed);
        }
        Ok(reader)
    }

    /// What each identity has opened since the last call.
    pub(crate) fn take_usage(&self) -> Vec<KeyUsage> {
        let usage = self.identities.iter().map(|(identity, count)| KeyUsage {
            public_key: identity.to_public().to_string(),
            objects: count.swap(0, Ordering::Relaxed),
        });
        usage.collect()
    }
}

/// Writes an identity file with a new key, and returns the public key.
pub(crate) fn generate(file: &mut dyn Write) -> io::Result<String> {
    let identity = Identity::generate();
    let public_key = identity.to_public().to_string();
    writeln!(file, "# public key: {public_key}")?;
    writeln!(file, "{}", identity.to_string().expose_secret())?;
    Ok(public_key)
}

/// Takes the value of `option`, which is a public key or its fingerprint.
pub(crate) fn parse_fingerprint(option: &str, text: &str) -> Result<String, DoctorError> {
    if text.len() == FINGERPRINT_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(text.to_ascii_lowercase());
    }
    Ok(fingerprint(&parse_recipient(option, text)?))
}

fn fingerprint(recipient: &Recipient) -> String {
    format!("{:x}", Sha256::digest(recipient.to_string()))
}

fn parse_recipient(option: &str, text: &str) -> Result<Recipient, DoctorError> {
    text.trim().parse().map_err(|_| {
        DoctorError::Usage(format!(
            "{option} needs an X25519 public key (age1...), as `holdfast-doctor keygen` prints it"
        ))
    })
}

/// Returns at least one identity.
fn read_identities(path: &Path) -> Result<Vec<Identity>, DoctorError> {
    if path.to_string_lossy().contains(PRIVATE_PREFIX) {
        return Err(DoctorError::Usage(format!(
            "--key-file and {KEY_FILE_VARIABLE} take the path of a file, not the key itself"
        )));
    }
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(DoctorError::io("read the key file", path))?;
    let invalid = |what: &str| DoctorError::NothingDone {
        path: path.to_path_buf(),
        what: format!(
            "{what}; a key file is UTF-8 text with X25519 keys ({PRIVATE_PREFIX}1...), as `holdfast-doctor keygen` writes it"
        ),
    };
    let mut identities = Vec::new();
    for (line, number) in String::from_utf8_lossy(&bytes).lines().zip(1_u64..) {
        let line = line.trim_start_matches('\u{feff}').trim();
        if !line.is_empty() && !line.starts_with('#') {
            let failed = |_| invalid(&format!("line {number} is not a private key"));
            identities.push(line.parse::<Identity>().map_err(failed)?);
        }
    }
    match identities.is_empty() {
        true => Err(invalid("it holds no key")),
        false => Ok(identities),
    }
}
