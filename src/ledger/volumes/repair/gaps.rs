//! The leader's search for the volumes that were written off. It logs one that has turned up, which ends its gap.

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::{damage, volumes};
use holdfast_ledger::volume::{self, VolumeName};
use tracing::{info, warn};

use super::{on_disk, peers, replace};
use crate::client::replicas::Grouping;
use crate::node::core::{Core, Shared};
use crate::node::effects::{completion, internal};
use crate::node::features;
use crate::platform::allocator;
use crate::raft_group::role::Space;
use crate::storage::volumes::Store;

/// Each costs a call of every peer, and most never turn up.
const GAPS_PER_STEP: usize = 64;

/// How many gaps the current round has looked for.
#[derive(Debug, Default)]
pub(super) struct Search(usize);

#[derive(Debug)]
struct Gap {
    database: DatabaseIndex,
    ledger: Vec<u8>,
    name: VolumeName,
}

impl Search {
    /// Looks for the next gaps on the disk, in the history and at the peers.
    pub(super) async fn step(&mut self, shared: &Shared) {
        let gaps: Vec<_> = gaps(&shared.borrow())
            .skip(self.0)
            .take(GAPS_PER_STEP)
            .collect();
        self.0 = if gaps.len() < GAPS_PER_STEP {
            0
        } else {
            self.0 + gaps.len()
        };
        let mut peers = peers(&shared.borrow());
        for gap in gaps {
            let name = gap.name;
            let read = move |store: &Store| allocator::with_exemption(|| store.folder().read(name));
            if (on_disk(shared, move |store| store.confirm(name))
                .await
                .is_ok()
                || replace(shared, name, &mut peers).await)
                && let Ok((Ok(file), _memory)) = on_disk(shared, move |store| Ok(read(store))).await
            {
                take_back(&mut shared.borrow_mut(), &gap, &file);
            }
        }
    }
}

fn gaps(core: &Core) -> impl Iterator<Item = Gap> {
    let listed = volumes::all_listed(core.group.keyspace()).take_while(|_| core.group.is_leading());
    listed
        .filter(|it| it.2.is_gap)
        .map(|(database, ledger, it)| Gap {
            database,
            ledger: ledger.to_vec(),
            name: it.volume.name(),
        })
}

/// If the ledger cannot be written now, the next round tries again.
fn take_back(core: &mut Core, gap: &Gap, file: &[u8]) {
    let Gap {
        database,
        ledger,
        name,
    } = gap;
    let is_frozen = features::frozen_slots(core).is_some_and(|it| it.contains(&hash_slot(ledger)));
    // A broken ledger would keep its gap, and each round would log the file again.
    let is_broken = damage(core.group.keyspace(), *database, ledger).is_some();
    core.group.keyspace().observed.take_need();
    if is_frozen || is_broken || !core.may_log_in_background(Space::Ordinary) {
        return;
    }
    core.tick();
    core.clients.replicas_mut().set_grouping(Grouping::Atomic);
    let logged = internal::execute(core, *database, &[volume::COMMAND, ledger, file]);
    completion::propagate(core);
    core.clients.replicas_mut().set_grouping(Grouping::Separate);
    match logged {
        Ok(()) => info!(%name, "a volume that was written off has turned up"),
        Err(error) => warn!(%name, %error, "cannot take back a volume"),
    }
}
