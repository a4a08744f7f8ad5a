//! The leader's decisions on new indexes.

use super::short;
use crate::commands::testing::Harness;
use crate::level::FormatLevel;
use crate::search::{accept_built, fail_pending};
use crate::state::{Entries, Field, Kind};

const CREATE: &str = "FT.CREATE i SCHEMA a TAG";
const COUNT: &str = "FT.SEARCH i * LIMIT 0 0";

fn with_new_index(level: FormatLevel) -> Harness {
    let mut harness = Harness::new().at_level(level);
    for number in 0..600 {
        harness.execute_unreplicated(&[b"HSET", number.to_string().as_bytes(), b"a", b"x"]);
    }
    harness.follow();
    assert!(harness.changes(CREATE));
    harness
}

fn fail(harness: &mut Harness) -> bool {
    let has_failed = fail_pending(&mut harness.keyspace, &mut harness.effects);
    harness.follow();
    assert_eq!(
        Field::all_of(&harness.keyspace),
        Field::all_of(&harness.replica)
    );
    has_failed
}

fn complete(harness: &mut Harness) {
    harness.keyspace.build_index(b"i", usize::MAX);
    accept_built(&mut harness.keyspace, &mut harness.effects);
    harness.follow();
}

/// Lets the follower lead, with the state that its snapshot would have.
fn fail_over(harness: &mut Harness) {
    harness.replica.go_back_to_ms(harness.keyspace.now_ms());
    std::mem::swap(&mut harness.keyspace, &mut harness.replica);
    let keyspace = &mut harness.keyspace;
    let fields = Field::all_of(keyspace);
    keyspace.drop_index(b"i");
    for field in &fields {
        field.load(keyspace);
    }
}

#[test]
fn a_failed_build_says_so_on_the_next_leader_until_it_is_repeated() {
    let mut harness = with_new_index(FormatLevel::SIX);
    fail_over(&mut harness);
    assert!(fail(&mut harness));
    fail_over(&mut harness);
    harness.changes("HSET new a x");
    for line in [
        COUNT,
        "FT.AGGREGATE i *",
        "FT.TAGVALS i a",
        "FT.DROPINDEX i DD",
    ] {
        assert!(harness.run(line).starts_with("-OOM the build"), "{line}");
    }
    let info = short(&mut harness, "FT.INFO i");
    for part in [
        "num_docs :0",
        "+indexing :0 +percent_indexed 0",
        "OOM failure",
        "+warning its build",
    ] {
        assert!(info.contains(part), "{part}: {info}");
    }
    assert_eq!(
        Entries::of(&harness.keyspace)
            .of_kind(Kind::Indexes)
            .count(),
        0
    );
    harness.keyspace.options.search.indexes_max = 1;
    harness.expect(&[
        ("FT._LIST", "*1|$1|i"),
        ("FT.CREATE i SCHEMA b TAG", "-Index already exists"),
        (CREATE, "+OK"),
    ]);
    complete(&mut harness);
    harness.expect(&[(COUNT, "*1|:601")]);
}

#[test]
fn an_index_that_has_fit_once_never_fails() {
    let mut harness = with_new_index(FormatLevel::SIX);
    complete(&mut harness);
    fail_over(&mut harness);
    assert_eq!(harness.keyspace.unbuilt_indexes().count(), 1);
    assert!(!fail(&mut harness));
}

#[test]
fn a_failed_alter_goes_back_to_the_definition_that_has_fit() {
    let mut harness = with_new_index(FormatLevel::SIX);
    complete(&mut harness);
    assert!(harness.changes("FT.ALTER i SCHEMA ADD b TEXT"));
    assert!(harness.changes("FT.ALTER i SCHEMA ADD c TEXT"));
    fail_over(&mut harness);
    assert!(fail(&mut harness));
    assert!(!fail(&mut harness));
    fail_over(&mut harness);
    complete(&mut harness);
    harness.expect(&[(COUNT, "*1|:600")]);
    let info = short(&mut harness, "FT.INFO i");
    assert!(
        info.contains("+attributes *1 ") && info.contains("after FT.ALTER failed"),
        "{info}"
    );
}

#[test]
fn older_nodes_get_no_effect_that_they_do_not_know() {
    let mut harness = with_new_index(FormatLevel::FIVE);
    assert_eq!(harness.logged, "HOLDFAST.INDEX CREATE i SCHEMA a TAG");
    assert!(!fail(&mut harness));
}
