//! The CONFIG command: GET, SET, REWRITE, RESETSTAT and HELP. The options are defined in
//! `holdfast_config`.

use std::collections::HashSet;

use holdfast_config::kind::Origin;
use holdfast_config::options::{self, Changes, Definition};
use holdfast_config::rewrite::{self, Added};
use holdfast_config::{Config, SetError, descriptors};
use holdfast_engine::command::Arity::{AtLeast, Exactly};
use holdfast_engine::command::{Argument, Command, Flags, Group};
use holdfast_engine::pattern::{Case, matches_with};
use holdfast_engine::{Args, CommandError};
use holdfast_net::bind::BindError;
use holdfast_net::tls::TlsContext;
use tracing::warn;

use super::{ANYTIME, ServerHandler, no_subcommand, write_help};
use crate::client::acl::DEFAULT_USER;
use crate::client::acl::permissions::Permissions;
use crate::client::session::Session;
use crate::node::clients::{acl, tracking};
use crate::node::core::Core;
use crate::node::reconfigure;

/// The commands of this module.
pub const COMMANDS: &[Command<ServerHandler>] = &[CONFIG];

const CONFIG: Command<ServerHandler> = command("config", no_subcommand)
    .arity(AtLeast(2))
    .subcommands(&[GET, SET, REWRITE, RESETSTAT, HELP])
    .doc(
        "2.0.0",
        "Depends on the subcommand",
        "Reads and changes the configuration.",
        &[],
    );

const ADMIN: Flags = ANYTIME.with(Flags::ADMIN);

const fn command(name: &'static str, run: ServerHandler) -> Command<ServerHandler> {
    Command::new(name, Group::Server, run)
}

const GET: Command<ServerHandler> = command("get", get).arity(AtLeast(3)).flags(ADMIN).doc(
    "2.0.0",
    "O(N) in the options",
    "Returns the options whose names match the patterns, with their values.",
    &[Argument::block("parameter", &[Argument::string("parameter")]).multiple()],
);

const SET: Command<ServerHandler> = command("set", set)
    .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
    .arity(AtLeast(4))
    .flags(ADMIN)
    .doc(
        "2.0.0",
        "O(N) in the options given",
        "Sets options atomically: if one is invalid, none changes.",
        &[Argument::block(
            "parameter_value",
            &[Argument::string("parameter"), Argument::string("value")],
        )
        .multiple()],
    );

const REWRITE: Command<ServerHandler> = command("rewrite", rewrite_file)
    .arity(Exactly(2))
    .flags(ADMIN)
    .doc(
        "2.8.0",
        "O(N) in the options",
        "Writes the current options to the configuration file.",
        &[],
    );

const RESETSTAT: Command<ServerHandler> = command("resetstat", reset_statistics)
    .arity(Exactly(2))
    .flags(ADMIN)
    .doc(
        "2.0.0",
        "O(N) in the commands",
        "Resets the counters of INFO.",
        &[],
    );

const HELP: Command<ServerHandler> = command("help", help)
    .arity(Exactly(2))
    .flags(Flags::LOADING.with(Flags::STALE).with(Flags::LOCAL))
    .doc("5.0.0", "O(1)", "Lists the subcommands.", &[]);

fn get(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let patterns = args.take_rest();
    // An option that is requested by its exact name is returned in the client's spelling.
    let shown_as = |definition: &Definition, name: &'static str| {
        let name = name.as_bytes();
        let matches =
            |pattern: &&&[u8]| !definition.is_hidden && matches_with(pattern, name, Case::Ignored);
        let asked = patterns.iter().find(|it| it.eq_ignore_ascii_case(name));
        asked
            .copied()
            .or_else(|| patterns.iter().any(|it| matches(&it)).then_some(name))
    };
    session.out.reply.map_of(|reply| {
        let mut count = 0;
        for (definition, value) in core.config.settings.iter() {
            for name in definition
                .names()
                .filter_map(|name| shown_as(definition, name))
            {
                reply.bulk(name);
                reply.bulk(&value.text);
                count += 1;
            }
        }
        count
    });
    Ok(())
}

fn set(core: &mut Core, session: &mut Session, args: &mut Args<'_>) -> Result<(), CommandError> {
    let pairs = args.take_rest();
    if !pairs.len().is_multiple_of(2) {
        return Err(CommandError::Syntax);
    }
    let pairs: Vec<(&[u8], &[u8])> = pairs
        .chunks_exact(2)
        .filter_map(|pair| Some((*pair.first()?, *pair.last()?)))
        .collect();
    check_names(&core.config, session, &pairs)?;
    // Change a copy and swap it in, so that a failure changes nothing.
    let mut changed = core.config.clone();
    for &(name, value) in &pairs {
        set_one(&mut changed, core.config.clients_max, name, value)
            .map_err(|error| failed(name, error))?;
    }
    let loaded = reload_certificates(&pairs, &changed)?;
    rebind(core, &changed)?;
    if let Some(loaded) = loaded {
        changed.tls.credentials.replace(loaded);
    }
    let has_new_password = changed.passwords != core.config.passwords;
    let has_new_limit = changed.maxmemory != core.config.maxmemory;
    core.config = changed;
    core.config.warn_of_unfollowed();
    if has_new_password {
        set_default_password(core)?;
    }
    reconfigure::apply(core);
    acl::refresh_users(core, Some(session));
    if has_new_limit {
        crate::node::tasks::eviction::on_limit_changed(core);
    }
    tracking::limit_tracking(core);
    session.out.reply.ok();
    Ok(())
}

/// Applies a new `requirepass` to the default user. If the Raft log holds ACL rules for that user,
/// the new password is logged too.
fn set_default_password(core: &mut Core) -> Result<(), CommandError> {
    if core.shard.keyspace().users.rules(DEFAULT_USER).is_none() {
        return Ok(());
    }
    let mut permissions = Permissions::clone(&core.clients.users().default_user().permissions());
    permissions.set_only_password(core.config.passwords.first().map(AsRef::as_ref));
    acl::record_user(core, DEFAULT_USER, &permissions.text())
}

/// Reloads the certificates if any TLS option is named, even with an unchanged value, because the
/// files may have changed. Only new connections use them.
fn reload_certificates(
    pairs: &[(&[u8], &[u8])],
    changed: &Config,
) -> Result<Option<TlsContext>, CommandError> {
    let is_tls_option = |name: &[u8]| name.to_ascii_lowercase().starts_with(b"tls-");
    let Some((name, _)) = pairs.iter().find(|(name, _)| is_tls_option(name)) else {
        return Ok(None);
    };
    changed.tls.load().map_err(|error| {
        warn!(%error, "cannot load the new TLS configuration; keeping the old one");
        let reason = "Unable to update TLS configuration. Check server logs.".to_owned();
        failed(name, SetError::Refused(reason))
    })
}

/// Rebinds the client listeners if their addresses or ports have changed.
fn rebind(core: &mut Core, changed: &Config) -> Result<(), CommandError> {
    let Some(listening) = core.process.listening_mut() else {
        return Ok(());
    };
    let moved = listening.rebind(changed, &core.config);
    moved.map_err(|(option, BindError { address, source })| {
        warn!(address, error = %source, "cannot listen on the new address; keeping the old one");
        let reason = match option {
            "bind" => "Failed to bind to specified addresses.",
            _ => "Unable to listen on this port. Check server logs.",
        };
        failed(option.as_bytes(), SetError::Refused(reason.to_owned()))
    })
}

/// Runs the checks that depend only on the option names, in Redis's order.
fn check_names(
    config: &Config,
    session: &Session,
    pairs: &[(&[u8], &[u8])],
) -> Result<(), CommandError> {
    let mut seen = HashSet::new();
    for (name, _) in pairs {
        let (_, definition) = options::find(name).ok_or_else(|| failed(name, SetError::Unknown))?;
        if is_forbidden(config, session, definition) {
            return Err(failed(name, SetError::Protected));
        }
        if definition.changes == Changes::AtStart {
            return Err(failed(name, SetError::Immutable));
        }
        // Compare names, not options: an option may appear under both its old and its new name.
        if !seen.insert(name.to_ascii_lowercase()) {
            let reason = "duplicate parameter".to_owned();
            return Err(failed(name, SetError::Refused(reason)));
        }
    }
    Ok(())
}

fn is_forbidden(config: &Config, session: &Session, definition: &Definition) -> bool {
    definition.changes == Changes::Protected && !config.protected_configs.allows(&session.stream)
}

fn set_one(
    config: &mut Config,
    clients_max: usize,
    name: &[u8],
    value: &[u8],
) -> Result<(), SetError> {
    config.set(name, &[value], Origin::Command)?;
    let wanted = config.clients_max;
    if wanted > clients_max {
        let room = descriptors::make_room_for(config);
        if room < wanted {
            return Err(SetError::Refused(format!(
                "The operating system is not able to handle the specified number of clients, try with {room}"
            )));
        }
    }
    Ok(())
}

fn failed(name: &[u8], error: SetError) -> CommandError {
    let name = String::from_utf8_lossy(name).into();
    match error {
        SetError::Unknown => CommandError::ConfigUnknown(name),
        error => CommandError::ConfigSet {
            name,
            reason: error.to_string().into(),
        },
    }
}

fn rewrite_file(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    rewrite_with(&core.config, session, Added::Changed)
}

/// Rewrites the configuration file and replies.
pub(super) fn rewrite_with(
    config: &Config,
    session: &mut Session,
    added: Added,
) -> Result<(), CommandError> {
    let path = config.file.as_deref();
    let path = path.ok_or(CommandError::ConfigWithoutFile)?;
    rewrite::rewrite(path, &config.settings, added)
        .map_err(|error| CommandError::ConfigRewrite(error.to_string().into()))?;
    session.out.reply.ok();
    Ok(())
}

fn reset_statistics(
    core: &mut Core,
    session: &mut Session,
    _args: &mut Args<'_>,
) -> Result<(), CommandError> {
    core.process.stats_mut().reset();
    core.clients.users_mut().log.counts = Default::default();
    core.shard.snapshots_mut().facts.longest_step = std::time::Duration::ZERO;
    core.process.lazy_free_mut().reset();
    core.shard.keyspace_mut().stats = Default::default();
    core.shard.keyspace().observed.reset_lookups();
    for command in core.execution.registry().iter() {
        command.calls.reset();
        for subcommand in &command.subcommands {
            subcommand.calls.reset();
        }
    }
    session.out.reply.ok();
    Ok(())
}

fn help(_core: &mut Core, session: &mut Session, _args: &mut Args<'_>) -> Result<(), CommandError> {
    write_help(
        session,
        "CONFIG",
        &[
            "GET <pattern> [<pattern> ...]",
            "    Returns the options that match, with their values.",
            "SET <option> <value> [<option> <value> ...]",
            "    Sets options atomically: if one is invalid, none changes.",
            "REWRITE",
            "    Writes the current options to the configuration file.",
            "RESETSTAT",
            "    Resets the counters of INFO.",
        ],
    );
    Ok(())
}
