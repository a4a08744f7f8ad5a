//! The files of a multi-part AOF: from the manifest if it is valid, otherwise from their names.
//!
//! It distinguishes the files that the manifest lists from those that merely exist.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use holdfast_formats::aof::{Manifest, ManifestError, ManifestFile};

use crate::cause::{Cause, contains};
use crate::error::FilesError;
use crate::newer::NewerServer;

pub(crate) const MANIFEST_ENDING: &[u8] = b".manifest";

/// What a file of append-only data is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// What all else builds on.
    Base,
    /// What came after the base.
    Incremental,
}

/// A file of append-only data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// Its name within the folder.
    pub name: Vec<u8>,
    /// What it is.
    pub role: Role,
    /// Its number; base and incremental files count apart.
    pub sequence: u64,
    /// How long it is; `None` if it is not there.
    pub bytes: Option<u64>,
    /// Whether the manifest names it.
    pub is_named: bool,
}

impl Part {
    /// Whether the manifest should name it and does not: it is newer than all named files of its
    /// role among `parts`.
    #[must_use]
    pub fn is_left_out(&self, parts: &[Self]) -> bool {
        let named = parts
            .iter()
            .filter(|other| other.is_named && other.role == self.role);
        let newest = named.map(|other| other.sequence).max();
        !self.is_named && self.bytes > Some(0) && newest.is_none_or(|newest| newest < self.sequence)
    }

    /// Whether it is a base that has lost its contents, which servers take for one without keys. Only
    /// a first base of commands (`aof-use-rdb-preamble no`) may be empty.
    #[must_use]
    pub fn is_emptied(&self) -> bool {
        let may_be_empty = self.sequence == 1 && self.name.ends_with(b".aof");
        self.role == Role::Base && self.bytes == Some(0) && !may_be_empty
    }
}

/// What is known of the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ManifestState {
    /// One file by itself has none.
    None,
    /// It is there and well formed.
    Whole,
    /// It is there and no server takes it.
    Damaged(ManifestError),
    /// It is not there.
    Missing,
}

/// The files of one server's multi-part AOF.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MultiPart {
    /// The folder that they are in.
    pub folder: PathBuf,
    /// What their names begin with: the server's `appendfilename`.
    pub prefix: Vec<u8>,
    /// What is known of the manifest.
    pub manifest: ManifestState,
    /// The files in replay order, including those that the manifest does not name.
    pub parts: Vec<Part>,
}

impl MultiPart {
    /// Collects the files with `prefix` among the `names` in `folder`, and reads their manifest.
    pub(crate) fn read(
        folder: &Path,
        prefix: &[u8],
        names: &[Vec<u8>],
    ) -> Result<Self, FilesError> {
        let mut files = Self {
            folder: folder.to_owned(),
            prefix: prefix.to_vec(),
            manifest: ManifestState::Missing,
            parts: Vec::new(),
        };
        let path = files.manifest_path();
        let text = match fs::read(&path) {
            Ok(text) => Some(text),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => return Err(FilesError::io(&path)(error)),
        };
        let (state, listed) = match text.as_deref().map(|text| (text, Manifest::parse(text))) {
            None => (ManifestState::Missing, Vec::new()),
            Some((_, Ok(manifest))) => (ManifestState::Whole, vec![manifest]),
            // The intact lines of a damaged manifest still count.
            Some((text, Err(error))) => {
                let lines = text.split_inclusive(|byte| *byte == b'\n');
                let listed = lines.filter_map(|line| Manifest::parse(line).ok());
                (ManifestState::Damaged(error), listed.collect())
            }
        };
        files.manifest = state;
        listed
            .iter()
            .for_each(|manifest| files.add_listed(manifest));
        files.add_unlisted(names);
        if let (ManifestState::Whole, [manifest]) = (&files.manifest, &listed[..]) {
            let is_old = |part: &Part| manifest.history.iter().any(|file| file.name == part.name);
            files.parts.retain(|part| !is_old(part));
        }
        files
            .parts
            .sort_by_key(|part| (part.role, part.sequence, !part.is_named));
        // A new manifest would leave that file out.
        if text.is_some_and(|text| lists_unknown_kind(&text)) && files.newer_server().is_some() {
            let cause = Cause::NewerManifest;
            return Err(FilesError::Unreadable { path, cause });
        }
        Ok(files)
    }

    /// The mark of its base.
    pub(crate) fn newer_server(&self) -> Option<NewerServer> {
        let mut bases = self.parts.iter().filter(|part| part.role == Role::Base);
        bases.find_map(|part| NewerServer::of_own(&self.path(part)))
    }

    fn add_listed(&mut self, manifest: &Manifest) {
        let base = manifest.base.iter().map(|file| (Role::Base, file));
        let incremental = manifest
            .incremental
            .iter()
            .map(|file| (Role::Incremental, file));
        for (role, ManifestFile { name, sequence, .. }) in base.chain(incremental) {
            self.parts.retain(|part| part.name != *name);
            self.parts.push(Part {
                is_named: true,
                ..self.part(name, role, *sequence)
            });
        }
    }

    fn add_unlisted(&mut self, names: &[Vec<u8>]) {
        // A manifest that was renamed lists files with another prefix.
        let listed = self.parts.iter().filter_map(|part| split_name(&part.name));
        let mut prefixes: Vec<Vec<u8>> = listed.map(|(prefix, ..)| prefix.to_vec()).collect();
        prefixes.push(self.prefix.clone());
        for name in names {
            let found = match split_name(name) {
                Some((prefix, role, sequence)) if prefixes.iter().any(|own| own == prefix) => {
                    (role, sequence)
                }
                // Redis 7.0 adopts an older single file as the first base, under its own name.
                None if *name == self.prefix => (Role::Base, 1),
                _ => continue,
            };
            if !self.has(name) {
                self.parts.push(self.part(name, found.0, found.1));
            }
        }
    }

    fn part(&self, name: &[u8], role: Role, sequence: u64) -> Part {
        let metadata = fs::metadata(self.folder.join(OsStr::from_bytes(name)));
        Part {
            name: name.to_vec(),
            role,
            sequence,
            bytes: metadata.ok().map(|metadata| metadata.len()),
            is_named: false,
        }
    }

    pub(crate) fn has(&self, name: &[u8]) -> bool {
        self.parts.iter().any(|part| part.name == name)
    }

    /// The path of a part.
    #[must_use]
    pub fn path(&self, part: &Part) -> PathBuf {
        self.folder.join(OsStr::from_bytes(&part.name))
    }

    /// The path of the manifest, whether it exists or not.
    #[must_use]
    pub fn manifest_path(&self) -> PathBuf {
        let name = [&self.prefix, MANIFEST_ENDING].concat();
        self.folder.join(OsString::from_vec(name))
    }

    /// The files that the manifest names, in replay order.
    #[must_use]
    pub fn listed(&self) -> Vec<PathBuf> {
        let named = self.parts.iter().filter(|part| part.is_named);
        named.map(|part| self.path(part)).collect()
    }

    /// Why the files that the manifest names are not the whole data set, if they are not.
    #[must_use]
    pub fn defect(&self) -> Option<String> {
        let names = |is_meant: &dyn Fn(&Part) -> bool| {
            let parts = self.parts.iter().filter(|part| is_meant(part));
            let names: Vec<_> = parts
                .map(|part| String::from_utf8_lossy(&part.name))
                .collect();
            (!names.is_empty()).then(|| names.join(", "))
        };
        match &self.manifest {
            ManifestState::Missing => {
                let all = names(&|_| true).unwrap_or_default();
                return Some(format!("the manifest of {all} is missing"));
            }
            ManifestState::Damaged(error) => return Some(error.to_string()),
            ManifestState::None | ManifestState::Whole => {}
        }
        if let Some(missing) = names(&|part| part.bytes.is_none()) {
            return Some(format!("the manifest names {missing}, which is missing"));
        }
        if let Some(left_out) = names(&|part| part.is_left_out(&self.parts)) {
            return Some(format!(
                "the manifest is incomplete: it does not name {left_out}"
            ));
        }
        let emptied = names(&|part| part.is_named && part.is_emptied())?;
        Some(format!("the base file {emptied} is empty"))
    }
}

/// Splits `<prefix>.<sequence>.base.rdb`, `.base.aof` or `.incr.aof`.
pub(crate) fn split_name(name: &[u8]) -> Option<(&[u8], Role, u64)> {
    let endings = [
        (&b".base.rdb"[..], Role::Base),
        (b".base.aof", Role::Base),
        (b".incr.aof", Role::Incremental),
    ];
    let (rest, role) = endings
        .iter()
        .find_map(|(ending, role)| Some((name.strip_suffix(*ending)?, *role)))?;
    let mut words = rest.rsplitn(2, |byte| *byte == b'.');
    let sequence = std::str::from_utf8(words.next()?).ok()?.parse().ok()?;
    Some((words.next()?, role, sequence))
}

/// The checksum that the first block of an incremental file continues, if its manifest tells. `last`
/// is the last checksum in the file before it.
#[must_use]
pub fn checksum_before(file: &Path, last: Option<u64>) -> Option<u64> {
    let name = file.file_name()?.as_bytes();
    let (prefix, ..) = split_name(name)?;
    let manifest = file.with_file_name(OsStr::from_bytes(&[prefix, MANIFEST_ENDING].concat()));
    let Manifest {
        base, incremental, ..
    } = Manifest::parse(&fs::read(manifest).ok()?).ok()?;
    let index = incremental.iter().position(|it| it.name == name)?;
    match incremental[..index].last() {
        _ if !incremental[index].has_integrity => None,
        None => Some(base.and_then(|it| it.checksum).unwrap_or(0)),
        Some(before) if before.has_integrity => last,
        Some(_) => Some(0),
    }
}

/// Whether a line has an unknown type, and its file is not named like those of the known types.
fn lists_unknown_kind(manifest: &[u8]) -> bool {
    manifest.split_inclusive(|byte| *byte == b'\n').any(|line| {
        Manifest::parse(line).is_err_and(|error| error.what == ManifestError::UNKNOWN_TYPE)
            && !contains(line, b".base.")
            && !contains(line, b".incr.")
    })
}
