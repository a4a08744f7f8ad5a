//! Reads the files of a Redis or Valkey server on a separate thread, and sends their contents to
//! the command thread in batches. The input is an RDB file, an append-only file with or without an
//! RDB preamble, or a directory with a manifest.
//!
//! Only records that do not affect the data are skipped silently. A transaction is sent only if it
//! is complete. Only the last file may be truncated, and that is a loss.

mod keys;
mod ledgers;
mod rdb;

pub(super) use keys::LargeKey;

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use holdfast_engine::changes::Rules;
use holdfast_engine::clock::ClockRecord;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::origin::Origin;
use holdfast_engine::pieces::{Step, Upload};
use holdfast_engine::slots::{SlotMap, SlotMode};
use holdfast_engine::state::{Entries, Route};
use holdfast_engine::values::encodings::Encodings;
use holdfast_files::{
    Decoding, FilesError, Losses, Lossy, Names, NewerServer, OnLoss, Opened, Tail,
    has_commands_after_rdb, has_valid_checksum,
};
use holdfast_formats::FormatError;
use holdfast_formats::aof::{self, AofReader, AofStart, AofStep, AofTail, ManifestError};
use thiserror::Error;
use tokio::sync::mpsc::Sender;
use tracing::{info, warn};

use super::coverage::{self, DumpCoverage};
use super::files::{self, files_of};
use super::modules::{ModulePolicy, Omissions, Unsupported};
use super::volumes::Wanted;
use super::{losses, shards};
use crate::migration::import::item::Item;
use crate::migration::state::primary_link::Slots;
use crate::migration::state::queue::Counts;
use crate::node::core::Core;
use crate::raft_group::clock::leader_wall_ms;

/// The approximate size of a batch of items.
const BATCH_BYTES: usize = 256 << 10;
/// The memory overhead of an item.
const ITEM_BYTES: usize = size_of::<Item>();

/// What to read, and how.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) path: PathBuf,
    pub(super) names: Names,
    /// This node's data directory.
    pub(super) own_dir: PathBuf,
    pub(super) encodings: Encodings,
    pub(super) databases_count: u32,
    pub(super) level: FormatLevel,
    /// Keys that have expired by this time are dropped, unless commands may follow them.
    pub(super) now_ms: i64,
    /// The current time, whatever `now_ms` is.
    pub(super) wall_ms: i64,
    /// Turns the expiry times of keys into the log's time.
    pub(super) clock: ClockRecord,
    pub(super) commands: Commands,
    pub(super) modules: ModulePolicy,
    pub(super) on_loss: OnLoss,
    /// Whether RediSearch's indexes are created.
    pub(super) imports_indexes: bool,
    /// In strict mode, the slots. Keys of other shards are skipped.
    pub(super) slots: Option<SlotMap>,
    /// The slots of the master of a Redis Cluster that has sent the data. Other keys are skipped too.
    pub(super) master_slots: Option<Slots>,
    /// Counts those keys.
    pub(super) foreign_count: Arc<AtomicU64>,
    /// The slots whose dump seems to be missing. It is set when all files are read.
    pub(super) missing_slots: Arc<OnceLock<String>>,
    /// What the RDB data says about its writer. It is set before the first command is sent.
    pub(super) origin: Arc<OnceLock<Origin>>,
    /// Decides which state other than keys is imported.
    pub(super) route: Route,
    /// The users, settings and change rules of the source. It is set at the end.
    pub(super) state: Arc<OnceLock<Entries>>,
}

impl Settings {
    /// The settings for this node at the current time.
    pub(super) fn new(core: &Core, path: &Path, commands: Commands, route: Route) -> Self {
        let slots = core.group.keyspace().slots.clone();
        let slots = slots.filter(|map| map.mode == SlotMode::Strict);
        Self {
            path: path.to_owned(),
            names: files::names(&core.config),
            own_dir: core.config.dir.clone(),
            wall_ms: leader_wall_ms(&core.group),
            clock: core.group.keyspace().wall_clock,
            encodings: core.group.keyspace().encodings,
            databases_count: core.group.keyspace().usable_databases_count(),
            level: core.group.keyspace().format_level(),
            now_ms: core.group.keyspace().now_ms(),
            commands: slots.as_ref().map_or(commands, |_| Commands::Refused),
            modules: ModulePolicy::of(core),
            on_loss: OnLoss::Refuse,
            imports_indexes: core.config.imports_search_indexes,
            slots,
            master_slots: None,
            foreign_count: Arc::default(),
            missing_slots: Arc::default(),
            origin: Arc::default(),
            route,
            state: Arc::default(),
        }
    }

    const fn is_for_all_shards(&self) -> bool {
        matches!(self.route, Route::ShardImport | Route::ShardImportOverData)
    }

    fn has_commands(&self, path: &Path) -> SourceError {
        match self.slots {
            Some(_) => shards::has_commands(path),
            None => SourceError::HasCommands(path.to_owned()),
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

/// What the reader sends at a time.
#[derive(Debug)]
pub(super) enum Batch {
    Items(Vec<Item>),
    /// The state so far, for its users. A node that serves meanwhile needs them before the keys.
    Users(Entries, Route),
    /// The next piece of a large key.
    Piece(Upload, Step, Vec<u8>),
    /// Follows its last piece.
    End(Box<LargeKey>),
    /// A volume beside this file. It follows the list that names it.
    Volume(PathBuf, Wanted),
    /// Precedes all keys of a ledger, or follows them.
    Ledger((DatabaseIndex, Vec<u8>), Arrival),
}

/// The two ends of a ledger's import.
#[derive(Clone, Copy, Debug)]
pub(super) enum Arrival {
    Begins,
    Ends,
}

/// Why the files cannot be read.
#[derive(Debug, Error)]
pub(crate) enum SourceError {
    /// A file is missing or cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// There is nothing to import.
    #[error("{} contains no RDB file, append-only file or manifest", .0.display())]
    Nothing(PathBuf),
    /// A directory has several data sets, or a file is in a form that cannot be read.
    #[error(transparent)]
    Files(FilesError),
    /// Data is missing or stale, and the user has not accepted that.
    #[error(transparent)]
    Lossy(#[from] Lossy),
    /// A multi-part AOF lacks its manifest or a file.
    #[error("{}: {defect}; look at it with `holdfast-doctor check`{}", path.display(), alternatives(others))]
    Incomplete {
        /// The manifest, or its folder.
        path: PathBuf,
        /// What is missing.
        defect: String,
        /// The other data sets of the directory.
        others: Vec<PathBuf>,
    },
    /// The files have neither RDB data nor a complete command.
    #[error("{} has no RDB data and no complete command, so there is nothing to import", .0.display())]
    NoData(PathBuf),
    /// A newer server has written a file with an unknown version or record.
    #[error("{}: {source}; a newer server has written it", path.display())]
    NewerServer {
        /// The file.
        path: PathBuf,
        /// The version or the type.
        source: FormatError,
    },
    /// A key has data that this server cannot hold.
    #[error("{}: {source}", path.display())]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// The key and the kind of data.
        source: Unsupported,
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
    /// A cluster member wrote this snapshot in the middle of an import or a full sync.
    #[error("{} was saved during an import or a full sync, and has only a part of the data", .0.display())]
    Partial(PathBuf),
    /// The input does not suit this group, or is only a part of its source.
    #[error("{}: {problem}", path.display())]
    Shards {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong.
        problem: String,
    },
    /// A manifest is damaged.
    #[error("{}: {source}; `holdfast-doctor repair` can write a new manifest", path.display())]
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
    /// A volume beside a file cannot be read.
    #[error("cannot read a ledger's old entries: {0}")]
    Volume(#[source] io::Error),
    /// Nodes of release 0.8.0 may be members, and know no gaps.
    #[error("{0}; a ledger with gaps can only be imported after RAFT UPGRADE")]
    GapsTooEarly(String),
    /// A primary or a command lists volumes, which neither can bring.
    #[error(
        "'{0}' lists old entries of a ledger, which only an RDB file with its folder `volumes` can bring; import an export or a backup"
    )]
    WithoutVolumes(String),
    /// The receiver of the items is gone.
    #[error("the node stopped")]
    Stopped,
    /// The reader thread panicked.
    #[error("the import's reader thread panicked")]
    Died,
}

impl SourceError {
    pub(super) fn without_volumes(list: &[u8]) -> Self {
        Self::WithoutVolumes(list.escape_ascii().to_string())
    }
}

fn alternatives(paths: &[PathBuf]) -> String {
    let paths = paths.iter().map(|path| {
        format!(
            ", or import {} by its path, which may be older",
            path.display()
        )
    });
    paths.collect()
}

/// Whether a file is the last one, which a crash may have left truncated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Last,
    NotLast,
}

/// Why the files are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// The keys are stored, and then compared with their digests.
    Import,
    /// The keys are only looked at.
    Survey,
}

/// Reads all files of the source, and sends their items in order.
///
/// # Errors
/// Stops at the first unreadable, damaged or unsupported input.
pub(super) fn read(settings: &Settings, batches: &Sender<Batch>) -> Result<Counts, SourceError> {
    read_files(settings, Purpose::Import, &mut |batch| {
        batches
            .blocking_send(batch)
            .map_err(|_| SourceError::Stopped)
    })
}

/// Like [`read`], but hands the items to a function, without their digests and checksums.
pub(super) fn read_into(
    settings: &Settings,
    batches: &mut dyn FnMut(Batch) -> Result<(), SourceError>,
) -> Result<Counts, SourceError> {
    read_files(settings, Purpose::Survey, batches)
}

fn read_files(
    settings: &Settings,
    purpose: Purpose,
    batches: &mut dyn FnMut(Batch) -> Result<(), SourceError>,
) -> Result<Counts, SourceError> {
    let dumps = shards::dumps(&settings.path, settings.slots.as_ref())?;
    // Dumps are independent of each other, so each is a last file.
    let are_parts = dumps.is_none();
    // A primary and a backup of shards name their slots.
    let may_lack_slots =
        settings.route != Route::Replica && !dumps.as_deref().is_some_and(shards::is_backup);
    let coverage = may_lack_slots.then(|| DumpCoverage::new(dumps.as_ref().map_or(1, Vec::len)));
    let files = dumps.map_or_else(|| files_of(&settings.path, &settings.names), Ok)?;
    let count = if are_parts { files.len() } else { 1 };
    // A part of a multi-part AOF is empty until something is written to it.
    let is_unused = |path: &Path| count > 1 && path.metadata().is_ok_and(|found| found.len() == 0);
    let files = files
        .iter()
        .enumerate()
        .filter(|(_, path)| !is_unused(path));
    if settings.commands == Commands::Refused {
        files
            .clone()
            .try_for_each(|(_, path)| refuse_commands(settings, path))?;
    }
    let mut reader = Reader {
        settings,
        purpose,
        batches,
        batch: Vec::new(),
        batch_bytes: 0,
        counts: Counts::default(),
        omissions: Omissions::default(),
        losses: Losses::default(),
        origin: Origin::default(),
        state: Entries::default(),
        change_rules: Rules::default(),
        has_unsent_users: false,
        has_data: false,
        ledgers: ledgers::Pending::default(),
        coverage,
        last_checksum: None,
    };
    for (number, path) in files {
        info!(path = %path.display(), "reading import file");
        let position = if number + 1 >= count {
            Position::Last
        } else {
            Position::NotLast
        };
        reader.read_file(path, position)?;
    }
    if !reader.has_data {
        return Err(SourceError::NoData(settings.path.clone()));
    }
    reader.send_batch()?;
    let shard = settings
        .slots
        .as_ref()
        .filter(|_| !settings.is_for_all_shards());
    if let Some(slots) = reader
        .coverage
        .take()
        .and_then(|it| it.probably_missing(shard))
    {
        reader.losses.extend(coverage::loss_of(&slots));
        settings.missing_slots.get_or_init(|| slots);
    }
    let accepted = std::mem::take(&mut reader.losses).accept(settings.on_loss)?;
    reader.end_ledgers()?;
    if purpose == Purpose::Import {
        losses::log_accepted(&accepted);
    }
    settings.state.get_or_init(|| reader.state);
    reader.counts.skipped = reader.omissions.skipped;
    Ok(reader.counts)
}

/// Fails early if a file starts with a command. Commands after an RDB preamble are detected when
/// they are reached.
fn refuse_commands(settings: &Settings, path: &Path) -> Result<(), SourceError> {
    let mut first = Vec::new();
    let file = holdfast_files::open(path)?;
    file.take(1)
        .read_to_end(&mut first)
        .map_err(io_error(path))?;
    match first.first().copied().is_some_and(Tail::starts_commands) {
        true => Err(settings.has_commands(path)),
        false => Ok(()),
    }
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> SourceError {
    move |source| SourceError::Io {
        path: path.to_owned(),
        source,
    }
}

/// Tells a read error and the file of a newer server from damage.
fn format_error(path: &Path) -> impl Fn(FormatError) -> SourceError {
    move |source| {
        let is_newer = source.is_unsupported()
            && (matches!(source, FormatError::Version { .. })
                || NewerServer::of_file(path).is_some()
                || has_valid_checksum(path).unwrap_or(false));
        let path = path.to_owned();
        match source {
            FormatError::Io { source, .. } => SourceError::Io { path, source },
            source if is_newer => SourceError::NewerServer { path, source },
            source => SourceError::Format { path, source },
        }
    }
}

/// Turns files into batches of items.
struct Reader<'s> {
    settings: &'s Settings,
    purpose: Purpose,
    batches: &'s mut dyn FnMut(Batch) -> Result<(), SourceError>,
    batch: Vec<Item>,
    batch_bytes: usize,
    counts: Counts,
    omissions: Omissions,
    losses: Losses,
    origin: Origin,
    state: Entries,
    /// The rules that will be added after the keys.
    change_rules: Rules,
    has_unsent_users: bool,
    /// Whether any file has RDB data or a complete command.
    has_data: bool,
    ledgers: ledgers::Pending,
    /// The slots of the keys so far, if the files may be some of the dumps of a cluster.
    coverage: Option<DumpCoverage>,
    /// The last checksum in the append-only files so far.
    last_checksum: Option<u64>,
}

impl Reader<'_> {
    fn push(&mut self, item: Item) -> Result<(), SourceError> {
        let bytes = match &item {
            Item::Key { key, payload, .. } => key.len() + payload.len(),
            Item::Command { arguments, .. } => arguments.iter().map(Vec::len).sum(),
            Item::Library(text) | Item::Script(text) => text.len(),
        };
        self.batch_bytes += bytes + ITEM_BYTES;
        self.batch.push(item);
        self.has_data = true;
        if self.batch_bytes >= BATCH_BYTES {
            self.send_batch()?;
        }
        Ok(())
    }

    fn send_batch(&mut self) -> Result<(), SourceError> {
        self.batch_bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        (self.batches)(Batch::Items(batch))
    }

    fn read_file(&mut self, path: &Path, position: Position) -> Result<(), SourceError> {
        if let Some(source) = crate::storage::newer::of_snapshot(path) {
            let path = path.to_owned();
            return Err(SourceError::Newer { path, source });
        }
        let stream = holdfast_files::open(path)?;
        if stream.decodings.contains(&Decoding::CrlfUndone) {
            warn!(path = %path.display(), "{}", Decoding::CrlfUndone);
        }
        let size = stream.size;
        let mut commands = match aof::open(stream, size).map_err(format_error(path))? {
            AofStart::Commands(commands) => commands,
            AofStart::Preamble(mut rdb) => {
                if rdb.is_newer() {
                    warn!(path = %path.display(), version = rdb.version(), "reading a newer RDB version; its records must be known and its checksum must hold");
                }
                // Later commands may extend a TTL, so no key counts as expired before them.
                let has_commands = position == Position::NotLast
                    || size.is_some() && has_commands_after_rdb(path)?;
                let now_ms = if has_commands {
                    0
                } else {
                    self.settings.now_ms
                };
                self.read_rdb(path, &mut rdb, now_ms)?;
                self.settings.origin.get_or_init(|| self.origin);
                self.send_volumes(path)?;
                self.has_data = true;
                let mut commands = AofReader::after_preamble(rdb);
                let next = commands.peek().map_err(format_error(path))?;
                if !next.is_some_and(Tail::starts_commands) {
                    return ignore_tail(path, commands);
                }
                commands
            }
        };
        self.end_ledgers()?;
        commands.continue_checksum(holdfast_files::checksum_before(path, self.last_checksum));
        self.read_commands(path, &mut commands, position)?;
        self.last_checksum = commands.last_checksum();
        Ok(())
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

    fn read_commands(
        &mut self,
        path: &Path,
        commands: &mut AofReader<Opened>,
        position: Position,
    ) -> Result<(), SourceError> {
        let mut database = 0;
        // The commands of a transaction whose EXEC has not been read yet.
        let mut transaction: Option<Vec<Item>> = None;
        loop {
            let step = commands.next_step().map_err(format_error(path))?;
            match step {
                AofStep::Timestamp(_) | AofStep::Annotation => {}
                AofStep::End(AofTail::Clean) => return Ok(()),
                AofStep::End(AofTail::Torn) if position == Position::Last => {
                    self.losses.add(format!(
                        "{} is truncated, by a crash or an unfinished copy: its last {} bytes are an incomplete command or transaction",
                        path.display(),
                        commands.torn_bytes()
                    ));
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
                            return Err(self.settings.has_commands(path));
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

/// Ignores what follows RDB data, as Redis does, unless there is data in it.
fn ignore_tail(path: &Path, commands: AofReader<Opened>) -> Result<(), SourceError> {
    let at = commands.valid_through();
    match Tail::of(commands.into_rest()).map_err(io_error(path))? {
        Tail::None | Tail::Padding => {}
        Tail::Junk => {
            warn!(path = %path.display(), at, "ignoring the bytes after the end of the RDB data");
        }
        Tail::Data => {
            let what = "damaged commands or a second RDB file follow the RDB data";
            return Err(format_error(path)(FormatError::Corrupt { at, what }));
        }
    }
    Ok(())
}
