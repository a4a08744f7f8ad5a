//! Stores the large keys of an import, piece by piece. Each is compared with the input on another
//! thread before it becomes visible.

use std::collections::HashMap;
use std::sync::Arc;

use holdfast_engine::commands::generic::bless;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::error::ClusterError;
use holdfast_engine::keyspace::{DatabaseIndex, Entry};
use holdfast_engine::pieces::{Checksum, Owner, SharedValue, Step, Upload};
use tracing::warn;

use super::execute::{can_write, check_process_memory, failed, with_restore_options};
use super::source::{self, Batch, LargeKey};
use super::{ImportError, commands, in_background, wait_until};
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::node::exec::memory::eviction;
use crate::node::files::import_options::Present;
use crate::node::log_space;
use crate::platform::allocator::Exemption;

/// While a key arrives, memory may exceed `maxmemory` by this part of it.
const OVERLAP_DIVISOR: usize = 4;

/// The memory that each large key of the input will take.
type Sizes = HashMap<(DatabaseIndex, Vec<u8>), usize>;

pub(super) struct Uploader {
    settings: source::Settings,
    present: Present,
    /// However the import ends, its pieces are dropped once this is gone.
    owner: Arc<()>,
    /// The batch of the last piece.
    last_seq: u64,
    sizes: Option<Sizes>,
    /// What replacing the current key will free.
    overlap: Exemption,
}

impl Uploader {
    pub(super) fn new(settings: &source::Settings, present: Present) -> Self {
        Self {
            settings: source::Settings {
                foreign_count: Arc::default(),
                ..settings.clone()
            },
            present,
            owner: Arc::default(),
            last_seq: 0,
            sizes: None,
            overlap: Exemption::default(),
        }
    }

    pub(super) async fn stage(
        &mut self,
        shared: &Shared,
        (upload, step): (&Upload, Step),
        piece: &[u8],
    ) -> Result<(), ImportError> {
        if is_change_stream(&shared.borrow(), upload) {
            return Ok(());
        }
        if step == Step::Begin {
            self.check_room(shared, upload).await?;
        }
        tokio::task::yield_now().await;
        self.wait_to_write(shared, piece.len()).await?;
        let core = &mut *shared.borrow_mut();
        check_process_memory(core)?;
        // Like any write, a key that begins below the limit may end above it, unless that evicts.
        let bytes_max = core.config.maxmemory + core.config.maxmemory / OVERLAP_DIVISOR;
        if eviction::make_room(core) == eviction::Headroom::Lacking
            && (step == Step::Begin
                || eviction::is_imminent(core)
                || eviction::counted_bytes(core) > bytes_max)
        {
            return Err(ImportError::Memory);
        }
        self.last_seq = core.group.keyspace().dirty.filling();
        execute(core, upload.database, &upload.command(step, piece))?;
        let owner = || Owner::Job(Arc::downgrade(&self.owner));
        core.group.keyspace_mut().uploads.claim(owner);
        Ok(())
    }

    /// Stores a key whose pieces are staged, and returns its digest.
    pub(super) async fn finish(
        &mut self,
        shared: &Shared,
        key: &LargeKey,
    ) -> Result<Digest, ImportError> {
        let LargeKey { upload, record, .. } = key;
        let name = upload.key.escape_ascii().to_string();
        if is_change_stream(&shared.borrow(), upload) {
            warn!(key = %name, "not imported: the key is a change stream here");
            return Ok(Digest::default());
        }
        let value = {
            let core = shared.borrow();
            let staged = core
                .group
                .keyspace()
                .uploads
                .values()
                .find(|it| it.0 == upload);
            SharedValue::of(staged.ok_or(ImportError::Stopped)?.1)
        };
        let (checksum, digest) =
            in_background(move || (Checksum::of(&value), value.digest())).await?;
        if checksum != key.checksum {
            return Err(ImportError::Key(name));
        }
        self.wait_to_write(shared, 0).await?;
        let usage = (record.idle_seconds, record.frequency);
        with_restore_options(self.present, usage, |options| {
            upload.end(key.length, record.expires_at_ms, options, |command| {
                execute(&mut shared.borrow_mut(), upload.database, command)
            })
        })?;
        if record.is_blessed {
            execute(
                &mut shared.borrow_mut(),
                upload.database,
                &bless::effect(&upload.key),
            )?;
        }
        self.overlap.end();
        Ok(digest::of_key(
            upload.database,
            &upload.key,
            record.expires_at_ms,
            digest,
        ))
    }

    /// A follower applies a batch in one step, so each piece waits for a batch of its own.
    async fn wait_to_write(&self, shared: &Shared, bytes: usize) -> Result<(), ImportError> {
        let is_leading = |core: &Core| core.group.is_leading();
        wait_until(shared, |core| {
            let is_sealed = core.group.keyspace().dirty.filling() != self.last_seq;
            !is_leading(core)
                || is_sealed && can_write(core) && log_space::check_size(core, bytes).is_ok()
        })
        .await;
        is_leading(&shared.borrow()).ok_or(ImportError::Stopped)
    }

    /// A key keeps its old value until the new one is complete, and that must evict nothing.
    async fn check_room(&mut self, shared: &Shared, upload: &Upload) -> Result<(), ImportError> {
        let (bytes_max, old_bytes) = {
            let core = shared.borrow();
            let keyspace = core.group.keyspace();
            let old = keyspace.stored(upload.database, keyspace.key(&upload.key));
            (core.config.maxmemory, old.map_or(0, Entry::allocated_bytes))
        };
        let overlap_max = bytes_max / OVERLAP_DIVISOR;
        if bytes_max > 0 && old_bytes > overlap_max {
            let new_bytes = self.size_of(upload).await?;
            if eviction::counted_bytes(&shared.borrow()) + new_bytes > bytes_max + overlap_max {
                let key = commands::shown(&[&upload.key]);
                let reason = format!(
                    "OOM maxmemory has no room for {new_bytes} bytes beside the old value; raise it, or delete the key first"
                );
                let source = ClusterError::Refused(reason.into()).into();
                return Err(failed(&format!("RESTORE {key}"))(source));
            }
        }
        self.overlap.resize(old_bytes.min(overlap_max));
        Ok(())
    }

    /// A file does not state the size of a value, so the first call reads the whole input.
    async fn size_of(&mut self, upload: &Upload) -> Result<usize, ImportError> {
        if self.sizes.is_none() {
            let settings = self.settings.clone();
            self.sizes = Some(in_background(move || measure(&settings)).await??);
        }
        let name = (upload.database, upload.key.clone());
        Ok(self
            .sizes
            .as_ref()
            .and_then(|it| it.get(&name).copied())
            .unwrap_or(0))
    }
}

fn measure(settings: &source::Settings) -> Result<Sizes, ImportError> {
    let mut sizes = Sizes::new();
    source::read_into(settings, &mut |batch| {
        if let Batch::End(key) = batch {
            sizes.insert((key.upload.database, key.upload.key), key.bytes);
        }
        Ok(())
    })?;
    Ok(sizes)
}

fn is_change_stream(core: &Core, upload: &Upload) -> bool {
    let rules = &core.group.keyspace().change_rules;
    rules.is_stream(upload.database, &upload.key)
}

fn execute(core: &mut Core, database: DatabaseIndex, command: &[&[u8]]) -> Result<(), ImportError> {
    core.tick();
    core.in_log_time(|core| {
        let (mut engine, table) = core.group.engine_with_replay_table();
        commands::execute(&mut engine, table, database, command)
    })?;
    blocking::serve_touched_keys(core);
    completion::propagate(core);
    Ok(())
}
