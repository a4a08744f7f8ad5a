//! The names of command categories in rules and in ACL CAT.

use holdfast_engine::command::Categories;

use crate::client::registry::{Registered, Registry};

/// The categories of Redis 8 for data types that Holdfast lacks. Rules may name them, so that ACL
/// files load, and are kept for the day when they have commands.
pub(crate) const EMPTY: [&str; 5] = ["array", "cuckoo", "topk", "cms", "tdigest"];

/// The categories that consist of all commands with a prefix.
pub(crate) const BY_PREFIX: [(&str, &str); 2] = [("bloom", "bf."), ("timeseries", "ts.")];

/// Finds a category by name, ignoring case.
pub(crate) fn named(name: &[u8]) -> Option<Categories> {
    let mut known = Categories::NAMES.iter();
    known
        .find(|(_, known)| name.eq_ignore_ascii_case(known.as_bytes()))
        .map(|&(category, _)| category)
}

/// Whether this is one of [`EMPTY`], ignoring case.
pub(crate) fn is_empty(name: &[u8]) -> bool {
    let mut known = EMPTY.iter();
    known.any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
}

/// The commands of one of [`BY_PREFIX`], ordered by name.
pub(crate) fn by_prefix<'r>(registry: &'r Registry, name: &[u8]) -> Option<Vec<&'r Registered>> {
    let mut known = BY_PREFIX.iter();
    let (_, prefix) = known.find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()))?;
    let commands = registry.iter();
    let mut commands: Vec<_> = commands
        .filter(|command| command.full_name.starts_with(prefix))
        .collect();
    commands.sort_unstable_by_key(|command| command.full_name);
    Some(commands)
}
