//! The subcommands agree in their flags, their outputs, their times and their help.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Output;

use clap::error::ErrorKind;
use clap::{Arg, Command};
use holdfast_doctor::cli;

use crate::inputs::{commands, folder_of, keys_of, run};
use crate::program::doctor;

const SCREEN_LINES: usize = 24;
const SCREEN_COLUMNS: usize = 80;
const FILTERS: &str = "pattern type db slots expiring persistent min-length";
const EXCLUSIONS: &str = "regex exclude exclude-regex exclude-type exclude-db exclude-expired";
const LOGIN: &str = "user password-file cacert cert key timeout";

/// All subcommands, by their words.
fn subcommands() -> BTreeMap<String, Command> {
    let mut all = BTreeMap::new();
    for command in cli::command().get_subcommands() {
        let name = command.get_name();
        all.insert(name.to_owned(), command.clone());
        for nested in command.get_subcommands() {
            all.insert(format!("{name} {}", nested.get_name()), nested.clone());
        }
    }
    all
}

fn flag<'c>(command: &'c Command, long: &str) -> Option<&'c Arg> {
    command
        .get_arguments()
        .find(|it| it.get_long() == Some(long))
}

/// Runs a command line without quotes, with one more environment variable.
fn run_with(variable: (&str, &str), line: &str, folder: &Path) -> (String, String) {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_holdfast-doctor"));
    command.args(line.split(' ')).env(variable.0, variable.1);
    let Output { stdout, stderr, .. } = command.current_dir(folder).output().expect("it runs");
    [stdout, stderr]
        .map(|it| String::from_utf8(it).expect("text"))
        .into()
}

#[test]
fn subcommands_have_the_whole_of_each_shared_group_of_flags() {
    let all = subcommands();
    let servers = "restore,diff,migrate,journal archive,journal read,journal import,\
        ledger audit,ledger statement,ledger balances,ledger export,ledger close,ledger verify";
    for (longs, names) in [
        (FILTERS, "restore,convert,merge,split,diff,memory,inspect"),
        (EXCLUSIONS, "convert,merge,split,diff,memory,inspect"),
        (LOGIN, servers),
        ("after until", "journal read,ledger statement,ledger export"),
    ] {
        let shape = |name: &str, long| {
            let flag = flag(&all[name], long).unwrap_or_else(|| panic!("{name} lacks --{long}"));
            let aliases = flag.get_all_aliases();
            format!(
                "{:?} {:?} {aliases:?}",
                flag.get_value_names(),
                flag.get_action()
            )
        };
        let names: Vec<_> = names.split(',').collect();
        for long in longs.split(' ') {
            for name in &names {
                assert_eq!(shape(name, long), shape(names[0], long), "{name} --{long}");
            }
        }
    }
    for (name, command) in &all {
        let is_url = |it: &Arg| it.get_value_names().is_some_and(|it| it == ["URL"]);
        if command.get_arguments().any(is_url) {
            assert!(servers.contains(name), "{name} needs the shared login");
        }
        if let Some(database) = flag(command, "db").or(flag(command, "database")) {
            assert_eq!(database.get_all_aliases(), Some(vec!["database"]), "{name}");
        }
    }
}

#[test]
fn inspect_takes_repeated_filters_and_keeps_its_public_fields() {
    let lines = [
        "SET s abc",
        "SADD e 1",
        "RPUSH l 1 2",
        "SELECT 1",
        "SET t 1",
        "SELECT 2",
        "SET u 1",
    ];
    let folder = folder_of(&[("in", &commands(&lines))]);
    run(folder.path(), "convert in --output dump");
    for (filters, want) in [
        ("--type list --type set", "el"),
        ("--db 1 --database 2", "tu"),
        ("--min-length 2", "ls"),
    ] {
        for input in ["in", "dump"] {
            let (_, said) = run(folder.path(), &format!("inspect {input} --keys {filters}"));
            let mut names = Vec::from_iter(said.lines().filter_map(|it| it.split(' ').nth(1)));
            names.sort_unstable();
            assert_eq!(names.concat(), want, "{input} {filters}: {said}");
        }
    }
}

#[test]
fn a_dash_is_standard_output_or_is_refused() {
    let folder = folder_of(&[("in", &commands(&["SET a 1"]))]);
    let backup = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/clock-steps");
    std::os::unix::fs::symlink(backup, folder.path().join("backup")).expect("a link");
    let streams = BTreeMap::from([
        ("convert", ("convert in", "REDIS0009")),
        ("merge", ("merge in --to csv", "db,")),
        ("memory", ("memory in --json", "{")),
        ("keygen", ("keygen", "# public key")),
        ("restore", ("restore backup --json", "REDIS0012")),
    ]);
    for (line, start) in streams.values() {
        let words = Vec::from_iter(line.split(' ').chain(["--output", "-"]));
        let output = doctor(&words, folder.path());
        assert!(
            output.status.success() && output.stdout.starts_with(start.as_bytes()),
            "{output:?}"
        );
        assert!(!folder.path().join("-").exists(), "{line}");
        if start.starts_with("REDIS") {
            fs::write(folder.path().join("streamed"), output.stdout).expect("a file");
            let (status, said) = run(folder.path(), "check --json streamed");
            assert!(
                status == 0 && said.contains("\"findings\": []"),
                "{line}: {said}"
            );
        }
    }
    let mut refused = vec![
        "man".to_owned(),
        "backup --to".to_owned(),
        "journal archive --to".to_owned(),
    ];
    for (name, command) in subcommands() {
        let outputs = ["output", "output-prefix", "suspects", "report", "keys-file"];
        let is_stream = |long| {
            let is_table = name.starts_with("ledger ") && name != "ledger close";
            long == "output" && (streams.contains_key(&*name) || is_table)
        };
        let outputs = outputs
            .into_iter()
            .filter(|it| flag(&command, it).is_some() && !is_stream(*it));
        refused.extend(outputs.map(|long| format!("{name} --{long}")));
    }
    refused.push("convert in --for valkey-9 --output".to_owned());
    for line in refused {
        let (status, said) = run(folder.path(), &format!("{line} -"));
        let is_clear = said.contains("cannot be standard output") || said.contains("needs a path");
        assert!(status == 2 && is_clear, "{line}: {said}");
    }
}

#[test]
fn a_name_chooses_the_format() {
    let folder = folder_of(&[("in", &commands(&["SET a 1"]))]);
    let backup = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/clock-steps");
    std::os::unix::fs::symlink(backup, folder.path().join("backup")).expect("a link");
    for (line, name, start) in [
        ("convert in", "keys.csv", Some("db,key")),
        ("convert in", "keys", Some("REDIS0009")),
        ("convert in --to rdb10", "keys.rdb", Some("REDIS0010")),
        ("convert in --to resp", "keys.aof", Some("*2")),
        ("merge in", "keys.JSONL", Some("{")),
        ("repair in", "dump.rdb", Some("REDIS0009")),
        ("repair in", "repaired", Some("*3")),
        ("restore backup", "restored.csv", Some("db,key")),
        ("memory in", "memory.json", Some("{")),
        ("memory in --keys", "memory.csv", Some("db,key")),
        ("memory in --keys", "memory.html", None),
        ("memory in", "memory.rdb", None),
        ("convert in", "keys.xlsx", None),
        ("convert in", "keys.rdb.gz", None),
        ("repair in --suspects suspects.csv", "good", None),
    ] {
        let (status, said) = run(folder.path(), &format!("{line} --output {name}"));
        let written = fs::read(folder.path().join(name)).ok();
        let found = written
            .as_ref()
            .map(|it| it.starts_with(start.unwrap_or_default().as_bytes()));
        let want = start.map_or((2, None), |_| (0, Some(true)));
        assert_eq!((status, found), want, "{line} {name}: {said}");
    }
    assert_eq!(keys_of(folder.path(), "dump.rdb")["a"]["value"], "1");
}

#[test]
fn every_time_needs_its_offset_and_is_repeated() {
    let folder = folder_of(&[]);
    // Each command fails before it would connect.
    let operands = BTreeMap::from([
        ("history", "absent"),
        ("journal read", "absent key"),
        ("ledger balances", "absent ledger"),
        ("ledger export", "absent ledger"),
        ("ledger statement", "no-url ledger account"),
        ("recover", "absent --output out"),
        ("repair", "absent"),
        ("restore", "absent"),
        ("trial", "absent --span"),
    ]);
    let mut flags_count = 0;
    for (name, command) in subcommands() {
        let is_time = |it: &&Arg| {
            it.get_value_names()
                .is_some_and(|it| it[0].ends_with("TIME"))
        };
        for long in command
            .get_arguments()
            .filter(is_time)
            .filter_map(Arg::get_long)
        {
            let said = |zone, time| {
                let line = format!("{name} {} --{long} {time}", operands[&*name]);
                run_with(("TZ", zone), &line, folder.path()).1
            };
            for (zone, time, spellings) in [
                (
                    "EST5",
                    "2026-11-25",
                    ["2026-11-25T00:00:00-05:00", "2026-11-25T23:59:59.999Z"],
                ),
                (
                    "EST5",
                    "2026-11-25T03:30",
                    ["2026-11-25T03:30:00-05:00", "2026-11-25T03:30:00Z"],
                ),
                (
                    "UTC0",
                    "2026-11-25T03:30",
                    ["your offset", "2026-11-25T03:30:00Z"],
                ),
            ] {
                let said = said(zone, time);
                assert!(
                    said.starts_with("error: invalid value")
                        && spellings.iter().all(|it| said.contains(it)),
                    "{name}: {said}"
                );
            }
            let said = said("EST5", "2026-11-24T22:30-05:00");
            assert!(
                said.contains("is 2026-11-25T03:30:00.000Z"),
                "{name}: {said}"
            );
            flags_count += 1;
        }
    }
    assert_eq!(flags_count, 13);
}

#[test]
fn the_moment_that_was_reached_is_printed_and_json_stays_whole() {
    let write = |second| [format!("#TS:{second}\r\n").into(), commands(&["INCR n"])].concat();
    let folder = folder_of(&[("in", &[1_795_577_400, 1_795_581_000].map(write).concat())]);
    for (time, want) in [
        ("2026-11-25T04:00Z", "are from 2026-11-25T03:30:00.000Z"),
        ("2026-11-26T00:00Z", "are from 2026-11-25T04:30:00.000Z"),
        ("2026-11-25T00:00Z", "before the first timestamp"),
    ] {
        let (_, said) = run(folder.path(), &format!("repair in --until {time}"));
        assert!(said.contains(want), "{time}: {said}");
    }
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    let in_est = |line| run_with(("TZ", "EST5"), line, &fixtures);
    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).expect("JSON");
    let (report, said) = in_est("restore clock-steps --json --to-time 2026-12-28T11:01:59.305Z");
    assert_eq!(json(&report)["moment"]["utc"], "2026-12-28T11:01:59.305Z");
    assert!(said.contains("in local time"), "{said}");
    let (_, summary) = in_est("history clock-steps --json --since 2026-12-28T00:00Z");
    assert!(
        json(&summary)["times"][0]
            .to_string()
            .contains("in local time"),
        "{summary}"
    );
}

#[test]
fn the_help_lists_every_subcommand_under_a_task() {
    let (help, _) = run_with(("COLUMNS", "60"), "--help", Path::new("."));
    let (list, _) = help.split_once("Options:").expect("options");
    assert!(list.lines().all(|line| line.len() <= 60), "{help}");
    let (_, list) = list.split_once("\nCheck and repair:\n").expect("a task");
    let names = list
        .lines()
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names = Vec::from_iter(names.filter(|name| !name.is_empty()));
    assert_eq!(names[..2], ["check", "repair"]);
    for command in cli::command().get_subcommands() {
        assert!(names.contains(&command.get_name()), "{help}");
        assert!(
            command.get_display_order() < names.len(),
            "{command} has no task"
        );
    }
}

#[test]
fn each_short_help_fits_a_screen_and_begins_with_an_example() {
    let mut too_large = String::new();
    for name in subcommands().keys() {
        let line = format!("{name} -h");
        let (help, _) = run_with(
            ("COLUMNS", &SCREEN_COLUMNS.to_string()),
            &line,
            Path::new("."),
        );
        assert!(
            help.starts_with(&format!("Example:\n  holdfast-doctor {name} ")),
            "{help}"
        );
        if help.lines().count() > SCREEN_LINES || help.lines().any(|it| it.len() > SCREEN_COLUMNS) {
            too_large += &help;
        }
    }
    assert!(too_large.is_empty(), "{too_large}");
}

#[test]
fn every_example_parses_as_it_is_printed() {
    let lines = subcommands()
        .into_keys()
        .map(|name| format!("{name} --help"));
    for line in lines.chain(["--help".to_owned()]) {
        let (help, _) = run_with(
            ("COLUMNS", &SCREEN_COLUMNS.to_string()),
            &line,
            Path::new("."),
        );
        let help = help.replace("\\\n", "");
        let blocks = help.split("\n\n").filter(|it| it.starts_with("Example"));
        let examples = Vec::from_iter(blocks.flat_map(|it| it.lines().skip(1)));
        assert!(!examples.is_empty(), "{help}");
        for example in examples {
            // Every second part is quoted.
            let words = example
                .split('\'')
                .enumerate()
                .flat_map(|(at, part)| match at % 2 {
                    0 => part.split_whitespace().collect(),
                    _ => vec![part],
                });
            let words = words.take_while(|word| !["|", ">", "&&"].contains(word));
            let parsed = cli::command().try_get_matches_from(words);
            assert!(example.starts_with("  holdfast-doctor "), "{example}");
            assert_eq!(
                parsed.err().map(|it| it.kind()),
                None::<ErrorKind>,
                "{example}"
            );
        }
    }
}
