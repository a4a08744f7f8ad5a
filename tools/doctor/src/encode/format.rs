//! The output formats, and the one writer for all of them.
//!
//! Data that a format cannot hold is never dropped silently: it is counted as a loss, with some
//! example keys.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use clap::ValueEnum;
use holdfast_engine::ledger::volumes::listed_in;
use holdfast_engine::state::{Entry, Kind};
use holdfast_formats::aof::AofWriter;
use holdfast_formats::rdb::{
    ARRAY_ID, Compression, FileVersion, KeyAttributes, LONG_BITMAP_ID, PATH_HASH_ID, RdbWriter,
    module_version,
};
use holdfast_ledger::volume::{Volume, VolumeName};
use serde::Serialize;

use super::commands::{commands_of, has_pending_beyond_end};
use super::rdb_value::Loss;
use super::{clamp, csv, json, rdb_value};
use crate::base::clock::now_ms;
use crate::base::report::printable;
use crate::base::stdio::note;
use crate::base::text_options::TextOptions;
use crate::model::selection::Selection;
use crate::model::stored::LargeKey;
use crate::model::{AuxField, Item, Key, Value, document, json_text};

/// The maximum number of keys listed per kind of loss.
const NAMED_KEYS_MAX: usize = 10;

const UNDELIVERED_VOLUMES: &str =
    "volumes with the old entries of ledgers, which can only lie beside an RDB file";
const LOST_VOLUMES: &str = "volumes with the old entries of ledgers, which are missing or damaged";

pub(super) const LOST_ARRAYS: &str = "arrays, which only `--to rdb14` keeps";
pub(super) const LOST_BITMAPS: &str = "Roaring bitmaps that are too long for a string";
const LOST_PATH_HASHES: &str = "path hashes, which only `--to valkey81` keeps";
pub(super) const LOST_VECTOR_SETS: &str = "vector sets, which only Redis 8 has";

/// A form to write keys in. The RDB versions of each product are in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Form {
    /// An RDB file that every server since Redis 5.0 and every Valkey loads (REDIS0009)
    Rdb9,
    /// An RDB file for Redis 7.0 and newer
    Rdb10,
    /// An RDB file for Redis 7.2, Valkey 7.2 and newer
    Rdb11,
    /// An RDB file for Redis 7.4 and newer, with hash field TTLs (vector sets need Redis 8)
    Rdb12,
    /// An RDB file for Redis 8.8 and newer, with arrays and the XNACK and IDMP state of streams
    Rdb14,
    /// An RDB file for Redis 8.12 and newer, with set member TTLs, BLESS and Roaring bitmaps
    Rdb17,
    /// An RDB file for Valkey 9, with hash field TTLs
    Valkey80,
    /// An RDB file for Valkey 9.2 and newer, with path hashes
    Valkey81,
    /// An append-only file of commands
    Aof,
    /// Commands for `redis-cli --pipe`
    Resp,
    /// One JSON object per line
    Json,
    /// Comma-separated values, one element per line
    Csv,
}

impl Form {
    /// The file name extension.
    #[must_use]
    pub const fn ending(self) -> &'static str {
        match self {
            Self::Aof => "aof",
            Self::Resp => "resp",
            Self::Json => "json",
            Self::Csv => "csv",
            Self::Rdb9
            | Self::Rdb10
            | Self::Rdb11
            | Self::Rdb12
            | Self::Rdb14
            | Self::Rdb17
            | Self::Valkey80
            | Self::Valkey81 => "rdb",
        }
    }

    /// The version of the file, if it is an RDB file.
    #[must_use]
    pub const fn version(self) -> Option<FileVersion> {
        match self {
            Self::Rdb9 => Some(FileVersion::Redis(9)),
            Self::Rdb10 => Some(FileVersion::Redis(10)),
            Self::Rdb11 => Some(FileVersion::Redis(11)),
            Self::Rdb12 => Some(FileVersion::Redis(12)),
            Self::Rdb14 => Some(FileVersion::Redis(14)),
            Self::Rdb17 => Some(FileVersion::Redis(17)),
            Self::Valkey80 => Some(FileVersion::Valkey(80)),
            Self::Valkey81 => Some(FileVersion::Valkey(81)),
            Self::Aof | Self::Resp | Self::Json | Self::Csv => None,
        }
    }

    fn holds(self, kind: Kind) -> bool {
        match (self, kind) {
            (Self::Rdb9, Kind::Libraries) | (Self::Json | Self::Csv, _) => false,
            (Self::Aof | Self::Resp, _) => kind == Kind::Libraries,
            _ => true,
        }
    }

    /// Describes a value's type if this format's servers do not support it. They would refuse the
    /// whole file.
    fn refuses(self, value: &Value) -> Option<&'static str> {
        let Value::Module { id, .. } = value else {
            return None;
        };
        let (what, forms): (_, &[Self]) = match *id {
            ARRAY_ID => (LOST_ARRAYS, &[Self::Rdb14, Self::Rdb17]),
            LONG_BITMAP_ID => (LOST_BITMAPS, &[Self::Rdb17]),
            PATH_HASH_ID => (LOST_PATH_HASHES, &[Self::Valkey81]),
            // They are part of Redis 8: there is no module that other servers could load for them.
            id if module_version(id, *b"vectorset").is_some() => {
                (LOST_VECTOR_SETS, &[Self::Rdb12, Self::Rdb14, Self::Rdb17])
            }
            _ => return None,
        };
        (self.version().is_some() && !forms.contains(&self)).then_some(what)
    }

    /// The oldest RDB version from 10 on that holds a key.
    pub(crate) fn oldest_for(key: &Key) -> Self {
        let oldest = match (&key.value, ttl_loss(&key.value)) {
            _ if key.is_blessed => Self::Rdb17,
            (_, Some(Loss::MemberDeadlines)) => Self::Rdb17,
            (Value::Stream(stream), _) if stream.has_newest_state() => Self::Rdb14,
            (_, Some(_)) => Self::Rdb12,
            (_, None) => Self::Rdb10,
        };
        let mut forms = Self::value_variants().iter().copied();
        let found = forms.find(|it| *it >= oldest && it.refuses(&key.value).is_none());
        found.unwrap_or(oldest)
    }
}

/// What a value loses in a format without the TTLs of elements.
fn ttl_loss(value: &Value) -> Option<Loss> {
    value.deadlines().next().map(|_| match value {
        Value::Set(_) => Loss::MemberDeadlines,
        _ => Loss::FieldDeadlines,
    })
}

/// One kind of data that a conversion lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Lost {
    /// The number of affected keys or other items.
    pub count: u64,
    /// The first few affected keys.
    pub keys: Vec<String>,
}

/// All losses, by name. The names are keys in JSON reports, and never change.
pub type Losses = BTreeMap<String, Lost>;

/// What an output is meant to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Everything,
    /// Users, indexes and the like come along where the format holds them, but their absence is no loss.
    SelectedKeys,
}

impl Selection {
    pub(crate) fn wanted(&self) -> Wanted {
        match self.is_all() {
            true => Wanted::Everything,
            false => Wanted::SelectedKeys,
        }
    }
}

/// Writes keys in one format.
pub struct FormWriter<W: Write> {
    stream: Stream<W>,
    form: Form,
    database: Option<u64>,
    keys: u64,
    losses: Losses,
    wanted: Wanted,
    /// The kinds of state that are neither wanted nor written.
    unwanted: BTreeSet<Kind>,
    /// The volumes that its keys list, until the caller takes them. The rest is lost.
    volumes: BTreeSet<VolumeName>,
    /// A reusable line buffer.
    line: Vec<u8>,
    text: TextOptions,
}

enum Stream<W: Write> {
    Rdb(RdbWriter<W>, FileVersion),
    Commands(AofWriter<W>),
    Text(W),
}

impl<W: Write> FormWriter<W> {
    /// Creates a writer, and writes the format's header.
    ///
    /// # Errors
    /// If a write fails.
    pub fn new(mut stream: W, form: Form) -> io::Result<Self> {
        let stream = match (form.version(), form) {
            (Some(version), _) => {
                let mut writer = RdbWriter::for_version(stream, Compression::Lzf, version)?;
                // An import asks how old its source is, and a copy has a new modification time.
                writer.aux(b"created-by", b"holdfast-doctor")?;
                writer.aux(b"ctime", (now_ms() / 1000).to_string().as_bytes())?;
                Stream::Rdb(writer, version)
            }
            (None, Form::Aof | Form::Resp) => Stream::Commands(AofWriter::new(stream)),
            (None, form) => {
                if form == Form::Csv {
                    stream.write_all(csv::HEAD)?;
                }
                Stream::Text(stream)
            }
        };
        Ok(Self {
            stream,
            form,
            database: None,
            keys: 0,
            losses: Losses::new(),
            wanted: Wanted::Everything,
            unwanted: BTreeSet::new(),
            volumes: BTreeSet::new(),
            line: Vec::new(),
            text: TextOptions::default(),
        })
    }

    /// Sets the options for JSON lines and CSV.
    pub(crate) fn with(self, text: TextOptions) -> Self {
        Self { text, ..self }
    }

    pub(crate) const fn want(&mut self, wanted: Wanted) {
        self.wanted = wanted;
    }

    /// Counts a key that is omitted because its name was already written.
    pub fn leave_out(&mut self, key: &Key) {
        self.lose("values of keys that came before", Some(&key.name));
    }

    /// Counts a library or user that is omitted because its name was already written.
    pub fn leave_out_named(&mut self) {
        self.lose("libraries or users of a name that came before", None);
    }

    /// Names an entry that is omitted because another one of its name was already written.
    pub(crate) fn leave_out_entry(&mut self, entry: &Entry) {
        leave_behind(entry, "an earlier input defines it differently");
        match entry.kind {
            _ if self.wanted == Wanted::SelectedKeys && !self.form.holds(entry.kind) => {}
            Kind::Libraries | Kind::Users => self.leave_out_named(),
            kind if kind.is_data() => {
                self.lose(
                    &format!(
                        "{} with a duplicate name; the first definition was kept",
                        kind.name()
                    ),
                    None,
                );
            }
            _ => {}
        }
    }

    /// Writes an item, or counts it as lost.
    ///
    /// # Errors
    /// If a write fails.
    pub fn item(&mut self, item: &Item) -> io::Result<()> {
        match item {
            Item::Key(key) => self.key(key),
            Item::Function(source) => self.function(source),
            Item::Beside(beside) => self.beside(beside),
            Item::Note(what) => {
                self.lose(what, None);
                Ok(())
            }
        }
    }

    /// Writes a large key. Only RDB files from version 10 on need no decoded copy of it.
    pub(crate) fn large_key(&mut self, key: LargeKey<'_>) -> io::Result<()> {
        let Stream::Rdb(writer, version @ (FileVersion::Redis(10..) | FileVersion::Valkey(_))) =
            &mut self.stream
        else {
            return self.key(&key.decode());
        };
        let LargeKey { database, entry } = key;
        self.volumes.extend(
            listed_in(entry.key(), entry.value())
                .iter()
                .map(Volume::name),
        );
        self.keys += 1;
        if self.database.replace(database) != Some(database) {
            writer.select_db(database)?;
        }
        let attributes = KeyAttributes {
            expires_at_ms: entry.expires_at_ms(),
            is_blessed: entry.is_blessed() && self.form == Form::Rdb17,
            ..KeyAttributes::default()
        };
        let writer = writer.key(entry.key(), attributes)?;
        let mut losses = rdb_value::write_stored(entry.value(), *version, writer)?;
        losses.extend((entry.is_blessed() != attributes.is_blessed).then_some(Loss::Blessing));
        for loss in losses {
            self.lose(loss.name(), Some(entry.key()));
        }
        Ok(())
    }

    fn key(&mut self, key: &Key) -> io::Result<()> {
        if let Some(what) = self.form.refuses(&key.value) {
            self.lose(what, Some(&key.name));
            return Ok(());
        }
        if self.form != Form::Rdb17
            && let Some(value) = key.value.bitmap_as_string()
        {
            return self.write_key(&Key {
                value,
                ..key.clone()
            });
        }
        let clamped = match self.form {
            Form::Aof | Form::Resp => clamp::for_commands(&key.value),
            Form::Rdb12 | Form::Rdb14 | Form::Rdb17 => clamp::for_redis_file(&key.value),
            _ => None,
        };
        let Some((value, what)) = clamped else {
            return self.write_key(key);
        };
        self.lose(what, Some(&key.name));
        self.write_key(&Key {
            value,
            ..key.clone()
        })
    }

    fn write_key(&mut self, key: &Key) -> io::Result<()> {
        self.keys += 1;
        self.volumes.extend(key.volumes());
        let is_new = self.database.replace(key.database) != Some(key.database);
        let mut lost = Vec::new();
        match &mut self.stream {
            Stream::Rdb(writer, version) => {
                if is_new {
                    writer.select_db(key.database)?;
                }
                let attributes = KeyAttributes {
                    expires_at_ms: key.expires_at_ms,
                    idle_seconds: key.idle_seconds.map(|it| it.min(clamp::COUNT_MAX)),
                    frequency: key.frequency,
                    is_blessed: key.is_blessed && self.form == Form::Rdb17,
                };
                let value = writer.key(&key.name, attributes)?;
                // Only the module of Redis 8.8 loads every encoding of a document.
                let is_older = !matches!(self.form, Form::Rdb14 | Form::Rdb17);
                let portable = is_older.then(|| document::portable(&key.value)).flatten();
                lost = rdb_value::write(portable.as_ref().unwrap_or(&key.value), *version, value)?;
            }
            Stream::Commands(writer) => {
                if is_new {
                    writer.command(&[b"SELECT", key.database.to_string().as_bytes()])?;
                }
                commands_of(key, &mut |words| writer.command(words))?;
            }
            Stream::Text(stream) if self.form == Form::Json => {
                self.line.clear();
                json::line(key, self.text, &mut self.line);
                match self.text.raw {
                    true => stream.write_all(&self.line)?,
                    false => stream.write_all(&json_text::as_text(&self.line))?,
                }
            }
            Stream::Text(stream) => csv::lines(key, self.text, stream)?,
        }
        if let (Value::Stream(stream), Form::Csv) = (&key.value, self.form) {
            lost.extend(rdb_value::newest_losses(stream));
        }
        if key.is_blessed && !matches!(self.form, Form::Rdb17 | Form::Aof | Form::Resp | Form::Json)
        {
            lost.push(Loss::Blessing);
        }
        for loss in lost {
            self.lose(loss.name(), Some(&key.name));
        }
        if matches!(key.value, Value::Stream(_)) && self.form == Form::Csv {
            self.lose("consumer groups and counters of streams", Some(&key.name));
        }
        if self.form == Form::Csv
            && let Some(loss) = ttl_loss(&key.value)
        {
            self.lose(loss.name(), Some(&key.name));
        }
        if matches!(self.stream, Stream::Commands(_)) && has_pending_beyond_end(&key.value) {
            self.lose(
                "pending entries beyond the last id of their stream",
                Some(&key.name),
            );
        }
        if let Some(what) = key.lost_in_any_form() {
            self.lose(what, Some(&key.name));
        }
        Ok(())
    }

    fn function(&mut self, source: &[u8]) -> io::Result<()> {
        match &mut self.stream {
            // Servers before 7.0 abort on a function record, so their files omit functions.
            Stream::Rdb(writer, version) if *version > FileVersion::Redis(9) => {
                writer.function(source)
            }
            Stream::Commands(writer) => {
                writer.command::<&[u8]>(&[b"FUNCTION", b"LOAD", b"REPLACE", source])
            }
            _ => {
                self.lose_state(Kind::Libraries, "a library of functions");
                Ok(())
            }
        }
    }

    /// Writes an auxiliary field. Redis recognizes the script field, and skips unknown ones.
    fn beside(&mut self, beside: &AuxField) -> io::Result<()> {
        if let Stream::Rdb(writer, _) = &mut self.stream {
            return writer.aux(&beside.name, &beside.value);
        }
        match beside.parse() {
            Some(field) if field.kind().is_data() => self.lose_state(field.kind(), beside.what()),
            Some(field) => field
                .entries()
                .iter()
                .for_each(|it| leave_behind(it, "only RDB files hold it")),
            None => self.lose(beside.what(), None),
        }
        Ok(())
    }

    /// The volumes that the keys since the last call list. The caller must deliver them.
    pub(crate) fn take_volumes(&mut self) -> Vec<VolumeName> {
        std::mem::take(&mut self.volumes).into_iter().collect()
    }

    /// Counts the volumes that the caller could not deliver.
    pub(crate) fn lose_volumes(&mut self, count: u64) {
        (0..count).for_each(|_| self.lose(LOST_VOLUMES, None));
    }

    fn lose_state(&mut self, kind: Kind, what: &str) {
        match self.wanted {
            Wanted::Everything => self.lose(what, None),
            Wanted::SelectedKeys => drop(self.unwanted.insert(kind)),
        }
    }

    fn lose(&mut self, what: &str, key: Option<&[u8]>) {
        let lost = self.losses.entry(what.to_owned()).or_default();
        lost.count += 1;
        if let Some(key) = key
            && lost.keys.len() < NAMED_KEYS_MAX
        {
            lost.keys.push(printable(key));
        }
    }

    /// Ends the file. Returns the stream, how many keys there are, and what was lost.
    ///
    /// # Errors
    /// If a write fails.
    pub fn finish(mut self) -> io::Result<(W, u64, Losses)> {
        for _ in self.take_volumes() {
            self.lose(UNDELIVERED_VOLUMES, None);
        }
        if !self.unwanted.is_empty() {
            let names = Vec::from_iter(self.unwanted.iter().map(|kind| kind.name()));
            note(&format!(
                "left behind: {} (only keys were selected, and this format does not hold those)",
                names.join(", ")
            ));
        }
        let stream = match self.stream {
            Stream::Rdb(writer, _) => writer.finish()?,
            Stream::Commands(writer) => writer.finish()?,
            Stream::Text(mut stream) => {
                stream.flush()?;
                stream
            }
        };
        Ok((stream, self.keys, self.losses))
    }
}

fn leave_behind(entry: &Entry, why: &str) {
    let (what, name) = (entry.kind.name(), entry.shown_name());
    note(&format!("left behind: {what}: {name} ({why})"));
}
