//! Which options `CONFIG REWRITE` saves. As in Redis, that includes those of the command line. The exceptions keep what the
//! file says, so that a rewrite neither reveals a secret nor lifts a guard. Options are named by their index in the table.

use std::collections::BTreeSet;

use crate::options::{self, Definition, Settings};

/// Options that act differently once they are set, even to their default.
const KEPT_IF_GIVEN: [&str; 5] = [
    "save",
    "tls-replication",
    "holdfast-replica-format",
    "holdfast-snapshot-log-bytes",
    "wal-segment-bytes",
];

/// Options that lift a guard for one start, or that belong to whoever starts the process. Only `CONFIG SET` gets them saved.
const FOR_ONE_START: [&str; 11] = [
    "cluster-secret-optional",
    "cluster-secret-previous",
    "enable-debug-command",
    "enable-module-command",
    "enable-protected-configs",
    "holdfast-accept-failover",
    "holdfast-clock-ahead-max",
    "holdfast-import-as-shard",
    "holdfast-import-skips-modules",
    "protected-mode",
    "supervised",
];

/// Guards, each with the values that lift it. Only `CONFIG SET` gets such a value saved in place of the file's.
const GUARDS: [(&str, &[&str]); 9] = [
    ("aclfile", &[""]),
    ("cluster-secret", &[""]),
    ("holdfast-backup-location", &[""]),
    ("http-tls", &["no"]),
    ("requirepass", &[""]),
    ("sentinel-requirepass", &[""]),
    ("tls-auth-clients", &["no", "optional"]),
    ("tls-cluster", &["no"]),
    ("tls-replication", &["no"]),
];

/// The options whose `running` values have to replace those in a `file`.
pub(super) fn to_save(running: &Settings, file: &Settings) -> BTreeSet<usize> {
    saved(running, file, |index, name| {
        let must_be_given = KEPT_IF_GIVEN.contains(&name) && running.given_text(name).is_some();
        running.at(index) != file.at(index) || must_be_given && file.given_text(name).is_none()
    })
}

/// The options that a `file` could set, and does not.
pub(super) fn to_add(running: &Settings, file: &Settings) -> BTreeSet<usize> {
    saved(running, file, |_, name| file.given_text(name).is_none())
}

fn saved(
    running: &Settings,
    file: &Settings,
    is_wanted: impl Fn(usize, &str) -> bool,
) -> BTreeSet<usize> {
    let wanted = options::all().enumerate().filter(|&(index, definition)| {
        is_wanted(index, definition.name)
            && !is_external(definition, running, index)
            && !would_lift_guard(definition.name, running, file, index)
    });
    wanted.map(|(index, _)| index).collect()
}

/// Whether the option is managed outside the file, which then keeps its lines. A secret stays so even if it was changed, or
/// copied to another option.
fn is_external(definition: &Definition, settings: &Settings, index: usize) -> bool {
    let value = Some(settings.at(index));
    if !definition.is_secret() {
        return settings.external(index) == value;
    }
    let mut secrets = options::all().enumerate().filter(|(_, it)| it.is_secret());
    settings.external(index).is_some()
        || secrets.any(|(other, _)| settings.external(other) == value)
}

fn would_lift_guard(name: &str, running: &Settings, file: &Settings, index: usize) -> bool {
    let value = &*running.at(index).text;
    if name == "replicaof" {
        // A member has its primary from the log. In the file, it would stand in for the backup after a loss of all disks.
        return !value.is_empty() && running.text("cluster").is_some_and(|it| !it.is_empty());
    }
    if name == "tls-replication" && running.given_text(name).is_none() {
        // Written out, its default turns TLS between nodes off.
        return true;
    }
    let is_lifted = |(guard, values): &(&str, &[&str])| {
        *guard == name && values.iter().any(|it| it.as_bytes() == value)
    };
    !running.is_changed(index)
        && (running.is_imported(index)
            || FOR_ONE_START.contains(&name)
            || GUARDS.iter().any(is_lifted) && file.given_text(name).is_some())
}

/// Checks that the new `file` gives every saved option its `running` value, and that none loses its secret because another one
/// has the same from outside the file.
pub(super) fn check_saved(running: &Settings, file: &Settings) -> Result<(), String> {
    let unsaved = to_save(running, file);
    for (index, (definition, value)) in running.iter().enumerate() {
        let name = definition.name;
        if unsaved.contains(&index) {
            return Err(format!("the file cannot hold the value of {name}"));
        }
        let is_copy = running.external(index).is_none() && is_external(definition, running, index);
        if is_copy && value != file.at(index) {
            return Err(format!(
                "{name} equals a secret from the environment or a secret file, which is never written here; set it with {name}-file and restart"
            ));
        }
    }
    Ok(())
}

/// Checks that the next start undoes no change by taking the option from outside the file again. A local option on the
/// command line does not count: as with Redis, a rewrite is how such a flag moves into the file.
pub(super) fn check_lasts(running: &Settings) -> Result<(), String> {
    let is_member = running.text("cluster").is_some_and(|it| !it.is_empty());
    for (index, (definition, value)) in running.iter().enumerate() {
        let (name, is_shared) = (definition.name, definition.is_replicated());
        let is_in_log = is_member && (is_shared || name == "requirepass");
        let argument = running
            .argument(index)
            .filter(|_| is_shared || definition.is_secret());
        let (start_value, source) = match running
            .external(index)
            .filter(|_| !running.is_derived(index))
        {
            None => (argument, "the command line"),
            external => (external, "the environment or its secret file"),
        };
        if !is_in_log && start_value.is_some_and(|it| it != value) {
            return Err(format!(
                "the file is unchanged, because the next start takes {name} from {source} again; change it there"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lists_name_options() {
        let guards = GUARDS.iter().map(|(name, _)| name);
        for name in KEPT_IF_GIVEN.iter().chain(&FOR_ONE_START).chain(guards) {
            let found = options::find(name.as_bytes());
            assert_eq!(found.map(|(_, it)| it.name), Some(*name));
        }
    }
}
