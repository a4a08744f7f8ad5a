//! READONLY and READWRITE, which select where a connection's reads run, and FAILOVER, which starts
//! a leadership transfer or hands over to a Redis replica.

use std::time::Duration;

use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Categories, Command, Databases, Flags, Group, Needs};
use holdfast_engine::{Args, CommandError};
use holdfast_net::Address;

use super::STATUS_FLAGS;
use crate::client::session::{Reads, Session};
use crate::migration::import::primary::hand_over;
use crate::migration::state::primary_link::Failover;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::handlers::ServerHandler;
use crate::raft_group::leadership::{self, TransferRequest, TransferStage};

pub(super) const READONLY: Command<ServerHandler> =
    Command::<ServerHandler>::new("readonly", Group::Cluster, readonly)
        .arity(AtLeast(1))
        .flags(STATUS_FLAGS)
        .categories(Categories::CONNECTION)
        .flags(Flags::CHANGES_CONNECTION)
        .doc(
            "3.0.0",
            "O(1)",
            "Lets this connection read from the node that it is connected to, even a follower.",
            &[Argument::word("linearizable", "LINEARIZABLE").optional()],
        );

pub(super) const READWRITE: Command<ServerHandler> =
    Command::<ServerHandler>::new("readwrite", Group::Cluster, readwrite)
        .arity(Exactly(1))
        .flags(STATUS_FLAGS)
        .categories(Categories::CONNECTION)
        .flags(Flags::CHANGES_CONNECTION)
        .doc(
            "3.0.0",
            "O(1)",
            "Sends this connection's reads to the leader again.",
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
        .databases(Databases::None)
        .needs(Needs::Nothing)
        .doc(
            "6.2.0",
            "O(1)",
            "Starts a leadership transfer to another node without failing any client's command.",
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

/// The parsed options of FAILOVER.
#[derive(Debug, Default)]
struct Options {
    target: Option<Address>,
    timeout: Option<Duration>,
    is_forced: bool,
    aborts: bool,
}

fn read(args: &mut Args<'_>) -> Result<Options, CommandError> {
    let mut options = Options::default();
    while !args.is_done() {
        if args.accept("TO") {
            let host = String::from_utf8_lossy(args.next()?).into_owned();
            let port = u16::try_from(args.next_i64()?).unwrap_or(0);
            options.target = Some(Address { host, port });
            options.is_forced |= args.accept("FORCE");
        } else if args.accept("TIMEOUT") {
            let ms = u64::try_from(args.next_i64()?).ok().filter(|ms| *ms > 0);
            options.timeout = Some(Duration::from_millis(
                ms.ok_or(CommandError::FailoverTimeout)?,
            ));
        } else if args.accept("FORCE") {
            options.is_forced = true;
        } else if args.accept("ABORT") {
            options.aborts = true;
        } else {
            return Err(CommandError::Syntax);
        }
    }
    Ok(options)
}

fn failover(
    core: &mut Core,
    session: &mut Session,
    args: &mut Args<'_>,
) -> Result<(), CommandError> {
    let options = read(args)?;
    if options.aborts {
        return abort(core).map(|()| session.out.reply.ok());
    }
    if core.group.leadership().is_transferring()
        || core.features.migration.failover().running_state().is_some()
    {
        return Err(CommandError::FailoverInProgress);
    }
    if !core.group.is_leading() {
        return Err(CommandError::FailoverOnReplica);
    }
    if options.is_forced && (options.target.is_none() || options.timeout.is_none()) {
        return Err(CommandError::FailoverForce);
    }
    let members = topology::other_members(core, topology::port_kind(&core.config, session));
    if let Some(target) = &options.target
        && members.iter().all(|(_, address)| address != target)
        && let Some(replica) = hand_over::replica_at(core, target)
    {
        if options.is_forced {
            return Err(CommandError::Raft(
                "FORCE could lose writes, so it is not allowed for a Redis replica".into(),
            ));
        }
        hand_over::request(core, replica, target.clone(), options.timeout)?;
        session.out.reply.ok();
        return Ok(());
    }
    if members.is_empty() {
        return Err(CommandError::FailoverAlone);
    }
    let to = match &options.target {
        None => None,
        Some(target) => {
            let found = members.iter().find(|(_, address)| address == target);
            let (id, _) = found.ok_or(CommandError::FailoverTarget)?;
            if !core.group.raft().status().voters.contains(id) {
                return Err(CommandError::FailoverLearner);
            }
            Some(*id)
        }
    };
    leadership::request_transfer(
        &mut core.group,
        TransferRequest {
            to,
            timeout: options.timeout,
            is_forced: options.is_forced,
            ..TransferRequest::default()
        },
    );
    session.out.reply.ok();
    Ok(())
}

fn abort(core: &mut Core) -> Result<(), CommandError> {
    match (
        core.features.migration.failover(),
        core.group.leadership().stage(),
    ) {
        (Failover::Waiting(_), _) => core.features.migration.set_failover(Failover::None),
        (Failover::Telling, _) | (_, Some(TransferStage::Told)) => {
            return Err(CommandError::FailoverUnderWay);
        }
        (_, Some(_)) => core.group.leadership_mut().abort(),
        (_, None) => return Err(CommandError::NoFailover),
    }
    Ok(())
}
