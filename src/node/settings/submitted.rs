//! Logs the CONFIG changes that a follower of release 0.7.0 has accepted without a quorum.
//!
//! The follower submits a change together with the state by which it has judged it. The leader logs
//! it only if its own state is the same, so a submission may be stale, late or repeated.

use holdfast_config::kind::Origin;
use holdfast_config::options;
use holdfast_engine::settings::{Change, Values};

use super::{are_replicated, change};
use crate::client::audit::Sender;
use crate::client::forwarding::trunk::{Submission, SubmittedOption};
use crate::node::access::audit;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::raft_group::role::Space;

/// On the leader, logs a pending change if it was judged by the current state.
pub(crate) fn log_if_current(core: &mut Core, submission: &Submission) {
    let may_log = are_replicated(core) && core.may_log_decision(Space::Ordinary);
    let rules = core.group.keyspace().users.rules(&submission.user);
    let is_current = rules.map(|rules| rules.to_vec()) == submission.rules
        && submission.options.iter().all(|it| is_unchanged(core, it));
    if !may_log || !is_current || !submission.options.iter().all(|it| is_valid(core, it)) {
        return;
    }
    let (mut set, mut unset) = (Values::new(), Vec::new());
    for SubmittedOption { name, value, .. } in &submission.options {
        match value {
            Some(value) => drop(set.insert(name.as_bytes().into(), value.as_slice().into())),
            None => unset.push(name.as_bytes().into()),
        }
    }
    if !set.is_empty() {
        change::log_for_all_nodes(core, Change::Set(set));
    }
    if !unset.is_empty() {
        change::log_for_all_nodes(core, Change::Unset(unset));
    }
    for option in &submission.options {
        let line: &[&[u8]] = match &option.value {
            Some(value) => &[b"CONFIG", b"SET", option.name.as_bytes(), value],
            None => &[b"CONFIG", b"UNSET", option.name.as_bytes()],
        };
        let (user, address) = (submission.user[..].into(), option.address.clone());
        let record = audit::prepare(core, Sender { user, address }, line);
        audit::log(core, &record);
    }
    completion::propagate(core);
}

fn is_unchanged(core: &Core, submitted: &SubmittedOption) -> bool {
    let store = &core.group.keyspace().settings;
    let setting = store.get(submitted.name.as_bytes());
    setting.map_or(0, |it| it.revision) == submitted.revision
}

/// Whether this node would accept the option and its value from a client.
fn is_valid(core: &Core, submitted: &SubmittedOption) -> bool {
    let name = submitted.name.as_bytes();
    let Some((_, option)) = options::find(name).filter(|it| it.1.name == submitted.name) else {
        return false;
    };
    let is_readable = |value: &[u8]| option.kind.read(b"", &[value], Origin::Command).is_ok();
    change::is_replicated(core, name) && submitted.value.as_deref().is_none_or(is_readable)
}
