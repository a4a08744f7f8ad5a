//! `Place`: where a server keeps a data set, and how a repair gets there.
//!
//! `repair` prints the command for that, and `replace` looks at the place again and carries it out.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use holdfast_files::{APPEND_DIR_NAME, RDB_NAME};
use holdfast_formats::crc64;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

use super::free_path::{lack_of_room, named, room_for, unused};
use super::next_step::{RUN, if_append_only, instead_of_dump};
use crate::base::error::DoctorError;
use crate::base::output_file::folder_of;
use crate::base::report::shown_path;
use crate::base::shell::quoted;
use crate::inputs::aof::layout::{Layout, is_named_as_aof};
use crate::inputs::open::Input;

/// The mode bit that lets every user read a file.
const READABLE_BY_ALL: u32 = 0o004;

/// Where a server keeps a data set.
pub(super) struct Place {
    /// The file, or the directory of a multi-part AOF. It is no symbolic link.
    path: PathBuf,
    /// A path that means only this data set. It is as the server knows it, and may be a link.
    named: PathBuf,
    /// Its files, or the decoded copy of the one file.
    pub(super) layout: Layout,
    /// For append-only files, the dump that their server overwrites when it saves. It may not exist.
    pub(super) dump: Option<PathBuf>,
    /// The existing files of the data set.
    files: Vec<PathBuf>,
    /// It changes if one of them is written to or removed, or another one appears.
    pub(super) fingerprint: String,
    /// For a multi-part AOF, the path of its files without their endings.
    prefix: Option<PathBuf>,
    /// Whether the directory is a mount point or has other files, so that what is made goes inside it.
    is_fixed: bool,
    is_append_only: bool,
}

/// How a repair gets into the place of its input.
pub(super) struct Route {
    /// Where the input goes: a file, or a new directory for the files of a multi-part AOF.
    pub(super) kept: PathBuf,
    pub(super) moves: Vec<Move>,
    /// A line on why the input leaves its volume, if it does.
    note: String,
}

pub(super) struct Move {
    pub(super) from: PathBuf,
    pub(super) to: PathBuf,
}

impl Place {
    /// The place of an RDB file or of append-only files. Call this before the repair: a server may
    /// write meanwhile, and an output could make the input ambiguous.
    pub(super) fn of(input: &Input) -> Result<Self, DoctorError> {
        let (layout, is_append_only) = (Layout::of(&input.path)?, input.kind.is_append_only());
        if !layout.is_multi_part() {
            let file = layout.parts.first().filter(|_| input.path.is_dir());
            let named = file.map_or_else(|| input.shown.clone(), |it| layout.path(it));
            let files = vec![resolved(&named)];
            return Ok(Self {
                dump: dump_beside(&named).filter(|_| is_append_only),
                path: resolved(&named),
                named,
                fingerprint: fingerprint(&files),
                files,
                layout,
                prefix: None,
                is_fixed: false,
                is_append_only,
            });
        }
        let (path, manifest) = (resolved(&layout.folder), layout.manifest_path());
        let inside = |file: &Path| path.join(file.file_name().unwrap_or_default());
        let parts = layout.parts.iter().map(|part| inside(&layout.path(part)));
        let mut files: Vec<_> = parts.chain([inside(&manifest)]).collect();
        files.retain(|file| file.exists());
        let is_foreign =
            |file: &PathBuf| !file.is_dir() && !files.contains(file) && !is_temporary(file);
        let is_shared = entries_of(&path).iter().any(is_foreign);
        Ok(Self {
            dump: dump_beside(&layout.folder),
            is_fixed: is_shared || mount_of(&path) != mount_of(folder_of(&path)),
            prefix: Some(inside(&manifest).with_extension("")),
            path,
            named: match is_shared && manifest.exists() {
                true => manifest,
                false => layout.folder.clone(),
            },
            fingerprint: fingerprint(&files),
            files,
            layout,
            is_append_only,
        })
    }

    /// The path that outputs are named after, on the data's own volume.
    pub(super) fn stem(&self) -> &Path {
        let prefix = self.prefix.as_ref().filter(|_| self.is_fixed);
        prefix.unwrap_or(&self.path)
    }

    /// The directory of a multi-part AOF.
    pub(super) fn folder(&self) -> &Path {
        &self.path
    }

    /// The room that a decoded copy of the data set takes.
    pub(super) fn room(&self) -> u64 {
        let parts = self.layout.parts.iter().map(|it| self.layout.path(it));
        let files = parts.chain([self.layout.manifest_path()]);
        files.map(|file| room_for(&file)).sum()
    }

    /// The command that replaces the data set by `output`, or why there is none.
    pub(super) fn put(&self, output: &Path) -> String {
        if let Some(other) = self.append_only_beside() {
            return instead_of_dump(&other, &self.path, output);
        }
        let mut note = match self.route(output) {
            Ok(route) => route.note,
            Err(reason) => return reason + "\n",
        };
        if self.is_dump() {
            note += &if_append_only(&self.path, output);
        }
        let user = match self.is_foreign(output) {
            true => " as root",
            false => "",
        };
        format!(
            "{note}to put it in place{user}, stop the server first:\n\
             {RUN}holdfast-doctor replace {} --with {} --unchanged {}\n",
            word(&self.named),
            word(output),
            self.fingerprint
        )
    }

    /// The moves that replace the data set by `output`, or why there are none.
    pub(super) fn route(&self, output: &Path) -> Result<Route, String> {
        let (output, stem) = (resolved(output), self.stem());
        let mut installs = self.installs(&output)?;
        let (mut kept, mut note, mut moves) = (unused(stem, ".damaged"), String::new(), Vec::new());
        let home = folder_of(stem);
        if mount_of(&output) != mount_of(home) {
            match lack_of_room(home, room_for(&output)) {
                // The slow copies are made while the input is still in place.
                None => moves.extend(installs.iter_mut().map(Move::split_off_copy)),
                Some(lack) if self.can_make_room(home, &output) => {
                    let name = stem.file_name().unwrap_or_default();
                    kept = unused(&output.with_file_name(name), ".damaged");
                    note = format!("{lack}, so the input moves to {}\n", shown_path(&kept));
                }
                Some(lack) => {
                    return Err(format!(
                        "the output cannot be put in place: {lack}. Correct that and repair again, \
                         or start the server on the output's volume"
                    ));
                }
            }
        }
        let first_swap = moves.len();
        moves.extend(self.removals(&kept).into_iter().chain(installs));
        // While it has a manifest, a server refuses to start from incomplete files.
        moves[first_swap..].sort_by_key(|it| is_manifest(&it.from) || is_manifest(&it.to));
        Ok(Route { kept, moves, note })
    }

    fn installs(&self, output: &Path) -> Result<Vec<Move>, String> {
        let moves = match self.prefix {
            Some(_) => Move::all_into(entries_of(output), &self.path),
            None => vec![Move {
                from: output.to_owned(),
                to: self.path.clone(),
            }],
        };
        let is_new = |it: &Move| it.from.is_file() && !self.has_file(&it.from);
        let is_whole = self.prefix.is_none() || moves.iter().any(|it| is_manifest(&it.from));
        match is_whole && moves.iter().all(is_new) {
            true => Ok(moves),
            false => Err(format!("{} is not a repair of it", shown_path(output))),
        }
    }

    /// The moves that take the data set to `kept`, with the temporary files of its server.
    fn removals(&self, kept: &Path) -> Vec<Move> {
        if self.prefix.is_none() {
            let (from, to) = (self.path.clone(), kept.to_owned());
            return vec![Move { from, to }];
        }
        let mut files = entries_of(&self.path);
        files.retain(|it| self.files.contains(it) || !self.is_fixed && is_temporary(it));
        Move::all_into(files, kept)
    }

    /// Whether `path` is or leads to one of the files.
    fn has_file(&self, path: &Path) -> bool {
        let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
        let wanted = identity(path);
        wanted.is_some() && self.files.iter().any(|file| identity(file) == wanted)
    }

    /// Whether a process has a file of the data set open. A server would go on writing to it. In a
    /// container the file has another path, and a deleted file has only its path.
    pub(super) fn is_open(&self) -> bool {
        let mut stem = self
            .path
            .canonicalize()
            .unwrap_or_else(|_| self.path.clone());
        stem.extend(self.prefix.as_ref().and_then(|it| it.file_name()));
        let is_deleted = |target: PathBuf| {
            let target = target.as_os_str().as_bytes();
            target.starts_with(stem.as_os_str().as_bytes()) && target.ends_with(b" (deleted)")
        };
        let processes = entries_of("/proc".as_ref());
        let mut open = processes.iter().flat_map(|it| entries_of(&it.join("fd")));
        open.any(|link| self.has_file(&link) || link.read_link().is_ok_and(is_deleted))
    }

    fn is_dump(&self) -> bool {
        let is_base = self.named.to_string_lossy().ends_with(".base.rdb");
        !(self.is_append_only || is_base || is_named_as_aof(&self.named))
    }

    /// The append-only files that a server may load in place of this dump, even if they are empty.
    pub(super) fn append_only_beside(&self) -> Option<PathBuf> {
        if !self.is_dump() {
            return None;
        }
        let is_other = |path: &PathBuf| {
            path.ends_with(APPEND_DIR_NAME)
                || is_named_as_aof(path)
                || entries_of(path).iter().any(|it| is_manifest(it))
        };
        entries_of(folder_of(&self.named))
            .into_iter()
            .find(is_other)
    }

    /// Whether `output` fits into `home` once the data set has moved to the output's volume.
    fn can_make_room(&self, home: &Path, output: &Path) -> bool {
        // A file with another name keeps its room.
        let is_freed = |file: &&PathBuf| {
            file.symlink_metadata()
                .is_ok_and(|it| it.is_file() && it.nlink() == 1)
        };
        let freed = self.files.iter().filter(is_freed).map(|it| room_for(it));
        lack_of_room(home, room_for(output).saturating_sub(freed.sum())).is_none()
            && lack_of_room(folder_of(output), self.room()).is_none()
    }

    /// The file whose owner the server is.
    pub(super) fn model(&self) -> &Path {
        self.files.first().unwrap_or(&self.path)
    }

    /// Whether the server could not use `output`, because the repair was not allowed to give it away.
    pub(super) fn is_foreign(&self, output: &Path) -> bool {
        let written = entries_of(output).pop();
        let written = written.as_deref().unwrap_or(output).metadata();
        matches!((self.model().metadata(), written), (Ok(model), Ok(written))
            if model.uid() != written.uid()
                && (self.is_append_only || written.mode() & READABLE_BY_ALL == 0))
    }
}

impl Move {
    fn all_into(files: Vec<PathBuf>, folder: &Path) -> Vec<Self> {
        let into = |from: PathBuf| Self {
            to: folder.join(from.file_name().unwrap_or_default()),
            from,
        };
        files.into_iter().map(into).collect()
    }

    /// Makes this a rename from an unused name beside its target. Returns the move to that name.
    fn split_off_copy(&mut self) -> Self {
        let to = unused(&self.to, ".tmp");
        let from = std::mem::replace(&mut self.from, to.clone());
        Self { from, to }
    }
}

fn is_manifest(file: &Path) -> bool {
    file.extension().is_some_and(|it| it == "manifest")
}

fn is_temporary(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default();
    name.as_bytes().starts_with(b"temp-") && !file.is_dir()
}

/// The dump in the directory of the append-only files at `data`: the only RDB file, or else the one
/// with the default name.
fn dump_beside(data: &Path) -> Option<PathBuf> {
    let data = named(data);
    let mut dumps = entries_of(folder_of(&data));
    dumps.retain(|it| it.extension().is_some_and(|it| it == "rdb"));
    dumps.retain(|it| !it.to_string_lossy().ends_with(".base.rdb"));
    let name = match &dumps[..] {
        [only] => only.file_name()?,
        _ => RDB_NAME.as_ref(),
    };
    Some(data.with_file_name(name)).filter(|dump| *dump != data)
}

/// A short hash of the names, sizes and modification times of files.
fn fingerprint(files: &[PathBuf]) -> String {
    let stamp = |file: &PathBuf| {
        let status = file
            .metadata()
            .ok()
            .map(|it| (it.len(), it.mtime(), it.mtime_nsec()));
        format!("{:?}", (file.file_name(), status))
    };
    let stamps: String = files.iter().map(stamp).collect();
    format!("{:08x}", crc64(0, stamps.as_bytes()) >> 32)
}

/// A link stays, and what it points to is replaced, so the data stays on its volume.
fn resolved(path: &Path) -> PathBuf {
    let path = named(path);
    match path.is_symlink() {
        true => path.canonicalize().unwrap_or(path),
        false => path,
    }
}

/// Identifies the mount that a path is on. A file cannot be renamed between two mounts, even of one device.
fn mount_of(path: &Path) -> (Option<u64>, Option<u64>) {
    let status = statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok();
    let device = path.metadata().ok().map(|it| it.dev());
    (device, status.map(|it| it.stx_mnt_id))
}

/// The sorted entries of a directory. A file has none.
pub(super) fn entries_of(folder: &Path) -> Vec<PathBuf> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let mut paths: Vec<_> = entries.map(|it| it.path()).collect();
    paths.sort();
    paths
}

fn word(path: &Path) -> String {
    quoted(path, "")
}

pub(super) fn words(paths: &[PathBuf]) -> String {
    let words: Vec<_> = paths.iter().map(|it| word(it)).collect();
    words.join(" ")
}
