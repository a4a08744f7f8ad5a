//! The rules of Redis Cluster: one slot per command, database 0 only, and keys only at the leader of
//! their shard. Strict mode refuses what breaks them, and open mode counts it.
//!
//! The leader checks forwarded commands again, because their follower may not know the mode yet.

use holdfast_engine::command::{Databases, Flags, Reach, Routing};
use holdfast_engine::error::ClusterError;
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::number;

use super::members::Member;
use crate::client::calls::{Call, Queued};
use crate::client::keys;
use crate::client::registry::{Found, Registered, Registry, Run};
use crate::client::session::{Reads, Session};
use crate::node::core::Core;
use crate::node::exec::{blocking, inspect};

/// The slot that everything checked so far belongs to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Placement {
    slot: Option<u16>,
    /// Whether it includes a key. Shard channels have a slot too, but every node serves them.
    has_keys: bool,
}

impl Placement {
    /// The placement of a script's declared keys.
    pub(crate) fn of_script(registry: &Registry, line: &[&[u8]]) -> Self {
        let mut placement = Self::default();
        // Dispatch has refused or counted declared keys in several slots.
        if let Found::Command(command) = registry.find(line) {
            placement.add_command(command, line).unwrap_or_default();
        }
        placement
    }

    fn add_command(&mut self, command: &Registered, line: &[&[u8]]) -> Result<(), ClusterError> {
        let keys = keys::accesses(command, line).into_iter();
        for key in keys.filter_map(|(at, _)| line.get(at)) {
            self.has_keys = true;
            self.add_slot(hash_slot(key))?;
        }
        if let Some(slot) = keys::whole_slot(command, line) {
            self.has_keys = true;
            self.add_slot(slot)?;
        }
        for channel in keys::shard_channels(command, line) {
            self.add_slot(hash_slot(channel))?;
        }
        check_options(command, line)
    }

    fn add_slot(&mut self, slot: u16) -> Result<(), ClusterError> {
        if *self.slot.get_or_insert(slot) != slot {
            return Err(ClusterError::CrossSlot);
        }
        Ok(())
    }
}

/// Whether this is a command with one key that this leader serves, so that [`check`] would pass.
#[inline]
pub(crate) fn is_plainly_local(
    core: &Core,
    session: &Session,
    command: &Registered,
    line: &[&[u8]],
) -> bool {
    let owns = |key: &[u8]| {
        let map = core.group.keyspace().slots.as_ref();
        map.is_none_or(|map| map.owns_key(key))
    };
    command.has_one_key
        && session.transaction.is_none()
        && session.database == DatabaseIndex(0)
        && core.group.is_leading()
        && !super::is_fenced(core)
        && !core.features.shards.moves.is_pausing()
        && matches!(line, [_, key, ..] if owns(key))
}

/// Checks an admitted command line of a client. For EXEC, that is the whole transaction.
///
/// # Errors
/// What strict mode answers instead of running it.
pub(crate) fn check(core: &Core, session: &Session, call: &Call<'_>) -> Result<(), ClusterError> {
    let (command, line) = (call.command, call.arguments);
    let mut placement = Placement::default();
    match &session.transaction {
        Some(transaction) if command.has(Flags::RUNS_TRANSACTION) => {
            if transaction.is_broken {
                return Ok(());
            }
            placement.add_command(command, line)?;
            for queued in &transaction.commands {
                placement.add_command(queued.command(), &queued.arguments())?;
            }
        }
        // The follower has answered these already. Refusing its SELECT would also run the commands
        // behind it on the wrong database.
        Some(_) if session.is_forwarded() => return Ok(()),
        None if session.is_forwarded() && command.has(Flags::SETS_UP_SESSION) => return Ok(()),
        _ => {
            placement.add_command(command, line)?;
            if let Some(wrapped) = call.wrapped() {
                placement.add_command(wrapped.command, wrapped.arguments)?;
            }
        }
    }
    let uses_database = |command: &Registered, _: &[&[u8]]| {
        matches!(command.run, Run::Engine(_)) || command.has(Flags::RUNS_SCRIPT)
    };
    if session.database != DatabaseIndex(0)
        && (placement.has_keys || inspect::any_about_to_run(session, call, uses_database))
    {
        return Err(ClusterError::OtherDatabase);
    }
    match placement.slot {
        Some(slot) if is_foreign(core, slot) => Err(super::redirect(core, &session.stream, slot)),
        Some(_) if is_fenced_leader(core) => Err(ClusterError::Fenced),
        Some(slot) if placement.has_keys => check_node(core, session, command, line, slot),
        _ => Ok(()),
    }
}

/// Unblocks the commands that strict mode would have refused. A woken command is not checked again, and
/// one with keys in two slots could write to a slot that has moved away.
pub(crate) fn refuse_blocked(core: &mut Core) {
    for id in core.clients.sessions().ids() {
        let refusal = core.clients.sessions().get(id).and_then(|session| {
            let blocked = session.blocked.as_ref().filter(|it| !it.keys.is_empty())?;
            let line: Vec<&[u8]> = blocked.command.iter().map(AsRef::as_ref).collect();
            let call = Call::resolve(core.execution.registry(), &line)?;
            check(core, session, &call).err()
        });
        // A move redirects its own clients, once the target serves them.
        if let Some(error) = refusal.filter(|it| !matches!(it, ClusterError::Moved { .. })) {
            blocking::unblock_with_error(core, id, &error.to_string());
        }
    }
}

fn is_foreign(core: &Core, slot: u16) -> bool {
    let map = core.group.keyspace().slots.as_ref();
    map.is_some_and(|map| !map.owns(slot))
}

fn is_fenced_leader(core: &Core) -> bool {
    super::is_fenced(core) && core.group.is_leading()
}

/// Checks that this node serves a command with keys in `slot`. Without a leader the command waits
/// for one as usual, and is checked again then.
fn check_node(
    core: &Core,
    session: &Session,
    command: &Registered,
    line: &[&[u8]],
    slot: u16,
) -> Result<(), ClusterError> {
    // A command that was accepted before a failover follows the leader.
    if core.group.is_leading()
        || session.is_forwarded()
        || session.requests.is_retrying()
        || command.has(Flags::RUNS_TRANSACTION)
        || session.reads == Reads::Leader && has_begun_transaction(session)
    {
        return Ok(());
    }
    let Some((id, node)) = core.group.live_leader() else {
        return Ok(());
    };
    if session.reads != Reads::Leader
        && !command.has(Flags::WRAPS_COMMAND)
        && !inspect::may_write(core, command, line)
        && !super::claims::are_unverified(core)
    {
        return Ok(());
    }
    // Without an address to send the client to, the command is forwarded.
    let moved = Member::new(core, &session.stream, *id, node).moved(core, slot);
    moved.map_or(Ok(()), Err)
}

/// Whether this node has accepted a WATCH, or queued a command with keys. The rest of that
/// transaction follows the leader too, since libraries cannot move a part of one to another node.
fn has_begun_transaction(session: &Session) -> bool {
    let has_keys = |queued: &Queued| {
        let mut placement = Placement::default();
        let added = placement.add_command(queued.command(), &queued.arguments());
        added.is_err() || placement.has_keys
    };
    let transaction = session.transaction.as_ref();
    session.watches() || transaction.is_some_and(|it| it.commands.iter().any(has_keys))
}

/// Checks a command that a script calls. `script` is the placement of the script's keys so far, or
/// `None` if its flags let it use several slots.
///
/// # Errors
/// What strict mode answers instead of running it.
pub(crate) fn check_in_script(
    core: &Core,
    script: Option<&mut Placement>,
    command: &Registered,
    line: &[&[u8]],
) -> Result<(), ClusterError> {
    let mut own = Placement::default();
    own.add_command(command, line)
        .map_err(|error| match error {
            ClusterError::CrossSlot => ClusterError::ScriptCommandCrossSlot(command.full_name),
            other => other,
        })?;
    match (script, own.slot) {
        (_, Some(slot)) if is_foreign(core, slot) => Err(ClusterError::ScriptForeignKey),
        (_, Some(_)) if is_fenced_leader(core) => Err(ClusterError::Fenced),
        (Some(script), Some(slot)) => script
            .add_slot(slot)
            .map_err(|_| ClusterError::ScriptCrossSlot),
        _ => Ok(()),
    }
}

/// In strict mode, returns a failed check. In open mode, counts it and lets the command run.
pub(crate) fn enforce(
    core: &mut Core,
    checked: Result<(), ClusterError>,
) -> Result<(), ClusterError> {
    match checked {
        Err(error) if !super::is_strict(core) => {
            count(core, &error);
            Ok(())
        }
        checked => checked,
    }
}

/// Counts a command that strict mode would have refused.
pub(crate) const fn count(core: &mut Core, error: &ClusterError) {
    let counts = &mut core.stats.strict_violations;
    match error {
        ClusterError::Moved { .. } => counts.redirects += 1,
        ClusterError::NotAllowed(_)
        | ClusterError::OtherDatabase
        | ClusterError::ScriptNoCluster => {
            counts.other += 1;
        }
        _ => counts.cross_slot += 1,
    }
}

/// Checks the commands that can leave their slot or database 0 without naming a key there.
fn check_options(command: &Registered, line: &[&[u8]]) -> Result<(), ClusterError> {
    let rules = command.rules;
    let names_other_database = || {
        let mut named = rules.database_positions(line);
        named.any(|at| number::parse_i64(line[at]).is_some_and(|index| index != 0))
    };
    let refused = match (rules.databases, line) {
        (_, [_, key, options @ ..]) if rules.reach == Reach::Patterns => {
            return check_sort(hash_slot(key), options);
        }
        (Some(Databases::Selects), _) if names_other_database() => "SELECT",
        (Some(Databases::Copies), _) if names_other_database() => "Copying to another database",
        (Some(Databases::Moves), _) => "MOVE",
        (Some(Databases::Swaps), _) => "SWAPDB",
        // The source may have other databases.
        (_, [_, _, port])
            if rules.routing == Routing::SetsPrimary && !port.eq_ignore_ascii_case(b"one") =>
        {
            "REPLICAOF"
        }
        _ => return Ok(()),
    };
    Err(ClusterError::NotAllowed(refused))
}

/// Checks that the patterns of SORT form only keys in `slot`.
fn check_sort(slot: u16, options: &[&[u8]]) -> Result<(), ClusterError> {
    let mut words = options.iter().copied();
    while let Some(word) = words.next() {
        let option = match word.to_ascii_lowercase().as_slice() {
            b"by" => "BY",
            b"get" => "GET",
            b"store" => "STORE",
            _ => continue,
        };
        let value = words.next();
        let pattern = value.filter(|value| match option {
            "BY" => value.contains(&b'*'),
            "GET" => *value != b"#",
            _ => false,
        });
        if pattern.is_some_and(|pattern| pattern_slot(pattern) != Some(slot)) {
            return Err(ClusterError::SortPattern(option));
        }
    }
    Ok(())
}

/// The slot of all keys that a pattern can form: it needs a whole hash tag before its `*`.
fn pattern_slot(pattern: &[u8]) -> Option<u16> {
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
        return Some(hash_slot(pattern));
    };
    let fixed = pattern.get(..star)?;
    let mut tag = fixed.iter().skip_while(|byte| **byte != b'{').skip(1);
    let tag_len = tag.position(|byte| *byte == b'}')?;
    (tag_len > 0).then(|| hash_slot(fixed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_has_a_slot_only_if_the_element_cannot_change_it() {
        for (pattern, like) in [
            ("{a}*", Some("a")),
            ("x{a}:*->{b}", Some("a")),
            ("plain", Some("plain")),
            ("*{a}", None),
            ("{a*}", None),
            ("{}{a}*", None),
            ("a}*", None),
        ] {
            let want = like.map(|key| hash_slot(key.as_bytes()));
            assert_eq!(pattern_slot(pattern.as_bytes()), want, "{pattern}");
        }
    }
}
