//! `Folder`: where the files of volumes lie. It only reads.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use holdfast_ledger::volume::{Bytes, Files, VolumeName};

const EXTENSION: &str = "vol";

/// The folder `volumes`, which lies beside the snapshots or RDB files that need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folder(PathBuf);

impl Folder {
    /// Its name.
    pub const NAME: &str = "volumes";

    /// That of a directory with snapshots. It need not exist.
    #[must_use]
    pub fn of_directory(directory: &Path) -> Self {
        Self(directory.join(Self::NAME))
    }

    /// Its own path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The path of a volume.
    #[must_use]
    pub fn path_of(&self, name: VolumeName) -> PathBuf {
        self.0.join(format!("{name}.{EXTENSION}"))
    }

    /// The volumes that have a file, sorted.
    ///
    /// # Errors
    /// The folder exists, but cannot be listed.
    pub fn list(&self) -> io::Result<Vec<VolumeName>> {
        let mut names = Vec::new();
        let entries = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(names),
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            let is_volume = path.extension().is_some_and(|it| it == EXTENSION);
            let stem = path.file_stem().filter(|_| is_volume);
            names.extend(stem.and_then(|it| it.to_str()?.parse::<VolumeName>().ok()));
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Reads a whole file, and checks it.
    ///
    /// # Errors
    /// It is missing, unreadable or damaged.
    pub fn read(&self, name: VolumeName) -> io::Result<Vec<u8>> {
        let bytes = std::fs::read(self.path_of(name))?;
        name.verify(&bytes).map(|()| bytes)
    }
}

impl Files for Folder {
    fn open(&self, name: VolumeName) -> io::Result<Bytes<'_>> {
        let file = File::open(self.path_of(name))?;
        Ok(Box::new(move |buffer, offset| {
            file.read_exact_at(buffer, offset)
        }))
    }
}
