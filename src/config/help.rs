//! What `--help` prints: the table of options with its own words.

use std::fmt::Write;

use super::options::{self, Changes, Definition, Meaning};

const USAGE: &str = "\
holdfast: a Redis-protocol database that syncs every write before it answers

    holdfast [file] [--option value ...] [-]
    holdfast --version | --help

    file    a configuration file with the syntax of redis.conf; - for standard input
    --import PATH
            once, for a node alone with an empty directory: take in the data of a Redis or Valkey
            server from an RDB file, an append-only file, or a data directory
    --export PATH [--target 7.0|7.4|8|stack]
            once, without serving: write the data of the data directory, which must be one of a node
            alone, as an RDB file (if PATH ends in .rdb) or an append-only directory that this
            version of Redis loads, say what it would lose, and end
    --rejoin
            for this start only, in a cluster whose other nodes are well: put the data directory's
            content aside and begin afresh; RAFT REPLACE then gives the node its place back;
            ignored if the last start had it, too
    --force-new-cluster
            for this start only, when the majority of the nodes is lost for good: this node alone
            becomes a new cluster, with the data that it has; what only others had is lost;
            ignored if the start before had it, too
    --accept-data-loss
            for this start only, of a node alone that refuses its damaged log: go on without what is
            behind the damage, or without the log if that is all, from the newest whole snapshot;
            what is given up is kept beside as *.lost
    --rename-command NAME NEW
            clients and scripts of this node know the command as NEW only, or not at all if that is empty

Options, with their defaults. Each can stand in the file or on the command line; all but those with
a * can be changed by CONFIG SET. Memory takes the units k, kb, m, mb, g and gb.
";

/// The whole text.
pub(super) fn text() -> String {
    let mut text = USAGE.to_owned();
    text.push('\n');
    let is_used = |definition: &&Definition| matches!(definition.meaning, Meaning::Applied(_));
    for definition in shown().filter(is_used) {
        write_option(&mut text, definition);
    }
    text.push_str(
        "\nOptions of redis.conf that are accepted, with a warning, and change nothing here, and why:\n\n",
    );
    for definition in shown().filter(|definition| !is_used(definition)) {
        write_option(&mut text, definition);
    }
    text
}

fn shown() -> impl Iterator<Item = &'static Definition> {
    options::all().filter(|definition| !definition.is_hidden)
}

fn write_option(text: &mut String, definition: &Definition) {
    let mark = match definition.changes {
        Changes::AtRunTime => "",
        Changes::AtStart | Changes::AtStartUnlikeRedis | Changes::Protected => " *",
    };
    let default = definition.default_value().string();
    let shown = if default.is_empty() { "\"\"" } else { &default };
    let name = definition.names().collect::<Vec<_>>().join(", --");
    // Writing to a string cannot fail.
    let _ = writeln!(
        text,
        "    --{name} {shown}{mark}\n            {}",
        definition.summary
    );
}
