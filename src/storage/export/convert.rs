//! Writes a snapshot once more, in the form of another server, on a thread of its own.
//!
//! What always holds: one value at a time is in memory; the output is written under another name, synced,
//! and read back, and what is there must be what was meant, by number and digest.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use holdfast_config::ExportTarget;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::saved::{self, Beyond, ValueBuilder};
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::aof::{Manifest, ManifestFile};
use holdfast_formats::rdb::{
    Checksum, Compression, Content, KeyAttributes, KeyRecord, RdbReader, RdbWriter, Record,
};

use super::losses::{Losses, file_version, keeps};
use super::{ExportError, Exported};
use crate::storage::snapshot::{InstallError, reader, write_head};

/// The names that Redis gives by default.
const BASE: &str = "appendonly.aof.1.base.rdb";
const INCREMENTAL: &str = "appendonly.aof.1.incr.aof";
const MANIFEST: &str = "appendonly.aof.manifest";

/// What is to be written.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) snapshot: File,
    pub(crate) size: u64,
    pub(crate) encodings: Encodings,
    pub(crate) target: ExportTarget,
    pub(crate) output: Output,
}

/// Where to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// One file.
    Rdb(PathBuf),
    /// A directory with an image as its base, an empty file of commands, and a manifest.
    AppendOnly(PathBuf),
}

impl Output {
    /// What the name asks for.
    pub(crate) fn at(path: &Path) -> Self {
        let path = path.to_owned();
        match path.extension() {
            Some(ending) if ending.eq_ignore_ascii_case("rdb") => Self::Rdb(path),
            _ => Self::AppendOnly(path),
        }
    }

    fn path(&self) -> &Path {
        match self {
            Self::Rdb(path) | Self::AppendOnly(path) => path,
        }
    }

    /// The name before it is whole.
    fn unfinished(&self) -> PathBuf {
        let mut name = self.path().as_os_str().to_owned();
        name.push(".tmp");
        name.into()
    }

    /// The image, before the output has its name.
    fn image(&self) -> PathBuf {
        match self {
            Self::Rdb(_) => self.unfinished(),
            Self::AppendOnly(_) => self.unfinished().join(BASE),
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

/// Runs a job to its end.
///
/// # Errors
/// See [`ExportError`]; what was written is removed then.
pub(crate) fn run(job: Job) -> Result<Exported, ExportError> {
    let output = job.output.clone();
    // The cleanup below must remove only what this job creates.
    super::refuse_existing(&output.unfinished())?;
    let result = write_all(job);
    if result.is_err() {
        // Best effort: the error that is told is the one that matters.
        drop(match &output {
            Output::Rdb(_) => fs::remove_file(output.unfinished()),
            Output::AppendOnly(_) => fs::remove_dir_all(output.unfinished()),
        });
    }
    result
}

fn write_all(job: Job) -> Result<Exported, ExportError> {
    let (output, target) = (job.output.clone(), job.target);
    let (unfinished, image) = (output.unfinished(), output.image());
    if let Output::AppendOnly(_) = output {
        fs::create_dir(&unfinished).map_err(failed("create", &unfinished))?;
    }
    let encodings = job.encodings;
    let written = write_image(job, &image)?;
    verify(&image, &encodings, &written).map_err(|source| ExportError::Unverified {
        path: image.clone(),
        source,
    })?;
    if let Output::AppendOnly(_) = output {
        write_manifest(&unfinished).map_err(failed("write", &unfinished))?;
    }
    let path = output.path();
    // Looked at once more: this may have taken minutes.
    super::refuse_existing(path)?;
    fs::rename(&unfinished, path).map_err(failed("rename", &unfinished))?;
    sync_folder_of(path).map_err(failed("sync the directory of", path))?;
    tracing::debug!(?target, "an export has its name");
    Ok(Exported {
        path: path.to_owned(),
        index: written.index,
        keys_count: written.keys_count,
        bytes: written.bytes,
        losses: written.losses,
    })
}

fn sync_folder_of(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|parent| *parent != Path::new(""));
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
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
    File::create(folder.join(INCREMENTAL))?.sync_all()?;
    let path = folder.join(MANIFEST);
    fs::write(&path, manifest.to_bytes())?;
    File::open(&path)?.sync_all()?;
    File::open(folder)?.sync_all()
}

/// What an image holds.
#[derive(Debug, Default)]
struct Written {
    index: u64,
    keys_count: u64,
    digest: Digest,
    bytes: u64,
    losses: Losses,
}

fn write_image(job: Job, path: &Path) -> Result<Written, ExportError> {
    let write = || failed("write", path);
    let file = File::create_new(path).map_err(failed("create", path))?;
    let version = file_version(job.target);
    let mut writer = RdbWriter::for_version(file, Compression::Lzf, version).map_err(write())?;
    let is_base = matches!(job.output, Output::AppendOnly(_));
    write_head(&mut writer, is_base).map_err(write())?;
    let mut image = Image {
        writer,
        target: job.target,
        database: None,
        written: Written::default(),
        error: None,
    };
    let read = reader::read_all(
        job.snapshot,
        job.size,
        &job.encodings,
        |database, record, value, _| {
            let result = image.key(database, record, value);
            result.map_err(|error| {
                let told = io::Error::from(error.kind());
                image.error = Some(error);
                InstallError::Io(told)
            })
        },
    );
    if let Some(error) = image.error.take() {
        return Err(write()(error));
    }
    let read = read?;
    let Image {
        mut writer,
        mut written,
        ..
    } = image;
    for library in read.beside.scripts.libraries() {
        writer.function(&library.code).map_err(write())?;
    }
    let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    let scripts = count(read.beside.scripts.scripts().count());
    written.losses.add_beside("loaded scripts", scripts);
    let users = count(read.beside.users.iter().count());
    written.losses.add_beside("ACL users", users);
    written.index = read.place.position.index;
    let file = writer.finish().map_err(write())?;
    file.sync_all().map_err(failed("sync", path))?;
    written.bytes = file.metadata().map_err(failed("measure", path))?.len();
    Ok(written)
}

/// An image that is being written.
struct Image {
    writer: RdbWriter<File>,
    target: ExportTarget,
    database: Option<u64>,
    written: Written,
    error: Option<io::Error>,
}

impl Image {
    fn key(&mut self, database: u64, record: &KeyRecord, mut value: Value) -> io::Result<()> {
        let beyond = saved::beyond_stock(value.as_ref());
        if let Some(beyond) = beyond.filter(|beyond| !keeps(self.target, *beyond)) {
            self.written.losses.add(beyond, &record.key);
            match (beyond, &mut value) {
                (Beyond::FieldDeadlines, Value::Hash(hash)) => {
                    hash.forget_deadlines();
                }
                _ => return Ok(()),
            }
        }
        if self.database != Some(database) {
            self.database = Some(database);
            self.writer.select_db(database)?;
        }
        let attributes = KeyAttributes {
            expires_at_ms: record.expires_at_ms,
            idle_seconds: record.idle_seconds,
            frequency: record.frequency,
        };
        let writer = self.writer.key(&record.key, attributes)?;
        saved::write_value_for_redis(&record.key, value.as_ref(), writer)?;
        self.written.add(database, record, &value);
        Ok(())
    }
}

impl Written {
    fn add(&mut self, database: u64, record: &KeyRecord, value: &Value) {
        let database = DatabaseIndex(u32::try_from(database).unwrap_or(u32::MAX));
        let value = digest::of_value(value.as_ref());
        let key = digest::of_key(database, &record.key, record.expires_at_ms, value);
        self.digest = self.digest.plus(key);
        self.keys_count += 1;
    }
}

/// Reads the image back.
fn verify(path: &Path, encodings: &Encodings, meant: &Written) -> Result<(), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut reader = RdbReader::new(file, Some(size))?;
    let mut found = Written::default();
    let mut database = 0;
    while let Some(record) = reader.next_record()? {
        match record {
            Record::SelectDb(number) => database = number,
            Record::Key(record) => {
                let mut builder = ValueBuilder::new(encodings);
                let content = reader.read_value(&mut builder)?;
                let value = builder.finish().filter(|_| content == Content::Some);
                let name = || InstallError::NoValue(String::from_utf8_lossy(&record.key).into());
                found.add(database, &record, &value.ok_or_else(name)?);
            }
            _ => {}
        }
    }
    if reader.checksum() != Some(Checksum::Verified) {
        return Err(InstallError::NoChecksum);
    }
    if found.keys_count != meant.keys_count {
        return Err(InstallError::Count {
            expected: meant.keys_count,
            found: found.keys_count,
        });
    }
    if found.digest != meant.digest {
        return Err(InstallError::Differs {
            expected: meant.digest.to_string(),
            found: found.digest.to_string(),
        });
    }
    Ok(())
}
