//! `Memory`: predicts whether restored keys fit below a node's `maxmemory`, and notices evictions.

use std::collections::BTreeMap;

use super::restorer::Plan;
use crate::base::report::printable;
use crate::ops::live::nodes::{NodeId, Nodes};

const EVICTION_ADVICE: &str = "raise maxmemory, select fewer keys, or add --allow-eviction";

/// A pipeline is sent when it has this many bytes. A node's buffers hold it several times, and count
/// against `maxmemory`.
pub(super) const PIPELINE_BYTES: u64 = 1 << 20;
const PIPELINE_BYTES_UNDER_LIMIT: u64 = 32 << 10;
const BUFFERED_COPIES: u64 = 4;
/// A key up to this size is read with DUMP even from a full node.
const DUMPED_ANYWAY_BYTES_MAX: u64 = 64 << 20;
/// A key that takes at most this part of `maxmemory` may go in one piece.
const WHOLE_KEY_DIVISOR: u64 = 16;

/// What a node's INFO says.
#[derive(Clone, Copy, Default)]
struct Usage {
    used_bytes: u64,
    /// Zero for no limit.
    bytes_max: u64,
    evicts: bool,
    evicted_count: u64,
}

#[derive(Default)]
pub(super) struct Memory {
    /// As of each node's first key, plus the estimated growth since.
    nodes: BTreeMap<NodeId, Usage>,
    /// How many keys the nodes have evicted meanwhile.
    pub(super) evicted_count: u64,
    pub(super) warnings: Vec<String>,
}

impl Memory {
    pub(super) fn evicts(&mut self, nodes: &mut Nodes<'_>, node: NodeId) -> bool {
        self.usage(nodes, node).evicts
    }

    pub(super) fn pipeline_bytes(&self) -> u64 {
        match self.nodes.values().map(|usage| usage.bytes_max).max() {
            Some(0) => PIPELINE_BYTES,
            _ => PIPELINE_BYTES_UNDER_LIMIT,
        }
    }

    fn usage(&mut self, nodes: &mut Nodes<'_>, node: NodeId) -> &mut Usage {
        self.nodes.entry(node).or_insert_with(|| {
            Usage::read(nodes, node).unwrap_or_else(|error| {
                let name = nodes.name(node);
                self.warnings
                    .push(format!("cannot tell whether {name} evicts keys: {error}"));
                Usage::default()
            })
        })
    }

    /// Counts a key that is about to grow from `old_bytes` to `new_bytes`.
    ///
    /// # Errors
    /// It would evict keys, or a dry run predicts that the node will refuse it.
    pub(super) fn reserve(
        &mut self,
        nodes: &mut Nodes<'_>,
        plan: &Plan<'_>,
        key: &[u8],
        [old_bytes, new_bytes]: [u64; 2],
    ) -> Result<(), String> {
        let node = nodes.owner(key);
        let usage = self.usage(nodes, node);
        let (used_before, limit) = (usage.used_bytes, usage.bytes_max);
        usage.used_bytes = used_before
            .saturating_add(new_bytes)
            .saturating_sub(old_bytes);
        let buffer_bytes = (PIPELINE_BYTES_UNDER_LIMIT + new_bytes) * BUFFERED_COPIES;
        if limit == 0 || usage.used_bytes.saturating_add(buffer_bytes) <= limit {
            return Ok(());
        }
        let what = format!(
            "the keys are estimated not to fit into the maxmemory of {} ({limit} bytes)",
            nodes.name(node)
        );
        if !usage.evicts {
            // A node refuses a write only once it is over its limit.
            let is_refused = plan.is_dry_run && used_before > limit;
            return if is_refused {
                Err(format!("OOM {what}"))
            } else {
                Ok(())
            };
        }
        self.note_eviction(plan, &what)
    }

    /// Whether a large key is better sent whole. A nearly full node accepts one more write, but not the
    /// many writes of an upload.
    pub(super) fn fits_only_whole(
        &mut self,
        nodes: &mut Nodes<'_>,
        key: &[u8],
        bytes: u64,
    ) -> bool {
        let usage = self.usage(nodes, nodes.owner(key));
        !usage.has_room_for(bytes) && bytes <= usage.bytes_max / WHOLE_KEY_DIVISOR
    }

    /// Whether a node can afford the copy that DUMP makes of a key of this size.
    pub(super) fn can_dump(&mut self, nodes: &mut Nodes<'_>, key: &[u8], bytes: u64) -> bool {
        let node = nodes.owner(key);
        bytes <= DUMPED_ANYWAY_BYTES_MAX || self.usage(nodes, node).has_room_for(bytes)
    }

    /// Like [`Self::reserve`] for a key in pieces, which must fit beside its old value.
    pub(super) fn reserve_pieces(
        &mut self,
        nodes: &mut Nodes<'_>,
        plan: &Plan<'_>,
        key: &[u8],
        [old_bytes, new_bytes]: [u64; 2],
    ) -> Result<(), String> {
        let node = nodes.owner(key);
        let usage = self.usage(nodes, node);
        let has_room = usage.has_room_for(new_bytes);
        usage.used_bytes = usage
            .used_bytes
            .saturating_add(new_bytes)
            .saturating_sub(old_bytes);
        if has_room {
            return Ok(());
        }
        let what = format!(
            "{} ({new_bytes} bytes) is estimated not to fit into the maxmemory of {} ({} bytes){}",
            printable(key),
            nodes.name(node),
            usage.bytes_max,
            if old_bytes > 0 {
                " beside its old value"
            } else {
                ""
            }
        );
        match usage.evicts {
            true => self.note_eviction(plan, &what),
            false => Err(format!("OOM {what}")),
        }
    }

    fn note_eviction(&mut self, plan: &Plan<'_>, what: &str) -> Result<(), String> {
        let what = format!("{what}, so it would evict keys");
        if !plan.allows_eviction {
            return Err(format!("{what}; {EVICTION_ADVICE}"));
        }
        if !self.warnings.contains(&what) {
            self.warnings.push(what);
        }
        Ok(())
    }

    /// Asks the nodes that may evict whether they have. The estimate can be too low, and other
    /// clients write too.
    ///
    /// # Errors
    /// They have, and that is not allowed.
    pub(super) fn count_evictions(
        &mut self,
        nodes: &mut Nodes<'_>,
        plan: &Plan<'_>,
    ) -> Result<(), String> {
        let mut count = 0;
        for (node, before) in self.nodes.iter().filter(|(_, usage)| usage.evicts) {
            count += Usage::read(nodes, *node)?
                .evicted_count
                .saturating_sub(before.evicted_count);
        }
        self.evicted_count = count;
        match count > 0 && !plan.allows_eviction {
            true => Err(format!(
                "the server has begun to evict keys; {EVICTION_ADVICE}"
            )),
            false => Ok(()),
        }
    }
}

impl Usage {
    fn has_room_for(&self, bytes: u64) -> bool {
        self.bytes_max == 0
            || self.used_bytes.saturating_add(bytes + PIPELINE_BYTES) <= self.bytes_max
    }

    fn read(nodes: &mut Nodes<'_>, node: NodeId) -> Result<Self, String> {
        let mut info = nodes.info(node)?;
        // A follower forwards writes, so its leader's memory counts.
        if info.get("raft_role").is_some_and(|role| role != "leader")
            && info.get("maxmemory").is_some_and(|bytes| bytes != "0")
            && let (Some(host), Some(port)) = (info.get("master_host"), info.get("master_port"))
            && let Some(leader) = nodes.at(node, &format!("{host}:{port}"))
        {
            info = nodes.info(leader)?;
        }
        let field = |name: &str| info.get(name).map(String::as_str);
        let number = |name| {
            field(name)
                .and_then(|text| text.parse::<u64>().ok())
                .unwrap_or(0)
        };
        let bytes_max = number("maxmemory");
        Ok(Self {
            used_bytes: number("used_memory").saturating_sub(number("mem_not_counted_for_evict")),
            bytes_max,
            evicts: bytes_max > 0 && field("maxmemory_policy") != Some("noeviction"),
            evicted_count: number("evicted_keys"),
        })
    }
}
