//! The query language: examples, and the properties of the fuzz targets on random input.

#[path = "queries/costs.rs"]
mod costs;
#[path = "../fuzz/properties.rs"]
mod properties;
#[path = "queries/user_input.rs"]
mod user_input;

use std::collections::BTreeMap;

use holdfast_search::{Schema, SearchError};
use properties::{Sample, key, words};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// The keys in order, or the error.
fn found(sample: &Sample, query: &str, options: &str) -> String {
    match sample.search(query.as_bytes(), options) {
        Ok(found) => found
            .hits
            .iter()
            .map(|it| String::from_utf8_lossy(it.key))
            .collect(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn conditions_mean_the_same_in_both_dialects() {
    let sample = Sample::filled();
    for (query, keys) in [
        ("*", "cabd"),
        ("", ""),
        ("@t:{ $w }", "ab"),
        (r"@t:{big cat | a\@b\.c}", "ab"),
        (r#"@t:{"a@b.c"|""}"#, "cb"),
        ("@t:{bi*} @t:{*cat} @t:{*g\\ c*}", "a"),
        ("-@t:{red}", "cd"),
        ("ismissing(@t)", "d"),
        ("@n:[-inf (1]", "c"),
        ("@n:[(-$k inf]", "ab"),
        ("@n:[3 1]", ""),
        ("@n >= 2.5 | @n==-3", "cb"),
        ("runs", "cab"),
        ("\"runs\"", "a"),
        ("dog", "b"),
        ("the", ""),
        ("the ÉTÉ", "d"),
        ("\"red fox\"", "a"),
        ("@x:(\"red and running\")", "b"),
        ("@x|y:fox", "cab"),
        (r"@x:user\.* *\.7", "c"),
        ("fox-7", ""),
        ("@v:[VECTOR_RANGE 1 $p]", "ab"),
        ("(-@n:[2.5])=>[KNN 1 @v $p]", "a"),
    ] {
        for options in ["SORTBY n", "SORTBY n DIALECT 2"] {
            assert_eq!(found(&sample, query, options), keys, "{query} {options}");
        }
    }
}

#[test]
fn the_dialects_differ_in_precedence_and_quotes() {
    let sample = Sample::filled();
    for (query, keys) in [
        ("-red fox", ["cd", "c"]),
        ("@y:dog red", ["", "b"]),
        ("@t:{red} @n:[1] | @n:[-3]", ["a", "ca"]),
        ("@x:'red fox'", ["ab", "a"]),
    ] {
        let in_dialect = |it| found(&sample, query, &format!("SORTBY n DIALECT {it}"));
        assert_eq!([1, 2].map(in_dialect), keys, "{query}");
    }
}

#[test]
fn results_are_ordered_and_then_paged() {
    let sample = Sample::filled();
    for (query, options, keys) in [
        ("*", "LIMIT 1 2", "bc"),
        ("*", "SORTBY n DESC", "bacd"),
        ("*", "SORTBY n DESC LIMIT 2 9", "cd"),
        ("*", "SORTBY y DESC", "cabd"),
        ("fox", "", "cab"),
        ("run", "VERBATIM", "c"),
        ("*=>[KNN 9 @v $p]", "", "bac"),
        ("*=>[KNN $k @v $p EF_RUNTIME 9 AS d]", "SORTBY d DESC", "ab"),
        (
            "@v:[VECTOR_RANGE 99 $p]=>{$YIELD_DISTANCE_AS: d} red",
            "SORTBY d",
            "ba",
        ),
    ] {
        assert_eq!(found(&sample, query, options), keys, "{query} {options}");
    }
}

#[test]
fn every_page_orders_ties_by_key_in_the_direction_of_sortby() {
    let mut sample = Sample::empty();
    for number in (0..300).map(|it| it * 7 % 300) {
        put_numbered(&mut sample, number, number / 4);
    }
    let mut keys: Vec<_> = (0..300).map(|it| format!("{it:04},")).collect();
    for direction in ["ASC", "DESC"] {
        for (at, page) in keys.chunks(7).enumerate() {
            let options = format!("SORTBY n {direction} LIMIT {} 7", at * 7);
            assert_eq!(found(&sample, "*", &options), page.concat(), "{options}");
        }
        keys.reverse();
    }
}

#[test]
fn every_page_of_a_changed_index_is_a_part_of_the_sorted_matches() {
    let (mut sample, mut stored) = (Sample::empty(), BTreeMap::new());
    for step in 0..6000_u32 {
        let name = format!("{},", step * 7919 % 2503);
        // Some are removed, some do not fit, and some lack their values.
        let number = (step % 11 > 0).then_some(step * 31 % 97);
        let text = number.map_or("-".into(), |it| {
            format!("{}{it:02}", ["w", "W"][step as usize % 2])
        });
        let digits = number.map_or("-".into(), |it| it.to_string());
        stored.remove(&name);
        match step % 7 {
            0 => sample.index.remove(key(&name)),
            1 => sample.put(&name, ["all", "unfit", "-", &text]),
            _ => {
                let tag = if name.starts_with('2') { "late" } else { "all" };
                sample.put(&name, [tag, &digits, "-", &text]);
                stored.insert(name, number);
            }
        }
    }
    type Condition = fn(&str, Option<u32>) -> bool;
    let queries: [(&str, Condition); 5] = [
        ("*", |_, _| true),
        ("@t:{late}", |name, _| name.starts_with('2')),
        ("@n:[20 (80]", |_, n| matches!(n, Some(20..80))),
        ("-@n:[5 inf]", |_, n| n < Some(5)),
        ("@n:[50 inf] @t:{all}", |name, n| {
            n >= Some(50) && !name.starts_with('2')
        }),
    ];
    for (query, condition) in queries {
        for order in ["", "SORTBY n", "SORTBY n DESC", "SORTBY y", "SORTBY y DESC"] {
            let mut want = Vec::from_iter(stored.iter().filter(|it| condition(it.0, *it.1)));
            want.sort_by_key(|it| it.1.filter(|_| !order.is_empty()));
            if order.ends_with("DESC") {
                want.reverse();
            }
            want.sort_by_key(|it| it.1.is_none() && !order.is_empty());
            for (at, page) in want.chunks(37).enumerate() {
                let options = format!("{order} LIMIT {} 37", at * 37);
                let keys = String::from_iter(page.iter().map(|it| &it.0[..]));
                assert_eq!(found(&sample, query, &options), keys, "{query} {options}");
            }
            assert_eq!(
                sample.search(query.as_bytes(), order).unwrap().total,
                want.len()
            );
        }
    }
}

#[test]
fn a_score_is_bm25_with_weighted_counts() {
    // One of four documents has the word, with weight 2. Its length is 5, and all have 15.
    let want = (1.0_f64 + 3.5 / 1.5).ln() * 2.0 * 2.2 / (2.0 + 1.2 * (0.25 + 0.75 * 5.0 / 3.75));
    let score = Sample::filled().search(b"dog", "WITHSCORES").unwrap().hits[0].score;
    assert!((score - want).abs() < 1e-12, "{score} {want}");
}

#[test]
fn errors_name_what_is_wrong() {
    let sample = Sample::filled();
    for (query, options, part) in [
        ("(red", "", "Syntax error at offset 4 near the end"),
        ("@t:{}", "", "Syntax error at offset 4 near }"),
        ("a @z:b", "", "Unknown field at offset 2 near z"),
        ("@x.y:b", "", "Unknown field at offset 0 near x.y"),
        ("$z", "", "No such parameter `z`"),
        ("@n:{1}", "", "'n' to be defined with TAG"),
        ("ismissing(@n)", "", "INDEXMISSING"),
        ("@n:[nan 1]", "", "numeric range"),
        ("*=>[KNN 1 @v $w]", "", "query vector"),
        ("%red%", "", "fuzzy matching (%) is not supported"),
        ("red=>{$slop: 1}", "", "slop is not supported"),
        ("*", "highlight", "HIGHLIGHT is not supported"),
        ("*", "DIALECT 3", "DIALECT 3 is not supported"),
        ("*", "LIMIT -1 1", "value for LIMIT"),
        (
            "-(".repeat(10_000).as_str(),
            "",
            "holdfast-search-depth-max",
        ),
        (
            "x ".repeat(100_000).as_str(),
            "",
            "holdfast-search-steps-max",
        ),
        ("x ".repeat(10_000).as_str(), "TIMEOUT 1", "TIMEOUT"),
    ] {
        let error = found(&sample, query, options);
        assert!(error.contains(part), "{part}: {error}");
    }
    for (line, part) in [
        ("FILTER x SCHEMA a TAG", "FILTER is not"),
        ("LANGUAGE german SCHEMA a TAG", "LANGUAGE german is not"),
        ("SCHEMA a GEO", "GEO is not"),
        ("SCHEMA a TEXT PHONETIC dm:en", "PHONETIC is not"),
        ("SCHEMA a VECTOR FLAT 2 TYPE FLOAT64", "FLOAT64 is not"),
        ("SCHEMA a TAG b AS a TEXT", "Duplicate field"),
        ("PREFIX 9 a SCHEMA a TAG", "value for PREFIX"),
        ("SCHEMA a VECTOR FLAT 2 BLOCK_SIZE -1", "for BLOCK_SIZE"),
        ("SCHEMA a VECTOR HNSW 2 EPSILON nan", "for EPSILON"),
        ("ON HASH", "value for SCHEMA"),
    ] {
        let error = Schema::parse(&words(line.as_bytes()))
            .unwrap_err()
            .to_string();
        assert!(error.contains(part), "{part}: {error}");
    }
}

#[test]
fn a_hint_changes_nothing_but_needs_a_valid_value() {
    let sample = Sample::filled();
    for (hint, valid, invalid) in [
        ("EF_RUNTIME", ["10", "$k"], ["0", "$w"]),
        ("BATCH_SIZE", ["1", "$k"], ["-1", "1.5"]),
        ("EPSILON", ["0.01", "$k"], ["0", "nan"]),
        ("HYBRID_POLICY", ["batches", "ADHOC_BF"], ["fast", "1"]),
    ] {
        let in_both_forms = |value| {
            [
                format!(" {hint} {value}]"),
                format!("]=>{{${hint}: {value}}}"),
            ]
            .map(|end| found(&sample, &format!("fox=>[KNN 2 @v $p{end}"), ""))
        };
        let error = SearchError::BadValue(hint).to_string();
        assert_eq!(valid.map(in_both_forms), [["ba"; 2]; 2]);
        assert_eq!(invalid.map(in_both_forms), [[&error[..]; 2]; 2]);
    }
}

fn put_numbered(sample: &mut Sample, name: u32, value: u32) {
    let (tags, text) = (format!("all,t{value}"), format!("runs w{} run", value % 7));
    sample.put(
        &format!("{name:04},"),
        [&tags, &value.to_string(), &text, "-"],
    );
}

#[test]
fn a_maintained_index_equals_a_rebuilt_one() {
    let (mut maintained, mut rebuilt) = (Sample::empty(), Sample::empty());
    for number in (0..3000).rev() {
        put_numbered(&mut maintained, number, number * 7 % 500);
    }
    for number in 0..3000 {
        if number % 3 > 0 {
            maintained.index.remove(key(&format!("{number:04},")));
        }
        if number % 3 < 2 {
            put_numbered(&mut maintained, number, number / 2);
            put_numbered(&mut rebuilt, number, number / 2);
        }
    }
    for (query, total) in [
        ("@t:{all}", 2000),
        ("running w3|w4", 571),
        ("@n:[0 (30]", 40),
        ("@n:[30 inf]", 1960),
        ("*=>[KNN 99 @v $p]", 99),
    ] {
        let [one, other] = [&maintained, &rebuilt].map(|it| {
            it.search(query.as_bytes(), "WITHSCORES LIMIT 5 90")
                .unwrap()
        });
        assert_eq!(one, other, "{query}");
        assert_eq!(one.total, total, "{query}");
    }
    assert_eq!(
        found(&maintained, "*=>[KNN 3 @v $p]", ""),
        "0004,0003,0006,"
    );
}

const QUERY_PARTS: &str = "( ) ( ) | - * \" ' \\ { } [ ] : @ $ , \t \t \t red fox run the é 1 inf $w $p \
    @t: @n: @x: @t:{ @n:[ @t:{red} @n:[1,3] @n> ismissing(@t) => =>[KNN\t2\t@v\t$p] @v:[VECTOR_RANGE\t1\t$p]";
const SCHEMA_PARTS: &str =
    "a b AS TAG TEXT NUMERIC VECTOR FLAT SEPARATOR WEIGHT 1 SORTABLE INDEXEMPTY ,";

proptest! {
    #![proptest_config(ProptestConfig { cases: 4000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_queries(parts in vec(select(words(QUERY_PARTS.as_bytes())), 0..9)) {
        properties::a_query_and_its_negation_split_the_documents(&parts.concat());
    }

    #[test]
    fn random_schemas(parts in vec(select(words(SCHEMA_PARTS.as_bytes())), 0..6)) {
        properties::any_schema_takes_any_value(&[&b"SCHEMA f "[..], &parts.join(&b' ')].concat());
    }
}
