//! The state of a source other than its keys. Scripts, libraries and indexes arrive among the items.
//! This file adds the rest, as far as the import's [`Route`] carries it, and then names whatever the
//! node does not have.

use std::path::Path;

use holdfast_engine::changes::{self, Rules};
use holdfast_engine::settings::{Change, parse_field};
use holdfast_engine::state::{Entries, Entry, Field, Kind, Route};
use holdfast_engine::users::{UserStore, split_field};
use holdfast_files::{Names, for_each_leading_field, locate};
use tracing::{info, warn};

use super::execute::failed;
use super::{ImportError, shards};
use crate::client::acl::permissions::Permissions;
use crate::client::acl::{DEFAULT_USER, notes};
use crate::migration::state::source::copy;
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::effects::completion;
use crate::node::settings;
use crate::node::settings::foreign_state;

/// Gives a new cluster the settings of its source, and those of `--import-setting`. They precede the
/// keys, because they decide how those are stored and whether any is evicted.
pub(super) fn restore_settings(core: &mut Core, source: &Entries) -> Result<(), ImportError> {
    for entry in source.iter() {
        restore_setting(core, entry);
    }
    for (name, value) in core.config.import_settings.clone() {
        foreign_state::record_setting(core, &name, &value);
    }
    completion::propagate(core);
    Ok(())
}

/// Removes the settings of a failed attempt, which may have had another source or other flags.
pub(super) fn remove_settings(core: &mut Core) {
    let stored = core.group.keyspace().settings.iter();
    let set = stored.filter(|(_, setting)| setting.value.is_some());
    let names = Vec::from_iter(set.map(|(name, _)| name.into()));
    if !names.is_empty() {
        settings::log(core, Change::Unset(names));
    }
}

/// The settings before the first key. The import itself reports a bad source.
pub(super) fn leading_settings(path: &Path, names: &Names) -> Entries {
    let located = || Some(locate(path, names).ok()?.data.files());
    let files = shards::dumps(path, None).ok().flatten().or_else(located);
    let mut fields = Vec::new();
    for file in files.iter().flatten() {
        for_each_leading_field(file, |name, value| {
            if Kind::of_field(name) == Some(Kind::Settings) {
                fields.extend(Field::parse(Kind::Settings, &value));
            }
        });
    }
    Entries::in_fields(&fields)
}

fn restore_setting(core: &mut Core, entry: &Entry) {
    let is_overridden = core.config.import_settings.contains_key(&entry.name[..]);
    if settings::are_replicated(core)
        && !is_overridden
        && foreign_state::record(core, entry).is_ok()
    {
        let setting = shown(entry);
        info!(setting, "restored a setting; --import-setting overrides it");
    }
}

/// Adds what follows the keys: so they get no entries in change streams, and a failed recovery
/// leaves no user behind.
///
/// # Errors
/// A recovery cannot hold an entry.
pub(super) fn finish(core: &mut Core, source: &Entries, route: Route) -> Result<(), ImportError> {
    if route == Route::Recovery {
        restore_users(core, source, route)?;
    }
    for entry in source.iter().filter(|it| it.kind.takes(route)) {
        let entry = match entry.kind {
            Kind::Users | Kind::UserDigests => continue,
            // A merged file has further settings after its first keys.
            Kind::Settings => {
                let stored = core.group.keyspace().settings.get(&entry.name);
                if stored.is_none_or(|it| it.value.is_none()) {
                    restore_setting(core, entry);
                }
                continue;
            }
            Kind::ChangeRules => with_own_stream(core, source, entry),
            _ => entry,
        };
        let name = format!("{}: {}", entry.kind.name(), entry.shown_name());
        match foreign_state::record(core, entry) {
            Err(error) if route == Route::Recovery => return Err(failed(&name)(error)),
            Err(error) => warn!(name, %error, "this group cannot hold a part of the source"),
            Ok(()) => {}
        }
    }
    if Kind::ChangeRules.takes(route) && source.of_kind(Kind::ChangeRules).next().is_some() {
        changes::mark_recovery(&mut core.group.engine());
    }
    name_left_behind(core, source);
    copy::note_import(core);
    Ok(())
}

/// Adds the users of the source, with the digests that keep an outdated configuration from applying.
pub(super) fn restore_users(
    core: &mut Core,
    source: &Entries,
    route: Route,
) -> Result<(), ImportError> {
    let backup = users_of(source);
    remove_revoked_users(core, &backup)?;
    if route == Route::Recovery {
        replace_revoked_password(core, &backup)?;
    }
    for entry in source
        .of_kind(Kind::Users)
        .chain(source.of_kind(Kind::UserDigests))
    {
        foreign_state::record(core, entry).map_err(failed("ACL SETUSER"))?;
    }
    keep_closed(core)?;
    users::sync_users(core);
    Ok(())
}

fn users_of(source: &Entries) -> UserStore {
    let mut backup = UserStore::default();
    let users = source.of_kind(Kind::Users);
    for (name, rules) in users.filter_map(|it| split_field(&it.value)) {
        backup.set(name, rules);
    }
    for digest in source.of_kind(Kind::UserDigests) {
        backup.note_seeded(&digest.value);
    }
    backup
}

/// Takes the source's `requirepass` in place of a configured one that the source had replaced.
fn replace_revoked_password(core: &mut Core, backup: &UserStore) -> Result<(), ImportError> {
    let shared = &core.clients.users().shared_password;
    match shared.successor_in(backup, &core.group.keyspace().users) {
        Some(rules) => users::record_user(core, DEFAULT_USER, rules).map_err(failed("ACL SETUSER")),
        None => Ok(()),
    }
}

/// Keeps the passwords that are in force for the default user, if the source is from a time without any.
fn keep_closed(core: &mut Core) -> Result<(), ImportError> {
    let in_force = core.clients.users().default_user().permissions();
    let stored = core.group.keyspace().users.rules(DEFAULT_USER);
    let restored = stored.and_then(|it| Permissions::parse(core.execution.registry(), it).ok());
    let Some(closed) = restored.and_then(|it| it.closed_like(&in_force)) else {
        return Ok(());
    };
    warn!("the source's default user has no password, so it keeps this node's");
    users::record_user(core, DEFAULT_USER, &closed.text()).map_err(failed("ACL SETUSER"))
}

/// Removes the users that the configuration has defined again, although the source had applied that
/// configuration and deleted them since.
fn remove_revoked_users(core: &mut Core, source: &UserStore) -> Result<(), ImportError> {
    let (stored, configured) = (
        &core.group.keyspace().users,
        &core.clients.users().edits.reading.users,
    );
    let is_revoked = |name: &Vec<u8>| {
        // Another node's configuration may have defined it.
        let rules = stored.rules(name).map(AsRef::as_ref);
        let mut all = notes::revocations(name, rules, None);
        all.extend(rules.map(|it| notes::definition(name, it)));
        all.extend(configured.notes_for(name).into_iter().flatten());
        all.iter().any(|it| notes::has(source, it))
    };
    let (revoked, kept): (Vec<_>, Vec<_>) = stored
        .iter()
        .map(|(name, _)| name.to_vec())
        .filter(|name| name != DEFAULT_USER && source.rules(name).is_none())
        .partition(is_revoked);
    for name in revoked {
        warn!(user = %name.escape_ascii(), "removed a configured user that neither the source nor a new definition on this node has");
        users::record_removal(core, &name).map_err(failed("ACL DELUSER"))?;
    }
    if source.seeded().next().is_some() {
        for name in kept {
            warn!(user = %name.escape_ascii(), "this user is not in the source, and can still log in");
        }
    }
    Ok(())
}

/// Each shard of the source had a stream for a rule. The rule continues the first that is here.
fn with_own_stream<'a>(core: &Core, source: &'a Entries, rule: &'a Entry) -> &'a Entry {
    let map = core.group.keyspace().slots.as_ref();
    let mut own = source
        .named(rule.kind, &rule.name)
        .iter()
        .filter_map(|entry| {
            let rules = Rules::decode(&entry.value)?;
            let slot = rules.slots().pop_first()?;
            map.is_none_or(|map| map.owns(slot))
                .then_some((entry, rules))
        });
    let first = own.next();
    for (_, rules) in own {
        for (_, key) in rules.streams() {
            warn!(key = %key.escape_ascii(), "this change stream of another shard gets no new entries; read it to its end");
        }
    }
    first.map_or(rule, |(entry, _)| entry)
}

/// Logs the entries of the source that this node lacks, or has with another meaning.
pub(super) fn name_left_behind(core: &Core, source: &Entries) {
    for kind in Kind::all().filter(|kind| source.of_kind(*kind).next().is_some()) {
        let own = Entries::in_fields(&Vec::from_iter(kind.fields(core.group.keyspace())));
        let missing = source.missing_from(&own).filter(|it| it.kind == kind);
        let names = Vec::from_iter(missing.map(shown)).join(", ");
        if !names.is_empty() {
            warn!(what = kind.name(), names, "left behind by the import");
        }
    }
}

/// The name of an entry, and the value of a setting.
fn shown(entry: &Entry) -> String {
    let setting = parse_field(&entry.value).filter(|_| entry.kind == Kind::Settings);
    match setting.and_then(|(_, setting)| setting.value) {
        Some(value) => format!("{} {}", entry.shown_name(), value.escape_ascii()),
        None => entry.shown_name(),
    }
}
