//! Every command, option, command-line flag and INFO field of the last release still exists.

use std::collections::BTreeSet;
use std::process::{Command, Output};

use crate::client::Client;
use crate::fixtures::{FIRST_RELEASE, NEWEST_RELEASE, RELEASES, json_lines, lines, words};
use crate::nodes::Nodes;

const UNKNOWN_OPTION: &str = "no-such-option";

/// How the names of options begin that the last release accepted, and that may be ignored now.
const RETIRED_OPTIONS: [&str; 9] = [
    "--holdfast-batch",
    "--holdfast-full-disk-wait-ms",
    "--holdfast-held-bytes-max",
    "--holdfast-history-hold-seconds",
    "--holdfast-move-",
    "--holdfast-receipt-bytes-max",
    "--holdfast-shard-poll-period-ms",
    "--holdfast-strict-addresses",
    "--holdfast-tight-disk-bytes",
];

#[test]
fn every_command_and_subcommand_exists() {
    let mut nodes = Nodes::single(NEWEST_RELEASE);
    let client = &mut nodes.clients()[0];
    let list = client.ask(&["COMMAND", "LIST"]);
    let mut found: BTreeSet<_> = words(&list).into_iter().map(str::to_owned).collect();
    // As in Redis, COMMAND does not list the subcommands of DEBUG.
    for line in words(&client.ask(&["DEBUG", "HELP"])) {
        let name = line.split(' ').next().unwrap_or_default();
        found.insert(format!("debug|{}", name.to_lowercase()));
    }
    assert_none_missing("commands.txt", |name| found.contains(name));
    let unlisted = ["DEBUG", "SET-SKIP-CHECKSUM-VALIDATION", "0"];
    assert_eq!(client.ask(&unlisted), "OK");
}

/// A node of the last release would turn a user off whose rules it cannot parse.
#[test]
fn acl_rules_name_the_last_releases_commands_at_once_and_newer_ones_after_the_upgrade() {
    let mut nodes = Nodes::single(FIRST_RELEASE);
    let client = &mut nodes.clients()[0];
    let released = lines(&format!("{NEWEST_RELEASE}/commands.txt"));
    let list = client.ask(&["COMMAND", "LIST"]);
    let (older, newer): (Vec<&str>, Vec<&str>) = words(&list)
        .into_iter()
        .partition(|name| released.iter().any(|it| it == name));
    assert!(older.contains(&"ledger.transfer"), "{older:?}");
    let mut rules: Vec<_> = older.iter().map(|name| format!("+{name}")).collect();
    let others = [
        "(+@all -ONCE)",
        "+once|key",
        "+@json",
        "+@ledger",
        "db=1",
        "(resetdbs)",
    ];
    rules.extend(others.map(String::from));
    for rule in &rules {
        let reply = client.ask(&["ACL", "SETUSER", "older", "reset", rule]);
        assert_eq!(reply, "OK", "{rule}");
    }
    let rules: Vec<_> = newer.iter().map(|name| format!("+{name}")).collect();
    for rule in &rules {
        let reply = client.ask(&["ACL", "SETUSER", "newer", rule]).to_string();
        assert!(
            reply.contains("RAFT UPGRADE"),
            "{rule} needs the newest format level, but got {reply}"
        );
    }
    assert_eq!(client.ask(&["RAFT", "UPGRADE"]), "OK");
    for rule in &rules {
        assert_eq!(
            client.ask(&["ACL", "SETUSER", "newer", rule]),
            "OK",
            "{rule}"
        );
    }
}

#[test]
fn holdfasts_own_commands_name_the_release_that_added_them() {
    let released = RELEASES.map(|release| (release, lines(&format!("{release}/commands.txt"))));
    let docs = Nodes::single(NEWEST_RELEASE).clients()[0].ask(&["COMMAND", "DOCS"]);
    let mut commands: Vec<_> = docs.as_object().expect("a map").iter().collect();
    let subcommands = commands
        .iter()
        .filter_map(|it| it.1["subcommands"].as_object());
    commands.extend(subcommands.flatten().collect::<Vec<_>>());
    // Redis has no version 0.
    commands.retain(|it| {
        it.1["since"]
            .as_str()
            .is_some_and(|it| it.starts_with("0."))
    });
    assert!(commands.iter().any(|it| it.0 == "shard|add"));
    for (name, docs) in commands {
        let first = released.iter().find(|release| release.1.contains(name));
        let version = first.map_or(env!("CARGO_PKG_VERSION"), |it| &it.0["release-".len()..]);
        assert_eq!(docs["since"], version, "{name}");
    }
}

#[test]
fn config_get_answers_every_option() {
    let mut nodes = Nodes::single(NEWEST_RELEASE);
    let client = &mut nodes.clients()[0];
    assert_none_missing("options.txt", |name| {
        client.ask(&["CONFIG", "GET", name]).get(name).is_some()
    });
}

#[test]
fn a_node_starts_with_the_retired_options() {
    let lines = json_lines(&format!("{NEWEST_RELEASE}/flags.jsonl"));
    let mut options = Vec::new();
    for start in RETIRED_OPTIONS {
        let matching = lines
            .iter()
            .map(words)
            .filter(|it| it[0].starts_with(start));
        let found: Vec<_> = matching.flatten().collect();
        assert!(!found.is_empty(), "the release has no option {start}");
        options.extend(found);
    }
    let mut nodes = Nodes::unpack(&format!("{NEWEST_RELEASE}/single"), 1);
    nodes.restart_with(&options);
    assert_eq!(nodes.clients()[0].ask(&["INCR", "started"]), 1);
}

#[test]
fn the_command_line_accepts_every_flag_and_option() {
    assert!(!accepts(&["--no-such-flag", "1"]));
    assert!(!accepts(&["--port", "none"]));
    for line in json_lines(&format!("{NEWEST_RELEASE}/flags.jsonl")) {
        assert!(accepts(&words(&line)), "{line} is refused");
    }
    let flags = ["--help", "-h", "--version", "-v"].map(|flag| vec![flag]);
    let files = ["config", "man", "bash", "zsh", "fish"].map(|kind| vec!["--generate", kind]);
    for line in flags.iter().chain(&files) {
        let output = run_server(line);
        assert!(output.status.success(), "{line:?}: {output:?}");
        assert!(!output.stdout.is_empty(), "{line:?} prints nothing");
    }
}

#[test]
fn a_single_node_reports_every_info_field() {
    let found = info_fields(&mut Nodes::single(NEWEST_RELEASE).clients()[0]);
    assert_none_missing("info-single.txt", |field| found.contains(field));
}

#[test]
fn a_shard_reports_every_info_field() {
    let mut nodes = Nodes::shard(&format!("{NEWEST_RELEASE}/shard-1"));
    let found = info_fields(&mut nodes.clients()[0]);
    assert_none_missing("info-shard.txt", |field| found.contains(field));
}

#[test]
fn leaders_and_followers_report_every_info_field() {
    let (of_leader, of_follower) = Nodes::cluster(NEWEST_RELEASE).wait_for(|nodes| {
        let mut clients = nodes.try_clients()?;
        let fields = (info_fields(&mut clients[0]), info_fields(&mut clients[1]));
        // On a busy machine the leader may have changed, or not have heard its followers yet.
        let is_stable = clients[0].info_field("connected_slaves") == "2";
        is_stable.then_some(fields)
    });
    assert_none_missing("info-leader.txt", |field| of_leader.contains(field));
    assert_none_missing("info-follower.txt", |field| of_follower.contains(field));
}

/// `list` is a file of the last release.
fn assert_none_missing(list: &str, mut exists: impl FnMut(&str) -> bool) {
    let mut missing = lines(&format!("{NEWEST_RELEASE}/{list}"));
    missing.retain(|name| !exists(name));
    assert!(missing.is_empty(), "missing from {list}: {missing:?}");
}

/// Adds an unknown option, so that no server starts. If that is the only error, the other arguments
/// were accepted.
fn accepts(arguments: &[&str]) -> bool {
    let unknown = format!("--{UNKNOWN_OPTION}");
    let output = run_server(&[arguments, &[&unknown, "1"]].concat());
    let errors = String::from_utf8_lossy(&output.stderr);
    errors.contains(UNKNOWN_OPTION) && errors.lines().count() == 1
}

fn run_server(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_holdfast"));
    command.args(arguments).output().expect("the server runs")
}

/// Sections, `section.field`, and `section.field.part` for values such as `keys=1,expires=0`.
fn info_fields(client: &mut Client) -> BTreeSet<String> {
    // The command statistics have a line for INFO only once it has run.
    client.info();
    let (mut fields, mut section) = (BTreeSet::new(), String::new());
    for line in client.info().lines() {
        if let Some(title) = line.strip_prefix("# ") {
            section = title.to_lowercase();
            fields.insert(section.clone());
        } else if let Some((name, value)) = line.split_once(':') {
            let field = match name.trim_end_matches(|c: char| c.is_ascii_digit()) {
                numbered @ ("raft_peer" | "slave") => format!("{section}.{numbered}N"),
                _ => format!("{section}.{name}"),
            };
            let parts = value.split(',').filter_map(|part| part.split_once('='));
            fields.extend(parts.map(|(part, _)| format!("{field}.{part}")));
            fields.insert(field);
        }
    }
    fields
}
