//! The unfinished uploads of a keyspace. They are replicated state, but no command reads them.
//!
//! Only the leader that began an upload continues it. So that leader may give a value up without
//! telling the followers, after a bad piece or a rollback: the next step in the log can only be DROP.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Weak;

use bytes::BytesMut;
use holdfast_formats::rdb::RdbWriter;
use holdfast_resp::{encode_command, read_command};

use super::{SharedValue, Step, Upload, join};
use crate::error::{CommandError, UploadError};
use crate::keyspace::{DatabaseIndex, Keyspace, Mode};
use crate::number::parse_i64;
use crate::value::{Value, ValueRef};
use crate::values::encodings::Encodings;
use crate::values::unordered::Unordered;

/// The snapshot field that holds one step of an unfinished upload.
pub const FIELD: &[u8] = b"hf-piece";

/// From this size on, a copy of a staged table matters.
const TABLE_BYTES_MIN: usize = 16 << 20;
/// After this long without a piece, a table no longer counts as arriving.
const STALLED_AFTER_MS: i64 = 60_000;

/// The unfinished uploads.
#[derive(Debug, Default)]
pub struct Uploads {
    staged: BTreeMap<Upload, Staged>,
    /// The upload that the running command has begun.
    unclaimed: Option<Upload>,
    /// Those that have changed since the undo log was opened.
    changed: Vec<Upload>,
    /// See [`Keyspace::is_receiving_table`].
    receiving_until_ms: i64,
}

#[derive(Debug, Default)]
struct Staged {
    /// `None` once it was given up.
    value: Option<Value>,
    /// `None` unless it was begun here, and can be continued.
    owner: Option<Owner>,
}

/// Who sends the pieces. Only the leader knows that.
#[derive(Clone, Debug)]
pub enum Owner {
    /// The session with this id.
    Client(u64),
    /// A job, for as long as it holds the other end.
    Job(Weak<()>),
}

impl Uploads {
    /// Names the owner of the upload that the last command has begun, if any.
    #[inline]
    pub fn claim(&mut self, owner: impl FnOnce() -> Owner) {
        if self.unclaimed.is_some()
            && let Some(staged) = self
                .unclaimed
                .take()
                .and_then(|it| self.staged.get_mut(&it))
            && staged.owner.is_some()
        {
            staged.owner = Some(owner());
        }
    }

    /// The uploads that nobody can finish here.
    pub fn abandoned(&self, has_session: impl Fn(u64) -> bool) -> impl Iterator<Item = &Upload> {
        let all = self.staged.iter();
        let abandoned = all.filter(move |(_, staged)| match &staged.owner {
            Some(Owner::Client(id)) => !has_session(*id),
            Some(Owner::Job(job)) => job.strong_count() == 0,
            None => true,
        });
        abandoned.map(|(upload, _)| upload)
    }

    /// What each upload has staged so far.
    pub fn values(&self) -> impl Iterator<Item = (&Upload, ValueRef<'_>)> {
        let all = self.staged.iter();
        all.filter_map(|(upload, staged)| Some((upload, staged.value.as_ref()?.as_ref())))
    }

    /// The memory of the staged hashes, sets and sorted sets, which a piece changes all over.
    #[must_use]
    pub fn tables_bytes(&self) -> usize {
        let tables = self
            .values()
            .filter(|(_, value)| Unordered::of(*value).is_some());
        tables.map(|(_, value)| value.allocated_bytes()).sum()
    }

    /// Stages a value without any effect, and replaces an upload of that name.
    pub fn put(&mut self, upload: Upload, value: Value) {
        let (value, owner) = (Some(value), Some(Owner::Job(Weak::new())));
        self.staged.insert(upload, Staged { value, owner });
    }

    /// The uploads as they are now, for a snapshot.
    #[must_use]
    pub fn capture(&self) -> CapturedUploads {
        let share = |value: &Value| SharedValue::of(value.as_ref());
        let all = self.staged.iter();
        CapturedUploads(
            all.map(|(name, it)| (name.clone(), it.value.as_ref().map(share)))
                .collect(),
        )
    }

    /// Loads a [`FIELD`] of a snapshot. `None` if it is invalid.
    pub fn load_field(&mut self, field: &[u8], encodings: &Encodings) -> Option<()> {
        let (database, words) = parse_field(field)?;
        let ((upload, step), piece) = (Upload::of(database, &words)?, words.get(3)?);
        match (step, &mut self.staged.entry(upload).or_default().value) {
            (Step::Begin, value @ None) => *value = Some(join::decode(piece, encodings).ok()?),
            (Step::Add, Some(value)) => join::add(value, piece, encodings).ok()?,
            (Step::Drop, None) => {}
            _ => return None,
        }
        Some(())
    }

    /// Adds the uploads of another section of a snapshot.
    pub(crate) fn append(&mut self, mut other: Self) {
        self.staged.append(&mut other.staged);
    }

    /// The number of changes that were made under the undo log.
    pub(crate) const fn changed_count(&self) -> usize {
        self.changed.len()
    }

    /// Keeps the changes that were made under the undo log.
    pub(crate) fn release_savepoint(&mut self) {
        self.changed.clear();
    }
}

impl Keyspace {
    /// Whether a large hash, set or sorted set is arriving. A snapshot had better wait: it would share
    /// the table, and the next pieces or writes would copy all of it.
    pub const fn is_receiving_table(&self) -> bool {
        self.now_ms() < self.uploads.receiving_until_ms
    }

    /// Call when an upload has ended. The keys of a slot move have arrived only when that ends.
    fn stop_receiving(&mut self) {
        if !self.is_staging() && self.uploads.staged.is_empty() {
            self.uploads.receiving_until_ms = 0;
        }
    }

    pub(crate) fn begin_upload(
        &mut self,
        upload: Upload,
        piece: &[u8],
    ) -> Result<(), CommandError> {
        let value = join::decode(piece, &self.encodings)?;
        if self.mode() == Mode::Replay {
            self.drop_upload(&upload);
            self.uploads.staged.entry(upload).or_default().value = Some(value);
        } else if self.uploads.staged.contains_key(&upload) {
            return Err(UploadError::Exists.into());
        } else {
            self.before_upload_changes(&upload);
            self.uploads.unclaimed = Some(upload.clone());
            self.uploads.put(upload, value);
        }
        Ok(())
    }

    pub(crate) fn add_piece(&mut self, upload: Upload, piece: &[u8]) -> Result<(), CommandError> {
        let encodings = self.encodings;
        let value = self.staged_mut(&upload)?;
        let added = join::add(value, piece, &encodings);
        if Unordered::of(value.as_ref()).is_some()
            && super::exceeds(value.as_ref(), TABLE_BYTES_MIN)
        {
            self.uploads.receiving_until_ms = self.now_ms().saturating_add(STALLED_AFTER_MS);
        }
        self.before_upload_changes(&upload);
        added.inspect_err(|_| self.give_up_upload(upload))
    }

    /// Removes an upload, if its value has this length.
    pub(crate) fn end_upload(
        &mut self,
        upload: &Upload,
        length: &[u8],
    ) -> Result<Value, CommandError> {
        let length = parse_i64(length).and_then(|it| u64::try_from(it).ok());
        if super::length(self.staged_mut(upload)?.as_ref()) != length {
            return Err(UploadError::Length.into());
        }
        self.before_upload_changes(upload);
        let staged = self.uploads.staged.remove(upload);
        self.stop_receiving();
        Ok(staged.and_then(|it| it.value).expect("it was just found"))
    }

    /// This cannot be rolled back.
    pub(crate) fn drop_upload(&mut self, upload: &Upload) {
        if let Some(value) = self.uploads.staged.remove(upload).and_then(|it| it.value) {
            self.discard(value);
            self.stop_receiving();
        }
    }

    pub(crate) fn drop_uploads(&mut self, is_dropped: impl Fn(&Upload) -> bool) {
        let names = self.uploads.staged.keys().filter(|it| is_dropped(it));
        for upload in names.cloned().collect::<Vec<_>>() {
            self.drop_upload(&upload);
        }
        if self.uploads.staged.is_empty() {
            self.uploads.receiving_until_ms = 0;
        }
    }

    /// Gives up the uploads that have changed under the undo log, after its first changes.
    pub(crate) fn roll_back_uploads(&mut self, kept_count: usize) {
        for upload in self.uploads.changed.split_off(kept_count) {
            self.give_up_upload(upload);
        }
    }

    /// Frees the value. The name stays until DROP is logged, which frees it on the followers.
    fn give_up_upload(&mut self, upload: Upload) {
        self.drop_upload(&upload);
        self.uploads.staged.insert(upload, Staged::default());
    }

    fn before_upload_changes(&mut self, upload: &Upload) {
        if self.has_undo_log() {
            self.uploads.changed.push(upload.clone());
        }
    }

    fn staged_mut(&mut self, upload: &Upload) -> Result<&mut Value, CommandError> {
        let is_replay = self.mode() == Mode::Replay;
        let staged = self.uploads.staged.get_mut(upload);
        let staged = staged.filter(|it| is_replay || it.owner.is_some());
        staged
            .and_then(|it| it.value.as_mut())
            .ok_or_else(|| UploadError::Unknown.into())
    }
}

/// The unfinished uploads at one moment.
#[derive(Clone, Debug, Default)]
pub struct CapturedUploads(Vec<(Upload, Option<SharedValue>)>);

impl CapturedUploads {
    /// Calls `each` with the commands that stage them again. DROP stands for one that was given up.
    ///
    /// # Errors
    /// `each` fails.
    pub fn for_each_command<E>(
        &self,
        mut each: impl FnMut(DatabaseIndex, &[&[u8]]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.0.iter().try_for_each(|(upload, value)| match value {
            Some(value) => upload.stage(value, |words| each(upload.database, words)),
            None => each(upload.database, &upload.command(Step::Drop, b"")),
        })
    }

    /// Writes them after the keys of a snapshot, where `database` is selected.
    ///
    /// # Errors
    /// Writing to the underlying stream fails.
    pub fn write<W: Write>(&self, writer: &mut RdbWriter<W>, database: u32) -> io::Result<()> {
        if !self.0.is_empty() {
            // Readers of the file's head stop here, even if there is no key.
            writer.select_db(database.into())?;
        }
        self.for_each_command(|database, words| {
            let mut field = BytesMut::from(&database.0.to_le_bytes()[..]);
            encode_command(words, &mut field);
            writer.aux(FIELD, &field)
        })
    }
}

/// Whether a [`FIELD`] can be decoded.
#[must_use]
pub fn is_valid_field(field: &[u8], encodings: &Encodings) -> bool {
    parse_field(field).is_some_and(|(_, words)| {
        Step::of(&words) == Some(Step::Drop)
            || words
                .get(3)
                .is_some_and(|piece| join::decode(piece, encodings).is_ok())
    })
}

/// The database and the command in a [`FIELD`].
#[must_use]
pub fn parse_field(field: &[u8]) -> Option<(DatabaseIndex, Vec<&[u8]>)> {
    let ((database, command), mut words) = (field.split_first_chunk()?, Vec::new());
    let is_whole = read_command(command, &mut words).ok()? == command.len();
    let database = DatabaseIndex(u32::from_le_bytes(*database));
    (is_whole && Step::is_invisible(&words)).then_some((database, words))
}
