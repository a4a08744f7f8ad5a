//! A stored backup whose leader's clock stepped. It began 4 s slow and was corrected before key `c`
//! and the base. Around key `e` it was 2 s fast.

use std::path::Path;

use serde_json::Value;

use crate::program;

/// The exit status, standard output and standard error of a command on the backup.
fn run(line: &str) -> (Option<i32>, String, String) {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    let words: Vec<_> = line.split(' ').chain(["clock-steps"]).collect();
    let output = program::doctor(&words, &fixtures);
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (
        output.status.code(),
        text(output.stdout),
        text(output.stderr),
    )
}

#[test]
fn a_true_time_gives_the_state_at_that_time() {
    for (time, keys) in [
        ("1798455716185", 3),
        ("1798455719305", 4),
        ("1798455725020", 6),
    ] {
        let (status, out, error) = run(&format!("restore --json --to-time {time}"));
        assert_eq!(status, Some(0), "{error}");
        let report: Value = serde_json::from_str(&out).expect("JSON");
        assert_eq!(report["keys"], keys, "{time}");
    }
}

#[test]
fn an_ambiguous_time_is_refused_with_its_candidates() {
    for (time, indexes) in [
        ("1798455715470", &[3, 4, 8][..]),
        ("1798455721700", &[8, 11][..]),
    ] {
        let (status, _, error) = run(&format!("restore --to-time {time}"));
        assert_eq!(status, Some(4), "{error}");
        for index in indexes {
            assert!(error.contains(&format!("index {index} (")), "{error}");
        }
    }
}

#[test]
fn history_takes_and_prints_wall_times() {
    let (_, out, _) = run("history --since 1798455716185 --until 1798455719305");
    assert!(
        out.starts_with("8 2026-12-28T11:01:59.254Z db 0: SET "),
        "{out}"
    );
    assert_eq!(out.lines().count(), 1, "{out}");
}

#[test]
fn the_json_summary_of_history_warns_about_an_ambiguous_time() {
    for (time, is_ambiguous) in [("1798455715470", true), ("1798455716185", false)] {
        let (_, _, error) = run(&format!("history --json --since {time}"));
        let summary: Value = serde_json::from_str(&error).expect("JSON");
        assert_eq!(summary["warning"].is_string(), is_ambiguous, "{error}");
    }
}
