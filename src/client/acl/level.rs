//! The format level that an ACL rule needs. A node turns a user off if it cannot parse one of its
//! rules, so a rule may be stored only once every member knows what it names.

use holdfast_engine::level::FormatLevel;

use super::categories;
use super::permissions::Permissions;
use crate::client::registry::Registry;

/// The commands and categories that each level added, newest first. A container stands for its
/// subcommands too, and a name that ends in a dot for every command with that prefix.
const ADDED: [(FormatLevel, &[&str]); 5] = [
    (FormatLevel::SIX, SIX),
    (FormatLevel::FIVE, FIVE),
    (FormatLevel::FOUR, FOUR),
    (FormatLevel::THREE, THREE),
    (FormatLevel::TWO, TWO),
];

const TWO: &[&str] = &[
    "cluster|cancelslotmigrations",
    "cluster|getslotmigrations",
    "cluster|migrateslots",
    "cluster|migration",
    "cluster|slot-stats",
    "config|set-local",
    "config|unset",
    "holdfast|history",
    "once",
    "raft|upgrade",
    "sentinel|failover",
    "sentinel|flushconfig",
    "sentinel|monitor",
    "sentinel|pending-scripts",
    "sentinel|remove",
    "sentinel|reset",
    "sentinel|set",
    "shard",
];

const THREE: &[&str] = &[
    "@bloom",
    "@json",
    "@search",
    "@timeseries",
    "client|capa",
    "client|import-source",
    "clusterscan",
    "cluster|flushslot",
    "commandlog",
    "delex",
    "delifeq",
    "digest",
    "hotkeys",
    "increx",
    "json.",
    "msetex",
    "script|show",
    "xackdel",
    "xcfgset",
    "xdelex",
    "xidmprecord",
    "xnack",
];

const FOUR: &[&str] = &["assert", "atomic", "changes", "ft."];

const FIVE: &[&str] = &[
    "ft.aggregate",
    "ft.alter",
    "ft.tagvals",
    "hincrbydecimal",
    "incrbydecimal",
    "raft|script",
];

const SIX: &[&str] = &["holdfast|restore", "raft|session"];

/// A user's rules as they are stored at `level`: unchanged if every member can parse them, and
/// otherwise with the same meaning in older words, as far as there are any.
pub(crate) fn stored_form(registry: &Registry, rules: &[u8], level: FormatLevel) -> Vec<u8> {
    match first_newer_rule(rules, level) {
        Some(_) => in_older_words(registry, rules, level),
        None => rules.to_vec(),
    }
}

/// A user's stored rules as shards compare them. The same ACL SETUSER gives the same text here,
/// whichever release and format level stored it.
pub(crate) fn compared_form(registry: &Registry, rules: &[u8]) -> Vec<u8> {
    // Each slot move compares all users, so only those that may change are parsed.
    let text = String::from_utf8_lossy(rules);
    let names = categories::BY_PREFIX.map(|(name, _)| name);
    let mut signs = names.into_iter().chain(["+@all +", "-@all -"]);
    if signs.any(|sign| text.contains(sign)) {
        in_older_words(registry, rules, FormatLevel::ONE)
    } else {
        rules.to_vec()
    }
}

fn in_older_words(registry: &Registry, rules: &[u8], level: FormatLevel) -> Vec<u8> {
    let Ok(mut permissions) = Permissions::parse(registry, rules) else {
        return rules.to_vec();
    };
    for selector in permissions.all_selectors_mut() {
        if level < FormatLevel::THREE {
            selector.expand_prefix_categories(registry);
        }
        selector.drop_redundant_rules();
    }
    permissions.text()
}

/// The first of a user's stored rules that needs a level above `level`, with the level that it
/// needs.
pub(crate) fn first_newer_rule(rules: &[u8], level: FormatLevel) -> Option<(String, FormatLevel)> {
    let rules = String::from_utf8_lossy(rules);
    let words = rules.split(' ').map(|word| word.trim_matches(['(', ')']));
    let mut levels = words.map(|rule| (rule, level_of(&rule.to_ascii_lowercase())));
    let (rule, needed) = levels.find(|(_, needed)| *needed > level)?;
    Some((rule.to_owned(), needed))
}

fn level_of(rule: &str) -> FormatLevel {
    let name = rule.strip_prefix(['+', '-']).unwrap_or_default();
    let category = name.strip_prefix('@').unwrap_or_default();
    if rule == "resetdbs" || rule.starts_with("db=") || categories::is_empty(category.as_bytes()) {
        return FormatLevel::THREE;
    }
    // A rule may also name a command's first argument, as in `+once|key`.
    let command = name.split('|').next().unwrap_or_default();
    let is_named = |added: &&str| {
        *added == name || *added == command || added.ends_with('.') && name.starts_with(added)
    };
    let added = ADDED.iter().find(|(_, names)| names.iter().any(is_named));
    added.map_or(FormatLevel::ONE, |(level, _)| *level)
}
