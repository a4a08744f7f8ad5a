//! Finds out whether the kernel would kill the process before `maxmemory` refuses a write.
//! Every node holds the same data, so that would hit all of them at about the same time.

use holdfast_config::Config;
use tracing::warn;

use super::undo;
use crate::node::core::Core;
use crate::node::exec::memory::eviction;
use crate::platform::{cgroup, process_info};

const NAME: &str = "maxmemory";

/// The memory that the process may use, and its configured `maxmemory`, as of its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryLimit {
    cgroup_bytes: Option<usize>,
    machine_bytes: usize,
    configured: usize,
}

impl MemoryLimit {
    pub(crate) fn read(config: &Config) -> Self {
        Self {
            cgroup_bytes: cgroup::Limit::read().map(|it| it.memory_bytes),
            machine_bytes: process_info::machine_bytes(),
            configured: config.maxmemory,
        }
    }

    /// The lower of the two limits, if either is known.
    pub(crate) fn bytes(self) -> Option<usize> {
        let machine_bytes = Some(self.machine_bytes).filter(|it| *it > 0);
        self.cgroup_bytes.into_iter().chain(machine_bytes).min()
    }

    /// Without a cgroup limit, the default of no `maxmemory` is left alone: it suits a first try.
    fn exceeded_by(self, maxmemory: usize) -> Option<usize> {
        match self.cgroup_bytes {
            Some(bytes) => (maxmemory == 0 || maxmemory >= bytes).then_some(bytes),
            None => Some(self.machine_bytes).filter(|it| (1..=maxmemory).contains(it)),
        }
    }
}

/// Notes the container's limit in `config`, and warns if no option keeps the node within its memory.
pub(crate) fn read_at_start(config: &mut Config) {
    let limit = MemoryLimit::read(config);
    config.container_bytes = limit.cgroup_bytes;
    if config.process_bytes_max(limit.bytes()).is_none()
        && let Some(limit_bytes) = limit.exceeded_by(config.maxmemory)
    {
        warn!(
            maxmemory = config.maxmemory,
            limit_bytes,
            "the configured `maxmemory` is unlimited or exceeds the memory of this container or machine, so the \
             kernel may kill the node as its data grows; set it to about half of the limit"
        );
    }
}

/// Lowers a replicated `maxmemory` that does not fit, as after a restart with less memory, but not so far that
/// existing keys are evicted. Called once, when the node has caught up, so a later CONFIG SET is obeyed.
pub(crate) fn check_replicated(core: &mut Core) {
    super::sync(core);
    let (replicated, own) = (core.config.maxmemory, &core.settings);
    let (limit, configured) = (own.memory_limit, own.memory_limit.configured);
    let is_from_log = replicated != configured && !own.layers.local().contains(&NAME);
    let Some(limit_bytes) = limit.exceeded_by(replicated).filter(|_| is_from_log) else {
        return;
    };
    let fitting = if configured < limit_bytes {
        configured
    } else {
        0
    };
    let maxmemory = fitting
        .max(limit_bytes / 2)
        .max(eviction::counted_bytes(core));
    warn!(
        replicated,
        limit_bytes,
        maxmemory,
        "the replicated `maxmemory` exceeds the memory of this container or machine, so this node uses less; \
         set a value that fits with CONFIG SET"
    );
    let lowered = undo::with_values(
        core.config.clone(),
        [(NAME, maxmemory.to_string().as_bytes())],
    );
    core.settings.layers.keep_local(NAME.as_bytes(), &lowered);
    super::refresh(core, replicated);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_maxmemory_that_cannot_take_effect_is_reported() {
        for (maxmemory, cgroup, expected) in [
            (0, None, None),
            (0, Some(40), Some(40)),
            (20, Some(40), None),
            (40, Some(40), Some(40)),
            (99, None, None),
            (100, None, Some(100)),
        ] {
            let limit = MemoryLimit {
                cgroup_bytes: cgroup,
                machine_bytes: 100,
                configured: 0,
            };
            let found = limit.exceeded_by(maxmemory);
            assert_eq!(found, expected, "{maxmemory} {cgroup:?}");
        }
        let unknown = MemoryLimit {
            cgroup_bytes: None,
            machine_bytes: 0,
            configured: 0,
        };
        assert_eq!(unknown.exceeded_by(1), None);
    }
}
