//! Active defragmentation: runs passes over the keyspace in time slices, on every node, while too
//! much resident memory is unused. The purge thread returns the emptied pages to the system.

mod trigger;

use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::keyspace::DefragPass;
use holdfast_engine::relocate::Counts;
use tokio::sync::Notify;

use crate::node::core::{Core, Shared};
use crate::platform::allocator::{self, Exemption, Footprint};
use crate::platform::{clock, simulation};
use trigger::Trigger;

/// A slice that clients have delayed may last this long, to keep its share of the CPU time.
const LATE_SLICE_MAX: Duration = Duration::from_millis(5);

/// The state of the task.
#[derive(Debug, Default)]
pub(crate) struct Defrag {
    has_work: Rc<Notify>,
    trigger: Trigger,
    running: Option<Running>,
    counts: Counts,
    /// The duration of the passes that have ended.
    earlier_time: Duration,
}

#[derive(Debug)]
struct Running {
    pass: DefragPass,
    /// Covers the pass's own memory, which must evict no key.
    exemption: Exemption,
    began: Instant,
    /// The time spent in slices.
    work: Duration,
    cpu_percent: usize,
    /// A pass that vacates less is futile.
    useful_bytes_min: usize,
}

impl Defrag {
    /// The share of the command thread's time that the current pass aims for, or 0.
    pub(crate) fn cpu_percent(&self) -> usize {
        self.running.as_ref().map_or(0, |it| it.cpu_percent)
    }

    pub(crate) const fn counts(&self) -> Counts {
        self.counts
    }

    /// The time since the current pass began.
    pub(crate) fn current_time(&self) -> Duration {
        self.running
            .as_ref()
            .map_or(Duration::ZERO, |it| clock::elapsed(it.began))
    }

    pub(crate) fn total_time(&self) -> Duration {
        self.earlier_time + self.current_time()
    }

    pub(crate) fn reset_stats(&mut self) {
        (self.counts, self.earlier_time) = Default::default();
    }

    fn stop(&mut self) {
        self.earlier_time = self.total_time();
        self.running = None;
    }
}

/// Starts or stops a pass, or adjusts its speed. Called on each cron tick.
pub(crate) fn plan(core: &mut Core) {
    let (options, defrag) = (&core.config.defrag, &mut core.defrag);
    // Resident memory differs between two runs of one seed.
    if !options.is_enabled || simulation::is_running() {
        defrag.trigger = Trigger::default();
        return defrag.stop();
    }
    let memory = Footprint::measure();
    defrag.trigger.observe(memory);
    let cpu_percent = defrag.trigger.cpu_percent(options, memory);
    if let Some(running) = &mut defrag.running {
        running.cpu_percent = cpu_percent;
    } else if defrag.trigger.try_start(options, memory, clock::now()) {
        defrag.running = Some(Running {
            pass: DefragPass::new(allocator::page_of),
            exemption: Exemption::default(),
            began: clock::now(),
            work: Duration::ZERO,
            cpu_percent,
            useful_bytes_min: trigger::threshold_bytes(options, memory) / 2,
        });
        defrag.has_work.notify_one();
    }
}

/// The task that runs the slices.
pub(crate) async fn run(shared: Shared) {
    let has_work = Rc::clone(&shared.borrow().defrag.has_work);
    loop {
        let cpu_percent = shared.borrow().defrag.cpu_percent();
        if cpu_percent == 0 {
            has_work.notified().await;
            continue;
        }
        let slice = shared.borrow().config.defrag.slice;
        let work_per_rest = cpu_percent as f64 / (100 - cpu_percent) as f64;
        let rest_began = clock::now();
        tokio::time::sleep(slice.div_f64(work_per_rest)).await;
        let earned = clock::elapsed(rest_began).mul_f64(work_per_rest);
        let mut core = shared.borrow_mut();
        // A script is charged for what the thread allocates while it runs.
        if !core.execution.scripts().is_busy() {
            run_slice(&mut core, earned.min(LATE_SLICE_MAX).max(slice));
        }
    }
}

fn run_slice(core: &mut Core, slice: Duration) {
    let (keyspace, defrag) = (core.group.keyspace_mut(), &mut core.defrag);
    let Some(running) = &mut defrag.running else {
        return;
    };
    let began = clock::now();
    if running.work.is_zero() {
        allocator::collect();
    }
    let is_complete = loop {
        let has_more = running.pass.step(keyspace, &mut defrag.counts);
        if !has_more || clock::elapsed(began) >= slice {
            break !has_more;
        }
    };
    running.exemption.resize(running.pass.allocated_bytes());
    running.work += clock::elapsed(began);
    if is_complete {
        match running.pass.vacated_bytes() >= running.useful_bytes_min {
            true => defrag.trigger.note_useful_pass(),
            false => defrag.trigger.note_futile_pass(running.work, clock::now()),
        }
        defrag.stop();
    }
}
