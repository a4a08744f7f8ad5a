//! Parses another server's reply to CLUSTER NODES.

use holdfast_config::nodes::parse_primary;
use holdfast_engine::slots::LAST_SLOT;
use holdfast_net::Address;

use crate::migration::state::primary_link::Slots;

/// One line of the reply.
#[derive(Clone, Debug)]
pub(super) struct ClusterNode {
    pub(super) id: String,
    /// `None` while the cluster does not know it.
    pub(super) address: Option<Address>,
    pub(super) is_myself: bool,
    pub(super) master_id: String,
    /// Of two claims to a slot, that with the higher epoch is the newer.
    pub(super) epoch: u64,
    pub(super) slots: Slots,
    /// Whether a slot is moving to or from it. A node says so only of itself.
    pub(super) is_migrating: bool,
}

/// `None` if the reply is malformed.
pub(super) fn parse(reply: &str) -> Option<Vec<ClusterNode>> {
    reply.lines().map(parse_line).collect()
}

fn parse_line(line: &str) -> Option<ClusterNode> {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    let [
        id,
        address,
        flags,
        master_id,
        _,
        _,
        epoch,
        _,
        ref slots @ ..,
    ] = words[..]
    else {
        return None;
    };
    let (host, port) = address.split('@').next()?.rsplit_once(':')?;
    let (moving, owned): (Vec<&str>, Vec<&str>) = slots.iter().partition(|it| it.starts_with('['));
    let ranges = owned.into_iter().map(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse().ok()?..=last.parse().ok().filter(|it| *it <= LAST_SLOT)?)
    });
    Some(ClusterNode {
        id: id.to_owned(),
        address: parse_primary(host.as_bytes(), port.as_bytes())
            .ok()
            .flatten(),
        is_myself: flags.contains("myself"),
        master_id: master_id.to_owned(),
        epoch: epoch.parse().ok()?,
        slots: Slots(ranges.collect::<Option<_>>()?),
        is_migrating: !moving.is_empty(),
    })
}
