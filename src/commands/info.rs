//! The INFO command. `sections` selects the sections, and the other submodules write them.

mod activity;
mod changes;
mod counters;
mod history;
pub(crate) mod leader_counts;
mod node;
pub(crate) mod replication;
mod sections;
mod threads;

use holdfast_engine::command::Arity::AtLeast;
use holdfast_engine::command::{Argument, Categories, Command, Flags, Group, Routing};
use holdfast_engine::{Args, CommandError};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;

/// The commands of this module.
pub(crate) const COMMANDS: &[Command<ServerHandler>] = &[INFO];

const INFO: Command<ServerHandler> = Command::<ServerHandler>::new("info", Group::Server, info)
    .tips(&[
        "nondeterministic_output",
        "request_policy:all_shards",
        "response_policy:special",
    ])
    .arity(AtLeast(1))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .categories(Categories::DANGEROUS)
    .flags(Flags::REPORTS_STATUS)
    .flags(Flags::READS_OWN_WRITES)
    .routing(Routing::ReportsCounts)
    .doc(
        "1.0.0",
        "O(1)",
        "Returns the server's status and counters, by section.",
        &[Argument::string("section").optional().multiple()],
    );

fn info(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let names = args.take_rest();
    // A node that is stepping down shows no keys.
    if sections::shows("keyspace", names) && !core.group.is_stepping_down() {
        core.group.keyspace().observe_all();
    }
    super::functions::sync_caches(core);
    if sections::shows("memory", names) || sections::shows("scriptingengines", names) {
        core.execution.scripts_mut().collect_garbage();
    }
    let text = sections::text(core, session, names);
    session.out.reply.verbatim(*b"txt", text.as_bytes());
    Ok(())
}
