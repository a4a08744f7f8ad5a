//! One Raft group of several nodes.

mod alarms;
mod balancer_port;
mod configured_users;
mod connection_state;
mod creation;
mod degraded_status;
mod failover;
mod follower_reads;
mod forced_recovery;
mod forwarding;
mod graceful_shutdown;
mod info;
mod kept_scripts;
mod logins;
mod moving_sessions;
mod own_entry;
mod priority;
mod read_leases;
mod reload;
mod reply_order;
mod secret_rotation;
mod self_repair;
mod sentinel;
mod sentinel_switch;
mod stale_disk;
