//! `Keys`: the age identities and recipients of an encrypted backup.
//!
//! Keys that are added to the file during a run decrypt at once. The recipients stay those of the
//! start, because the backup accepts others only from a command that drops the old ones.
//!
//! No message repeats text that could be a private key.

#![expect(deprecated, reason = "age before 1.3 cannot read post-quantum keys")]

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, Read as _, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use age::secrecy::ExposeSecret as _;
use age::stream::{StreamReader, StreamWriter};
use age::x25519::{Identity, Recipient};
use age::{DecryptError, Decryptor, Encryptor};
use holdfast_net::without_byte_order_marks;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use super::label::{Label, LabelReader};
use super::store::Recipients;
use crate::base::error::DoctorError;
use crate::base::report::shown_path;
use crate::base::stdio::note;

pub(crate) const KEY_FILE_VARIABLE: &str = "HOLDFAST_BACKUP_KEY_FILE";
const PRIVATE_PREFIX: &str = "AGE-SECRET-KEY-";
/// Room for thousands of keys. It stops the read of a file that was given by mistake.
const FILE_BYTES_MAX: u64 = 1 << 20;
const FINGERPRINT_DIGITS: usize = 64;

/// It has no `Debug`, because it holds secrets.
pub(crate) struct Keys {
    path: PathBuf,
    identities: Mutex<Identities>,
    recipients: Vec<Recipient>,
    label: Label,
}

struct Identities {
    /// In the order of the file, each with the count of objects that it has opened.
    counted: Vec<(Identity, u64)>,
    /// The labels of those objects.
    labels: BTreeSet<Option<Label>>,
    /// Of the file, when it was last read.
    stamp: Option<Stamp>,
}

/// A file's inode, size and time of change.
type Stamp = (u64, u64, (i64, i64));

/// How many objects an identity opens that no identity before it in the file does.
#[derive(Debug, Serialize)]
pub(crate) struct KeyUsage {
    pub(crate) public_key: String,
    pub(crate) objects: u64,
}

/// Whether a recipient can decrypt all of some objects.
pub(crate) enum Coverage {
    Whole,
    Partial,
    /// Some do not name their recipients.
    Unknown,
}

impl Keys {
    /// Reads an identity file. Its first identity and `others` become the recipients.
    pub(super) fn load(path: &Path, others: &[String]) -> Result<Self, DoctorError> {
        let stamp = stamp_of(path);
        let identities = read_identities(path)?;
        let mut recipients = Vec::from_iter(identities.first().map(Identity::to_public));
        for text in others {
            recipients.push(parse_recipient("--recipient", text)?);
        }
        let counted = identities.into_iter().map(|it| (it, 0)).collect();
        Ok(Self {
            path: path.to_owned(),
            identities: Mutex::new(Identities {
                counted,
                labels: BTreeSet::new(),
                stamp,
            }),
            label: Label(recipients.iter().map(fingerprint).collect()),
            recipients,
        })
    }

    /// The fingerprints of the recipients, for the manifest.
    pub(crate) fn fingerprints(&self) -> BTreeSet<String> {
        self.label.0.clone()
    }

    pub(super) fn encrypt<W: Write>(&self, output: W) -> io::Result<StreamWriter<W>> {
        let recipients = self.recipients.iter().map(|it| it as &dyn age::Recipient);
        let recipients = recipients.chain([&self.label as &dyn age::Recipient]);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        encryptor.wrap_output(output)
    }

    pub(super) fn decrypt<R: BufRead>(
        &self,
        input: R,
    ) -> Result<(StreamReader<R>, Recipients), DecryptError> {
        let decryptor = Decryptor::new_buffered(input)?;
        let (mut known, mut last_tried) = (self.identities(), None);
        let identities = known.counted.iter_mut().map(|(identity, count)| {
            last_tried = Some(count);
            &*identity as &dyn age::Identity
        });
        let label = LabelReader::default();
        let reader =
            decryptor.decrypt(std::iter::once(&label as &dyn age::Identity).chain(identities))?;
        if let Some(count) = last_tried {
            *count += 1;
        }
        let label = label.0.into_inner();
        let recipients = match label.as_ref() == Some(&self.label) {
            true => Recipients::Current,
            false => Recipients::Other,
        };
        known.labels.insert(label);
        Ok((reader, recipients))
    }

    /// Judges a recipient by the objects that were opened since [`Self::take_usage`].
    pub(crate) fn coverage_of(&self, recipient: &str) -> Coverage {
        let known = self.identities();
        let mut labels = known.labels.iter().flatten();
        match labels.all(|it| it.0.contains(recipient)) {
            false => Coverage::Partial,
            true if known.labels.contains(&None) => Coverage::Unknown,
            true => Coverage::Whole,
        }
    }

    /// What each identity has opened since the last call.
    pub(crate) fn take_usage(&self) -> Vec<KeyUsage> {
        let mut known = self.identities();
        known.labels.clear();
        let usage = known.counted.iter_mut().map(|(identity, count)| KeyUsage {
            public_key: identity.to_public().to_string(),
            objects: std::mem::take(count),
        });
        usage.collect()
    }

    /// All identities that the file has held during this run.
    fn identities(&self) -> MutexGuard<'_, Identities> {
        let mut known = self
            .identities
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let stamp = stamp_of(&self.path);
        if std::mem::replace(&mut known.stamp, stamp) == stamp || stamp.is_none() {
            return known;
        }
        let read = read_identities(&self.path).unwrap_or_else(|error| {
            let why = error.with_causes();
            note(&format!("warning: keeping the old keys: {why}"));
            Vec::new()
        });
        let own = self.recipients.first().map(fingerprint);
        if read
            .first()
            .is_some_and(|it| Some(fingerprint(&it.to_public())) != own)
        {
            note(&format!(
                "warning: {} has another first key; this run still encrypts to the old one, until you start it again with --drop-recipient",
                shown_path(&self.path)
            ));
        }
        let print = |identity: &Identity| fingerprint(&identity.to_public());
        let mut prints: BTreeSet<_> = known.counted.iter().map(|it| print(&it.0)).collect();
        let added = read.into_iter().filter(|it| prints.insert(print(it)));
        known.counted.extend(added.map(|it| (it, 0)));
        known
    }
}

/// `None` unless it is a regular file, because a pipe can be read only once.
fn stamp_of(path: &Path) -> Option<Stamp> {
    let file = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
    Some((file.ino(), file.len(), (file.ctime(), file.ctime_nsec())))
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
    hex::encode(Sha256::digest(recipient.to_string()))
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
    for (line, number) in bytes.split(|byte| *byte == b'\n').zip(1_u64..) {
        let line = String::from_utf8_lossy(without_byte_order_marks(line));
        let line = line.trim();
        if !line.is_empty() && !line.starts_with('#') {
            let failed = |_| match line.parse::<Recipient>() {
                Ok(_) => invalid(&format!(
                    "line {number} is not a private key, but a public one"
                )),
                Err(_) => invalid(&format!("line {number} is not a private key")),
            };
            identities.push(line.parse::<Identity>().map_err(failed)?);
        }
    }
    match identities.is_empty() {
        true => Err(invalid("it holds no key")),
        false => Ok(identities),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_added_during_a_run_decrypts_and_the_recipient_stays() {
        let [mut own, mut other] =
            [(); 2].map(|()| tempfile::NamedTempFile::new().expect("a file"));
        generate(&mut own)
            .and(generate(&mut other))
            .expect("written");
        let [keys, others] = [&own, &other].map(|it| Keys::load(it.path(), &[]).expect("a key"));
        let seal = |keys: &Keys| keys.encrypt(Vec::new()).and_then(StreamWriter::finish);
        let foreign = seal(&others).expect("encrypted");
        assert!(keys.decrypt(&*foreign).is_err());
        let added = std::fs::read(&other).expect("read");
        for text in [added, b"half a key".to_vec()] {
            std::fs::write(&own, text).expect("written");
            assert!(keys.decrypt(&*foreign).is_ok());
            let sealed = seal(&keys).expect("encrypted");
            assert!(keys.decrypt(&*sealed).is_ok() && others.decrypt(&*sealed).is_err());
        }
    }
}
