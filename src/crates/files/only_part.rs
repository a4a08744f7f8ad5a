//! Tells whether a file that was given alone is only a part of a multi-part AOF.
//!
//! A server's error names one file of its directory, so that is the file that users give.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::locate::{has_data, name_of};
use crate::newer::NewerServer;
use crate::parts::{ManifestState, MultiPart, Part, Role, split_name};
use crate::scan::{entries_of, multi_parts, without_compression};

/// A file that is not all of its data set. `Display` says so, as a sentence about "the file".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnlyPart {
    /// Whether other files come before it, so that its commands alone give wrong values. Otherwise
    /// it is an earlier state, or nothing is known about the other files.
    pub builds_on_others: bool,
    /// The directory with the other files, if they are beside it.
    pub folder: Option<PathBuf>,
    manifest: Option<PathBuf>,
}

impl OnlyPart {
    /// `None` if `path` is no part, or the other parts hold no data.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        if !path.is_file() {
            return None;
        }
        // The name and the place of a link need not be those of its file.
        let target = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let paths = [path, target.as_path()];
        let in_set = |path| Some((set_with(path)?, name_of(path)));
        let Some((files, name)) = paths.into_iter().find_map(in_set) else {
            return paths.into_iter().any(is_named_incremental).then_some(Self {
                builds_on_others: false,
                folder: None,
                manifest: None,
            });
        };
        let counts = |part: &Part| {
            let is_loaded = part.is_named || part.is_left_out(&files.parts);
            is_loaded && (part.is_emptied() || has_data(&files.path(part)))
        };
        let mut sides = files.parts.split(|part| part.name == name);
        let builds_on_others = sides.next()?.iter().any(counts);
        (builds_on_others || sides.next()?.iter().any(counts)).then(|| Self {
            builds_on_others,
            folder: Some(files.folder.clone()),
            manifest: (files.manifest != ManifestState::Missing).then(|| files.manifest_path()),
        })
    }
}

impl fmt::Display for OnlyPart {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(folder) = self.folder.as_deref().map(Path::display) else {
            return out.write_str(
                "the file is named as one part of an append-only directory, but no manifest beside \
                 it lists it; if it had a base file, keys are missing and values may be wrong",
            );
        };
        write!(
            out,
            "the file is only one part of the append-only directory {folder}"
        )?;
        match &self.manifest {
            Some(manifest) => write!(out, ", whose manifest is {}", manifest.display())?,
            None => out.write_str(", whose manifest is missing")?,
        }
        out.write_str(match self.builds_on_others {
            true => "; alone it lacks keys and gives wrong values, so give the directory",
            false => "; it lacks the later writes, so give the directory for the newest data",
        })
    }
}

impl NewerServer {
    /// The mark of a file, or of the base of the append-only directory that it is a part of.
    #[must_use]
    pub fn of_file(path: &Path) -> Option<Self> {
        Self::of_own(path).or_else(|| set_with(path)?.newer_server())
    }
}

/// Whether the name is that of an incremental file, with or without a suffix such as `.bak`.
fn is_named_incremental(path: &Path) -> bool {
    let name = name_of(path);
    (0..=name.len()).any(|end| matches!(split_name(&name[..end]), Some((_, Role::Incremental, _))))
}

/// The files beside `path` that belong together with it.
fn set_with(path: &Path) -> Option<MultiPart> {
    let name = name_of(path);
    // Redis 7.0 adopts an older single file as the first base, under its own name.
    if split_name(without_compression(name)).is_none() && !name.ends_with(b".aof") {
        return None;
    }
    let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
    let folder = folder.unwrap_or(Path::new("."));
    let mut sets = multi_parts(folder, &entries_of(folder).ok()?).ok()?;
    sets.retain(|files| files.manifest != ManifestState::Missing || files.parts.len() > 1);
    sets.into_iter().find(|files| files.has(name))
}
