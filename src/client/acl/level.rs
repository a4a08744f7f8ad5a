//! The ACL rules that need format level 2. A node of level 1 turns a user off if one of its rules
//! names a command that it does not know.

/// The commands that release 0.1.0 does not have.
const NEWER_COMMANDS: [&str; 18] = [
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

/// The first of a user's stored rules that a node of format level 1 would not understand.
pub(crate) fn first_newer_rule(rules: &[u8]) -> Option<String> {
    let is_newer = |rule: &&str| {
        let name = rule.strip_prefix(['+', '-']).unwrap_or_default();
        // A rule may also name a command's first argument, as in `+once|key`.
        let command = name.split('|').next().unwrap_or_default();
        let is_named =
            |newer: &&str| newer.eq_ignore_ascii_case(name) || newer.eq_ignore_ascii_case(command);
        NEWER_COMMANDS.iter().any(is_named)
    };
    let rules = String::from_utf8_lossy(rules);
    let mut words = rules.split(' ').map(|word| word.trim_matches(['(', ')']));
    words.find(is_newer).map(str::to_owned)
}
