//! Fits `maxclients` into the process's limit on open files.
//!
//! Invariant: clients never take the descriptors that the log, snapshots and peers need.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

use super::Config;
use super::kind::Origin;

/// Standard streams, the runtimes, listeners, the server log and the data directory's lock.
const RESERVED_FOR_PROCESS: u64 = 27;
/// Snapshots that are written, verified and sent; imports, exports and MIGRATE.
const RESERVED_FOR_FILES: u64 = 16;
/// What every node holds back.
const RESERVED: u64 =
    RESERVED_FOR_PROCESS + RESERVED_FOR_FILES + holdfast_wal::DESCRIPTORS_MAX as u64;
/// Appends, control messages, snapshots and probes, in both directions.
const RESERVED_PER_PEER: u64 = 8;
/// Members that RAFT ADD may bring beyond those in `cluster`.
const UNLISTED_PEERS_COUNT: u64 = 2;
/// The HTTP thread's runtime, listeners and files, and a connection that is about to replace another.
const RESERVED_FOR_HTTP: u64 = 8;
/// The runtime of one I/O thread.
const RESERVED_PER_IO_THREAD: u64 = 4;

/// How a node spends its descriptors.
#[derive(Clone, Copy, Debug)]
struct Budget {
    reserved: u64,
    per_client: u64,
}

impl Budget {
    fn for_config(config: &Config) -> Self {
        let mut budget = Self::of(config.cluster.len());
        budget.reserved += (config.io_threads_count() as u64 - 1) * RESERVED_PER_IO_THREAD;
        if config.http.port != 0 {
            budget.reserved += RESERVED_FOR_HTTP + config.http.connections_max as u64;
        }
        budget
    }

    /// For a node whose `cluster` option lists this many nodes.
    fn of(nodes_count: usize) -> Self {
        match nodes_count as u64 {
            0 => Self {
                reserved: RESERVED,
                per_client: 1,
            },
            // Any member can become a follower, which forwards each client over a connection of its own.
            count => Self {
                reserved: RESERVED + (count - 1 + UNLISTED_PEERS_COUNT) * RESERVED_PER_PEER,
                per_client: 2,
            },
        }
    }

    fn needed_for(self, clients: usize) -> u64 {
        let for_clients = (clients as u64).saturating_mul(self.per_client);
        for_clients.saturating_add(self.reserved)
    }

    /// Raises the limit, and returns how many of `clients` fit. One always does, so that an operator can connect.
    fn make_room(self, clients: usize) -> usize {
        let limit = raise_limit(self.needed_for(clients));
        let room = limit.saturating_sub(self.reserved) / self.per_client;
        usize::try_from(room).map_or(clients, |room| room.max(1).min(clients))
    }
}

/// Raises the limit on open files, and returns how many of its `maxclients` this node can serve.
pub fn make_room_for(config: &Config) -> usize {
    Budget::for_config(config).make_room(config.clients_max)
}

/// Raises the limit on open files, and lowers `maxclients` to what fits.
pub fn make_room_at_start(config: &mut Config) {
    let (clients, room) = (config.clients_max, make_room_for(config));
    if room == clients {
        return;
    }
    warn!(
        "maxclients is reduced from {clients} to {room}: the limit on open files is {}; raise it to {} (ulimit -n, or LimitNOFILE in a systemd unit)",
        soft_limit(),
        Budget::for_config(config).needed_for(clients)
    );
    config
        .set(
            b"maxclients",
            &[room.to_string().as_bytes()],
            Origin::Command,
        )
        .expect("a smaller number than an accepted one, and at least 1, is accepted");
}

/// Raises the soft limit to the hard limit and returns it. Where the kernel refuses that much (`fs.nr_open`), tries `needed`.
fn raise_limit(needed: u64) -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    for wanted in [maximum.unwrap_or(u64::MAX), needed] {
        let current = Some(wanted);
        if wanted <= soft_limit()
            || setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok()
        {
            break;
        }
    }
    soft_limit()
}

fn soft_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
