//! The texts of `-h` and `--help`. The second is the usage, then the options by task.

mod tasks;

use super::options::{self, Changes, Definition, Meaning};

/// Descriptions are wrapped to this width.
const WIDTH: usize = 100;
/// The indentation of descriptions.
pub(super) const INDENT: &str = "            ";

/// The text of `-h`. It fits a terminal of 80 by 24.
pub(super) const SUMMARY: &str = "\
holdfast: a Redis-compatible database that fsyncs every write before it replies

Usage: holdfast [FILE] [--option value ...]

Examples:
    holdfast                                 Serve ./data on 127.0.0.1:6379
    holdfast holdfast.conf --port 7000       Read a file, and override an option
    holdfast holdfast.conf --check-config    Validate it without starting
    holdfast --dir new --import dump.rdb     Start with the data of Redis
    holdfast --generate config               Print a commented sample file
    holdfast --cluster '1=a:6379 2=b:6379 3=c:6379' \\
        --cluster-secret-file key            Run one of three; then RAFT INIT

Common options, also as lines of FILE or variables such as HOLDFAST_DIR:
    --dir PATH                 Data directory, which must exist
    --bind ADDRESS ...         Addresses to listen on
    --requirepass-file PATH    File with the clients' password
    --maxmemory SIZE           Memory limit, such as 4gb
    --http-port PORT           Health checks, metrics and the status page
    --logfile PATH             Server log, in place of standard error

--help lists all options and the recovery flags. --version prints the version.
";

/// The part before the options. The manual page and the completion scripts are made from it too.
pub(super) const USAGE: &str = "\
holdfast: a Redis-compatible database that fsyncs every write on a quorum before it replies

Usage:
    holdfast [FILE] [--option value ...] [-]
    holdfast --version | --help | -h

FILE is a configuration file in the redis.conf syntax; - reads one from standard input.
Options on the command line override the file. --include PATH reads a further file at its position.
-h prints a summary with examples.

Checking a configuration:
    --check-config
            Validate the options, the users, the certificates and the other files that they name,
            and exit with status 0 or 1. It writes no file and opens no port, so it works beside a
            running node. Give it the user, environment and working directory of the service.
            After the verdict it lists what the node lacks for production.

Environment and secrets:
    HOLDFAST_<OPTION>
            Sets an option, such as HOLDFAST_MAXMEMORY_POLICY, or HOLDFAST_LEADER_WAIT_MS for
            holdfast-leader-wait-ms. It overrides the file, and the command line overrides it.
    HOLDFAST_<OPTION>_FILE, --<option>-file PATH
            Reads a password or a cluster secret from a file, as in --requirepass-file.

A new database:
    --init
            Create a new, empty cluster if all listed nodes are empty, as RAFT INIT does. For
            throwaway clusters, because it does so again after the loss of all disks.
            HOLDFAST_INIT=yes is the same. Like --import and --rejoin, it creates a missing `dir`.

Import and export:
    --import PATH [--import-time TIME]
            Load an RDB file, an append-only file or a data directory of Redis or Valkey, or a
            backup of holdfast-doctor (a directory or an s3:// URL) as of TIME. Requires an empty
            single node or a new cluster, in which any node may have the flag.
    --import-setting OPTION VALUE
            Use this value in place of the replicated setting that --import would restore, such
            as maxmemory on smaller machines. May be repeated.
    --export PATH [--target 7.0|7.4|8|8.8|8.12|stack|valkey9]
            Write a single node's data for the given Redis version, and exit. PATH becomes an RDB
            file if it ends in .rdb, and otherwise an append-only directory.
    --allow-loss
            Let --import go on although data is missing or stale, and --export leave out what that
            version cannot store. Otherwise they fail, and list all of it.

Recovery (each flag applies to one start):
    --rejoin
            Set this node's data aside and join a healthy cluster as an empty node. Then run
            RAFT REPLACE to make it a member again. Ignored if the previous start used it too.
    --force-new-cluster
            After the quorum is permanently lost, form a new cluster from this node and its data.
            Writes that only other nodes had are lost. Ignored if the previous start used it too.
    --accept-data-loss
            Start a single node whose log is damaged. It drops the log from the damage onward, or
            the whole log if necessary, and continues from the newest intact snapshot. The dropped
            data is kept in *.lost files.

Commands:
    --rename-command NAME NEW
            Make a command available to this node's clients and scripts only as NEW. An empty NEW
            disables it.

Files for an installation:
    --generate config|man|bash|zsh|fish
            Print a commented configuration file, the manual page or a completion script, and exit.

The options follow with their defaults. Each can be set in the file or on the command line, and
with CONFIG SET unless it is marked *. In a cluster, CONFIG SET replicates those marked +.
Sizes accept the units k, kb, m, mb, g and gb.
";

/// The whole text.
pub(super) fn text() -> String {
    let mut text = USAGE.to_owned();
    for (title, definitions) in tasks::all() {
        text += &format!("\n{title}:\n");
        for definition in definitions {
            write_option(&mut text, definition);
        }
    }
    let is_ignored = |it: &&Definition| matches!(it.meaning, Meaning::Ignored { .. });
    let ignored = options::all().filter(is_ignored).filter(|it| !it.is_hidden);
    let mut names: Vec<_> = ignored.flat_map(Definition::names).collect();
    names.sort_unstable();
    text += "\nOptions that are accepted but have no effect:\n";
    // The manual page would make a heading of each line that is indented like an option.
    text + &wrapped(&format!("--{}", names.join(" --")), "  ")
}

fn write_option(text: &mut String, definition: &Definition) {
    let mark = match definition.changes {
        Changes::AtRunTime if definition.is_replicated() => " +",
        Changes::AtRunTime => "",
        Changes::AtStart | Changes::AtStartUnlikeRedis | Changes::Protected => " *",
    };
    let default = definition.default_value().string();
    let shown = if default.is_empty() { "\"\"" } else { &default };
    let name = definition.names().collect::<Vec<_>>().join(", --");
    *text += &format!("    --{name} {shown}{mark}\n");
    *text += &wrapped(definition.summary, INDENT);
}

/// The sentences as lines that start with `prefix`.
pub(super) fn wrapped(sentences: &str, prefix: &str) -> String {
    let mut text = String::new();
    let mut line = prefix.to_owned();
    for word in sentences.split(' ') {
        if line.len() + word.len() > WIDTH {
            text += &format!("{}\n", line.trim_end());
            line = prefix.to_owned();
        }
        line += &format!("{word} ");
    }
    text + line.trim_end() + "\n"
}

/// An argument that is not an option.
pub(super) struct Flag {
    pub(super) name: &'static str,
    /// Empty unless there is a fixed set.
    pub(super) values: Vec<&'static str>,
}

/// The flags that the usage names and the option table lacks. In `--target 7.0|7.4`, the bars separate the values.
pub(super) fn flags() -> Vec<Flag> {
    let words: Vec<&str> = USAGE
        .split_whitespace()
        .map(|word| word.trim_matches(['[', ']', '.', ',', ';', ':', '`']))
        .collect();
    let mut flags: Vec<Flag> = Vec::new();
    for (at, word) in words.iter().enumerate() {
        if let Some(name) = word.strip_prefix("--")
            && name != "option"
            && name.bytes().all(|it| it.is_ascii_lowercase() || it == b'-')
            && options::find(name.as_bytes()).is_none()
            && flags.iter().all(|flag| flag.name != name)
        {
            let values = match words.get(at + 1) {
                Some(next) if *next != "|" && next.contains('|') => next.split('|').collect(),
                _ => Vec::new(),
            };
            flags.push(Flag { name, values });
        }
    }
    flags
}
