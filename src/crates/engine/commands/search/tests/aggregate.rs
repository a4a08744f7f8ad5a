//! FT.AGGREGATE.

use holdfast_resp::Protocol;

use super::short;
use crate::commands::testing::Harness;

fn ledger() -> Harness {
    let mut harness = Harness::new();
    for line in [
        "FT.CREATE i SCHEMA cur TAG n NUMERIC",
        "HSET d cur USD n 9007199254740993",
        "HSET b cur EUR n 0.20 fee 1,5",
        "HSET e fee 2",
        "HSET c cur USD n -0.01 fee 10",
        "HSET a cur EUR n 0.1",
    ] {
        assert!(harness.changes(line));
    }
    harness
}

#[test]
fn rows_pass_through_the_stages_in_order() {
    let mut harness = ledger();
    for (arguments, reply) in [
        (
            "* GROUPBY 1 @cur REDUCE SUM 1 @n AS s",
            "*4 :3 *4 cur EUR s 0.3 *4 cur USD s 9007199254740992.99 *4 cur $-1 s 0",
        ),
        (
            "@cur:{eur} GROUPBY 0 REDUCE AVG 1 n AS a REDUCE MIN 1 n AS l REDUCE MAX 1 @n",
            "*2 :1 *6 a 0.15 l 0.1 __generated_aliasmaxn 0.2",
        ),
        (
            "-@cur:{eur} LOAD 1 fee GROUPBY 0 REDUCE AVG 1 fee AS a",
            "*2 :1 *2 a 6",
        ),
        (
            "* GROUPBY 1 @cur REDUCE COUNT 0 AS c FILTER @c>1 GROUPBY 0 REDUCE SUM 1 @c AS s",
            "*2 :1 *2 s 4",
        ),
        ("@cur:{chf} GROUPBY 0 REDUCE COUNT 0", "*1 :0"),
        (
            "* LOAD 4 @__key @fee AS f LIMIT 2 2",
            "*3 :5 *4 __key c f 10 *2 __key d",
        ),
        ("* LIMIT 1 2 SORTBY 2 @n DESC", "*3 :5 *2 n 0.2 *2 n 0.1"),
        ("* SORTBY 3 @cur DESC @n MAX 1", "*2 :5 *4 cur USD n -0.01"),
        (
            "* LOAD 1 __key SORTBY 2 @cur DESC MAX 1",
            "*2 :5 *4 __key d cur USD",
        ),
        (
            "* LOAD * FILTER '@fee > 9'",
            "*2 :1 *6 fee 10 cur USD n -0.01",
        ),
        (
            r#"* FILTER "@n<0 || @cur == 'EUR' && !(@n <= 1e-1)""#,
            "*3 :2 *4 n 0.2 cur EUR *4 n -0.01 cur USD",
        ),
        (
            "@cur:{$c} LOAD 1 __key WITHCURSOR COUNT 1 PARAMS 2 c eur",
            "*2 *3 :2 *2 __key a *2 __key b :0",
        ),
    ] {
        assert_eq!(
            short(&mut harness, &format!("FT.AGGREGATE i {arguments}")),
            reply,
            "{arguments}"
        );
    }
}

#[test]
fn json_numbers_and_strings_add_up_without_nulls_and_expired_keys() {
    let mut harness = ledger();
    harness.changes("FT.CREATE j ON JSON SCHEMA $.t TAG");
    for (at, value) in ["7", "0.1", r#""0.20""#, "null", "9007199254740993"]
        .iter()
        .enumerate()
    {
        assert!(harness.changes(&format!("JSON.SET {at} $ '[{value}]'")));
    }
    harness.run("PEXPIRE 0 5");
    harness.wait_ms(10);
    harness.protocol = Protocol::Resp3;
    assert_eq!(
        short(
            &mut harness,
            "FT.AGGREGATE j * LOAD 3 $[0] AS n GROUPBY 0 REDUCE SUM 1 @n AS s"
        ),
        "%5 +attributes *0 +format +STRING +results *1 %2 +extra_attributes \
         %1 s 9007199254740993.3 +values *0 +total_results :1 +warning *0"
    );
}

#[test]
fn a_total_fails_if_it_could_lack_a_key_or_a_match() {
    let mut harness = ledger();
    for line in [
        "HSET x cur EUR n 12,50",
        "FT.CREATE j ON JSON SCHEMA $[*] AS n NUMERIC",
        "JSON.SET y $ [5,-5]",
    ] {
        assert!(harness.changes(line));
    }
    for (index, part) in [("i", "x is not indexed"), ("j", "several matches in y")] {
        let reply = harness.run(&format!("FT.AGGREGATE {index} * GROUPBY 0 REDUCE SUM 1 @n"));
        assert!(reply.starts_with('-') && reply.contains(part), "{reply}");
    }
    assert_eq!(
        short(&mut harness, "FT.AGGREGATE j * LOAD 1 n"),
        "*2 :1 *2 n 5"
    );
}

#[test]
fn errors_name_what_is_wrong() {
    let mut harness = ledger();
    let deep = format!("FILTER {}", "(".repeat(10_000));
    let long = format!(
        "TIMEOUT 1 GROUPBY 0 REDUCE COUNT 0 AS c FILTER {}@c>0",
        "@c>0&&".repeat(9000)
    );
    for (arguments, part) in [
        ("LOAD 1 fee GROUPBY 0 REDUCE SUM 1 @fee", "'1,5' of b"),
        ("GROUPBY 1 @fee", "`fee` not loaded"),
        ("GROUPBY 1 @cur SORTBY 1 @n", "`n` not loaded"),
        ("GROUPBY 1 @cur REDUCE COUNT 0 AS cur", "more than once"),
        ("GROUPBY 0 REDUCE TOLIST 1 @n", "TOLIST is not supported"),
        ("GROUPBY 0 REDUCE SUM 0", "value for REDUCE"),
        ("GROUPBY 0 LOAD 1 n", "LOAD after GROUPBY is not"),
        ("APPLY @n AS m", "APPLY is not supported"),
        ("FILTER exists(@n)", "'exists(@n)' in FILTER is not"),
        ("FILTER (@n>1", "value for FILTER"),
        (&deep, "holdfast-search-depth-max"),
        (&long, "TIMEOUT"),
    ] {
        let error = harness.run(&format!("FT.AGGREGATE i * {arguments}"));
        assert!(
            error.starts_with('-') && error.contains(part),
            "{part}: {error}"
        );
    }
}

/// Accounts as hashes with the index `h`, and as JSON strings with `j` and the numeric index `n`.
fn accounts() -> Harness {
    let mut harness = Harness::new();
    for line in [
        "FT.CREATE h SCHEMA id TAG",
        "FT.CREATE j ON JSON SCHEMA $.id AS id TAG",
        "FT.CREATE n ON JSON SCHEMA $.id AS id TAG $.balance AS balance NUMERIC $.floor AS floor NUMERIC",
    ] {
        assert!(harness.changes(line));
    }
    for (key, id, balance, floor) in [
        ("a", "10", "9.00", "100.00"),
        ("b", "007", "100.00", "20.00"),
        ("c", "9", "-500.00", "-100.00"),
        ("d", "7", "9007199254740993.10", "9007199254740993.11"),
        ("e", "8", "7.0", "7"),
    ] {
        let json = format!(r#"{{"id":"{id}","balance":"{balance}","floor":"{floor}"}}"#);
        assert!(harness.changes(&format!(
            "HSET h:{key} id {id} balance {balance} floor {floor}"
        )));
        assert!(harness.changes(&format!("JSON.SET j:{key} $ '{json}'")));
    }
    harness
}

#[test]
fn amounts_compare_exactly_and_ids_as_text() {
    let mut harness = accounts();
    for head in [
        "h * LOAD 3 __key balance floor",
        "j * LOAD 7 __key $.balance AS balance $.floor AS floor",
        "n * LOAD 1 __key",
    ] {
        for (stages, keys) in [
            ("FILTER @balance<@floor", "acd"),
            ("FILTER @balance>=@floor", "be"),
            ("FILTER @balance==@floor", "e"),
            ("FILTER @balance!=@floor", "abcd"),
            (r#"FILTER "@balance < '20.00'""#, "ace"),
            (r#"FILTER "@id == '7'""#, "d"),
            ("SORTBY 2 @balance DESC", "dbaec"),
            ("SORTBY 1 @id", "badec"),
            ("GROUPBY 2 @__key @floor SORTBY 1 @floor", "cebad"),
        ] {
            let reply = short(&mut harness, &format!("FT.AGGREGATE {head} {stages}"));
            let rows = reply.split("__key ").skip(1);
            let found: String = rows.map(|it| &it[2..3]).collect();
            assert_eq!(found, keys, "{head} {stages}: {reply}");
        }
    }
}

#[test]
fn amounts_sort_before_other_text_and_keep_their_spelling() {
    let mut harness = accounts();
    harness.changes("HSET h:d balance Infinity");
    assert_eq!(
        short(
            &mut harness,
            "FT.AGGREGATE h * LOAD 1 balance SORTBY 1 @balance LIMIT 2 3"
        ),
        "*4 :5 *2 balance 9.00 *2 balance 100.00 *2 balance Infinity"
    );
}

#[test]
fn a_json_string_is_indexed_as_a_number_only_if_it_is_one() {
    let mut harness = accounts();
    assert_eq!(
        short(
            &mut harness,
            "FT.SEARCH n '@balance:[0 100]' SORTBY balance RETURN 1 balance"
        ),
        "*7 :3 j:e *2 balance 7.0 j:a *2 balance 9.00 j:b *2 balance 100.00"
    );
    let total = "FT.AGGREGATE n * GROUPBY 0 REDUCE SUM 1 @balance AS s";
    assert_eq!(short(&mut harness, total), "*2 :1 *2 s 9007199254740609.1");
    for text in ["1,5", "", "inf", "NaN"] {
        harness.changes(&format!(r#"JSON.SET j:a $.balance '"{text}"'"#));
        assert!(harness.run(total).contains("j:a is not indexed"), "{text}");
    }
}

#[test]
fn no_stage_uses_a_name_that_could_not_be_loaded() {
    let mut harness = accounts();
    for (head, error) in [
        ("j * LOAD 3 balance AS x", "'balance' from JSON"),
        ("j * LOAD 1 @x", "'x' from JSON"),
        ("j * LOAD *", "'x' from JSON"),
        ("j @id:{none} LOAD 3 .balance AS x", "'.balance' from JSON"),
        ("h * LOAD 3 $.balance AS x", "'$.balance': no document"),
        ("h * LOAD 3 __score AS x", "'__score': no document"),
    ] {
        for stage in [
            "GROUPBY 0 REDUCE SUM 1 @x",
            "GROUPBY 0 REDUCE AVG 1 @x",
            "GROUPBY 0 REDUCE MIN 1 @x",
            "GROUPBY 0 REDUCE MAX 1 @x",
            "GROUPBY 1 @x",
            "FILTER @x<0",
            "SORTBY 1 @x",
        ] {
            let reply = harness.run(&format!("FT.AGGREGATE {head} {stage}"));
            assert!(
                reply.starts_with("-ERR") && reply.contains(error),
                "{head} {stage}: {reply}"
            );
        }
    }
    harness.changes("HSET h:a __fee 2");
    for (arguments, reply) in [
        ("j @id:{7} LOAD 2 id balance", "*2 :1 *2 id 7"),
        (
            "h * LOAD 1 __fee GROUPBY 0 REDUCE SUM 1 @__fee AS s",
            "*2 :1 *2 s 2",
        ),
    ] {
        assert_eq!(
            short(&mut harness, &format!("FT.AGGREGATE {arguments}")),
            reply
        );
    }
}

#[test]
fn a_mean_neither_overflows_nor_underflows() {
    for (value, mean) in [
        ("1e308", format!("1{}", "0".repeat(308))),
        ("-1e400", format!("-1{}", "0".repeat(400))),
        ("1e-400", format!("0.{}1", "0".repeat(399))),
    ] {
        let mut harness = ledger();
        harness.changes(&format!("HSET x cur CHF n {value}"));
        harness.changes(&format!("HSET y cur CHF n {value}"));
        assert_eq!(
            short(
                &mut harness,
                "FT.AGGREGATE i @cur:{chf} GROUPBY 0 REDUCE AVG 1 @n AS a"
            ),
            format!("*2 :1 *2 a {mean}")
        );
    }
}

#[test]
fn a_misspelled_operand_is_refused() {
    let mut harness = accounts();
    for head in [
        "h * LOAD 1 balanse",
        "h * LOAD *",
        "h @id:{7} LOAD 3 balanse AS balanse",
        "j * LOAD 3 $.balanse AS balanse",
    ] {
        for stages in [
            "GROUPBY 0 REDUCE SUM 1 @balanse",
            "GROUPBY 1 @id REDUCE MIN 1 @balanse",
            "FILTER @balanse<0",
            "GROUPBY 2 @id @balanse FILTER 0>@balanse",
            "GROUPBY 2 @id @balanse GROUPBY 0 REDUCE SUM 1 @balanse",
        ] {
            let reply = harness.run(&format!("FT.AGGREGATE {head} {stages}"));
            assert!(
                reply.starts_with("-ERR") && reply.contains("balanse': no document"),
                "{head} {stages}: {reply}"
            );
        }
    }
}

#[test]
fn an_optional_field_needs_only_one_document_of_the_index() {
    let mut harness = accounts();
    for line in [
        "HSET h:a fee 2 __fee 2",
        "JSON.SET j:a $.fee null",
        "JSON.SET j:a $.fees [1,2]",
    ] {
        assert!(harness.changes(line));
    }
    for (head, reply) in [
        ("h @id:{7} LOAD 1 fee", "*2 :1 *2 s 0"),
        ("h @id:{7} LOAD 3 __fee AS fee", "*2 :1 *2 s 0"),
        ("j @id:{7} LOAD 3 $.fee AS fee", "*2 :1 *2 s 0"),
        ("j @id:{7} LOAD 3 $.fees[*] AS fee", "*2 :1 *2 s 0"),
        ("h * LOAD 2 fee other SORTBY 1 @other", "*2 :1 *2 s 2"),
        ("h @id:{none} LOAD 3 other AS fee", "*1 :0"),
    ] {
        let line = format!("FT.AGGREGATE {head} GROUPBY 0 REDUCE SUM 1 @fee AS s");
        assert_eq!(short(&mut harness, &line), reply, "{head}");
    }
}

#[test]
fn only_a_name_that_no_match_has_costs_a_look_at_other_documents() {
    let mut harness = accounts();
    for number in 0..500 {
        harness.changes(&format!("HSET {number} id other"));
    }
    harness.keyspace.options.search.steps_max = 10_000;
    let sum = |name| format!("FT.AGGREGATE h @id:{{8}} LOAD * GROUPBY 0 REDUCE SUM 1 @{name} AS s");
    assert_eq!(short(&mut harness, &sum("floor")), "*2 :1 *2 s 7");
    assert!(
        harness
            .run(&sum("flor"))
            .contains("'flor': no match has it")
    );
}

#[test]
fn a_filter_agrees_with_the_order_of_a_sort() {
    for (name, ascending) in [
        ("id", &["007", "10", "100", "1a", "2", "7"][..]),
        ("loaded", &["-3", "2", "10", "100", "0a", "1a", "b"][..]),
    ] {
        let mut harness = Harness::new();
        harness.changes("FT.CREATE i SCHEMA id TAG");
        for value in ascending {
            harness.changes(&format!("HSET k{value} {name} {value}"));
        }
        for (at, value) in ascending.iter().enumerate() {
            for (test, wanted) in [
                ("<", &ascending[..at]),
                ("<=", &ascending[..=at]),
                ("==", &ascending[at..=at]),
                (">=", &ascending[at..]),
                (">", &ascending[at + 1..]),
            ] {
                let line = format!(
                    r#"FT.AGGREGATE i * LOAD 1 {name} FILTER "@{name} {test} '{value}'" SORTBY 1 @{name}"#
                );
                let reply = short(&mut harness, &line);
                let separator = format!(" *2 {name} ");
                let found = Vec::from_iter(reply.split(separator.as_str()).skip(1));
                assert_eq!(found, wanted, "{line}");
            }
        }
    }
}

#[test]
fn a_quoted_string_compares_as_the_loaded_values_do() {
    let mut harness = accounts();
    harness.changes("HSET h:a day 2024-12-31");
    harness.changes("HSET h:b day 2025-01-01");
    for (condition, keys) in [
        ("@balance == '7.00'", "e"),
        ("@balance != '7.00'", "abcd"),
        ("@day < '2025'", "a"),
        ("@day >= '2025'", "b"),
    ] {
        let line = format!(r#"FT.AGGREGATE h * LOAD 3 __key balance day FILTER "{condition}""#);
        let reply = short(&mut harness, &line);
        let found: String = reply.split("__key ").skip(1).map(|it| &it[2..3]).collect();
        assert_eq!(found, keys, "{condition}");
    }
}
