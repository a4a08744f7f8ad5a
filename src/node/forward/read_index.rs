//! Reads on a node that follows which show all that was acknowledged before them. `route` asks here.

use holdfast_engine::Keyspace;
use holdfast_engine::command::{Flags, UnnamedKeys};
use holdfast_engine::keyspace::{DatabaseIndex, Entry};

use super::send::reach;
use crate::client::forwarding::LEADER_WAIT_MAX;
use crate::client::forwarding::upstream::What;
use crate::client::refusal::Refusal;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};
use crate::shard::read_index;

/// Commands about this node that show all that was acknowledged before: a backup, and what DEBUG tells of single values.
pub(crate) fn shows_data(command: &Registered, arguments: &[&[u8]]) -> bool {
    let looks_at_key = |word: &&[u8]| {
        [&b"digest-value"[..], b"object", b"listpack", b"htstats-key"]
            .iter()
            .any(|name| name.eq_ignore_ascii_case(word))
    };
    command.full_name == "holdfast|export"
        || command.full_name == "debug" && arguments.get(1).is_some_and(looks_at_key)
}

/// Whether the answer to a read may change by time alone. Only the leader can give it then: here time is that of the last entry.
pub(crate) fn depends_on_time(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    if command.has(Flags::REPORTS_IDLE_TIME) {
        return true; // they tell idle times
    }
    if !keyspace.has_deadlines() {
        return false;
    }
    let may_expire = |at: usize| {
        let key = arguments.get(at).map(|key| keyspace.key(key));
        key.and_then(|key| keyspace.stored(database, key))
            .is_some_and(Entry::has_deadline)
    };
    let specs = command.spec.keys;
    let may_read_any =
        specs.is_empty() || matches!(command.spec.unnamed_keys, UnnamedKeys::ReadsAny);
    may_read_any
        || specs
            .iter()
            .flat_map(|spec| spec.positions(arguments))
            .any(may_expire)
}

/// Whether the session has changed something that this node may not have executed yet.
pub(crate) fn has_written(session: &Session) -> bool {
    let upstream = session.upstream.as_ref();
    upstream.is_some_and(|upstream| upstream.has_written && upstream.is_linked())
}

/// For commands about this node that depend on what the client has changed itself. They are answered without a leader, too.
pub(crate) fn read_own_writes(core: &mut Core, session: &mut Session, owes: bool) -> Option<Flow> {
    give_up_if_in_vain(core, session);
    if let Some(upstream) = &mut session.upstream
        && matches!(upstream.log_end, Some(Err(_)))
    {
        upstream.log_end = None;
        upstream.has_written = false;
        return None;
    }
    let flow = read_at_log_end(core, session, owes);
    if flow.is_none()
        && let Some(upstream) = &mut session.upstream
    {
        upstream.has_written = false;
    }
    flow
}

/// A read that is to see all that was acknowledged before it: asks the leader where its log ends, and runs here once this node
/// has executed that far.
pub(crate) fn read_at_log_end(core: &mut Core, session: &mut Session, owes: bool) -> Option<Flow> {
    give_up_if_in_vain(core, session);
    let end = session
        .upstream
        .as_mut()
        .and_then(|upstream| upstream.log_end.take().filter(|_| upstream.awaits_log_end));
    match end {
        Some(Ok(end)) if core.shard.replication().applied_end() >= end => {
            core.shard.keyspace_mut().hides_only = true;
            return None;
        }
        Some(Ok(end)) => {
            read_index::wait_for(&mut core.shard, end, session.id);
            if let Some(upstream) = &mut session.upstream {
                upstream.log_end = Some(Ok(end));
            }
            return Some(Flow::Park);
        }
        Some(Err(error)) => {
            session.out.reply.raw(&error);
            return Some(dispatch::finish(
                core,
                session,
                session.out.len() - error.len(),
                0,
            ));
        }
        None => {}
    }
    if owes {
        return Some(Flow::Park);
    }
    if let Some(flow) = reach(core, session) {
        return Some(flow);
    }
    if let Some(mut upstream) = session.upstream.take() {
        upstream.push(session, What::LogEnd, &[&[b"RAFT", b"INDEX"]]);
        upstream.awaits_log_end = true;
        session.upstream = Some(upstream);
    }
    Some(Flow::Park)
}

/// The entries that a read waits for do not come once their leader has gone and no other follows, or while this node takes none.
fn give_up_if_in_vain(core: &Core, session: &mut Session) {
    let Some(upstream) = &mut session.upstream else {
        return;
    };
    if !matches!(upstream.log_end, Some(Ok(end)) if core.shard.replication().applied_end() < end) {
        return;
    }
    let refusal = if core.shard.replication().leaderless_for() >= LEADER_WAIT_MAX {
        Refusal::NoLeader
    } else if read_index::is_stalled(&core.shard) {
        Refusal::Loading
    } else {
        return;
    };
    upstream.log_end = Some(Err(format!("-{refusal}\r\n").into_bytes()));
}
