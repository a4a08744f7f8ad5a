//! What happens to a machine's disk in the scenarios of self-repair, and the process that waits to be
//! replaced.

use holdfast::server::simulation::Waiting;

use super::*;

/// A disk outside its machine.
pub(crate) struct Disk {
    dir: tempfile::TempDir,
    log: SimulatedDisk,
    dir_id: [u8; 16],
    durable: Durable,
    is_damaged: bool,
}

impl Disk {
    /// A disk that no node has started on.
    pub(crate) fn empty() -> Self {
        Self {
            dir: directory(),
            log: SimulatedDisk::new(Method::Fdatasync),
            dir_id: [0; 16],
            durable: Durable::default(),
            is_damaged: false,
        }
    }
}

/// A process without a log.
pub(super) struct Waiter {
    process: Box<Waiting>,
    ran_until_ms: u64,
    has_ended: bool,
}

impl Waiter {
    pub(super) const fn new(process: Box<Waiting>, now_ms: u64) -> Self {
        Self {
            process,
            ran_until_ms: now_ms,
            has_ended: false,
        }
    }

    pub(super) fn run(&mut self, now_ms: u64) {
        let passed_ms = now_ms - std::mem::replace(&mut self.ran_until_ms, now_ms);
        self.has_ended = self.process.run(Duration::from_millis(passed_ms));
    }
}

impl Machine {
    /// Exchanges its disk. It must be off.
    pub(crate) fn swap_disk(&mut self, mut disk: Disk) -> Disk {
        assert!(self.process.is_none(), "node {} runs", self.id);
        std::mem::swap(&mut self.dir, &mut disk.dir);
        std::mem::swap(&mut self.disk, &mut disk.log);
        std::mem::swap(&mut self.dir_id, &mut disk.dir_id);
        std::mem::swap(&mut self.durable, &mut disk.durable);
        std::mem::swap(&mut self.is_damaged, &mut disk.is_damaged);
        disk
    }

    /// A copy of its disk, as if its process were killed now.
    pub(crate) fn copy_disk(&self) -> Disk {
        let dir = directory();
        let entries = self.dir.path().read_dir().expect("its directory exists");
        for entry in entries.flatten().filter(|it| it.path().is_file()) {
            let copied = std::fs::copy(entry.path(), dir.path().join(entry.file_name()));
            copied.expect("the real disk has room for a copy");
        }
        Disk {
            dir,
            log: self.disk.after_crash(Crash::KeepsAll),
            dir_id: self.dir_id,
            durable: self.durable,
            is_damaged: self.is_damaged,
        }
    }

    /// Destroys its log, and leaves the other files. It must be off.
    pub(crate) fn damage(&mut self) {
        assert!(self.process.is_none(), "node {} runs", self.id);
        self.replace_log();
        self.is_damaged = true;
    }

    pub(super) fn replace_log(&mut self) {
        self.disk = SimulatedDisk::new(Method::Fdatasync);
        (self.durable, self.is_damaged) = (Durable::default(), false);
    }

    /// Whether its process could not use the disk, and waits to be replaced.
    pub(crate) const fn is_waiting(&self) -> bool {
        self.waiter.is_some()
    }

    /// Whether its process ends in order to start again.
    pub(crate) fn wants_restart(&self) -> bool {
        self.waiter.as_ref().is_some_and(|it| it.has_ended)
            || self.core().is_some_and(Node::wants_restart)
    }

    pub(crate) fn will_set_aside(&self) -> bool {
        server::will_set_aside(self.dir.path())
    }

    /// The folders with files that were set aside.
    pub(crate) fn set_aside_folders(&self) -> Vec<PathBuf> {
        let entries = self.dir.path().read_dir().expect("its directory exists");
        let is_set_aside =
            |name: &str| name.starts_with("set-aside-") && !name.ends_with("unfinished");
        let folders = entries.flatten();
        let folders = folders.filter(|it| is_set_aside(&it.file_name().to_string_lossy()));
        folders.map(|it| it.path()).collect()
    }

    /// How many of those folders have intact files, which a repair does not delete.
    pub(crate) fn kept_folders_count(&self) -> usize {
        let folders = self.set_aside_folders().into_iter();
        let is_kept = |it: &PathBuf| it.join("intact").exists() || it.join("outdated").exists();
        folders.filter(is_kept).count()
    }
}
