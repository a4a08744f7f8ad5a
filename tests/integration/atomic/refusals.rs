//! Misuse, commands that cannot be undone, and missing permissions get an error before any change.

use super::transact;
use crate::harness::{Node, expect};

const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";

fn irreversible(name: &str) -> String {
    format!("ERR '{name}' cannot be rolled back, so it is not allowed with ATOMIC or ASSERT")
}

#[test]
fn atomic_and_assert_are_refused_where_they_cover_nothing() {
    let node = Node::start();
    let mut client = node.client();
    expect(
        &mut client,
        &[
            (
                "ATOMIC",
                "ERR ATOMIC is only allowed in a transaction or a script",
            ),
            (
                "ASSERT a GET EQ 1",
                "ERR ASSERT is only allowed in a transaction",
            ),
        ],
    );
    for (line, error) in [
        ("ONCE r 1000 ATOMIC", "not allowed with ONCE"),
        ("ONCE r 1000 ASSERT a GET EQ 1", "not allowed with ONCE"),
        (
            "EVAL \"redis.call('ATOMIC') redis.call('ASSERT', 'a', 'GET', 'NE', 1)\" 0",
            "not allowed from script",
        ),
    ] {
        let reply = client.ask(line);
        assert!(reply.contains(error), "{line}: {reply}");
    }
    assert_eq!(
        transact(&mut client, &["INCR a", "ATOMIC a b"]),
        "ROLLEDBACK 2 ERR wrong number of arguments for 'atomic' command"
    );
    expect(&mut client, &[("DBSIZE", "0")]);
}

#[test]
fn a_malformed_assert_aborts_its_transaction() {
    let node = Node::start_with(&["--rename-command", "STRLEN", "LENGTH"]);
    let mut client = node.client();
    for (line, error) in [
        ("ASSERT a GET EQ", "wrong number of arguments for 'assert'"),
        ("ASSERT a GET IS 1", "must end with EQ, NE"),
        ("ASSERT a NOSUCH EQ 1", "unknown command 'NOSUCH'"),
        ("ASSERT a STRLEN EQ 1", "unknown command 'STRLEN'"),
        ("ASSERT a HGET EQ 1", "wrong number of arguments for 'hget'"),
        ("ASSERT a INCR EQ 1", "read-only command"),
        ("ASSERT a EXISTS b EQ 1", "read-only command"),
        ("ASSERT a KEYS EQ 1", "read-only command"),
        ("ASSERT a SORT_RO EQ 1", "read-only command"),
        ("ASSERT ENCODING OBJECT a EQ 1", "read-only command"),
        ("ASSERT return EVAL_RO 0 EQ 1", "read-only command"),
    ] {
        expect(&mut client, &[("MULTI", "OK"), ("INCR a", "QUEUED")]);
        let reply = client.ask(line);
        assert!(reply.contains(error), "{line}: {reply}");
        expect(&mut client, &[("EXEC", ABORTED)]);
    }
    assert_eq!(transact(&mut client, &["ASSERT a LENGTH EQ 0"]), "[OK]");
}

#[test]
fn an_irreversible_command_fails_before_anything_runs() {
    let node = Node::start();
    let mut client = node.client();
    for (line, name) in [
        ("FLUSHALL", "flushall"),
        ("FLUSHDB", "flushdb"),
        ("SWAPDB 0 1", "swapdb"),
        ("CLUSTER FLUSHSLOT 1", "cluster|flushslot"),
        ("SCRIPT LOAD return", "script|load"),
        ("SCRIPT FLUSH", "script|flush"),
        ("FUNCTION LOAD x", "function|load"),
        ("FUNCTION DELETE x", "function|delete"),
        ("FUNCTION FLUSH", "function|flush"),
        ("FUNCTION RESTORE x", "function|restore"),
        ("SELECT 1", "select"),
        ("SUBSCRIBE a", "subscribe"),
        ("CONFIG SET maxmemory 1", "config|set"),
        ("ACL SETUSER u", "acl|setuser"),
        ("MIGRATE 127.0.0.1 1 a 0 1", "migrate"),
    ] {
        let wanted = format!("ROLLEDBACK 2 {}", irreversible(name));
        assert_eq!(transact(&mut client, &["INCR a", line, "ATOMIC"]), wanted);
    }
    assert!(!client.ask("INFO commandstats").contains("cmdstat_incr"));
    let harmless = ["ATOMIC", "PING", "ECHO x", "UNWATCH", "SCRIPT EXISTS x"];
    assert_eq!(transact(&mut client, &harmless), "[OK PONG x OK [0]]");

    expect(&mut client, &[("SET a 1", "OK")]);
    let flush = "redis.call('INCR', 'a') redis.call('FLUSHALL')";
    let in_script = client.ask(&format!("EVAL \"redis.call('ATOMIC') {flush}\" 0"));
    assert!(
        in_script.starts_with(&irreversible("flushall")),
        "{in_script}"
    );
    let outer = transact(&mut client, &["ATOMIC", &format!("EVAL \"{flush}\" 0")]);
    assert!(outer.contains(&irreversible("flushall")), "{outer}");
    expect(&mut client, &[("GET a", "1")]);
}

#[test]
fn assert_needs_the_permissions_of_its_command() {
    let node = Node::start();
    let [mut client, mut admin] = [node.client(), node.client()];
    let rules = "ACL SETUSER u on nopass ~open %W~blind +@transaction +get +incr";
    expect(&mut admin, &[(rules, "OK")]);
    expect(&mut client, &[("AUTH u x", "OK")]);
    for line in [
        "ASSERT open STRLEN EQ 0",
        "ASSERT blind GET EQ 0",
        "ASSERT closed GET EQ 0",
    ] {
        let dry_run = admin.ask(&format!("ACL DRYRUN u {line}"));
        assert!(dry_run.contains("no permissions"), "{line}: {dry_run}");
        expect(&mut client, &[("MULTI", "OK")]);
        assert!(client.ask(line).starts_with("NOPERM"), "{line}");
        expect(&mut client, &[("EXEC", ABORTED)]);
    }

    let lines = ["ATOMIC", "INCR open", "ASSERT open GET EQ 1"];
    super::queue(&mut client, &lines);
    expect(&mut admin, &[("ACL SETUSER u -get", "OK")]);
    let reply = client.ask("EXEC");
    assert!(reply.starts_with("ROLLEDBACK 3 NOPERM"), "{reply}");
    expect(&mut admin, &[("ACL SETUSER u +get", "OK")]);
    assert_eq!(transact(&mut client, &lines), "[OK 1 OK]");
}
