//! Executes one atomic block of a primary's stream.

use std::rc::Rc;

use holdfast_engine::Caller;
use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::newer::{Omitted, Translation};
use holdfast_engine::origin::Origin;

use super::stream::Block;
use super::survey::SLOTS_MOVE;
use crate::client::keys;
use crate::client::registry::{Found, Registered, Registry, Run};
use crate::client::replicas::Grouping;
use crate::client::session::Session;
use crate::migration::import::commands::translated;
use crate::migration::import::indexes::mirror::IndexMirror;
use crate::migration::import::modules::{ModulePolicy, Omissions};
use crate::migration::import::{self, ImportError};
use crate::migration::state::primary_link::Slots;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::exec::{blocking, call};
use crate::shards;

/// `slots` are those of the primary, if it is one of several masters.
pub(super) fn execute_block(
    core: &mut Core,
    session: &mut Session,
    mut indexes: Option<&mut IndexMirror>,
    omissions: &mut Omissions,
    origin: Origin,
    slots: Option<&Slots>,
    block: &Block,
) -> Result<(), ImportError> {
    let registry = Rc::clone(core.execution.registry());
    let policy = ModulePolicy::of(core);
    let commands: Vec<Vec<&[u8]>> = block
        .iter()
        .map(|command| command.iter().map(AsRef::as_ref).collect())
        .collect();
    let execute = |core: &mut Core, session: &mut Session, arguments: &[&[u8]]| match slots {
        Some(slots) => execute_in_slots(core, session, &registry, slots, arguments),
        None => execute_command(core, session, find(&registry, arguments)?, arguments),
    };
    // A transaction with an unsupported command is not begun.
    for arguments in &commands {
        import::volumes::check_command(arguments)?;
    }
    for arguments in commands.iter().filter(|_| block.len() > 1) {
        let is_mirrored = indexes.is_some() && origin.index_change(arguments).is_some();
        if !is_mirrored && !import::indexes::is_own(arguments) {
            check_supported(core, origin, session.database, arguments)?;
        }
    }
    core.clients.replicas_mut().set_grouping(Grouping::Atomic);
    let nesting = core.execution.enter_command();
    let executed = commands.iter().try_for_each(|arguments| {
        let selected = session.database;
        if import::indexes::is_own(arguments) {
            let (mut engine, table) = core.group.engine_with_replay_table();
            return import::indexes::apply(&mut engine, table, arguments, policy, omissions);
        }
        if let Some(indexes) = &mut indexes {
            let (mut engine, table) = core.group.engine_with_replay_table();
            if indexes.apply(&mut engine, table, origin, selected, arguments, omissions)? {
                return Ok(());
            }
        }
        let Some(translation) = translated(
            origin,
            core.group.keyspace(),
            selected,
            arguments,
            policy,
            omissions,
        )?
        else {
            return execute(core, session, arguments);
        };
        let executed = translation
            .commands
            .iter()
            .try_for_each(|(database, words)| {
                let arguments: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                session.database = *database;
                execute(core, session, &arguments)
            });
        session.database = selected;
        executed
    });
    core.execution.leave_command(nesting);
    completion::propagate(core);
    blocking::serve_touched_keys(core);
    core.clients.wake_pending();
    executed
}

fn check_supported(
    core: &Core,
    origin: Origin,
    database: DatabaseIndex,
    arguments: &[&[u8]],
) -> Result<(), ImportError> {
    let (keyspace, policy) = (core.group.keyspace(), ModulePolicy::of(core));
    match origin.translate(keyspace, database, arguments) {
        Ok(Some(Translation {
            omitted: Some(Omitted::Data(_)),
            ..
        })) if policy == ModulePolicy::Refused => {
            let omissions = &mut Omissions::default();
            translated(origin, keyspace, database, arguments, policy, omissions).map(drop)
        }
        Ok(None) => find(core.execution.registry(), arguments).map(drop),
        // A doubt may depend on the earlier commands, so it counts only when its command is reached.
        _ => Ok(()),
    }
}

fn find<'r>(registry: &'r Registry, arguments: &[&[u8]]) -> Result<&'r Registered, ImportError> {
    match registry.find(arguments) {
        Found::Command(found)
            if is_replicated(found) && found.spec.arity.accepts(arguments.len()) =>
        {
            Ok(found)
        }
        _ if arguments
            .get(1)
            .is_some_and(|it| it.eq_ignore_ascii_case(b"syncslots")) =>
        {
            Err(ImportError::PrimaryData(SLOTS_MOVE.to_owned()))
        }
        _ => Err(ImportError::unknown(arguments)),
    }
}

/// Executes the command of one master so that it leaves the keys of the others alone.
fn execute_in_slots(
    core: &mut Core,
    session: &mut Session,
    registry: &Registry,
    slots: &Slots,
    arguments: &[&[u8]],
) -> Result<(), ImportError> {
    let command = find(registry, arguments)?;
    let accesses = keys::accesses(command, arguments);
    let key = accesses.first().and_then(|(at, _)| arguments.get(*at));
    match (command.full_name, arguments) {
        _ if key.is_some_and(|key| !slots.has_key(key)) => Ok(()),
        _ if key.is_some() && session.database.0 != 0 && shards::is_strict(core) => Err(
            ImportError::PrimaryData("strict mode has only database 0".to_owned()),
        ),
        // Each master has libraries of its own, so these arrive once from each.
        ("function|load", &[name, load, code]) => {
            execute_command(core, session, command, &[name, load, b"REPLACE", code])
        }
        ("function|delete", [_, _, name])
            if core.group.keyspace().scripts.library(name).is_none() =>
        {
            Ok(())
        }
        _ => execute_command(core, session, command, arguments),
    }
}

fn execute_command(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), ImportError> {
    let rules = &core.group.keyspace().change_rules;
    if rules.is_shadowed(session.database, command.spec, arguments) {
        return Ok(());
    }
    session.out.reply.truncate(0);
    core.group.keyspace_mut().pause_expiry();
    call::call(core, session, command, arguments, Caller::default());
    core.group.keyspace_mut().resume_expiry();
    match session.out.reply.joined() {
        [b'-', text @ ..] => Err(ImportError::Diverged {
            name: command.full_name,
            error: String::from_utf8_lossy(text.trim_ascii_end()).into_owned(),
        }),
        _ => Ok(()),
    }
}

/// Whether a primary may send this command. It may change data and publish, but not administer this
/// node.
fn is_replicated(command: &Registered) -> bool {
    matches!(command.run, Run::Engine(_)) || command.has(Flags::ALLOW_FROM_PRIMARY)
}
