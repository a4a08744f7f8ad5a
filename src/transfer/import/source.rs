//! Reads the files of a Redis or Valkey server on a separate thread, and sends their contents to
//! the command thread in batches. The input is an RDB file, an append-only file with or without an
//! RDB preamble, or a directory with a manifest.
//!
//! Only records that do not affect the data are skipped silently. A transaction is sent only if it
//! is complete, and only the last file may be truncated.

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
use super::modules::{KEY_METADATA, ModuleFilter, ModulePolicy, log_skipped};
use crate::node::core::Core;
use crate::node::transfers::jobs::Counts;
use crate::storage::snapshot::aux_fields::{SCRIPT_FIELD, USER_FIELD, split_user};

/// The approximate size of a batch of items.
const BATCH_BYTES: usize = 256 << 10;
/// The memory overhead of an item.
const ITEM_BYTES: usize = size_of::<Item>();

/// What to read, and how.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) path: PathBuf,
    pub(super) encodings: Encodings,
    pub(super) databases_count: u32,
    /// Keys that have expired by this time are dropped, unless commands may follow them.
    pub(super) now_ms: i64,
    pub(super) commands: Commands,
    pub(super) modules: ModulePolicy,
}

impl Settings {
    /// The settings for this node at the current time.
    pub(super) fn new(core: &Core, path: &Path, commands: Commands) -> Self {
        Self {
            path: path.to_owned(),
            encodings: core.shard.keyspace().encodings,
            databases_count: core.shard.keyspace().databases_count(),
            now_ms: core.shard.keyspace().now_ms(),
            commands,
            modules: match core.config.transfers.skips_modules {
                true => ModulePolicy::Skipped,
                false => ModulePolicy::Refused,
            },
        }
    }
}

/// What to do with the commands of an append-only file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Commands {
    /// Execute them.
    Executed,
    /// Fail the import: on top of other data, they could have different results.
    Refused,
}

/// Something to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A function library.
    Library(Vec<u8>),
    /// A loaded script.
    Script(Vec<u8>),
    /// A user and its rules.
    User(Vec<u8>, Vec<u8>),
    /// A key from RDB data.
    Key {
        /// Its database.
        database: u32,
        /// Its name.
        key: Vec<u8>,
        /// Its value in the format of DUMP.
        payload: Vec<u8>,
        /// When it expires.
        expires_at_ms: Option<i64>,
        /// When its first field expires.
        field_expires_at_ms: Option<i64>,
        /// Its LRU idle time, if the file has one.
        idle_seconds: Option<u64>,
        /// Its LFU counter, if the file has one.
        frequency: Option<u8>,
        /// Its digest.
        digest: Digest,
    },
    /// A command of an append-only file.
    Command {
        /// The database in which it runs.
        database: u32,
        /// Its name and arguments.
        arguments: Vec<Vec<u8>>,
    },
}

/// Why the files cannot be read.
#[derive(Debug, Error)]
pub enum SourceError {
    /// A file is missing or cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// There is nothing to import.
    #[error("{} contains no manifest, appendonly.aof or dump.rdb", .0.display())]
    Nothing(PathBuf),
    /// A directory has an append-only file and a much newer `dump.rdb`.
    #[error("{} was written {later_seconds} s after {}: give the path of the one to import, either `dump.rdb` or the append-only file or its manifest", dump.display(), files.display())]
    TwoAges {
        /// The RDB file.
        dump: PathBuf,
        /// The last of the append-only files.
        files: PathBuf,
        /// How much newer the RDB file is.
        later_seconds: u64,
    },
    /// A file is damaged, or holds an unsupported value.
    #[error("{}: {source}; look at it with `holdfast-doctor check {}`", path.display(), path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// The position and the cause.
        source: FormatError,
    },
    /// A newer version of Holdfast wrote the file.
    #[error("{}: {source}", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format.
        source: holdfast_engine::level::NewerFormat,
    },
    /// A manifest is damaged.
    #[error("{}: {source}", path.display())]
    Manifest {
        /// The file.
        path: PathBuf,
        /// The position and the cause.
        source: ManifestError,
    },
    /// A file holds an unsupported record.
    #[error("{}: byte {at}: {what}, which this version does not support", path.display())]
    NotKept {
        /// The file.
        path: PathBuf,
        /// The byte offset.
        at: u64,
        /// The kind of record.
        what: &'static str,
    },
    /// A file uses a database that this node does not have.
    #[error("{} has keys in database {database}: increase `databases`", path.display())]
    Database {
        /// The file.
        path: PathBuf,
        /// The database.
        database: u64,
    },
    /// A file holds commands, but the import is into existing data.
    #[error("{} contains commands, which can only be imported into an empty keyspace or with FLUSH", .0.display())]
    HasCommands(PathBuf),
    /// A file other than the last is truncated.
    #[error("{} is truncated inside a command or transaction, but is not the last file", .0.display())]
    Torn(PathBuf),
    /// The receiver of the items is gone.
    #[error("the node stopped")]
    Stopped,
    /// The reader thread panicked.
    #[error("the import's reader thread panicked")]
    Died,
}

/// Whether a file is the last one, which a crash may have left truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Last,
    NotLast,
}

/// Reads all files of the source, and sends their items in order.
///
/// # Errors
/// Stops at the first unreadable, damaged or unsupported input.
pub(super) fn read(
    settings: &Settings,
    batches: &Sender<Vec<Item>>,
) -> Result<Counts, SourceError> {
    let files = files_of(&settings.path)?;
    if settings.commands == Commands::Refused {
        files.iter().try_for_each(|path| refuse_commands(path))?;
    }
    let mut reader = Reader {
        settings,
        batches,
        batch: Vec::new(),
        batch_bytes: 0,
        counts: Counts::default(),
    };
    let count = files.len();
    for (number, path) in files.iter().enumerate() {
        info!(path = %path.display(), "reading import file");
        let position = if number + 1 == count {
            Position::Last
        } else {
            Position::NotLast
        };
        reader.read_file(path, position)?;
    }
    reader.send_batch()?;
    Ok(reader.counts)
}

/// Fails early if a file starts with a command. Commands after an RDB preamble are detected when
/// they are reached.
fn refuse_commands(path: &Path) -> Result<(), SourceError> {
    let file = File::open(path).map_err(io_error(path))?;
    let mut first = Vec::new();
    file.take(1)
        .read_to_end(&mut first)
        .map_err(io_error(path))?;
    match first.first() {
        Some(b'*' | b'#') => Err(SourceError::HasCommands(path.to_owned())),
        _ => Ok(()),
    }
}

pub(super) fn io_error(path: &Path) -> impl Fn(io::Error) -> SourceError {
    let path = path.to_owned();
    move |source| SourceError::Io {
        path: path.clone(),
        source,
    }
}

/// Turns files into batches of items.
struct Reader<'s> {
    settings: &'s Settings,
    batches: &'s Sender<Vec<Item>>,
    batch: Vec<Item>,
    batch_bytes: usize,
    counts: Counts,
}

impl Reader<'_> {
    fn push(&mut self, item: Item) -> Result<(), SourceError> {
        let bytes = match &item {
            Item::Key { key, payload, .. } => key.len() + payload.len(),
            Item::Command { arguments, .. } => arguments.iter().map(Vec::len).sum(),
            Item::Library(text) | Item::Script(text) => text.len(),
            Item::User(name, rules) => name.len() + rules.len(),
        };
        self.batch_bytes += bytes + ITEM_BYTES;
        self.batch.push(item);
        if self.batch_bytes >= BATCH_BYTES {
            self.send_batch()?;
        }
        Ok(())
    }

    fn send_batch(&mut self) -> Result<(), SourceError> {
        self.batch_bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        self.batches
            .blocking_send(batch)
            .map_err(|_| SourceError::Stopped)
    }

    fn read_file(&mut self, path: &Path, position: Position) -> Result<(), SourceError> {
        if let Some(source) = crate::storage::newer::of_snapshot(path) {
            let path = path.to_owned();
            return Err(SourceError::Newer { path, source });
        }
        let stream = File::open(path).map_err(io_error(path))?;
        let size = stream.metadata().map_err(io_error(path))?.len();
        if size == 0 {
            warn!(path = %path.display(), "import file is empty");
        }
        let format = |source| SourceError::Format {
            path: path.to_owned(),
            source,
        };
        let mut commands = match aof::open(stream, Some(size)).map_err(format)? {
            AofStart::Commands(commands) => commands,
            AofStart::Preamble(mut rdb) => {
                self.read_rdb(path, &mut rdb)?;
                if rdb.position() == size {
                    return Ok(());
                }
                AofReader::after_preamble(rdb)
            }
        };
        self.read_commands(path, &mut commands, position)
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

    fn read_rdb(&mut self, path: &Path, rdb: &mut RdbReader<File>) -> Result<(), SourceError> {
        let format = |source| SourceError::Format {
            path: path.to_owned(),
            source,
        };
        let mut database = 0;
        let mut deadlines = ArrivingDeadlines::default();
        let mut now_ms = self.settings.now_ms;
        loop {
            let at = rdb.position();
            let unsupported = |what| SourceError::NotKept {
                path: path.to_owned(),
                at,
                what,
            };
            match rdb.next_record().map_err(format)? {
                None => return Ok(()),
                Some(Record::SelectDb(number)) => database = number,
                Some(Record::Key(record)) => {
                    let mut sink = ModuleFilter {
                        builder: ValueBuilder::new(&self.settings.encodings),
                        modules: self.settings.modules,
                        skipped: None,
                    };
                    let content = rdb.read_value(&mut sink).map_err(format)?;
                    let has_metadata = !record.metadata.is_empty();
                    if has_metadata && self.settings.modules == ModulePolicy::Refused {
                        return Err(unsupported(KEY_METADATA));
                    }
                    let metadata = has_metadata.then_some(KEY_METADATA);
                    if let Some(what) = sink.skipped.or(metadata) {
                        self.counts.skipped += 1;
                        log_skipped(self.counts.skipped, &record.key, what);
                    }
                    if sink.skipped.is_none() && content == Content::Some {
                        let database = self.database(path, database)?;
                        let value = sink.builder.finish();
                        let mut value = value.ok_or_else(|| unsupported("a value"))?;
                        let given = deadlines.give(&mut value, self.settings.encodings.seed);
                        given.map_err(|refused| unsupported(refused.0))?;
                        self.add_key(database, record, value, now_ms)?;
                    }
                }
                Some(Record::Aux { name, value }) if name == FIELD_DEADLINES => {
                    deadlines.take(value);
                }
                // Later commands may extend a TTL, so no key counts as expired yet.
                Some(Record::Aux { name, value })
                    if [&b"aof-base"[..], b"aof-preamble"].contains(&&name[..])
                        && value != b"0" =>
                {
                    now_ms = 0;
                }
                Some(Record::Function(code)) => self.push(Item::Library(code))?,
                Some(Record::Aux { name, value }) if name == USER_FIELD => {
                    let (name, rules) =
                        split_user(&value).ok_or_else(|| unsupported("a user without rules"))?;
                    self.push(Item::User(name.to_vec(), rules.to_vec()))?;
                }
                Some(Record::Aux { name, value }) => self.add_aux_field(&name, value)?,
                Some(Record::NotKept(what)) => return Err(unsupported(what)),
                Some(
                    Record::ResizeDb { .. } | Record::SlotInfo { .. } | Record::ModuleAux { .. },
                ) => {}
            }
        }
    }

    /// Handles an auxiliary field that is not about keys. Most such fields can be ignored.
    fn add_aux_field(&mut self, name: &[u8], value: Vec<u8>) -> Result<(), SourceError> {
        if name == SCRIPT_FIELD {
            self.push(Item::Script(value))?;
        } else if name == b"repl-stream-db" {
            self.counts.stream_database = holdfast_formats::parse_i64(&value).unwrap_or(0);
        }
        Ok(())
    }

    fn add_key(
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
        saved::write_value(value.as_ref(), writer.value()).expect("writing to memory cannot fail");
        let field_expires_at_ms = match &value {
            Value::Hash(hash) => hash.as_ref().first_deadline(),
            _ => None,
        };
        self.push(Item::Key {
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

    fn read_commands(
        &mut self,
        path: &Path,
        commands: &mut AofReader<File>,
        position: Position,
    ) -> Result<(), SourceError> {
        let mut database = 0;
        // The commands of a transaction whose EXEC has not been read yet.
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
                    let valid_bytes = commands.valid_through();
                    warn!(path = %path.display(), valid_bytes, "import file is truncated; ignoring its incomplete tail");
                    return Ok(());
                }
                AofStep::End(AofTail::Torn) => return Err(SourceError::Torn(path.to_owned())),
                AofStep::Command => {
                    let arguments: Vec<Vec<u8>> =
                        commands.arguments().map(<[u8]>::to_vec).collect();
                    let name = arguments.first().map(|name| name.to_ascii_lowercase());
                    match name.as_deref() {
                        None => {}
                        Some(b"select") => {
                            database = self.selected_database(path, arguments.get(1))?;
                        }
                        Some(b"multi") => transaction = Some(Vec::new()),
                        Some(b"exec") => {
                            for item in transaction.take().unwrap_or_default() {
                                self.push(item)?;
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
                                None => self.push(item)?,
                            }
                        }
                    }
                }
            }
        }
    }

    fn selected_database(&self, path: &Path, number: Option<&Vec<u8>>) -> Result<u32, SourceError> {
        let number = number.and_then(|text| holdfast_formats::parse_i64(text));
        let number = number.and_then(|number| u64::try_from(number).ok());
        self.database(path, number.unwrap_or(u64::MAX))
    }
}
