//! `Source`: yields the items of any input. An RDB file is streamed, append-only files and logs are
//! replayed first, and a DUMP payload is one key.
//!
//! Damage ends the read with an error that names its position. Data that cannot be represented is
//! yielded as an `Item::Note`, never skipped silently.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use holdfast_engine::saved::KeyPrefix;
use holdfast_files::Tail;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{RdbReader, RestoreError, restore, with_known_trailer};
use holdfast_net::without_byte_order_marks;

use super::restore as past;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::os_memory::FileBytes;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, Severity, bytes_of, printable, shown_path};
use crate::base::stdio::note;
use crate::base::text_options::TextOptions;
use crate::inputs::aof::build::Build;
use crate::inputs::aof::checksums::Chain;
use crate::inputs::aof::item::Item as AofItem;
use crate::inputs::aof::layout::Layout;
use crate::inputs::aof::replay::Replay;
use crate::inputs::aof::scan::{Piece, Scan};
use crate::inputs::aof::{Skipped, first_layout_damage};
use crate::inputs::backup::is_backup;
use crate::inputs::decoded::plain_bytes;
use crate::inputs::detect::InputKind;
use crate::inputs::open::Input;
use crate::inputs::payload;
use crate::inputs::rdb::{Unread, diagnose, has_magic};
use crate::inputs::volumes::Volumes;
use crate::model::json_text::Charset;
use crate::model::key_stats::Wants;
use crate::model::stored::Stored;
use crate::model::{
    ImageError, Item, Key, Kind, Offer, Sink, ValueBuilder, json_lines, json_text,
    read_image_except,
};

/// The number of records between progress updates.
const RECORDS_PER_STEP: u64 = 1024;
const BUFFER_BYTES: usize = 1 << 20;

/// An input whose keys can be read.
#[derive(Debug)]
pub struct Source {
    input: Input,
    bound: MemoryBound,
    json: TextOptions,
    /// A replay adds to them.
    volumes: RefCell<Volumes>,
}

impl Source {
    /// Opens an input and detects its kind.
    ///
    /// # Errors
    /// If it cannot be read, or its kind holds no keys.
    pub fn open(path: &Path) -> Result<Self, DoctorError> {
        let input = Input::open(path)?;
        input.refuse_part()?;
        Self::of(input)
    }

    /// Like `open`, but also takes a file that builds on others.
    pub(crate) fn of(input: Input) -> Result<Self, DoctorError> {
        input.refuse_damage()?;
        let (path, kind) = (&input.shown, input.kind);
        match kind {
            // An empty AOF or text file is valid, but an empty RDB file is not.
            InputKind::Empty if path.extension().is_some_and(|ending| ending == "rdb") => {
                Err(DoctorError::NothingDone {
                    path: path.to_path_buf(),
                    what: "the file is empty, which is not a valid RDB file".to_owned(),
                })
            }
            InputKind::Rdb
            | InputKind::Aof
            | InputKind::AofDirectory
            | InputKind::DumpPayload
            | InputKind::JsonLines
            | InputKind::Log
            | InputKind::Archive
            | InputKind::DataDirectory
            | InputKind::Empty => Ok(Self {
                volumes: Volumes::beside(path).into(),
                input,
                bound: MemoryBound::NONE,
                json: TextOptions::default(),
            }),
            InputKind::RdbWithoutHeader => Err(DoctorError::NothingDone {
                path: path.to_path_buf(),
                what: "its header is missing; repair it first".to_owned(),
            }),
            _ if is_backup(path) => Err(DoctorError::Unsupported {
                path: path.to_path_buf(),
                what: "this is a backup; first write its keys to a file with `restore --output`"
                    .to_owned(),
            }),
            _ => Err(DoctorError::Unsupported {
                path: path.to_path_buf(),
                what: format!(
                    "{} has no keys that can be read; the doctor reads RDB, AOF, DUMP payloads, Holdfast's log and JSON with one object on each line",
                    kind.name()
                ),
            }),
        }
    }

    /// Sets the memory limit for keys during replay.
    #[must_use]
    pub fn within(mut self, bound: MemoryBound) -> Self {
        self.bound = bound;
        self
    }

    /// Sets the options for reading JSON lines.
    pub(crate) fn reading(mut self, json: TextOptions) -> Self {
        self.json = json;
        self
    }

    /// The kind of input.
    #[must_use]
    pub fn kind(&self) -> InputKind {
        self.input.kind
    }

    /// Where the volumes of the keys that it has yielded are.
    pub(crate) fn into_volumes(self) -> Volumes {
        self.volumes.into_inner()
    }

    /// The file that names the server which wrote the input, if it has one.
    pub(crate) fn first_file(&self) -> Option<PathBuf> {
        let layout = Layout::of(&self.input.path).ok()?;
        Some(layout.path(layout.believed().first()?))
    }

    /// Passes every item to `sink`.
    ///
    /// # Errors
    /// If the input is damaged or unreadable, or `sink` fails.
    pub fn for_each(&self, interrupt: &Interrupt, sink: Sink<'_>) -> Result<(), DoctorError> {
        self.for_each_wanted(interrupt, &|_| true, sink)
    }

    /// Like `for_each`, with the filter of `read`.
    pub(crate) fn for_each_wanted(
        &self,
        interrupt: &Interrupt,
        wants: Wants<'_>,
        sink: Sink<'_>,
    ) -> Result<(), DoctorError> {
        let mut skipped = self.read(interrupt, wants, sink)?.into_iter();
        skipped.try_for_each(|what| sink(Item::Note(what)))
    }

    /// Like `for_each`, but returns the omissions that make keys wrong or incomplete, instead of
    /// passing them as notes.
    ///
    /// `wants` spares the decoding of values, which take many times their size then. `sink` may
    /// still get small keys that it rejects.
    pub(crate) fn read(
        &self,
        interrupt: &Interrupt,
        wants: Wants<'_>,
        sink: Sink<'_>,
    ) -> Result<Vec<String>, DoctorError> {
        self.input.warn_of_part();
        let read = self.read_by_kind(interrupt, wants, sink);
        read.map_err(|error| self.input.rename(error))
    }

    fn read_by_kind(
        &self,
        interrupt: &Interrupt,
        wants: Wants<'_>,
        sink: Sink<'_>,
    ) -> Result<Vec<String>, DoctorError> {
        match self.input.kind {
            InputKind::Rdb => return self.read_image(interrupt, wants, sink),
            InputKind::DumpPayload => self.read_payload(sink),
            InputKind::JsonLines => self.read_lines(interrupt, sink),
            InputKind::Log | InputKind::Archive | InputKind::DataDirectory => {
                past::for_each_item(&self.input.path, self.bound, interrupt, wants, sink)
                    .map(|volumes| drop(self.volumes.replace(volumes)))
            }
            InputKind::Empty => Ok(()),
            _ => return self.read_commands(interrupt, wants, sink),
        }?;
        Ok(Vec::new())
    }

    fn read_image(
        &self,
        interrupt: &Interrupt,
        wants: Wants<'_>,
        sink: Sink<'_>,
    ) -> Result<Vec<String>, DoctorError> {
        let path = &self.input.path;
        let file = File::open(path).map_err(DoctorError::io("open", path))?;
        let metadata = file.metadata().map_err(DoctorError::io("read", path))?;
        let size = metadata.len();
        let stream = BufReader::with_capacity(BUFFER_BYTES, file);
        let unread = |error| unread(path, error, interrupt);
        let mut reader = RdbReader::new(stream, Some(size))
            .map_err(ImageError::Format)
            .map_err(unread)?;
        let progress = Progress::new("Reading", size, interrupt);
        let mut records = 0u64;
        let mut step = |position| {
            records += 1;
            match records.is_multiple_of(RECORDS_PER_STEP) {
                true => progress.at(position),
                false => Ok(()),
            }
        };
        let skip = |reader: &mut RdbReader<_>, offer: &Offer<'_>| match wants(&offer.head) {
            true => Ok(false),
            false => Ok(reader.pass_over_value().map(|()| true)?),
        };
        read_image_except(&mut reader, &mut step, sink, skip).map_err(unread)?;
        note_newer(&self.input.shown, &reader);
        let behind = size.saturating_sub(reader.position());
        let mut file = File::open(path).map_err(DoctorError::io("open", path))?;
        let tail = file.seek(SeekFrom::Start(reader.position()));
        let what = format!("{behind} bytes after the end of the RDB data");
        match tail
            .and_then(|_| Tail::of(file))
            .map_err(DoctorError::io("read", path))?
        {
            Tail::None | Tail::Padding => Ok(Vec::new()),
            Tail::Junk => sink(Item::Note(what)).map(|()| Vec::new()),
            Tail::Data => Ok(vec![what]),
        }
    }

    fn read_lines(&self, interrupt: &Interrupt, sink: Sink<'_>) -> Result<(), DoctorError> {
        let path = &self.input.path;
        let file = File::open(path).map_err(DoctorError::io("open", path))?;
        let metadata = file.metadata().map_err(DoctorError::io("read", path))?;
        let progress = Progress::new("Reading", metadata.len(), interrupt);
        let mut stream = BufReader::with_capacity(BUFFER_BYTES, file);
        let (mut line, mut at) = (Vec::new(), 0u64);
        let unmarked = match self.json.raw {
            true => Charset::Bytes,
            false => Charset::Utf8,
        };
        for number in 1u64.. {
            line.clear();
            let read = stream.read_until(b'\n', &mut line);
            let count = read.map_err(DoctorError::io("read", path))?;
            if count == 0 {
                break;
            }
            at = at.saturating_add(u64::try_from(count).unwrap_or(u64::MAX));
            progress.at(at)?;
            let line = without_byte_order_marks(&line);
            if line.trim_ascii().is_empty() {
                continue;
            }
            let invalid = |what: &str| DoctorError::NothingDone {
                path: path.clone(),
                what: format!("line {number}: {}", printable(&bytes_of(what))),
            };
            if let Err(error) = str::from_utf8(line) {
                let column = error.valid_up_to() + 1;
                return Err(invalid(&format!(
                    "byte {column} is not UTF-8; save the file as UTF-8"
                )));
            }
            let key = json_lines::key(&json_text::as_bytes(line, unmarked))
                .map_err(|what| invalid(&what))?;
            sink(Item::Key(key))?;
        }
        Ok(())
    }

    fn read_payload(&self, sink: Sink<'_>) -> Result<(), DoctorError> {
        let path = &self.input.path;
        let payload = fs::read(path).map_err(DoctorError::io("read", path))?;
        let payload = with_known_trailer(&payload).unwrap_or(payload);
        let mut builder = ValueBuilder::default();
        let nothing = |what: String| DoctorError::NothingDone {
            path: path.clone(),
            what,
        };
        // The checksum is valid, so an unknown version or type is unsupported, not damaged.
        restore(&payload, &mut builder).map_err(|error| match error {
            RestoreError::VersionOrChecksum
            | RestoreError::BadData(Some(FormatError::Unsupported { .. })) => {
                payload::unsupported(path)
            }
            _ => nothing(error.to_string()),
        })?;
        let value = builder.finish();
        let value = value.ok_or_else(|| nothing("the payload holds no value".to_owned()))?;
        // A payload has no key name, so use the file name.
        let name = path.file_name().unwrap_or_default().as_encoded_bytes();
        sink(Item::Key(Key {
            database: 0,
            name: name.to_vec(),
            expires_at_ms: None,
            idle_seconds: None,
            frequency: None,
            is_blessed: false,
            metadata: Vec::new(),
            value,
        }))
    }

    fn read_commands(
        &self,
        interrupt: &Interrupt,
        wants: Wants<'_>,
        sink: Sink<'_>,
    ) -> Result<Vec<String>, DoctorError> {
        let layout = Layout::of(&self.input.path)?;
        // With such a layout, a server would silently load only part of the data.
        if let Some(Finding {
            file,
            expected,
            found,
            ..
        }) = first_layout_damage(&layout)
        {
            return Err(DoctorError::NothingDone {
                path: file,
                what: format!("expected {expected}, found {found}; repair it first"),
            });
        }
        let mut build = Build::new(self.bound, interrupt);
        let (mut not_built, mut chain) = (ReplayLosses::new(), Chain::default());
        for part in layout.parts.iter().filter(|part| part.is_named) {
            execute_file(
                &layout.path(part),
                &mut build,
                &mut not_built,
                &mut chain,
                wants,
                sink,
                interrupt,
            )?;
        }
        for (what, (first, count)) in not_built {
            let first = printable(&first);
            sink(Item::Note(format!(
                "{what}, in {count} keys (the first is {first})"
            )))?;
        }
        let (mut is_first, mut skipped, mut keys) = (true, Skipped::default(), Vec::new());
        let built = build.finish()?;
        self.volumes.borrow_mut().made = built.volumes();
        built.for_each_part(&mut |replay| {
            skipped.extend(replay.skipped());
            keys.extend(replay.not_executed().map(|(database, key)| {
                let key = printable(key);
                format!("key {key} of database {database}: its value may be wrong or missing")
            }));
            hand_over(replay, std::mem::take(&mut is_first), wants, sink)
        })?;
        Ok(skipped.lines(layout.newer_server()).chain(keys).collect())
    }
}

fn note_newer(path: &Path, reader: &RdbReader<impl std::io::Read>) {
    if reader.is_newer() {
        let (path, version) = (shown_path(path), reader.version());
        note(&format!(
            "note: {path} has the newer RDB version {version}; all its record types are known, and its checksum is valid"
        ));
    }
}

/// Converts an RDB read error, distinguishing unsupported data from damage.
fn unread(path: &Path, error: ImageError, interrupt: &Interrupt) -> DoctorError {
    let ImageError::Format(format) = &error else {
        return error.at(path);
    };
    match diagnose(path, format, interrupt) {
        Ok(Severity::Unknown) => DoctorError::Unknown {
            path: path.to_path_buf(),
            what: format.to_string(),
        },
        Ok(_) => error.at(path),
        Err(error) => error,
    }
}

/// Passes one partition of a replayed state to `sink`. All partitions have the same functions,
/// scripts and users, so only the first yields them.
///
/// # Errors
/// If `sink` fails.
pub(crate) fn hand_over(
    part: &Replay,
    is_first: bool,
    wants: Wants<'_>,
    sink: Sink<'_>,
) -> Result<(), DoctorError> {
    if is_first {
        hand_over_others(part, sink)?;
    }
    part.for_each_stored(&mut |stored| match stored {
        Stored::Large(key) if !wants(&key.head()) => Ok(()),
        _ => sink(Item::Key(stored.decode())),
    })
}

/// Passes on all of a state but its keys.
pub(crate) fn hand_over_others(replay: &Replay, sink: Sink<'_>) -> Result<(), DoctorError> {
    for beside in replay.fields() {
        sink(Item::Beside(beside))?;
    }
    for source in replay.functions() {
        sink(Item::Function(source.to_vec()))?;
    }
    Ok(())
}

/// Data of RDB keys that a replay drops, by description: the first affected key, and the count.
type ReplayLosses = BTreeMap<&'static str, (Vec<u8>, u64)>;

/// Loads a large collection in pieces, and returns whether it is one. Although it is not wanted,
/// a later command may move its elements to a key that is.
fn load_unwanted(
    reader: &mut RdbReader<impl std::io::Read>,
    offer: &Offer<'_>,
    build: &mut Build,
    interrupt: &Interrupt,
) -> Result<bool, ImageError> {
    // A decoded stream is compact.
    if !offer.record.is_unpacked_collection()
        || offer.has_field_ttls
        || offer.head.kind == Kind::Stream
    {
        return Ok(false);
    }
    let load = past::ValueLoad {
        build,
        interrupt,
        database: offer.head.database,
        prefix: KeyPrefix::default(),
    };
    load.run(reader, offer.record, |_| ()).map(|()| true)
}

/// Replays one append-only file. Any damage is an error.
fn execute_file(
    path: &Path,
    build: &mut Build,
    not_built: &mut ReplayLosses,
    chain: &mut Chain,
    wants: Wants<'_>,
    sink: Sink<'_>,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let (bytes, decoded) = plain_bytes(path)?;
    if let Some(error) = decoded.and_then(|it| it.error) {
        return Err(damaged(path, &error));
    }
    Unread::compressed(&bytes).map_or(Ok(()), |it| Err(it.at(path)))?;
    let size = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
    let progress = Progress::new("Executing", size, interrupt);
    build.begin_file()?;
    let mut at = 0;
    if has_magic(&bytes) {
        build.note_writer(&bytes);
        let unread = |error| unread(path, error, interrupt);
        let mut reader = RdbReader::new(&*bytes, Some(size))
            .map_err(ImageError::Format)
            .map_err(unread)?;
        let mut step = |at| {
            bytes.passed(usize::try_from(at).unwrap_or(0));
            progress.at(at)
        };
        let build = RefCell::new(&mut *build);
        let mut put = |item| {
            if let Item::Key(key) = &item
                && let Some(what) = key.lost_in_any_form()
            {
                let entry = not_built.entry(what);
                entry.or_insert_with(|| (key.name.clone(), 0)).1 += 1;
            }
            match item {
                Item::Note(_) => sink(item),
                _ => build.borrow_mut().put_item(item),
            }
        };
        let load = |reader: &mut RdbReader<_>, offer: &Offer<'_>| match wants(&offer.head) {
            true => Ok(false),
            false => load_unwanted(reader, offer, &mut build.borrow_mut(), interrupt),
        };
        read_image_except(&mut reader, &mut step, &mut put, load).map_err(unread)?;
        // Loading a value selects its database.
        build.borrow_mut().begin_file()?;
        note_newer(path, &reader);
        at = usize::try_from(reader.position()).unwrap_or(bytes.len());
    }
    *chain = chain.into_file(path);
    execute_commands(path, &bytes, at, build, chain, &progress)
}

/// Replays the commands of a file from offset `at` on.
fn execute_commands(
    path: &Path,
    bytes: &FileBytes,
    at: usize,
    build: &mut Build,
    chain: &mut Chain,
    progress: &Progress,
) -> Result<(), DoctorError> {
    let mut scan = Scan::new(bytes, at);
    let refuse = |what: &str| Err(damaged(path, what));
    while let Some(piece) = scan.next_piece() {
        match piece {
            Piece::Damage(damage) => {
                return refuse(&format!("damaged at byte {}", damage.fault.at));
            }
            Piece::Item(AofItem::Command, range) => {
                progress.at(u64::try_from(range.end).unwrap_or(u64::MAX))?;
                bytes.passed(range.end);
                let words: Vec<&[u8]> = scan.words().collect();
                if build.in_transaction() && words[0].eq_ignore_ascii_case(b"multi") {
                    let at = range.start;
                    return refuse(&format!("the transaction before byte {at} has no EXEC"));
                }
                build.execute(&words)?;
            }
            Piece::Item(AofItem::Annotation, line) if chain.check(bytes, &line).is_some() => {
                let at = line.start;
                return refuse(&format!("the checksum at byte {at} does not match"));
            }
            Piece::Item(AofItem::Timestamp(_) | AofItem::Annotation, _) => {}
        }
    }
    match build.in_transaction() {
        true => refuse("it ends inside a transaction"),
        false => Ok(()),
    }
}

fn damaged(path: &Path, what: &str) -> DoctorError {
    DoctorError::NothingDone {
        path: path.to_path_buf(),
        what: format!("{what}; repair it first"),
    }
}
