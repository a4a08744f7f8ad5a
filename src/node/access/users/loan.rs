//! Closes a node that lacks `requirepass` with the password of another member, while its log has none.
//! See "Borrowed passwords" in `docs/internals/access.md`.

use std::io;

use holdfast_config::Config;
use tracing::warn;

use super::{is_open, log_out_anonymous, refresh_users};
use crate::client::acl::shared_password::{self, LentPassword, Loan, option_of};
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::files;
use crate::storage::users_file;

/// The loan that a node starts with.
pub(crate) fn remembered(config: &Config) -> Loan {
    read_file(config)
        .inspect_err(|error| warn!(%error, "cannot read `lent-password`"))
        .unwrap_or_default()
}

/// Refuses a start that would leave this node open because its borrowed password is unreadable.
pub(crate) fn check_file(config: &Config) -> Result<(), String> {
    match read_file(config) {
        Err(error) if config.passwords.is_empty() => Err(format!(
            "cannot read `lent-password` in {}: {error}; it holds the password that this node has borrowed from \
             another member: start with `requirepass`, or delete the file to start without a password",
            config.dir.display()
        )),
        _ => Ok(()),
    }
}

fn read_file(config: &Config) -> io::Result<Loan> {
    if config.cluster.is_empty() {
        return Ok(Loan::Unknown);
    }
    match users_file::read(&config.dir)? {
        Some(text) if !text.is_empty() => Ok(Loan::Held(serde_json::from_slice(&text)?)),
        _ => Ok(Loan::Unknown),
    }
}

/// What this node tells the other members: its own password, or else that of another lender.
pub(crate) fn announced(core: &Core) -> Option<LentPassword> {
    offer(core).or_else(|| match &core.clients.users().shared_password.loan {
        Loan::Held(lent) if lent.lender != core.group.raft().id() => Some(lent.clone()),
        _ => None,
    })
}

/// What this node lends. A provisional password may be a stranger's.
fn offer(core: &Core) -> Option<LentPassword> {
    let own = &core.clients.users().shared_password;
    let goes_through_log = own.is_owed
        || own.is_chosen && shared_password::stored(&core.group.keyspace().users).is_some();
    let is_lent = !core.config.passwords.is_empty()
        && !goes_through_log
        && !core.settings.provisional.has(users::NAME);
    // The log may have replaced the option, unless that is an edit which is about to run.
    let table = core.clients.users();
    let store = table.logged(&core.group.keyspace().users);
    let rules = || match shared_password::is_overruled(store) || table.is_default_edited {
        true => shared_password::own_rules(option_of(&core.config)),
        false => own.default_rules(store, option_of(&core.config)),
    };
    is_lent.then(|| LentPassword {
        lender: core.group.raft().id(),
        rules: String::from_utf8_lossy(&rules()).into_owned(),
    })
}

/// Whether this node is open, and has yet to learn whether the others are.
pub(crate) fn is_awaited(core: &Core) -> bool {
    is_open(core) && core.clients.users().shared_password.loan == Loan::Unknown
}

/// Whether this node asks its clients for a borrowed password.
pub(crate) fn is_in_force(core: &Core) -> bool {
    let (table, option) = (core.clients.users(), option_of(&core.config));
    let store = table.logged(&core.group.keyspace().users);
    table.shared_password.borrows(store, option)
}

/// Applies the members' offers, and saves the result for the next start.
pub(crate) fn follow_probes(core: &mut Core) {
    let loan = next_loan(core);
    if core.config.cluster.is_empty() || loan == core.clients.users().shared_password.loan {
        return;
    }
    let (was_open, was_awaited) = (is_open(core), is_awaited(core));
    let before = std::mem::replace(
        &mut core.clients.users_mut().shared_password.loan,
        loan.clone(),
    );
    let text = match (before, loan) {
        (_, Loan::Held(lent)) => {
            serde_json::to_vec(&lent).expect("a number and a string are valid JSON")
        }
        (Loan::Held(_), _) => Vec::new(),
        _ => return,
    };
    files::save_lent_password(core, text);

    refresh_users(core, None);
    if is_open(core) && !was_open {
        warn!("no member has a `requirepass` any more, so this node lets anyone in");
    }
    // Otherwise the password is new, and as in Redis, older connections need none.
    if was_awaited && !is_open(core) {
        log_out_anonymous(core);
    }
}

/// This node's offer, or that of the member with the lowest id. Without offers, the last loan lasts until it is
/// withdrawn. A member that is down counts with its last answer.
fn next_loan(core: &Core) -> Loan {
    let announcements = || {
        let options = core.cluster.probes.options();
        options.filter_map(|(id, it)| Some((id, it.lent_password.clone()?)))
    };
    let of_others = || announcements().find_map(|(id, it)| (it.lender == id).then_some(it));
    if let Some(lent) = offer(core).or_else(of_others) {
        return Loan::Held(lent);
    }
    let last = match (
        &core.clients.users().shared_password.loan,
        announcements().next(),
    ) {
        (Loan::Unknown, Some((_, passed_on))) => Loan::Held(passed_on),
        (known, _) => known.clone(),
    };
    match is_withdrawn(core, &last) {
        true => Loan::Absent,
        false => last,
    }
}

/// Whether the lack of offers is an operator's choice. A lender that has left the cluster has withdrawn nothing.
fn is_withdrawn(core: &Core, loan: &Loan) -> bool {
    let (raft, probes) = (core.group.raft(), &core.cluster.probes);
    let members = &raft.membership().nodes;
    let have_all_answered = raft.is_member() && probes.options().count() + 1 == members.len();
    let has_lender_left = matches!(loan, Loan::Held(lent) if !members.contains_key(&lent.lender));
    have_all_answered && (!has_lender_left || core.clients.users().shared_password.is_chosen)
}
