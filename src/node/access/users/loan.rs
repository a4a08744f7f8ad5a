//! Closes a node whose configuration lacks `requirepass` with the password of another member. See
//! "Borrowed passwords" in `docs/internals/access.md`.

use holdfast_config::Config;
use tracing::warn;

use super::{is_open, log_out_anonymous, refresh_users};
use crate::client::acl::shared_password::{self, Loan};
use crate::node::core::Core;
use crate::node::files;
use crate::node::settings::password;
use crate::storage::users_file::LENT_PASSWORD;

/// The loan that a node starts with.
pub(crate) fn remembered(config: &Config) -> Loan {
    match LENT_PASSWORD.read(&config.dir) {
        Some(rules) if !rules.is_empty() && !config.cluster.is_empty() => Loan::Rules(rules.into()),
        _ => Loan::Unknown,
    }
}

/// What this node lends. A provisional password may be a stranger's.
pub(crate) fn offer(core: &Core) -> Option<String> {
    let own = &core.clients.users().shared_password;
    let goes_through_log = own.is_owed
        || own.is_chosen && shared_password::stored(&core.group.keyspace().users).is_some();
    let is_lent = !core.config.passwords.is_empty()
        && !goes_through_log
        && !core.process.settings().provisional.has(password::NAME);
    is_lent.then(|| String::from_utf8_lossy(&shared_password::own_rules(&core.config)).into_owned())
}

/// Whether this node is open, and has yet to learn whether the others are.
pub(crate) fn is_awaited(core: &Core) -> bool {
    is_open(core) && core.clients.users().shared_password.loan == Loan::Unknown
}

/// Whether this node asks its clients for a borrowed password.
pub(crate) fn is_in_force(core: &Core) -> bool {
    let own = &core.clients.users().shared_password;
    own.borrowed(&core.config).is_some() && !password::is_replicated(core)
}

/// Applies the members' offers, and saves the result for the next start.
pub(crate) fn follow_probes(core: &mut Core) {
    let Some(loan) = offered(core).filter(|it| *it != core.clients.users().shared_password.loan)
    else {
        return;
    };
    let (was_open, was_awaited) = (is_open(core), is_awaited(core));
    let before = std::mem::replace(
        &mut core.clients.users_mut().shared_password.loan,
        loan.clone(),
    );
    match (before, loan) {
        (_, Loan::Rules(rules)) => save(core, &rules),
        (Loan::Rules(_), _) => save(core, b""),
        _ => return,
    }
    refresh_users(core, None);
    if is_open(core) && !was_open {
        warn!("no member has a `requirepass` any more, so this node lets anyone in");
    }
    // Otherwise the password is new, and as in Redis, older connections need none.
    if was_awaited && !is_open(core) {
        log_out_anonymous(core);
    }
}

/// This node's offer, or that of the member with the lowest id. One that is down counts with its last
/// answer. Returns `None` if only those that have never answered may have a password.
fn offered(core: &Core) -> Option<Loan> {
    let (raft, probes) = (core.group.raft(), &core.process.topology().probes);
    let of_others = || {
        probes
            .options()
            .find_map(|(_, it)| it.lent_password.clone())
    };
    match offer(core).or_else(of_others) {
        _ if core.config.cluster.is_empty() => None,
        Some(rules) => Some(Loan::Rules(rules.as_bytes().into())),
        None => {
            let have_all_answered = probes.options().count() + 1 == raft.membership().nodes.len();
            (raft.is_member() && have_all_answered).then_some(Loan::Absent)
        }
    }
}

fn save(core: &Core, rules: &[u8]) {
    files::thread(core).spawn(files::users_file_job(core, LENT_PASSWORD, rules.to_vec()));
}
