//! Gives a backup location to a recovered or moved database, as a new generation.
//!
//! 1. A claim goes into the manifest of the newest generation. A live uploader removes it, and so
//!    refuses the takeover. No clocks are compared, and idle uploaders need no heartbeat.
//! 2. The location's root object gets a version that older releases refuse.
//! 3. The manifest is closed, on condition that it still has the claim. All uploaders then stop.
//! 4. The new generation's root object is created, on condition that it is absent.
//!
//! The backup restores after each step, and a second run completes an interrupted one. A database that
//! has lost the location takes it back in the same way, but only from a running node.

use std::fs::File;
use std::io::Write as _;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_files::Takeover;

use super::agreement::Agreement;
use super::destination::Destination;
use super::sibling::{self, Depth};
use super::{BackupOptions, IDLE_ROUNDS_MAX, addresses, agreement, status};
use crate::base::clock::{now_ms, utc_text};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::shell::quoted_word;
use crate::base::stdio::note;
use crate::inputs::backup::chunk::batch_time_ms;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::generations::{self, FIRST};
use crate::inputs::backup::keys::Keys;
use crate::inputs::backup::manifest::{self, MANIFEST_NAME, Manifest, ROOT_NAME, Root, Tip};
use crate::inputs::backup::span::Span;
use crate::inputs::backup::store::{self, Store};
use crate::inputs::timeline::{Next, Timeline};

/// An idle uploader reads the manifest at least this often, whatever its interval.
const CHECK_PERIOD_MAX: Duration = Duration::from_secs(15);
/// The time that it gets for its answer.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(5);
/// For an uploader of an older release, which records no interval and stands by before it answers.
const OLDER_ANSWER_TIME: Duration = Duration::from_secs(30);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Takes the location over for the source's database, and returns what to tell the user.
pub(crate) fn take_over(
    options: &BackupOptions,
    interrupt: &Interrupt,
) -> Result<String, BackupError> {
    let (top, source) = (
        store::open(&options.to, &options.access)?,
        options.open_source()?,
    );
    // This waits until a new cluster has recorded its first commit.
    let horizon = source.horizon(interrupt)?;
    agreement::check_has_log(&*source, interrupt)?;
    let (own_id, shown) = (source.data_set_id(), shown_path(&options.to));
    let number = generations::newest(&*top)?;
    let store = generations::open(&top, number, &options.access)?;
    let Some(root) = manifest::fetch_root(&*store)? else {
        return match Span::of(&*store)? {
            None => Err(BackupError::Doctor(DoctorError::NothingDone {
                path: options.to.clone(),
                what: "there is no backup here to take over".to_owned(),
            })),
            Some(_) => Err(agreement::without_root(&*store)),
        };
    };
    let found = match root.log_id == own_id {
        true => compare(&store, &*source, options, interrupt)?,
        false => None,
    };
    if found == Some(Agreement::Continues) {
        tell_node(&top, &own_id, options)?;
        return Ok(format!(
            "{shown} already belongs to this database ({own_id}, in {}), so nothing was changed. If you have \
             recovered a database, run this beside one of its nodes\n",
            shown_path(&options.source)
        ));
    }
    if root.log_id != own_id {
        sibling::refuse(&store, &*source, Depth::Contents, interrupt)?;
    }
    let takes_back = is_predecessor(&top, &*source, options, interrupt)?;
    if takes_back && !source.is_live() {
        return Err(taken_over(&*top));
    }
    // Only its entries tell this log from others that have had the location under the same id.
    let tip = match root.log_id == own_id || takes_back {
        true => entry_at(&*source, horizon.max(1), interrupt)?,
        false => None,
    };
    if found == Some(Agreement::Behind) {
        return Err(BackupError::Doctor(DoctorError::NothingDone {
            path: options.to.clone(),
            what: "not taken over, because this node is only behind the backup. If it has lost writes, \
                   repeat this after its first write; otherwise run it beside the leader"
                .to_owned(),
        }));
    }
    end_generation(&*top, &*store, &own_id, interrupt)?;
    let earlier = shown_path(&generations::path_of(&options.to, number));
    let lacked_until_ms = lacked_until_ms(&*store, &root, &*source, interrupt)?;
    let outage_ms = lacked_until_ms.map_or(Ok(None), |at| outage_at(&*source, at, interrupt))?;
    let new = generations::open(&top, number.saturating_add(1), &options.access)?;
    let text = Root::successor_text(&root, &own_id, now_ms(), tip, outage_ms);
    begin_generation(&*new, &text, &own_id, options)?;
    tell_node(&top, &own_id, options)?;
    if let Some(end_ms) = lacked_until_ms {
        warn_of_lacked_writes(&earlier, end_ms);
    }
    if takes_back {
        warn_of_second_database(&root.log_id);
    }
    Ok(format!(
        "{shown} now belongs to this database; the earlier backup stays at {earlier} until it expires\n"
    ))
}

/// Steps 1 to 3, unless an earlier run has done them.
fn end_generation(
    top: &dyn Store,
    store: &dyn Store,
    own_id: &str,
    interrupt: &Interrupt,
) -> Result<(), BackupError> {
    if Manifest::read(store)?.0.is_some_and(|it| it.is_closed) {
        return Ok(());
    }
    claim(store, own_id, interrupt).map_err(|error| match error {
        BackupError::Conflict { .. } => still_in_use(store),
        error => error,
    })?;
    manifest::allow_successors(top)?;
    close(store, own_id)
}

/// Step 4. The generation then gets this node's addresses, so that no copy can be its first uploader.
fn begin_generation(
    store: &dyn Store,
    root: &str,
    own_id: &str,
    options: &BackupOptions,
) -> Result<(), BackupError> {
    match store.swap(ROOT_NAME, None, root.as_bytes()) {
        // Another node of this database has been faster, or only the response was lost.
        Err(BackupError::Conflict { .. })
            if manifest::log_id(store)?.is_some_and(|it| it == own_id) => {}
        created => drop(created?),
    }
    let own = addresses::of_source(&options.source)?;
    own.map_or(Ok(()), |own| addresses::record(store, &own))
}

fn warn_of_second_database(id: &str) {
    note(&format!(
        "WARNING: this database had lost the location to another ({}), which is refused from now on. \
         Only one of the two may serve your clients",
        id.escape_debug()
    ));
}

fn warn_of_lacked_writes(earlier: &str, end_ms: i64) {
    note(&format!(
        "WARNING: this node lacks the end of the earlier backup, which has writes until {}. \
         To get them, run `holdfast-doctor restore {} --output FILE`; to go back to that state, \
         restore the cluster with that time (docs/runbooks/lost-disk.md#lost-cluster)",
        utc_text(end_ms),
        quoted_word(earlier.into())
    ));
}

/// Leaves the ids of the earlier databases with the node, so that it may continue their journal archives.
fn tell_node(
    top: &Arc<dyn Store>,
    own_id: &str,
    options: &BackupOptions,
) -> Result<(), BackupError> {
    let mut takeover = Takeover::default();
    own_id.clone_into(&mut takeover.id);
    let earlier = generations::numbers(&**top)?.into_iter().rev().skip(1);
    for number in earlier.take(Takeover::IDS_MAX) {
        let store = generations::open(top, number, &options.access)?;
        takeover.continues.extend(manifest::log_id(&*store)?);
    }
    if takeover.continues.is_empty() {
        return Ok(());
    }
    let path = options.source.join(Takeover::FILE_NAME);
    let written = status::open_for_node(&options.source, &path).and_then(|mut file| {
        file.set_len(0)?;
        file.write_all(&takeover.to_bytes())?;
        file.sync_all()?;
        File::open(&options.source)?.sync_all()
    });
    if let Err(error) = written {
        note(&format!(
            "warning: cannot write {}: {error}. To continue a journal archive, run `journal archive --take-over` once",
            shown_path(&path)
        ));
    }
    Ok(())
}

/// The time of a generation's last write, if the source continues its log but lacks its last entry.
/// A restored database has a log of its own, and a trimmed log cannot be compared.
fn lacked_until_ms(
    store: &dyn Store,
    root: &Root,
    source: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<Option<i64>, BackupError> {
    let ids = [source.data_set_id(), source.log_id()].into_iter();
    let mut ids = ids.chain(source.former_data_set_id());
    let tip = Manifest::read(store)?.0.and_then(|it| it.tip);
    let Some(tip) = tip.filter(|_| ids.any(|id| id == root.log_id)) else {
        return Ok(None);
    };
    let is_lacking = match source.entries(tip.index)?.next(interrupt)? {
        Next::Entry(entry) => !Tip::of(&entry).agrees_with(tip),
        Next::End => source.bases()?.iter().all(|base| base.index < tip.index),
        Next::Gap { .. } | Next::Damaged(_) => false,
    };
    Ok(Span::of(store)?.filter(|_| is_lacking).map(|it| it.last_ms))
}

/// The log times between the source's batches before and after `time_ms`. `None` if both are of one
/// term, because its database was then only idle.
fn outage_at(
    source: &dyn Timeline,
    time_ms: i64,
    interrupt: &Interrupt,
) -> Result<Option<Range<i64>>, BackupError> {
    let base = source
        .bases()?
        .into_iter()
        .rfind(|it| it.time_ms <= time_ms);
    let (first, mut before_ms) = base.map_or((1, 0), |it| (it.index.max(1), it.time_ms));
    let (mut entries, mut term) = (source.entries(first)?, None);
    loop {
        let entry = match entries.next(interrupt)? {
            Next::Entry(entry) => entry,
            Next::Gap { .. } => continue,
            Next::End | Next::Damaged(_) => return Ok(Some(before_ms + 1..time_ms + 1)),
        };
        match batch_time_ms(&entry) {
            Some(at) if at <= time_ms => (before_ms, term) = (at, Some(entry.term)),
            Some(at) => return Ok((term != Some(entry.term)).then_some(before_ms + 1..at)),
            None => {}
        }
    }
}

pub(super) fn entry_at(
    source: &dyn Timeline,
    index: u64,
    interrupt: &Interrupt,
) -> Result<Option<Tip>, BackupError> {
    Ok(match source.entries(index)?.next(interrupt)? {
        Next::Entry(entry) => Some(Tip::of(&entry)),
        Next::End | Next::Gap { .. } | Next::Damaged(_) => None,
    })
}

/// Whether the source's database once had the location, and has lost it.
pub(super) fn is_predecessor(
    top: &Arc<dyn Store>,
    source: &dyn Timeline,
    options: &BackupOptions,
    interrupt: &Interrupt,
) -> Result<bool, BackupError> {
    let own_id = Some(source.data_set_id());
    let mut earlier = generations::numbers(&**top)?;
    let newest = generations::open(top, earlier.pop().unwrap_or(FIRST), &options.access)?;
    let shares_id = manifest::log_id(&*newest)? == own_id;
    if shares_id && has_tip_of(&*newest, source, interrupt)? {
        return Ok(false);
    }
    for number in earlier {
        let store = generations::open(top, number, &options.access)?;
        if manifest::log_id(&*store)? == own_id
            && (!shares_id || has_tip_of(&*store, source, interrupt)?)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the source has the last entry of a generation.
fn has_tip_of(
    store: &dyn Store,
    source: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<bool, BackupError> {
    let stored = Manifest::read(store)?.0.and_then(|it| it.tip);
    let Some(tip) = stored.or(manifest::first_tip(store)?) else {
        return Ok(false);
    };
    Ok(entry_at(source, tip.index, interrupt)?.is_some_and(|own| own.agrees_with(tip)))
}

pub(super) fn taken_over(store: &dyn Store) -> BackupError {
    BackupError::Refused {
        path: store.location().to_path_buf(),
        what: "a recovered database has taken this backup over, or has begun to. This node may belong to the old one, \
               which must not serve; to back it up regardless, give --to a new directory or prefix. If the other \
               database is only a copy, stop its uploaders, and run --take-over while this node is running"
            .to_owned(),
    }
}

/// Compares a source that has the backup's id. `None` if it may never continue that generation, as
/// after a loss of data, or at other addresses.
fn compare(
    store: &Arc<dyn Store>,
    source: &dyn Timeline,
    options: &BackupOptions,
    interrupt: &Interrupt,
) -> Result<Option<Agreement>, BackupError> {
    let manifest = Manifest::read(&**store)?.0.unwrap_or_default();
    if manifest.is_closed {
        return Ok(None);
    }
    // Nothing is uploaded, so the recipients do not matter.
    let own = store.keys().map(Keys::fingerprints).unwrap_or_default();
    let options = BackupOptions {
        dropped_recipients: manifest.keys.difference(&own).cloned().collect(),
        ..options.clone()
    };
    let mut destination = Destination::open(store, Rc::default(), &options, source, interrupt)?;
    match agreement::compare(source, &mut destination, interrupt) {
        Err(BackupError::Diverged { .. }) => Ok(None),
        Ok(Agreement::Continues) => match destination.check_addresses() {
            Err(BackupError::Refused { .. }) => Ok(None),
            checked => checked.map(|_| Some(Agreement::Continues)),
        },
        compared => compared.map(Some),
    }
}

/// Stores a claim, and watches it for as long as an uploader needs to answer.
fn claim(store: &dyn Store, own_id: &str, interrupt: &Interrupt) -> Result<(), BackupError> {
    let (manifest, version) = Manifest::read(store)?;
    let mut manifest = manifest.unwrap_or_default();
    manifest.claim = Some(own_id.to_owned());
    store.swap(
        MANIFEST_NAME,
        version.as_ref(),
        manifest.to_text().as_bytes(),
    )?;
    let (began, wait) = (Instant::now(), wait_for_answer(manifest.follow_ms));
    if !wait.is_zero() {
        let shown = humantime::format_duration(wait);
        note(&format!(
            "checking for {shown} that no uploader of the old database runs"
        ));
    }
    while began.elapsed() < wait {
        interrupt.sleep(POLL_INTERVAL)?;
        if !is_claimed_by(Manifest::read(store)?.0.as_ref(), own_id) {
            return Err(still_in_use(store));
        }
    }
    Ok(())
}

fn wait_for_answer(follow_ms: Option<u64>) -> Duration {
    match follow_ms.map(Duration::from_millis) {
        None => OLDER_ANSWER_TIME,
        Some(Duration::ZERO) => Duration::ZERO,
        Some(interval) => {
            CHECK_PERIOD_MAX.min(interval.saturating_mul(IDLE_ROUNDS_MAX)) + ANSWER_TIME
        }
    }
}

fn is_claimed_by(manifest: Option<&Manifest>, own_id: &str) -> bool {
    manifest.is_some_and(|it| it.claim.as_deref() == Some(own_id))
}

fn close(store: &dyn Store, own_id: &str) -> Result<(), BackupError> {
    let (manifest, version) = Manifest::read(store)?;
    let Some(mut manifest) = manifest.filter(|it| is_claimed_by(Some(it), own_id)) else {
        return Err(still_in_use(store));
    };
    manifest.is_closed = true;
    match store.swap(
        MANIFEST_NAME,
        version.as_ref(),
        manifest.to_text().as_bytes(),
    ) {
        Err(BackupError::Conflict { .. }) if Manifest::read(store)?.0 == Some(manifest) => Ok(()),
        Err(BackupError::Conflict { .. }) => Err(still_in_use(store)),
        swapped => swapped.map(drop),
    }
}

fn still_in_use(store: &dyn Store) -> BackupError {
    BackupError::Doctor(DoctorError::NothingDone {
        path: store.location().to_path_buf(),
        what: "not taken over, because an uploader of the old database is alive, or another takeover runs. \
               If that database is lost, stop its uploaders and repeat this; a copy for tests needs no takeover"
            .to_owned(),
    })
}

/// The manifest from which a generation inherits: that of the last one before it that was used.
/// It is blank if it was lost.
pub(super) fn inherited(
    top: &Arc<dyn Store>,
    number: u32,
    options: &BackupOptions,
) -> Result<Option<Manifest>, BackupError> {
    for earlier in (FIRST..number).rev() {
        let store = generations::open(top, earlier, &options.access)?;
        let manifest = Manifest::read(&*store)?.0.unwrap_or_default();
        if manifest.keep_ms.is_some() || Span::of(&*store)?.is_some() {
            return Ok(Some(manifest));
        }
    }
    Ok(None)
}
