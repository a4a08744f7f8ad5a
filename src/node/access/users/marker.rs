//! The marker file that tells the next start to refuse logins until the Raft log is replayed. A
//! command that may define the first user waits for it. Users that come through the log do not.

use std::path::PathBuf;

use tracing::{error, warn};

use crate::client::acl::DEFAULT_USER;
use crate::client::acl::shared_password::{option_of, rules_for};
use crate::node::core::Core;
use crate::node::files;
use crate::node::files::inputs::{Input, Plan};
use crate::storage::marker::Marker;

/// The marker in a data directory.
#[derive(Debug, PartialEq, Eq)]
struct UsersMarker(PathBuf);

impl Input for UsersMarker {
    type Value = ();

    fn fetch(&self) {
        if !Marker::USERS.is_set(&self.0)
            && let Err(error) = Marker::USERS.set(&self.0)
        {
            error!(%error, "ALARM: cannot write the users marker file; after a restart, ACL users will not be enforced until the Raft log is replayed");
        }
    }

    fn revert(&self, (): &(), core: &Core) {
        if core.clients.users().has_marker_file {
            return;
        }
        let dir = self.0.clone();
        files::thread(core).spawn(move || {
            if let Err(error) = Marker::USERS.remove(&dir) {
                warn!(%error, "cannot remove the users marker file");
            }
        });
    }
}

/// Makes a command wait for the marker, unless that exists.
pub(crate) fn declare(plan: &mut Plan<'_>) {
    if !plan.core.clients.users().has_marker_file {
        plan.add(UsersMarker(plan.core.config.dir.clone()));
    }
}

/// Writes the marker once the log has a user that `requirepass` would not stand in for at the next start.
pub(super) fn write_if_due(core: &mut Core) {
    let (table, store) = (core.clients.users(), &core.group.keyspace().users);
    let own = match core.config.cluster.is_empty() {
        true => option_of(&core.config),
        false => table.shared_password.configured(),
    };
    let own = own.map(rules_for);
    let is_own = |name: &[u8], rules: &[u8]| name == DEFAULT_USER && own.as_deref() == Some(rules);
    if table.has_marker_file || store.iter().all(|(name, rules)| is_own(name, rules)) {
        return;
    }
    core.clients.users_mut().has_marker_file = true;
    let marker = UsersMarker(core.config.dir.clone());
    files::thread(core).spawn(move || marker.fetch());
}
