//! Drops the pieces of values that nobody will finish: their client has left, their import has ended,
//! or they were sent to an earlier leader.

use holdfast_engine::Caller;
use holdfast_engine::keyspace::STAGING;
use holdfast_engine::pieces::Step;
use holdfast_resp::Reply;

use crate::client::session::SessionId;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::raft_group::role::Space;

/// Unlike other background writes, this goes on during an import, which may need the memory.
pub(crate) fn drop_abandoned(core: &mut Core) {
    let keyspace = core.group.keyspace();
    if !core.group.may_serve() || !core.may_log(Space::Reserve) {
        return;
    }
    let has_session = |id| core.clients.sessions().contains(SessionId(id));
    let abandoned = keyspace.uploads.abandoned(has_session);
    // Those of a slot move end with it.
    let abandoned = abandoned.filter(|it| !(keyspace.is_staging() && it.database == STAGING));
    for upload in abandoned.cloned().collect::<Vec<_>>() {
        let command = upload.command(Step::Drop, b"");
        let (mut engine, table) = core.group.engine_with_replay_table();
        let (caller, reply) = (Caller::default(), &mut Reply::default());
        let dropped = engine.execute_logged(table, &command, upload.database, caller, reply);
        assert_eq!(dropped, Some(Ok(())), "an upload can always be dropped");
        completion::propagate(core);
    }
}
