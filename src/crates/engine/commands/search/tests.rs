//! The replies and effects of the search commands. `holdfast-search` tests the query language.

mod aggregate;
mod budget;
mod builds;

use holdfast_resp::Protocol;

use crate::commands::testing::Harness;
use crate::error::{CommandError, JsonError};
use crate::keyspace::DatabaseIndex;

const CREATE: &str = "FT.CREATE i PREFIX 1 s: SCHEMA user AS u TAG n NUMERIC SORTABLE";

fn with_sessions() -> Harness {
    let mut harness = Harness::new();
    for line in [
        "HSET s:1 user ann n 2",
        "HSET other user ann",
        CREATE,
        "HSET s:2 user ann n 1",
    ] {
        assert!(harness.changes(line));
    }
    harness
}

/// The reply without the lengths of its strings.
fn short(harness: &mut Harness, line: &str) -> String {
    let reply = harness.run(line);
    let is_length = |part: &str| {
        part.strip_prefix('$')
            .is_some_and(|it| it.parse::<u32>().is_ok())
    };
    reply
        .split('|')
        .filter(|it| !is_length(it))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn a_search_replies_with_an_array_or_a_map() {
    let mut harness = with_sessions();
    for (options, reply) in [
        ("", "*5 :2 s:1 *4 user ann n 2 s:2 *4 user ann n 1"),
        ("SORTBY n LIMIT 0 1", "*3 :2 s:2 *4 n 1 user ann"),
        ("LIMIT 1 5 RETURN 5 u none n AS m", "*3 :2 s:2 *4 u ann m 1"),
        ("RETURN 0 WITHSCORES", "*5 :2 s:1 0 s:2 0"),
        ("LIMIT 0 0", "*1 :2"),
    ] {
        assert_eq!(
            short(&mut harness, &format!("FT.SEARCH i @u:{{ann}} {options}")),
            reply
        );
    }
    harness.protocol = Protocol::Resp3;
    assert_eq!(
        short(&mut harness, "FT.SEARCH i @n:[1] RETURN 1 n WITHSCORES"),
        "%5 +attributes *0 +format +STRING +results *1 %4 +id s:2 +score ,0 \
         +extra_attributes %1 n 1 +values *0 +total_results :1 +warning *0"
    );
}

#[test]
fn json_is_returned_whole_or_by_paths_with_its_distance() {
    let mut harness = with_sessions();
    harness.changes(
        "FT.CREATE j ON JSON SCHEMA $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
    );
    harness.changes(r#"JSON.SET d $ '{"v":[0.1],"s":"x","b":true}'"#);
    let knn = r#"FT.SEARCH j "*=>[KNN 1 @v $p]" PARAMS 2 p "\x00\x00\x00\x00""#;
    assert_eq!(
        short(&mut harness, knn),
        r#"*3 :1 d *4 __v_score 0.0100000007078 $ {"v":[0.1],"s":"x","b":true}"#
    );
    assert_eq!(
        short(&mut harness, &format!("{knn} RETURN 4 v $.s $.b $.no")),
        "*3 :1 d *6 v [0.1] $.s x $.b 1"
    );
}

#[test]
fn a_json_null_is_returned_and_a_missing_value_is_not() {
    let mut harness = with_sessions();
    harness.changes("FT.CREATE j ON JSON SCHEMA $.a AS a TAG");
    harness.changes(r#"JSON.SET d $ '{"a":null}'"#);
    assert_eq!(
        short(&mut harness, "FT.SEARCH j * RETURN 3 a $.a $.b"),
        "*3 :1 d *4 a $-1 $.a $-1"
    );
}

#[test]
fn tagvals_lists_the_tags_of_unexpired_keys() {
    let mut harness = with_sessions();
    for line in [
        "HSET s:3 user Cy,bob",
        "HSET s:4 user gone",
        "PEXPIRE s:4 5",
    ] {
        assert!(harness.changes(line));
    }
    harness.wait_ms(10);
    assert_eq!(short(&mut harness, "FT.TAGVALS i u"), "*3 ann bob cy");
    harness.expect(&[
        ("FT.TAGVALS i n", "-Not a tag field"),
        ("FT.TAGVALS i z", "-No such field"),
    ]);
}

#[test]
fn alter_logs_the_whole_definition_and_indexes_the_existing_keys() {
    let mut harness = Harness::new();
    harness.changes("HSET k a x b y weight 5");
    harness.changes("FT.CREATE i SCHEMA a TAG");
    let joined = "HOLDFAST.INDEX DROP i; HOLDFAST.INDEX CREATE i SCHEMA a TAG b TEXT";
    let separated = format!("{joined} SCHEMA ADD weight NUMERIC");
    harness.expect_logged(&[
        ("FT.ALTER i SCHEMA ADD b TEXT", "+OK", joined),
        ("FT.ALTER i SCHEMA ADD weight NUMERIC", "+OK", &separated),
        (
            "FT.ALTER i SCHEMA ADD c TAG a TAG",
            "-Duplicate field in schema - a",
            "",
        ),
        ("FT.ALTER j SCHEMA ADD c TAG", "-Unknown index name", ""),
        (
            "FT.SEARCH i '@a:{x} @b:y @weight:[5]' NOCONTENT",
            "*2|:1|$1|k",
            "",
        ),
    ]);
    assert!(
        harness
            .replica
            .index_definitions()
            .eq(harness.keyspace.index_definitions())
    );
    harness.keyspace.options.search.fields_max = 3;
    assert!(
        harness
            .run("FT.ALTER i SCHEMA ADD c TAG")
            .contains("fields-max")
    );
}

#[test]
fn info_names_a_value_that_does_not_fit() {
    let mut harness = with_sessions();
    harness.expect(&[("HSET s:1 n many", ":0")]);
    assert_eq!(
        short(&mut harness, "FT.INFO i"),
        "*50 +index_name i +index_options *0 +index_definition *6 +key_type HASH +prefixes *1 s: \
         +default_score 1 +attributes *2 *8 +identifier user +attribute u +type TAG +SEPARATOR , \
         *7 +identifier n +attribute n +type NUMERIC +SORTABLE +num_docs :1 \
         +max_doc_id :0 +num_terms :0 +num_records :0 +inverted_sz_mb :0 +vector_index_sz_mb :0 \
         +total_inverted_index_blocks :0 +offset_vectors_sz_mb :0 +doc_table_size_mb :0 \
         +sortable_values_size_mb :0 +key_table_size_mb :0 +records_per_doc_avg :0 \
         +bytes_per_record_avg :0 +offsets_per_term_avg :0 +offset_bits_per_record_avg :0 \
         +hash_indexing_failures :1 +indexing :0 +percent_indexed 1 \
         +gc_stats *0 +cursor_stats *0 +Index Errors *6 \
         +indexing failures :1 +last indexing error the value of 'n' does not fit its NUMERIC field \
         +last indexing error key s:1"
    );
}

#[test]
fn a_parameter_that_is_a_stopword_remains_a_condition() {
    let mut harness = with_sessions();
    harness.changes("FT.CREATE t PREFIX 1 s: SCHEMA user TEXT n NUMERIC");
    for (user, reply) in [("ann", "*2 :1 s:2"), ("will", "*1 :0")] {
        let line = format!("FT.SEARCH t '@user:$u @n:[1]' PARAMS 2 u {user} NOCONTENT DIALECT 2");
        assert_eq!(short(&mut harness, &line), reply);
    }
}

#[test]
fn a_multiplied_value_and_a_vector_with_null_are_indexing_failures() {
    let vector = "$[1] AS f VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    for (field, failures) in [
        ("$[0] AS f TAG", 0),
        ("$[0,0,0,0] AS f TAG", 1),
        (vector, 1),
    ] {
        let mut harness = with_sessions();
        harness.changes(&format!("FT.CREATE j ON JSON SCHEMA {field}"));
        harness.changes(&format!(
            r#"JSON.SET d $ '["{}",[1,null,2]]'"#,
            "x".repeat(10_000)
        ));
        let info = short(&mut harness, "FT.INFO j");
        assert!(
            info.contains(&format!("hash_indexing_failures :{failures}")),
            "{info}"
        );
    }
}

#[test]
fn a_search_logs_the_expiry_that_it_shows_also_after_hiding_it() {
    let mut harness = with_sessions();
    harness.run("PEXPIRE s:1 5");
    harness.run("HPEXPIRE s:2 6 FIELDS 1 user");
    harness.wait_ms(10);
    harness.keyspace.hides_only = true;
    harness.expect_logged(&[("FT.SEARCH i @u:{ann}", "*1|:0", "")]);
    harness.keyspace.hides_only = false;
    harness.expect_logged(&[
        ("FT.SEARCH i @u:{ann}", "*1|:0", "DEL s:1; HDEL s:2 user"),
        ("FT.DROPINDEX i DD", "+OK", "HOLDFAST.INDEX DROP i; DEL s:2"),
    ]);
}

#[test]
fn dd_deletes_a_key_whose_ill_typed_field_has_just_expired() {
    let mut harness = with_sessions();
    for line in [
        "HSET s:1 n many",
        "HSET s:2 n many",
        "HPEXPIRE s:1 5 FIELDS 1 n",
    ] {
        assert!(harness.changes(line));
    }
    harness.wait_ms(10);
    assert!(super::deletion_bytes(&harness.keyspace, &[b"FT.DROPINDEX", b"i", b"DD"]) > 0);
    let effects = "HDEL s:1 n; HOLDFAST.INDEX DROP i; DEL s:1";
    harness.expect_logged(&[("FT.DROPINDEX i DD", "+OK", effects)]);
}

#[test]
fn a_search_waits_only_for_changes_of_indexed_keys() {
    let mut harness = with_sessions();
    for (batch, write, need) in [
        (2, "HSET other n 1", 1),
        (3, "HDEL s:1 none", 1),
        (4, "DEL s:1", 4),
        (5, "FT.DROPINDEX i", 5),
    ] {
        harness.keyspace.dirty.fill(batch);
        harness.run(write);
        harness.run("FT.SEARCH i @u:{bob}");
        assert_eq!(harness.outcome.need, need, "{write}");
    }
}

#[test]
fn indexes_belong_to_database_0() {
    let mut harness = with_sessions();
    harness.database = DatabaseIndex(1);
    harness.expect(&[
        (CREATE, "-Cannot create index on db != 0"),
        (
            "FT.SEARCH i *",
            "-ERR search indexes exist only in database 0",
        ),
        (
            "SWAPDB 1 0",
            "-ERR database 0 has search indexes, so it cannot be swapped",
        ),
        ("FLUSHDB", "+OK"),
    ]);
    harness.database = DatabaseIndex(0);
    harness.expect(&[
        (CREATE, "-Index already exists"),
        ("DEL s:1 s:2 other", ":3"),
        ("FLUSHDB", "+OK"),
        ("FT._LIST", "*0"),
        ("FT.DROPINDEX i", "-Unknown index name"),
        ("FT.SEARCH i *", "-ERR no such index"),
    ]);
}

#[test]
fn the_json_limits_apply_to_a_new_definition_but_not_to_its_replay() {
    let mut harness = with_sessions();
    let usual = harness.keyspace.options.json;
    harness.replica.options.json.depth_max = 1;
    harness.replica.options.json.path_steps_max = 20;
    for (name, fields, error) in [
        ("deep", "$[?@[?@[?@.a]]] TAG", JsonError::TooDeep),
        (
            "long",
            "$.first_of_two TAG $.second_of_two TAG",
            JsonError::TooManySteps,
        ),
    ] {
        let create = format!("FT.CREATE {name} ON JSON SCHEMA {fields}");
        harness.keyspace.options.json = harness.replica.options.json;
        harness.expect_logged(&[(&create, &format!("-{error}"), "")]);
        harness.keyspace.options.json = usual;
        assert!(harness.changes(&create));
        assert!(harness.replica.index(name.as_bytes()).is_some());
    }
    harness.expect(&[(
        "FT.CREATE j ON JSON SCHEMA $[ TAG",
        "-ERR invalid JSONPath '$['",
    )]);
}

#[test]
fn keys_and_values_share_the_output_limit() {
    let mut harness = with_sessions();
    for (line, bytes) in [
        ("FT.SEARCH i * NOCONTENT", 6),
        ("FT.SEARCH i * RETURN 1 n", 10),
    ] {
        harness.keyspace.output_bytes_max = bytes;
        assert!(harness.run(line).contains("s:2"), "{line}");
        harness.keyspace.output_bytes_max = bytes - 1;
        harness.expect(&[(line, &format!("-{}", CommandError::OutputTooLarge))]);
    }
}

#[test]
fn limits_refuse_with_their_names() {
    let mut harness = with_sessions();
    let create = "FT.CREATE j SCHEMA a TAG b TAG";
    harness.keyspace.options.search.fields_max = 1;
    assert!(harness.run(create).contains("holdfast-search-fields-max"));
    harness.keyspace.options.search.indexes_max = 1;
    assert!(harness.run(create).contains("holdfast-search-indexes-max"));
    harness.keyspace.options.search.steps_max = 10;
    assert!(
        harness
            .run("FT.SEARCH i *")
            .contains("holdfast-search-steps-max")
    );
}

#[test]
fn an_index_is_recovering_after_an_install_but_not_after_its_creation() {
    let Harness {
        replica: keyspace, ..
    } = &mut with_sessions();
    assert_eq!(keyspace.unbuilt_indexes().count(), 1);
    assert!(!keyspace.is_recovering_indexes());
    let mut snapshot = keyspace.replacement();
    snapshot.put_index(keyspace.index(b"i").unwrap().definition.clone());
    keyspace.install(snapshot);
    assert!(keyspace.is_recovering_indexes());
    keyspace.build_index(b"i", 1);
    assert!(!keyspace.is_recovering_indexes());
}
