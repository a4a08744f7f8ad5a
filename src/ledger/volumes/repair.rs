//! Finds the volumes that a ledger needs and this node has lost, and replaces them from the history, a peer or the log.
//!
//! This task looks for their names. Reads and the daily check report damage to `Store::suspect`.

mod gaps;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use holdfast_engine::ledger::volumes;
use holdfast_ledger::volume::VolumeName;
use holdfast_raft::VolumeFiles;
use tracing::{debug, info, warn};

use crate::ledger::sizes::memory_of;
use crate::node::core::{Core, Shared};
use crate::node::features;
use crate::node::tasks::disk_check;
use crate::platform::rare::Rare;
use crate::platform::{allocator, clock, thread};
use crate::raft_group::replication::remake::Remake;
use crate::storage::volumes::Store;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time between two checks of the names. A new snapshot causes one too, and so does a failed read.
const NAMES_INTERVAL: Duration = Duration::from_secs(60);
/// The time between two attempts to replace a volume.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the process exits.
pub(crate) async fn run(shared: Shared) {
    let store = shared.borrow().group.volumes().clone();
    let (mut listed, mut retried) = (None, clock::now());
    let mut gaps = gaps::Search::default();
    loop {
        clock::tick(POLL_INTERVAL).await;
        if !has_all_lists(&shared.borrow()) {
            continue;
        }
        let snapshot = shared.borrow().group.snapshots().newest_index();
        let mut suspects = store.take_suspects();
        let is_due = |(at, then)| then != snapshot || clock::elapsed(at) >= NAMES_INTERVAL;
        let is_due = listed.is_none_or(is_due);
        if is_due || !suspects.is_empty() {
            look_for_missing(&shared).await;
        }
        suspects.append(&mut store.take_suspects());
        let damaged = store.damaged();
        if clock::elapsed(retried) >= RETRY_INTERVAL {
            retried = clock::now();
            suspects.extend(damaged);
        } else {
            suspects.retain(|it| damaged.binary_search(it).is_err());
        }
        examine(&shared, suspects).await;
        if is_due {
            listed = Some((clock::now(), snapshot));
            gaps.step(&shared).await;
        }
    }
}

/// An import sends a ledger's keys before its volumes.
fn has_all_lists(core: &Core) -> bool {
    let keyspace = core.group.keyspace();
    !core.group.is_loading()
        && !features::is_loading_import(core)
        && !keyspace.import.is_partial()
        && keyspace.source.as_ref().is_none_or(|it| !it.is_partial())
}

async fn look_for_missing(shared: &Shared) {
    let names = shared.borrow().group.owed_volumes();
    if names.is_empty() {
        return;
    }
    let looking = on_disk(shared, move |store| {
        let missing = names.into_iter().filter(|it| store.measure(*it).is_err());
        store.suspect(missing.collect::<Vec<_>>());
        Ok(())
    });
    if let Err(error) = looking.await {
        warn!(%error, "cannot look for missing volumes");
    }
}

/// Counts all that are lost before it fetches any, which may take long.
async fn examine(shared: &Shared, suspects: BTreeSet<VolumeName>) {
    if suspects.is_empty() {
        return;
    }
    let (store, mut faults) = (shared.borrow().group.volumes().clone(), Vec::new());
    for name in suspects {
        match on_disk(shared, move |store| store.confirm(name)).await {
            Ok(()) => end_alarm(shared, name).await,
            Err(error) if VolumeFiles::is_loss(&error) => faults.push((name, error)),
            Err(error) => warn!(%name, %error, "cannot check a volume"),
        }
    }
    // A reload has emptied the keyspace meanwhile.
    if !has_all_lists(&shared.borrow()) {
        return store.suspect(faults.iter().map(|it| it.0));
    }
    let owed = shared.borrow().group.owed_volumes();
    let (lost, needless): (Vec<_>, _) = faults
        .into_iter()
        .partition(|it| owed.binary_search(&it.0).is_ok());
    for (name, _) in needless {
        store.forget_damage(name);
    }
    let mut news = BTreeSet::new();
    for (name, error) in &lost {
        news.extend(raise_alarm(&mut shared.borrow_mut(), *name, error).then_some(*name));
    }
    for &name in &news {
        // A missing file has changed the folder already.
        drop(on_disk(shared, move |store| store.touch(name)).await);
    }
    let mut peers = peers(&shared.borrow());
    for (name, _) in lost {
        if replace(shared, name, &mut peers).await {
            Rare::VolumeReplaced.note();
            end_alarm(shared, name).await;
            news.remove(&name);
        }
    }
    // The log only gets shorter, so one attempt is enough.
    if !news.is_empty() {
        make_from_log(shared, news).await;
    }
}

async fn make_from_log(shared: &Shared, names: BTreeSet<VolumeName>) {
    let Some(remake) = begin_remake(&shared.borrow(), &names) else {
        return warn!(
            "not making lost volumes again from the log: a second copy of their ledgers may not fit into memory"
        );
    };
    if let Err(error) = thread::run("volume-repair", || allocator::exempt(|| remake.run())).await {
        warn!(%error, "cannot make lost volumes again from the log");
    }
    for name in names {
        if on_disk(shared, move |store| store.confirm(name))
            .await
            .is_ok()
        {
            end_alarm(shared, name).await;
        }
    }
}

/// `None` if the process has no room for that.
fn begin_remake(core: &Core, names: &BTreeSet<VolumeName>) -> Option<Remake> {
    let keyspace = core.group.keyspace();
    let listed = volumes::all_listed(keyspace).filter(|it| names.contains(&it.2.volume.name()));
    let (ledgers, lost): (BTreeSet<_>, Vec<_>) = listed
        .map(|(database, ledger, it)| ((database, ledger), (ledger.to_vec(), it.volume.name())))
        .unzip();
    let bytes: usize = ledgers
        .iter()
        .map(|it| memory_of(keyspace, it.0, it.1))
        .sum();
    let bytes_max = core.process_memory.data_bytes_max();
    let fits = bytes_max.is_none_or(|it| allocator::used_bytes() + bytes <= it);
    fits.then(|| core.group.replication().begin_remake(keyspace, lost))
}

/// The other members, with the leader last.
fn peers(core: &Core) -> Vec<u64> {
    let (raft, leader) = (core.group.raft(), core.group.live_leader().map(|it| it.0));
    let mut ids: Vec<_> = raft.membership().nodes.into_keys().collect();
    ids.retain(|it| *it != raft.id());
    ids.sort_by_key(|it| Some(*it) == leader);
    ids
}

/// Returns whether the volume is intact again. Leaves the unreachable `peers` out of further attempts.
async fn replace(shared: &Shared, name: VolumeName, peers: &mut Vec<u64>) -> bool {
    let history = shared.borrow().group.snapshots().history().cloned();
    if let Some(history) = history
        && on_disk(shared, move |store| {
            store.copy_from(&history.volumes(), name)
        })
        .await
        .is_ok()
    {
        return true;
    }
    let raft = shared.borrow().group.raft().clone();
    for peer in peers.clone() {
        match raft.fetch_volume(peer, name.0).await {
            Ok(true) => {
                return on_disk(shared, move |store| store.confirm(name))
                    .await
                    .is_ok();
            }
            Ok(false) => {}
            Err(error) => {
                debug!(peer, %name, %error, "cannot fetch a volume");
                peers.retain(|it| *it != peer);
            }
        }
    }
    false
}

/// Returns whether the damage is news.
fn raise_alarm(core: &mut Core, name: VolumeName, error: &io::Error) -> bool {
    let store = core.group.volumes();
    let is_news = store.note_damage(name);
    if is_news {
        let text = format!(
            "{} is missing or damaged: {error}; this node cannot read those entries of a ledger until it has another \
             file; it tries its history, its peers and its log, and takes one that is put there from a backup; check the disk; \
             if no copy is left, see docs/ledger-operations.md#a-lost-volume",
            store.folder().path_of(name).display()
        );
        disk_check::report(core, &text);
    }
    is_news
}

async fn end_alarm(shared: &Shared, name: VolumeName) {
    let (store, history) = {
        let group = &shared.borrow().group;
        (
            group.volumes().clone(),
            group.snapshots().history().cloned(),
        )
    };
    if !store.damaged().contains(&name) {
        return;
    }
    // The history's file is a hard link to the damaged one.
    if let Some(history) = history
        && let Err(error) = on_disk(shared, move |_| history.renew_volume(name)).await
    {
        warn!(%name, %error, "cannot replace a volume in the history");
    }
    store.forget_damage(name);
    info!(%name, "the damaged volume was replaced");
}

async fn on_disk<T: Send + 'static>(
    shared: &Shared,
    work: impl FnOnce(&Store) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let store = shared.borrow().group.volumes().clone();
    thread::run("volume-repair", move || work(&store))
        .await
        .flatten()
}
