//! Finds the files of an append-only data set: from the manifest if it is valid, otherwise from
//! file names and contents.
//!
//! It only reads, and it distinguishes the files that the manifest lists from those that merely
//! exist.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use holdfast_formats::aof::{Manifest, ManifestError, ManifestFile};

use crate::base::error::DoctorError;

/// What servers call their folder of append-only files unless told otherwise.
pub const FOLDER_NAME: &str = "appendonlydir";
/// What they call the files unless told otherwise.
const PREFIX: &[u8] = b"appendonly.aof";
const MANIFEST_ENDING: &[u8] = b".manifest";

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

/// The files of append-only data.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The folder that they are in.
    pub folder: PathBuf,
    /// What their names begin with.
    pub prefix: Vec<u8>,
    /// What is known of the manifest.
    pub manifest: ManifestState,
    /// The files, in the order in which they count; those that the manifest does not name too.
    pub parts: Vec<Part>,
}

impl Layout {
    /// Looks at a file, a folder of append-only files, or the folder around one.
    ///
    /// # Errors
    /// If something cannot be read, or holds no append-only data.
    pub fn of(path: &Path) -> Result<Self, DoctorError> {
        let metadata = fs::metadata(path).map_err(DoctorError::io("read", path))?;
        if !metadata.is_dir() {
            return match path.file_name() {
                Some(name) if name.as_bytes().ends_with(MANIFEST_ENDING) => {
                    Self::of_folder(crate::base::output_file::folder_of(path))
                }
                _ => Ok(Self::of_file(path, metadata.len())),
            };
        }
        let inner = path.join(FOLDER_NAME);
        if inner.is_dir() {
            return Self::of_folder(&inner);
        }
        let single = path.join(OsStr::from_bytes(PREFIX));
        match fs::metadata(&single) {
            Ok(metadata) if metadata.is_file() && !has_parts(path)? => {
                Ok(Self::of_file(&single, metadata.len()))
            }
            _ => Self::of_folder(path),
        }
    }

    fn of_file(path: &Path, bytes: u64) -> Self {
        let name = path.file_name().unwrap_or_default().as_bytes().to_vec();
        Self {
            folder: crate::base::output_file::folder_of(path).to_path_buf(),
            prefix: name.clone(),
            manifest: ManifestState::None,
            parts: vec![Part {
                name,
                role: Role::Base,
                sequence: 1,
                bytes: Some(bytes),
                is_named: true,
            }],
        }
    }

    fn of_folder(folder: &Path) -> Result<Self, DoctorError> {
        let names = names_in(folder)?;
        let manifest_name = names.iter().find(|name| is_manifest(name));
        let mut found: Vec<Part> = names.iter().filter_map(|name| part_of(name)).collect();
        for part in &mut found {
            let metadata = fs::metadata(folder.join(OsStr::from_bytes(&part.name)));
            part.bytes = metadata.ok().map(|metadata| metadata.len());
        }
        let prefix = match (manifest_name, found.first()) {
            (Some(name), _) => name
                .strip_suffix(MANIFEST_ENDING)
                .unwrap_or(PREFIX)
                .to_vec(),
            (None, Some(part)) => prefix_of(&part.name).to_vec(),
            (None, None) => {
                return Err(DoctorError::Unsupported {
                    path: folder.to_path_buf(),
                    what: "no append-only files found".to_owned(),
                });
            }
        };
        let mut layout = Self {
            folder: folder.to_path_buf(),
            prefix,
            manifest: ManifestState::Missing,
            parts: found,
        };
        if let Some(name) = manifest_name {
            let path = folder.join(OsStr::from_bytes(name));
            let text = fs::read(&path).map_err(DoctorError::io("read", &path))?;
            layout.read_manifest(&text);
        }
        layout
            .parts
            .sort_by_key(|part| (part.role, part.sequence, !part.is_named));
        Ok(layout)
    }

    /// Notes what the manifest names. Of a damaged one, what its whole lines name.
    fn read_manifest(&mut self, text: &[u8]) {
        self.manifest = match Manifest::parse(text) {
            Ok(manifest) => {
                self.name_all(&manifest);
                ManifestState::Whole
            }
            Err(error) => {
                for line in text.split_inclusive(|byte| *byte == b'\n') {
                    if let Ok(manifest) = Manifest::parse(line) {
                        self.name_all(&manifest);
                    }
                }
                ManifestState::Damaged(error)
            }
        };
        // What is to be deleted is not part of the data.
        if let Ok(manifest) = Manifest::parse(text) {
            let is_old = |part: &Part| manifest.history.iter().any(|file| file.name == part.name);
            self.parts.retain(|part| !is_old(part));
        }
    }

    fn name_all(&mut self, manifest: &Manifest) {
        let base = manifest.base.iter().map(|file| (Role::Base, file));
        let incremental = manifest.incremental.iter();
        for (role, file) in base.chain(incremental.map(|file| (Role::Incremental, file))) {
            self.name(role, file);
        }
    }

    fn name(&mut self, role: Role, file: &ManifestFile) {
        match self.parts.iter_mut().find(|part| part.name == file.name) {
            Some(part) => {
                part.is_named = true;
                part.role = role;
                part.sequence = file.sequence;
            }
            None => {
                let metadata = fs::metadata(self.folder.join(OsStr::from_bytes(&file.name)));
                self.parts.push(Part {
                    name: file.name.clone(),
                    role,
                    sequence: file.sequence,
                    bytes: metadata.ok().map(|metadata| metadata.len()),
                    is_named: true,
                });
            }
        }
    }

    /// Whether it is a folder of files with a manifest.
    #[must_use]
    pub fn is_multi_part(&self) -> bool {
        self.manifest != ManifestState::None
    }

    /// Where a part lies.
    #[must_use]
    pub fn path(&self, part: &Part) -> PathBuf {
        self.folder.join(OsStr::from_bytes(&part.name))
    }

    /// Where the manifest lies, or should.
    #[must_use]
    pub fn manifest_path(&self) -> PathBuf {
        let mut name = self.prefix.clone();
        name.extend_from_slice(MANIFEST_ENDING);
        self.folder.join(std::ffi::OsString::from_vec(name))
    }

    /// Whether the manifest should name a part and does not: the newest base, or increments newer
    /// than all that it names.
    #[must_use]
    pub fn is_left_out(&self, part: &Part) -> bool {
        let named = self.parts.iter().filter(|other| other.is_named);
        let newest = named
            .filter(|other| other.role == part.role)
            .map(|other| other.sequence)
            .max();
        !part.is_named && part.bytes > Some(0) && newest.is_none_or(|newest| newest < part.sequence)
    }

    /// Whether a base has lost its contents, which servers take for one without keys. An RDB file has bytes even then; a
    /// first base of commands (`aof-use-rdb-preamble no`) has none where the server began without keys.
    #[must_use]
    pub fn is_emptied(&self, part: &Part) -> bool {
        let may_be_empty = part.sequence == 1 && part.name.ends_with(b".aof");
        part.role == Role::Base && part.bytes == Some(0) && self.is_multi_part() && !may_be_empty
    }

    /// The parts that make up the data, as far as can be told: what the manifest names and what it
    /// should; without a manifest the newest base that is not empty, and all increments.
    #[must_use]
    pub fn believed(&self) -> Vec<&Part> {
        let bases = self.parts.iter().filter(|part| part.role == Role::Base);
        let is_believed = |part: &&Part| part.is_named || self.is_left_out(part);
        let base = bases
            .clone()
            .filter(|part| part.bytes > Some(0))
            .filter(is_believed)
            .max_by_key(|part| part.sequence);
        let base = base.or_else(|| bases.filter(is_believed).max_by_key(|part| part.sequence));
        let increments = self
            .parts
            .iter()
            .filter(|part| part.role == Role::Incremental)
            .filter(is_believed);
        base.into_iter().chain(increments).collect()
    }
}

fn names_in(folder: &Path) -> Result<Vec<Vec<u8>>, DoctorError> {
    let failed = || DoctorError::io("list", folder);
    let mut names = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed())? {
        names.push(entry.map_err(failed())?.file_name().into_vec());
    }
    names.sort();
    Ok(names)
}

fn has_parts(folder: &Path) -> Result<bool, DoctorError> {
    let names = names_in(folder)?;
    Ok(names
        .iter()
        .any(|name| is_manifest(name) || part_of(name).is_some()))
}

fn is_manifest(name: &[u8]) -> bool {
    name.ends_with(MANIFEST_ENDING) && !name.starts_with(b"temp-")
}

/// What a file is by its name: `<prefix>.<number>.base.rdb`, `.base.aof`, or `.incr.aof`.
fn part_of(name: &[u8]) -> Option<Part> {
    let endings = [
        (&b".base.rdb"[..], Role::Base),
        (b".base.aof", Role::Base),
        (b".incr.aof", Role::Incremental),
    ];
    let (rest, role) = endings
        .iter()
        .find_map(|(ending, role)| Some((name.strip_suffix(*ending)?, *role)))?;
    let digits = rest.rsplit(|byte| *byte == b'.').next()?;
    let sequence = std::str::from_utf8(digits).ok()?.parse().ok()?;
    let is_temporary = name.starts_with(b"temp-");
    (!is_temporary).then(|| Part {
        name: name.to_vec(),
        role,
        sequence,
        bytes: None,
        is_named: false,
    })
}

/// What stands before the number in a part's name.
fn prefix_of(name: &[u8]) -> &[u8] {
    let mut words = name.rsplitn(4, |byte| *byte == b'.');
    words.nth(3).unwrap_or(PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(files: &[(&str, &str)]) -> Layout {
        let folder = tempfile::tempdir().expect("a folder");
        for (name, text) in files {
            fs::write(folder.path().join(name), text).expect("a file");
        }
        Layout::of(folder.path()).expect("append-only files")
    }

    fn believed(layout: &Layout) -> Vec<String> {
        let name = |part: &&Part| String::from_utf8_lossy(&part.name).into_owned();
        layout.believed().iter().map(name).collect()
    }

    const MANIFEST: &str = "file a.2.base.rdb seq 2 type b\nfile a.3.incr.aof seq 3 type i\n";
    const BASE: (&str, &str) = ("a.2.base.rdb", "x");
    const INCREMENT: (&str, &str) = ("a.3.incr.aof", "x");

    #[test]
    fn the_manifest_says_what_counts() {
        let files = [
            ("a.manifest", MANIFEST),
            BASE,
            INCREMENT,
            ("a.2.incr.aof", "old"),
        ];
        let layout = layout(&files);
        assert_eq!(layout.manifest, ManifestState::Whole);
        assert_eq!(believed(&layout), ["a.2.base.rdb", "a.3.incr.aof"]);
    }

    #[test]
    fn what_a_damaged_manifest_should_name_counts_too() {
        for manifest in [
            "file a.2.base.rdb seq 2 type b\n",
            "file a.3.incr.aof seq 3 type i\n",
            "",
            "file a.2.base.rdb seq 2 type b\nfile a.3.incr.aof seq",
            "file a.2.base.rdb seq 2 type c\nfile a.3.incr.aof seq 3 type i\n",
        ] {
            let layout = layout(&[("a.manifest", manifest), BASE, INCREMENT]);
            assert_eq!(
                believed(&layout),
                ["a.2.base.rdb", "a.3.incr.aof"],
                "{manifest:?}"
            );
        }
        let layout = layout(&[BASE, INCREMENT]);
        assert_eq!(layout.manifest, ManifestState::Missing);
        assert_eq!(layout.prefix, b"a");
        assert_eq!(believed(&layout), ["a.2.base.rdb", "a.3.incr.aof"]);
    }

    #[test]
    fn a_file_that_is_named_and_missing_is_kept_in_mind() {
        let layout = layout(&[("a.manifest", MANIFEST), INCREMENT]);
        assert_eq!(
            layout
                .parts
                .iter()
                .map(|part| part.bytes)
                .collect::<Vec<_>>(),
            [None, Some(1)]
        );
    }
}
