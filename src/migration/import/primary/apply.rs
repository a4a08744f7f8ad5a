//! Executes a primary's data and commands as effects in the log, and reconnects when the link
//! breaks.
//!
//! An atomic block goes into one batch. A partly loaded RDB file is never served, even after a
//! crash. The first failing command stops replication, because later commands could then have
//! different results than on the primary.

use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use holdfast_config::{Config, ExportTarget};
use holdfast_engine::copies::Stage;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::origin::{JsonModule, Origin};
use holdfast_engine::source::Contents;
use holdfast_engine::state::Route;
use tempfile::TempPath;
use tokio::sync::{Mutex, mpsc};
use tracing::{info, warn};

use super::backoff::Backoff;
use super::block::execute_block;
use super::history;
use super::link::{self, Event, Settings};
use super::remote::{Dialer, located};
use super::stream::Block;
use crate::client::replicas::position::{Position, Reader};
use crate::client::session::Session;
use crate::migration::import::dry_run::validate;
use crate::migration::import::execute::{TIME_SLICE_MAX, can_execute, read_and_execute};
use crate::migration::import::indexes::mirror::IndexMirror;
use crate::migration::import::modules::Omissions;
use crate::migration::import::source::{self, Commands, SourceError};
use crate::migration::import::{
    self, BATCHES_WAITING_MAX, ImportError, POLL_INTERVAL, in_directory, scripts, wait_until,
};
use crate::migration::state::primary_link::{Feed, LinkState, SharedFeed, Slots};
use crate::migration::state::source::{copy, is_logged, log_contents};
use crate::node::core::Shared;
use crate::node::effects::completion;
use crate::node::files;
use crate::node::files::import_options::Present;
use crate::platform::file_thread::Owned;
use crate::raft_group::RaftGroup;
use crate::storage::losses::MissingModules;
use crate::storage::marker::Marker;
use crate::storage::snapshot::files::PRIMARY_IMAGE;

/// Where replication resumes without a full sync, because the primary got its data from this node.
pub(super) struct Resumption {
    pub(super) position: Position,
    pub(super) origin: Origin,
}

/// Replicates from one primary, and reconnects when the link breaks.
pub(super) struct Replicator<'a> {
    shared: &'a Shared,
    feed: SharedFeed,
    slots: Option<Slots>,
    /// Held while a full sync is loaded, so that the masters of a Redis Cluster take turns.
    loading: Rc<Mutex<()>>,
    /// The session that runs the stream's commands. It keeps the selected database across links.
    session: Session,
    /// The position after the last executed block.
    position: Option<Position>,
    /// What the last full sync says about the primary.
    origin: Origin,
    /// What the last handshake says.
    json_module: Option<JsonModule>,
    missing_modules: MissingModules,
    /// The primary's search indexes, if the last full sync has imported them.
    indexes: Option<IndexMirror>,
    /// What was left out of the stream's commands, because this node cannot store it.
    omissions: Omissions,
    /// Uncommitted batches, each with the offset that its commit makes durable.
    uncommitted: VecDeque<(u64, u64)>,
    backoff: Backoff,
}

impl<'a> Replicator<'a> {
    /// Adds a feed to the node's.
    pub(super) fn new(
        shared: &'a Shared,
        feed: Feed,
        loading: Rc<Mutex<()>>,
    ) -> Result<Self, ImportError> {
        let core = &mut *shared.borrow_mut();
        let (slots, feed) = (feed.slots.clone(), SharedFeed::new(feed));
        core.features
            .migration
            .primary_mut()
            .feeds
            .push(feed.clone());
        Ok(Self {
            shared,
            feed,
            slots,
            loading,
            session: scripts::internal_session(core)?,
            position: None,
            origin: Origin::default(),
            json_module: None,
            missing_modules: MissingModules::default(),
            indexes: core
                .config
                .imports_search_indexes
                .then(IndexMirror::default),
            omissions: Omissions::default(),
            uncommitted: VecDeque::new(),
            backoff: Backoff::default(),
        })
    }

    /// Replicates until a failure that reconnecting cannot fix.
    pub(super) async fn run(mut self, resumption: Option<Resumption>) -> Result<(), ImportError> {
        if let Some(Resumption { position, origin }) = resumption {
            (self.position, self.origin) = (Some(position), origin);
        } else if in_directory(self.shared, import::is_unfinished).await {
            self.load_saved_image().await?;
        }
        loop {
            let settings = self.link_settings();
            let pause_max = settings.dialer.timeout;
            self.run_link(settings).await?;
            tokio::time::sleep(self.backoff.next_pause(pause_max)).await;
        }
    }

    /// Read for each connection, because CONFIG SET may have corrected the password.
    fn link_settings(&self) -> Settings {
        let core = self.shared.borrow();
        let config = &core.config;
        Settings {
            address: self.feed.borrow().address.clone(),
            dialer: Dialer::new(config),
            options: config.copy.clone(),
            // After a FAILOVER, the old primary connects to this port. It uses TLS if the present
            // link does, so announce the TLS port then.
            own_port: match (config.tls.for_primary(), config.tls.port) {
                (Some(_), port @ 1..) => port,
                _ => config.client_port(),
            },
            protected: history::protected(&core, &self.feed.borrow()),
            block_bytes_max: config.query_buffer_bytes_max,
            dir: config.dir.clone(),
            file_thread: files::thread(&core).clone(),
        }
    }

    /// Runs one link until it breaks, or until another server has become the master.
    async fn run_link(&mut self, settings: Settings) -> Result<(), ImportError> {
        let (address, mut feed) = (settings.address.clone(), self.feed.subscribe());
        let (sender, mut receiver) = mpsc::channel(BATCHES_WAITING_MAX);
        let durable = Arc::new(AtomicU64::new(0));
        let (position, durable_for_link) = (self.position.clone(), Arc::clone(&durable));
        // Not a runtime thread: a silent primary could block it, and so delay the runtime's shutdown.
        std::thread::Builder::new()
            .name("primary-link".to_owned())
            .spawn(move || link::run(&settings, position, &sender, &durable_for_link))
            .map_err(ImportError::Session)?;
        while feed.borrow_and_update().address == address {
            tokio::select! {
                biased;
                event = receiver.recv() => match event {
                    // A flush must spare the other masters' keys, as a full sync does.
                    Some(Event::Blocks(blocks, _)) if self.slots.is_some() && has_flush(&self.shared.borrow().config, &blocks) => {
                        self.position = None;
                        break;
                    }
                    Some(event) => self.handle(event).await?,
                    None => break,
                },
                _ = feed.changed() => {}
                () = tokio::time::sleep(POLL_INTERVAL), if !self.uncommitted.is_empty() => {}
            }
            self.record_commits(&durable);
        }
        self.update(|feed| feed.link = LinkState::Down);
        // The next link may have another replication id, to which these offsets do not apply.
        while !self.uncommitted.is_empty() {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.record_commits(&durable);
        }
        Ok(())
    }

    async fn handle(&mut self, event: Event) -> Result<(), ImportError> {
        match event {
            Event::Modules(json, missing) => {
                (self.json_module, self.missing_modules) = (json, missing);
            }
            Event::MissingSlots(_) if self.slots.is_some() => {}
            Event::MissingSlots(slots) => {
                let mut core = self.shared.borrow_mut();
                core.features.migration.primary_mut().copy.missing_slots = slots;
                super::warn_of_missing_slots(&core);
            }
            Event::Syncing => {
                self.backoff.note_full_sync();
                self.set_link_state(LinkState::Syncing, None);
            }
            Event::Rdb(image, position) => self.full_sync(image, position).await?,
            Event::Streaming(position) => {
                info!(offset = position.offset, "replicating from the primary");
                self.backoff = Backoff::default();
                self.set_link_state(LinkState::Up, None);
                let reader = Reader {
                    target: format_of(self.origin, self.json_module),
                    missing: self.missing_modules,
                };
                self.update(|feed| (feed.reader, feed.written) = (reader, Some(position.clone())));
                self.record_executed(position.offset);
                self.position = Some(position);
            }
            Event::Blocks(mut blocks, offset) => {
                restore_original_names(&self.shared.borrow().config, &mut blocks);
                self.execute_all(&blocks).await?;
                self.record_executed(offset);
                if history::has_writes(&blocks) {
                    self.update(|feed| feed.written.clone_from(&self.position));
                }
            }
            Event::Broken(error) => {
                self.update(|feed| feed.is_last_copy |= history::is_lost(&error));
                let error = match self.slots {
                    Some(_) => located(&self.feed.borrow().address, error),
                    None => error.to_string(),
                };
                self.set_link_state(LinkState::Down, Some(error));
            }
        }
        Ok(())
    }

    fn update(&self, change: impl FnOnce(&mut Feed)) {
        let mut core = self.shared.borrow_mut();
        core.features
            .migration
            .primary_mut()
            .update(&self.feed, change);
    }

    fn set_link_state(&self, link: LinkState, error: Option<String>) {
        if error.is_some() && error != self.feed.borrow().error {
            warn!(
                error,
                "the link to the primary is down; retrying with backoff"
            );
        }
        self.update(|feed| {
            (feed.link, feed.error) = (link, error);
            feed.is_last_copy &= link == LinkState::Down;
        });
    }

    /// Records that the stream has been executed up to `offset`.
    fn record_executed(&mut self, offset: u64) {
        let mut core = self.shared.borrow_mut();
        core.features.migration.primary_mut().heard_at = Some(Instant::now());
        let required_seq = required_seq(&core.group);
        self.uncommitted
            .pop_back_if(|(batch, _)| *batch == required_seq);
        self.uncommitted.push_back((required_seq, offset));
        if let Some(position) = &mut self.position {
            position.offset = offset;
        }
    }

    fn record_commits(&mut self, durable: &AtomicU64) {
        let committed = self.shared.borrow().group.committed();
        while let Some((_, offset)) = self
            .uncommitted
            .pop_front_if(|(batch, _)| *batch <= committed)
        {
            self.update(|feed| {
                feed.durable = self.position.clone().map(|it| Position { offset, ..it });
                feed.has_skipped = self.omissions.skipped > 0;
            });
            durable.store(offset, Ordering::Release);
        }
    }

    /// Checks a received RDB file, and replaces the data with it.
    async fn full_sync(
        &mut self,
        image: Owned<TempPath>,
        position: Position,
    ) -> Result<(), ImportError> {
        self.position = None;
        self.update(|feed| feed.durable = None);
        let validated = validate(self.shared, self.settings_for(&image)).await;
        validated.map_err(without_path)?;
        // The position protects the copy, so no crash may leave a complete one without it.
        self.update(|feed| feed.written = Some(position.clone()));
        if is_logged(&self.shared.borrow()) {
            return self.load_between_entries(image).await;
        }
        wait_until(self.shared, can_execute).await;
        copy::note_position(&mut self.shared.borrow_mut(), position);
        completion::propagate(&mut self.shared.borrow_mut());
        self.await_commit().await;
        // REPLICAOF is refused from here on, so this future cannot be cancelled.
        self.shared
            .borrow_mut()
            .features
            .migration
            .set_loading_import(true);
        self.shared
            .borrow_mut()
            .features
            .migration
            .primary_mut()
            .begin_load();
        // Until it is loaded, this file is the only complete copy. A restart loads it again.
        let keep = move |dir: &Path| {
            let kept = image.into_inner().persist(dir.join(PRIMARY_IMAGE));
            kept.map_err(|error| error.error)
                .and_then(|()| Marker::COPY.set(dir))
        };
        if let Err(error) = in_directory(self.shared, keep).await {
            self.shared
                .borrow_mut()
                .features
                .migration
                .set_loading_import(false);
            return Err(ImportError::Mark(error));
        }
        self.shared.borrow_mut().clients.close_replicas();
        let marked = in_directory(self.shared, |dir| Marker::UNFINISHED.set(dir)).await;
        marked.map_err(ImportError::Mark)?;
        self.load_saved_image().await
    }

    fn settings_for(&self, image: &Path) -> source::Settings {
        source::Settings {
            // Overdue keys stay until the primary deletes them.
            now_ms: 0,
            master_slots: self.slots.clone(),
            // A replica takes what its primary sends.
            on_loss: holdfast_files::OnLoss::Allow,
            ..source::Settings::new(
                &self.shared.borrow(),
                image,
                Commands::Refused,
                Route::Replica,
            )
        }
    }

    /// Loads a single node's saved RDB file.
    async fn load_saved_image(&mut self) -> Result<(), ImportError> {
        let image = self.shared.borrow().config.dir.join(PRIMARY_IMAGE);
        self.load(&image).await?;
        let unmarked = in_directory(self.shared, |dir| Marker::UNFINISHED.remove(dir)).await;
        unmarked.map_err(ImportError::Mark)?;
        if let Err(error) = files::run(self.shared, || fs::remove_file(image)).await {
            warn!(%error, "cannot remove {PRIMARY_IMAGE}, which is no longer needed");
        }
        let core = &mut *self.shared.borrow_mut();
        core.features.migration.primary_mut().copy.stage = Stage::Complete;
        import::end_import(core);
        Ok(())
    }

    /// Loads an RDB file between two log entries that tell every node not to serve the data. If
    /// this is cancelled, the next full sync ends that state.
    async fn load_between_entries(&mut self, image: Owned<TempPath>) -> Result<(), ImportError> {
        self.update(|feed| feed.is_received = true);
        wait_until(self.shared, history::may_replace).await;
        let loading = Rc::clone(&self.loading);
        let _turn = loading.lock().await;
        wait_until(self.shared, can_execute).await;
        self.shared.borrow_mut().clients.close_replicas();
        self.shared
            .borrow_mut()
            .features
            .migration
            .primary_mut()
            .begin_load();
        log_contents(&mut self.shared.borrow_mut(), Contents::Partial);
        self.load(&image).await?;
        wait_until(self.shared, can_execute).await;
        let core = &mut *self.shared.borrow_mut();
        if core
            .features
            .migration
            .primary()
            .feeds
            .iter()
            .all(|it| it.borrow().is_loaded)
        {
            core.features.migration.primary_mut().copy.stage = Stage::Complete;
            log_contents(core, Contents::Copy);
        }
        Ok(())
    }

    /// Replaces the data with that of an RDB file, and waits for the commit.
    async fn load(&mut self, image: &Path) -> Result<(), ImportError> {
        self.update(|feed| feed.is_loaded = false);
        self.remove_data().await?;
        let settings = self.settings_for(image);
        let origin = Arc::clone(&settings.origin);
        let (tally, counts) = read_and_execute(self.shared, settings, Present::Flushed).await?;
        import::state::name_left_behind(&self.shared.borrow(), &tally.state);
        self.indexes = tally.indexes;
        self.origin = origin.get().copied().unwrap_or_default();
        self.omissions.skipped = counts.skipped;
        if self.slots.is_some() && self.origin == Origin::NATIVE {
            let reason = "the offsets of Holdfast's shards cannot show that a copy is complete; use SHARD BACKUP";
            return Err(ImportError::PrimaryData(reason.to_owned()));
        }
        self.await_commit().await;
        self.update(|feed| (feed.is_loaded, feed.has_skipped) = (true, counts.skipped > 0));
        info!(
            keys = counts.keys,
            skipped = counts.skipped,
            "loaded the primary's data"
        );
        self.execute_internal(&["SELECT", &counts.stream_database.to_string()])
            .await
    }

    /// Waits until everything so far is durable.
    async fn await_commit(&self) {
        let required_seq = required_seq(&self.shared.borrow().group);
        wait_until(self.shared, |core| core.group.committed() >= required_seq).await;
    }

    /// Removes all data but the slots of other masters that have been loaded.
    async fn remove_data(&mut self) -> Result<(), ImportError> {
        let feeds = self
            .shared
            .borrow()
            .features
            .migration
            .primary()
            .feeds
            .clone();
        let has_others = feeds.iter().any(|it| it.borrow().is_loaded);
        let Some(slots) = self.slots.clone().filter(|_| has_others) else {
            self.execute_internal(&["FLUSHALL"]).await?;
            return self.execute_internal(&["FUNCTION", "FLUSH"]).await;
        };
        let count = self
            .shared
            .borrow()
            .group
            .keyspace()
            .usable_databases_count();
        for database in (0..count).map(DatabaseIndex) {
            self.session.database = database;
            for slot in slots.iter() {
                let removals = removals(&self.shared.borrow().group, database, slot);
                self.execute_all(&removals).await?;
            }
        }
        Ok(())
    }

    async fn execute_internal(&mut self, arguments: &[&str]) -> Result<(), ImportError> {
        let command = arguments
            .iter()
            .map(|word| word.as_bytes().into())
            .collect();
        self.execute_all(&[vec![command]]).await
    }

    async fn execute_all(&mut self, blocks: &[Block]) -> Result<(), ImportError> {
        let origin = self.origin.or_json(self.json_module);
        let mut blocks = blocks.iter();
        while blocks.len() > 0 {
            tokio::task::yield_now().await;
            wait_until(self.shared, can_execute).await;
            let core = &mut *self.shared.borrow_mut();
            let began = Instant::now();
            core.execution.start_timing(began);
            core.tick();
            while can_execute(core)
                && began.elapsed() < TIME_SLICE_MAX
                && let Some(block) = blocks.next()
            {
                let (session, indexes) = (&mut self.session, self.indexes.as_mut());
                execute_block(
                    core,
                    session,
                    indexes,
                    &mut self.omissions,
                    origin,
                    self.slots.as_ref(),
                    block,
                )?;
            }
        }
        Ok(())
    }
}

/// The batch whose commit makes everything so far durable.
fn required_seq(group: &RaftGroup) -> u64 {
    match group.replication().effects.is_empty() {
        true => group.replication().executed_seq(group.keyspace()),
        false => group.keyspace().dirty.filling(),
    }
}

/// The blocks that empty a slot.
fn removals(group: &RaftGroup, database: DatabaseIndex, slot: u16) -> Vec<Block> {
    let entries = group.keyspace().iter_slot(database, slot);
    entries
        .map(|it| vec![[&b"UNLINK"[..], it.key()].map(Box::from).into()])
        .collect()
}

fn has_flush(config: &Config, blocks: &[Block]) -> bool {
    blocks
        .iter()
        .flatten()
        .filter_map(|it| it.first())
        .any(|name| {
            let name = config.acl.renames.given(name).unwrap_or(name);
            name.eq_ignore_ascii_case(b"flushall") || name.eq_ignore_ascii_case(b"flushdb")
        })
}

/// The format that a server reads. Valkey and Holdfast announce theirs.
const fn format_of(origin: Origin, json_module: Option<JsonModule>) -> ExportTarget {
    match origin.redis_version() {
        Some(81200..) => ExportTarget::Redis8_12,
        Some(80800..) => ExportTarget::Redis8_8,
        Some(80000..) => ExportTarget::Redis8,
        Some(70400..) if json_module.is_some() => ExportTarget::Stack,
        Some(70400..) => ExportTarget::Redis7_4,
        _ => ExportTarget::Redis7_0,
    }
}

/// Undoes `rename-command`. A primary sends either the name that its client used or the original.
fn restore_original_names(config: &Config, blocks: &mut [Block]) {
    for name in blocks
        .iter_mut()
        .flatten()
        .filter_map(|arguments| arguments.first_mut())
    {
        if let Some(original) = config.acl.renames.given(name) {
            *name = original.into();
        }
    }
}

/// Removes the name of the temporary file from an error about the primary's RDB data.
fn without_path(error: ImportError) -> ImportError {
    ImportError::PrimaryData(match error {
        ImportError::Source(
            SourceError::Format { source, .. } | SourceError::NewerServer { source, .. },
        ) => source.to_string(),
        ImportError::Source(SourceError::Unsupported { source, .. }) => source.to_string(),
        error => return error,
    })
}
