//! The files of an append-only data set, as `holdfast_files` finds them, and which of them to load.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use holdfast_files::{DataSet, FilesError, Names, NewerServer, locate};
pub use holdfast_files::{ManifestState, Part, Role};

use super::choice::{Choice, Fate};
use super::sections::Expected;
use crate::base::error::DoctorError;
const MANIFEST_ENDING: &[u8] = b".manifest";

/// The files of append-only data.
#[derive(Clone, Debug)]
pub struct Layout {
    /// The directory that contains the files.
    pub folder: PathBuf,
    /// The common prefix of the file names.
    pub prefix: Vec<u8>,
    /// The state of the manifest.
    pub manifest: ManifestState,
    /// The files in load order, including those that the manifest does not list.
    pub parts: Vec<Part>,
}

impl Layout {
    /// Finds the layout of a file, an append-only directory, or the parent of such a directory.
    ///
    /// # Errors
    /// If something cannot be read, or holds no append-only data.
    pub fn of(path: &Path) -> Result<Self, DoctorError> {
        match locate(path, &Names::default())?.data {
            DataSet::MultiPart(files) => Ok(Self {
                folder: files.folder,
                prefix: files.prefix,
                manifest: files.manifest,
                parts: files.parts,
            }),
            DataSet::File(file) if file != path && !is_named_as_aof(&file) => {
                Err(FilesError::Nothing(path.to_path_buf()).into())
            }
            DataSet::File(file) => {
                let metadata = fs::metadata(&file).map_err(DoctorError::io("read", &file))?;
                Ok(Self::of_file(&file, metadata.len()))
            }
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

    /// Whether it is a folder of files with a manifest.
    #[must_use]
    pub fn is_multi_part(&self) -> bool {
        self.manifest != ManifestState::None
    }

    /// The path of a part.
    #[must_use]
    pub fn path(&self, part: &Part) -> PathBuf {
        self.folder.join(OsStr::from_bytes(&part.name))
    }

    /// What a part should hold, by its role and its name.
    pub(super) fn expected(&self, part: &Part) -> Expected {
        match part.role {
            Role::Incremental => Expected::Commands,
            Role::Base => Expected::by_name(&self.path(part)),
        }
    }

    /// The path of the manifest, whether or not it exists.
    #[must_use]
    pub fn manifest_path(&self) -> PathBuf {
        let mut name = self.prefix.clone();
        name.extend_from_slice(MANIFEST_ENDING);
        self.folder.join(std::ffi::OsString::from_vec(name))
    }

    /// Whether the manifest wrongly omits a part: the newest base, or an incremental file newer
    /// than all listed ones.
    #[must_use]
    pub fn is_left_out(&self, part: &Part) -> bool {
        part.is_left_out(&self.parts)
    }

    /// Whether a base file was truncated to zero bytes, which servers load as an empty data set. An
    /// RDB base is never empty. A first base of commands (`aof-use-rdb-preamble no`) is
    /// legitimately empty if the server started without keys.
    #[must_use]
    pub fn is_emptied(&self, part: &Part) -> bool {
        self.is_multi_part() && part.is_emptied()
    }

    /// Whether there is no base, and no manifest to say that there never was one.
    pub(super) fn may_lack_base(&self) -> bool {
        self.manifest != ManifestState::Whole && self.parts.iter().all(|it| it.role != Role::Base)
    }

    /// What shows that a newer server has written the files, if anything does.
    pub(crate) fn newer_server(&self) -> Option<NewerServer> {
        let mut bases = self.parts.iter().filter(|part| part.role == Role::Base);
        bases.find_map(|part| NewerServer::of_file(&self.path(part)))
    }

    /// The parts to load: those that the manifest lists, and those that it should list.
    #[must_use]
    pub fn believed(&self) -> Vec<&Part> {
        Choice::of(self).with(&[Fate::Used, Fate::UsedInDoubt])
    }
}

/// Whether a file in a server's directory is an uncompressed append-only file, by its name.
pub(crate) fn is_named_as_aof(file: &Path) -> bool {
    file.extension().is_some_and(|ending| ending == "aof")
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
    fn old_files_missing_from_the_manifest_are_ignored() {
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
    fn files_omitted_by_a_damaged_manifest_are_loaded() {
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
    fn a_listed_but_missing_file_stays_in_the_layout() {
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
