//! Turns a key of RDB data into an item, or into pieces if it is large.

use std::path::Path;
use std::sync::atomic::Ordering;

use holdfast_engine::clock::ClockRecord;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger;
use holdfast_engine::newer::Omitted;
use holdfast_engine::pieces::{self, Checksum, SharedValue, Splitter, Step, Upload};
use holdfast_engine::saved::{self, KeyPrefix};
use holdfast_engine::value::Value;
use holdfast_engine::values::ttls::Expiring as _;
use holdfast_files::Opened;
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::{Compression, Content, DumpWriter, KeyRecord, RdbReader, Refused};

use super::ledgers::is_import_mark;
use super::{Batch, Purpose, Reader, SourceError, format_error};
use crate::migration::import::item::Item;
use crate::migration::import::modules::{KEY_METADATA, ModuleFilter, ModulePolicy};
use crate::migration::import::shards;
use crate::platform::random;

/// A key that is being read. It is held back until the fields that follow it have been read.
pub(super) struct OpenKey {
    database: u32,
    record: KeyRecord,
    /// The clock of the Holdfast that wrote the file.
    source_clock: ClockRecord,
    /// What has expired by this time is dropped.
    now_ms: i64,
    /// Whether any fragment had something that has not expired.
    is_alive: bool,
    sent: Option<Box<LargeKey>>,
    /// The member that KeyDB's next TTL is for.
    pub(super) member: Option<Vec<u8>>,
    /// Commands that set the TTLs of fields that were sent already.
    late_ttls: Vec<Item>,
}

/// A key whose value was sent in pieces.
#[derive(Debug)]
pub(in crate::migration::import) struct LargeKey {
    pub(crate) upload: Upload,
    pub(crate) record: KeyRecord,
    pub(crate) length: u64,
    pub(crate) checksum: Checksum,
    /// About how much memory the value takes.
    pub(crate) bytes: usize,
}

impl Reader<'_> {
    pub(super) fn open_key(
        &self,
        database: u32,
        mut record: KeyRecord,
        source_clock: ClockRecord,
        now_ms: i64,
    ) -> OpenKey {
        record.expires_at_ms = record
            .expires_at_ms
            .map(|at| self.deadline(source_clock, at));
        // A captured key that is overdue expires after the import, so that it gets its entry.
        let is_captured = self
            .change_rules
            .cover(DatabaseIndex(database), &record.key);
        OpenKey {
            database,
            record,
            source_clock,
            now_ms: if is_captured { 0 } else { now_ms },
            is_alive: false,
            sent: None,
            member: None,
            late_ttls: Vec::new(),
        }
    }

    /// An expiry time of the file, in the log's time.
    fn deadline(&self, source_clock: ClockRecord, at_ms: i64) -> i64 {
        let wall_ms = source_clock.shown_deadline(at_ms);
        self.settings.clock.stored_deadline(wall_ms)
    }

    /// Sends all fragments of a value but the last, which it returns. `None` if the value is empty
    /// or skipped.
    pub(super) fn read_value(
        &mut self,
        path: &Path,
        rdb: &mut RdbReader<Opened>,
        key: &mut OpenKey,
        prefix: KeyPrefix,
    ) -> Result<Option<Value>, SourceError> {
        let (settings, at) = (self.settings, rdb.position());
        let mut failure = None;
        let mut emit = |mut fragment| {
            let sent = self
                .admit(path, key, &mut fragment)
                .and_then(|is_wanted| match is_wanted {
                    true => self.send_fragment(key, &fragment),
                    false => Ok(()),
                });
            failure = sent.err();
            failure.is_none().ok_or(Refused("the import has failed"))
        };
        let mut sink = ModuleFilter {
            splitter: Splitter::new(&settings.encodings, prefix, &mut emit),
            absent: None,
        };
        let content = rdb.read_value(&mut sink);
        let (absent, last) = (sink.absent, sink.splitter.finish());
        let content =
            content.map_err(|error| failure.unwrap_or_else(|| format_error(path)(error)))?;
        let (name, has_metadata) = (&key.record.key, !key.record.metadata.is_empty());
        if let Some(what) = absent.or(has_metadata.then_some(KEY_METADATA)) {
            self.omit(path, settings.modules, name, Omitted::Data(what))?;
        }
        if absent.is_some() || content == Content::Empty {
            return Ok(None);
        }
        let last = last.map_err(|Refused(what)| SourceError::NotKept {
            path: path.to_owned(),
            at,
            what,
        })?;
        Ok(Some(last))
    }

    fn omit(
        &mut self,
        path: &Path,
        policy: ModulePolicy,
        key: &[u8],
        omitted: Omitted,
    ) -> Result<(), SourceError> {
        let noted = self.omissions.note(policy, key, omitted);
        noted.map_err(|source| SourceError::Unsupported {
            path: path.to_owned(),
            source,
        })
    }

    /// Keeps the TTL of a hash field. That of another member is lost.
    pub(super) fn add_member_ttl(
        &mut self,
        path: &Path,
        (key, last): &mut (OpenKey, Value),
        time: &[u8],
    ) -> Result<(), SourceError> {
        let name = &key.record.key;
        let (Value::Hash(hash), Some(field), Some(at_ms)) =
            (last, key.member.take(), parse_i64(time))
        else {
            self.losses
                .add("members of sets and sorted sets lose the TTLs that KeyDB gave them");
            let omitted = Omitted::Data("KeyDB's TTL of a member; the member is kept without it");
            return self.omit(path, ModulePolicy::Skipped, name, omitted);
        };
        let (at_ms, seed) = (at_ms.max(1), self.settings.encodings.seed);
        if !hash.set_deadline(&field, Some(at_ms), seed) && key.sent.is_some() {
            let time = at_ms.to_string();
            let words: [&[u8]; 6] = [
                b"HPEXPIREAT",
                name,
                time.as_bytes(),
                b"FIELDS",
                b"1",
                &field,
            ];
            key.late_ttls.push(Item::Command {
                database: key.database,
                arguments: words.map(<[u8]>::to_vec).into(),
            });
        }
        Ok(())
    }

    /// Ends a key with its last fragment.
    pub(super) fn add_key(
        &mut self,
        path: &Path,
        (mut key, mut last): (OpenKey, Value),
    ) -> Result<(), SourceError> {
        if let Some(coverage) = &mut self.coverage {
            coverage.add_key(&key.record.key);
        }
        if self.admit(path, &mut key, &mut last)? {
            let is_large = pieces::is_large(last.as_ref());
            if key.sent.is_none() && !is_large {
                return self.add_whole(key, &last);
            }
            self.send_fragment(&mut key, &last)?;
        }
        match key.sent {
            Some(large) => {
                self.counts.keys += 1;
                self.counts.commands += key.late_ttls.len() as u64;
                (self.batches)(Batch::End(large))?;
            }
            None if key.is_alive => {
                self.settings.foreign_count.fetch_add(1, Ordering::Relaxed);
            }
            None => self.counts.expired += 1,
        }
        key.late_ttls.into_iter().try_for_each(|it| self.push(it))
    }

    /// Puts the TTLs of a fragment's elements into the log's time, and removes the expired ones. Returns
    /// whether the rest is to be imported.
    fn admit(
        &mut self,
        path: &Path,
        key: &mut OpenKey,
        fragment: &mut Value,
    ) -> Result<bool, SourceError> {
        self.database(path, key.database.into())?;
        let translate = |at| self.deadline(key.source_clock, at);
        if let Some(translated) = fragment.as_ref().with_deadlines(translate) {
            *fragment = translated;
        }
        if fragment.as_ref().ttls().are_all_due(key.now_ms) {
            return Ok(false);
        }
        if let Some(elements) = fragment.as_expiring() {
            elements.take_due(key.now_ms, usize::MAX);
        }
        if key.record.expires_at_ms.is_some_and(|at| at <= key.now_ms)
            || is_import_mark(&key.record.key)
        {
            return Ok(false);
        }
        key.is_alive = true;
        let master_slots = self.settings.master_slots.as_ref();
        if master_slots.is_some_and(|it| !it.has_key(&key.record.key)) {
            return Ok(false);
        }
        let mut is_own = true;
        if let Some(map) = &self.settings.slots {
            shards::check_key(path, key.database, &key.record.key, fragment.as_ref())?;
            is_own = map.owns(hash_slot(&key.record.key));
        }
        // No shard begins an import that another one refuses.
        if is_own || self.settings.is_for_all_shards() {
            self.mark_gaps(path, &key.record.key, fragment)?;
        }
        Ok(is_own)
    }

    fn send_fragment(&mut self, key: &mut OpenKey, fragment: &Value) -> Result<(), SourceError> {
        self.note_part(key.database, &key.record.key, fragment)?;
        let mut step = Step::Add;
        if key.sent.is_none() {
            step = Step::Begin;
            self.send_batch()?;
        }
        let large = key.sent.get_or_insert_with(|| {
            let id = random::random_u64().to_string();
            Box::new(LargeKey {
                upload: Upload::new(DatabaseIndex(key.database), &key.record.key, id.as_bytes()),
                record: key.record.clone(),
                length: 0,
                checksum: Checksum::default(),
                bytes: 0,
            })
        });
        let value = SharedValue::of(fragment.as_ref());
        large.length += value.length();
        if self.purpose == Purpose::Import {
            large.checksum.add(&value);
        }
        large.bytes += fragment.as_ref().allocated_bytes();
        value.cut(&mut |piece| {
            (self.batches)(Batch::Piece(large.upload.clone(), step.advance(), piece))
        })
    }

    fn add_whole(
        &mut self,
        OpenKey {
            database, record, ..
        }: OpenKey,
        value: &Value,
    ) -> Result<(), SourceError> {
        self.note_part(database, &record.key, value)?;
        let digest = match self.purpose {
            Purpose::Import => {
                let (index, of_value) = (DatabaseIndex(database), digest::of_value(value.as_ref()));
                digest::of_key(index, &record.key, record.expires_at_ms, of_value)
            }
            Purpose::Survey => Digest::default(),
        };
        self.counts.digest = self.counts.digest.plus(digest);
        self.counts.keys += 1;
        let mut writer = DumpWriter::new(Compression::None);
        saved::write_value(value.as_ref(), writer.value()).expect("writing to memory cannot fail");
        let is_head = ledger::is_head(&record.key, value.as_ref());
        let item = Item::Key {
            database,
            key: record.key,
            payload: writer.finish(),
            expires_at_ms: record.expires_at_ms,
            is_blessed: record.is_blessed,
            idle_seconds: record.idle_seconds,
            frequency: record.frequency,
            digest,
        };
        if is_head {
            self.ledgers.heads.push(item);
            return Ok(());
        }
        self.push(item)
    }
}
