//! Finds the keys of a command line from the command's key specifications, for ACL checks,
//! client-side caching and COMMAND GETKEYS.

use holdfast_engine::CommandError;
use holdfast_engine::command::{Channels, Flags, KeyAccess, KeySpec, Reach};
use holdfast_engine::commands::generic::slots;

use crate::client::registry::{Found, Registered, Registry};

/// Keys in the order of the specifications, each with its access flags.
type Keys<'a> = Vec<(&'a [u8], Vec<&'static str>)>;

/// Finds the keys of a command line.
///
/// # Errors
/// The command is unknown, has the wrong number of arguments, or has no keys.
pub(crate) fn find<'a>(
    registry: &Registry,
    arguments: &[&'a [u8]],
) -> Result<Keys<'a>, CommandError> {
    let Found::Command(command) = registry.find(arguments) else {
        return Err(CommandError::InvalidCommand);
    };
    if command.spec.keys.iter().all(|keys| keys.not_key) && accesses(command, arguments).is_empty()
    {
        return Err(CommandError::NoKeyArguments);
    }
    if !command.spec.arity.accepts(arguments.len()) {
        return Err(CommandError::InvalidCommandArity);
    }
    let found: Keys<'a> = accesses(command, arguments)
        .into_iter()
        .filter_map(|(at, access)| Some((*arguments.get(at)?, access_flags(access))))
        .collect();
    let is_miscounted = |keys: &KeySpec| keys.is_counted() && keys.positions(arguments).is_empty();
    let lacks_keys = found.is_empty() || command.spec.keys.iter().any(is_miscounted);
    if lacks_keys && !command.has(Flags::NO_MANDATORY_KEYS) {
        return Err(CommandError::InvalidCommandArguments);
    }
    Ok(found)
}

/// The position of each key in a command line, with its access. The line need not be well-formed.
pub(crate) fn accesses(command: &Registered, arguments: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    command.spec.key_accesses(arguments)
}

/// The slot of a command line that works on a whole slot instead of on named keys.
pub(crate) fn whole_slot(command: &Registered, arguments: &[&[u8]]) -> Option<u16> {
    let first = arguments.get(command.name_words)?;
    match command.rules.reach {
        Reach::CursorSlot => slots::cursor_slot(first),
        Reach::Slot => slots::parse_slot(first),
        _ => None,
    }
}

/// The shard channels that a command line publishes or subscribes to.
pub(crate) fn shard_channels<'a>(command: &Registered, line: &'a [&'a [u8]]) -> &'a [&'a [u8]] {
    match command.rules.has_channels(Channels::Shard) {
        true => &line[command.rules.channel_positions(line.len())],
        false => &[],
    }
}

/// The flags that COMMAND GETKEYSANDFLAGS prints for an access.
pub(crate) fn access_flags(access: KeyAccess) -> Vec<&'static str> {
    let mut flags = vec![access.mode];
    flags.extend(access.access.then_some("access"));
    flags.extend(access.change.iter().flat_map(|words| words.split(' ')));
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(line: &str) -> Result<Vec<String>, CommandError> {
        let arguments: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let found = find(&Registry::new(), &arguments)?;
        let shown = found.into_iter().map(|(key, flags)| {
            let key = String::from_utf8_lossy(key).into_owned();
            format!("{key} {}", flags.join(" "))
        });
        Ok(shown.collect())
    }

    /// The engine checks its handlers against key extraction. The server's handlers are listed
    /// here, each with the reason why extraction is exact.
    #[test]
    fn every_server_command_with_keys_is_accounted_for() {
        let mut accounted = vec![
            // Each command of a script goes through the ACL check by itself.
            "eval",
            "eval_ro",
            "evalsha",
            "evalsha_ro",
            "fcall",
            "fcall_ro",
            // Its own test compares extraction with its option parser.
            "migrate",
            // The wrapped command goes through the ACL check by itself.
            "once",
            "assert",
            // Its key is never used.
            "atomic",
            // The keys are at fixed positions.
            "memory|usage",
            "watch",
        ];
        let registry = Registry::new();
        let all = registry.iter();
        let all = all.flat_map(|command| std::iter::once(command).chain(&command.subcommands));
        let mut with_keys: Vec<&str> = all
            .filter(|command| !matches!(command.run, crate::client::registry::Run::Engine(_)))
            .filter(|command| command.spec.keys.iter().any(|keys| !keys.not_key))
            .map(|command| command.full_name)
            .collect();
        with_keys.sort_unstable();
        accounted.sort_unstable();
        assert_eq!(with_keys, accounted);
    }

    #[test]
    fn keys_are_found_with_their_access_flags() {
        for (line, want) in [
            ("set a b", &["a OW update"][..]),
            ("SET a b GET", &["a RW access update"]),
            ("mset a 1 b 2", &["a OW update", "b OW update"]),
            (
                "sort a by store limit 0 1 store b store c",
                &["a RO access", "c OW update"],
            ),
            (
                "georadius a 1 1 1 km store b store c",
                &["a RO access", "b OW update", "c OW update"],
            ),
            (
                "georadiusbymember store store 1 km storedist store store b",
                &["store RO access", "b OW update", "store OW update"],
            ),
            (
                "xreadgroup count 1 group streams streams streams a b > >",
                &["a RO access", "b RO access"],
            ),
            (
                "xread streams streams count 0 0",
                &["streams RO access", "count RO access"],
            ),
            (
                "ts.createrule a b aggregation avg 1",
                &["a RW access update", "b RW update"],
            ),
            ("sort a get store", &["a RO access"]),
            ("migrate h 1 a 0 5 copy", &["a RW access delete"]),
            (
                "migrate h 1  0 5 auth keys keys a b",
                &["a RW access delete", "b RW access delete"],
            ),
            ("bitfield a get u8 0 overflow sat", &["a RO access"]),
            ("bitfield a get u8 0 set u8 0 1", &["a RW access update"]),
            (
                "bitop and a b c",
                &["a OW update", "b RO access", "c RO access"],
            ),
        ] {
            let want: Vec<String> = want.iter().map(|&key| key.to_owned()).collect();
            assert_eq!(keys(line), Ok(want), "{line}");
        }
        assert_eq!(keys("ping a"), Err(CommandError::NoKeyArguments));
        assert_eq!(keys("get"), Err(CommandError::InvalidCommandArity));
        for line in ["migrate h 1 a 0 5 keys b", "zunionstore a 5 b"] {
            assert_eq!(keys(line), Err(CommandError::InvalidCommandArguments));
        }
        assert_eq!(keys("nosuch a"), Err(CommandError::InvalidCommand));
    }
}
