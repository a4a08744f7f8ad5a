//! The interface between handlers and the keyspace. A read handler gets a [`ReadContext`] and
//! cannot write. A write handler gets a [`WriteContext`], which also records effects.
//!
//! A write handler logs its changes in the order in which it makes them. It calls
//! [`WriteContext::log_as_given`] if the command is deterministic, and [`WriteContext::log`] with
//! the resolved result if randomness, time or iteration order played a part.

use std::ops::Range;

use bytes::BytesMut;
use holdfast_resp::{Reply, encode_command};

use crate::args::Args;
use crate::effects::Effects;
use crate::error::CommandError;
use crate::keyspace::{
    Contents, Counts, DatabaseIndex, DirtyTable, Entry, Expiry, Key, Keyspace, Mode, Part,
};
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::subkey::Subkey;
use crate::value::{Collection, Value, ValueRef};
use crate::values::encodings::Encodings;
use crate::values::hash::{HashValue, UnexpiredFields};
use crate::values::set::{SetRef, SetValue, UnexpiredMembers};
use crate::values::string::{StringRef, StringValue};

/// What a handler may know about its caller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    /// The command may block (not in MULTI, not in a script).
    pub may_block: bool,
    /// The command was blocked, and runs again because one of its keys changed.
    pub has_waited: bool,
    /// A script is the caller, so unordered results are sorted.
    pub in_script: bool,
    /// The index of the changed key among the keys that it blocked on. Valid only if `has_waited`.
    pub woken_by: usize,
    /// The reads do not count as a use of the keys (`CLIENT NO-TOUCH`).
    pub no_touch: bool,
    /// The user lacks permission for a key that the command may use without naming it. See
    /// [`crate::command::UnnamedKeys`].
    pub is_confined: bool,
}

/// The context of a read handler.
#[derive(Clone, Copy, Debug)]
pub struct ReadContext<'a> {
    /// All data.
    pub keyspace: &'a Keyspace,
    /// The session's database.
    pub database: DatabaseIndex,
    /// The caller.
    pub caller: Caller,
}

impl<'a> ReadContext<'a> {
    /// The key with its hash and slot.
    pub fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        self.keyspace.key(bytes)
    }

    /// The entry of a key; nothing if it has expired.
    pub fn entry(&self, key: Key<'_>) -> Option<&'a Entry> {
        if self.caller.no_touch {
            self.keyspace.look(self.database, key)
        } else {
            self.keyspace.read(self.database, key)
        }
    }

    /// The value of a key.
    pub fn value(&self, key: Key<'_>) -> Option<ValueRef<'a>> {
        self.entry(key).map(Entry::value)
    }

    /// The string at a key.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub fn string(&self, key: Key<'_>) -> Result<Option<StringRef<'a>>, CommandError> {
        self.value(key).map(string_of).transpose()
    }

    /// The collection at a key.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub fn get<C: Collection>(&self, key: Key<'_>) -> Result<Option<C::Ref<'a>>, CommandError> {
        self.value(key)
            .map(|value| C::of(value).ok_or(CommandError::WrongType))
            .transpose()
    }

    /// The unexpired fields of the hash at a key. Commands that read fields use this instead of
    /// [`Self::get`], which returns the hash as it is stored.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub(crate) fn fields(&self, key: Key<'_>) -> Result<Option<UnexpiredFields<'a>>, CommandError> {
        let hash = self.get::<HashValue>(key)?;
        Ok(hash.map(|hash| UnexpiredFields::new(hash, self.keyspace.expiry_ms())))
    }

    /// Like [`Self::fields`], for a set.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub(crate) fn members(
        &self,
        key: Key<'_>,
    ) -> Result<Option<UnexpiredMembers<'a>>, CommandError> {
        Ok(self.get::<SetValue>(key)?.map(|set| self.unexpired(set)))
    }

    /// Hides the expired members of a set, unless an effect is being replayed.
    #[inline]
    pub(crate) fn unexpired(&self, stored: SetRef<'a>) -> UnexpiredMembers<'a> {
        let now_ms = self.keyspace.expiry_ms();
        let hides = self.keyspace.mode() == Mode::Execute
            && self.keyspace.may_have_due_fields(self.database)
            && stored.ttls().is_any_due(now_ms);
        UnexpiredMembers {
            stored,
            hides_at_ms: hides.then_some(now_ms),
        }
    }

    /// The leader's time in milliseconds since 1970.
    pub const fn now_ms(&self) -> i64 {
        self.keyspace.now_ms()
    }
}

/// The reply of a blocked command that times out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnTimeout {
    /// A null array (`*-1`).
    NullArray,
    /// A null bulk string (`$-1`).
    Null,
    /// The number 0.
    Zero,
    /// The array `[1, 0]` of WAITAOF: synced on this node and on no other.
    OneAndZero,
}

impl OnTimeout {
    /// Writes the reply.
    pub fn write(self, reply: &mut Reply) {
        match self {
            Self::NullArray => reply.null_array(),
            Self::Null => reply.null(),
            Self::Zero => reply.integer(0),
            Self::OneAndZero => {
                reply.array(2);
                reply.integer(1);
                reply.integer(0);
            }
        }
    }
}

/// A blocked command. It runs again whenever one of its keys changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// The command to run then, if it differs from the original. XREAD, for example, replaces `$`
    /// by the last id at the time when it blocked.
    pub command: Option<Vec<Box<[u8]>>>,
    /// The keys that it waits for, in the session's database.
    pub keys: Vec<Box<[u8]>>,
    /// The timeout in milliseconds; `None` for no timeout.
    pub timeout_ms: Option<u64>,
    /// The reply on timeout.
    pub on_timeout: OnTimeout,
}

/// The context of a write handler.
#[derive(Debug)]
pub struct WriteContext<'a> {
    /// All data. Change it through this context, so that nothing goes unrecorded.
    pub keyspace: &'a mut Keyspace,
    /// The session's database.
    pub database: DatabaseIndex,
    /// The caller.
    pub caller: Caller,
    effects: &'a mut Effects,
    given: &'a [&'a [u8]],
    block: Option<Box<Block>>,
}

impl<'a> WriteContext<'a> {
    pub(crate) fn new(
        keyspace: &'a mut Keyspace,
        effects: &'a mut Effects,
        database: DatabaseIndex,
        caller: Caller,
        given: &'a [&'a [u8]],
    ) -> Self {
        Self {
            keyspace,
            database,
            caller,
            effects,
            given,
            block: None,
        }
    }

    pub(crate) fn into_block(self) -> Option<Box<Block>> {
        self.block
    }

    /// Expires `keys` where due and returns a read context. Commands that reply from a key before
    /// they change it use this, because the lookup counts as a hit or miss.
    ///
    /// A follower replays the effect on its own copy of these keys without checking TTLs. Their
    /// removal must therefore be logged before the effect.
    pub fn reading(&mut self, keys: &[Key<'_>]) -> ReadContext<'_> {
        for &key in keys {
            self.expire_if_due(key);
        }
        self.looking()
    }

    /// A read context that removes nothing, for commands that have no effect on an expired key.
    /// They can run while removal is not allowed ([`Keyspace::hides_only`]).
    pub const fn looking(&self) -> ReadContext<'_> {
        ReadContext {
            keyspace: self.keyspace,
            database: self.database,
            caller: self.caller,
        }
    }

    /// The key with its hash and slot.
    pub fn key<'k>(&self, bytes: &'k [u8]) -> Key<'k> {
        self.keyspace.key(bytes)
    }

    /// The leader's time in milliseconds since 1970.
    pub const fn now_ms(&self) -> i64 {
        self.keyspace.now_ms()
    }

    /// Thresholds of the compact encodings.
    pub const fn encodings(&self) -> Encodings {
        self.keyspace.encodings
    }

    /// Runs `body` as if another database were selected.
    pub fn in_database<R>(
        &mut self,
        database: DatabaseIndex,
        body: impl FnOnce(&mut Self) -> R,
    ) -> R {
        let selected = std::mem::replace(&mut self.database, database);
        let result = body(self);
        self.database = selected;
        result
    }

    // ---- reading -------------------------------------------------------------------------------

    /// Removes the key if it has expired, or else its expired fields or members, and logs the
    /// removal. Returns whether the key had expired.
    pub fn expire_if_due(&mut self, key: Key<'_>) -> bool {
        self.keyspace
            .expire_if_due(self.effects, self.database, key)
    }

    /// Handles the first key of a search index that has expired. See [`Keyspace::expire_indexed`].
    pub(crate) fn expire_indexed(&mut self, name: &[u8]) {
        self.keyspace.expire_indexed(self.effects, name, 1);
    }

    /// The entry of a key; one that has expired is removed first.
    pub fn entry(&mut self, key: Key<'_>) -> Option<&Entry> {
        self.expire_if_due(key);
        self.keyspace.read_to_change(self.database, key)
    }

    /// Like [`Self::entry`], but mutable.
    pub(crate) fn entry_mut(&mut self, key: Key<'_>) -> Option<&mut Entry> {
        self.expire_if_due(key);
        self.keyspace
            .read_mut(self.database, key, Counts::AsWriter, Part::All)
    }

    /// The value of a key.
    pub fn value(&mut self, key: Key<'_>) -> Option<ValueRef<'_>> {
        self.entry(key).map(Entry::value)
    }

    /// Whether the key exists.
    pub fn exists(&mut self, key: Key<'_>) -> bool {
        self.entry(key).is_some()
    }

    /// The string at a key.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub fn string(&mut self, key: Key<'_>) -> Result<Option<StringRef<'_>>, CommandError> {
        self.value(key).map(string_of).transpose()
    }

    /// The collection at a key.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub fn get<C: Collection>(&mut self, key: Key<'_>) -> Result<Option<C::Ref<'_>>, CommandError> {
        self.value(key)
            .map(|value| C::of(value).ok_or(CommandError::WrongType))
            .transpose()
    }

    /// The collection at a key, mutable. Call [`Self::changed`] after changing it, and
    /// [`Self::remove_if_empty`] after removing elements.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub fn get_mut<C: Collection>(
        &mut self,
        key: Key<'_>,
    ) -> Result<Option<C::Mut<'_>>, CommandError> {
        self.entry_mut(key)
            .map(|entry| entry.collection_mut::<C>().ok_or(CommandError::WrongType))
            .transpose()
    }

    /// Like [`Self::get_mut`], for a caller that changes only the fields or members in `names`. A
    /// rollback or a snapshot then needs no copy of a large collection.
    ///
    /// # Errors
    /// As [`Self::get_mut`].
    pub(crate) fn elements_mut<'n, C: Collection>(
        &mut self,
        key: Key<'_>,
        names: impl IntoIterator<Item = &'n [u8]>,
    ) -> Result<Option<C::Mut<'_>>, CommandError> {
        self.part_mut::<C>(key, Part::Elements(&mut names.into_iter()))
    }

    /// Like [`Self::get_mut`], for a caller that changes only `part`.
    pub(crate) fn part_mut<C: Collection>(
        &mut self,
        key: Key<'_>,
        part: Part<'_, '_>,
    ) -> Result<Option<C::Mut<'_>>, CommandError> {
        self.expire_if_due(key);
        self.keyspace
            .read_mut(self.database, key, Counts::AsWriter, part)
            .map(|entry| entry.collection_mut::<C>().ok_or(CommandError::WrongType))
            .transpose()
    }

    /// Like [`Self::get_mut`], for commands whose lookup Redis counts as a read (XACK, XCLAIM). It
    /// counts a hit or miss and emits `keymiss`.
    ///
    /// # Errors
    /// As [`Self::get_mut`].
    pub(crate) fn read_mut<C: Collection>(
        &mut self,
        key: Key<'_>,
    ) -> Result<Option<C::Mut<'_>>, CommandError> {
        self.expire_if_due(key);
        self.keyspace
            .read_mut(self.database, key, Counts::AsReader, Part::All)
            .map(|entry| entry.collection_mut::<C>().ok_or(CommandError::WrongType))
            .transpose()
    }

    /// The collection at a key, created if missing. The caller must add an element or call
    /// [`Self::remove_if_empty`].
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub fn get_or_create<C: Collection>(
        &mut self,
        key: Key<'_>,
    ) -> Result<C::Mut<'_>, CommandError> {
        self.part_or_create::<C>(key, Part::All)
    }

    /// Like [`Self::get_or_create`], with the promise of [`Self::elements_mut`].
    ///
    /// # Errors
    /// As [`Self::get_or_create`].
    pub(crate) fn elements_or_create<'n, C: Collection>(
        &mut self,
        key: Key<'_>,
        names: impl IntoIterator<Item = &'n [u8]>,
    ) -> Result<C::Mut<'_>, CommandError> {
        self.part_or_create::<C>(key, Part::Elements(&mut names.into_iter()))
    }

    /// Like [`Self::get_or_create`], for a caller that changes only `part`.
    ///
    /// # Errors
    /// As [`Self::get_or_create`].
    #[inline]
    pub(crate) fn part_or_create<C: Collection>(
        &mut self,
        key: Key<'_>,
        part: Part<'_, '_>,
    ) -> Result<C::Mut<'_>, CommandError> {
        if self.entry(key).is_none() {
            self.put(key, C::empty().into_value(), Expiry::Never);
        }
        let entry = self.keyspace.part_mut(self.database, key, part);
        let entry = entry.expect("the key is there or was just put");
        entry.collection_mut::<C>().ok_or(CommandError::WrongType)
    }

    // ---- writing -------------------------------------------------------------------------------

    /// Stores a value, replacing any existing one.
    pub fn put(&mut self, key: Key<'_>, value: Value, expiry: Expiry) {
        self.put_contents(key, Contents::Value(value), expiry);
    }

    /// Like [`Self::put`], but always emits the `new` notification, as if the old key had been
    /// deleted.
    pub fn put_anew(&mut self, key: Key<'_>, value: Value, expiry: Expiry) {
        self.keyspace
            .put(self.database, key, Contents::Value(value), expiry);
        self.notice_new(key);
    }

    fn put_contents(&mut self, key: Key<'_>, contents: Contents<'_>, expiry: Expiry) {
        if self.keyspace.put(self.database, key, contents, expiry) {
            self.notice_new(key);
        }
    }

    fn notice_new(&mut self, key: Key<'_>) {
        self.keyspace
            .notice(self.database, NotifyClasses::NEW, "new", key.bytes);
    }

    /// Stores the result of a command in place of any old value and TTL, and emits `overwritten`
    /// and `type_changed`.
    pub(crate) fn overwrite(&mut self, key: Key<'_>, value: Value) {
        let old_type = self.type_before_overwrite(key);
        self.put(key, value, Expiry::Never);
        self.notify_overwritten(key, old_type);
    }

    /// The type of the value that is about to be replaced, for [`Self::notify_overwritten`]. `None`
    /// if there is no value, or if neither notification class is enabled.
    #[inline]
    pub(crate) fn type_before_overwrite(&self, key: Key<'_>) -> Option<&'static str> {
        let classes = NotifyClasses::OVERWRITTEN.with(NotifyClasses::TYPE_CHANGED);
        if !self.keyspace.notify.has_any(classes) {
            return None;
        }
        let entry = self.keyspace.stored(self.database, key)?;
        (!entry.is_expired(self.keyspace.expiry_ms())).then(|| entry.value().type_name())
    }

    /// Emits `overwritten` if the key had a value, and `type_changed` if the new type differs.
    #[inline]
    pub(crate) fn notify_overwritten(&mut self, key: Key<'_>, old_type: Option<&'static str>) {
        let Some(old_type) = old_type else { return };
        self.notify(key, NotifyClasses::OVERWRITTEN, "overwritten");
        let new = self.keyspace.stored(self.database, key);
        if new.is_some_and(|entry| entry.value().type_name() != old_type) {
            self.notify(key, NotifyClasses::TYPE_CHANGED, "type_changed");
        }
    }

    /// Stores a string, with the events of an overwrite. The canonical text of an integer is
    /// stored as an integer.
    pub fn put_string(&mut self, key: Key<'_>, bytes: &[u8], expiry: Expiry) {
        let string = StringRef::from_bytes(bytes);
        let old_type = self.type_before_overwrite(key);
        self.put_contents(key, Contents::String(string), expiry);
        self.notify_overwritten(key, old_type);
    }

    /// Changes the bytes of a string in place; an absent one starts empty. `edit` may append to it,
    /// and overwrite the bytes in `ranges`.
    ///
    /// # Errors
    /// `WRONGTYPE` if the key holds another type.
    pub fn edit_string<R>(
        &mut self,
        key: Key<'_>,
        ranges: impl IntoIterator<Item = Range<usize>>,
        edit: impl FnOnce(&mut Vec<u8>) -> R,
    ) -> Result<R, CommandError> {
        self.expire_if_due(key);
        let part = Part::Bytes(&mut ranges.into_iter());
        if let Some(entry) = self
            .keyspace
            .read_mut(self.database, key, Counts::AsWriter, part)
        {
            return entry.edit_string(edit).ok_or(CommandError::WrongType);
        }
        let mut bytes = Vec::new();
        let result = edit(&mut bytes);
        let value = Value::String(StringValue::Edited(bytes));
        self.put(key, value, Expiry::Never);
        Ok(result)
    }

    /// Sets or removes the expiry time of a key. Returns whether the key exists.
    pub fn set_deadline(&mut self, key: Key<'_>, expires_at_ms: Option<i64>) -> bool {
        self.expire_if_due(key);
        self.keyspace
            .set_deadline(self.database, key, expires_at_ms)
    }

    /// Updates the expiry index after the TTLs of fields or members have changed.
    pub fn field_deadlines_changed(&mut self, key: Key<'_>) {
        self.keyspace.note_field_deadlines(self.database, key);
    }

    /// Updates the label index after the labels of a time series have changed.
    pub fn labels_changed(&mut self, key: Key<'_>) {
        self.keyspace.note_labels(self.database, key);
    }

    /// Sets the access clock of a key.
    pub fn set_access(&mut self, key: Key<'_>, access: u32) {
        if let Some(entry) = self.keyspace.entry_mut(self.database, key) {
            entry.set_access(access);
        }
    }

    /// Removes a key and returns whether it existed. Large values are freed in the background.
    pub fn remove(&mut self, key: Key<'_>) -> bool {
        self.expire_if_due(key);
        self.keyspace.remove(self.database, key)
    }

    /// Removes a key and returns its value and expiry time (`RENAME`, `MOVE`).
    pub fn take(&mut self, key: Key<'_>) -> Option<(Value, Option<i64>)> {
        self.expire_if_due(key);
        self.keyspace.take(self.database, key)
    }

    /// Removes the key if its collection is empty, and emits `del`.
    pub fn remove_if_empty<C: Collection>(&mut self, key: Key<'_>) -> bool {
        let found = self.keyspace.stored(self.database, key);
        let is_empty = found
            .and_then(|entry| C::of(entry.value()))
            .is_some_and(C::has_no_elements);
        if is_empty {
            self.keyspace.remove(self.database, key);
            self.changed(key, NotifyClasses::GENERIC, "del");
        }
        is_empty
    }

    /// Runs `write`, which sets fields of the hash at `key`. If all old fields have expired, the key
    /// and its TTL survive as in Redis, and subscribers see neither `del` nor `new`.
    pub(crate) fn keeping_hash<R>(
        &mut self,
        key: Key<'_>,
        write: impl FnOnce(&mut Self) -> R,
    ) -> R {
        let was_emptied = self
            .keyspace
            .empty_expired_hash(self.effects, self.database, key);
        let result = write(self);
        if was_emptied && !self.remove_if_empty::<HashValue>(key) {
            // On replay the key goes with its last field and is created again, without a TTL.
            let stored = self.keyspace.stored(self.database, key);
            if let Some(at_ms) = stored.and_then(Entry::expires_at_ms) {
                self.log(&[b"PEXPIREAT", key.bytes, DecimalBuffer::new().format(at_ms)]);
            }
            self.log_blessing(key);
        }
        result
    }

    // ---- notifying and logging -----------------------------------------------------------------

    /// Marks a key as changed by `event`. Reads of it wait for this batch to commit, transactions
    /// that watch it fail, blocked commands run again, and subscribers are notified.
    pub fn changed(&mut self, key: Key<'_>, class: NotifyClasses, event: &'static str) {
        self.keyspace.mark_changed(self.database, key);
        self.keyspace.notice(self.database, class, event, key.bytes);
    }

    /// Like [`Self::changed`], for an event that concerns some fields of a hash.
    pub(crate) fn changed_fields(
        &mut self,
        key: Key<'_>,
        event: &'static str,
        fields: impl IntoIterator<Item: AsRef<[u8]>>,
    ) {
        self.keyspace.mark_changed(self.database, key);
        self.notify_fields(key, event, fields);
    }

    /// Like [`Self::notify`], for an event that concerns some fields of a hash.
    pub(crate) fn notify_fields(
        &mut self,
        key: Key<'_>,
        event: &'static str,
        fields: impl IntoIterator<Item: AsRef<[u8]>>,
    ) {
        self.keyspace
            .notice_fields(self.database, (Subkey::Field, event), key.bytes, fields);
    }

    /// Like [`Self::changed`], without a notification.
    pub fn changed_quietly(&mut self, key: Key<'_>) {
        self.keyspace.mark_changed(self.database, key);
    }

    /// Marks a change to a key's metadata, such as consumer groups. Reads wait for this batch to
    /// commit. Watchers, blocked commands and subscribers are not affected.
    pub fn changed_beside(&mut self, key: Key<'_>) {
        self.keyspace.mark_changed_beside(self.database, key);
    }

    /// Reruns the commands that are blocked on a key, without marking it as changed.
    pub fn wake_waiting(&mut self, key: Key<'_>) {
        self.keyspace.wake_waiting(self.database, key);
    }

    /// Emits a keyspace notification without marking the key as changed.
    pub fn notify(&mut self, key: Key<'_>, class: NotifyClasses, event: &'static str) {
        self.keyspace.notice(self.database, class, event, key.bytes);
    }

    /// Records the command as the client gave it.
    pub fn log_as_given(&mut self) {
        self.log(self.given);
    }

    /// Records the command as the client gave it. Redis does not know it, so its replicas get `substitute`.
    pub(crate) fn log_with_substitute(&mut self, substitute: &[&[u8]]) {
        self.log_with_substitutes(self.given, || {
            let mut encoded = BytesMut::new();
            encode_command(substitute, &mut encoded);
            encoded
        });
    }

    /// Records a command that Redis does not know. Its replicas get the encoded `substitutes`.
    pub(crate) fn log_with_substitutes(
        &mut self,
        command: &[&[u8]],
        substitutes: impl FnOnce() -> BytesMut,
    ) {
        if self.keyspace.mode() == Mode::Execute {
            self.effects
                .push_with_substitutes(self.database, command, substitutes);
        }
    }

    /// If `has_changed`, marks state outside the keys (scripts, users) as dirty and logs the
    /// command.
    pub fn changed_beside_keys(&mut self, has_changed: bool, mark: fn(&mut DirtyTable)) {
        if has_changed {
            mark(&mut self.keyspace.dirty);
            self.log_as_given();
        }
    }

    /// Records a deterministic command that reproduces the change.
    pub fn log(&mut self, command: &[&[u8]]) {
        if self.keyspace.mode() == Mode::Execute {
            self.effects.push(self.database, command);
        }
    }

    /// Records that a key is still blessed, if it is, after effects that delete it and create it again.
    pub(crate) fn log_blessing(&mut self, key: Key<'_>) {
        if self.keyspace.is_blessed(self.database, key) {
            self.log(&[b"BLESS", b"SET", key.bytes, b"NO-EVICT"]);
        }
    }

    /// Both at once, for a change outside the keys that logs itself.
    pub(crate) const fn keyspace_and_effects(&mut self) -> (&mut Keyspace, &mut Effects) {
        (self.keyspace, self.effects)
    }

    /// Blocks the session until one of the keys changes. The handler must not have replied
    /// anything, nor have changed anything that running it again would change once more.
    pub fn block(&mut self, block: Block) {
        debug_assert!(
            self.caller.may_block,
            "a caller that may not block gets a reply instead"
        );
        self.block = Some(Box::new(block));
    }

    /// The words as the client gave them, the name first.
    pub const fn given_words(&self) -> &'a [&'a [u8]] {
        self.given
    }

    /// The arguments as the client gave them.
    pub const fn given(&self) -> Args<'a> {
        Args::new(self.given, 0)
    }
}

const fn string_of(value: ValueRef<'_>) -> Result<StringRef<'_>, CommandError> {
    match value {
        ValueRef::String(string) => Ok(string),
        _ => Err(CommandError::WrongType),
    }
}
