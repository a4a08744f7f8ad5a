//! The keys of a command line, found by the command's specifications: GETKEYS, GETKEYSANDFLAGS.

use std::ops::Range;

use holdfast_engine::CommandError;
use holdfast_engine::command::{Flags, KeyAccess, KeySpec};

use super::describe::words_of;
use crate::registry::{Found, Registered, Registry};

/// Keys in the order of the specifications, and what is done to them.
type Keys<'a> = Vec<(&'a [u8], Vec<&'static str>)>;

/// Finds the keys of a command line.
///
/// # Errors
/// It is no command, its number of arguments is wrong, or it has no keys.
pub(super) fn find<'a>(registry: &Registry, words: &[&'a [u8]]) -> Result<Keys<'a>, CommandError> {
    let Found::Command(command) = registry.find(words) else {
        return Err(CommandError::InvalidCommand);
    };
    if command.spec.keys.iter().all(|keys| keys.not_key) {
        return Err(CommandError::NoKeyArguments);
    }
    if !command.spec.arity.accepts(words.len()) {
        return Err(CommandError::InvalidCommandArity);
    }
    let found: Keys<'a> = accesses(command, words)
        .into_iter()
        .filter_map(|(at, access)| Some((*words.get(at)?, words_of(access))))
        .collect();
    let is_miscounted = |keys: &KeySpec| keys.is_counted() && keys.positions(words).is_empty();
    let lacks_keys = found.is_empty() || command.spec.keys.iter().any(is_miscounted);
    if lacks_keys && !command.has(Flags::NO_MANDATORY_KEYS) {
        return Err(CommandError::InvalidCommandArguments);
    }
    Ok(found)
}

/// The places of the keys of a command line, in the order of the specifications, and what is done to
/// each. Nothing is said of whether the line is well-formed.
pub(crate) fn accesses(command: &Registered, words: &[&[u8]]) -> Vec<(usize, KeyAccess)> {
    let mut found = Vec::new();
    if command.spec.name == "migrate" {
        return migrated(words).map(|at| (at, TAKES)).collect();
    }
    for keys in command.spec.keys.iter().filter(|keys| !keys.not_key) {
        let access = match by_arguments(command, words) {
            Some(access) if keys.variable_flags => access,
            _ => keys.access,
        };
        let positions = keys.positions(words).into_iter();
        found.extend(positions.map(|position| (position, access)));
    }
    if command.spec.name == "sort" {
        found.extend(sort_destination(words).map(|at| (at, OVERWRITES)));
    }
    found
}

const OVERWRITES: KeyAccess = KeySpec::OVERWRITE.access;
const UPDATES: KeyAccess = KeySpec::UPDATE.access;
const READS: KeyAccess = KeySpec::READ.access;
const TAKES: KeyAccess = KeySpec::TAKE.access;

/// Where MIGRATE names its keys: after KEYS if the usual place is empty. Words that belong to other options
/// are none.
fn migrated(words: &[&[u8]]) -> Range<usize> {
    const KEY: usize = 3;
    let mut at = 6;
    while let Some(word) = words.get(at) {
        match word.to_ascii_lowercase().as_slice() {
            b"keys" if words.get(KEY).is_some_and(|key| key.is_empty()) => {
                return at + 1..words.len();
            }
            b"keys" => return 0..0,
            b"auth" => at += 1,
            b"auth2" => at += 2,
            _ => {}
        }
        at += 1;
    }
    KEY..KEY + 1
}

/// Where SORT names what it stores into: the last STORE wins, and words that belong to other options
/// are none.
fn sort_destination(words: &[&[u8]]) -> Option<usize> {
    let mut destination = None;
    let mut at = 2;
    while let Some(word) = words.get(at) {
        match word.to_ascii_lowercase().as_slice() {
            b"limit" => at += 2,
            b"get" | b"by" => at += 1,
            b"store" => {
                at += 1;
                destination = words.get(at).map(|_| at).or(destination);
            }
            _ => {}
        }
        at += 1;
    }
    destination
}

/// What is done to the key of a command for which that depends on its arguments.
fn by_arguments(command: &Registered, words: &[&[u8]]) -> Option<KeyAccess> {
    let has = |wanted: &str| {
        let options = words.iter().skip(3);
        options
            .into_iter()
            .any(|word| word.eq_ignore_ascii_case(wanted.as_bytes()))
    };
    match command.spec.name {
        "set" if has("GET") => Some(UPDATES),
        "set" => Some(OVERWRITES),
        "bitfield" if only_reads_fields(words) => Some(READS),
        "bitfield" => Some(UPDATES),
        _ => None,
    }
}

/// Whether BITFIELD has nothing but GET. What is malformed counts as a write.
fn only_reads_fields(words: &[&[u8]]) -> bool {
    let mut at = 2;
    while let Some(word) = words.get(at) {
        let follow = words.len() - at - 1;
        at += match word.to_ascii_lowercase().as_slice() {
            b"get" if follow >= 2 => 3,
            b"overflow" if follow >= 1 => 2,
            _ => return false,
        };
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(line: &str) -> Result<Vec<String>, CommandError> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let found = find(&Registry::new(), &words)?;
        let shown = found.into_iter().map(|(key, flags)| {
            let key = String::from_utf8_lossy(key).into_owned();
            format!("{key} {}", flags.join(" "))
        });
        Ok(shown.collect())
    }

    #[test]
    fn keys_are_found_with_what_is_done_to_them() {
        for (line, want) in [
            ("set a b", &["a OW update"][..]),
            ("SET a b GET", &["a RW access update"]),
            ("mset a 1 b 2", &["a OW update", "b OW update"]),
            (
                "sort a by store limit 0 1 store b store c",
                &["a RO access", "c OW update"],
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
