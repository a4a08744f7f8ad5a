//! Converts a snapshot to another server's format. Runs on its own thread.
//!
//! Large collections are copied part by part. The output is written under a temporary name, synced,
//! and verified by key count and digest before it is renamed.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use holdfast_config::ExportTarget;
use holdfast_engine::digest::Digest;
use holdfast_engine::digest::streamed::{Digests, StreamedDigest};
use holdfast_engine::keyspace::STAGING;
use holdfast_engine::saved::{self, ArrivingDeadlines, Beyond, KeyPrefix, ValueCopier};
use holdfast_engine::settings::SettingStore;
use holdfast_engine::state::{Entries, Kind, Route};
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::aof::{Manifest, ManifestFile};
use holdfast_formats::rdb::{
    Checksum, Compression, Content, Dialect, KeyRecord, Part, RdbReader, RdbWriter, Record,
    StreamLayout, ValueWriter,
};
use holdfast_metadata::Folder;
use holdfast_wal::durable::{self, Staged, directory_of, sync_directory};

use super::{ExportError, Exported, volumes};
use crate::platform::allocator;
use crate::storage::losses::{Losses, MissingModules, file_version, keeps, stream_layout_max};
use crate::storage::snapshot::decoder::{Decoder, key_digest, no_value};
use crate::storage::snapshot::{InstallError, write_head};

/// Redis's default file names.
const BASE: &str = "appendonly.aof.1.base.rdb";
const INCREMENTAL: &str = "appendonly.aof.1.incr.aof";
const MANIFEST: &str = "appendonly.aof.manifest";

/// The input and output of one export.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) snapshot: File,
    pub(crate) size: u64,
    /// The snapshot's volumes.
    pub(crate) folder: Folder,
    pub(crate) encodings: Encodings,
    pub(crate) target: ExportTarget,
    pub(crate) allows_loss: bool,
    pub(crate) output: Output,
}

/// The form and path of the output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// A single RDB file.
    Rdb(PathBuf),
    /// An append-only directory: a base RDB file, an empty incremental file and a manifest.
    AppendOnly(PathBuf),
}

impl Output {
    /// An RDB file if the path ends in `.rdb`, else a directory.
    pub(crate) fn at(path: &Path) -> Self {
        let path = path.to_owned();
        match path.extension() {
            Some(extension) if extension.eq_ignore_ascii_case("rdb") => Self::Rdb(path),
            _ => Self::AppendOnly(path),
        }
    }

    fn path(&self) -> &Path {
        match self {
            Self::Rdb(path) | Self::AppendOnly(path) => path,
        }
    }

    /// The path of the output while it is being written.
    fn temporary(&self) -> PathBuf {
        let mut name = self.path().as_os_str().to_owned();
        name.push(".tmp");
        name.into()
    }

    /// The path of the RDB file while the output is being written.
    fn image(&self) -> PathBuf {
        match self {
            Self::Rdb(_) => self.temporary(),
            Self::AppendOnly(_) => self.temporary().join(BASE),
        }
    }
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ExportError {
    let path = path.to_owned();
    move |source| ExportError::Io {
        action,
        path,
        source,
    }
}

/// Runs an export.
///
/// # Errors
/// See [`ExportError`]. The temporary output is removed.
pub(crate) fn run(job: Job) -> Result<Exported, ExportError> {
    let output = job.output.clone();
    // The cleanup below must remove only what this job creates.
    super::refuse_existing(&output.temporary())?;
    let result = allocator::exempt(|| write_all(job));
    if result.is_err() {
        // Best effort: the original error is the one to report.
        drop(match &output {
            Output::Rdb(_) => fs::remove_file(output.temporary()),
            Output::AppendOnly(_) => fs::remove_dir_all(output.temporary()),
        });
    }
    result
}

fn write_all(job: Job) -> Result<Exported, ExportError> {
    let Job {
        snapshot,
        size,
        folder,
        encodings,
        target,
        allows_loss,
        output,
    } = job;
    let (temporary, image) = (output.temporary(), output.image());
    if let Output::AppendOnly(_) = output {
        fs::create_dir(&temporary).map_err(failed("create", &temporary))?;
    }
    let file = File::create_new(&image).map_err(failed("create", &image))?;
    let mut converter = Converter::new(&file, target).map_err(failed("write", &image))?;
    let is_base = matches!(output, Output::AppendOnly(_));
    write_head(&mut converter.writer, is_base).map_err(failed("write", &image))?;
    let mut written = converter.convert(snapshot, size, &encodings, &image)?;
    if written.losses.count() > 0 && !allows_loss {
        return Err(ExportError::Loss(written.losses.in_one_line()));
    }
    file.sync_all().map_err(failed("sync", &image))?;
    written.bytes = file.metadata().map_err(failed("stat", &image))?.len();
    for kind in Kind::all().filter(|kind| !kind.takes(Route::Export)) {
        let count = written.state.of_kind(kind).count();
        written.losses.add_items(kind.name(), count as u64);
    }
    verify(&image, &encodings, &written).map_err(|source| ExportError::Unverified {
        path: image.clone(),
        source,
    })?;
    volumes::copy_beside(&image, &folder).map_err(failed("copy the volumes for", output.path()))?;
    if let Output::AppendOnly(_) = output {
        write_manifest(&temporary).map_err(failed("write", &temporary))?;
    }
    let path = output.path();
    // Check again, because the export may have taken minutes.
    super::refuse_existing(path)?;
    fs::rename(&temporary, path).map_err(failed("rename", &temporary))?;
    sync_directory(directory_of(path)).map_err(failed("sync the directory of", path))?;
    tracing::debug!(?target, "export finished");
    Ok(Exported {
        path: path.to_owned(),
        index: written.index,
        keys_count: written.keys_count,
        bytes: written.bytes,
        losses: written.losses,
    })
}

/// Converts the snapshot at `path` for a Redis replica. The result is an unnamed file in the same
/// directory, so it needs no cleanup. The replica verifies its checksum.
///
/// # Errors
/// The snapshot cannot be read, or the file cannot be written.
pub(crate) fn for_replica(
    path: &Path,
    encodings: &Encodings,
    target: ExportTarget,
    missing: MissingModules,
) -> Result<(File, Losses), ExportError> {
    to_unnamed_file(path, encodings, target, missing, Route::Export)
}

/// Like [`for_replica`], and keeps the users and all other state that a recovery needs.
///
/// # Errors
/// The snapshot cannot be read, or the file cannot be written.
pub(crate) fn for_backup(
    path: &Path,
    encodings: &Encodings,
    target: ExportTarget,
) -> Result<File, ExportError> {
    let missing = MissingModules::default();
    Ok(to_unnamed_file(path, encodings, target, missing, Route::Recovery)?.0)
}

fn to_unnamed_file(
    path: &Path,
    encodings: &Encodings,
    target: ExportTarget,
    missing: MissingModules,
    route: Route,
) -> Result<(File, Losses), ExportError> {
    let snapshot = File::open(path).map_err(failed("open", path))?;
    let size = snapshot.metadata().map_err(failed("stat", path))?.len();
    let dir = path.parent().unwrap_or(Path::new("."));
    let file = tempfile::tempfile_in(dir).map_err(failed("create a file in", dir))?;
    let mut converter = Converter::new(&file, target).map_err(failed("write", dir))?;
    (converter.route, converter.missing) = (route, missing);
    write_head(&mut converter.writer, false).map_err(failed("write", dir))?;
    let written = allocator::exempt(|| converter.convert(snapshot, size, encodings, dir))?;
    Ok((file, written.losses))
}

fn write_manifest(folder: &Path) -> io::Result<()> {
    let file = |name: &str| ManifestFile {
        name: name.as_bytes().to_vec(),
        sequence: 1,
        ..ManifestFile::default()
    };
    let manifest = Manifest {
        base: Some(file(BASE)),
        incremental: vec![file(INCREMENTAL)],
        ..Manifest::default()
    };
    Staged::write(&folder.join(INCREMENTAL), b"")?;
    durable::create(&folder.join(MANIFEST), &manifest.to_bytes())
}

/// A summary of the RDB file's contents.
#[derive(Debug, Default)]
struct Written {
    index: u64,
    keys_count: u64,
    digest: Digest,
    bytes: u64,
    /// The keys that the target cannot store whole.
    losses: Losses,
    /// What the snapshot has besides keys.
    state: Entries,
}

/// Writes keys in the target's format.
struct Converter<'a> {
    writer: RdbWriter<&'a File>,
    target: ExportTarget,
    missing: MissingModules,
    /// Selects the state other than keys.
    route: Route,
    database: Option<u64>,
    written: Written,
}

impl<'a> Converter<'a> {
    fn new(file: &'a File, target: ExportTarget) -> io::Result<Self> {
        Ok(Self {
            writer: RdbWriter::for_version(file, Compression::Lzf, file_version(target))?,
            target,
            missing: MissingModules::default(),
            route: Route::Export,
            database: None,
            written: Written::default(),
        })
    }

    /// Writes the rest of the file. Errors call it `path`.
    fn convert(
        mut self,
        snapshot: File,
        size: u64,
        encodings: &Encodings,
        path: &Path,
    ) -> Result<Written, ExportError> {
        let write = || failed("write", path);
        let mut decoder = Decoder::new(snapshot, size, encodings)?;
        while let Some(prefix) = decoder.next_key_in_wall_time()? {
            let (database, record) = decoder.key();
            if decoder.head().is_staging && database == u64::from(STAGING.0) {
                decoder.read_parts(&mut |_: Part<'_>| Ok(()))?;
            } else if record.is_unpacked_collection() {
                self.copy(&mut decoder, prefix, encodings, path)?;
            } else {
                let value = decoder.read_value(prefix)?;
                let written = self.key(database, decoder.key().1, value);
                written.map_err(|error| write()(error))?;
            }
        }
        let read = decoder.end_file(size)?;
        for field in &read.aux.state {
            // Redis skips the mode, and an import of the file needs it.
            let name = field.kind().field().as_bytes();
            let has_mode = field.kind() == Kind::LeaderSettings
                && SettingStore::compatibility_in(name, field.value()).is_some();
            if field.kind().takes(self.route) || has_mode {
                field.write(&mut self.writer).map_err(write())?;
            }
        }
        self.writer.finish().map_err(write())?;
        Ok(Written {
            index: read.position.position.index,
            state: Entries::in_fields(&read.aux.state),
            ..self.written
        })
    }

    /// Writes the decoder's last key without building its value.
    fn copy(
        &mut self,
        decoder: &mut Decoder<File>,
        mut prefix: KeyPrefix,
        encodings: &Encodings,
        path: &Path,
    ) -> Result<(), ExportError> {
        let (database, record) = decoder.key();
        let (record, needed) = (record.clone(), prefix.stream_layout());
        let layout = needed.min(stream_layout_max(self.target));
        if needed == StreamLayout::Four && layout < needed {
            self.written.losses.add(Beyond::StreamState, &record.key);
        }
        let mut deadlines = prefix.split_off_deadlines();
        let beyond = match record.is_unpacked_set() {
            true => Beyond::MemberDeadlines,
            false => Beyond::FieldDeadlines,
        };
        if !deadlines.is_empty() && !keeps(self.target, beyond) {
            self.written.losses.add(beyond, &record.key);
            deadlines = ArrivingDeadlines::default();
        }
        let dialect = match self.target {
            ExportTarget::Valkey9 => Dialect::Valkey,
            _ => Dialect::Redis,
        };
        let write = |error| failed("write", path)(error);
        let writer = self.begin_key(database, &record).map_err(write)?;
        let mut copier = ValueCopier::new(writer, prefix, layout, encodings)
            .with_deadlines(&deadlines, dialect)
            .ok_or_else(|| no_value(&record))?;
        decoder.read_parts(&mut copier)?;
        let digest = copier.finish().map_err(write)?;
        self.written
            .add(database, &record, digest.ok_or_else(|| no_value(&record))?);
        Ok(())
    }

    fn key(&mut self, database: u64, record: &KeyRecord, mut value: Value) -> io::Result<()> {
        let (target, beyond) = (self.target, saved::beyond_stock(value.as_ref()));
        if let Some(beyond) = beyond.filter(|it| !keeps(target, *it) || self.missing.has(*it)) {
            self.written.losses.add(beyond, &record.key);
            match value.as_expiring() {
                Some(elements) => elements.forget_deadlines(),
                None => return Ok(()),
            }
        }
        let writer = self.begin_key(database, record)?;
        match target {
            ExportTarget::Valkey9 => saved::write_value_for_valkey(value.as_ref(), writer)?,
            _ => saved::write_value_for_redis(&record.key, value.as_ref(), writer)?,
        }
        self.written
            .add(database, record, Digests::of_value(value.as_ref()).streamed);
        Ok(())
    }

    fn begin_key<'w>(
        &'w mut self,
        database: u64,
        record: &'w KeyRecord,
    ) -> io::Result<ValueWriter<'w, &'a File>> {
        if self.database != Some(database) {
            self.database = Some(database);
            self.writer.select_db(database)?;
        }
        let mut attributes = record.attributes();
        if attributes.is_blessed && !keeps(self.target, Beyond::Blessing) {
            self.written.losses.add(Beyond::Blessing, &record.key);
            attributes.is_blessed = false;
        }
        self.writer.key(&record.key, attributes)
    }
}

impl Written {
    fn add(&mut self, database: u64, record: &KeyRecord, value: Digest) {
        self.digest = self.digest.plus(key_digest(database, record, value));
        self.keys_count += 1;
    }
}

/// Reads the file back and compares it with what was written.
fn verify(path: &Path, encodings: &Encodings, expected: &Written) -> Result<(), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut reader = RdbReader::new(file, Some(size))?;
    let mut found = Written::default();
    let mut database = 0;
    while let Some(record) = reader.next_record()? {
        match record {
            Record::SelectDb(number) => database = number,
            Record::Key(record) => {
                let mut digest = StreamedDigest::new(encodings);
                let content = reader.read_value(&mut digest)?;
                let value = digest.finish().filter(|_| content == Content::Some);
                found.add(database, &record, value.ok_or_else(|| no_value(&record))?);
            }
            _ => {}
        }
    }
    if reader.checksum() != Some(Checksum::Verified) {
        return Err(InstallError::NoChecksum);
    }
    if found.keys_count != expected.keys_count {
        return Err(InstallError::Count {
            expected: expected.keys_count,
            found: found.keys_count,
        });
    }
    if found.digest != expected.digest {
        return Err(InstallError::Differs {
            expected: expected.digest.to_string(),
            found: found.digest.to_string(),
        });
    }
    Ok(())
}
