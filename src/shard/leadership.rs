//! Handing leadership over on purpose, so that no client notices: commands wait where they are, everything that was executed
//! is committed and answered, then another voter leads, and the commands go to it. FAILOVER, RAFT TRANSFER and the end of a
//! leader's process come here.

use std::time::{Duration, Instant};

use holdfast_raft::{Change, ChangeError};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::oneshot;
use tracing::{info, warn};

use crate::client::session::SessionId;
use crate::node::core::{Core, Shared};
use crate::node::topology::fit_voters;
use crate::shard::replication::Phase;

/// How long commands may wait for what was executed before them to be committed.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// How long this node waits to see that it no longer leads.
const STOP_MAX: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(1);
/// How long after no node could lead they are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// How long after it tried to hand over because of its disk a leader tries again.
const UNFIT_INTERVAL: Duration = Duration::from_secs(5);

const ABORTED: &str = "it was aborted";

/// What is asked for.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Wish {
    /// The node that is to lead; `None` for the one that is furthest.
    pub(crate) to: Option<u64>,
    /// How long everything may take before it is given up; `None` for the usual time.
    pub(crate) timeout: Option<Duration>,
    /// Go on when the time for draining is over.
    pub(crate) is_forced: bool,
    /// Who waits for the outcome.
    pub(crate) asker: Option<SessionId>,
    /// The asker's command is for the next leader.
    pub(crate) moves_asker: bool,
}

/// How far a hand-over is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// A node that could lead is looked for, while reads go on.
    #[default]
    Seeking,
    /// Commands wait, until those before them are answered.
    Draining,
    /// The other node has been told to lead: this cannot be stopped any more.
    Told,
}

/// A hand-over that is under way.
#[derive(Clone, Copy, Debug, Default)]
pub struct HandOver {
    /// How far it is.
    pub stage: Stage,
    /// It is given up, unless the other node has been told.
    pub is_aborted: bool,
}

impl Core {
    /// Asks for a hand-over; the asker is answered when it is done.
    pub(crate) fn ask_hand_over(&mut self, wish: Wish) {
        if self.hand_over.is_some() {
            let refused = ChangeError::Refused("leadership is being handed over".to_owned());
            self.tell(wish.asker, Err(refused));
            return;
        }
        if self.replication.phase() != Phase::Leading {
            self.tell(wish.asker, Err(ChangeError::NotLeader));
            return;
        }
        self.hand_over = Some(HandOver::default());
        // The task that takes it ends with the process only.
        let _ = self.hand_over_wishes.send(wish);
    }

    fn tell(&self, asker: Option<SessionId>, outcome: Result<(), ChangeError>) {
        if let Some(id) = asker {
            drop(self.change_answers.send((id, outcome)));
        }
    }

    /// The word of Redis for how far a FAILOVER is.
    pub(crate) fn failover_state(&self) -> &'static str {
        match self.hand_over_stage() {
            None => "no-failover",
            Some(Stage::Seeking | Stage::Draining) => "waiting-for-sync",
            Some(Stage::Told) => "failover-in-progress",
        }
    }

    /// How far the hand-over is, if there is one.
    pub(crate) fn hand_over_stage(&self) -> Option<Stage> {
        self.hand_over.map(|one| one.stage)
    }

    /// Whether commands wait for the end of a hand-over.
    pub(crate) fn is_handing_over(&self) -> bool {
        matches!(self.hand_over_stage(), Some(Stage::Draining | Stage::Told))
    }

    /// Takes the hand-over to its next stage, unless it was aborted.
    fn enter(&mut self, stage: Stage) -> Result<(), ChangeError> {
        let hand_over = self.hand_over.as_mut().filter(|one| !one.is_aborted);
        hand_over.ok_or_else(|| refused(ABORTED))?.stage = stage;
        Ok(())
    }

    /// Whether everything that was executed is committed and on its way to its client.
    fn is_drained(&mut self) -> bool {
        self.close_turn();
        self.replication.uncommitted_bytes() == 0
            && !self.scripts.is_busy()
            && !self.sessions.iter().any(|session| session.out.is_holding())
    }

    /// Lets another node lead if this one's disk is full (RULES.md 17) or hangs.
    pub(crate) fn give_way_if_unfit(&mut self) {
        let was_tried = self
            .gave_way_at
            .is_some_and(|at| at.elapsed() < UNFIT_INTERVAL);
        if self.replication.phase() != Phase::Leading || was_tried || self.hand_over.is_some() {
            return;
        }
        if let Some(trouble) = self.disk_trouble() {
            warn!("{trouble}: another node is to lead");
            self.gave_way_at = Some(Instant::now());
            self.ask_hand_over(Wish::default());
        }
    }

    /// What is wrong with the disk, if another leader would help.
    fn disk_trouble(&self) -> Option<&'static str> {
        let status = self.replication.raft().status();
        // Nodes answer once they have synced. Where the others are no majority, any leader would wait for this disk.
        if fit_voters(&status).count() <= status.voters.len() / 2 {
            return None;
        }
        if self.replication.lacks_room() {
            return Some("the log cannot grow");
        }
        let limit = self.config.laggards.leader_sync_max;
        let hangs = !limit.is_zero() && status.wal.sync_running > limit;
        hangs.then_some("a sync takes longer than holdfast-leader-sync-max")
    }
}

/// Carries hand-overs out, one after the other.
pub(crate) async fn attend(shared: Shared, mut wishes: UnboundedReceiver<Wish>) {
    while let Some(wish) = wishes.recv().await {
        let outcome = hand_over(&shared, wish).await;
        let mut core = shared.borrow_mut();
        match &outcome {
            Ok(()) => info!("leadership was handed over"),
            Err(error) => warn!(%error, "leadership was not handed over"),
        }
        core.hand_over = None;
        match wish.asker {
            Some(id) if wish.moves_asker && outcome.is_ok() => core.move_to_leader(id),
            asker => core.tell(asker, outcome),
        }
        core.wake_passing();
    }
}

fn refused(why: &str) -> ChangeError {
    ChangeError::Refused(why.to_owned())
}

async fn change(shared: &Shared, change: Change) -> Result<(), ChangeError> {
    let (done, outcome) = oneshot::channel();
    let tell = move |changed| drop(done.send(changed));
    shared.borrow().replication.raft().change(change, tell);
    let outcome = outcome.await;
    outcome.unwrap_or_else(|_| Err(refused("this node ends")))
}

/// Returns once it is given up.
async fn aborted(shared: &Shared) {
    while !shared.borrow().hand_over.is_some_and(|one| one.is_aborted) {
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// The first node that could lead now. Only a wish with a timeout waits for one.
async fn find_successor(shared: &Shared, wish: Wish, began: Instant) -> Result<u64, ChangeError> {
    loop {
        let candidates = match wish.to {
            Some(to) => vec![to],
            None => shared.borrow().replication.successors(),
        };
        let mut failure = refused("no other voter answers and has room");
        for to in candidates {
            match change(shared, Change::TryTransfer { to }).await {
                Err(error @ ChangeError::NotReady(..)) => failure = error,
                tried => return tried.map(|()| to),
            }
        }
        let is_leading = shared.borrow().replication.phase() == Phase::Leading;
        if !is_leading || began.elapsed() >= wish.timeout.unwrap_or_default() {
            return Err(failure);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// All that can still be aborted. Returns who is to lead.
async fn prepare(shared: &Shared, wish: Wish, began: Instant) -> Result<u64, ChangeError> {
    let to = find_successor(shared, wish, began).await?;
    shared.borrow_mut().enter(Stage::Draining)?;
    let drain_max = wish.timeout.unwrap_or(began.elapsed() + DRAIN_MAX);
    while !shared.borrow_mut().is_drained() {
        if began.elapsed() >= drain_max {
            if wish.is_forced {
                break;
            }
            return Err(refused("what was executed is not committed in time"));
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
    Ok(to)
}

async fn hand_over(shared: &Shared, wish: Wish) -> Result<(), ChangeError> {
    let began = Instant::now();
    let to = tokio::select! {
        prepared = prepare(shared, wish, began) => prepared?,
        () = aborted(shared) => return Err(refused(ABORTED)),
    };
    shared.borrow_mut().enter(Stage::Told)?;
    change(shared, Change::Transfer { to }).await?;
    // The log says it in its own order: until then nothing may run here.
    let told = Instant::now();
    while shared.borrow().replication.phase() == Phase::Leading && told.elapsed() < STOP_MAX {
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
    info!(to, took = ?began.elapsed(), "another node leads");
    Ok(())
}

/// A leader's process is to end: another node leads before it does, if there is one.
pub(crate) async fn before_end(shared: &Shared) {
    // A FAILOVER may be waiting for a node that never comes.
    if let Some(hand_over) = &mut shared.borrow_mut().hand_over {
        hand_over.is_aborted = true;
    }
    until_none(shared).await;
    {
        let mut core = shared.borrow_mut();
        if core.replication.phase() != Phase::Leading || core.replication.successors().is_empty() {
            return;
        }
        // What does not end in time would not be answered either way.
        core.ask_hand_over(Wish {
            is_forced: true,
            ..Wish::default()
        });
    }
    until_none(shared).await;
}

async fn until_none(shared: &Shared) {
    while shared.borrow().hand_over.is_some() {
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}
