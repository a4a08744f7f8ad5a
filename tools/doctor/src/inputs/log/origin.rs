//! `Origin`: the snapshots, archive and live log from which a state can be restored.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use holdfast_metadata::Folder;
use holdfast_metadata::{IDENTITY_FILE, IdentityText, SnapshotPosition};
use holdfast_wal::GroupId;
use holdfast_wal::archive::{
    self, FrameCursor, HISTORY_DIRECTORY, History, directory_of, logs, of_data_directory,
};

use super::cursor::LogCursor;
use super::hold::{self, HoldError};
use super::overwritten::Overwritten;
use super::snapshot_position::place_of;
use super::{ReadOnly, is_of_node};
use crate::base::error::DoctorError;
use crate::base::output_file::folder_of;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::inputs::detect::{InputKind, kind_of, recognise};
use crate::inputs::newer;
use crate::inputs::timeline::{
    Base, BaseFile, Entries, Next, Timeline, overwritten_text, wall_clock,
};
use crate::inputs::volumes::{Volumes, folder_beside};

/// The WAL group that holds the Raft log.
pub(super) const GROUP: GroupId = GroupId(0);
const SNAPSHOT_PREFIX: &str = "snapshot-";
const SNAPSHOT_SUFFIX: &str = ".rdb";

/// Where a state can be rebuilt from.
#[derive(Debug)]
pub struct Origin {
    path: PathBuf,
    log_id: [u8; 16],
    /// The directory of all archives, if one was named.
    archive: Option<PathBuf>,
    /// The log's own directory.
    wal: Option<PathBuf>,
    /// Snapshots besides those of the data directory and the archive.
    snapshots: Vec<PathBuf>,
    /// The contents of the data directory's identity file.
    identity: Option<IdentityText>,
    overwritten: Overwritten,
    wall_clock: wall_clock::Cache,
}

impl Origin {
    /// Opens a data directory, a log directory, an archive root, or one log's archive. A node may
    /// be running on it. `archive` is an additional archive root; a data directory's own history is
    /// found without it. `snapshots` are additional snapshot files.
    ///
    /// # Errors
    /// If something cannot be read, or it is not clear which log is meant.
    pub fn open(
        path: &Path,
        archive: Option<&Path>,
        snapshots: &[PathBuf],
    ) -> Result<Self, DoctorError> {
        let mut origin = Self {
            path: path.to_path_buf(),
            log_id: [0; 16],
            archive: archive.map(Path::to_path_buf),
            wal: None,
            snapshots: snapshots.to_vec(),
            identity: None,
            overwritten: Overwritten::default(),
            wall_clock: wall_clock::Cache::new(),
        };
        match recognise(path)? {
            InputKind::Archive => origin.take_archive()?,
            InputKind::DataDirectory | InputKind::Log | InputKind::Segment => origin.take_log()?,
            kind => {
                return Err(DoctorError::Unsupported {
                    path: path.to_path_buf(),
                    what: why_not_a_log(path, kind),
                });
            }
        }
        if let Some(archive) = archive {
            let folder = directory_of(archive, &origin.log_id);
            fs::read_dir(&folder).map_err(DoctorError::io("list", &folder))?;
            newer::check_segments(&folder)?;
        }
        for snapshot in snapshots {
            newer::check_input(snapshot, InputKind::Rdb)?;
        }
        Ok(origin)
    }

    fn take_archive(&mut self) -> Result<(), DoctorError> {
        let failed = self.nothing_to_do();
        // The path is either one log's archive or the archive root.
        let parent = folder_of(&self.path);
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        if let Ok(id) = u128::from_str_radix(&name, 16)
            && hex::encode(id.to_be_bytes()) == name
        {
            self.log_id = id.to_be_bytes();
            self.archive = Some(parent.to_path_buf());
            return Ok(());
        }
        let found = logs(&self.path).map_err(|error| failed(error.to_string()))?;
        let [id] = found[..] else {
            let names: Vec<String> = found.iter().map(hex::encode).collect();
            let names = names.join(", ");
            return Err(failed(format!(
                "it contains several logs; give the directory of one: {names}"
            )));
        };
        self.log_id = id;
        self.archive = Some(self.path.clone());
        Ok(())
    }

    fn take_log(&mut self) -> Result<(), DoctorError> {
        let failed = self.nothing_to_do();
        let path = &self.path;
        let inner = path.join("wal");
        let wal = match path {
            _ if inner.is_dir() => inner,
            path if path.is_dir() => path.clone(),
            path => folder_of(path).to_path_buf(),
        };
        let identity = fs::read_to_string(path.join(IDENTITY_FILE))
            .ok()
            .map(IdentityText);
        let read = ReadOnly::open(&wal).and_then(|storage| storage.log_id());
        let by_header = read.map_err(DoctorError::io("read", &wal))?;
        let id = by_header.or_else(|| identity.as_ref()?.log_id());
        let what = "cannot identify the log: no segment or identity file has its id";
        self.log_id = id.ok_or_else(|| failed(what.to_owned()))?;
        self.wal = Some(wal);
        self.identity = identity;
        Ok(())
    }

    fn snapshots_of_directory(&self) -> Result<Vec<PathBuf>, DoctorError> {
        let mut found = Vec::new();
        if self.wal.is_none() || !self.path.is_dir() {
            return Ok(found);
        }
        let failed = || DoctorError::io("list", &self.path);
        for entry in fs::read_dir(&self.path).map_err(failed())? {
            let path = entry.map_err(failed())?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with(SNAPSHOT_PREFIX) && name.ends_with(SNAPSHOT_SUFFIX) {
                found.push(path);
            }
        }
        found.sort();
        Ok(found)
    }

    /// Whether a snapshot's `hf-log-id` names this log, or a current or former cluster of the data
    /// directory. Without an identity file the clusters are unknown, so any id is accepted.
    fn has_name(&self, name: &str) -> bool {
        let is_own = name == hex::encode(self.log_id);
        is_own || self.identity.as_ref().is_none_or(|it| it.has_id(name))
    }

    fn nothing_to_do(&self) -> impl Fn(String) -> DoctorError + use<> {
        let path = self.path.clone();
        move |what| DoctorError::NothingDone {
            path: path.clone(),
            what,
        }
    }

    /// The path given to `open`.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The log's id in hexadecimal.
    #[must_use]
    pub fn log_id(&self) -> String {
        hex::encode(self.log_id)
    }

    /// The snapshots outside the archives, each with its position if it has one in this log.
    fn snapshots(&self) -> Result<Vec<(PathBuf, Option<SnapshotPosition>)>, DoctorError> {
        let mut paths = self.snapshots_of_directory()?;
        paths.extend(self.snapshots.iter().cloned());
        // The snapshot of a copied directory has all the ids, so only the name of its base exposes it.
        let overwritten = self.overwritten_bases()?;
        let foreign = Vec::from_iter(overwritten.iter().filter_map(|path| place_of(path)));
        let with_position = |path: PathBuf| {
            let index = index_in_name(&path).filter(|_| !self.snapshots.contains(&path));
            let position = place_of(&path).filter(|it| {
                let is_named_so = index.is_none_or(|index| index == it.index);
                let is_foreign = index.is_some() && foreign.contains(it);
                self.has_name(&it.log_name) && is_named_so && !is_foreign
            });
            (path, position)
        };
        Ok(paths.into_iter().map(with_position).collect())
    }

    /// The bases of the archives, as their file names describe them.
    fn archived_bases(&self) -> Result<Vec<Base>, DoctorError> {
        let mut bases = Vec::new();
        for root in self.archives()? {
            let folder = directory_of(&root, &self.log_id);
            let found = match archive::bases(&root, &self.log_id) {
                Err(_) if !folder.exists() => continue,
                found => found.map_err(|error| newer::log_error(&self.path, &error))?,
            };
            bases.extend(found.iter().map(|base| Base {
                index: base.index,
                time_ms: base.log_time_ms,
                location: folder.join(base.file_name()),
            }));
        }
        Ok(bases)
    }

    /// Whether a file with this position is that base. The identity file forgets all but the last
    /// former cluster, but the hash seed outlasts them.
    fn is_base(&self, base: &Base, position: &SnapshotPosition) -> bool {
        let has_seed =
            self.identity.as_ref().and_then(IdentityText::hash_seed) == Some(position.seed);
        (position.index, position.time_ms) == (base.index, base.time_ms)
            && (self.has_name(&position.log_name) || has_seed)
    }

    fn is_overwritten(&self, base: &Base) -> bool {
        self.overwritten
            .has(&base.location, &|it| self.is_base(base, it))
    }

    fn overwritten_bases(&self) -> Result<Vec<PathBuf>, DoctorError> {
        let bases = self.archived_bases()?.into_iter();
        let overwritten = bases.filter(|base| self.is_overwritten(base));
        Ok(overwritten.map(|base| base.location).collect())
    }

    /// The archives that may hold this log: the named one, and those of the data directory.
    fn archives(&self) -> Result<Vec<PathBuf>, DoctorError> {
        let mut archives = Vec::new();
        if self.is_data_directory() {
            // It may be created later, or be left from before `log-archive-dir` was set.
            archives.push(self.path.join(HISTORY_DIRECTORY));
            let own = of_data_directory(&self.path, &self.log_id);
            archives.extend(own.map_err(|error| newer::log_error(&self.path, &error))?);
        }
        archives.extend(self.archive.clone());
        archives.dedup();
        Ok(archives)
    }

    /// Whether a file is one of the node's own snapshots or live segments.
    pub(super) fn is_needed_to_start(&self, file: &Path) -> bool {
        self.is_data_directory() && is_of_node(&self.path, file)
    }

    fn is_data_directory(&self) -> bool {
        self.wal.as_deref() == Some(&self.path.join("wal"))
    }

    /// The log's frames, from the segment that holds entry `index`.
    pub(super) fn frames(&self, index: u64) -> Result<FrameCursor, DoctorError> {
        let wal = self.wal.as_deref();
        FrameCursor::open(&self.archives()?, self.log_id, wal, (GROUP, index))
            .map_err(|error| newer::log_error(&self.path, &error))
    }

    /// Whether this is a single node, whose synced entries are all committed. `None` without
    /// an identity file.
    pub(super) fn is_single_node(&self) -> Result<Option<bool>, DoctorError> {
        let Some(before) = &self.identity else {
            return Ok(None);
        };
        let path = self.path.join(IDENTITY_FILE);
        let now = fs::read_to_string(&path).map_err(DoctorError::io("read", &path))?;
        let now = IdentityText(now);
        if now.log_id() != before.log_id() {
            let what = "the node has started a new log while this one was being read";
            return Err(self.nothing_to_do()(what.to_owned()));
        }
        Ok(Some(now.cluster_id().is_none()))
    }

    /// The id of the log or cluster that the newest base names.
    pub(super) fn owner_of_newest_base(&self) -> Option<String> {
        let bases = self.bases().ok()?;
        let position = bases.iter().rev().find_map(|base| place_of(&base.location));
        position.map(|position| position.log_name)
    }

    /// Opens the named archive and the log as one history. No node may be running on it.
    pub(super) fn history(&self) -> Result<History, DoctorError> {
        let failed = self.nothing_to_do();
        History::open(self.archive.as_deref(), self.log_id, self.wal.as_deref())
            .map_err(|error| failed(error.to_string()))
    }
}

impl Timeline for Origin {
    fn location(&self) -> &Path {
        &self.path
    }

    fn wall_clock_cache(&self) -> &wall_clock::Cache {
        &self.wall_clock
    }

    fn log_id(&self) -> String {
        hex::encode(self.log_id)
    }

    fn data_set_id(&self) -> String {
        let id = match &self.identity {
            Some(identity) => identity.cluster_id().map(str::to_owned),
            None => self.owner_of_newest_base(),
        };
        id.unwrap_or_else(|| hex::encode(self.log_id))
    }

    fn former_data_set_id(&self) -> Option<String> {
        self.identity
            .as_ref()?
            .former_cluster_id()
            .map(str::to_owned)
    }

    fn bases(&self) -> Result<Vec<Base>, DoctorError> {
        let mut bases = Vec::new();
        for (location, position) in self.snapshots()? {
            bases.extend(position.map(|position| Base {
                index: position.index,
                time_ms: position.time_ms,
                location,
            }));
        }
        let archived = self.archived_bases()?.into_iter();
        bases.extend(archived.filter(|base| !self.is_overwritten(base)));
        bases.sort();
        Ok(bases)
    }

    fn fetch(&self, base: &Base, _: &Interrupt) -> Result<Option<BaseFile>, DoctorError> {
        newer::check_input(&base.location, InputKind::Rdb)?;
        match self
            .overwritten
            .read(&base.location, &|it| self.is_base(base, it))
        {
            true => Ok(None),
            false => BaseFile::open(&base.location),
        }
    }

    fn overwritten(&self) -> Result<Vec<PathBuf>, DoctorError> {
        let mut files = self.overwritten_bases()?;
        for (path, position) in self.snapshots()? {
            let is_nodes = index_in_name(&path).is_some() && !self.snapshots.contains(&path);
            if is_nodes && position.is_none() && self.overwritten.has(&path, &|_| false) {
                files.push(path);
            }
        }
        Ok(files)
    }

    fn volumes(&self) -> Result<Volumes, DoctorError> {
        let own = self.is_data_directory().then(|| self.path.clone());
        let archives = self.archives()?;
        let directories = own
            .into_iter()
            .chain(archives.iter().map(|it| directory_of(it, &self.log_id)));
        let mut volumes = Volumes::default();
        let given = self.snapshots.iter().map(|it| folder_beside(it));
        for folder in directories.map(|it| Folder::of_directory(&it)).chain(given) {
            if !volumes.folders.contains(&folder) {
                volumes.folders.push(folder);
            }
        }
        Ok(volumes)
    }

    fn entries(&self, first: u64) -> Result<Box<dyn Entries + '_>, DoctorError> {
        Ok(Box::new(LogCursor::open(self, first)?))
    }

    fn horizon(&self, interrupt: &Interrupt) -> Result<u64, DoctorError> {
        match self.wal {
            Some(_) => LogCursor::open(self, u64::MAX)?.horizon(interrupt),
            None => Ok(u64::MAX),
        }
    }

    /// A gap is either missing segments, or a snapshot install, which ends at a base.
    fn seems_complete(
        &self,
        indexes: RangeInclusive<u64>,
        interrupt: &Interrupt,
    ) -> Result<bool, DoctorError> {
        let (first, last) = indexes.into_inner();
        let has_segments = self.frames(first)?.has_segments_up_to(&self.frames(last)?);
        let has_entry = |index| {
            let next = self.entries(index)?.next(interrupt)?;
            Ok::<_, DoctorError>(matches!(next, Next::Entry(_)))
        };
        Ok(has_segments.unwrap_or(false) && has_entry(first)? && has_entry(last)?)
    }

    fn is_current(&self) -> bool {
        self.wal.is_some()
    }

    fn is_live(&self) -> bool {
        self.wal.as_deref().is_some_and(is_in_use)
    }

    fn hold(&self, base_index: u64) -> Option<String> {
        let own = of_data_directory(&self.path, &self.log_id).ok().flatten();
        let archive = own.as_ref().or(self.archive.as_ref());
        let folder = archive.map(|archive| directory_of(archive, &self.log_id));
        // Only a running node prunes.
        if !self.is_live() && !folder.as_deref().is_some_and(is_in_use) {
            return None;
        }
        let bases = self.bases().unwrap_or_default().into_iter();
        let sizes = bases.filter_map(|base| Some(fs::metadata(base.location).ok()?.len()));
        let error = match folder {
            Some(folder) => hold::request(&folder, base_index, sizes.max().unwrap_or(0)).err()?,
            None => HoldError::NoHistory,
        };
        Some(format!(
            "new writes, including those of this restore, may push this moment out of the history: {error}; run \
             `holdfast-doctor backup` to keep a copy"
        ))
    }

    fn notes(&self) -> Vec<String> {
        let snapshots = self.snapshots().unwrap_or_default().into_iter();
        let is_there = |path: &PathBuf| path.exists() || self.snapshots.contains(path);
        let overwritten = self.overwritten().unwrap_or_default();
        let ignored = snapshots.filter(|(path, position)| {
            position.is_none() && is_there(path) && !overwritten.contains(path)
        });
        let note = |(path, _): (PathBuf, _)| {
            let path = shown_path(&path);
            format!("{path} is not a snapshot of this log, or its beginning is damaged")
        };
        let skipped = overwritten.iter().map(|path| overwritten_text(path));
        ignored.map(note).chain(skipped).collect()
    }
}

/// Whether a node has the log open. It needs no write access, and holds no lock afterwards.
pub(super) fn is_in_use(wal: &Path) -> bool {
    holdfast_wal::is_in_use(wal).unwrap_or(false)
}

/// The index in the name that a node gives a snapshot. An operator's copy may have any other number.
fn index_in_name(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    let digits = name.strip_circumfix(SNAPSHOT_PREFIX, SNAPSHOT_SUFFIX)?;
    digits
        .parse()
        .ok()
        .filter(|it| format!("{it:020}") == digits)
}

/// Says that `path` has no log of Holdfast, and how to go back in time if it has append-only files.
fn why_not_a_log(path: &Path, kind: InputKind) -> String {
    match kind_of(path, kind).unwrap_or(kind) {
        kind if kind.is_append_only() => format!(
            "{} has no log of Holdfast; `repair --before-flush` or `repair --until` recovers an \
             earlier state, and `inspect --commands` lists the commands",
            kind.name()
        ),
        InputKind::Unknown if path.is_dir() => {
            "it is neither a data directory nor an archive of Holdfast".to_owned()
        }
        kind => format!("{} is neither a data directory nor an archive", kind.name()),
    }
}
