//! The leader's decisions on new indexes.

use super::short;
use crate::commands::testing::Harness;
use crate::keyspace::EvictionPolicy::{AllKeysLru, VolatileLru};
use crate::search::{Memory, accept_built, fail_oversized, fail_pending, sampled_bytes};
use crate::state::{Entries, Field, Kind};

const CREATE: &str = "FT.CREATE i SCHEMA a TAG";
const COUNT: &str = "FT.SEARCH i * LIMIT 0 0";

fn with_new_index() -> Harness {
    let mut harness = Harness::new();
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
    let mut harness = with_new_index();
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
    let mut harness = with_new_index();
    complete(&mut harness);
    fail_over(&mut harness);
    assert_eq!(harness.keyspace.unbuilt_indexes().count(), 1);
    assert!(!fail(&mut harness));
}

#[test]
fn a_failed_alter_goes_back_to_the_definition_that_has_fit() {
    let mut harness = with_new_index();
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

/// Writes the hashes `d:*`, and creates an index that copies each value `copies_count` times.
fn with_copies(keys_count: usize, value_bytes: usize, copies_count: usize) -> Harness {
    let mut harness = Harness::new();
    let value = vec![b'x'; value_bytes];
    for number in 0..keys_count {
        let key = format!("d:{number}");
        harness.execute_unreplicated(&[b"HSET", key.as_bytes(), b"a", &value]);
    }
    harness.follow();
    let fields = String::from_iter((0..copies_count).map(|it| format!(" a AS a{it} TAG")));
    assert!(harness.changes(&format!("FT.CREATE i PREFIX 1 d: SCHEMA{fields}")));
    harness
}

#[test]
fn a_search_that_cannot_wait_builds_only_a_small_pending_index() {
    with_copies(20, 50_000, 1).expect(&[(COUNT, "*1|:20")]);
    let mut harness = with_copies(20, 50_000, 40);
    for line in [COUNT, COUNT, "FT.DROPINDEX i DD"] {
        assert!(harness.run(line).starts_with("-LOADING"), "{line}");
        let index = harness.keyspace.index(b"i").unwrap();
        assert_eq!(index.index.documents_count(), 5);
    }
}

#[test]
fn a_build_fails_after_its_sample_if_eviction_could_not_make_room() {
    // The keys take 2 MB, and their index will take 8 MB.
    for (policy, volatile, limit_mb, is_oversized) in [
        (AllKeysLru, "", 6, true),
        (AllKeysLru, "", 20, false),
        (VolatileLru, "", 20, true),
        (VolatileLru, "SETRANGE v 1000000 x", 20, true),
        (VolatileLru, "SETRANGE v 12000000 x", 20, false),
    ] {
        let mut harness = with_copies(500, 4000, 4);
        if !volatile.is_empty() {
            assert!(harness.changes(volatile));
            assert!(harness.changes("EXPIRE v 1000"));
        }
        let bytes_max = limit_mb * 1_000_000;
        let memory = Memory {
            used_bytes: bytes_max + 1,
            bytes_max,
            policy,
        };
        let Harness {
            keyspace, effects, ..
        } = &mut harness;
        while sampled_bytes(keyspace, bytes_max) > 0 {
            assert!(!fail_oversized(keyspace, effects, memory));
            keyspace.build_index(b"i", 64);
        }
        let has_failed = fail_oversized(keyspace, effects, memory);
        assert_eq!(has_failed, is_oversized, "{policy:?} {volatile} {limit_mb}");
        harness.follow();
        let build = &harness.replica.index(b"i").unwrap().build;
        assert_eq!(build.has_failed(), is_oversized);
    }
}
