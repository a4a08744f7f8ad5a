//! Cluster mode: slots, shards and the moves between them.

mod lost_shards;
mod multiple_shards;
mod rebalancing;
mod single_node;
mod single_shard;
mod slot_move_steps;
mod slot_moves;
