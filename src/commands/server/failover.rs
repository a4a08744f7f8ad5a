//! READONLY and READWRITE, which choose where a connection reads; FAILOVER, which has another node lead.

use std::time::Duration;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Flags, Group};
use holdfast_engine::{Args, CommandError};
use holdfast_net::Address;

use super::FACTS;
use crate::client::session::{Reads, Session};
use crate::commands::ServerHandler;
use crate::node::core::Core;
use crate::node::topology;
use crate::shard::leadership::{self, TransferRequest, TransferStage};
use crate::shard::replication::Phase;

pub(super) const READONLY: Command<ServerHandler> = Command::<ServerHandler>::new(
    "readonly",
    Group::Cluster,
    readonly,
)
.arity(AtLeast(1))
.flags(FACTS)
.categories(Categories::CONNECTION)
.flags(Flags::CHANGES_CONNECTION)
.doc(
    "3.0.0",
    "O(1)",
    "Lets this connection read from the node that it is connected to, even if that follows.",
    &[Argument::word("linearizable", "LINEARIZABLE").optional()],
);

pub(super) const READWRITE: Command<ServerHandler> =
    Command::<ServerHandler>::new("readwrite", Group::Cluster, readwrite)
        .arity(Exactly(1))
        .flags(FACTS)
        .categories(Categories::CONNECTION)
        .flags(Flags::CHANGES_CONNECTION)
        .doc(
            "3.0.0",
            "O(1)",
            "Lets this connection read from the leader only.",
            &[],
        );

pub(super) const FAILOVER: Command<ServerHandler> =
    Command::<ServerHandler>::new("failover", Group::Server, failover)
        .arity(AtLeast(1))
        .flags(
            Flags::ADMIN
                .with(Flags::NO_SCRIPT)
                .with(Flags::STALE)
                .with(Flags::LOCAL),
        )
        .doc(
            "6.2.0",
            "O(1)",
            "Begins to hand leadership over to another node, without an error for any client.",
            &[
                Argument::block(
                    "target",
                    &[
                        Argument::string("host"),
                        Argument::integer("port"),
                        Argument::word("force", "FORCE").optional(),
                    ],
                )
                .token("TO")
                .optional(),
                Argument::word("abort", "ABORT").optional(),
                Argument::integer("milliseconds")
                    .token("TIMEOUT")
                    .optional(),
            ],
        );

fn readonly(
    _core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session.reads = if args.is_done() {
        Reads::Stale
    } else if args.accept("LINEARIZABLE") && args.is_done() {
        Reads::Linearizable
    } else {
        return Err(CommandError::Syntax);
    };
    session.out.reply.ok();
    Ok(())
}

fn readwrite(
    _core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    session.reads = Reads::Leader;
    session.out.reply.ok();
    Ok(())
}

/// What a FAILOVER asks for.
#[derive(Debug, Default)]
struct Asked {
    target: Option<Address>,
    timeout: Option<Duration>,
    is_forced: bool,
    aborts: bool,
}

fn read(args: &mut Args<'_>) -> Result<Asked, CommandError> {
    let mut asked = Asked::default();
    while !args.is_done() {
        if args.accept("TO") {
            let host = String::from_utf8_lossy(args.next()?).into_owned();
            let port = u16::try_from(args.next_i64()?).unwrap_or(0);
            asked.target = Some(Address { host, port });
            asked.is_forced |= args.accept("FORCE");
        } else if args.accept("TIMEOUT") {
            let ms = u64::try_from(args.next_i64()?).ok().filter(|ms| *ms > 0);
            asked.timeout = Some(Duration::from_millis(
                ms.ok_or(CommandError::FailoverTimeout)?,
            ));
        } else if args.accept("FORCE") {
            asked.is_forced = true;
        } else if args.accept("ABORT") {
            asked.aborts = true;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok(asked)
}

fn failover(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let asked = read(args)?;
    if asked.aborts {
        let leadership = core.shard.leadership_mut();
        if leadership.stage().ok_or(CommandError::NoFailover)? == TransferStage::Told {
            return Err(CommandError::FailoverUnderWay);
        }
        leadership.abort();
        session.out.reply.ok();
        return Ok(());
    }
    if core.shard.leadership().is_transferring() {
        return Err(CommandError::FailoverInProgress);
    }
    if core.shard.phase() != Phase::Leading {
        return Err(CommandError::FailoverOnReplica);
    }
    if asked.is_forced && (asked.target.is_none() || asked.timeout.is_none()) {
        return Err(CommandError::FailoverForce);
    }
    let members = topology::other_members(core, topology::port_told(core, session));
    if members.is_empty() {
        return Err(CommandError::FailoverAlone);
    }
    let to = match &asked.target {
        None => None,
        Some(target) => {
            let found = members.iter().find(|(_, address)| address == target);
            let (id, _) = found.ok_or(CommandError::FailoverTarget)?;
            if !core.shard.raft().status().voters.contains(id) {
                return Err(CommandError::FailoverLearner);
            }
            Some(*id)
        }
    };
    leadership::request_transfer(
        &mut core.shard,
        TransferRequest {
            to,
            timeout: asked.timeout,
            is_forced: asked.is_forced,
            ..TransferRequest::default()
        },
    );
    session.out.reply.ok();
    Ok(())
}
