//! WAITAOF: reports how many nodes have synced the last write. Every reply already waits for a
//! sync, so the local count is always 1. As with WAIT, a single node that is asked for replicas
//! waits for the whole timeout.

use std::time::Duration;

use holdfast_engine::command::Arity::Exactly;
use holdfast_engine::command::{Argument, Categories, Command, Flags, Group};
use holdfast_engine::{Args, Block, CommandError, OnTimeout, number};

use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::blocking;
use crate::node::handlers::ServerHandler;
use crate::platform::clock;
use crate::raft_group::sync_waits;

pub(super) const WAITAOF: Command<ServerHandler> =
    Command::<ServerHandler>::new("waitaof", Group::Generic, wait_aof)
        .arity(Exactly(4))
        .flags(Flags::NO_SCRIPT.with(Flags::BLOCKING))
        .categories(Categories::CONNECTION)
        .flags(Flags::SAFE_TO_RETRY)
        .doc(
            "7.2.0",
            "O(1)",
            "Waits until enough nodes have synced the last write, and returns the counts.",
            &[
                Argument::integer("numlocal"),
                Argument::integer("numreplicas"),
                Argument::integer("timeout"),
            ],
        );

fn wait_aof(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let local = args.next_i64()?;
    if !(0..=1).contains(&local) {
        return Err(CommandError::LocalNodesRange);
    }
    let others = number::parse_i64(args.next()?).ok_or(CommandError::NotPositive)?;
    let others = u64::try_from(others).map_err(|_| CommandError::NotPositive)?;
    let timeout_ms = super::read_timeout_ms(core, args)?;
    if others == 0 || !session.may_block {
        core.group.keyspace().observe_all();
        let count = sync_waits::synced_count(
            core.group.replication(),
            core.group.replication().applied_index(),
        );
        session.out.reply.array(2);
        session.out.reply.integer(1);
        session
            .out
            .reply
            .integer(i64::try_from(count).unwrap_or(i64::MAX));
        return Ok(());
    }
    let deadline = clock::now().checked_add(Duration::from_millis(timeout_ms));
    let block = Block {
        command: None,
        keys: Vec::new(),
        timeout_ms: None,
        on_timeout: OnTimeout::OneAndZero,
    };
    blocking::block(&mut core.group, session, block, args.all());
    let others = usize::try_from(others).unwrap_or(usize::MAX);
    sync_waits::add(
        &mut core.group,
        session.id,
        others,
        deadline.filter(|_| timeout_ms > 0),
    );
    Ok(())
}
