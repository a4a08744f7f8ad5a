//! The files of a Redis or Valkey server, read on a thread of their own: an RDB file, an append-only
//! file with or without a preamble, or a directory with a manifest.
//!
//! What always holds: nothing is passed over silently but what has no meaning for the data; a
//! transaction is handed over as a whole; only the very last file may end torn.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::saved::{self, ArrivingDeadlines, FIELD_DEADLINES, ValueBuilder};
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::FormatError;
use holdfast_formats::aof::{self, AofReader, AofStart, AofStep, AofTail, ManifestError};
use holdfast_formats::rdb::{Compression, Content, DumpWriter, KeyRecord, RdbReader, Record};
use thiserror::Error;
use tokio::sync::mpsc::Sender;
use tracing::{info, warn};

use super::files::files_of;
use super::modules::{Absent, Arriving, KEY_METADATA, tell_skipped};
use crate::node::core::Core;
use crate::node::transfers::jobs::Counts;
use crate::storage::snapshot::aux_fields::{SCRIPT_FIELD, USER_FIELD, split_user};

/// Items are handed over in batches of about this size.
const BATCH_BYTES: usize = 256 << 10;
/// What an item costs beside its bytes.
const ITEM_BYTES: usize = size_of::<Item>();

/// What is to be read, and how.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) path: PathBuf,
    pub(super) encodings: Encodings,
    pub(super) databases_count: u32,
    /// Keys whose time had come by then are dropped, if no commands follow them.
    pub(super) now_ms: i64,
    /// Whether commands may be among it.
    pub(super) commands: Commands,
    /// What becomes of values of modules that are not here.
    pub(super) absent: Absent,
}

impl Settings {
    /// For this node, now.
    pub(super) fn new(core: &Core, path: &Path, commands: Commands) -> Self {
        Self {
            path: path.to_owned(),
            encodings: core.shard.keyspace().encodings,
            databases_count: core.shard.keyspace().databases_count(),
            now_ms: core.shard.keyspace().now_ms(),
            commands,
            absent: match core.config.transfers.skips_modules {
                true => Absent::Skipped,
                false => Absent::Refused,
            },
        }
    }
}

/// Whether files may hold commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Commands {
    /// They are executed.
    Executed,
    /// They end the import: on top of other data they would do something else than they did.
    Refused,
}

/// Something to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A library of functions.
    Library(Vec<u8>),
    /// A loaded script.
    Script(Vec<u8>),
    /// A user and its rules.
    User(Vec<u8>, Vec<u8>),
    /// A key of an image.
    Key {
        /// Its database.
        database: u32,
        /// Its name.
        key: Vec<u8>,
        /// Its value, as DUMP gives it.
        payload: Vec<u8>,
        /// When it expires.
        expires_at_ms: Option<i64>,
        /// When its first field expires.
        field_expires_at_ms: Option<i64>,
        /// For how many seconds nobody had used it, if the file says that.
        idle_seconds: Option<u64>,
        /// How often it was used, if the file says that.
        frequency: Option<u8>,
        /// Its digest.
        digest: Digest,
    },
    /// A command of an append-only file.
    Command {
        /// The database in which it runs.
        database: u32,
        /// Its words.
        arguments: Vec<Vec<u8>>,
    },
}

/// Why the files cannot be read.
#[derive(Debug, Error)]
pub enum SourceError {
    /// The operating system refused, or a file is missing.
    #[error("cannot read {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// There is nothing to import.
    #[error("{} holds neither a manifest, nor appendonly.aof, nor dump.rdb", .0.display())]
    Nothing(PathBuf),
    /// An append-only file, and an image that is much newer.
    #[error("{} was written {later_seconds} s after {}: name the one that counts, `dump.rdb` or the append-only file (its manifest)", dump.display(), files.display())]
    TwoAges {
        /// The image.
        dump: PathBuf,
        /// The last of the append-only files.
        files: PathBuf,
        /// How much newer the image is.
        later_seconds: u64,
    },
    /// A file is damaged, or holds a value that this version does not keep.
    #[error("{}: {source}; look at it with `holdfast-doctor check {}`", path.display(), path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// Where and what.
        source: FormatError,
    },
    /// A manifest is damaged.
    #[error("{}: {source}", path.display())]
    Manifest {
        /// The file.
        path: PathBuf,
        /// Where and what.
        source: ManifestError,
    },
    /// It holds something that this version does not keep.
    #[error("{}: byte {at}: {what}, which this version does not keep", path.display())]
    NotKept {
        /// The file.
        path: PathBuf,
        /// Where.
        at: u64,
        /// What.
        what: &'static str,
    },
    /// It has a database that does not exist here.
    #[error("{} has keys in database {database}: set `databases` higher", path.display())]
    Database {
        /// The file.
        path: PathBuf,
        /// The database.
        database: u64,
    },
    /// It has commands.
    #[error("{} holds commands, which can only be executed on an empty keyspace, or after FLUSH", .0.display())]
    HasCommands(PathBuf),
    /// A file that is not the last one ends in the middle.
    #[error("{} ends inside a command or a transaction, and another file follows it", .0.display())]
    Torn(PathBuf),
    /// Nobody takes what is read.
    #[error("the node stopped")]
    Stopped,
    /// The thread that reads came to a bad end.
    #[error("the thread that reads the files died")]
    Died,
}

/// Whether a file may end in the middle, as after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Last,
    Before,
}

/// Reads all that the path holds and hands it over in order.
///
/// # Errors
/// At the first thing that is not as it must be.
pub(super) fn read(
    settings: &Settings,
    batches: &Sender<Vec<Item>>,
) -> Result<Counts, SourceError> {
    let files = files_of(&settings.path)?;
    if settings.commands == Commands::Refused {
        files.iter().try_for_each(|path| refuse_commands(path))?;
    }
    let mut reading = Reading {
        settings,
        batches,
        batch: Vec::new(),
        batch_bytes: 0,
        counts: Counts::default(),
    };
    let count = files.len();
    for (number, path) in files.iter().enumerate() {
        info!(path = %path.display(), "reading");
        let position = if number + 1 == count {
            Position::Last
        } else {
            Position::Before
        };
        reading.file(path, position)?;
    }
    reading.hand_over()?;
    Ok(reading.counts)
}

/// Looks whether a file begins with a command. What follows an image is found when it is read.
fn refuse_commands(path: &Path) -> Result<(), SourceError> {
    let file = File::open(path).map_err(failed(path))?;
    let mut first = Vec::new();
    file.take(1).read_to_end(&mut first).map_err(failed(path))?;
    match first.first() {
        Some(b'*' | b'#') => Err(SourceError::HasCommands(path.to_owned())),
        _ => Ok(()),
    }
}

pub(super) fn failed(path: &Path) -> impl Fn(io::Error) -> SourceError {
    let path = path.to_owned();
    move |source| SourceError::Io {
        path: path.clone(),
        source,
    }
}

/// The way from the files to the core.
struct Reading<'s> {
    settings: &'s Settings,
    batches: &'s Sender<Vec<Item>>,
    batch: Vec<Item>,
    batch_bytes: usize,
    counts: Counts,
}

impl Reading<'_> {
    fn give(&mut self, item: Item) -> Result<(), SourceError> {
        let bytes = match &item {
            Item::Key { key, payload, .. } => key.len() + payload.len(),
            Item::Command { arguments, .. } => arguments.iter().map(Vec::len).sum(),
            Item::Library(text) | Item::Script(text) => text.len(),
            Item::User(name, rules) => name.len() + rules.len(),
        };
        self.batch_bytes += bytes + ITEM_BYTES;
        self.batch.push(item);
        if self.batch_bytes >= BATCH_BYTES {
            self.hand_over()?;
        }
        Ok(())
    }

    fn hand_over(&mut self) -> Result<(), SourceError> {
        self.batch_bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        self.batches
            .blocking_send(batch)
            .map_err(|_| SourceError::Stopped)
    }

    fn file(&mut self, path: &Path, position: Position) -> Result<(), SourceError> {
        let stream = File::open(path).map_err(failed(path))?;
        let size = stream.metadata().map_err(failed(path))?.len();
        if size == 0 {
            warn!(path = %path.display(), "the file is empty");
        }
        let format = |source| SourceError::Format {
            path: path.to_owned(),
            source,
        };
        let mut commands = match aof::open(stream, Some(size)).map_err(format)? {
            AofStart::Commands(commands) => commands,
            AofStart::Preamble(mut image) => {
                self.image(path, &mut image)?;
                if image.position() == size {
                    return Ok(());
                }
                AofReader::after_preamble(image)
            }
        };
        self.commands(path, &mut commands, position)
    }

    fn database(&self, path: &Path, database: u64) -> Result<u32, SourceError> {
        let index = u32::try_from(database).ok();
        index
            .filter(|&index| index < self.settings.databases_count)
            .ok_or_else(|| SourceError::Database {
                path: path.to_owned(),
                database,
            })
    }

    fn image(&mut self, path: &Path, image: &mut RdbReader<File>) -> Result<(), SourceError> {
        let format = |source| SourceError::Format {
            path: path.to_owned(),
            source,
        };
        let mut database = 0;
        let mut deadlines = ArrivingDeadlines::default();
        let mut now_ms = self.settings.now_ms;
        loop {
            let at = image.position();
            let not_kept = |what| SourceError::NotKept {
                path: path.to_owned(),
                at,
                what,
            };
            match image.next_record().map_err(format)? {
                None => return Ok(()),
                Some(Record::SelectDb(number)) => database = number,
                Some(Record::Key(record)) => {
                    let mut arriving = Arriving {
                        builder: ValueBuilder::new(&self.settings.encodings),
                        absent: self.settings.absent,
                        skipped: None,
                    };
                    let content = image.read_value(&mut arriving).map_err(format)?;
                    let has_metadata = !record.metadata.is_empty();
                    if has_metadata && self.settings.absent == Absent::Refused {
                        return Err(not_kept(KEY_METADATA));
                    }
                    let metadata = has_metadata.then_some(KEY_METADATA);
                    if let Some(what) = arriving.skipped.or(metadata) {
                        self.counts.skipped += 1;
                        tell_skipped(self.counts.skipped, &record.key, what);
                    }
                    if arriving.skipped.is_none() && content == Content::Some {
                        let database = self.database(path, database)?;
                        let value = arriving.builder.finish();
                        let mut value = value.ok_or_else(|| not_kept("a value"))?;
                        let given = deadlines.give(&mut value, self.settings.encodings.seed);
                        given.map_err(|refused| not_kept(refused.0))?;
                        self.key(database, record, value, now_ms)?;
                    }
                }
                Some(Record::Aux { name, value }) if name == FIELD_DEADLINES => {
                    deadlines.take(value);
                }
                // Commands may follow that give a key another deadline: none has come yet.
                Some(Record::Aux { name, value })
                    if [&b"aof-base"[..], b"aof-preamble"].contains(&&name[..])
                        && value != b"0" =>
                {
                    now_ms = 0;
                }
                Some(Record::Function(code)) => self.give(Item::Library(code))?,
                Some(Record::Aux { name, value }) if name == USER_FIELD => {
                    let (name, rules) =
                        split_user(&value).ok_or_else(|| not_kept("a user without rules"))?;
                    self.give(Item::User(name.to_vec(), rules.to_vec()))?;
                }
                Some(Record::Aux { name, value }) => self.field(&name, value)?,
                Some(Record::NotKept(what)) => return Err(not_kept(what)),
                Some(
                    Record::ResizeDb { .. } | Record::SlotInfo { .. } | Record::ModuleAux { .. },
                ) => {}
            }
        }
    }

    /// An auxiliary field that says nothing of keys. Most say nothing of the data at all.
    fn field(&mut self, name: &[u8], value: Vec<u8>) -> Result<(), SourceError> {
        if name == SCRIPT_FIELD {
            self.give(Item::Script(value))?;
        } else if name == b"repl-stream-db" {
            self.counts.stream_database = holdfast_formats::parse_i64(&value).unwrap_or(0);
        }
        Ok(())
    }

    fn key(
        &mut self,
        database: u32,
        record: KeyRecord,
        mut value: Value,
        now_ms: i64,
    ) -> Result<(), SourceError> {
        let expires_at_ms = record.expires_at_ms;
        let is_left_empty = match &mut value {
            Value::Hash(hash) => {
                hash.take_due(now_ms, usize::MAX);
                hash.as_ref().is_empty()
            }
            _ => false,
        };
        if is_left_empty || expires_at_ms.is_some_and(|at| at <= now_ms) {
            self.counts.expired += 1;
            return Ok(());
        }
        let of_value = digest::of_value(value.as_ref());
        let index = DatabaseIndex(database);
        let of_key = digest::of_key(index, &record.key, expires_at_ms, of_value);
        self.counts.digest = self.counts.digest.plus(of_key);
        self.counts.keys += 1;
        let mut writer = DumpWriter::new(Compression::None);
        saved::write_value(value.as_ref(), writer.value()).expect("memory takes every write");
        let field_expires_at_ms = match &value {
            Value::Hash(hash) => hash.as_ref().first_deadline(),
            _ => None,
        };
        self.give(Item::Key {
            database,
            key: record.key,
            payload: writer.finish(),
            expires_at_ms,
            field_expires_at_ms,
            idle_seconds: record.idle_seconds,
            frequency: record.frequency,
            digest: of_key,
        })
    }

    fn commands(
        &mut self,
        path: &Path,
        commands: &mut AofReader<File>,
        position: Position,
    ) -> Result<(), SourceError> {
        let mut database = 0;
        // The commands of a transaction whose end has not come.
        let mut transaction: Option<Vec<Item>> = None;
        loop {
            let step = commands.next_step().map_err(|source| SourceError::Format {
                path: path.to_owned(),
                source,
            })?;
            match step {
                AofStep::Timestamp(_) | AofStep::Annotation => {}
                AofStep::End(AofTail::Clean) => return Ok(()),
                AofStep::End(AofTail::Torn) if position == Position::Last => {
                    let whole = commands.valid_through();
                    warn!(path = %path.display(), whole, "the file ends in the middle; what is whole was read");
                    return Ok(());
                }
                AofStep::End(AofTail::Torn) => return Err(SourceError::Torn(path.to_owned())),
                AofStep::Command => {
                    let arguments: Vec<Vec<u8>> =
                        commands.arguments().map(<[u8]>::to_vec).collect();
                    let name = arguments.first().map(|name| name.to_ascii_lowercase());
                    match name.as_deref() {
                        None => {}
                        Some(b"select") => database = self.selected(path, arguments.get(1))?,
                        Some(b"multi") => transaction = Some(Vec::new()),
                        Some(b"exec") => {
                            for item in transaction.take().unwrap_or_default() {
                                self.give(item)?;
                            }
                        }
                        Some(_) if self.settings.commands == Commands::Refused => {
                            return Err(SourceError::HasCommands(path.to_owned()));
                        }
                        Some(_) => {
                            self.counts.commands += 1;
                            let item = Item::Command {
                                database,
                                arguments,
                            };
                            match &mut transaction {
                                Some(items) => items.push(item),
                                None => self.give(item)?,
                            }
                        }
                    }
                }
            }
        }
    }

    fn selected(&self, path: &Path, number: Option<&Vec<u8>>) -> Result<u32, SourceError> {
        let number = number.and_then(|text| holdfast_formats::parse_i64(text));
        let number = number.and_then(|number| u64::try_from(number).ok());
        self.database(path, number.unwrap_or(u64::MAX))
    }
}
