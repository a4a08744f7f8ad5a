//! No value that is quoted, escaped or a parameter widens a query.

use holdfast_search::{Budget, Index, Limits, Request, Scalar, Schema};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::properties::{key, words};

/// Those of the values that match a condition, beside another condition that all of them match.
fn matching(values: &[&str], condition: &str, parameter: &str, dialect: &str) -> Vec<String> {
    let schema = Schema::parse(&words(b"SCHEMA x TEXT t TAG")).expect("a schema");
    let mut index = Index::new(schema.clone());
    for text in values {
        index.put(key(text), None, &mut |position, value| {
            value.push(Scalar::Untyped([text, "all"][position].as_bytes()));
        });
    }
    let query = format!("({condition}) @t:{{all}}");
    let line = [
        &query, "PARAMS", "2", "p", parameter, "SORTBY", "x", "DIALECT", dialect,
    ]
    .map(str::as_bytes);
    let mut budget = Budget::new(Limits::default());
    let request = Request::parse(&line, &schema, &mut budget).expect("a query");
    let hits = index.search(&request, &mut budget).expect("a result").hits;
    hits.iter()
        .map(|it| String::from_utf8_lossy(it.key).into())
        .collect()
}

#[test]
fn a_stopword_is_left_out_only_if_it_is_bare_and_its_field_has_other_words() {
    let values = [
        "?",
        "IT",
        "Jo A Smith",
        "Will Smith",
        "users.jo",
        "users.will",
        "willing",
    ];
    for (condition, wanted) in [
        (r#"@x:("IT")"#, "IT"),
        ("@x:it", "IT"),
        ("@x:'it'", "IT"),
        ("@x:(it|a)", "IT,Jo A Smith"),
        ("@x:will", "Will Smith,users.will"),
        ("@x:will*", "Will Smith,users.will,willing"),
        (r"@x:users\.jo*", "users.jo"),
        ("@x:wil*", "willing"),
        ("@x:willing", "willing"),
        ("-@x:will", "?,IT,Jo A Smith,users.jo,willing"),
        (r#""will smith""#, "Will Smith"),
        (r#""smith will""#, ""),
        (r#""jo smith""#, "Jo A Smith"),
        (r#"@x:"users.will""#, "users.will"),
        (r#"@x:"?""#, "?"),
        (r#"@x:"!""#, ""),
        ("@x:(the smith)", "Jo A Smith,Will Smith"),
        ("@x:(it | willing)", "willing"),
    ] {
        for dialect in ["1", "2"] {
            assert_eq!(
                matching(&values, condition, "", dialect).join(","),
                wanted,
                "{condition}"
            );
        }
    }
}

fn value() -> impl Strategy<Value = String> {
    let parts = "will,IT,a,to,Jo,É,7, , ,.,-,*,|,@,$,%,(,),',\"";
    vec(select(parts.split(',').collect::<Vec<_>>()), 1..5).prop_map(|it| it.concat())
}

fn escaped(value: &str) -> String {
    let escape = |it: char| {
        (!it.is_alphanumeric())
            .then_some('\\')
            .into_iter()
            .chain([it])
    };
    value.chars().flat_map(escape).collect()
}

/// Whether a text has all words of a value in their order, or equals a value without words.
fn has(text: &str, value: &str) -> bool {
    let [own, wanted] = [text, value].map(|it| {
        let words = it
            .split(|it: char| !it.is_alphanumeric())
            .filter(|it| !it.is_empty());
        words.map(str::to_lowercase).collect::<Vec<_>>()
    });
    let mut own = own.iter();
    text == value || !wanted.is_empty() && wanted.iter().all(|word| own.any(|it| it == word))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_value_matches_itself_and_no_text_that_lacks_it(
        values in vec(value(), 2..10),
        dialect in select(&["1", "2"][..]),
    ) {
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        let value = values[0];
        let quoted = [value.replace('"', "\\\""), escaped(value)].map(|it| format!("\"{it}\""));
        for form in [&quoted[0], &quoted[1], &escaped(value), "$p"] {
            let [found, others] =
                ["", "-"].map(|not| matching(&values, &format!("{not}@x:{form}"), value, dialect));
            assert!(found.iter().any(|it| it == value), "{form}: {found:?}");
            assert!(found.iter().all(|it| has(it, value)), "{form}: {found:?}");
            for text in values.iter().copied().map(String::from) {
                assert_ne!(found.contains(&text), others.contains(&text), "{form}: {text}");
            }
        }
    }
}
