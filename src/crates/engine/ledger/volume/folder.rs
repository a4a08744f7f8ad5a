//! `Folder`: where the files of volumes lie. It only reads.

use std::io;
use std::path::{Path, PathBuf};

use super::VolumeName;
use super::file::{damaged, verify};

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

impl VolumeName {
    /// Checks that some bytes are the file of this volume.
    ///
    /// # Errors
    /// They are damaged, or of another one.
    pub fn verify(self, bytes: &[u8]) -> io::Result<()> {
        match verify(bytes)?.name() == self {
            true => Ok(()),
            false => Err(damaged("it is another volume")),
        }
    }
}
