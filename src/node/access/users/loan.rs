//! Closes a node whose configuration lacks `requirepass` with the password of another member.
//! The hash travels in the answers to probes. `client::acl::shared_password` says when it applies.

use tracing::warn;

use super::{is_open, log_out_anonymous, refresh_users};
use crate::client::acl::shared_password::{self, Loan};
use crate::node::core::Core;
use crate::node::settings::password;

/// What this node lends. A first password from CONFIG SET reaches the others through the log, and
/// a provisional one may be a stranger's.
pub(crate) fn offer(core: &Core) -> Option<String> {
    let is_lent = !core.config.passwords.is_empty()
        && !core.clients.users().shared_password.is_owed
        && !core.process.settings().provisional.has(password::NAME);
    is_lent.then(|| String::from_utf8_lossy(&shared_password::own_rules(&core.config)).into_owned())
}

/// Whether this node is open, and has yet to learn whether the others are.
pub(crate) fn is_awaited(core: &Core) -> bool {
    is_open(core) && core.clients.users().shared_password.loan == Loan::Unknown
}

/// Takes the offer of the member with the lowest id. One that is down counts with its last answer.
pub(crate) fn follow_probes(core: &mut Core) {
    let probes = &core.process.topology().probes;
    let offer = probes
        .options()
        .find_map(|(_, it)| it.lent_password.as_ref());
    let loan = match offer {
        Some(rules) => Loan::Rules(rules.as_bytes().into()),
        None if probes.options().next().is_some() => Loan::Absent,
        None => return,
    };
    if loan == core.clients.users().shared_password.loan {
        return;
    }
    let (was_open, was_awaited) = (is_open(core), is_awaited(core));
    core.clients.users_mut().shared_password.loan = loan;
    refresh_users(core, None);
    if was_open && !is_open(core) {
        warn!(
            "this node has no `requirepass`, so it asks for the password of another member; add it to this node's configuration"
        );
        // Otherwise the password is new, and as in Redis, older connections need none.
        if was_awaited {
            log_out_anonymous(core);
        }
    }
}
