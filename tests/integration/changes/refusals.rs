//! Bad rules, forbidden writes and limits. Each refusal changes nothing.

use super::{CREATE, entries, transact, with_rule};
use crate::harness::{Client, Host, expect};

fn expect_refused(client: &mut Client, line: &str, reason: &str) {
    let state = |client: &mut Client| (client.ask("DEBUG DIGEST"), client.info("changes_rules"));
    let (before, reply) = (state(client), client.ask(line));
    assert!(reply.contains(reason), "{line}: {reply}");
    assert_eq!(state(client), before, "{line}");
}

#[test]
fn a_bad_rule_is_refused() {
    let (_node, mut client) = with_rule(&["--holdfast-changes-prefixes-max", "2"]);
    transact(
        &mut client,
        &[
            "SET text 1",
            "XADD journal * op put amount 30",
            "XADD mixed * op flush tx 1-0 left 0",
            "XADD mixed * f v",
            "XADD mixed * op flush tx 2-0 left 0",
            "XADD brief * f v",
            "EXPIRE brief 1000",
            "XADD high 18446744073709551615-0 f v",
        ],
    );
    for (arguments, reason) in [
        ("{s} PREFIX a", "braces"),
        ("\"\" PREFIX a", "empty"),
        ("s OPS put", "needs a PREFIX"),
        ("s PREFIX a b", "syntax"),
        ("s PREFIX a OPS", "syntax"),
        ("s PREFIX a OPS put OPS del", "syntax"),
        ("s PREFIX a OPS put,", "OPS must"),
        ("s PREFIX a VALUES ALL", "VALUES must"),
        ("s PREFIX a MAXLEN 0", "MAXLEN must"),
        ("s PREFIX a PREFIX b PREFIX c", "prefixes-max"),
        ("log PREFIX b", "different rule"),
        ("text PREFIX a", "WRONGTYPE"),
        ("brief PREFIX a", "TTL"),
        ("journal PREFIX a MAXLEN 1", "not changes"),
        ("mixed PREFIX a", "not changes"),
        ("s PREFIX a GROUP g", "syntax"),
        ("high PREFIX a", "too high"),
    ] {
        expect_refused(&mut client, &format!("CHANGES CREATE {arguments}"), reason);
    }
    expect(
        &mut client,
        &[("CONFIG SET holdfast-changes-rules-max 1", "OK"), CREATE],
    );
    expect_refused(&mut client, "CHANGES CREATE s PREFIX a", "rules-max");
}

#[test]
fn an_earlier_change_stream_is_continued() {
    let (_node, mut client) = with_rule(&[]);
    transact(&mut client, &["FLUSHALL", "INCR a"]);
    expect(
        &mut client,
        &[("CHANGES DROP log", "1"), CREATE, ("DEL a", "1")],
    );
    assert_eq!(entries(&mut client, "log", "op"), ["flush", "put", "del"]);
}

#[test]
fn a_prefix_that_looks_like_a_pattern_gets_a_warning() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--logfile", "server.log"]);
    expect(
        &mut client,
        &[
            ("CHANGES CREATE log PREFIX a:*", "OK"),
            ("FT.CREATE i PREFIX 2 b a:[12] SCHEMA f TAG", "OK"),
            ("SET a:*1 1", "OK"),
            ("XLEN log", "1"),
        ],
    );
    for (line, name) in [
        ("CHANGES LIST", "change stream 'log'"),
        ("FT.INFO i", "index 'i'"),
    ] {
        assert!(
            client.ask(line).contains("warning a PREFIX is not"),
            "{line}"
        );
        host.await_log(&format!("{name}: a PREFIX"));
    }
}

#[test]
fn only_consumers_write_to_a_stream() {
    let (_node, mut client) = with_rule(&["--cluster-enabled", "yes"]);
    expect(
        &mut client,
        &[("SET a log", "OK"), ("COPY log log DB 1", "1")],
    );
    for line in [
        "XADD log * f v",
        "XSETID log 99999999999999-0",
        "DEL a log",
        "MSET a 1 log 2",
        "EXPIRE log 1",
        "RENAME log b",
        "RENAME a log",
        "MOVE log 2",
        "COPY a log REPLACE",
        "SORT none STORE log",
        "SORT none STORE b STORE log",
        "GEORADIUS none 0 0 1 m STORE b STORE log",
        "BLMOVE none log LEFT LEFT 0",
        "MIGRATE 127.0.0.1 0 log 0 1",
        "SWAPDB 1 0",
        "EVAL \"return redis.call('UNLINK','log')\" 0",
    ] {
        expect_refused(&mut client, line, "change stream");
    }
    expect(&mut client, &[("SELECT 1", "OK")]);
    expect_refused(&mut client, "COPY log log DB 0 REPLACE", "change stream");
    let reply = transact(
        &mut client,
        &["SELECT 0", "FLUSHDB", "SELECT 1", "MOVE log 0", "SELECT 0"],
    );
    assert!(reply.contains("change stream"), "{reply}");
    let flush_slot = format!("CLUSTER FLUSHSLOT {}", client.ask("CLUSTER KEYSLOT log"));
    expect(
        &mut client,
        &[
            ("SWAPDB 1 2", "OK"),
            ("SET a{log} 1", "OK"),
            (&flush_slot, "OK"),
        ],
    );
    assert_eq!(entries(&mut client, "log", "op"), ["flush", "put", "del"]);
}

#[test]
fn a_user_who_may_write_streams_cannot_change_rules() {
    let (_node, mut client) = with_rule(&[]);
    expect(
        &mut client,
        &[
            ("ACL SETUSER app on nopass ~* +@write +@stream", "OK"),
            ("AUTH app x", "OK"),
        ],
    );
    for line in [CREATE.0, "CHANGES DROP log"] {
        assert!(client.ask(line).starts_with("NOPERM"), "{line}");
    }
    assert!(client.ask("CHANGES LIST").starts_with("[[name log"));
}

#[test]
fn entries_count_against_the_effects_limits() {
    let (_node, mut client) = with_rule(&[
        "--holdfast-script-effects-max",
        "1mb",
        "--holdfast-transaction-effects-max",
        "1mb",
    ]);
    let script =
        "EVAL \"redis.call('ATOMIC') for i=1,30 do redis.call('SETRANGE','a'..i,60000,'x') end\" 0";
    expect_refused(&mut client, script, "holdfast-script-effects-max");
    let writes: Vec<_> = (0..30)
        .map(|it| format!("SETRANGE a{it} 60000 x"))
        .collect();
    let lines: Vec<_> = writes
        .iter()
        .map(String::as_str)
        .chain(["ATOMIC"])
        .collect();
    assert!(transact(&mut client, &lines).contains("holdfast-transaction-effects-max"));
    expect(&mut client, &[("XLEN log", "0")]);
}
