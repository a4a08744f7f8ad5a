//! `Destination`: a backup as one session knows it.
//!
//! The order of writes keeps the backup valid at every step, also under concurrent runs:
//!
//! 1. The manifest's tip moves to the end of what is about to be uploaded. Only one run can win
//!    that compare-and-swap, and the others must first compare their log with the new tip.
//! 2. The object is uploaded and read back. A base follows the volumes that it names.
//! 3. A later manifest names it. Retention drops an object from the manifest before deleting it.
//!
//! A versioned bucket keeps every manifest. So for a while after it has won step 1, a run that follows
//! only checks that the manifest is still its own. Other runs find its newer chunks in the listing.

use std::cell::OnceCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_files::Addresses;
use holdfast_ledger::volume::VolumeName;
use holdfast_wal::archive::Base;

use super::volumes::Copied;
use super::{BackupOptions, BackupReport, addresses, agreement, recipients, takeover};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::backup::catalog::Catalog;
use crate::inputs::backup::chunk::{Chunk, ChunkWriter};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::{self, MANIFEST_NAME, Manifest, ROOT_NAME, Sweep, Tip};
use crate::inputs::backup::store::{Store, is_s3};
use crate::inputs::backup::{base_object, volume_object};
use crate::inputs::timeline::{BaseFile, Timeline};

const KEEP_DEFAULT: Duration = Duration::from_secs(7 * 24 * 3600);
/// A run that follows writes the manifest and lists the backup once in this many intervals, or in
/// this time if it is shorter.
const MANIFEST_INTERVALS: u32 = 60;
const MANIFEST_PERIOD_MAX: Duration = Duration::from_secs(60);
/// A run with a long interval looks for a claim this often.
pub(super) const REST_MAX: Duration = Duration::from_secs(5);

pub(super) struct Destination<'o> {
    pub(super) store: Arc<dyn Store>,
    pub(super) log_id: String,
    options: &'o BackupOptions,
    root_id: Rc<OnceCell<String>>,
    /// Its manifest is the stored one.
    catalog: Catalog,
    /// The manifest to write next.
    manifest: Manifest,
    /// When this session last wrote the manifest.
    written_at: Option<Instant>,
    listed_at: Instant,
    /// The source's addresses, once the backup has them.
    recorded: Option<Addresses>,
}

impl<'o> Destination<'o> {
    /// Lists the backup, and refuses it if it is of another log.
    pub(super) fn open(
        store: &Arc<dyn Store>,
        root_id: Rc<OnceCell<String>>,
        options: &'o BackupOptions,
        source: &dyn Timeline,
        interrupt: &Interrupt,
    ) -> Result<Self, BackupError> {
        let mut root = match manifest::read_root(&**store) {
            Err(BackupError::Damaged { .. }) => return Err(agreement::without_root(&**store)),
            root => root?,
        };
        if let (None, Some(log_id)) = (&root, root_id.get()) {
            replace_root(&**store, log_id)?;
            root = Some(log_id.clone());
        }
        let catalog = Catalog::load(&**store)?;
        if store.keys().is_some() && root_id.get().is_none() {
            recipients::check_identities(&**store, &catalog)?;
        }
        if let Some(log_id) = &root {
            root_id.get_or_init(|| log_id.clone());
        }
        let mut destination = Self {
            store: Arc::clone(store),
            log_id: source.data_set_id(),
            options,
            root_id,
            manifest: catalog.manifest.clone().unwrap_or_default(),
            catalog,
            written_at: None,
            listed_at: Instant::now(),
            recorded: None,
        };
        match root {
            Some(log_id) if log_id != destination.log_id => {
                return Err(agreement::of_other_log(
                    source,
                    &destination,
                    &log_id,
                    interrupt,
                ));
            }
            None if destination.catalog.version.is_some() || !destination.catalog.is_empty() => {
                return Err(match manifest::read_root(&**store)? {
                    Some(_) => destination.conflict(),
                    None => agreement::without_root(&**store),
                });
            }
            _ => {}
        }
        if destination.manifest.is_closed {
            return Err(takeover::taken_over(&**store));
        }
        destination.apply_options();
        let Manifest { keys, sweep, .. } = &mut destination.manifest;
        let own = recipients::update(&**store, keys, &options.dropped_recipients)?;
        if *keys != own {
            // All volumes are due, so that they follow these keys.
            (*keys, sweep.due_ms) = (own, 0);
        }
        destination.recover_volumes()?;
        destination.expect_listed();
        destination.recover_tip()?;
        Ok(destination)
    }

    fn apply_options(&mut self) {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let (options, manifest) = (self.options, &mut self.manifest);
        let is_new = self.catalog.is_empty() && manifest.keep_ms.is_none();
        let keep = options.keep.or(is_new.then_some(KEEP_DEFAULT));
        manifest.keep_ms = keep.map(ms).or(manifest.keep_ms);
        let follow_ms = options.follow.map(|interval| ms(interval).max(1));
        manifest.follow_ms = follow_ms.or(manifest.follow_ms).or(is_new.then_some(0));
        manifest.claim = None;
    }

    /// Begins a generation that follows another, with the retention and the recipients of `earlier`.
    pub(super) fn begin_successor(
        &mut self,
        earlier: Option<Manifest>,
        imported_ms: Option<i64>,
    ) -> Result<(), BackupError> {
        self.manifest.is_catching_up = true;
        self.manifest.imported_ms = imported_ms.or(self.manifest.imported_ms);
        let Some(earlier) = earlier else {
            return Ok(());
        };
        let stored = self.catalog.manifest.as_ref();
        if self.options.keep.is_none() && stored.is_none_or(|it| it.keep_ms.is_none()) {
            self.manifest.keep_ms = earlier.keep_ms;
        }
        if stored.is_none_or(|it| it.keys.is_empty()) {
            let dropped = &self.options.dropped_recipients;
            self.manifest.keys = recipients::update(&*self.store, &earlier.keys, dropped)?;
        }
        Ok(())
    }

    /// Records that the backup has reached the end of the source.
    pub(super) fn note_caught_up(&mut self) -> Result<(), BackupError> {
        match !self.catalog.is_empty() && std::mem::take(&mut self.manifest.is_catching_up) {
            true => self.write_manifest(),
            false => Ok(()),
        }
    }

    /// Refuses a takeover that has begun, by removing its claim.
    pub(super) fn answer_claim(&mut self, report: &BackupReport) -> Result<(), BackupError> {
        let stored = self.catalog.manifest.as_ref();
        let Some(claim) = stored.and_then(|it| it.claim.as_ref()) else {
            return Ok(());
        };
        let claim = claim.escape_debug();
        report.log(&format!(
            "refusing a takeover of the backup by the database {claim}"
        ));
        self.store_manifest()
    }

    /// Sleeps until the next upload, and meanwhile ends the session if the manifest is replaced.
    pub(super) fn rest(
        &self,
        mut time: Duration,
        interrupt: &Interrupt,
    ) -> Result<(), BackupError> {
        while time > REST_MAX {
            interrupt.sleep(REST_MAX)?;
            self.check_manifest()?;
            time -= REST_MAX;
        }
        Ok(interrupt.sleep(time)?)
    }

    /// Takes the tip from the newest chunk, if the manifest is older or was lost. A generation
    /// without either may have one from its takeover.
    fn recover_tip(&mut self) -> Result<(), BackupError> {
        let newest = self.catalog.newest_chunk();
        if let Some(chunk) =
            newest.filter(|chunk| self.tip().is_none_or(|tip| tip.index < chunk.last))
        {
            let last = chunk.fetch(&*self.store, &self.log_id)?.last();
            self.manifest.tip = last.as_ref().map(Tip::of);
        }
        if self.tip().is_none() {
            self.manifest.tip = manifest::first_tip(&*self.store)?;
        }
        Ok(())
    }

    /// Takes the volumes from the bases that the manifest does not name, because it is older or was lost.
    fn recover_volumes(&mut self) -> Result<(), BackupError> {
        let (known, floor) = (Vec::from_iter(self.manifest.bases()), self.manifest.floor);
        let bases = self.catalog.bases.keys();
        for &base in bases.filter(|it| it.index >= floor && !known.contains(it)) {
            match base_object::volumes(&*self.store, base) {
                Err(error) if error.is_unreadable() => {}
                names => self.manifest.expect_volumes(base, &names?),
            }
        }
        Ok(())
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(super) fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The retention period.
    pub(super) fn keep_ms(&self) -> i64 {
        let keep_ms = self.manifest.keep_ms.and_then(|ms| i64::try_from(ms).ok());
        keep_ms.unwrap_or(i64::MAX)
    }

    /// Records that a data directory has diverged, because a gap could hide that later.
    pub(super) fn remember_diverged(&mut self, log_id: String) -> Result<(), BackupError> {
        let Some(stored) = self.catalog.manifest.clone() else {
            return Ok(());
        };
        // Nothing else that this run was given may change the backup.
        self.manifest = stored;
        if !self.manifest.diverged.contains(&log_id) {
            self.manifest.diverged.push(log_id);
        }
        self.write_manifest()
    }

    pub(super) fn tip(&self) -> Option<Tip> {
        self.manifest.tip
    }

    /// Ends the session if the source has got another id, which a cursor does not notice.
    pub(super) fn check_source(&self) -> Result<(), BackupError> {
        (self.options.reopen_source()?.data_set_id() == self.log_id).ok_or_else(|| self.conflict())
    }

    /// Refuses a source whose node runs elsewhere. Returns its addresses if the backup may lack them.
    pub(super) fn check_addresses(&self) -> Result<Option<Addresses>, BackupError> {
        let own = addresses::of_source(&self.options.source)?;
        let new = own.filter(|it| Some(it) != self.recorded.as_ref());
        new.iter()
            .try_for_each(|it| addresses::check(&*self.store, it))?;
        Ok(new)
    }

    /// Stores what [`Self::check_addresses`] has returned, once the backup exists.
    pub(super) fn record_addresses(&mut self, new: Option<Addresses>) -> Result<(), BackupError> {
        if let Some(new) = new.filter(|_| self.catalog.version.is_some()) {
            // The location may be a bare mount point by now.
            self.check_manifest()?;
            addresses::record(&*self.store, &new)?;
            self.recorded = Some(new);
        }
        Ok(())
    }

    fn conflict(&self) -> BackupError {
        let path = self.store.location().to_path_buf();
        BackupError::Conflict { path }
    }

    /// Announces an upload that ends at `position`.
    pub(super) fn announce(&mut self, position: Tip) -> Result<(), BackupError> {
        self.check_source()?;
        // The node of a copy may have started since the source was admitted.
        let addresses = self.check_addresses()?;
        let is_in_same_term = self.tip().is_some_and(|tip| tip.term == position.term);
        match self.tip() {
            Some(tip) if !tip.agrees_with(position) => {
                return Err(agreement::diverged(&*self.store, tip, position));
            }
            Some(tip) if (tip.index, tip.checksum) >= (position.index, position.checksum) => {}
            _ => self.manifest.tip = Some(position),
        }
        // `recover_tip` finds only chunks, and a base has no checksum.
        match is_in_same_term && position.checksum.is_some() && !self.is_manifest_due() {
            true => self.check_manifest()?,
            false => self.write_manifest()?,
        }
        self.record_addresses(addresses)
    }

    /// Whether it is time to store the changes of the manifest.
    pub(super) fn is_manifest_due(&self) -> bool {
        self.written_at
            .is_none_or(|at| at.elapsed() >= self.period())
    }

    pub(super) fn is_audit_due(&self) -> bool {
        self.listed_at.elapsed() >= self.period() && self.catalog.version.is_some()
    }

    /// The time between two audits.
    pub(super) fn period(&self) -> Duration {
        let interval = self.options.follow.unwrap_or_default();
        MANIFEST_PERIOD_MAX.min(interval.saturating_mul(MANIFEST_INTERVALS))
    }

    /// Lists the backup again. Returns whether it has lost bases or entries since the last listing;
    /// the catalog then lacks them too.
    pub(super) fn audit(&mut self, report: &mut BackupReport) -> Result<bool, BackupError> {
        self.listed_at = Instant::now();
        self.write_manifest()?;
        let listed = Catalog::load(&*self.store)?;
        if listed.version != self.catalog.version {
            return Err(self.conflict());
        }
        if self.store.get(ROOT_NAME)?.is_none() {
            report.note_error(&format!("the backup has lost {ROOT_NAME}"));
            replace_root(&*self.store, &self.log_id)?;
        }
        report.note_trial(&*self.store);
        let known = self.catalog.lacks();
        let has_lost = listed.lacks().iter().any(|lack| !known.contains(lack));
        if has_lost {
            report.note_losses(&listed);
            self.catalog = listed;
        }
        Ok(has_lost)
    }

    /// Ends the session if the manifest was replaced or removed.
    pub(super) fn check_manifest(&self) -> Result<(), BackupError> {
        let (_, version) = self.store.get(MANIFEST_NAME)?.unzip();
        (version == self.catalog.version).ok_or_else(|| self.conflict())
    }

    /// Ends the session if another run has appended entries since the backup was listed.
    fn check_listing(&self) -> Result<(), BackupError> {
        let end = |catalog: &Catalog| catalog.newest_chunk().map(|chunk| chunk.last);
        (end(&Catalog::load(&*self.store)?) <= end(&self.catalog)).ok_or_else(|| self.conflict())
    }

    /// Gives up the states before the base at `index`.
    pub(super) fn raise_floor(&mut self, index: u64) -> Result<(), BackupError> {
        self.manifest.floor = self.manifest.floor.max(index);
        self.expect_listed();
        self.write_manifest()
    }

    /// Records a change of the backup's objects.
    pub(super) fn update(&mut self, change: impl FnOnce(&mut Catalog)) {
        change(&mut self.catalog);
        self.expect_listed();
    }

    /// Records a new base, with the volumes that it names.
    pub(super) fn add_base(&mut self, base: Base, bytes: u64, volumes: &[VolumeName]) {
        self.manifest.expect_volumes(base, volumes);
        self.update(|catalog| catalog.bases.extend([(base, bytes)]));
    }

    /// Records and reports copied volumes.
    pub(super) fn add_volumes(&mut self, copied: Copied, report: &mut BackupReport) {
        report.count_volumes(&copied);
        if self.catalog.volumes.is_empty() && !copied.stored.is_empty() {
            // Their upload has just read them back.
            self.manifest.sweep.due_ms = now_ms().unsigned_abs();
        }
        self.catalog.volumes.extend(copied.stored);
    }

    /// Records how far the volumes have been read back. What that has found is stored at once.
    pub(super) fn record_sweep(&mut self, sweep: Sweep) -> Result<(), BackupError> {
        let has_news = sweep.unreadable().ne(self.manifest.sweep.unreadable());
        self.manifest.sweep = sweep;
        self.expect_listed();
        match has_news {
            true => self.write_manifest(),
            false => Ok(()),
        }
    }

    fn expect_listed(&mut self) {
        let bases = self.catalog.bases.keys().copied();
        self.manifest.expect(bases, self.catalog.runs().into_iter());
    }

    /// Stores the manifest if it has changed. The first one creates the backup.
    pub(super) fn write_manifest(&mut self) -> Result<(), BackupError> {
        let is_blank = self.tip().is_none() && self.catalog.is_empty();
        if is_blank || self.catalog.manifest.as_ref() == Some(&self.manifest) {
            return Ok(());
        }
        self.store_manifest()
    }

    fn store_manifest(&mut self) -> Result<(), BackupError> {
        if self.root_id.get().is_none() {
            write_root(&*self.store, &self.log_id)?;
            self.root_id.get_or_init(|| self.log_id.clone());
        }
        if self.written_at.is_none() {
            self.check_listing()?;
        }
        let (old, text) = (self.catalog.version.as_ref(), self.manifest.to_text());
        self.catalog.version = Some(self.store.swap(MANIFEST_NAME, old, text.as_bytes())?);
        self.catalog.manifest = Some(self.manifest.clone());
        self.written_at = Some(Instant::now());
        Ok(())
    }

    /// Removes the remains of uploads that the backup no longer needs, and returns their count.
    pub(super) fn clear_leftovers(&self) -> Result<u64, BackupError> {
        let newest = self.catalog.bases.keys().next_back();
        let is_needless = |name: &str| match (base_object::of_name(name), Chunk::of_name(name)) {
            (Some(base), _) => newest.is_some_and(|newest| newest.index >= base.index),
            (_, Some(chunk)) => {
                chunk.last <= self.manifest.floor.max(self.catalog.reach(chunk.first - 1))
            }
            _ => volume_object::of_name(name)
                .is_some_and(|it| self.catalog.volumes.contains_key(&it)),
        };
        match self.root_id.get().is_some() {
            true => self.store.clear_leftovers(&is_needless),
            false => Ok(0),
        }
    }
}

/// A lifecycle rule takes the root object first, as the oldest.
fn replace_root(store: &dyn Store, log_id: &str) -> Result<(), BackupError> {
    match store.get(MANIFEST_NAME)? {
        Some(_) => write_root(store, log_id),
        // Unlike a directory, an empty prefix cannot be a volume that will return.
        None if is_s3(store.location()) => {
            write_root(store, log_id)?;
            Err(BackupError::Doctor(DoctorError::NothingDone {
                path: store.location().to_path_buf(),
                what: "the backup has disappeared; uploading what the node still has".to_owned(),
            }))
        }
        None => Err(BackupError::Doctor(DoctorError::NothingDone {
            path: store.location().to_path_buf(),
            what: "the backup has disappeared; check that its volume is mounted, or run the command again to begin a new backup".to_owned(),
        })),
    }
}

fn write_root(store: &dyn Store, log_id: &str) -> Result<(), BackupError> {
    let root = manifest::root_text(store, log_id);
    store.swap(ROOT_NAME, None, root.as_bytes()).map(drop)
}

/// Uploads a chunk, reads it back, and returns it with its size.
pub(super) fn put_chunk(
    store: &dyn Store,
    log_id: &str,
    writer: ChunkWriter,
) -> Result<(Chunk, u64), BackupError> {
    let (chunk, content) = writer.finish().map_err(compression_error(store))?;
    let (name, bytes) = (chunk.name(), content.len() as u64);
    store.put(&name, &mut &content[..], bytes)?;
    discard_if_damaged(store, name, chunk.fetch(store, log_id))?;
    Ok((chunk, bytes))
}

/// Uploads a base, reads it back, and returns its size. `Damaged` is about the source file.
pub(super) fn put_base(
    store: &dyn Store,
    base: Base,
    file: &BaseFile,
    interrupt: &Interrupt,
) -> Result<u64, BackupError> {
    base_object::upload(store, base, file, interrupt).map_err(|error| match error {
        BackupError::Damaged { path, .. } if file.was_removed() => BackupError::Missing { path },
        error => error,
    })?;
    let read_back = base_object::download(store, base, &mut io::sink(), interrupt);
    discard_if_damaged(store, base_object::name_of(base), read_back)
}

pub(super) fn compression_error(
    store: &dyn Store,
) -> impl FnOnce(io::Error) -> BackupError + use<> {
    BackupError::io("compress entries for", store.location())
}

pub(super) fn discard_if_damaged<T>(
    store: &dyn Store,
    name: String,
    read_back: Result<T, BackupError>,
) -> Result<T, BackupError> {
    let Err(BackupError::Damaged { path, what }) = read_back else {
        return read_back;
    };
    store.delete(&[name])?;
    let what = format!("the object was damaged when it was read back, and was removed: {what}");
    Err(DoctorError::NothingDone { path, what }.into())
}
