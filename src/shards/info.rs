//! The INFO section `cluster`.

use crate::client::info_text::Text;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::shards;

/// `# Cluster`.
pub(crate) fn cluster(core: &Core, _: &Session, text: &mut Text) {
    let map = shards::slot_map(core);
    text.line("cluster_enabled", u8::from(map.is_some()));
    if let Some(map) = map {
        let violations = core.stats.strict_violations;
        text.line("shard_mode", map.mode.name());
        let is_down = |id: &u32| shards::peers::view(core, *id).is_some_and(|it| it.is_down);
        let others = || shards::other_shards(&map);
        text.line("shard_id", map.shard);
        text.line("shard_deployment", format_args!("{:032x}", map.deployment));
        text.line("shard_fenced", u8::from(shards::is_fenced(core)));
        text.line(
            "shards_known",
            others().count() + usize::from(!shards::is_retired(&map)),
        );
        text.line("shards_down", others().filter(is_down).count());
        text.line("shard_slots_without_owner", shards::ownerless::count(core));
        text.line(
            "shards_with_other_definitions",
            shards::peers::differing_count(core),
        );
        text.line(
            "shard_messages_dropped",
            core.features.shards.relay.dropped_count,
        );
        let moves = core.features.shards.moves.counts;
        text.line(
            "shard_move_stage",
            shards::moves::stage(core).unwrap_or("none"),
        );
        text.line("shard_moves_done", moves.done);
        text.line("shard_moves_aborted", moves.aborted);
        text.line("shard_moved_keys", moves.keys);
        text.line("shard_moved_bytes", moves.bytes);
        text.line("shard_move_pause_last_usec", moves.last_pause.as_micros());
        text.line(
            "shard_move_pause_longest_usec",
            moves.longest_pause.as_micros(),
        );
        text.line("strict_would_refuse_cross_slot", violations.cross_slot);
        text.line("strict_would_refuse_other", violations.other);
        text.line("strict_would_redirect", violations.redirects);
    }
}
