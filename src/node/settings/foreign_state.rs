//! Logs state that comes from outside the group: from a file, or from the shard that adds this one.

use holdfast_engine::changes::{self, Rules};
use holdfast_engine::search::{self, Definition};
use holdfast_engine::settings::{Change, Values, parse_field};
use holdfast_engine::state::{Entry, Kind};
use holdfast_engine::{CommandError, users::split_field};

use crate::node::access::users;
use crate::node::core::Core;
use crate::node::effects::internal;
use crate::node::settings;

/// On the leader, adds an entry and logs that. A change rule or an index of its name stays, and
/// anything else of that name is replaced.
///
/// # Errors
/// This group cannot hold the entry.
pub(crate) fn record(core: &mut Core, entry: &Entry) -> Result<(), CommandError> {
    let value = &entry.value[..];
    let command: &[&[u8]] = match entry.kind {
        Kind::Scripts => &[b"SCRIPT", b"LOAD", value],
        Kind::Libraries => &[b"FUNCTION", b"LOAD", b"REPLACE", value],
        Kind::UserDigests => &[b"ACL", b"SEEDED", value],
        Kind::Users if let Some((name, rules)) = split_field(value) => {
            let shared = &core.clients.users().shared_password;
            if !shared.takes(&core.group.keyspace().users, name, rules) {
                return Ok(());
            }
            return users::record_user(core, name, rules);
        }
        Kind::Indexes if let Some(index) = Definition::decode(value) => {
            return record_index(core, &index);
        }
        Kind::ChangeRules if let Some(rules) = Rules::decode(value) => {
            return record_rules(core, &rules);
        }
        Kind::Settings if let Some((name, setting)) = parse_field(value) => {
            record_setting(core, name, &setting.value.unwrap_or_default());
            return Ok(());
        }
        _ => return Err(CommandError::Syntax),
    };
    internal::record(&mut core.group, command).map(drop)
}

fn record_index(core: &mut Core, index: &Definition) -> Result<(), CommandError> {
    let has_its_name = |it: &Definition| it.name() == index.name();
    if core.group.keyspace().index_definitions().any(has_its_name) {
        return Ok(());
    }
    let command = index.to_command();
    let words: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
    internal::execute(core, search::DATABASE, &words)
}

fn record_rules(core: &mut Core, added: &Rules) -> Result<(), CommandError> {
    let keyspace = core.group.keyspace();
    for rule in added.iter() {
        keyspace.database_named(rule.database.0.to_string().as_bytes())?;
    }
    let mut rules = keyspace.change_rules.clone();
    rules.extend(added);
    changes::replace(&mut core.group.engine(), &rules);
    Ok(())
}

/// On the leader of a cluster, gives an option a replicated value.
pub(crate) fn record_setting(core: &mut Core, name: &[u8], value: &[u8]) {
    settings::log(
        core,
        Change::Set(Values::from([(name.into(), value.into())])),
    );
}
