//! The command that puts a repair in the place of its input.
//!
//! It is one line, whose steps stop at the first failure. It checks the names again when it runs,
//! because `mv -n` succeeds without moving anything. It also checks that the input has not changed,
//! and that no process has it open. The input is kept, as is a dump beside append-only files, and a
//! copy gets the input's name only once it is complete and synced.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use holdfast_files::{APPEND_DIR_NAME, RDB_NAME};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

use super::free_path::{lack_of_room, named, room_for, unused};
use super::next_step::{RUN, if_append_only, instead_of_dump};
use crate::base::error::DoctorError;
use crate::base::output_file::folder_of;
use crate::base::report::shown_path;
use crate::base::shell::{quoted, quoted_word};
use crate::inputs::aof::layout::{Layout, is_named_as_aof};
use crate::inputs::open::Input;

const FAILURE: &str = "FAILED: check the data before you start the server";
const CHANGED: &str = "the input has changed since the repair, so repair it again, to a new output";
const OPEN: &str = "a process has the input open, so stop the server first";
const IGNORED: &str = "append-only files have appeared, and their server ignores the dump, so repair it again, to a new output";
/// The mode bit that lets every user read a file.
const READABLE_BY_ALL: u32 = 0o004;

/// Where a server keeps a data set.
pub(super) struct Place {
    /// The file, or the directory of a multi-part AOF. It is no symbolic link.
    path: PathBuf,
    /// The path as the server knows it, which may be a link.
    named: PathBuf,
    pub(super) layout: Layout,
    /// For append-only files, the dump that their server overwrites when it saves. It may not exist.
    pub(super) dump: Option<PathBuf>,
    /// The existing files of the data set.
    files: Vec<PathBuf>,
    /// The step that fails unless the data set is as it was when this was made.
    test_unchanged: String,
    /// For a multi-part AOF, the path of its files without their endings.
    prefix: Option<PathBuf>,
    /// Whether the directory is a mount point or has other files, so that only its files can move.
    is_fixed: bool,
    is_append_only: bool,
}

impl Place {
    /// The place of an RDB file or of append-only files. Call this before the repair: a server may
    /// write meanwhile, and an output could make the input ambiguous.
    pub(super) fn of(input: &Input) -> Result<Self, DoctorError> {
        let (layout, is_append_only) = (Layout::of(&input.path)?, input.kind.is_append_only());
        if !layout.is_multi_part() {
            let files: Vec<_> = layout.parts.iter().map(|it| layout.path(it)).collect();
            let file = files.first().filter(|_| input.path.is_dir());
            let path = resolved(file.unwrap_or(&input.shown));
            let dump = files.first().filter(|_| is_append_only);
            let dump = dump.and_then(|it| dump_beside(it));
            let files: Vec<_> = files.iter().map(|it| resolved(it)).collect();
            return Ok(Self {
                dump,
                path,
                named: input.shown.clone(),
                test_unchanged: test_unchanged(&files),
                files,
                layout,
                prefix: None,
                is_fixed: false,
                is_append_only,
            });
        }
        let path = resolved(&layout.folder);
        let inside = |file: PathBuf| path.join(file.file_name().unwrap_or_default());
        let parts = layout.parts.iter().map(|part| layout.path(part));
        let mut files: Vec<_> = parts.chain([layout.manifest_path()]).map(inside).collect();
        let test_unchanged = test_unchanged(&files);
        files.retain(|file| file.exists());
        let is_foreign = |file: &PathBuf| {
            let name = file.file_name().unwrap_or_default().as_bytes();
            !file.is_dir() && !files.contains(file) && !name.starts_with(b"temp-")
        };
        Ok(Self {
            dump: dump_beside(&layout.folder),
            is_fixed: mount_of(&path) != mount_of(folder_of(&path))
                || entries_of(&path).iter().any(is_foreign),
            prefix: Some(inside(layout.manifest_path()).with_extension("")),
            path,
            named: input.shown.clone(),
            files,
            test_unchanged,
            layout,
            is_append_only,
        })
    }

    /// The path that outputs are named after, on the data's own volume.
    pub(super) fn stem(&self) -> &Path {
        let prefix = self.prefix.as_ref().filter(|_| self.is_fixed);
        prefix.unwrap_or(&self.path)
    }

    /// The room that a copy of the data set takes.
    pub(super) fn room(&self) -> u64 {
        self.files.iter().map(|file| room_for(file)).sum()
    }

    /// The command that replaces the data set by `output`, or why there is none.
    pub(super) fn put(&self, output: &Path) -> String {
        if let Some(other) = self.append_only_beside() {
            return instead_of_dump(&other, &self.path, output);
        }
        let absolute = |path: &Path| path.canonicalize().unwrap_or_else(|_| named(path));
        let is_inside = absolute(output).starts_with(absolute(&self.path));
        // A working directory that is moved to another volume no longer exists.
        let is_entered = absolute(".".as_ref()).starts_with(absolute(&self.path))
            && mount_of(output) != mount_of(&self.path);
        let prefix = self.prefix.as_ref();
        let prefix = prefix.filter(|_| self.is_fixed || is_inside || is_entered);
        let stem = prefix.unwrap_or(&self.path);
        let (home, names) = (folder_of(stem), prefix.map(|_| entries_of(output)));
        let aside = |kept: &Path| match prefix {
            Some(_) => format!("mkdir {0} && mv -n {1} {0}", word(kept), words(&self.files)),
            None => format!("mv -n {} {}", word(&self.path), word(kept)),
        };
        let install = |from: &Path| match &names {
            Some(names) => {
                let names = names.iter().filter_map(|it| it.file_name());
                let files: Vec<_> = names.map(|name| from.join(name)).collect();
                format!("mv -n {} {}", words(&files), word(&self.path))
            }
            None => format!("mv -n {} {}", word(from), word(&self.path)),
        };
        let (mut kept, mut note) = (unused(stem, ".damaged"), String::new());
        let steps = if mount_of(output) == mount_of(home) {
            [aside(&kept), install(output)].join(" && ")
        } else {
            let (output, copy) = (named(output), unused(stem, ".tmp"));
            let copy_in = format!("cp -aT {} {1} && sync -f {1}", word(&output), word(&copy));
            let bytes = room_for(&output);
            match lack_of_room(home, bytes) {
                None => [copy_in, aside(&kept), install(&copy)].join(" && "),
                Some(lack) if !self.can_make_room(home, &output) => {
                    return format!(
                        "the output cannot be put in place: {lack}. Correct that and repair again, \
                         or start the server on the output's volume\n"
                    );
                }
                Some(lack) => {
                    let name = stem.file_name().unwrap_or_default();
                    kept = unused(&output.with_file_name(name), ".damaged");
                    note = format!("{lack}, so the input moves to {}\n", shown_path(&kept));
                    [aside(&kept), copy_in, install(&copy)].join(" && ")
                }
            }
        };
        let mut tests = self.test_closed() + &self.test_unchanged;
        if self.is_dump() {
            note += &if_append_only(&self.path, output);
            tests += &self.test_alone();
        }
        let (change_owner, keep_dump) = (self.change_owner(output), self.keep_dump());
        let user = if change_owner.is_empty() {
            ""
        } else {
            " as root"
        };
        format!(
            "{note}to put it in place{user}, stop the server first:\n\
             {RUN}test -e {} && test ! -e {} && {tests}{keep_dump}{change_owner}{steps} && sync {} || {{ echo '{FAILURE}' >&2; false; }}\n",
            word(output),
            word(&kept),
            word(home),
        )
    }

    /// The step that fails if a process has a file of the data set open. A server would go on
    /// writing to it. In a container it has another path, and a deleted file has only its path.
    fn test_closed(&self) -> String {
        let path = self.path.canonicalize();
        let path = path.unwrap_or_else(|_| self.path.clone());
        let name = self.prefix.as_ref().and_then(|it| it.file_name());
        let stem = name.map_or_else(|| path.clone(), |name| path.join(name));
        let literal = |byte: &u8| match b"*?[\\".contains(byte) {
            true => vec![b'\\', *byte],
            false => vec![*byte],
        };
        let pattern = stem.as_os_str().as_bytes().iter().flat_map(literal);
        let deleted = quoted_word(pattern.chain(*b"* (deleted)").collect());
        let same = |file: &PathBuf| format!("-samefile {}", word(file));
        let same = Vec::from_iter(self.files.iter().map(same)).join(" -o ");
        format!(
            "{{ test -z \"$(exec 2>/dev/null; find -L /proc/[0-9]*/fd -maxdepth 1 {same}; \
             find /proc/[0-9]*/fd -lname {deleted})\" || {{ echo '{OPEN}' >&2; false; }}; }} && "
        )
    }

    /// The step that fails if `append_only_beside` would find something by then.
    fn test_alone(&self) -> String {
        let folder = word(folder_of(&self.named));
        format!(
            "{{ test -z \"$(exec 2>/dev/null; find -L {folder} -mindepth 1 -maxdepth 1 -name {APPEND_DIR_NAME} -o -name '*.aof'; \
             find -L {folder} -mindepth 2 -maxdepth 2 -name '*.manifest')\" || \
             {{ echo '{IGNORED}' >&2; false; }}; }} && "
        )
    }

    /// The step that gives the dump a second name. A server replaces a dump by a rename.
    fn keep_dump(&self) -> String {
        self.dump.as_ref().map_or_else(String::new, |dump| {
            let (dump, kept) = (word(dump), word(&unused(dump, ".saved")));
            format!(
                "{{ test ! -e {dump} || test {dump} -ef {kept} || ln {dump} {kept} || \
                 cp -p --backup=numbered {dump} {kept}; }} && "
            )
        })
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
        let is_manifest = |file: &PathBuf| file.extension().is_some_and(|it| it == "manifest");
        let is_other = |path: &PathBuf| {
            path.ends_with(APPEND_DIR_NAME)
                || is_named_as_aof(path)
                || entries_of(path).iter().any(is_manifest)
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

    /// The step that gives the output to the input's owner, if the repair was not allowed to.
    fn change_owner(&self, output: &Path) -> String {
        let model = self.files.first().unwrap_or(&self.path);
        let written = entries_of(output)
            .pop()
            .unwrap_or_else(|| output.to_owned());
        match (model.metadata(), written.metadata()) {
            (Ok(model), Ok(written))
                if model.uid() != written.uid()
                    && (self.is_append_only || written.mode() & READABLE_BY_ALL == 0) =>
            {
                let (user, group) = (model.uid(), model.gid());
                format!("chown -R {user}:{group} {} && ", word(output))
            }
            _ => String::new(),
        }
    }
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

/// The step that compares the sizes and times of these files with the present ones. A file that is
/// missing must stay so: a server that starts without its manifest writes a new one, and other files.
fn test_unchanged(files: &[PathBuf]) -> String {
    if files.is_empty() {
        return String::new();
    }
    let existing = files.iter().filter_map(|it| it.metadata().ok());
    let stamps = Vec::from_iter(existing.map(|it| format!("{}@{}", it.len(), it.mtime())));
    format!(
        "{{ test \"$(stat -Lc %s@%Y {} 2>/dev/null | xargs)\" = '{}' || {{ echo '{CHANGED}' >&2; false; }}; }} && ",
        words(files),
        stamps.join(" "),
    )
}

/// A link stays, and what it points to is replaced, so the data stays on its volume.
fn resolved(path: &Path) -> PathBuf {
    let path = named(path);
    match path.is_symlink() {
        true => path.canonicalize().unwrap_or(path),
        false => path,
    }
}

/// Identifies the mount that a path is on. `mv` copies between two mounts, even of one device.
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
