//! Warns at the start if the kernel would kill the process before `maxmemory` refuses a write.
//! Every node holds the same data, so that would hit all of them at about the same time.

use std::fs;
use std::path::Path;

use holdfast_config::Config;
use tracing::warn;

use crate::platform::process_info;

const CGROUP_ROOT: &str = "/sys/fs/cgroup";

pub(super) fn warn_if_unprotected(config: &Config) {
    let membership = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let cgroup_bytes = cgroup_bytes(Path::new(CGROUP_ROOT), &membership);
    let machine_bytes = process_info::machine_bytes();
    if let Some(limit_bytes) = exceeded_limit(config.maxmemory, cgroup_bytes, machine_bytes) {
        warn!(
            maxmemory = config.maxmemory,
            limit_bytes,
            "the configured `maxmemory` is unlimited or exceeds the memory of this container or machine, so the \
             kernel may kill the node as its data grows; set it to about half of the limit"
        );
    }
}

/// Without a cgroup limit, the default of no `maxmemory` is left alone: it suits a first try.
fn exceeded_limit(
    maxmemory: usize,
    cgroup_bytes: Option<usize>,
    machine_bytes: usize,
) -> Option<usize> {
    // Version 1 writes "no limit" as a huge number.
    match cgroup_bytes.filter(|bytes| *bytes < machine_bytes) {
        Some(bytes) => (maxmemory == 0 || maxmemory >= bytes).then_some(bytes),
        None => (1..=maxmemory)
            .contains(&machine_bytes)
            .then_some(machine_bytes),
    }
}

/// The lowest limit of the process's cgroup and those above it. `membership` is `/proc/self/cgroup`.
fn cgroup_bytes(root: &Path, membership: &str) -> Option<usize> {
    let of_line = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        let file = match controllers {
            "" => "memory.max",
            "memory" => "memory.limit_in_bytes",
            _ => return None,
        };
        let read = |group: &Path| {
            let text = fs::read_to_string(root.join(controllers).join(group).join(file)).ok()?;
            text.trim().parse::<usize>().ok()
        };
        Path::new(path).ancestors().filter_map(read).min()
    };
    membership.lines().filter_map(of_line).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_maxmemory_that_cannot_take_effect_is_reported() {
        for (maxmemory, cgroup, expected) in [
            (0, None, None),
            (0, Some(usize::MAX), None),
            (0, Some(40), Some(40)),
            (20, Some(40), None),
            (40, Some(40), Some(40)),
            (99, None, None),
            (100, None, Some(100)),
        ] {
            let found = exceeded_limit(maxmemory, cgroup, 100);
            assert_eq!(found, expected, "{maxmemory} {cgroup:?}");
        }
        assert_eq!(exceeded_limit(1, None, 0), None);
    }

    #[test]
    fn the_limit_is_the_lowest_on_the_way_to_the_root() {
        let root = tempfile::tempdir().expect("a folder");
        for (name, text) in [
            ("memory.max", "900\n"),
            ("slice/memory.max", "500\n"),
            ("slice/unit/memory.max", "max\n"),
            ("memory/memory.limit_in_bytes", "700\n"),
        ] {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, text).expect("written");
        }
        for (membership, expected) in [
            ("0::/slice/unit\n", Some(500)),
            ("0::/\n", Some(900)),
            ("5:cpu:/slice\n4:memory:/docker/1f\n", Some(700)),
            ("", None),
        ] {
            assert_eq!(cgroup_bytes(root.path(), membership), expected);
        }
    }
}
