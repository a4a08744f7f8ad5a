//! The files of a close, and their hashes.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use holdfast_formats::rdb::StreamId;
use jiff::civil::Date;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::base::report::shown_path;
use crate::base::stdio::note;
use crate::ops::journal::error::JournalError;
use crate::ops::ledger::days::{Days, parse_day, parse_zone};
use crate::ops::ledger::table::{Format, Output};

pub(super) const FORMAT: u64 = 1;
pub(super) const MANIFEST: &str = "close.json";
pub(super) const OPENING: &str = "opening.csv";
pub(super) const CLOSING: &str = "closing.csv";
pub(super) const POSTINGS: &str = "postings.csv";
pub(super) const ENTRIES: &str = "entries.csv";
pub(super) const PREVIOUS_SUMS: &str = "previous.SHA256SUMS";
pub(super) const SUMS: &str = "SHA256SUMS";

/// A close whose files have the hashes that it lists.
pub(crate) struct Folder {
    pub(super) path: PathBuf,
    pub(super) manifest: Manifest,
    pub(super) sums: Sums,
    pub(crate) days: Days,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Manifest {
    pub(super) format: u64,
    /// It is percent-encoded.
    pub(super) ledger: String,
    pub(super) zone: String,
    pub(super) previous: Option<Seal>,
    pub(super) seal: Seal,
}

/// The last day of a close, and the first entry that has sealed it.
#[derive(Deserialize, Serialize, PartialEq, Eq)]
pub(super) struct Seal {
    pub(super) through: String,
    pub(super) entry: String,
    /// It follows from all earlier entries.
    pub(super) check: String,
}

/// The hash of each file, by its name.
pub(super) struct Sums(pub(super) BTreeMap<&'static str, String>);

/// Hashes a file that is being written. Without a folder, it only hashes.
pub(super) struct Hashed {
    pub(super) name: &'static str,
    file: Option<OutputFile>,
    hash: Sha256,
}

impl Folder {
    pub(super) fn open(path: &Path) -> Result<Self, JournalError> {
        let files = path.read_dir().map_err(DoctorError::io("read", path))?;
        let text = read(path, MANIFEST, |it| fs::read(it))?;
        let unreadable = |why: String| fault(path, &format!("{MANIFEST} is unreadable: {why}"));
        let json: serde_json::Value =
            serde_json::from_slice(&text).map_err(|it| unreadable(it.to_string()))?;
        let listed = read(path, SUMS, |it| fs::read(it))?;
        let listed = String::from_utf8_lossy(&listed);
        let mut sums = Sums(BTreeMap::new());
        let mut check = |name| {
            let hash = read(path, name, Hashed::of_file)?;
            let is_listed = listed.contains(&line_of(name, &hash));
            sums.insert(name, hash);
            is_listed
                .ok_or_else(|| fault(path, &format!("{name} does not have its hash in {SUMS}")))
        };
        check(MANIFEST)?;
        if json["format"].as_u64() > Some(FORMAT) {
            let (path, what) = (
                path.into(),
                "a newer doctor has written this close".to_owned(),
            );
            return Err(DoctorError::Unsupported { path, what }.into());
        }
        let manifest = Manifest::deserialize(json).map_err(|it| unreadable(it.to_string()))?;
        (manifest.format == FORMAT)
            .ok_or_else(|| unreadable("no release has its format".to_owned()))?;
        let link = manifest.previous.as_ref().map(|_| PREVIOUS_SUMS);
        [OPENING, CLOSING, POSTINGS, ENTRIES]
            .into_iter()
            .chain(link)
            .try_for_each(check)?;
        (sums.text() == listed)
            .ok_or_else(|| fault(path, &format!("{SUMS} has other lines too")))?;
        for file in files.flatten() {
            if file.file_name() != SUMS && !sums.0.keys().any(|it| file.file_name() == *it) {
                note(&format!(
                    "warning: {} is no part of the close",
                    shown_path(&file.path())
                ));
            }
        }
        let days = manifest.days().map_err(unreadable)?;
        Ok(Self {
            path: path.into(),
            manifest,
            sums,
            days,
        })
    }

    /// The name of its ledger.
    pub(crate) fn ledger(&self) -> Vec<u8> {
        percent_encoding::percent_decode_str(&self.manifest.ledger).collect()
    }
}

impl Manifest {
    pub(super) fn text(&self) -> String {
        serde_json::to_string_pretty(self).expect("it has only numbers and texts") + "\n"
    }

    fn days(&self) -> Result<Days, String> {
        Ok(Days {
            zone: parse_zone(&self.zone)?,
            after: self
                .previous
                .as_ref()
                .map(|it| parse_day(&it.through))
                .transpose()?,
            through: Some(parse_day(&self.seal.through)?),
        })
    }
}

impl Seal {
    pub(super) fn new(through: Date, entry: StreamId, check: u64) -> Self {
        Self {
            through: through.to_string(),
            entry: entry.to_string(),
            check: check.cast_signed().to_string(),
        }
    }
}

impl Sums {
    pub(super) fn insert(&mut self, name: &'static str, hash: String) {
        self.0.insert(name, hash);
    }

    /// As `sha256sum` writes them.
    pub(super) fn text(&self) -> String {
        self.0
            .iter()
            .map(|(name, hash)| line_of(name, hash))
            .collect()
    }

    pub(super) fn digest(&self) -> String {
        hex::encode(Sha256::digest(self.text()))
    }
}

impl Hashed {
    pub(super) fn create(folder: Option<&Path>, name: &'static str) -> Result<Self, DoctorError> {
        let file = folder
            .map(|it| OutputFile::create(&it.join(name)))
            .transpose()?;
        Ok(Self {
            name,
            file,
            hash: Sha256::new(),
        })
    }

    /// Returns the hash.
    pub(super) fn write_whole(
        folder: Option<&Path>,
        name: &'static str,
        text: &str,
    ) -> Result<String, DoctorError> {
        let mut file = Self::create(folder, name)?;
        file.write_all(text.as_bytes())
            .map_err(DoctorError::io("write to", name.as_ref()))?;
        file.finish()
    }

    fn of_file(path: &Path) -> io::Result<String> {
        let mut hashed = Self {
            name: "",
            file: None,
            hash: Sha256::new(),
        };
        io::copy(&mut File::open(path)?, &mut hashed)?;
        Ok(hex::encode(hashed.hash.finalize()))
    }

    pub(super) fn output(&mut self) -> Output<'_> {
        Output {
            format: Format::ExactCsv,
            path: self.name.as_ref(),
            stream: self,
        }
    }

    /// Returns the hash.
    pub(super) fn finish(self) -> Result<String, DoctorError> {
        self.file.map_or(Ok(()), OutputFile::finish)?;
        Ok(hex::encode(self.hash.finalize()))
    }
}

impl Write for Hashed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file
            .as_mut()
            .map_or(Ok(()), |it| it.write_all(bytes))?;
        self.hash.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.as_mut().map_or(Ok(()), Write::flush)
    }
}

/// A file that a close lacks is a fault of that close.
pub(super) fn read<T>(
    folder: &Path,
    name: &str,
    read: impl FnOnce(&Path) -> io::Result<T>,
) -> Result<T, JournalError> {
    let path = folder.join(name);
    read(&path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => fault(folder, &format!("{name} is missing")),
        _ => DoctorError::io("read", &path)(error).into(),
    })
}

pub(super) fn fault(folder: &Path, what: &str) -> JournalError {
    JournalError::Damaged(format!(
        "the close {} is not valid: {what}",
        shown_path(folder)
    ))
}

pub(super) fn line_of(name: &str, hash: &str) -> String {
    format!("{hash}  {name}\n")
}
