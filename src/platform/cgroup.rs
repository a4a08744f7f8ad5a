//! The memory limit of the process: that of its cgroup, in version 1 or 2, or else the machine's. A
//! file that cannot be read sets no limit.

use std::fs;
use std::path::{Path, PathBuf};

use super::process_info::{self, PrivateMemory};

const ROOT: &str = "/sys/fs/cgroup";
const SWAPPINESS: &str = "/proc/sys/vm/swappiness";

/// The limit that the process would reach first, of its own group and those above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    /// The group's limit on memory.
    pub(crate) memory_bytes: usize,
    /// The swap space that the process may use beyond that.
    pub(crate) swap_bytes: usize,
    /// What other processes and files in tmpfs take of it. The page cache does not count.
    pub(crate) others_bytes: usize,
}

impl Limit {
    /// `None` if no limit is below the machine's memory.
    pub(crate) fn read() -> Option<Self> {
        let membership = fs::read_to_string("/proc/self/cgroup").ok()?;
        lowest(Path::new(ROOT), &membership, Host::read())
    }

    /// The limit outside a container. The kernel swaps before it kills, whatever the swappiness.
    pub(crate) fn of_machine() -> Option<Self> {
        let host = Host::read();
        let available_bytes = process_info::available_bytes().unwrap_or(host.memory_bytes);
        let used_bytes = host.memory_bytes.saturating_sub(available_bytes);
        (host.memory_bytes > 0).then_some(Self {
            memory_bytes: host.memory_bytes,
            swap_bytes: host.swap_bytes,
            others_bytes: used_bytes.saturating_sub(host.own_bytes),
        })
    }

    /// Memory and swap space together.
    pub(crate) const fn total_bytes(self) -> usize {
        self.memory_bytes.saturating_add(self.swap_bytes)
    }
}

/// What the machine has, and how much memory this process holds.
#[derive(Clone, Copy)]
struct Host {
    memory_bytes: usize,
    swap_bytes: usize,
    own_bytes: usize,
    /// It applies to the groups that have none of their own, as all in version 2.
    swappiness: Option<usize>,
}

impl Host {
    /// Call this before reading what all processes use, so that memory which is freed in between counts for nobody.
    fn read() -> Self {
        let own = PrivateMemory::read().unwrap_or_default();
        Self {
            memory_bytes: process_info::machine_bytes(),
            swap_bytes: process_info::free_swap_bytes() + own.swapped_bytes,
            own_bytes: own.resident_bytes,
            swappiness: number(Path::new(SWAPPINESS)),
        }
    }
}

/// `membership` is `/proc/self/cgroup`.
fn lowest(root: &Path, membership: &str, host: Host) -> Option<Limit> {
    let of_line = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        let counters = match controllers {
            "" => ["anon", "shmem"],
            "memory" => ["total_rss", "total_shmem"],
            _ => return None,
        };
        let groups = Path::new(path).ancestors();
        let groups: Vec<PathBuf> = groups.map(|it| root.join(controllers).join(it)).collect();
        let limits = groups.iter().filter_map(|group| {
            // Version 1 writes "no limit" as a huge number.
            let memory_bytes = memory_bytes_max(group).filter(|it| *it < host.memory_bytes)?;
            let used_bytes: usize = counters.iter().filter_map(|it| statistic(group, it)).sum();
            Some(Limit {
                memory_bytes,
                swap_bytes: swap_bytes_max(&groups, memory_bytes, host),
                others_bytes: used_bytes.saturating_sub(host.own_bytes),
            })
        });
        limits.min_by_key(|it| it.total_bytes().saturating_sub(it.others_bytes))
    };
    membership.lines().find_map(of_line)
}

/// Above `memory.high` the kernel does not kill the process, but all but stops it. In version 1, a container sees the
/// limits of the groups above it only in its statistics.
fn memory_bytes_max(group: &Path) -> Option<usize> {
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    let own = files.iter().filter_map(|file| number(&group.join(file)));
    own.chain(statistic(group, "hierarchical_memory_limit"))
        .min()
}

/// The swap space that these groups, the process's own first, allow beyond `memory_bytes`.
fn swap_bytes_max(groups: &[PathBuf], memory_bytes: usize, host: Host) -> usize {
    let swappiness = groups
        .iter()
        .find_map(|it| number(&it.join("memory.swappiness")));
    if swappiness.or(host.swappiness) == Some(0) {
        return 0;
    }
    let of_group = |group: &PathBuf| {
        let own = number(&group.join("memory.memsw.limit_in_bytes"));
        let both = own
            .into_iter()
            .chain(statistic(group, "hierarchical_memsw_limit"));
        number(&group.join("memory.swap.max"))
            .or_else(|| Some(both.min()?.saturating_sub(memory_bytes)))
    };
    groups
        .iter()
        .filter_map(of_group)
        .fold(host.swap_bytes, usize::min)
}

fn number(file: &Path) -> Option<usize> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

fn statistic(group: &Path, name: &str) -> Option<usize> {
    let stat = fs::read_to_string(group.join("memory.stat")).ok()?;
    let value_in = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    stat.lines().find_map(value_in)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [(&str, &str); 21] = [
        ("memory.max", "900"),
        ("slice/memory.max", "500"),
        ("slice/unit/memory.max", "max"),
        ("slice/unit/memory.swap.max", "max"),
        ("little-swap/memory.swap.max", "20"),
        ("little-swap/unit/memory.max", "300"),
        ("pod/memory.max", "600"),
        (
            "pod/memory.stat",
            "anon 350\nfile 240\nshmem 50\nanon_thp 8",
        ),
        ("pod/unit/memory.max", "400"),
        ("memory/memory.limit_in_bytes", "9223372036854771712"),
        ("memory/memory.memsw.limit_in_bytes", "9223372036854771712"),
        ("memory/one/memory.limit_in_bytes", "700"),
        ("memory/one/memory.memsw.limit_in_bytes", "730"),
        (
            "memory/one/memory.stat",
            "shmem 5\ntotal_rss 100\ntotal_shmem 5",
        ),
        ("memory/two/memory.limit_in_bytes", "700"),
        ("memory/three/memory.limit_in_bytes", "700"),
        ("memory/three/memory.swappiness", "0"),
        ("high/memory.max", "800"),
        ("high/memory.high", "200"),
        ("memory/task/memory.limit_in_bytes", "9223372036854771712"),
        (
            "memory/task/memory.stat",
            "hierarchical_memory_limit 250\nhierarchical_memsw_limit 260",
        ),
    ];

    #[test]
    fn the_limit_is_the_tightest_on_the_way_to_the_root() {
        let root = tempfile::tempdir().expect("a folder");
        for (name, text) in FILES {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, format!("{text}\n")).expect("written");
        }
        let host = Host {
            memory_bytes: 1000,
            swap_bytes: 50,
            own_bytes: 100,
            swappiness: Some(60),
        };
        for (membership, expected) in [
            ("0::/\n", Some([900, 50, 0])),
            ("0::/slice/unit\n", Some([500, 50, 0])),
            ("0::/little-swap/unit\n", Some([300, 20, 0])),
            ("0::/pod/unit\n", Some([600, 50, 300])),
            (
                "5:cpu:/slice\n4:memory:/one/unmounted\n",
                Some([700, 30, 5]),
            ),
            ("4:memory:/two\n", Some([700, 50, 0])),
            ("4:memory:/three\n", Some([700, 0, 0])),
            ("0::/high\n", Some([200, 50, 0])),
            ("4:memory:/task\n", Some([250, 10, 0])),
            ("4:memory:/\n", None),
            ("", None),
        ] {
            let found = lowest(root.path(), membership, host);
            let found = found.map(|it| [it.memory_bytes, it.swap_bytes, it.others_bytes]);
            assert_eq!(found, expected, "{membership}");
        }
        let swappiness = Some(0);
        let found = lowest(root.path(), "0::/\n", Host { swappiness, ..host });
        assert_eq!(found.map(Limit::total_bytes), Some(900));
    }
}
