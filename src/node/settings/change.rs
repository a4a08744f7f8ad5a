//! What CONFIG SET, SET-LOCAL and UNSET do.
//!
//! A change has two parts. The node that the client is connected to applies the node-local options,
//! and the leader logs the replicated ones. All values are validated before either part applies.

use std::collections::HashSet;

use holdfast_config::kind::Origin;
use holdfast_config::options::{self, Changes};
use holdfast_config::{Config, SetError, descriptors};
use holdfast_engine::CommandError;
use holdfast_engine::command::Routing;
use holdfast_engine::settings::{Change, Values};

use super::network::{self, addresses, bind_failed, reload_certificates};
use super::password::{self, PasswordChange};
use super::{announce, are_replicated, log, refresh};
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::listeners;
use crate::node::log_space;
use crate::node::settings::provisional;
use crate::raft_group::peer_options;
use crate::raft_group::role::Space;

/// An option's name and value.
pub(crate) type Pair<'a> = [&'a [u8]; 2];

/// Splits the arguments of CONFIG SET.
///
/// # Errors
/// The last name has no value.
pub(crate) const fn pairs<'a>(words: &'a [&'a [u8]]) -> Result<&'a [Pair<'a>], CommandError> {
    match words.as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(CommandError::Syntax),
    }
}

/// Whether this is the name of a replicated option.
fn is_replicated(core: &Core, name: &[u8]) -> bool {
    options::find(name).is_some_and(|(_, option)| {
        // A password enters the log only while the next leader would need it.
        let is_unused = options::PRIMARY_LOGIN.contains(&option.name) && !core.has_primary();
        option.is_replicated() && !is_unused
    })
}

/// Whether [`is_logged`] can hold for this option.
pub(crate) fn may_be_logged(name: &[u8]) -> bool {
    password::is_named(name)
        || options::find(name).is_some_and(|(_, option)| option.is_replicated())
}

/// Whether setting this option is a write, which only the leader can make.
pub(crate) fn is_logged(core: &Core, name: &[u8]) -> bool {
    password::is_named(name) && password::is_logged(core)
        || are_replicated(core) && is_replicated(core, name)
}

/// CONFIG SET.
///
/// # Errors
/// An option or a value is refused, or a replicated option cannot be logged. Nothing has changed.
pub(crate) fn set(
    core: &mut Core,
    session: &mut Session,
    pairs: &[Pair<'_>],
) -> Result<(), CommandError> {
    let changed = validate(core, session, pairs)?;
    let values = replicated_values(core, pairs, &changed);
    let password = password::change_for(core, pairs, &changed)?;
    let names = || pairs.iter().map(|[name, _]| *name);
    let is_for_all = applies_to_all_nodes(core, names())?;
    if is_for_all || password.is_some() {
        log_space::check_handler_write(core, pairs.iter().map(|[_, value]| value.len()).sum())?;
    }
    // The follower applies the node-local options of a forwarded command.
    if !(session.is_forwarded() && are_replicated(core)) {
        install(core, session, pairs, changed)?;
    } else if matches!(password, Some(PasswordChange::Rules(_))) {
        let own = pairs.iter().filter(|[name, _]| password::is_named(name));
        let own: Vec<_> = own.copied().collect();
        let changed = validate(core, session, &own)?;
        install(core, session, &own, changed)?;
    }
    if is_for_all {
        log_for_all_nodes(core, Change::Set(values));
    }
    if !are_replicated(core) && log_obstacle(core).is_none() {
        announce(core);
    }
    if let Some(change) = password {
        change.record(core)?;
    }
    users::refresh_users(core, Some(session));
    Ok(())
}

/// Applies the node-local options of a CONFIG SET whose other options the leader has accepted.
///
/// # Errors
/// An option or a value is refused.
pub(crate) fn set_local_part(
    core: &mut Core,
    session: &Session,
    pairs: &[Pair<'_>],
) -> Result<(), CommandError> {
    let changed = validate(core, session, pairs)?;
    let is_local = |[name, _]: &&Pair<'_>| password::is_named(name) || !is_logged(core, name);
    let local: Vec<_> = pairs.iter().filter(is_local).copied().collect();
    install(core, session, &local, changed)
}

/// CONFIG SET-LOCAL.
///
/// # Errors
/// An option or a value is refused. Nothing has changed.
pub(crate) fn set_local(
    core: &mut Core,
    session: &mut Session,
    pairs: &[Pair<'_>],
) -> Result<(), CommandError> {
    let changed = validate_local(core, session, pairs)?;
    install(core, session, pairs, changed)?;
    users::refresh_users(core, Some(session));
    Ok(())
}

/// CONFIG UNSET. A single node returns to its configured values.
///
/// # Errors
/// An option is not replicated, or the change cannot be logged. Nothing has changed.
pub(crate) fn unset(
    core: &mut Core,
    session: &Session,
    names: &[&[u8]],
) -> Result<(), CommandError> {
    let main_name = |name: &&[u8]| match options::find(name) {
        Some((_, option)) if option.is_replicated() => Ok(option.name.as_bytes().into()),
        Some(_) => Err(refused(name, "only replicated options can be unset")),
        None => Err(failed(name, SetError::Unknown)),
    };
    let main_names = names.iter().map(main_name).collect::<Result<_, _>>()?;
    let names = || names.iter().copied();
    check_may_set(core, session, names())?;
    if applies_to_all_nodes(core, names())? {
        log_for_all_nodes(core, Change::Unset(main_names));
        return Ok(());
    }
    let changes = provisional::prepare(core, session, names())?;
    for name in names() {
        core.settings.layers.keep_configured(name);
    }
    refresh(core, core.config.maxmemory);
    provisional::add(core, changes);
    Ok(())
}

/// Why this node cannot write to the Raft log, if it cannot.
pub(super) fn log_obstacle(core: &Core) -> Option<&'static str> {
    if core.group.is_loading() && core.group.hears_leader() {
        Some("this node is loading its data")
    } else if !core.group.is_leading() {
        Some("there is no quorum")
    } else if !core.group.has_space(Space::Ordinary) {
        Some("there is no disk space for the Raft log")
    } else {
        None
    }
}

/// Whether a change of these options is logged.
///
/// # Errors
/// It has to be, and cannot.
fn applies_to_all_nodes<'a>(
    core: &Core,
    mut names: impl Iterator<Item = &'a [u8]>,
) -> Result<bool, CommandError> {
    let name = names.find(|name| is_replicated(core, name));
    match (name.filter(|_| are_replicated(core)), log_obstacle(core)) {
        (None, _) => Ok(false),
        (Some(name), Some(obstacle)) => Err(refused(
            name,
            &format!("{obstacle}; use CONFIG SET-LOCAL on each node"),
        )),
        (Some(_), None) => Ok(true),
    }
}

/// On the leader, logs a change and ends the local values that would hide it.
pub(super) fn log_for_all_nodes(core: &mut Core, change: Change) {
    let layers = &mut core.settings.layers;
    match &change {
        Change::Set(values) => values.keys().for_each(|name| layers.remove_local(name)),
        Change::Unset(names) => names.iter().for_each(|name| layers.remove_local(name)),
        Change::Leader(_) => {}
    }
    log(core, change);
    announce(core);
}

/// The replicated options among `pairs`, in canonical form.
fn replicated_values(core: &Core, pairs: &[Pair<'_>], changed: &Config) -> Values {
    let pairs = pairs.iter().filter(|[name, _]| is_replicated(core, name));
    pairs
        .filter_map(|[name, _]| options::find(name))
        .map(|(index, option)| {
            (
                option.name.as_bytes().into(),
                changed.settings.at(index).text.clone(),
            )
        })
        .collect()
}

/// Like [`validate`], for CONFIG SET-LOCAL.
///
/// # Errors
/// An option or a value is refused.
fn validate_local(
    core: &Core,
    session: &Session,
    pairs: &[Pair<'_>],
) -> Result<Config, CommandError> {
    check_may_set(core, session, pairs.iter().map(|[name, _]| *name))?;
    password::check_local(core, pairs, "use CONFIG SET")?;
    match pairs
        .iter()
        .find(|[name, _]| password::is_named(name) && password::is_replicated(core))
    {
        Some([name, _]) => Err(refused(
            name,
            "the default user is in the Raft log; use CONFIG SET",
        )),
        None => validate(core, session, pairs),
    }
}

/// A rule such as `+@all -config|set` must not leave other ways to change options.
fn check_may_set<'a>(
    core: &Core,
    session: &Session,
    mut names: impl Iterator<Item = &'a [u8]>,
) -> Result<(), CommandError> {
    let set = core.execution.registry().named(b"config|set");
    if set.is_some_and(|set| session.user.may_run(set, &[b"config", b"set"])) {
        return Ok(());
    }
    Err(refused(
        names.next().unwrap_or_default(),
        "this user may not run CONFIG SET",
    ))
}

/// Returns a copy of the configuration with the new values.
///
/// # Errors
/// An option or a value is refused.
pub(crate) fn validate(
    core: &Core,
    session: &Session,
    pairs: &[Pair<'_>],
) -> Result<Config, CommandError> {
    check_names(&core.config, session, pairs)?;
    password::check_login(core, session, pairs)?;
    let mut changed = core.config.clone();
    for [name, value] in pairs {
        set_one(&mut changed, core.config.clients_max, name, value)
            .map_err(|error| failed(name, error))?;
    }
    Ok(changed)
}

/// Runs the checks that depend only on the option names, in Redis's order.
fn check_names(config: &Config, session: &Session, pairs: &[Pair<'_>]) -> Result<(), CommandError> {
    let mut seen = HashSet::new();
    for [name, _] in pairs {
        let (_, option) = options::find(name).ok_or_else(|| failed(name, SetError::Unknown))?;
        if option.changes == Changes::Protected && !config.protected_configs.allows(&session.stream)
        {
            return Err(failed(name, SetError::Protected));
        }
        if option.changes == Changes::AtStart {
            return Err(failed(name, SetError::Immutable));
        }
        // Compare names, not options: an option may appear under both its old and its new name.
        if !seen.insert(name.to_ascii_lowercase()) {
            return Err(refused(name, "duplicate parameter"));
        }
    }
    Ok(())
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

/// Tries what can fail in [`install`], without changing anything.
///
/// # Errors
/// The certificates cannot be loaded, or an address cannot be bound.
pub(crate) fn check_installable(
    core: &Core,
    session: &Session,
    pairs: &[Pair<'_>],
    changed: &Config,
) -> Result<(), CommandError> {
    reload_certificates(core, Some(session), pairs, changed)?;
    let addresses = addresses(core, Some(session), changed)?;
    listeners::check_rebind(changed, &core.config, &addresses)
        .map_err(|(option, error)| bind_failed(option, &error))
}

/// Gives this node the values that `changed` has for the options in `pairs`. Other replicated
/// options keep their values.
///
/// # Errors
/// The certificates cannot be loaded, or an address cannot be bound. Nothing has changed.
fn install(
    core: &mut Core,
    session: &Session,
    pairs: &[Pair<'_>],
    changed: Config,
) -> Result<(), CommandError> {
    let changes = provisional::prepare(core, session, pairs.iter().map(|[name, _]| *name))?;
    network::switch(core, Some(session), pairs, &changed)?;
    for [name, _] in pairs {
        core.settings.layers.keep_local(name, &changed);
    }
    password::on_install(core, pairs);
    replace_config(core, changed);
    provisional::add(core, changes);
    Ok(())
}

pub(super) fn replace_config(core: &mut Core, changed: Config) {
    let before = std::mem::replace(&mut core.config, changed);
    core.config.warn_of_unfollowed();
    if (before.port, before.tls.port) != (core.config.port, core.config.tls.port) {
        peer_options::warn_of_wrong_port(&core.config, core.group.raft().id());
    }
    refresh(core, before.maxmemory);
}

pub(super) fn refused(name: &[u8], reason: &str) -> CommandError {
    failed(name, SetError::Refused(reason.to_owned()))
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

/// Whether a command with the `LOCAL` flag must run on the leader, because it logs settings.
pub(crate) fn needs_leader(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    command.rules.routing != Routing::SetsLocalOptions
        && option_names(command, arguments).any(|name| is_logged(core, name))
        && (session.is_forwarded() || expects_leader(core))
}

/// The options that a command changes.
pub(crate) fn option_names<'a>(
    command: &Registered,
    arguments: &'a [&'a [u8]],
) -> impl Iterator<Item = &'a [u8]> {
    let (words, step) = match command.rules.routing {
        Routing::SetsOptions | Routing::SetsLocalOptions => (arguments, 2),
        Routing::UnsetsOptions => (arguments, 1),
        _ => (&[][..], 1),
    };
    words.iter().copied().skip(2).step_by(step)
}

pub(crate) fn expects_leader(core: &Core) -> bool {
    core.group.has_leader() || !core.config.cluster.is_empty() && !core.has_given_up_on_leader()
}
