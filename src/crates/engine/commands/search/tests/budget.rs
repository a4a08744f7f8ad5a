//! The budget of a search follows the bytes that it reads, compares and copies.

use crate::commands::testing::Harness;

/// Runs a search after the writes, once with a small and once with a large `piece` for each `~`.
/// The budget suffices only for the first.
fn assert_size_counts(writes: &[&str], search: &str, piece: &str, count: usize) {
    assert_limit_between(writes, search, piece, [1, count]);
}

/// The budget suffices for the first number of pieces, but not for the second.
fn assert_limit_between(writes: &[&str], search: &str, piece: &str, counts: [usize; 2]) {
    for (count, is_refused) in counts.into_iter().zip([false, true]) {
        let text = piece.repeat(count);
        let mut harness = Harness::new();
        harness.run("FT.CREATE h SCHEMA t TAG n NUMERIC");
        harness.run("FT.CREATE j ON JSON SCHEMA $.t TAG");
        for (write, number) in writes.iter().flat_map(|it| (0..20).map(move |at| (it, at))) {
            let line = write.replace('#', &number.to_string()).replace('~', &text);
            assert!(harness.changes(&line), "{write}");
        }
        harness.keyspace.options.search.steps_max = 20_000;
        let reply = harness.run(&search.replace(" ~", &format!(" {text}")));
        assert_eq!(reply.starts_with('-'), is_refused, "{search}: {reply:.80}");
        assert_eq!(reply.contains("search-steps-max"), is_refused, "{search}");
    }
}

#[test]
fn values_and_names_cost_their_bytes() {
    for (write, search) in [
        ("HSET k# v ~", "FT.SEARCH h * LIMIT 0 20"),
        ("HSET k# v ~", "FT.SEARCH h * LIMIT 0 20 RETURN 1 v"),
        ("HSET k# ~ v", "FT.AGGREGATE h * LOAD *"),
        ("HSET k# v ~", "FT.AGGREGATE h * LOAD 1 v GROUPBY 0"),
        ("HSET k# v 1", "FT.AGGREGATE h * LOAD 1 ~"),
        ("HSET k# v 1", "FT.AGGREGATE h * LOAD 3 v AS ~"),
        ("HSET k# v 1", "FT.SEARCH h * LIMIT 0 20 RETURN 1 ~"),
        ("HSET k# t #~", "FT.TAGVALS h t"),
        ("HSET ~# v 1", "FT.SEARCH h * LIMIT 0 20 NOCONTENT"),
        ("HSET ~# v 1", "FT.AGGREGATE h * LOAD 1 __key GROUPBY 0"),
        (r#"JSON.SET k# $ '["~"]'"#, "FT.SEARCH j * LIMIT 0 20"),
    ] {
        assert_size_counts(&[write], search, "x", 20_000);
    }
}

#[test]
fn comparisons_and_numbers_cost_their_bytes() {
    let first = "FT.SEARCH h * SORTBY t LIMIT 0 1 NOCONTENT";
    assert_size_counts(&["HSET ~# v 1"], first, "x", 70_000);
    let by_tag = "FT.SEARCH h * SORTBY t NOCONTENT";
    assert_size_counts(&["HSET k# t ~"], by_tag, "x", 30_000);
    for stages in [
        "LOAD 1 n GROUPBY 0",
        "LOAD 1 v FILTER @v<@v GROUPBY 0",
        "LOAD 1 v SORTBY 1 @v GROUPBY 0",
        "LOAD 1 v GROUPBY 0 REDUCE MAX 1 @v",
    ] {
        let search = format!("FT.AGGREGATE h * {stages}");
        assert_size_counts(&["HSET k# n ~1 v ~1"], &search, "0", 2500);
    }
}

#[test]
fn json_costs_its_paths_and_its_values() {
    for search in [
        "FT.SEARCH j * LIMIT 0 20",
        "FT.SEARCH j * LIMIT 0 20 RETURN 1 $[?(@<0)]",
        "FT.AGGREGATE j * LOAD 1 $..none",
    ] {
        assert_size_counts(&["JSON.SET k# $ [~0]"], search, "1,", 1000);
    }
    let escaped = r#"JSON.SET k# $ '["~"]'"#;
    assert_size_counts(&[escaped], "FT.SEARCH j * LIMIT 0 20", r"\n", 500);
}

/// Release 0.5.0 answers these with the first count.
#[test]
fn floats_nesting_regexes_and_comparisons_cost_no_more_than_they_did() {
    for (document, path, piece, counts) in [
        ("[~0]", "$", "0.5,", [450, 900]),
        ("[~0]", "$", "[[]],", [300, 600]),
        (r#"'["~"]'"#, r#"'$[?(@=~"z")]'"#, "a", [300, 10_000]),
        ("[[~0]]", "$[?(@!=$[0])]", "1,", [400, 20_000]),
    ] {
        let write = format!("JSON.SET k# $ {document}");
        for search in [
            format!("FT.SEARCH j * LIMIT 0 20 RETURN 1 {path}"),
            format!("FT.AGGREGATE j * LOAD 1 {path} GROUPBY 0"),
        ] {
            assert_limit_between(&[&write], &search, piece, counts);
        }
    }
}

#[test]
fn a_compact_hash_costs_its_fields_for_each_name() {
    let names = String::from_iter((0..20).map(|it| format!(" g{it}")));
    let search = format!("FT.AGGREGATE h * LOAD 20{names} GROUPBY 0");
    for (fields_count, is_refused) in [(2, false), (100, true)] {
        let mut harness = Harness::new();
        harness.run("FT.CREATE h SCHEMA t TAG");
        let fields = String::from_iter((0..fields_count).map(|it| format!(" f{it} 1")));
        for number in 0..20 {
            assert!(harness.changes(&format!("HSET k{number}{fields}")));
        }
        harness.keyspace.options.search.steps_max = 20_000;
        assert_eq!(harness.run(&search).contains("steps-max"), is_refused);
    }
}

#[test]
fn a_row_stops_at_the_first_value_that_it_cannot_pay_for() {
    let mut harness = Harness::new();
    harness.run("FT.CREATE h SCHEMA t TAG");
    harness.run(&format!("HSET k v {}", "x".repeat(100_000)));
    harness.keyspace.options.search.steps_max = 50_000;
    // Ten copies would reach this limit first.
    harness.keyspace.output_bytes_max = 1_000_000;
    let names = String::from_iter((0..20).map(|it| format!(" v AS c{it}")));
    for search in ["FT.AGGREGATE h * LOAD", "FT.SEARCH h * RETURN"] {
        let reply = harness.run(&format!("{search} 60{names}"));
        assert!(reply.contains("search-steps-max"), "{reply}");
    }
}

/// With a hundredth of the default budget, these stand for 100 times as many documents.
fn with_small_budget(create: &str, write: &str, count: usize) -> Harness {
    let mut harness = Harness::new();
    harness.run(create);
    for number in 0..count {
        assert!(harness.changes(&write.replace('#', &number.to_string())));
    }
    harness.keyspace.options.search.steps_max /= 100;
    harness
}

#[test]
fn a_page_of_documents_with_vectors_fits() {
    for dimensions in [1536, 3072] {
        let vector = vec!["-0.012345678918063641"; dimensions].join(",");
        let write = format!(r#"JSON.SET k# $ '{{"t":"a","v":[{vector}]}}'"#);
        let mut harness = with_small_budget("FT.CREATE j ON JSON SCHEMA $.t TAG", &write, 10);
        let reply = harness.run("FT.SEARCH j * LIMIT 0 1000");
        assert!(reply.starts_with("*21|:10|"), "{reply:.80}");
    }
}

#[test]
fn a_total_covers_as_many_hashes_of_ordinary_width_as_narrow_ones() {
    for others_count in [0, 48] {
        let others = String::from_iter((0..others_count).map(|it| format!(" f{it} 1")));
        let write = format!("HSET k#{others} cur EUR n 1");
        let mut harness = with_small_budget("FT.CREATE h SCHEMA cur TAG n NUMERIC", &write, 900);
        let reply = harness.run("FT.AGGREGATE h * GROUPBY 1 @cur REDUCE SUM 1 @n");
        assert!(reply.ends_with("|900"), "{others_count}: {reply}");
    }
}
