//! [`Process`]: the state that belongs to this process and is not replicated.

use holdfast_config::{Config, LastSnapshot};
use holdfast_http::HttpServer;

use crate::client::stats::Stats;
use crate::node::cluster::topology::TopologyCache;
use crate::node::exec::memory::eviction::Eviction;
use crate::node::exec::memory::process_memory::ProcessMemory;
use crate::node::files::Files;
use crate::node::listeners::Listening;
use crate::node::maintenance::defrag::Defrag;
use crate::node::maintenance::expiry::Expiry;
use crate::node::maintenance::indexing::Indexing;
use crate::node::settings::Settings;
use crate::platform::latency::LatencyMonitor;
use crate::platform::lazy_free::LazyFree;
use crate::platform::{allocator, clock, random};

/// Statistics, background work and the life cycle of the process.
#[derive(Debug)]
pub(crate) struct Process {
    /// Forty hexadecimal digits that name this run.
    run_id: String,
    /// The memory in use before the first key.
    startup_bytes: usize,
    /// The peak of memory use when it was last sampled, and since when it had that value, in Unix
    /// seconds.
    memory_peak: (usize, i64),
    stats: Stats,
    latency: LatencyMonitor,
    lazy_free: LazyFree,
    files: Files,
    defrag: Defrag,
    eviction: Eviction,
    memory: ProcessMemory,
    expiry: Expiry,
    indexing: Indexing,
    debug: DebugSwitches,
    topology: TopologyCache,
    settings: Settings,
    /// The client sockets, once the node listens.
    listening: Option<Listening>,
    http: Option<HttpServer>,
    shutdown: Option<Shutdown>,
    saves_at_exit: bool,
    skips_grace: bool,
    is_signalled: bool,
    skips_repair: bool,
    is_exiting: bool,
}

/// Why the process exits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shutdown {
    /// The exit status.
    pub(crate) exit_code: i32,
    /// The reason for the last line of the server log.
    pub(crate) reason: String,
}

/// Background work that the DEBUG command has switched off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DebugSwitches {
    /// `DEBUG PAUSE-CRON 1`: the cron task does nothing but check the lease.
    pub(crate) cron_is_paused: bool,
}

impl Process {
    /// Starts the lazy-free thread, the file thread and the statistics.
    pub(crate) fn start(config: &Config) -> Self {
        Self {
            run_id: random::random_hex(),
            lazy_free: LazyFree::start(),
            files: Files::start(),
            stats: Stats::new(config),
            latency: LatencyMonitor::default(),
            defrag: Defrag::default(),
            eviction: Eviction::default(),
            memory: ProcessMemory::default(),
            expiry: Expiry::default(),
            indexing: Indexing::default(),
            debug: DebugSwitches::default(),
            topology: TopologyCache::default(),
            settings: Settings::new(config),
            listening: None,
            http: None,
            shutdown: None,
            saves_at_exit: false,
            skips_grace: false,
            is_signalled: false,
            skips_repair: false,
            is_exiting: false,
            memory_peak: (0, 0),
            startup_bytes: allocator::used_bytes(),
        }
    }

    pub(crate) const fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) const fn settings_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }

    pub(crate) fn run_id(&self) -> &str {
        &self.run_id
    }

    pub(crate) const fn startup_bytes(&self) -> usize {
        self.startup_bytes
    }

    /// Notes the time if memory use has reached a new peak. Called on each cron tick.
    pub(crate) fn sample_memory_peak(&mut self) {
        // In this order, a peak between the two reads is not dated too early.
        let bytes = allocator::peak_bytes();
        self.memory_peak = (bytes, self.memory_peak_seconds());
    }

    /// When memory use reached its peak, in Unix seconds.
    pub(crate) fn memory_peak_seconds(&self) -> i64 {
        match self.memory_peak {
            (bytes, seconds) if bytes >= allocator::peak_bytes() => seconds,
            _ => clock::wall_ms() / 1000,
        }
    }

    pub(crate) fn uptime_seconds(&self) -> u64 {
        clock::now().duration_since(self.stats.since).as_secs()
    }

    /// Asks the process to exit. The first request wins.
    pub(crate) fn request_shutdown(&mut self, exit_code: i32, reason: &str) {
        self.shutdown.get_or_insert_with(|| Shutdown {
            exit_code,
            reason: reason.to_owned(),
        });
    }

    /// Asks the process to exit successfully. A final snapshot that fails does not stop it.
    pub(crate) fn request_clean_shutdown(&mut self, snapshot: LastSnapshot, reason: &str) {
        self.saves_at_exit = snapshot != LastSnapshot::None;
        self.request_shutdown(0, reason);
    }

    /// The request to exit, once there is one.
    pub(crate) const fn shutdown(&self) -> Option<&Shutdown> {
        self.shutdown.as_ref()
    }

    /// Whether a snapshot is to be taken before the process exits.
    pub(crate) const fn saves_at_exit(&self) -> bool {
        self.saves_at_exit
    }

    /// Makes the shutdown skip the drain and grace periods, and close connections at once.
    pub(crate) const fn skip_grace(&mut self) {
        self.skips_grace = true;
    }

    pub(crate) const fn skips_grace(&self) -> bool {
        self.skips_grace
    }

    /// Notes SIGTERM or SIGINT.
    pub(crate) const fn note_signal(&mut self) {
        self.is_signalled = true;
    }

    /// Whether an operator wants the process to end, so that a repair must not restart it.
    pub(crate) const fn is_told_to_stop(&self) -> bool {
        self.is_signalled || self.skips_grace
    }

    /// Keeps the shutdown from waiting for the repair of a damaged file.
    pub(crate) const fn skip_repair(&mut self) {
        self.skips_repair = true;
    }

    pub(crate) const fn skips_repair(&self) -> bool {
        self.skips_repair || self.skips_grace
    }

    /// Stops executing commands, so that all executed ones can be answered before the exit.
    pub(crate) const fn begin_exit(&mut self) {
        self.is_exiting = true;
    }

    pub(crate) const fn is_exiting(&self) -> bool {
        self.is_exiting
    }

    pub(crate) const fn stats(&self) -> &Stats {
        &self.stats
    }

    pub(crate) const fn stats_mut(&mut self) -> &mut Stats {
        &mut self.stats
    }

    pub(crate) const fn latency(&self) -> &LatencyMonitor {
        &self.latency
    }

    pub(crate) const fn latency_mut(&mut self) -> &mut LatencyMonitor {
        &mut self.latency
    }

    pub(crate) const fn lazy_free(&self) -> &LazyFree {
        &self.lazy_free
    }

    pub(crate) const fn lazy_free_mut(&mut self) -> &mut LazyFree {
        &mut self.lazy_free
    }

    pub(crate) const fn files(&self) -> &Files {
        &self.files
    }

    pub(crate) const fn files_mut(&mut self) -> &mut Files {
        &mut self.files
    }

    pub(crate) const fn defrag(&self) -> &Defrag {
        &self.defrag
    }

    pub(crate) const fn defrag_mut(&mut self) -> &mut Defrag {
        &mut self.defrag
    }

    pub(crate) const fn eviction(&self) -> &Eviction {
        &self.eviction
    }

    pub(crate) const fn eviction_mut(&mut self) -> &mut Eviction {
        &mut self.eviction
    }

    pub(crate) const fn memory(&self) -> &ProcessMemory {
        &self.memory
    }

    pub(crate) const fn memory_mut(&mut self) -> &mut ProcessMemory {
        &mut self.memory
    }

    pub(crate) const fn expiry(&self) -> &Expiry {
        &self.expiry
    }

    pub(crate) const fn expiry_mut(&mut self) -> &mut Expiry {
        &mut self.expiry
    }

    pub(crate) const fn indexing(&self) -> &Indexing {
        &self.indexing
    }

    pub(crate) const fn debug(&self) -> &DebugSwitches {
        &self.debug
    }

    pub(crate) const fn debug_mut(&mut self) -> &mut DebugSwitches {
        &mut self.debug
    }

    pub(crate) const fn listening_mut(&mut self) -> &mut Option<Listening> {
        &mut self.listening
    }

    /// The HTTP thread, if there is an HTTP port.
    pub(crate) const fn http(&self) -> Option<&HttpServer> {
        self.http.as_ref()
    }

    pub(crate) fn set_http(&mut self, http: Option<HttpServer>) {
        self.http = http;
    }

    pub(crate) const fn topology(&self) -> &TopologyCache {
        &self.topology
    }

    pub(crate) const fn topology_mut(&mut self) -> &mut TopologyCache {
        &mut self.topology
    }
}
