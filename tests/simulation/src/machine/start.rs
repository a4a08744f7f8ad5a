//! The command line of a machine's node, and its start.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use holdfast::server::simulation::{Progress, Setup, Tuning};
use holdfast_raft::{Failure, Options};

use super::{EPOCH_MS, Machine, News, Process, State, tune};
use crate::network::SimulatedAccept;

/// What every node is started with, unless the plan says otherwise.
const OPTIONS: [(&str, &str); 8] = [
    ("cluster-secret", "simulated"),
    // The operator replaces nodes, unless a plan turns this on.
    ("holdfast-self-repair", "no"),
    ("holdfast-compatibility", "7"),
    // The second one holds the keys of an incoming move.
    ("databases", "2"),
    // With larger values, the entries of one transaction could fill a segment of the log.
    ("holdfast-changes-value-bytes-max", "8kb"),
    // Short enough for many faults to outlast it.
    ("holdfast-shard-link-timeout-ms", "1500"),
    // A leader waits for its slow disk, unless a plan sets this.
    ("holdfast-leader-sync-max", "0"),
    // Lua measures real time. A script is slow only by its calls of PING.
    ("busy-reply-threshold", "3600000"),
];

impl Machine {
    /// Starts its process.
    pub(crate) fn start(&mut self, now_ms: u64) -> News {
        assert!(self.is_off(), "n{} runs", self.id);
        self.starts_count += 1;
        self.has_log_failed = Arc::default();
        self.given = self.options.clone();
        self.given
            .extend(self.flags.drain(..).map(|it| (it, String::new())));
        if !self.has_joined {
            self.given.insert("init".to_owned(), String::new());
        }
        self.advance_clock(now_ms);
        let _span = self.select(now_ms);
        let progress = self.setup(now_ms).start();
        self.take(progress, now_ms)
    }

    /// Whether its last start had this flag or option.
    pub(crate) fn was_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    pub(crate) fn given_value(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(String::as_str)
    }

    /// Whether its next start has it.
    pub(crate) fn will_be_given(&self, name: &str) -> bool {
        self.options.contains_key(name) || self.flags.iter().any(|it| it == name)
    }

    /// Takes what a start has come to.
    pub(super) fn take(&mut self, progress: Progress, now_ms: u64) -> News {
        self.read_identity();
        let news = match progress {
            Progress::Running(running) => {
                let (node, started) = *running;
                let owed = self.dir_id().and_then(|id| self.owed.get(&id));
                let forgotten = owed
                    .filter(|it| !it.is_kept_by(started.recovered))
                    .map(|it| it.promise);
                let mut process = Box::new(Process::new(node, started, now_ms));
                if self.hardware.overlaps_writes {
                    process.log.overlap();
                }
                self.disk.set_full(self.trouble.is_disk_full);
                self.state = State::Running(process);
                News::Started { forgotten }
            }
            Progress::Waiting(waiting) if waiting.cause.is_none() => {
                self.state = State::Waiting(waiting);
                return News::Nothing;
            }
            Progress::Waiting(waiting) => {
                let cause = waiting.cause.clone().unwrap_or_default();
                self.state = State::Waiting(waiting);
                News::AwaitsRepair(cause)
            }
            Progress::Ended(exit) => return self.unless_torn(News::Exited(exit)),
        };
        self.network.listen(self.id);
        self.unless_torn(news)
    }

    pub(super) fn setup(&self, now_ms: u64) -> Setup {
        let (id, list) = (self.node_id.to_string(), self.list.join(" "));
        let own = [("node-id", id.as_str()), ("cluster", &list)]
            .into_iter()
            .filter(|it| !it.1.is_empty());
        let given = self.given.iter().map(|it| (it.0.as_str(), it.1.as_str()));
        let mut tuning = Tuning::default();
        let given = given.filter(|it| !tune(&mut tuning, it.0, it.1).expect("the plan is valid"));
        let mut arguments = vec!["--dir".to_owned(), self.disk.path().display().to_string()];
        arguments.extend(
            own.chain(OPTIONS)
                .chain(given)
                .flat_map(|it| arguments_of(it.0, it.1)),
        );
        let disk = self.disk.clone();
        Setup {
            arguments,
            tuning,
            mount_log: Box::new(move || disk.mount_log()),
            adjust: Box::new(self.adjustment()),
            accept: Arc::new(SimulatedAccept {
                network: self.network.clone(),
                node: self.id,
            }),
            dial: Arc::new(self.network.dial_of(self.id)),
            wall_ms: EPOCH_MS + now_ms.cast_signed() + self.wall_offset_ms,
        }
    }

    /// Gives Raft limits that are small enough for seconds of traffic to reach them.
    fn adjustment(&self) -> impl Fn(&mut Options) + use<> {
        let (hardware, disk) = (self.hardware, self.disk.clone());
        let has_failed = Arc::clone(&self.has_log_failed);
        move |options| {
            // An earlier attempt of this start may have opened the log.
            disk.unmount_log();
            options.wal.segment_bytes = hardware.segment_bytes;
            options.wal.spares_count = 2;
            options.wal.reserve_count = 2;
            options.wal.frame_bytes_max = 16 << 10;
            options.wal.tail_bytes_max = hardware.tail_bytes_max;
            options.events_bytes_max = hardware.events_bytes_max;
            let has_failed = Arc::clone(&has_failed);
            options.wal.failure =
                Failure::Call(Arc::new(move |_| has_failed.store(true, Ordering::SeqCst)));
        }
    }
}

/// The arguments for an option or a flag. `import` gets the file beside the plans.
pub(crate) fn arguments_of(name: &str, value: &str) -> Vec<String> {
    let mut arguments = vec![format!("--{name}")];
    arguments.extend(value.split_whitespace().map(str::to_owned));
    if name == "import" {
        arguments.push(
            crate::plan::folder()
                .join("import.aof")
                .display()
                .to_string(),
        );
    }
    arguments
}
