//! What must happen without a command, `hz` times a second: one task of the core, started by `server`.

use std::time::{Duration, Instant};

use holdfast_engine::comparison;
use tracing::error;

use crate::node::core::{Core, Shared};
use crate::node::tasks::eviction;
use crate::platform::latency::Event;
use crate::shard::leadership::Stage;
use crate::shard::replication::{Phase, ReplicationError};

/// How often nodes compare a part of their keys.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);

/// Expiry, idle clients, rates: what must happen without a command.
pub(super) async fn look_after(shared: Shared) {
    loop {
        let hz = shared.borrow().config.hz.clamp(1, 500);
        tokio::time::sleep(Duration::from_millis(u64::from(1000 / hz))).await;
        let mut core = shared.borrow_mut();
        if let Err(error) = core.watch_lease() {
            error!(%error, "this node cannot go on");
            core.request_shutdown(1, "replication failed");
            return;
        }
        if !core.debug.cron_is_paused {
            core.look_after();
        }
    }
}

impl Core {
    fn watch_lease(&mut self) -> Result<(), ReplicationError> {
        if self.hand_over_stage() == Some(Stage::Told) {
            // The lease was given away, and commands wait where they are until another node leads, or this one again.
            return Ok(());
        }
        match self.replication.watch_lease(&self.keyspace) {
            Some(change) => self.act_on(Some(change)),
            None => Ok(()),
        }
    }

    fn look_after(&mut self) {
        self.clock.reconsider();
        self.tick();
        self.stats.sample_rates();
        self.replication.propose_again();
        self.release();
        self.report_loading();
        self.make_room_for_snapshots();
        self.save_if_due();
        if self.debug.cron_is_paused || self.scripts.is_busy() {
            return;
        }
        self.note_longest_fsync();
        self.look_after_replicas();
        self.look_after_idle_sessions();
        self.limit_tracking();
        self.end_pause_in_time();
        if self.replication.phase() == Phase::Following {
            self.wake_waiting();
        }
        self.give_way_if_unfit();
        self.shut_down_if_cut_off();
        self.expire_due();
        eviction::look_after(self);
        self.flush_others();
        if self.may_write_unasked() {
            self.compare_nodes();
        }
    }

    /// Whether the data must stay as they are: a script that is suspended stands between its commands, clients are paused,
    /// leadership is handed over, or the process ends.
    pub(crate) fn must_keep_still(&self) -> bool {
        self.scripts.is_busy()
            || self.pause.is_active()
            || self.is_handing_over()
            || self.is_draining
    }

    /// Whether this node may log what no client has asked for.
    pub(crate) fn may_write_unasked(&self) -> bool {
        let is_importing = self.importing || self.is_fed();
        self.replication.may_serve()
            && !self.replication.is_full()
            && !self.replication.others_lack_room()
            && !is_importing
            && !self.must_keep_still()
    }

    /// Once in a while, if there are others and something has changed: lets all nodes compare a part of their keys.
    fn compare_nodes(&mut self) {
        let is_due = self.compared.at.elapsed() >= COMPARE_INTERVAL;
        let executed = self.replication.executed(&self.keyspace);
        let is_alone = self.config.cluster.is_empty();
        if is_alone
            || !is_due
            || executed == self.compared.batch
            || !self.replication.effects.is_empty()
        {
            return;
        }
        self.compared.at = Instant::now();
        self.compared.batch = self.keyspace.dirty.filling();
        let effects = &mut self.replication.effects;
        comparison::log_step(&self.keyspace, &mut self.compared.cursor, effects);
        effects.skip_unit(); // no Redis replica knows this command
        self.settle_effects();
    }

    /// Notes that something took as long as this, for LATENCY.
    pub(crate) fn note_latency(&mut self, event: Event, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.latency
            .note(event, micros, self.config.latency_threshold_ms);
    }

    fn note_longest_fsync(&mut self) {
        // The status is a picture that is drawn on demand: not for a monitor that is off.
        if self.config.latency_threshold_ms > 0 {
            let longest = self.replication.raft().status().wal.sync_max;
            let micros = u64::try_from(longest.as_micros()).unwrap_or(u64::MAX);
            self.latency
                .note_longest_fsync(micros, self.config.latency_threshold_ms);
        }
    }
}
