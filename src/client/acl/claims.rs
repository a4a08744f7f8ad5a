//! What a command line needs permission for besides its name and its key arguments: a command that
//! it implies, and the keys of a search index or of a change rule. Those are no key arguments
//! because they do not route the command.

use holdfast_engine::Keyspace;
use holdfast_engine::command::{Implied, KeyAccess, KeySpec, Reach};
use holdfast_engine::commands::ledger;
use holdfast_engine::commands::search::{self, Usage};

use super::selector::{Access, Selector};
use crate::client::registry::{Registered, Registry};

/// An access that a selector must grant.
#[derive(Debug)]
pub(super) struct Claim {
    /// The argument that a denial names.
    pub(super) at: usize,
    keys: Keys,
    access: Access,
}

#[derive(Debug)]
enum Keys {
    One(Vec<u8>),
    WithPrefix(Vec<u8>),
}

impl Claim {
    fn new(at: usize, keys: Keys, access: KeyAccess) -> Self {
        let access = Access::of(access);
        Self { at, keys, access }
    }

    pub(super) fn is_granted_by(&self, selector: &Selector) -> bool {
        match &self.keys {
            Keys::One(key) => selector.allows_key(key, self.access),
            Keys::WithPrefix(prefix) => selector.allows_prefix(prefix, self.access),
        }
    }
}

/// The claims of a command line, which need not be well-formed.
pub(super) fn of(keyspace: &Keyspace, command: &Registered, line: &[&[u8]]) -> Vec<Claim> {
    match command.rules.reach {
        Reach::Index => of_index(keyspace, line),
        Reach::ChangeStream => of_change_stream(keyspace, line, command.name_words),
        _ => Vec::new(),
    }
}

/// The other command whose work this line does.
pub(super) fn implied_command<'r>(
    registry: &'r Registry,
    command: &Registered,
    line: &[&[u8]],
) -> Option<&'r Registered> {
    let applies = |it: &Implied| *it != Implied::LedgerSet || ledger::needs_set_right(line);
    Some(named(registry, command.rules.implies.filter(applies)?))
}

pub(super) fn named(registry: &Registry, implied: Implied) -> &Registered {
    let command = registry.named(implied.name().as_bytes());
    command.expect("an implied command is in the table")
}

fn of_index(keyspace: &Keyspace, line: &[&[u8]]) -> Vec<Claim> {
    let Some((index, usage)) = search::usage(keyspace, line) else {
        return Vec::new();
    };
    let access = match usage {
        Usage::Deletes => KeySpec::TAKE.access,
        _ => KeySpec::READ.access,
    };
    let prefixes = index.prefixes().iter().cloned().map(Keys::WithPrefix);
    prefixes.map(|keys| Claim::new(1, keys, access)).collect()
}

fn of_change_stream(keyspace: &Keyspace, line: &[&[u8]], name_at: usize) -> Vec<Claim> {
    let Some(&name) = line.get(name_at) else {
        return Vec::new();
    };
    let writes = |keys| Claim::new(name_at, keys, KeySpec::CHANGE.access);
    let mut claims = vec![writes(Keys::One(name.to_vec()))];
    if let Some(map) = &keyspace.slots
        && map.ranges().iter().any(|range| range.owner != map.shard)
    {
        // A shard that does not own the name adds a hash tag to it.
        claims.push(writes(Keys::WithPrefix([name, b":{"].concat())));
    }
    // Every option has one value.
    for at in (name_at + 2..line.len()).step_by(2) {
        if line[at - 1].eq_ignore_ascii_case(b"prefix") {
            let keys = Keys::WithPrefix(line[at].to_vec());
            claims.push(Claim::new(at, keys, KeySpec::READ.access));
        }
    }
    claims
}
