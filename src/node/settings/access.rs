//! Reports where the password that an operator has set does not decide who gets in. A node does not
//! refuse to run like this, because each of these states also occurs during a rolling change.

use std::time::Instant;

use tracing::{error, info, warn};

use super::{REPORT_DELAY, password};
use crate::node::access::users;
use crate::node::access::users::loan;
use crate::node::core::Core;
use crate::platform::clock;
use crate::raft_group::peer_options;

/// What has been found, and what the server log last said.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    seen: Option<(Vec<Finding>, Instant)>,
    reported: Vec<Finding>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Finding {
    /// These members need no login, and others do.
    OpenMembers(Vec<u64>),
    /// `requirepass` is set, and the default user needs no password.
    OpenDefaultUser,
    /// The members have different passwords.
    Differing,
    /// `requirepass` is not a password of the default user.
    Overruled,
    /// This node goes by the password of another member.
    Borrowed,
}

impl Finding {
    const fn is_bypass(&self) -> bool {
        matches!(self, Self::OpenMembers(_) | Self::OpenDefaultUser)
    }

    fn log(&self) {
        match self {
            Self::OpenMembers(nodes) => error!(
                ?nodes,
                "ALARM: these nodes have no password, so their clients can read and change all data and users without a login; set `requirepass` on each, with CONFIG SET and in its configuration"
            ),
            Self::OpenDefaultUser => error!(
                "ALARM: anyone can log in despite `requirepass`, because the default user has `nopass`; run ACL SETUSER default resetpass >PASSWORD, and correct any file that says `nopass`. If none does, the option applies again at the next start"
            ),
            Self::Differing => warn!(
                "the nodes accept different passwords, so an old one may still work, or one has none of its own; set one for all with CONFIG SET requirepass, and in each configuration"
            ),
            Self::Borrowed => warn!(
                "this node has no `requirepass`, so it asks for the password of another member; add it to this node's configuration"
            ),
            Self::Overruled => warn!(
                "`requirepass` is not the password in force, although CONFIG GET shows it, because a command, a `user` line or another node's configuration has replaced it; correct this node's configuration, or use CONFIG SET requirepass"
            ),
        }
    }
}

/// The number of ways to get in without the password. Each has been logged as an alarm.
pub(crate) fn bypasses_count(core: &Core) -> usize {
    let reported = core.settings.access.reported.iter();
    let is_peer_port_open = peer_options::is_open_to_peers(&core.config)
        && !core.clients.users().is_loading
        && !core.clients.users().default_user().is_passwordless();
    reported.filter(|it| it.is_bypass()).count() + usize::from(is_peer_port_open)
}

/// Logs the findings that have lasted a moment. Called on each cron tick.
pub(super) fn report(core: &mut Core) {
    // A node on an empty disk passes through the cluster's past passwords.
    let is_catching_up = !core.group.is_leading() && !core.group.replication().has_regained_data();
    if core.clients.users().is_loading || !users::has_replayed(core) || is_catching_up {
        return;
    }
    let found = find(core);
    let own = &mut core.settings.access;
    own.seen.take_if(|(seen, _)| *seen != found);
    let (seen, since) = own.seen.get_or_insert_with(|| (found, clock::now()));
    if *seen == own.reported || clock::elapsed(*since) < REPORT_DELAY {
        return;
    }
    let news = seen.iter().filter(|it| !own.reported.contains(it));
    news.for_each(Finding::log);
    if own.reported.iter().any(Finding::is_bypass) && !seen.iter().any(Finding::is_bypass) {
        info!("the alarm about a missing password has ended");
    }
    own.reported.clone_from(seen);
}

fn find(core: &Core) -> Vec<Finding> {
    let (mut found, default) = (Vec::new(), core.clients.users().default_user());
    let (permissions, passwords) = (default.permissions(), &core.config.passwords);
    if default.is_passwordless() && !passwords.is_empty() {
        found.push(Finding::OpenDefaultUser);
    } else if permissions.is_enabled && passwords.iter().any(|it| !permissions.accepts(it)) {
        found.push(Finding::Overruled);
    } else if loan::is_in_force(core) {
        found.push(Finding::Borrowed);
    }
    let differences = &core.settings.differences;
    if differences
        .iter()
        .any(|it| password::is_named(it.as_bytes()))
    {
        let open = open_members(core);
        found.push(match open.is_empty() {
            true => Finding::Differing,
            false => Finding::OpenMembers(open),
        });
    }
    found
}

/// The members that need no login, by their last answers.
fn open_members(core: &Core) -> Vec<u64> {
    let probes = &core.cluster.probes;
    let is_open = |id: &u64| {
        let description = probes.description(*id);
        description.is_some_and(|it| it.needs_login == Some(false))
    };
    let mut open = Vec::from_iter(probes.options().map(|(id, _)| id).filter(is_open));
    if core.clients.users().default_user().is_passwordless() {
        open.push(core.group.raft().status().id);
    }
    open.sort_unstable();
    open
}
