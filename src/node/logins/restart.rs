//! The users of a cluster's node between its start and its first contact with a leader.
//!
//! The node replays its log only as far as a leader calls it committed. Without a quorum, the users
//! of its snapshot would let old passwords in, or everybody. So it reads the changes of users ahead.

use std::time::Duration;

use tracing::warn;

use crate::node::access::users;
use crate::node::access::users::has_caught_up;
use crate::node::core::{Core, Shared};
use crate::node::settings::provisional::Known;
use crate::node::settings::{edits, memory_limit, provisional};
use crate::platform::{clock, thread};
use crate::raft_group::replication::user_scan::UserScan;

/// How often a node checks whether it has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Starts the work. The snapshot has been loaded, and no entry has been applied yet.
pub(crate) fn begin(shared: &Shared) {
    let core = shared.borrow();
    if core.config.cluster.is_empty() {
        return;
    }
    let scan = core.group.replication().scan_users(core.group.keyspace());
    let shared = Shared::clone(shared);
    tokio::task::spawn_local(async move {
        read_ahead(&shared, scan).await;
        await_catch_up(&shared).await;
    });
}

async fn read_ahead(shared: &Shared, mut scan: UserScan) {
    while shared.borrow().clients.users().is_loading {
        if scan.is_complete() {
            let core = &mut *shared.borrow_mut();
            let table = core.clients.users_mut();
            (table.unreplayed, table.is_loading) = (Some(scan.into_users()), false);
            return users::refresh_users(core, None);
        }
        let read = thread::run("loader", move || scan.advance()).await;
        match read.and_then(|read| read.map_err(std::io::Error::other)) {
            Ok(advanced) => scan = advanced,
            // A leader may have truncated or purged the log meanwhile.
            Err(error) => {
                return warn!(%error, "cannot read the users ahead; logins wait for the replay of the log");
            }
        }
    }
}

/// Finds out when the node has the current users, even if no client logs in.
async fn await_catch_up(shared: &Shared) {
    let mut ticket = None;
    while !has_caught_up(&shared.borrow(), &mut ticket) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let core = &mut *shared.borrow_mut();
    edits::catch_up(core);
    edits::submit(core);
    memory_limit::check_replicated(core);
}

/// Logs the edits, and judges the provisional changes, before a new leader executes a command.
pub(crate) fn start_leading(core: &mut Core) {
    edits::start_leading(core);
    provisional::settle(core, Known::All, clock::now(), None);
}
