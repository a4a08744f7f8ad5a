//! Compares what random plans send with the command table, and what plans store with the kinds of state.
//! Whatever they leave out is listed here, with its reason.

use std::collections::BTreeSet;

use holdfast_engine::Command;
use holdfast_engine::command::{Argument, ArgumentKind, Spec};
use holdfast_engine::state::Kind;

use crate::generator::{Bias, generate};
use crate::oracle::counter_of;
use crate::plan::{Action, Condition, folder, read_all};

/// Each reason, with its commands. A name also stands for those of its subcommands that are not sent.
const UNSENT: &[(&str, &str)] = &[
    (
        "It describes the program, and uses no state",
        "COMMAND; LOLWUT; MODULE; PFSELFTEST; ACL CAT; ACL GENPASS; CLUSTER KEYSLOT; ACL HELP; CHANGES HELP; CLIENT HELP
        CONFIG HELP; FUNCTION HELP; JSON.DEBUG HELP; OBJECT HELP; PUBSUB HELP; RAFT HELP; SCRIPT HELP; SHARD HELP; XGROUP HELP; XINFO HELP",
    ),
    (
        "It concerns the statistics or the view of one node, which no log predicts",
        "LASTSAVE; MONITOR; MEMORY; LATENCY; SLOWLOG; COMMANDLOG; HOTKEYS; CLUSTER; SENTINEL; PUBSUB",
    ),
    (
        "It only labels or ends a connection",
        "QUIT; ASKING; CLIENT CAPA",
    ),
    (
        "A gap: all groups are founded by the flag `init`",
        "RAFT INIT",
    ),
    (
        "The nodes send it to each other",
        "RAFT ADMITS; RAFT INDEX; RAFT SCRIPT; RAFT SESSION; SHARD PEER",
    ),
    (
        "It needs a server of another kind, or a file or a tool outside the data directory",
        "REPLICAOF; SLAVEOF; SYNC; PSYNC; REPLCONF; MIGRATE; CLIENT IMPORT-SOURCE; HOLDFAST; ACL LOAD; ACL SAVE; CONFIG REWRITE
        SHARD BACKUP; SHARD IMPORT; LEDGER.ENTRIES; LEDGER.VOLUME; LEDGER.RESTORE",
    ),
    (
        "It destroys what the other workloads judge",
        "FLUSHALL; DEBUG; PFDEBUG; LEDGER.DROP; LEDGER.WRITEOFF; SHARD CLAIM; SHARD FORGET",
    ),
    (
        "It lists the keys of all workloads, and takes no pattern",
        "BLESS SCAN",
    ),
    (
        "It needs a script that runs in real time",
        "SCRIPT KILL; SCRIPT DEBUG; FUNCTION KILL",
    ),
    (
        "A gap: no client knows what to expect of it",
        "CLIENT UNBLOCK; SHARD EACH; SUNSUBSCRIBE",
    ),
];

/// Each reason, with the kinds of state that no plan stores.
const UNSTORED: &[(&str, &[Kind])] = &[
    (
        "It needs a server of another kind, or a file outside the data directory",
        &[Kind::ImportStage],
    ),
    (
        "An index takes no simulated memory, so each one fits",
        &[Kind::IndexBuilds],
    ),
    (
        "A gap: the rules of a node's directory do not allow for a purge of its history",
        &[Kind::LastPurge],
    ),
];

/// The steps of so many random plans count.
const PLANS_COUNT: u64 = 1000;
/// The sources that name their commands in their text. The other workloads draw theirs.
const SOURCES: [&str; 10] = [
    "src/oracle/captures.rs",
    "src/workloads/connections/connection.rs",
    "src/workloads/connections/results.rs",
    "src/workloads/connections/roles.rs",
    "src/workloads/logins.rs",
    "src/workloads/tails.rs",
    "src/world/conditions.rs",
    "src/world/ending.rs",
    "src/world/operator.rs",
    "src/world/supervisor.rs",
];

#[test]
fn each_command_is_sent_or_has_a_reason() {
    let (sent, mut used) = (sent(), BTreeSet::<&str>::new());
    let excuses = Vec::from_iter(
        UNSENT
            .iter()
            .flat_map(|it| it.1.split([';', '\n']))
            .map(str::trim),
    );
    let mut names = Vec::from_iter(all_commands().into_iter().map(|it| it.0));
    names.retain(|name| !sent.contains(name));
    names.retain(|name| {
        let excuse = excuses
            .iter()
            .find(|it| *it == name || name.split(' ').next() == Some(it));
        used.extend(excuse);
        excuse.is_none()
    });
    let needless = Vec::from_iter(excuses.iter().filter(|it| !used.contains(*it)));
    assert!(
        names.is_empty() && needless.is_empty(),
        "not sent: {names:?}; listed without need: {needless:?}"
    );
}

#[test]
fn each_option_of_a_ledger_command_is_sent() {
    let (lines, mut missing, mut options_count) = (super::ledger::samples(), Vec::new(), 0);
    for (name, spec) in all_commands()
        .iter()
        .filter(|it| it.0.starts_with("LEDGER."))
    {
        let lines = lines.iter().filter(|it| it.split(' ').next() == Some(name));
        let words = BTreeSet::from_iter(lines.flat_map(|it| it.split(' ')));
        // The test above is for the commands that are not sent at all.
        for option in options_of(spec.docs.arguments)
            .into_iter()
            .filter(|_| !words.is_empty())
        {
            options_count += 1;
            missing.extend((!words.contains(option)).then(|| format!("{name} {option}")));
        }
    }
    assert!(
        options_count > 20,
        "only {options_count} options are documented"
    );
    assert_eq!(missing, [""; 0]);
}

/// Such a plan has nodes load a snapshot with it, which the rule `digest` compares with the log.
#[test]
fn each_kind_of_state_is_stored_or_has_a_reason() {
    let plans = read_all(&folder()).unwrap();
    let demanded = plans
        .iter()
        .flat_map(|it| &it.1.steps)
        .filter_map(|it| match &it.action {
            Action::Check(Condition::Reached(name, _))
            | Action::Await(Condition::Reached(name, _)) => Some(name),
            _ => None,
        });
    let demanded = BTreeSet::from_iter(demanded);
    let unstored = Kind::all().filter(|it| !demanded.contains(&counter_of(*it)));
    let listed = UNSTORED.iter().flat_map(|it| it.1).copied();
    assert_eq!(BTreeSet::from_iter(unstored), BTreeSet::from_iter(listed));
}

/// The full name of each command and subcommand.
fn all_commands() -> Vec<(String, Spec)> {
    fn named<R>(families: &[&[Command<R>]]) -> Vec<(String, Spec)> {
        let mut all = Vec::new();
        for Command {
            spec, subcommands, ..
        } in families.iter().copied().flatten()
        {
            all.extend(
                subcommands
                    .is_empty()
                    .then(|| (spec.name.to_owned(), *spec)),
            );
            all.extend(
                subcommands
                    .iter()
                    .map(|it| (format!("{} {}", spec.name, it.spec.name), it.spec)),
            );
        }
        Vec::from_iter(all.into_iter().map(|it| (it.0.to_uppercase(), it.1)))
    }
    [
        named(holdfast_engine::commands::FAMILIES),
        named(holdfast::commands::FAMILIES),
    ]
    .concat()
}

fn options_of(arguments: &[Argument]) -> Vec<&'static str> {
    let of_one = |it: &Argument| match it.kind {
        ArgumentKind::OneOf(inner) | ArgumentKind::Block(inner) => {
            [Vec::from_iter(it.token), options_of(inner)].concat()
        }
        _ => Vec::from_iter(it.token),
    };
    arguments.iter().flat_map(of_one).collect()
}

/// All words and pairs of words that random plans send as the name of a command.
fn sent() -> BTreeSet<String> {
    let mut sent = BTreeSet::new();
    let mut add =
        |words: &[&str]| sent.extend((1..=words.len().min(2)).map(|it| words[..it].join(" ")));
    for line in super::commands::samples()
        .iter()
        .chain(&super::ledger::samples())
    {
        add(&Vec::from_iter(line.split(' ')));
    }
    let plans = (0..PLANS_COUNT).map(|seed| generate(seed, &Bias::default()).to_string());
    let sources =
        SOURCES.map(|it| std::fs::read_to_string(folder().join("..").join(it)).expect(it));
    for text in plans.chain(sources) {
        for line in text
            .lines()
            .map(str::trim)
            .filter(|it| !it.starts_with(['/', '#']))
        {
            let words = line.split(|it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it));
            let words = Vec::from_iter(words.filter(|it| !it.is_empty()));
            (0..words.len()).for_each(|at| add(&words[at..]));
        }
    }
    sent
}
