//! The limits on size, depth, work and output. The harness's replica keeps the default limits.

use super::tests::{expect, run, with};
use crate::commands::testing::Harness;
use crate::error::{CommandError, JsonError};
use crate::values::json::DEPTH_MAX;

fn nested(depth: usize) -> String {
    format!("{}{}", "[".repeat(depth), "]".repeat(depth))
}

/// Each line must fail with `error` and log nothing.
fn refuses(harness: &mut Harness, error: impl Into<CommandError>, lines: &[&str]) {
    let error = Some(error.into());
    for line in lines {
        run(harness, line);
        let start: String = line.chars().take(80).collect();
        assert_eq!(harness.outcome.error, error, "{start}");
        assert_eq!(harness.logged, "", "{start}");
    }
}

#[test]
fn no_write_nests_deeper_than_the_limit() {
    let mut harness = with(r#"{"a":[],"o":{}}"#);
    let payload = with(&nested(4)).dumped("j");
    harness.keyspace.options.json.depth_max = 3;
    refuses(
        &mut harness,
        JsonError::TooDeep,
        &[
            "JSON.SET j $ [[[[]]]]",
            "JSON.SET j $.a [[[]]]",
            "JSON.SET j $.o.x [[]]",
            "JSON.MSET k $ 1 j $.a [[[]]]",
            r#"JSON.MERGE j $.o {"x":[[]]}"#,
            "JSON.ARRAPPEND j $.a 1 [[]]",
            "JSON.ARRINSERT j $.a 0 [[]]",
            "JSON.GET j $[?(((@)))]",
        ],
    );
    harness.run_words(&[b"RESTORE", b"k", b"0", &payload]);
    assert_eq!(harness.outcome.error, Some(JsonError::TooDeep.into()));
    expect(
        &mut harness,
        "JSON.ARRAPPEND j a [] -> :1\nJSON.SET j o.x [1] -> +OK",
    );
}

/// It runs on a test's thread, whose stack is smaller than the server's.
#[test]
fn the_deepest_input_fits_the_stack_and_replays_under_any_setting() {
    let mut harness = with(r#"["a"]"#);
    harness.keyspace.options.json.depth_max = DEPTH_MAX;
    let deepest = nested(DEPTH_MAX);
    assert_eq!(
        run(&mut harness, &format!("JSON.SET deep $ {deepest}")),
        "+OK"
    );
    assert_eq!(run(&mut harness, "JSON.GET deep"), deepest);
    let payload = harness.dumped("deep");
    assert_eq!(
        harness.run_words(&[b"RESTORE", b"copy", b"0", &payload]),
        "+OK"
    );
    assert_eq!(
        run(&mut harness, "JSON.RESP deep").matches('[').count(),
        DEPTH_MAX
    );
    assert_eq!(run(&mut harness, "JSON.DEL deep $..[?($==$)][0]"), ":1");

    let regex = format!("{}a{}", "(".repeat(DEPTH_MAX), ")".repeat(DEPTH_MAX));
    let (open, close) = ("$[?".repeat(DEPTH_MAX), "]".repeat(DEPTH_MAX));
    let line = format!("JSON.GET j {open}@=~'{regex}'{close}");
    assert_eq!(run(&mut harness, &line), r#"["a"]"#);

    refuses(
        &mut harness,
        JsonError::TooDeep,
        &[
            &format!("JSON.SET j $ {}", "[".repeat(100_000)),
            &format!("JSON.GET j $[?{}", "(".repeat(100_000)),
            &format!("JSON.GET j {}", "$[?".repeat(100_000)),
            &format!("JSON.GET j $[?@=~'({regex})']"),
        ],
    );
    let long = format!("JSON.GET j ${}", "..a".repeat(100_000));
    assert_eq!(run(&mut harness, &long), "[]");
}

#[test]
fn no_write_grows_a_document_beyond_the_limit() {
    let mut harness = with(r#"{"l":[[],[],[]],"s":["","",""]}"#);
    harness.keyspace.options.json.bytes_max = 2000;
    let text = format!("\"{}\"", "x".repeat(800));
    let lines = [
        "JSON.SET k $ [V,V,V]",
        "JSON.SET j $.s[*] V",
        "JSON.SET j $.new [V,V]",
        "JSON.MSET j $.x V j $.y V",
        "JSON.MERGE j $.s[*] V",
        r#"JSON.MERGE j $ {"x":V,"y":V}"#,
        "JSON.STRAPPEND j $.s[*] V",
        "JSON.ARRAPPEND j $.l[*] V",
        "JSON.ARRINSERT j $.l 0 V V",
    ]
    .map(|line| line.replace('V', &text));
    refuses(
        &mut harness,
        JsonError::TooLarge,
        &lines.each_ref().map(String::as_str),
    );
    // A replaced value makes room for the new one, and a document above the limit can shrink.
    for line in [
        "JSON.SET j $.x V",
        "JSON.SET j $.x V",
        r#"JSON.MERGE j $ {"x":V}"#,
    ] {
        assert_eq!(run(&mut harness, &line.replace('V', &text)), "+OK");
    }
    harness.keyspace.options.json.bytes_max = 100;
    expect(
        &mut harness,
        "JSON.SET j $.x 1 -> +OK\nJSON.DEL j $.l -> :1",
    );
}

#[test]
fn the_work_of_a_path_is_limited() {
    let mut harness = with(&nested(100));
    harness.keyspace.options.json.path_steps_max = 100_000;
    run(
        &mut harness,
        &format!("JSON.SET s $ [\"{}\"]", "a".repeat(10_000)),
    );
    refuses(
        &mut harness,
        JsonError::TooManySteps,
        &[
            "JSON.GET j $..*..*..*..*",
            "JSON.GET j $..*..*",
            "JSON.TYPE j ..*..*..*..*",
            "JSON.MGET j $..*..*..*..*",
            "JSON.DEL j $..*..*..*",
            "JSON.GET j $..[?($..[?($..*)])]",
            "JSON.GET s $[?(@=~'(a?){500}b')]",
            "JSON.GET s $[?(@=~'((a{999}){999}){999}')]",
            "JSON.GET s $[?(@=~'\\\\w{999}')]",
        ],
    );
    expect(&mut harness, "JSON.STRLEN s $[?(@=~'^a+$')] -> *1|:10000");
}

#[test]
fn shifting_elements_counts_as_work_after_the_first_match() {
    let mut harness = with(&format!("[{:?},[1]]", [0; 10_000]).replace(' ', ""));
    harness.keyspace.options.json.path_steps_max = 1000;
    let values = " 1".repeat(5000);
    refuses(
        &mut harness,
        JsonError::TooManySteps,
        &[
            "JSON.ARRINSERT j $[0,0] 5000 1",
            "JSON.ARRINSERT j $[0,0] -5000 1",
            "JSON.ARRPOP j $[0,0] 5000",
            "JSON.ARRPOP j $[0,0] -5000",
            // The first insertion puts the index in the middle.
            &format!("JSON.ARRINSERT j $[0,0] 10000{values}"),
        ],
    );
    expect(
        &mut harness,
        "JSON.ARRINSERT j $[0] 5000 1 -> *1|:10001
        JSON.ARRPOP j $[0] 5000 -> *1|1
        JSON.ARRINSERT j $[0,0] 0 0 -> *2|:10001|:10002
        JSON.ARRPOP j $[0,0] -> *2|0|0
        JSON.ARRPOP j $[0,0] 99999 -> *2|0|0
        JSON.ARRAPPEND j $[0,0] 0 -> *2|:9999|:10000
        JSON.ARRTRIM j $[0,0] 1 -1 -> *2|:9999|:9998
        JSON.DEL j $[0,0][5000] -> :1",
    );
}

#[test]
fn replies_and_effects_are_limited() {
    let mut harness = with(&format!("{:?}", [0; 100]).replace(' ', ""));
    harness.keyspace.output_bytes_max = 1000;
    refuses(
        &mut harness,
        CommandError::OutputTooLarge,
        &[
            "JSON.GET j INDENT 0123456789",
            "JSON.MGET j j j j j $",
            "JSON.SET j $[*] 1",
            "JSON.NUMINCRBY j $[*] 1",
        ],
    );
    let line = format!("JSON.SET j $[0] \"{}\"", "x".repeat(2000));
    assert_eq!(run(&mut harness, &line), "+OK");
}

#[test]
fn character_classes_count_as_work_before_they_are_built() {
    let mut harness = with(r#"["ab"]"#);
    for pattern in [
        format!("(?i)[{}a]", r"\\S&&".repeat(100)),
        format!("(?i:[{}a])", r"\\S~~".repeat(100)),
        format!("[{}]", r"\\p{age=15.0}".repeat(2000)),
        format!("[{}]", r"a\\d".repeat(10_000)),
    ] {
        let line = format!("JSON.GET j $[?(@=~'{pattern}')]");
        refuses(&mut harness, JsonError::TooManySteps, &[&line]);
    }
}

#[test]
fn a_regex_counts_as_work_once_per_command() {
    let mut harness = with(r#"["Ab","1"]"#);
    let line = format!("JSON.MGET{} $[?(@=~'(?i)^[a-z]+$')]", " j".repeat(200));
    assert_eq!(run(&mut harness, &line).matches(r#"["Ab"]"#).count(), 200);
}
